//! Takes the README's picture of the calls within a cluster and across peers.

import { close, open } from "./browser.js";
import { first } from "./cluster.js";
import { runShop } from "./shop.js";
import { stopWorkloads } from "./workload.js";

const PICTURE = "../../docs/usage/topology.png";
/** The edges' labels, once every proxy runs and every check has passed. */
const SETTLED = { "L7 rules": 1, "Checks fail": 2, Denied: 1, "Peer decides": 0, Unknown: 0, Down: 1 };

await runShop();
const page = await open({ width: 1400, height: 1000 });
await page.goto(first.page("topology"));
await page.waitForFunction((settled) => {
  const labels = [...document.querySelectorAll(".graph .pill")].map((pill) => pill.lastChild?.textContent);
  // Calls that failed during the start count for a minute.
  const hasFinalFigures = document.querySelectorAll(".edge[data-busy]").length === 8 && document.querySelectorAll(".edge [data-failed]").length === 1;
  return hasFinalFigures && Object.entries(settled).every(([word, count]) => labels.filter((label) => label === word).length === count);
}, SETTLED, { timeout: 120_000 });
await page.locator("#graph").screenshot({ path: PICTURE });
console.log(`Written: ${PICTURE}`);
stopWorkloads();
await close();
