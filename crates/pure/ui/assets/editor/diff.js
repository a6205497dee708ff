// @ts-check
// A line diff with bounded time and memory.

/** @typedef {{ sign: " " | "-" | "+", text: string }} Line */

/** Maximum size of the comparison table. Larger changes are shown as one replaced block. */
const MAX_CELLS = 1_000_000;
/** Number of unchanged lines shown around a change. */
const CONTEXT_LINES = 3;

/**
 * Returns the lines of both texts in order, marked as kept, removed or added.
 * @param {string} before
 * @param {string} after
 * @returns {Line[]}
 */
export function diffLines(before, after) {
  const [old, fresh] = [before, after].map((text) => (text ? text.split("\n") : []));
  const shorter = Math.min(old.length, fresh.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === fresh[head]) head += 1;
  while (tail < shorter - head && old.at(-1 - tail) === fresh.at(-1 - tail)) tail += 1;
  const changed = alignLines(old.slice(head, old.length - tail), fresh.slice(head, fresh.length - tail));
  return [...marked(" ", old.slice(0, head)), ...changed, ...marked(" ", old.slice(old.length - tail))];
}

/** @param {Line["sign"]} sign @param {string[]} texts @returns {Line[]} */
const marked = (sign, texts) => texts.map((text) => ({ sign, text }));

/** Aligns two lists on their longest common subsequence. @param {string[]} old @param {string[]} fresh */
function alignLines(old, fresh) {
  /** @type {Line[]} */
  const lines = [];
  let [i, j] = [0, 0];
  if (old.length * fresh.length <= MAX_CELLS) {
    const width = fresh.length + 1;
    // The length of the common subsequence of each pair of suffixes, which is at most 1,000.
    const common = new Uint16Array((old.length + 1) * width);
    for (let row = old.length - 1; row >= 0; row -= 1) {
      for (let column = fresh.length - 1; column >= 0; column -= 1) {
        const cell = row * width + column;
        common[cell] = old[row] === fresh[column] ? common[cell + width + 1] + 1 : Math.max(common[cell + width], common[cell + 1]);
      }
    }
    while (i < old.length && j < fresh.length) {
      if (old[i] === fresh[j]) {
        lines.push({ sign: " ", text: old[i++] });
        j += 1;
      } else if (common[(i + 1) * width + j] >= common[i * width + j + 1]) lines.push({ sign: "-", text: old[i++] });
      else lines.push({ sign: "+", text: fresh[j++] });
    }
  }
  return [...lines, ...marked("-", old.slice(i)), ...marked("+", fresh.slice(j))];
}

/**
 * Splits a diff into its changes with their context, and omits the other lines.
 * @param {Line[]} lines
 */
export function hunks(lines) {
  /** @type {Line[][]} */
  const found = [];
  let [start, end] = [0, 0];
  lines.forEach(({ sign }, index) => {
    if (sign === " ") return;
    if (index - CONTEXT_LINES > end) {
      if (end) found.push(lines.slice(start, end));
      start = index - CONTEXT_LINES;
    }
    end = index + CONTEXT_LINES + 1;
  });
  return end ? [...found, lines.slice(start, end)] : [];
}
