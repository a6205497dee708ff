//! The overview's verdict beside its other sections. It needs a cluster without problems.

import assert from "node:assert/strict";
import { test } from "node:test";

import { findViolations } from "./audit.js";
import { open } from "./browser.js";
import { first } from "./cluster.js";
import { expect } from "./expect.js";

test("the overview's all-clear gives way to a problem in another section", async (t) => {
  const page = await open();
  await page.goto(first.page("overview"));
  const doctor = page.getByRole("region", { name: "Cluster diagnosis" });
  await expect(doctor.getByText("No problems found.")).isVisible();
  // With the diagnosis held back, only the other sections learn of the problems.
  await page.route(/report=doctor/, () => {});
  await first.request("POST", "/v1/peering/token", { PeerName: "invited" });
  t.after(() => first.request("DELETE", "/v1/peering/invited"));
  await expect(doctor.getByRole("link", { name: "Peerings" })).isVisible();
  await expect(doctor.getByText("No problems found.")).isHidden();
  await expect(doctor.getByRole("link", { name: "Health" })).isHidden();
  await first.request("PUT", "/v1/catalog/register", { Node: "ailing", Address: "192.0.2.9", Check: { Name: "disk", Status: "critical" } });
  t.after(() => first.request("PUT", "/v1/catalog/deregister", { Node: "ailing" }));
  await expect(doctor.getByRole("link", { name: "Health" })).isVisible();
  assert.deepEqual(await findViolations(page), []);
});
