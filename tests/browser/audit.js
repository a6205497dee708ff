//! Runs `axe` on a page.

import axe from "axe-core";

/**
 * Returns the accessibility violations of the page as it is now, in both themes.
 * @param {import("./browser.js").Page} page
 */
export async function findViolations(page) {
  const found = [];
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => /** @type {any} */ (window).axe.run({ resultTypes: ["violations"] }));
    for (const { id, nodes } of /** @type {import("axe-core").Result[]} */ (violations)) {
      found.push(`${colorScheme}: ${id}: ${nodes.map((node) => node.html.slice(0, 200)).join(" ")}`);
    }
  }
  return found;
}
