//! Counts the bytes that a page transfers.

import assert from "node:assert/strict";

import { waitForReports } from "./steps.js";

/** Budget for a page and all that it requests, with compression and headers, in bytes. */
export const MAX_FIRST_LOAD_BYTES = 100_000;

/**
 * Loads a page with an empty cache, asserts the budget, and returns the bytes received: documents,
 * scripts, the icon, the first run of each report, and the start of the update stream.
 * @param {import("./browser.js").Page} page
 * @param {string} address
 * @param {string} [visitor] The login state that the page ends in.
 */
export async function loadWithinBudget(page, address, visitor = "anybody") {
  await page.goto("about:blank");
  const session = await page.context().newCDPSession(page);
  /** @type {Map<string, { url: string, bytes: number, isDone: boolean }>} */
  const requests = new Map();
  session.on("Network.requestWillBeSent", ({ requestId, request: { url } }) => {
    const isRepeatedReport = url.includes("report=") && [...requests.values()].some((earlier) => earlier.url === url);
    if (!isRepeatedReport) requests.set(requestId, { url, bytes: 0, isDone: url.includes("/live?") });
  });
  /** @param {string} id @param {(bytes: number) => number} count @param {boolean} [isDone] */
  const record = (id, count, isDone = true) => {
    const request = requests.get(id);
    if (request) Object.assign(request, { bytes: count(request.bytes), isDone: request.isDone || isDone });
  };
  /** @param {{ requestId: string, encodedDataLength: number }} chunk */
  const countChunk = ({ requestId, encodedDataLength }) => record(requestId, (bytes) => bytes + encodedDataLength, false);
  session.on("Network.dataReceived", countChunk);
  session.on("Network.loadingFinished", ({ requestId, encodedDataLength }) => record(requestId, () => encodedDataLength));
  session.on("Network.loadingFailed", ({ requestId }) => record(requestId, (bytes) => bytes));
  await session.send("Network.enable");
  await session.send("Network.setCacheDisabled", { cacheDisabled: true });
  await page.goto(address);
  await page.locator(`[data-visitor=${visitor}]`).waitFor();
  await page.locator("#fresh[data-tone=ok]").waitFor();
  // Later events of the stream are updates, not part of the load.
  await page.evaluate(() => new Promise(requestAnimationFrame));
  session.off("Network.dataReceived", countChunk);
  await waitForReports(page);
  while ([...requests.values()].some(({ isDone }) => !isDone)) await page.evaluate(() => new Promise(requestAnimationFrame));
  await session.detach();

  const total = [...requests.values()].reduce((sum, { bytes }) => sum + bytes, 0);
  const listing = [...requests.values()].map(({ url, bytes }) => `\n${bytes} ${url}`).join("");
  assert([...requests.values()].some(({ url, bytes }) => url.endsWith(".js") && bytes > 0), `the script was not counted:${listing}`);
  assert(total <= MAX_FIRST_LOAD_BYTES, `${address} transfers ${total} bytes:${listing}`);
  return total;
}
