// @ts-check
// Reviews and saves an L7 intention. It is written as a source of the destination's config entry,
// because the intention API has no check-and-set.

import { indented, part } from "./host.js";
import { permissionsField } from "./permissions.js";
import { openReview } from "./review.js";

/** @typedef {import("./host.js").Host} Host */
/** @typedef {import("./host.js").Json} Json */

/** Fields of the legacy intention API that writing the entry clears. The diff shows their removal. */
const LEGACY_FIELDS = ["LegacyID", "LegacyCreateTime", "LegacyUpdateTime"];

/** @param {Json} object @param {string[]} names @returns {Json} */
const without = (object, names) => Object.fromEntries(Object.entries(object).filter(([name]) => !names.includes(name)));

/**
 * Reads the stored entry and shows how the form changes it.
 * @param {HTMLFormElement} form
 * @param {Host} host
 */
export async function reviewIntention(form, host) {
  const typed = (/** @type {string} */ name) => String(new FormData(form).get(name) ?? "").trim();
  const [Peer, fullName, destination] = ["SourcePeer", "SourceName", "DestinationName"].map(typed);
  const [Name, Namespace] = fullName.split("/").reverse();
  const Permissions = JSON.parse(permissionsField(form).value);
  if (!Permissions.length) return host.showError(form, "Add a permission, or choose Allow or Deny.");
  if (/^\.\.?$/.test(destination)) return host.showError(form, "Browsers cannot send this name. Use the command line instead.");
  const url = new URL(form.dataset.config ?? "", location.origin);
  const response = await host.authFetch(`${url.pathname}/service-intentions/${encodeURIComponent(destination)}${url.search}`);
  const exists = response.status !== 404;
  if (exists && !response.ok) return host.showError(form, `Cannot read the stored intentions. ${await response.text()}`);
  const stored = exists ? await response.json() : { Kind: "service-intentions", Name: destination, Sources: [] };
  const sources = /** @type {Json[]} */ (stored.Sources);
  const impliedNamespace = Peer ? "default" : url.searchParams.get("ns");
  const key = (/** @type {Json} */ source) => `${source.Peer ?? ""}/${source.Namespace || impliedNamespace}/${source.Name}`.toLowerCase();
  const sameCallers = sources.filter((source) => !source.Partition && !source.SamenessGroup && key(source) === key({ Peer, Namespace, Name }));
  const old = sameCallers.find((source) => source.Name === Name && (source.Peer ?? "") === Peer);
  if (!old && sameCallers.length) {
    return host.showError(form, `Not saved: names match regardless of case, and there is an intention for "${sameCallers[0].Name}". Edit or delete that one.`);
  }
  /** @type {Json} */
  const source = { ...without(old ?? { Name, Namespace, Peer: Peer || undefined }, ["Action"]), Permissions, Description: typed("Description") || undefined };
  const Sources = old ? sources.map((other) => (other === old ? source : other)) : [...sources, source];
  const before = without(stored, ["CreateIndex", "ModifyIndex", "Hash"]);
  const body = indented({ ...before, Sources: Sources.map((other) => without(other, LEGACY_FIELDS)) });
  if (body === indented(before)) return host.showError(form, "There are no changes to save.");
  url.searchParams.set("cas", stored.ModifyIndex ?? 0);
  const request = { method: "PUT", path: url.pathname + url.search, body };
  await openReview(form, host, request, [exists ? indented(before) : "", body], concurrentChange(form, [Peer, fullName, destination], old), async () => {
    if (await host.write(form, request)) return;
    host.showError(form, "Not saved: the destination's intentions were modified during the review. Review your changes again.");
    await reviewIntention(form, host);
  });
}

/**
 * Compares the intention that the form was opened with to the stored one.
 * @param {HTMLFormElement} form
 * @param {string[]} names The peer, source and destination in the form.
 * @param {Json | undefined} stored
 * @returns {[string, string] | null}
 */
function concurrentChange(form, names, stored) {
  // Without a loaded intention, the diff of the entry shows all that the form replaces.
  if (JSON.stringify(JSON.parse(form.dataset.loaded || "[]")) !== JSON.stringify(names)) return null;
  const Description = /** @type {HTMLInputElement} */ (part('[name="Description"]', form)).defaultValue;
  const Action = part('[name="Action"][checked]', form).getAttribute("value");
  const opened = indented({ Action, Permissions: JSON.parse(permissionsField(form).defaultValue), Description });
  const current = indented({ Action: stored && (stored.Action ?? "l7"), Permissions: stored?.Permissions ?? [], Description: stored?.Description ?? "" });
  return opened === current ? null : [opened, current];
}
