//! Browser setup that records script errors, CSP violations and cross-origin requests.

import assert from "node:assert/strict";

import { chromium } from "playwright-core";

import { TIMEOUT_MS } from "./cluster.js";

/** @typedef {import("playwright-core").Page} Page */

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });
export const close = () => browser.close();
/** Closes all pages, which would otherwise keep polling and updating. */
export const closePages = () => Promise.all(browser.contexts().map((context) => context.close()));

/** Errors recorded from all pages. @type {string[]} */
const pageErrors = [];

/**
 * Opens a page in a new browser context.
 * @param {{ width?: number, height?: number, dark?: boolean, script?: boolean }} [options]
 */
export async function open({ width = 1440, height = 900, dark = false, script = true } = {}) {
  const context = await browser.newContext({
    viewport: { width, height },
    colorScheme: dark ? "dark" : "light",
    reducedMotion: "reduce",
    javaScriptEnabled: script,
    permissions: ["clipboard-read", "clipboard-write"],
  });
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await context.newPage();
  page.on("pageerror", (error) => pageErrors.push(`${page.url()}: ${error.message}`));
  page.on("console", (message) => {
    // CSP violations are logged here. So are HTTP error responses, which tests may expect.
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) pageErrors.push(`${page.url()}: ${message.text()}`);
  });
  page.on("request", (request) => {
    const { origin, protocol } = new URL(request.url());
    if (protocol !== "data:" && !page.url().startsWith("about:") && origin !== new URL(page.url()).origin && !request.isNavigationRequest()) {
      pageErrors.push(`${page.url()} requested ${request.url()}`);
    }
  });
  return page;
}

/** Asserts that no page threw an error, violated its CSP or contacted another origin. */
export function assertNoPageErrors() {
  assert.deepEqual(pageErrors.splice(0), []);
}
