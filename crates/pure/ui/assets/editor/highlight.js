// @ts-check
// Syntax highlighting. The text area stays the only editor: its text is transparent, and a colored
// copy of the visible lines lies behind it.

import { part } from "./host.js";
import { detectSyntax, tokenize } from "./syntax.js";

/** Maximum length of a highlighted text, in characters. */
const MAX_HIGHLIGHTED_LENGTH = 64_000;
/** Maximum number of colored tokens in view. Minified text has all its tokens on one line. */
const MAX_TOKENS = 1500;

/** Returns the offset after `count` more lines. @param {string} text @param {number} offset @param {number} count */
function skipLines(text, offset, count) {
  for (let line = 0; line < count && offset < text.length; line += 1) offset = text.indexOf("\n", offset) + 1 || text.length;
  return offset;
}

/** @param {HTMLElement} root @param {HTMLTextAreaElement} field @param {string} chosen */
function paint(root, field, chosen) {
  const [text, copy] = [field.value, part(".highlighted > div", root)];
  const name = field.dataset.file || String(/** @type {HTMLInputElement | null} */ (field.form?.elements.namedItem("Key"))?.value ?? "");
  const syntax = text.length > MAX_HIGHLIGHTED_LENGTH ? "text" : chosen || detectSyntax(name, text);
  root.dataset.highlights = syntax;
  if (syntax === "text") return copy.replaceChildren();
  const lineHeight = parseFloat(getComputedStyle(field).lineHeight);
  const firstLine = Math.max(0, Math.floor(field.scrollTop / lineHeight) - 1);
  const start = skipLines(text, 0, firstLine);
  const end = skipLines(text, start, Math.ceil(field.clientHeight / lineHeight) + 3);
  /** @type {(string | Node)[]} */
  const nodes = [];
  let offset = start;
  for (const token of tokenize(syntax, text, { start, end, limit: MAX_TOKENS })) {
    const span = document.createElement("span");
    span.dataset.token = token.kind;
    span.textContent = text.slice(token.start, token.end);
    nodes.push(text.slice(offset, token.start), span);
    offset = token.end;
  }
  copy.style.translate = `${-field.scrollLeft}px ${firstLine * lineHeight - field.scrollTop}px`;
  copy.replaceChildren(...nodes, text.slice(offset, end));
}

/** Keeps a `.code-field` highlighted. @param {HTMLElement} root */
export function highlightField(root) {
  const field = /** @type {HTMLTextAreaElement} */ (part("textarea", root));
  const choice = /** @type {HTMLSelectElement | null} */ (root.querySelector("[data-syntax-choice]"));
  if (choice) choice.hidden = field.value.length > MAX_HIGHLIGHTED_LENGTH;
  let frame = 0;
  const repaint = () => {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(() => paint(root, field, field.dataset.syntax || choice?.value || ""));
  };
  field.addEventListener("scroll", repaint);
  for (const type of ["input", "reset"]) field.form?.addEventListener(type, repaint);
  // The observer also reports the initial size.
  new ResizeObserver(repaint).observe(field);
}
