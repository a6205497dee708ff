//! The editors of config entries, L7 permissions and KV values, and ending sessions.

import assert from "node:assert/strict";
import { test } from "node:test";

import { diffLines, hunks } from "../../crates/pure/ui/assets/editor/diff.js";
import { detectSyntax, tokenize } from "../../crates/pure/ui/assets/editor/syntax.js";
import { assertNoPageErrors, open } from "./browser.js";
import { aclCluster, first } from "./cluster.js";
import { expect } from "./expect.js";
import { logIn, row } from "./steps.js";

/** @typedef {import("./browser.js").Page} Page */

/** @param {Page} page @param {string} name */
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();
/** @param {Page} page @param {unknown} entry */
const typeEntry = (page, entry) => page.getByLabel("Entry as JSON").fill(JSON.stringify(entry, null, 2));
/** Writes a value without encoding it as JSON. @param {string} key @param {string} body */
const putText = async (key, body) => assert.ok((await fetch(`${first.address}/v1/kv/${key}`, { method: "PUT", body })).ok);

test("a diff contains both texts, and its hunks contain every change", () => {
  const texts = ["", "a", "a\nb\nc", "c\nb\na\na", `x\n${"a\n".repeat(20)}y`, "a\n".repeat(20), "a\nb\n".repeat(800), "b\nc\n".repeat(800)];
  for (const [before, after] of texts.flatMap((one) => texts.map((other) => [one, other]))) {
    const lines = diffLines(before, after);
    const side = (/** @type {string} */ omitted) => lines.filter(({ sign }) => sign !== omitted).map(({ text }) => text).join("\n");
    assert.deepEqual([side("+"), side("-")], [before, after]);
    assert.deepEqual(hunks(lines).flat().filter(({ sign }) => sign !== " "), lines.filter(({ sign }) => sign !== " "));
  }
  assert.deepEqual(diffLines("x\nb\ny", "p\nb\nq").map(({ sign }) => sign).join(""), "-+ -+");
});

test("each syntax is detected and tokenized", () => {
  for (const [syntax, text, expected] of [
    ["json", '{"a": ["b", 1, null]}', 'key:"a" string:"b" literal:1 literal:null'],
    ["yaml", "# c\na: 'b'\nn: 2", "comment:# c key:a string:'b' key:n literal:2"],
    ["hcl", 'a = "b#" /* c */\nn = true', 'key:a string:"b#" comment:/* c */ key:n literal:true'],
    ["xml", '<a b="c"/><!-- d', 'key:<a literal:b string:"c" key:/> comment:<!-- d'],
  ]) {
    assert.equal(detectSyntax("key", text), syntax);
    const tokens = tokenize(syntax, text, { start: 0, end: text.length, limit: 100 });
    assert.equal(tokens.map(({ kind, start, end }) => `${kind}:${text.slice(start, end)}`).join(" "), expected);
  }
  assert.deepEqual([detectSyntax("a.yml", "{}"), detectSyntax("key", "plain words")], ["yaml", "text"]);
});

