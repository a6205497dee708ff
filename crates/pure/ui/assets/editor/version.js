// @ts-check
// Updates a form that has a code field to a newer version of its object.

import { part } from "./host.js";

/** @param {ParentNode} form */
const codeText = (form) => /** @type {HTMLTextAreaElement} */ (part(".code-field textarea", form));

/**
 * Takes over the index, the stored text and the hint of a newer form, and shows `text`.
 * @param {HTMLFormElement} form
 * @param {HTMLFormElement} fresh
 * @param {string} text
 */
export function adoptVersion(form, fresh, text) {
  const [field, freshField] = [form, fresh].map(codeText);
  Object.assign(form.dataset, fresh.dataset);
  Object.assign(field, { defaultValue: freshField.defaultValue, readOnly: freshField.readOnly });
  field.dataset.lines = freshField.dataset.lines ?? "";
  part(".code-field .hint", form).textContent = part(".code-field .hint", fresh).textContent;
  if (field.value !== text) field.value = text;
  field.dispatchEvent(new Event("input", { bubbles: true }));
}

/**
 * Replaces the content of a form, except for the text area. That keeps its undo history and scroll
 * position, and a large text is not laid out again.
 * @param {HTMLFormElement} form
 * @param {HTMLFormElement} fresh
 */
export function replaceAroundField(form, fresh) {
  adoptVersion(form, fresh, codeText(fresh).value);
  const [kept, skipped] = [form, fresh].map((version) => part(":scope > :is(.code-field, .large)", version));
  for (const child of [...form.children]) if (child !== kept) child.remove();
  const children = [...fresh.children];
  kept.before(...children.slice(0, children.indexOf(skipped)));
  kept.after(...children.slice(children.indexOf(skipped) + 1));
}
