// @ts-check
// Relative times based on the server's clock, in the same format as `Age` in the Rust code.

import { all, setText } from "./elements.js";

let clockOffset = 0; // Milliseconds by which the server's clock is ahead of ours.

/** Records the offset of the server's clock. @param {string | null | undefined} time */
export function setClock(time) {
  if (time) clockOffset = Date.parse(time) - Date.now();
}

/** Returns the server's time, in milliseconds since the epoch. */
export const now = () => Date.now() + clockOffset;

const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

/** @param {number} at @param {number} now @param {boolean} ago */
function age(at, now, ago) {
  const seconds = Math.max(0, Math.floor((now - at) / 1000));
  const then = new Date(at);
  if (seconds >= 86400) {
    const year = then.getUTCFullYear() === new Date(now).getUTCFullYear() ? "" : ` ${then.getUTCFullYear()}`;
    return `${then.getUTCDate()} ${MONTHS[then.getUTCMonth()]}${year}`;
  }
  const text =
    seconds < 60 ? `${seconds} s`
    : seconds < 600 ? `${Math.floor(seconds / 60)} min ${seconds % 60} s`
    : seconds < 3600 ? `${Math.floor(seconds / 60)} min`
    : `${Math.floor(seconds / 3600)} h`;
  return ago ? `${text} ago` : text;
}

/** Formats a time as `RelativeTime` does. @param {number} offset Milliseconds from now. @param {string} kind */
function relativeTime(offset, kind) {
  const seconds = Math.floor(Math.abs(offset) / 1000);
  const text =
    seconds < 60 ? `${seconds} s`
    : seconds < 7200 ? `${Math.floor(seconds / 60)} min`
    : seconds < 172800 ? `${Math.floor(seconds / 3600)} h`
    : `${Math.round(seconds / 86400)} days`;
  if (offset <= 0) return `${text} ago`;
  return kind === "in" ? `in ${text}` : `${text} from now`;
}

/** Refreshes every relative time on the page. */
export function refreshAges() {
  const time = now();
  for (const element of all("time[data-age]")) {
    const at = Date.parse(element.getAttribute("datetime") ?? "");
    const kind = element.dataset.age;
    setText(element, kind === "in" || kind === "from-now" ? relativeTime(at - time, kind) : age(at, time, kind === "ago"));
  }
}

/**
 * Displays a time of day in the browser's time zone.
 * @param {Element | null} time
 * @param {number} at
 */
export function showTime(time, at) {
  if (time) time.textContent = new Date(at).toLocaleTimeString([], { hour12: false });
}
