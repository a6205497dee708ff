//! Takes the documentation's screenshot or, given a directory, screenshots of every page in both
//! themes and two widths.

import { mkdir } from "node:fs/promises";

import { close, open } from "./browser.js";
import { first, aclCluster } from "./cluster.js";
import { seedClusters, seedAcls, seedDetails, IMPORTED, PAGES, WITHOUT_TOKEN } from "./pages.js";
import { logIn, waitForReports } from "./steps.js";

const GUIDE_PICTURE = "../../docs/usage/ui.png";
const UNKNOWN_PARTITION = `${first.address}/ui/_nosuch/dc1/services`;

await seedClusters();
// Without a sidecar, intentions would not apply to the export.
await first.request("PUT", "/v1/agent/service/register", {
  Kind: "connect-proxy",
  Name: "backend-service-sidecar-proxy",
  Port: 21000,
  Proxy: { DestinationServiceName: "backend-service", DestinationServiceID: "backend-service", LocalServicePort: 9001 },
  Check: { TTL: "10m", Status: "passing" },
});
const [folder] = process.argv.slice(2);
if (folder) {
  await mkdir(folder, { recursive: true });
  const access = await seedAcls();
  const addresses = Object.entries({ ...PAGES, ...(await seedDetails()) }).map(([name, path]) => [name, first.page(path)]);
  const anonymousPages = Object.entries(WITHOUT_TOKEN).map(([name, path]) => [name, aclCluster.page(path)]);
  for (const dark of [false, true]) {
    for (const width of [360, 1440]) {
      const page = await open({ width, dark });
      const take = async (/** @type {string} */ name) => {
        await waitForReports(page);
        await page.screenshot({ path: `${folder}/${name}-${width}-${dark ? "dark" : "light"}.png`, fullPage: true });
      };
      for (const [name, address] of [...addresses, ["service-imported", IMPORTED], ["partition-unknown", UNKNOWN_PARTITION], ...anonymousPages]) {
        await page.goto(address);
        await take(name);
      }
      await page.goto(first.page("overview"));
      await page.getByRole("button", { name: width === 360 ? "Menu" : "Partition default" }).click();
      await take("menu");
      await logIn(page, aclCluster);
      for (const [name, path] of Object.entries(access)) {
        await page.goto(aclCluster.page(path));
        await page.locator("[data-visitor=holder]").waitFor();
        await take(name);
      }
    }
  }
} else {
  const page = await open({ width: 1400, height: 790 });
  await page.goto(first.page("peers/cluster-02"));
  await page.getByText("Active", { exact: true }).first().waitFor();
  await waitForReports(page);
  await page.screenshot({ path: GUIDE_PICTURE });
  console.log(`Written: ${GUIDE_PICTURE}`);
}
await close();
