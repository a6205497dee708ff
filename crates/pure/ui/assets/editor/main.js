// @ts-check
// Entry point of `editor.js`, which only pages with an editor load. `data-` attributes control it:
//
// form    reviewed       `entry`, `intention` or `split`: shows a diff before it saves. A checked
//                        radio button may have the attribute instead
//         index          `ModifyIndex` of the version in the form; 0 for a new config entry
//         identity       JSON of the fields that select the config entry
//         key-path       API path of the entry whose private key the form hides
//         config         API path of config entry writes, for an L7 intention
//         loaded         JSON of the peer, source and destination of the intention that the form shows
//         splitter       JSON of the stored splitter
// any     stored-index   the current `ModifyIndex`, which live updates maintain
//         outdated       shown if the form has an older version
// button  saves          sends the reviewed write
//         edit           adds, moves or removes a permission or a header
// field   syntax, file   the fixed syntax; the name from which it is detected
//         split          JSON of the split whose weight the field holds

import { reviewEntry } from "./entry.js";
import { highlightField } from "./highlight.js";
import { buildPermissions, editPermissions, syncPermissions } from "./permissions.js";
import { closeReview, saveReviewed } from "./review.js";
import { reviewIntention } from "./source.js";
import { reviewSplit } from "./split.js";

/** @type {WeakSet<Element>} */
const attachedForms = new WeakSet();

/** @param {HTMLFormElement} form */
function attach(form) {
  attachedForms.add(form);
  const [code, permissions] = [".code-field", "[data-permissions]"].map((selector) => /** @type {HTMLElement | null} */ (form.querySelector(selector)));
  if (code) highlightField(code);
  if (permissions) buildPermissions(permissions);
  permissions?.addEventListener("input", () => syncPermissions(permissions));
  for (const type of ["input", "reset"]) form.addEventListener(type, () => closeReview(form));
  form.addEventListener("click", (event) => {
    const button = /** @type {HTMLElement | null} */ (/** @type {Element} */ (event.target).closest("[data-edit], [data-cancel-review]"));
    if (!button) return;
    closeReview(form);
    if (permissions && button.dataset.edit) editPermissions(permissions, button);
    else /** @type {HTMLElement | null} */ (form.querySelector("button:not([type])"))?.focus();
  });
}

/** Sets up new forms, and flags those whose version is no longer the stored one. */
function updateEditors() {
  const storedIndex = Number(document.querySelector("[data-stored-index]")?.getAttribute("data-stored-index"));
  for (const form of [...document.forms].filter((candidate) => candidate.dataset.script)) {
    if (!attachedForms.has(form)) attach(form);
    const notice = /** @type {HTMLElement | null} */ (form.querySelector("[data-outdated]"));
    // While the form is being saved, the newer version is probably its own.
    const isSaving = form.querySelector("button:not([type]):disabled");
    if (notice) notice.hidden = Boolean(isSaving) || !(storedIndex > Number(form.dataset.index));
  }
}

// Saving replaces a form, and navigating replaces the body.
const editorObserver = new MutationObserver(updateEditors);

export function initEditors() {
  editorObserver.observe(document.documentElement, { subtree: true, childList: true, attributeFilter: ["data-stored-index", "data-index", "disabled"] });
  updateEditors();
}

/**
 * Handles the submission of a form that shows a diff before it saves.
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} submitter
 * @param {import("./host.js").Host} host
 */
export async function submitReviewed(form, submitter, host) {
  if (submitter?.hasAttribute("data-saves")) return saveReviewed(form);
  closeReview(form);
  // A live update can add the first form to a page.
  if (!attachedForms.has(form)) initEditors();
  if (form.dataset.reviewed === "split") return reviewSplit(form, host);
  return form.dataset.reviewed === "entry" ? reviewEntry(form, host) : reviewIntention(form, host);
}
