// @ts-check
// Syntax highlighting and line numbers. The text area stays the only editor: its text is
// transparent, and a colored copy of the visible lines lies behind it.

import { part } from "./host.js";
import { detectSyntax, tokenize } from "./syntax.js";

/** Maximum length of a highlighted text, in characters. */
const MAX_HIGHLIGHTED_LENGTH = 64_000;
/** Maximum number of colored tokens in view. Minified text has all its tokens on one line. */
const MAX_TOKENS = 1000;

/** Returns the offset after `count` more lines. @param {string} text @param {number} offset @param {number} count */
function skipLines(text, offset, count) {
  for (let line = 0; line < count && offset < text.length; line += 1) offset = text.indexOf("\n", offset) + 1 || text.length;
  return offset;
}

/** @param {HTMLElement} root @param {HTMLTextAreaElement} field @param {HTMLSelectElement | null} choice */
function paint(root, field, choice) {
  // Measuring a collapsed field would make the browser lay out its text.
  if (root.closest("details:not([open])")) return;
  const [text, copy, numbers] = [field.value, part(".highlighted > div", root), part(".line-numbers > div", root)];
  const lineHeight = parseFloat(getComputedStyle(field).lineHeight);
  const firstLine = Math.max(0, Math.floor(field.scrollTop / lineHeight) - 1);
  const lineCount = Math.ceil(field.clientHeight / lineHeight) + 3;
  const top = firstLine * lineHeight - field.scrollTop;
  const start = skipLines(text, 0, firstLine);
  const end = skipLines(text, start, lineCount);
  numbers.style.translate = `0 ${top}px`;
  numbers.textContent = text.slice(start, end).split("\n", lineCount).map((_, line) => firstLine + line + 1).join("\n");

  const name = field.dataset.file || String(/** @type {HTMLInputElement | null} */ (field.form?.elements.namedItem("Key"))?.value ?? "");
  const isTooLong = text.length > MAX_HIGHLIGHTED_LENGTH;
  const detected = field.dataset.syntax || detectSyntax(name, text);
  if (choice) {
    choice.hidden = isTooLong;
    choice.options[0].label = `${[...choice.options].find(({ value }) => value === detected)?.text} (detected)`;
  }
  const syntax = isTooLong ? "text" : choice?.value || detected;
  root.dataset.highlights = syntax;
  if (syntax === "text") return copy.replaceChildren();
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
  copy.style.translate = `${-field.scrollLeft}px ${top}px`;
  copy.replaceChildren(...nodes, text.slice(offset, end));
}

/** Keeps a `.code-field` highlighted. @param {HTMLElement} root */
export function highlightField(root) {
  const field = /** @type {HTMLTextAreaElement} */ (part("textarea", root));
  const choice = /** @type {HTMLSelectElement | null} */ (root.querySelector("[data-syntax-choice]"));
  let frame = 0;
  const repaint = () => {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(() => paint(root, field, choice));
  };
  field.addEventListener("scroll", repaint);
  for (const type of ["input", "reset"]) field.form?.addEventListener(type, repaint);
  root.closest("details")?.addEventListener("toggle", repaint);
  // The observer also reports the initial size.
  new ResizeObserver(repaint).observe(field);
}
