// @ts-check
// Shows the exports and intentions that the server has planned or written for a peering token.

import { addElement, find } from "./elements.js";

/**
 * Replaces the content of the `data-plan` element in `root`. Without a response, it is cleared.
 * @param {ParentNode} root
 * @param {{ PeeringToken?: string, IsEstablished?: boolean, Steps?: { Summary: string, IsChange: boolean }[], Findings?: { Status: string, Summary: string, Details: string[] }[] }} [response]
 * @param {string} [warning]
 */
export function showPlan(root, { PeeringToken, IsEstablished, Steps, Findings = [] } = {}, warning = "") {
  const plan = find("[data-plan]", root);
  if (!plan) return;
  plan.replaceChildren();
  if (Steps) {
    addElement(plan, "h3", PeeringToken ? "Applied" : "Planned, not applied yet");
    const list = addElement(plan, "ul", "", "list");
    for (const step of Steps) addElement(addElement(list, "li", step.Summary), "span", step.IsChange ? "" : " (unchanged)", "soft");
    if (!PeeringToken) addElement(list, "li", "Generate a peering token");
  }
  const problems = Findings.filter(({ Status }) => Status !== "ok").map(({ Summary, Details }) => [`${Summary}.`, ...Details].join(" "));
  for (const text of [...problems, warning].filter(Boolean)) addElement(plan, "p", `Warning: ${text}`, "notice").dataset.tone = "warn";
  if (IsEstablished) addElement(plan, "p", "This peering is already established. The peer needs the new token only to establish it again.", "notice");
}
