//! Assertions that wait, because pages update asynchronously.

import { TIMEOUT_MS } from "./cluster.js";

/** @param {import("playwright-core").Locator} locator */
export const expect = (locator) => ({
  /** Waits until exactly one matching element is visible. */
  isVisible: () => locator.waitFor({ state: "visible", timeout: TIMEOUT_MS }),
  /** Waits until no matching element is visible. */
  isHidden: () => locator.waitFor({ state: "hidden", timeout: TIMEOUT_MS }),
});
