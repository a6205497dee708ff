// @ts-check
// The functions that `live.js` lends to the editors, which are a separate bundle.

/** @typedef {import("../script/preview.js").Write} Write */

/**
 * @typedef {object} Host
 * @property {(path: string, options?: RequestInit) => Promise<Response>} authFetch
 * @property {(root: ParentNode, text: string) => void} showError
 * @property {(form: HTMLFormElement, request: Write) => Promise<void>} showPreview
 * @property {(form: HTMLFormElement, request: Write, names?: Record<string, any>) => Promise<boolean>} write
 *   Sends a write and shows its outcome, except for a check-and-set conflict, which returns false.
 *   Asks first if the write has risks that the preview on display lacks.
 * @property {(form: HTMLFormElement) => Promise<HTMLFormElement | null>} fetchLatestForm
 */

/** @typedef {Record<string, any>} Json */

/** Returns an element that the template always has. @param {string} selector @param {ParentNode} root */
export const part = (selector, root) => /** @type {HTMLElement} */ (root.querySelector(selector));

/** @param {unknown} value */
export const indented = (value) => JSON.stringify(value, null, 2);
