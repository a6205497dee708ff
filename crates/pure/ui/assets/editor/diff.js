// @ts-check
// A line diff with bounded time and memory.

/** @typedef {{ sign: " " | "-" | "+", text: string }} Line */

/** Limits on the search for the shortest diff. Beyond them, the changes are one replaced block. */
const MAX_EDITS = 500;
const MAX_COMPARISONS = 1_000_000;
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
  const [removed, added] = [old, fresh].map((lines) => lines.slice(head, lines.length - tail));
  const changed = alignLines(removed, added) ?? marked("-", removed).concat(marked("+", added));
  return marked(" ", old.slice(0, head)).concat(changed, marked(" ", old.slice(old.length - tail)));
}

/** @param {Line["sign"]} sign @param {string[]} texts @returns {Line[]} */
const marked = (sign, texts) => texts.map((text) => ({ sign, text }));

/**
 * Finds the shortest diff with Myers' algorithm, whose cost depends on the number of changes.
 * @param {string[]} old
 * @param {string[]} fresh
 */
function alignLines(old, fresh) {
  /** The furthest position in `old` after each number of edits, by the number of removals among them. @type {Int32Array[]} */
  const reached = [];
  for (let edits = 0, comparisons = 0; edits <= MAX_EDITS && comparisons < MAX_COMPARISONS; edits += 1) {
    const [previous, row] = [reached[edits - 1], new Int32Array(edits + 1)];
    reached.push(row);
    for (let removals = 0; removals <= edits; removals += 1) {
      const shift = edits - 2 * removals;
      let at = !previous ? 0 : endsWithAddition(previous, removals) ? previous[removals] : previous[removals - 1] + 1;
      for (; at < old.length && old[at] === fresh[at + shift]; at += 1) comparisons += 1;
      row[removals] = at;
      if (at === old.length && at + shift === fresh.length) return traceEdits(old, fresh, reached, removals);
    }
  }
  return null;
}

/** @param {Int32Array} previous @param {number} removals */
const endsWithAddition = (previous, removals) => removals === 0 || (removals < previous.length && previous[removals - 1] < previous[removals]);

/** @param {string[]} old @param {string[]} fresh @param {Int32Array[]} reached @param {number} removals */
function traceEdits(old, fresh, reached, removals) {
  /** @type {Line[]} */
  const lines = [];
  let at = old.length;
  for (let edits = reached.length - 1; edits > 0; edits -= 1) {
    const previous = reached[edits - 1];
    const isAddition = endsWithAddition(previous, removals);
    const start = isAddition ? previous[removals] : previous[removals - 1] + 1;
    while (at > start) lines.push({ sign: " ", text: old[--at] });
    lines.push(isAddition ? { sign: "+", text: fresh[at + edits - 2 * removals - 1] } : { sign: "-", text: old[--at] });
    if (!isAddition) removals -= 1;
  }
  return marked(" ", old.slice(0, at)).concat(lines.reverse());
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
