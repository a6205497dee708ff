// @ts-check
// DOM lookup and text helpers.

/** @typedef {HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement} Field */

/**
 * Returns the first matching element, or null.
 * @param {string} selector
 * @param {ParentNode | null} [root]
 * @returns {HTMLElement | null}
 */
export const find = (selector, root = document) => root?.querySelector(selector) ?? null;
/** @param {string} selector @param {ParentNode} [root] @returns {HTMLElement[]} */
export const all = (selector, root = document) => [...root.querySelectorAll(selector)].map((element) => /** @type {HTMLElement} */ (element));
/** @param {string} html */
export const parseHtml = (html) => new DOMParser().parseFromString(html, "text/html");
/** @param {ParentNode} root @returns {Field[]} */
export const fields = (root) => /** @type {Field[]} */ (all("input[name], select[name], textarea[name]", root));

/** @param {HTMLElement} element @param {string} text */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Appends an element that holds plain text. @param {HTMLElement} parent @param {string} tag @param {string} textContent */
export const addElement = (parent, tag, textContent, className = "") => parent.appendChild(Object.assign(document.createElement(tag), { textContent, className }));
