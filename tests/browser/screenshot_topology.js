//! Takes the README's picture of the calls within a cluster and across peers.

import { close, open } from "./browser.js";
import { first } from "./cluster.js";
import { runShop } from "./shop.js";
import { stopWorkloads } from "./workload.js";

const PICTURE = "../../docs/usage/topology.png";

await runShop();
const page = await open({ width: 1140, height: 1000 });
await page.goto(first.page("topology"));
await page.waitForFunction(() => {
  const labels = [...document.querySelectorAll(".edge .pill")].map((pill) => pill.textContent);
  // Calls that failed during the start count for a minute.
  const hasFinalFigures = document.querySelectorAll(".edge[data-busy]").length === 4 && document.querySelectorAll(".edge [data-failed]").length === 1;
  return hasFinalFigures && labels.join() === "Down";
}, null, { timeout: 120_000 });
await page.locator("#graph").screenshot({ path: PICTURE });
console.log(`Written: ${PICTURE}`);
stopWorkloads();
await close();
