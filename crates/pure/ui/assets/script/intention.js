// @ts-check
// The confirmation before a form replaces an existing intention.

import { fields, find, setText } from "./elements.js";
import { body, requestPath } from "./form.js";
import { showError } from "./page.js";
import { authFetch } from "./session.js";

/**
 * Returns true if the form may be submitted. Asks for confirmation first if the write would change
 * an intention's action, or drop its L7 permissions or a description that the form never showed. A
 * confirmation is valid only for the stored intention and field values that it was shown for.
 * @param {HTMLFormElement} form
 * @param {boolean} isConfirmed The confirmation's button was pressed.
 */
export async function confirmReplace(form, isConfirmed) {
  const notice = find("[data-confirmation]", form);
  if (!notice) return true;
  const desired = body(form);
  const lookup = new URL(requestPath(form), location.origin);
  const response = await authFetch(lookup.pathname + lookup.search);
  notice.hidden = true;
  if (response.status === 404) return hasNoOtherSpelling(form, desired, lookup);
  if (!response.ok) {
    const reason = (await response.text()).trim();
    // The write fails for the same reason, and its error explains what to do about the token.
    if (reason === "ACL not found") return true;
    showError(form, `Not saved: cannot check for an existing intention. ${reason}`);
    return false;
  }
  const stored = await response.json();
  const permissions = stored.Permissions?.length ?? 0;
  const shown = /** @type {HTMLInputElement | undefined} */ (fields(form).find((field) => field.name === "Description"))?.defaultValue;
  const losesDescription = Boolean(stored.Description) && ![shown, desired.Description].includes(stored.Description);
  if (!permissions && stored.Action === desired.Action && !losesDescription) return true;
  const fingerprint = JSON.stringify([desired, stored.Action, stored.Permissions, stored.Description]);
  if (isConfirmed && notice.dataset.confirmation === fingerprint) return true;
  notice.dataset.confirmation = fingerprint;
  const effect = permissions ? `has ${permissions} L7 ${permissions === 1 ? "permission" : "permissions"}` : `is ${stored.Action}`;
  const described = losesDescription ? ` ("${stored.Description}")` : "";
  const source = [desired.SourceNS, desired.SourceName].filter(Boolean).join("/");
  const text = `The intention ${source} → ${desired.DestinationName} ${effect}${described}. Replace it with ${desired.Action}?`;
  setText(/** @type {HTMLElement} */ (find("[data-text]", notice)), text);
  notice.hidden = false;
  notice.scrollIntoView({ block: "nearest" });
  return false;
}

/**
 * Sources match case-insensitively, but a write replaces only the same spelling. Another spelling
 * would add a second intention that overrides the first or has no effect, so reject it.
 * @param {HTMLFormElement} form
 * @param {Record<string, any>} desired
 * @param {URL} lookup The URL of the intention to be written.
 */
async function hasNoOtherSpelling(form, desired, lookup) {
  const params = new URLSearchParams(lookup.search);
  for (const name of ["source", "destination"]) params.delete(name);
  const response = await authFetch(`/v1/config/service-intentions/${encodeURIComponent(desired.DestinationName)}?${params}`);
  // A token that cannot read the entry cannot write it either, and the write reports that.
  if (response.status === 404 || response.status === 403) return true;
  if (!response.ok) {
    showError(form, `Not saved: cannot check for an existing intention. ${(await response.text()).trim()}`);
    return false;
  }
  const entry = await response.json();
  const namespace = (!desired.SourcePeer && entry.Namespace) || "default";
  const partition = entry.Partition || "default";
  const key = (/** @type {Record<string, any>} */ { Name, Peer, Namespace, Partition }) =>
    JSON.stringify([Name, Peer ?? "", Namespace || namespace, Partition || partition]).toLowerCase();
  const sources = /** @type {Record<string, any>[]} */ (entry.Sources);
  const other = sources.find((source) => key(source) === key({ Name: desired.SourceName, Namespace: desired.SourceNS, Peer: desired.SourcePeer }));
  if (!other) return true;
  const caller = other.Peer ? `"${other.Name}" of peer "${other.Peer}"` : `"${other.Name}"`;
  showError(form, `Not saved: names match regardless of case, and there is an intention for ${caller}. Edit or delete that one.`);
  return false;
}
