// @ts-check
// Patches the DOM in place, which preserves focus, open menus and scroll position.

import { refreshAges } from "./clock.js";
import { all } from "./elements.js";

/** Briefly highlights a changed element. @param {Element} element */
function highlight(element) {
  element.classList.add("changed");
  element.addEventListener("animationend", () => element.classList.remove("changed"), { once: true });
}

/**
 * Patches `old` to match `fresh`, skipping elements marked `data-keep`.
 * @param {Element} old
 * @param {Element} fresh
 */
export function merge(old, fresh) {
  if (old.hasAttribute("data-keep") || old.isEqualNode(fresh)) return;
  const isClientAttribute = (/** @type {string} */ name) => name === "class" || (name === "open" && old.tagName === "DETAILS");
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name) && !isClientAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of [...fresh.attributes]) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old.tagName === "TIME") return;
  const hasText = (/** @type {Element} */ element) => [...element.childNodes].some((node) => node.nodeType === 3 && node.nodeValue?.trim());
  if (hasText(old) || hasText(fresh) || !fresh.children.length || !old.children.length) {
    if (old.innerHTML === fresh.innerHTML) return;
    old.replaceChildren(...document.importNode(fresh, true).childNodes);
    return highlight(old);
  }
  const childrenById = new Map([...old.children].filter((child) => child.id).map((child) => [child.id, child]));
  let cursor = old.firstElementChild;
  for (const child of [...fresh.children]) {
    const existing = child.id ? childrenById.get(child.id) : !cursor?.id && cursor?.tagName === child.tagName ? cursor : null;
    if (!existing) {
      const added = document.importNode(child, true);
      old.insertBefore(added, cursor);
      highlight(added);
      continue;
    }
    if (existing === cursor) cursor = cursor.nextElementSibling;
    else old.insertBefore(existing, cursor);
    merge(existing, child);
  }
  while (cursor) {
    const next = cursor.nextElementSibling;
    cursor.remove();
    cursor = next;
  }
}

/** Deferred updates by element ID. @type {Map<string, Element>} */
const deferred = new Map();
let lastPointerMove = 0; // Time of the last pointer movement.

/**
 * Returns true if an update would move the row under the pointer or change a focused select.
 * @param {Element} old
 * @param {Element} fresh
 */
function isBusy(old, fresh) {
  const focus = document.activeElement;
  if (focus?.tagName === "SELECT" && old.contains(focus)) return true;
  const row = old.querySelector("tr[id]:hover");
  if (!row || Date.now() - lastPointerMove > 1500) return false;
  const rowIndex = (/** @type {Element} */ root) => all("tr[id]", root).findIndex((element) => element.id === row.id);
  return rowIndex(old) !== rowIndex(fresh);
}

/**
 * Applies an update, or defers it while the user is interacting with that element.
 * @param {Element} fresh
 */
export function replace(fresh) {
  const old = document.getElementById(fresh.id);
  // A deferred update must not undo this one later.
  for (const [id, waiting] of deferred) {
    if (id === fresh.id || fresh.querySelector(`#${CSS.escape(id)}`)) deferred.delete(id);
    else waiting.querySelector(`#${CSS.escape(fresh.id)}`)?.replaceWith(fresh.cloneNode(true));
  }
  if (!old) return;
  if (isBusy(old, fresh)) {
    deferred.set(fresh.id, fresh);
    return;
  }
  const focus = /** @type {HTMLElement | null} */ (document.activeElement);
  merge(old, fresh);
  // Moving an element drops its focus.
  if (focus?.isConnected && focus !== document.activeElement) focus.focus({ preventScroll: true });
  refreshAges();
}

/** Forgets the deferred updates, which a new stream supersedes. */
export const discardDeferred = () => deferred.clear();

/** Retries the deferred updates. */
export function flushDeferred() {
  for (const fresh of [...deferred.values()]) replace(fresh);
}

document.addEventListener("pointermove", () => (lastPointerMove = Date.now()));
