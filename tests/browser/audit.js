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
    // The themes differ only in their colors.
    const runOnly = colorScheme === "dark" ? ["color-contrast", "link-in-text-block"] : undefined;
    const { violations } = await page.evaluate((runOnly) => /** @type {any} */ (window).axe.run({ resultTypes: ["violations"], runOnly }), runOnly);
    for (const { id, nodes } of /** @type {import("axe-core").Result[]} */ (violations)) {
      found.push(`${colorScheme}: ${id}: ${nodes.map((node) => node.html.slice(0, 200)).join(" ")}`);
    }
  }
  return found;
}
