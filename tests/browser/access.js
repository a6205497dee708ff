//! A cluster with ACLs: logging in, missing permissions and token creation.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assertNoPageErrors, open } from "./browser.js";
import { aclCluster } from "./cluster.js";
import { expect } from "./expect.js";
import { logIn, press, tabTo } from "./steps.js";

/**
 * Creates a token through the API.
 * @param {string} name
 * @param {string} Rules
 */
async function token(name, Rules) {
  await aclCluster.request("PUT", "/v1/acl/policy", { Name: name, Rules });
  return aclCluster.request("PUT", "/v1/acl/token", { Description: name, Policies: [{ Name: name }] });
}

test("an anonymous user gets the login form in place of an empty page, and logs in by keyboard", async () => {
  const page = await open();
  /** @type {string[]} */
  const urls = [];
  page.on("request", (request) => urls.push(request.url()));
  await page.goto(aclCluster.page("nodes"));
  await expect(page.getByText("This page needs node:read.")).isVisible();
  await tabTo(page, page.getByLabel("Token", { exact: true }));
  await page.keyboard.type("no-such-token");
  await page.keyboard.press("Enter");
  await expect(page.getByText("The token does not exist")).isVisible();
  await tabTo(page, page.getByLabel("Token", { exact: true }));
  await page.keyboard.press("ControlOrMeta+a");
  await page.keyboard.type(aclCluster.token);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("rowheader", { name: "server-03" })).isVisible();
  const heading = page.getByRole("heading", { level: 1 });
  assert(await heading.evaluate((element) => element === document.activeElement), "the heading has the focus");
  await press(page, page.getByRole("link", { name: "Key/Value" }));
  await expect(page.getByRole("link", { name: "Add key" })).isVisible();
  await page.goBack();
  await expect(page.getByRole("rowheader", { name: "server-03" })).isVisible();

  const stored = await page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie]));
  assert.equal(stored, '[{},{},""]');
  assert.deepEqual(urls.filter((address) => address.includes(aclCluster.token)), []);
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByText("This page needs node:read.")).isVisible();
  assertNoPageErrors();
});

test("a token created in the UI is limited to its policy", async () => {
  const page = await open();
  await logIn(page, aclCluster);
  await page.getByRole("link", { name: "ACLs", exact: true }).click();
  await page.getByRole("link", { name: "Policies" }).click();
  await page.getByRole("link", { name: "Create policy" }).click();
  await page.getByLabel("Name").fill("shop-keys");
  await page.getByLabel("Rules").fill('key_prefix "shop/" {\n  policy = "write"\n}\nkey "x" {\n  policy = \n}\n');
  await page.getByRole("button", { name: "Create policy" }).click();
  // The syntax error is shown at the field, and its line is selected.
  await expect(page.getByText(/^Line [67]: /)).isVisible();
  await page.getByLabel("Rules").fill('key_prefix "shop/" {\n  policy = "write"\n}\n');
  await page.getByRole("button", { name: "Create policy" }).click();
  await expect(page.getByRole("heading", { name: "shop-keys" })).isVisible();

  await page.getByRole("link", { name: "ACLs", exact: true }).click();
  await page.getByRole("link", { name: "Create token" }).click();
  await page.getByLabel("Description").fill("the shop");
  await page.getByLabel("shop-keys").check();
  await page.getByText("Command-line equivalent").click();
  await expect(page.getByText("consul acl token create -description 'the shop' -policy-name shop-keys")).isVisible();
  await page.getByRole("button", { name: "Create token" }).click();
  await expect(page.getByRole("heading", { name: "the shop" })).isVisible();
  await page.getByRole("button", { name: "Copy secret" }).click();
  await expect(page.getByText("Copied")).isVisible();
  const secret = await page.evaluate(() => navigator.clipboard.readText());
  assert.equal(await page.getByText(secret).count(), 0, "copying does not reveal the secret");
  await page.getByRole("button", { name: "Show" }).click();
  await expect(page.getByText(secret)).isVisible();
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByRole("link", { name: "Log in" }).first()).isVisible();

  await logIn(page, aclCluster, { token: secret });
  await page.getByRole("link", { name: "Key/Value" }).click();
  await page.getByRole("link", { name: "Add key" }).click();
  await page.getByLabel("Key", { exact: true }).fill("other");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(page.getByRole("alert").getByText("lacks permission 'key:write' on \"other\"")).isVisible();
  await page.getByLabel("Key", { exact: true }).fill("shop/open");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(page.getByRole("heading", { name: "open" })).isVisible();
  await page.getByRole("link", { name: "Peers" }).click();
  await expect(page.getByText("Needs peering:write")).isVisible();
  assert(await page.getByRole("button", { name: "Add peer connection" }).isDisabled());
  assertNoPageErrors();
});

