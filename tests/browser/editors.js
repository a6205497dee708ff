//! The editors of config entries, L7 permissions and KV values and ACLs, and ending sessions.

import assert from "node:assert/strict";
import { test } from "node:test";

import { diffLines, hunks } from "../../crates/pure/ui/assets/editor/diff.js";
import { detectSyntax, tokenize } from "../../crates/pure/ui/assets/editor/syntax.js";
import { findViolations } from "./audit.js";
import { assertNoPageErrors, open } from "./browser.js";
import { aclCluster, first } from "./cluster.js";
import { expect } from "./expect.js";
import { logIn, row } from "./steps.js";

/** @typedef {import("./browser.js").Page} Page */
/** @typedef {import("./cluster.js").Cluster} Cluster */

/** @param {Page} page @param {string} name */
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();
/** @param {Page} page @param {unknown} entry */
const typeEntry = (page, entry) => page.getByLabel("Entry as JSON").fill(JSON.stringify(entry, null, 2));
/** @param {Page} page */
const valueField = (page) => page.getByLabel("Value", { exact: true });
/** @param {Page} page */
const assertAccessible = async (page) => assert.deepEqual(await findViolations(page), []);

/** Sends a request whose body and response are not JSON. @param {Cluster} cluster @param {string} path @param {string} [body] */
async function raw(cluster, path, body) {
  const response = await fetch(cluster.address + path, { method: body === undefined ? "GET" : "PUT", body, headers: { "X-Consul-Token": cluster.token } });
  assert.ok(response.ok, `${path}: ${response.status}`);
  return response.text();
}

/**
 * Defines a test that has its own page, which is logged in if the cluster has ACLs.
 * @param {Cluster} cluster
 * @param {string} name
 * @param {(page: Page) => Promise<void>} steps
 */
function pageTest(cluster, name, steps) {
  test(`${name}, ${cluster.token ? "with" : "without"} ACLs`, async (context) => {
    const page = await open();
    context.after(() => page.context().close());
    if (cluster.token) await logIn(page, cluster);
    await steps(page);
    assertNoPageErrors();
  });
}

/** Opens a page, and waits until it shows the user's view. @param {Page} page @param {string} url */
async function visit(page, url) {
  await page.goto(url);
  await expect(page.locator("[data-visitor=holder], [data-visitor=anybody]")).isVisible();
}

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

