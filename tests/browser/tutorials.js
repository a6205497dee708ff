//! Follows Consul's peering tutorials on two empty clusters, without the other suites of `test.js`.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { assertNoPageErrors, close, open } from "./browser.js";
import { first, second } from "./cluster.js";
import { expect } from "./expect.js";
import { deletePeering, establishPeering, generateToken, row } from "./steps.js";

const SERVICE = "backend-service";

after(close);

test("a peering is established, listed, read, used for an export and deleted", async () => {
  const acceptor = await open();
  const dialer = await open();
  const token = await generateToken(acceptor, first, second.name);
  await expect(row(acceptor, second.name).getByText("Pending")).isVisible();
  await establishPeering(dialer, second, first.name, token);
  await expect(row(acceptor, second.name).getByText("Active")).isVisible();

  await dialer.getByRole("link", { name: "Peers" }).first().click();
  await expect(row(dialer, first.name).getByText("Active")).isVisible();
  await dialer.getByRole("link", { name: first.name }).click();
  await expect(dialer.getByRole("heading", { name: "Imported services" })).isVisible();

  await first.register(SERVICE, 9001);
  await acceptor.getByRole("link", { name: second.name }).click();
  await acceptor.getByRole("link", { name: "Export services" }).click();
  await acceptor.getByRole("checkbox", { name: SERVICE }).check();
  await acceptor.getByRole("button", { name: "Export services" }).click();
  await expect(acceptor.getByRole("rowheader", { name: SERVICE })).isVisible();
  await expect(dialer.getByRole("rowheader", { name: SERVICE })).isVisible();

  const observer = await open();
  /** @type {string[]} */
  const notFound = [];
  for (const page of [dialer, observer]) page.on("response", (response) => response.status() === 404 && notFound.push(response.url()));
  await observer.goto(dialer.url());
  await expect(observer.locator(".checked")).isVisible();
  await deletePeering(dialer, second, first.name);
  await expect(observer.locator("#absent")).isVisible();
  assert.deepEqual(notFound, []);
  await second.waitFor(`/v1/health/service/${SERVICE}?peer=${first.name}`, (instances) => instances.length === 0);
  await acceptor.goto(first.page("peers"));
  await expect(row(acceptor, second.name).getByText("Terminated")).isVisible();
  assertNoPageErrors();
});