test("an open page reflects changes to its token and reports its deletion", async () => {
  const { AccessorID, SecretID } = await token("looks", 'node_prefix "" { policy = "read" }');
  const page = await open();
  await logIn(page, aclCluster, { token: SecretID });
  await page.getByRole("link", { name: "Nodes" }).click();
  await expect(page.getByRole("rowheader", { name: "server-03" })).isVisible();
  await aclCluster.request("PUT", `/v1/acl/token/${AccessorID}`, { Description: "looks" });
  await expect(page.getByText("This page needs node:read.")).isVisible();
  await expect(page.getByRole("rowheader", { name: "server-03" })).isHidden();
  await aclCluster.request("DELETE", `/v1/acl/token/${AccessorID}`);
  await expect(page.getByText("Your token is no longer valid.")).isVisible();
  await expect(page.getByRole("link", { name: "Log in" }).first()).isVisible();
  assertNoPageErrors();
});

test("unsaved input survives token deletion and is submitted with a new token", async () => {
  await aclCluster.request("PUT", "/v1/kv/note", "old");
  const { AccessorID, SecretID } = await token("writes", 'key_prefix "" { policy = "write" }');
  const page = await open();
  await logIn(page, aclCluster, { token: SecretID });
  await page.getByRole("link", { name: "Key/Value" }).click();
  await page.getByRole("link", { name: "note" }).click();
  await page.getByLabel("Value").fill("took an hour");
  await aclCluster.request("DELETE", `/v1/acl/token/${AccessorID}`);
  await expect(page.getByText("your input is preserved")).isVisible();
  assert.equal(await page.getByRole("link", { name: "note" }).count(), 0, "the rest of the page is cleared");
  const other = await page.context().newPage();
  await logIn(other, aclCluster);
  await expect(page.getByRole("link", { name: "note" })).isVisible();
  await page.getByRole("button", { name: "Save" }).click();
  await expect(page.getByText("Saved note")).isVisible();
  const [{ Value }] = await aclCluster.request("GET", "/v1/kv/note");
  assert.equal(atob(Value), "took an hour");
  assertNoPageErrors();
});

test("tabs share the token, and it survives a reload unless the user declines", async () => {
  const page = await open();
  await logIn(page, aclCluster, { persist: false });
  const other = await page.context().newPage();
  await other.goto(aclCluster.page("nodes"));
  await expect(other.getByRole("rowheader", { name: "server-03" })).isVisible();
  await other.close();
  await page.reload();
  await expect(page.getByRole("link", { name: "Log in" }).first()).isVisible();
  await logIn(page, aclCluster);
  await page.reload();
  await expect(page.getByRole("button", { name: "Log out" })).isVisible();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0, "the token is stored only during the reload");
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByRole("link", { name: "Log in" }).first()).isVisible();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
  assertNoPageErrors();
});

test("a tab that returns after more than a minute is logged out", async () => {
  const page = await open();
  await logIn(page, aclCluster);
  await page.goto(`${aclCluster.address}/v1/status/leader`);
  assert.equal(await page.evaluate(() => sessionStorage.length), 1);
  await page.clock.install({ time: Date.now() + 120_000 });
  await page.goto(aclCluster.page("nodes"));
  await expect(page.locator("#fresh[data-tone=ok]")).isVisible();
  await expect(page.getByLabel("Token", { exact: true })).isVisible();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});