test("a config entry is created, edited after a conflict, and deleted", async () => {
  const entry = { Kind: "service-defaults", Name: "billing", Protocol: "http" };
  const stored = () => first.request("GET", "/v1/config/service-defaults/billing");
  const page = await open();
  await page.goto(first.page("config"));
  await page.getByRole("link", { name: "Create entry" }).click();
  await typeEntry(page, { ...entry, Protocl: "http" });
  await click(page, "Review changes");
  await click(page, "Save changes");
  await expect(page.getByRole("alert").getByText("Protocl")).isVisible();
  await typeEntry(page, entry);
  await click(page, "Review changes");
  await click(page, "Save changes");
  await page.waitForURL("**/config/service-defaults/billing");

  await typeEntry(page, { ...entry, Name: "other" });
  await click(page, "Review changes");
  await expect(page.getByText('Name must be "billing" on this page.')).isVisible();
  await typeEntry(page, { ...entry, Protocol: "grpc" });
  await click(page, "Review changes");
  await expect(page.locator("ins").getByText('"grpc"')).isVisible();
  await first.request("PUT", "/v1/config", { ...entry, Meta: { owner: "finance" } });
  await expect(page.getByText("A newer version is stored.")).isVisible();
  await click(page, "Save changes");
  await expect(page.locator("[data-concurrent] ins").getByText("finance")).isVisible();
  assert.equal((await stored()).Protocol, "http");
  // An edit withdraws the review.
  await typeEntry(page, { ...entry, Protocol: "grpc", Meta: { owner: "finance" } });
  await expect(page.getByRole("button", { name: "Save changes" })).isHidden();
  await click(page, "Review changes");
  await click(page, "Save changes");
  await expect(page.getByText("Saved the config entry")).isVisible();
  const { Protocol, Meta } = await stored();
  assert.deepEqual({ Protocol, Meta }, { Protocol: "grpc", Meta: { owner: "finance" } });

  await page.getByRole("link", { name: "Delete", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.waitForURL("**/config");
  await assert.rejects(stored(), /404/);
  assertNoPageErrors();
});

test("a private key is never displayed, survives an edit, and the server's warning is shown", async () => {
  const pem = (/** @type {string} */ label, /** @type {string} */ body) => `-----BEGIN ${label}-----\n${body}\n-----END ${label}-----\n`;
  const entry = { Kind: "inline-certificate", Name: "shop", Certificate: pem("CERTIFICATE", "cHVibGlj"), PrivateKey: pem("PRIVATE KEY", "c2VjcmV0") };
  await first.request("PUT", "/v1/config", entry);
  const page = await open();
  await page.goto(first.page("config/inline-certificate/shop"));
  await typeEntry(page, { ...JSON.parse(await page.getByLabel("Entry as JSON").inputValue()), Meta: { owner: "web" } });
  await click(page, "Review changes");
  await click(page, "Save changes");
  await expect(page.getByText("Saved with a warning:")).isVisible();
  assert.ok(!(await page.content()).includes("c2VjcmV0"));
  const { PrivateKey, Meta } = await first.request("GET", "/v1/config/inline-certificate/shop");
  assert.deepEqual({ PrivateKey, Meta }, { PrivateKey: entry.PrivateKey, Meta: { owner: "web" } });
  await first.request("DELETE", "/v1/config/inline-certificate/shop");
  assertNoPageErrors();
});

test("editing L7 permissions keeps their JWT requirement and the entry's other fields", async () => {
  await first.request("PUT", "/v1/config", { Kind: "service-defaults", Name: "invoices", Protocol: "http" });
  await first.request("PUT", "/v1/config", { Kind: "jwt-provider", Name: "sso", JSONWebKeySet: { Local: { Filename: "keys.json" } } });
  const admin = { Action: "allow", HTTP: { PathExact: "/admin", Methods: ["PUT", "GET"] }, JWT: { Providers: [{ Name: "sso" }] } };
  const entry = { Kind: "service-intentions", Name: "invoices", Meta: { owner: "finance" }, Sources: [{ Name: "portal", Permissions: [admin] }] };
  await first.request("PUT", "/v1/config", entry);
  const page = await open();
  await page.goto(first.page("intentions?source=portal&destination=invoices"));
  await click(page, "Add permission");
  const added = page.getByRole("group", { name: "Permission 2" });
  await added.getByLabel("Decision").selectOption("deny");
  await added.getByLabel("Path", { exact: true }).fill("/admin");
  await added.getByLabel("DELETE").check();
  await added.getByRole("button", { name: "Add header" }).click();
  await added.getByLabel("Header name").fill("x-team");
  await added.getByLabel("Header test").selectOption("Suffix");
  await added.getByLabel("Header value").fill("-ops");
  await added.getByLabel("Invert").check();
  await added.getByLabel("Ignore case").check();
  await added.getByRole("button", { name: "Move up" }).click();
  await click(page, "Save intention");
  await expect(page.locator("ins").getByText("x-team")).isVisible();
  await first.request("PUT", "/v1/connect/intentions/exact?source=batch&destination=invoices", { Action: "deny" });
  await click(page, "Save changes");
  await expect(page.getByText("were modified during the review")).isVisible();
  await click(page, "Save changes");
  await expect(page.getByText("Saved the intention")).isVisible();
  const { Meta, Sources } = await first.request("GET", "/v1/config/service-intentions/invoices");
  const Header = [{ Name: "x-team", Suffix: "-ops", Invert: true, IgnoreCase: true }];
  assert.deepEqual(Sources[0].Permissions, [{ Action: "deny", HTTP: { PathPrefix: "/admin", Header, Methods: ["DELETE"] } }, admin]);
  assert.deepEqual([Meta, Sources[1].Name], [entry.Meta, "batch"]);
  for (const path of ["service-intentions/invoices", "jwt-provider/sso", "service-defaults/invoices"]) await first.request("DELETE", `/v1/config/${path}`);
  assertNoPageErrors();
});

test("only the visible lines of a value are highlighted, and the editor comes first at 360 px", async () => {
  await putText("colors/long", JSON.stringify(Object.fromEntries(Array.from({ length: 2000 }, (_, n) => [`<b>${n}`, n])), null, 2));
  const page = await open({ width: 360 });
  await page.goto(first.page("kv/colors/long/edit"));
  await expect(page.locator('[data-token="key"]').getByText('"<b>0"')).isVisible();
  assert.ok((await page.locator("[data-token]").count()) < 100);
  await page.getByLabel("Value", { exact: true }).evaluate((field) => field.scrollTo(0, field.scrollHeight));
  await expect(page.locator('[data-token="key"]').getByText('"<b>1999"')).isVisible();
  const [editor, listing] = [await page.locator("#editor").boundingBox(), await page.locator("#listing").boundingBox()];
  assert.ok(editor && listing && editor.y < listing.y);
  await first.request("DELETE", "/v1/kv/colors/?recurse");
  assertNoPageErrors();
});

test("a folder is deleted only for the number of keys that was confirmed", async () => {
  for (const key of ["old/a", "old/b/c", "older"]) await putText(key, "x");
  const page = await open();
  await page.goto(first.page("kv/old/"));
  await page.getByRole("link", { name: "Delete folder" }).click();
  await expect(page.getByText("This deletes 2 keys")).isVisible();
  await putText("old/d", "x");
  await click(page, "Delete 2 keys");
  await expect(page.getByText("the number of keys changed from 2 to 3")).isVisible();
  await click(page, "Delete 3 keys");
  await page.waitForURL("**/kv/");
  assert.deepEqual(await first.request("GET", "/v1/kv/old?keys"), ["older"]);
  await first.request("DELETE", "/v1/kv/older");
  assertNoPageErrors();
});

test("a lock appears live in the session list, and ending its holder releases it", async () => {
  const { ID } = await aclCluster.request("PUT", "/v1/session/create", { Name: "scheduler", LockDelay: "1ms" });
  const page = await open();
  await logIn(page, aclCluster, { persist: true });
  await page.goto(aclCluster.page("sessions"));
  await expect(row(page, "scheduler")).isVisible();
  await aclCluster.request("PUT", `/v1/kv/jobs/leader?acquire=${ID}`, "me");
  await row(page, "scheduler").getByRole("link", { name: "jobs/leader" }).click();
  await page.getByRole("link", { name: "End session" }).click();
  await expect(page.getByText("This unlocks 1 key.")).isVisible();
  await page.getByRole("dialog").getByRole("button", { name: "End session" }).click();
  await expect(page.getByText("Locked by")).isHidden();
  assert.equal((await aclCluster.request("GET", "/v1/kv/jobs/leader"))[0].Session, undefined);
  await aclCluster.request("DELETE", "/v1/kv/jobs/leader");
  assertNoPageErrors();
});