test("distant changes in a long text are shown without the lines between them", () => {
  const before = Array.from({ length: 20_000 }, (_, n) => (n % 2 ? "}," : `line ${n}`));
  const after = before.with(10, "first").toSpliced(19_000, 0, "second");
  const changes = diffLines(before.join("\n"), after.join("\n")).filter(({ sign }) => sign !== " ");
  assert.deepEqual(changes.map(({ sign, text }) => sign + text), ["-line 10", "+first", "+second"]);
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

for (const cluster of [first, aclCluster]) {
  // The second run is also in a namespace, whose writes must not reach the default one.
  const namespace = cluster.token ? "edited" : "default";
  const url = (/** @type {string} */ path) => `${cluster.address}/ui/${cluster.token ? `~${namespace}/` : ""}${cluster.datacenter}/${path}`;
  const scoped = (/** @type {string} */ path) => `${path}${path.includes("?") ? "&" : "?"}ns=${namespace}`;
  /** @type {Cluster["request"]} */
  const request = (method, path, body) => cluster.request(method, scoped(path), body);

  if (cluster.token) test("a namespace is created for the editors", () => cluster.request("PUT", "/v1/namespace", { Name: namespace }));

  pageTest(cluster, "a config entry is created, edited after a conflict, and deleted", async (page) => {
    const entry = { Kind: "service-defaults", Name: "billing", Protocol: "http" };
    const stored = () => request("GET", "/v1/config/service-defaults/billing");
    await visit(page, url("config/create"));
    await typeEntry(page, { ...entry, Protocl: "http" });
    await click(page, "Review changes");
    await click(page, "Save changes");
    await expect(page.getByRole("alert").getByText("Protocl")).isVisible();
    await typeEntry(page, entry);
    await click(page, "Review changes");
    await click(page, "Save changes");
    await expect(page.getByRole("heading", { name: "billing" })).isVisible();

    await typeEntry(page, { ...entry, Name: "other" });
    await click(page, "Review changes");
    await expect(page.getByText('Name must be "billing" on this page.')).isVisible();
    await typeEntry(page, { ...entry, Protocol: "grpc" });
    await click(page, "Review changes");
    await expect(page.locator("ins").getByText('"grpc"')).isVisible();
    await request("PUT", "/v1/config", { ...entry, Meta: { owner: "finance" } });
    await expect(page.getByText("A newer version is stored.")).isVisible();
    await click(page, "Save changes");
    await expect(page.locator("[data-concurrent] ins").getByText("finance")).isVisible();
    assert.equal((await stored()).Protocol, "http");
    assert.match(await page.getByLabel("Entry as JSON").inputValue(), /grpc/);
    if (!cluster.token) await assertAccessible(page);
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
  });

  pageTest(cluster, "editing L7 permissions keeps every other field and source", async (page) => {
    await request("PUT", "/v1/config", { Kind: "service-defaults", Name: "invoices", Protocol: "http" });
    await cluster.request("PUT", "/v1/config", { Kind: "jwt-provider", Name: "sso", JSONWebKeySet: { Local: { Filename: "keys.json" } } });
    const JWT = { Providers: [{ Name: "sso", VerifyClaims: [{ Path: ["role"], Value: "admin" }] }] };
    const everyMatcher = [{ Present: true }, { Exact: " a " }, { Prefix: "b", Invert: true }, { Contains: "c", IgnoreCase: true }, { Regex: "d+" }];
    const admin = { Action: "allow", HTTP: { PathExact: "/admin", Header: everyMatcher.map((header) => ({ Name: "x", ...header })), Methods: ["PUT", "GET"] }, JWT };
    const others = [{ Name: "portal", Peer: "west", Action: "deny" }, { Name: "portal", Namespace: "other", Action: "deny" }];
    await request("PUT", "/v1/config", { Kind: "service-intentions", Name: "invoices", Meta: { owner: "finance" }, JWT, Sources: [...others, { Name: "portal", Permissions: [admin] }] });
    const stored = async () => {
      const { Meta, JWT, Sources } = await request("GET", "/v1/config/service-intentions/invoices");
      return { Meta, JWT, Sources };
    };
    await visit(page, url("intentions?source=portal&destination=invoices"));
    await expect(page.getByText("Also requires a JWT from sso.")).isVisible();
    await click(page, "Save intention");
    await expect(page.getByText("There are no changes to save.")).isVisible();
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
    await expect(page.getByText("Changed since you opened it")).isHidden();
    await request("PUT", "/v1/connect/intentions/exact?source=batch&destination=invoices", { Action: "deny" });
    await expect(row(page, cluster.token ? `${namespace}/batch` : "batch")).isVisible();
    const expected = await stored();
    await click(page, "Save changes");
    await expect(page.getByText("were modified during the review")).isVisible();
    if (!cluster.token) await assertAccessible(page);
    await click(page, "Save changes");
    await expect(page.getByText("Saved the intention")).isVisible();
    const Header = [{ Name: "x-team", Suffix: "-ops", Invert: true, IgnoreCase: true }];
    const edited = expected.Sources.find((/** @type {any} */ source) => source.Permissions);
    edited.Permissions = [{ Action: "deny", HTTP: { PathPrefix: "/admin", Header, Methods: ["DELETE"] } }, admin];
    assert.deepEqual(await stored(), expected);
    assert.deepEqual([expected.Meta, expected.JWT, expected.Sources.length], [{ owner: "finance" }, JWT, 4]);
    for (const path of ["service-intentions/invoices", "service-defaults/invoices"]) await request("DELETE", `/v1/config/${path}`);
    await cluster.request("DELETE", "/v1/config/jwt-provider/sso");
  });

  pageTest(cluster, "deleting a folder removes only the keys that were confirmed", async (page) => {
    const folder = encodeURIComponent("ö %2F?#&+*");
    const put = (/** @type {string} */ key) => raw(cluster, scoped(`/v1/kv/old/${key}`), "x");
    for (const key of [`${folder}/a`, `${folder}/b/c`, `${folder}b/a`, folder, "%2Fa"]) await put(key);
    if (cluster.token) await raw(cluster, `/v1/kv/old/${folder}/a`, "in the default namespace");
    await visit(page, url(`kv/old/${folder}/`));
    await page.getByRole("link", { name: "Delete folder" }).click();
    await expect(page.getByText("This deletes 2 keys")).isVisible();
    await put(`${folder}/d`);
    await click(page, "Delete 2 keys");
    await expect(page.getByText("the number of keys changed from 2 to 3")).isVisible();
    if (!cluster.token) await assertAccessible(page);
    await click(page, "Delete 3 keys");
    await expect(page.getByRole("heading", { name: "old", exact: true })).isVisible();
    // The folder `old//` must not be taken for `old/`.
    await visit(page, url("kv/old//?delete=1"));
    await click(page, "Delete 1 key");
    await page.waitForURL("**/kv/old/");
    assert.deepEqual(await request("GET", "/v1/kv/old?keys"), [`old/${folder}`, `old/${folder}b/a`].map(decodeURIComponent));
    if (cluster.token) assert.equal(await raw(cluster, `/v1/kv/old/${folder}/a?raw`), "in the default namespace");
    await cluster.request("DELETE", "/v1/kv/old/?recurse");
  });

  if (cluster.token) test("the editors' namespace is deleted", () => cluster.request("DELETE", `/v1/namespace/${namespace}`));
}

pageTest(first, "a large integer and a hidden private key survive an edit, and the server's warning is shown", async (page) => {
  await raw(first, "/v1/config", '{"Kind": "proxy-defaults", "Name": "global", "Config": {"seed": 9007199254740993, "mode": "old", "xds_fetch_timeout_ms": 1}}');
  await visit(page, first.page("config/proxy-defaults/global"));
  const field = page.getByLabel("Entry as JSON");
  await field.fill((await field.inputValue()).replace('"old"', '"new"'));
  await click(page, "Review changes");
  await click(page, "Save changes");
  await expect(page.getByText("Saved with a warning:")).isVisible();
  const stored = await raw(first, "/v1/config/proxy-defaults/global");
  assert.ok(stored.includes("9007199254740993") && stored.includes('"new"'), stored);
  await first.request("DELETE", "/v1/config/proxy-defaults/global");

  const { CertPEM, PrivateKeyPEM } = await first.request("GET", "/v1/agent/connect/ca/leaf/shop");
  await first.request("PUT", "/v1/config", { Kind: "inline-certificate", Name: "shop", Certificate: CertPEM, PrivateKey: PrivateKeyPEM });
  await visit(page, first.page("config/inline-certificate/shop"));
  await typeEntry(page, { ...JSON.parse(await field.inputValue()), Meta: { owner: "web" } });
  await click(page, "Review changes");
  await click(page, "Save changes");
  await expect(page.getByText("Saved the config entry")).isVisible();
  assert.ok(!(await page.content()).includes("PRIVATE KEY"));
  const { PrivateKey, Meta } = await first.request("GET", "/v1/config/inline-certificate/shop");
  assert.deepEqual({ PrivateKey, Meta }, { PrivateKey: PrivateKeyPEM, Meta: { owner: "web" } });
  await first.request("DELETE", "/v1/config/inline-certificate/shop");
});

pageTest(first, "saving a value keeps its flags, lock and line endings, and what is typed meanwhile", async (page) => {
  const { ID } = await first.request("PUT", "/v1/session/create", {});
  await raw(first, `/v1/kv/kept?acquire=${ID}&flags=18446744073709551615`, "\r\n\ta\r\n");
  await visit(page, first.page("kv/kept/edit"));
  await valueField(page).press("Control+End");
  await page.keyboard.type("b\n");
  await page.route("**/v1/kv/kept?*", async (route) => {
    await valueField(page).press("c");
    await route.continue();
  });
  await click(page, "Save");
  await expect(page.getByText(/^9 B, flags 18446744073709551615\./)).isVisible();
  await page.keyboard.type("d");
  assert.equal(await valueField(page).inputValue(), "\n\ta\nb\ncd");
  const stored = await raw(first, "/v1/kv/kept");
  assert.ok([ID, "18446744073709551615", btoa("\r\n\ta\r\nb\r\n")].every((text) => stored.includes(text)), stored);

  await first.request("PUT", `/v1/session/destroy/${ID}`);
  await first.request("DELETE", "/v1/kv/kept");
  await expect(page.getByText("This was deleted after you opened it")).isVisible();
  assert.equal(await valueField(page).inputValue(), "\n\ta\nb\ncd");
});

pageTest(first, "a new key is stored under the name that was typed", async (page) => {
  await visit(page, first.page("kv/create"));
  await page.getByLabel("Key", { exact: true }).fill("/typed//a b?");
  await valueField(page).fill("x");
  await click(page, "Save");
  await expect(page.getByRole("heading", { name: "a b?" })).isVisible();
  assert.deepEqual(await first.request("GET", "/v1/kv/%2Ftyped?keys"), ["/typed//a b?"]);
  await first.request("DELETE", "/v1/kv/%2Ftyped?recurse");
});

pageTest(first, "only the visible lines are highlighted, exactly where the field has them", async (page) => {
  const lines = Object.fromEntries(Array.from({ length: 1000 }, (_, n) => [`<b>${n}`, n === 999 ? "wide ".repeat(40) : n]));
  await raw(first, "/v1/kv/colors/long", JSON.stringify(lines, null, "\t"));
  await page.setViewportSize({ width: 360, height: 900 });
  await visit(page, first.page("kv/colors/long/edit"));
  await expect(page.locator('[data-token="key"]').getByText('"<b>0"')).isVisible();
  assert.ok((await page.locator("[data-token]").count()) < 100);
  await valueField(page).evaluate((field) => field.scrollTo(field.scrollWidth, field.scrollHeight));
  const widest = page.locator('[data-token="string"]');
  await expect(widest).isVisible();
  // Each half of the copy's last character must lie over the same half in the field.
  const textAfterCaret = await widest.evaluate((token) => {
    const { right, top, bottom } = token.getBoundingClientRect();
    const field = /** @type {HTMLTextAreaElement} */ (document.querySelector("#value"));
    const textAfter = (/** @type {number} */ x, /** @type {number} */ y) => field.value.slice(document.caretPositionFromPoint(x, y)?.offset).slice(0, 9);
    return [textAfter(right - 2, top + 1), textAfter(right - 6, bottom - 1)];
  });
  assert.deepEqual(textAfterCaret, ["\n}", '"\n}']);
  assert.match(await page.locator(".line-numbers").innerText(), /\n1001\n1002$/);
  const [editor, listing] = [await page.locator("#editor").boundingBox(), await page.locator("#listing").boundingBox()];
  assert.ok(editor && listing && editor.y < listing.y, "the editor comes first at 360 px");
  await first.request("DELETE", "/v1/kv/colors/?recurse");
});

pageTest(aclCluster, "saving a token or a policy does not undo a concurrent change", async (page) => {
  const policy = await aclCluster.request("PUT", "/v1/acl/policy", { Name: "revoked", Rules: 'operator = "write"' });
  const kept = { Local: true, NodeIdentities: [{ NodeName: "shop", Datacenter: "other" }] };
  const token = await aclCluster.request("PUT", "/v1/acl/token", { ...kept, Policies: [{ ID: policy.ID }], ExpirationTTL: "1h" });
  const tokenPath = `/v1/acl/token/${token.AccessorID}`;
  await visit(page, aclCluster.page(`acls/tokens/${token.AccessorID}`));
  await page.getByLabel("Description").fill("renamed");
  await aclCluster.request("PUT", tokenPath, kept);
  await click(page, "Save");
  await expect(page.getByText("This was modified after you opened it.")).isVisible();
  await click(page, "Save");
  await expect(page.getByText("Saved the token")).isVisible();
  const { Description, Policies, Local, NodeIdentities, ExpirationTime } = await aclCluster.request("GET", tokenPath);
  assert.deepEqual([Description, Policies ?? [], { Local, NodeIdentities }, ExpirationTime], ["renamed", [], kept, token.ExpirationTime]);

  const policyPath = `/v1/acl/policy/${policy.ID}`;
  await visit(page, aclCluster.page(`acls/policies/${policy.ID}`));
  await page.getByLabel("Rules").fill('mesh = "read"');
  await aclCluster.request("PUT", policyPath, { Name: "revoked", Rules: 'operator = "read"' });
  await click(page, "Save");
  await expect(page.locator("ins").getByText('operator = "read"')).isVisible();
  assert.equal(await page.getByLabel("Rules").inputValue(), 'mesh = "read"');
  assert.equal((await aclCluster.request("GET", policyPath)).Rules, 'operator = "read"');
  await assertAccessible(page);
  for (const path of [tokenPath, policyPath]) await aclCluster.request("DELETE", path);
});

pageTest(aclCluster, "a lock appears live in the session list, and ending its holder releases it", async (page) => {
  const { ID } = await aclCluster.request("PUT", "/v1/session/create", { Name: "scheduler", LockDelay: "1ms" });
  await aclCluster.request("PUT", `/v1/kv/jobs/old?acquire=${ID}`, "me");
  await visit(page, aclCluster.page("sessions"));
  await expect(row(page, "scheduler").getByText("jobs/old")).isVisible();
  await aclCluster.request("PUT", `/v1/kv/jobs/old?release=${ID}`, "me");
  await expect(row(page, "scheduler").getByText("jobs/old")).isHidden();
  await aclCluster.request("PUT", `/v1/kv/jobs/leader?acquire=${ID}`, "me");
  await row(page, "scheduler").getByRole("link", { name: "jobs/leader" }).click();
  await page.getByRole("link", { name: "End session" }).click();
  await expect(page.getByText("This unlocks 1 key.")).isVisible();
  await assertAccessible(page);
  await page.getByRole("dialog").getByRole("button", { name: "End session" }).click();
  await expect(page.getByText("Locked by")).isHidden();
  assert.equal((await aclCluster.request("GET", "/v1/kv/jobs/leader"))[0].Session, undefined);
  await aclCluster.request("DELETE", "/v1/kv/jobs/?recurse");
});
