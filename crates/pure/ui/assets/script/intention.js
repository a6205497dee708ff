// @ts-check
// The confirmation before a form replaces an existing intention.

import { fields, find, write } from "./elements.js";
import { body, call } from "./form.js";
import { say } from "./page.js";
import { ask } from "./session.js";

/** Whether the form may be sent now. If it would change the action of an intention, or drop its L7 permissions or a description that the
 * form never showed, it asks first. The answer holds only for the stored intention and the field values that the question was about.
 * @param {HTMLFormElement} form @param {boolean} isConfirmed The confirmation's button was pressed. */
export async function mayReplace(form, isConfirmed) {
  const notice = find("[data-confirmation]", form);
  if (!notice) return true;
  const wanted = body(form);
  const lookup = new URL(call(form), location.origin);
  if (wanted.SourcePeer) lookup.searchParams.set("source", `peer:${wanted.SourcePeer}/${wanted.SourceName}`);
  const response = await ask(lookup.pathname + lookup.search);
  notice.hidden = true;
  if (response.status === 404) return hasNoOtherSpelling(form, wanted, lookup);
  if (!response.ok) {
    const reason = (await response.text()).trim();
    // The write is refused for the same reason, and explains what to do about the token.
    if (reason === "ACL not found") return true;
    say(form, `Not saved: cannot check for an existing intention. ${reason}`);
    return false;
  }
  const stored = await response.json();
  const permissions = stored.Permissions?.length ?? 0;
  const shown = /** @type {HTMLInputElement | undefined} */ (fields(form).find((field) => field.name === "Description"))?.defaultValue;
  const losesDescription = Boolean(stored.Description) && ![shown, wanted.Description].includes(stored.Description);
  if (!permissions && stored.Action === wanted.Action && !losesDescription) return true;
  const question = JSON.stringify([wanted, stored.Action, stored.Permissions, stored.Description]);
  if (isConfirmed && notice.dataset.confirmation === question) return true;
  notice.dataset.confirmation = question;
  const effect = permissions ? `has ${permissions} L7 ${permissions === 1 ? "permission" : "permissions"}` : `is ${stored.Action}`;
  const described = losesDescription ? ` ("${stored.Description}")` : "";
  const text = `The intention ${wanted.SourceName} → ${wanted.DestinationName} ${effect}${described}. Replace it with ${wanted.Action}?`;
  write(/** @type {HTMLElement} */ (find("[data-text]", notice)), text);
  notice.hidden = false;
  notice.scrollIntoView({ block: "nearest" });
  return false;
}

/** Callers match regardless of case, but a write replaces only the same spelling. Another spelling would add a second intention for that
 * caller, which overrides the first or has no effect; the form refuses that.
 * @param {HTMLFormElement} form @param {Record<string, any>} wanted @param {URL} lookup The URL of the wanted intention. */
async function hasNoOtherSpelling(form, wanted, lookup) {
  const place = new URLSearchParams(lookup.search);
  for (const name of ["source", "destination"]) place.delete(name);
  const response = await ask(`/v1/config/service-intentions/${encodeURIComponent(wanted.DestinationName)}?${place}`);
  // A token that cannot read the entry cannot write it either, and the write says so.
  if (response.status === 404 || response.status === 403) return true;
  if (!response.ok) {
    say(form, `Not saved: cannot check for an existing intention. ${(await response.text()).trim()}`);
    return false;
  }
  const entry = await response.json();
  const namespace = (!wanted.SourcePeer && entry.Namespace) || "default";
  const partition = entry.Partition || "default";
  const key = (/** @type {Record<string, any>} */ { Name, Peer, Namespace, Partition }) =>
    JSON.stringify([Name, Peer ?? "", Namespace || namespace, Partition || partition]).toLowerCase();
  const sources = /** @type {Record<string, any>[]} */ (entry.Sources);
  const other = sources.find((source) => key(source) === key({ Name: wanted.SourceName, Peer: wanted.SourcePeer }));
  if (!other) return true;
  const caller = other.Peer ? `"${other.Name}" of peer "${other.Peer}"` : `"${other.Name}"`;
  say(form, `Not saved: names match regardless of case, and there is an intention for ${caller}. Change or delete that one.`);
  return false;
}
