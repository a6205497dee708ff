//! OIDC login against a local mock provider that accepts every user.

import assert from "node:assert/strict";
import { createSign, generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";
import { after, test } from "node:test";

import { open } from "./browser.js";
import { aclCluster } from "./cluster.js";
import { expect } from "./expect.js";

const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
/** The nonce from the browser's authorization request. */
let nonce = "";

/** @param {object} claims */
function signJwt(claims) {
  const part = (/** @type {object} */ value) => Buffer.from(JSON.stringify(value)).toString("base64url");
  const text = `${part({ alg: "RS256", kid: "k1" })}.${part(claims)}`;
  return `${text}.${createSign("RSA-SHA256").update(text).sign(privateKey, "base64url")}`;
}

const provider = createServer((request, response) => {
  const url = new URL(request.url ?? "", issuer());
  const sendJson = (/** @type {object} */ value) => response.setHeader("content-type", "application/json").end(JSON.stringify(value));
  if (url.pathname === "/.well-known/openid-configuration") {
    const [authorization_endpoint, token_endpoint, jwks_uri] = ["/authorize", "/token", "/keys"].map((path) => issuer() + path);
    sendJson({ issuer: issuer(), authorization_endpoint, token_endpoint, jwks_uri, id_token_signing_alg_values_supported: ["RS256"] });
  } else if (url.pathname === "/keys") {
    sendJson({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "k1", use: "sig", alg: "RS256" }] });
  } else if (url.pathname === "/authorize") {
    nonce = url.searchParams.get("nonce") ?? "";
    const redirect = new URL(url.searchParams.get("redirect_uri") ?? "");
    redirect.search = String(new URLSearchParams({ code: "code-1", state: url.searchParams.get("state") ?? "" }));
    response.writeHead(302, { location: redirect.href }).end();
  } else {
    const now = Math.floor(Date.now() / 1000);
    const id_token = signJwt({ iss: issuer(), sub: "ada", aud: "consul", iat: now, exp: now + 300, nonce });
    sendJson({ access_token: "a", token_type: "Bearer", id_token });
  }
});
await new Promise((listening) => provider.listen(0, "127.0.0.1", () => listening(null)));
after(() => provider.close());

const issuer = () => `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (provider.address()).port}`;

test("an OIDC login returns to the original page", async () => {
  const Config = {
    OIDCDiscoveryURL: issuer(),
    OIDCClientID: "consul",
    OIDCClientSecret: "s",
    AllowedRedirectURIs: [`${aclCluster.address}/ui/oidc/callback`],
  };
  await aclCluster.request("PUT", "/v1/acl/auth-method", { Name: "people", Type: "oidc", DisplayName: "Example", MaxTokenTTL: "5m", Config });
  await aclCluster.request("PUT", "/v1/acl/binding-rule", { AuthMethod: "people", BindType: "node", BindName: "server-03" });
  const page = await open();
  await page.goto(aclCluster.page("nodes"));
  await page.getByRole("button", { name: "Log in with Example" }).click();
  await page.waitForURL("**/nodes");
  await expect(page.getByRole("rowheader", { name: "server-03" })).isVisible();
  await page.reload();
  await expect(page.getByRole("rowheader", { name: "server-03" })).isVisible();
  const tokens = async () => (await aclCluster.request("GET", "/v1/acl/tokens?authmethod=people")).length;
  assert.equal(await tokens(), 1);
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByRole("link", { name: "Log in" }).first()).isVisible();
  assert.equal(await tokens(), 0, "logging out destroys the token");
});
