//! Takes the README's picture of the calls across peers.

import { close, open } from "./browser.js";
import { first } from "./cluster.js";
import { runShop } from "./shop.js";
import { stopWorkloads } from "./workload.js";

const PICTURE = "docs/guides/topology.png";
/** The edges' labels, once every proxy runs and every check has passed. */
const SETTLED = { Allowed: 3, "L7 rules": 1, "Checks fail": 1, Denied: 1, "Peer decides": 3, Down: 1 };

await runShop();
const page = await open({ width: 1400, height: 1000 });
await page.goto(first.page("topology"));
await page.waitForFunction((settled) => {
  const labels = [...document.querySelectorAll(".graph .pill")].map((pill) => pill.lastChild?.textContent);
  return Object.entries(settled).every(([word, count]) => labels.filter((label) => label === word).length === count);
}, SETTLED);
await page.locator("#graph").screenshot({ path: PICTURE });
console.log(`Written: ${PICTURE}`);
stopWorkloads();
await close();
