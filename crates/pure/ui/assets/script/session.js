// @ts-check
// The user's ACL token. It is held in memory and sent in a header, so it never appears in a URL,
// cookie or log. Open tabs share it with new ones. It is in session storage only from the moment
// that a page unloads until the next one loads, and only if the user chose to stay logged in.

const TOKEN_KEY = "token";
const OIDC_STATE_KEY = "provider";
/** Time within which the next page must load, so that a restored tab is not logged in, in milliseconds. */
const MAX_HANDOVER_AGE = 60_000;

/**
 * `isFromLogin` is true if an auth method created the token, so logging out should destroy it.
 * @typedef {{ persist?: boolean, isFromLogin?: boolean }} TokenOptions
 */

let token = "";
/** @type {TokenOptions} */
let tokenOptions = {};
/** Called when another tab logs in or out. */
let onSessionChange = () => {};
const channel = new BroadcastChannel("token");

channel.addEventListener("message", ({ data }) => {
  if (data.requestsToken && token) return channel.postMessage({ token, tokenOptions });
  if (data.token && !token) storeToken(data.token, data.tokenOptions);
  else if (data.revoked && data.revoked === token) storeToken("");
  else return;
  onSessionChange();
});

/** @param {string} next @param {TokenOptions} [options] */
function storeToken(next, options = {}) {
  token = next;
  tokenOptions = options;
}

/** Moves the token that the previous page left from session storage to memory. */
function takeOverToken() {
  const stored = sessionStorage.getItem(TOKEN_KEY);
  sessionStorage.removeItem(TOKEN_KEY);
  // An earlier release stored the bare token.
  const left = stored?.startsWith("{") ? JSON.parse(stored) : undefined;
  if (left && Math.abs(Date.now() - left.at) <= MAX_HANDOVER_AGE) storeToken(left.token, left.tokenOptions);
}

takeOverToken();
// A page that returns from the back-forward cache does not run the script again.
addEventListener("pageshow", () => sessionStorage.removeItem(TOKEN_KEY));
addEventListener("pagehide", () => {
  if (token && tokenOptions.persist) sessionStorage.setItem(TOKEN_KEY, JSON.stringify({ token, tokenOptions, at: Date.now() }));
});

export const hasToken = () => token !== "";

/** Asks other tabs for their token. @param {() => void} changed */
export function initSession(changed) {
  onSessionChange = changed;
  if (!token) channel.postMessage({ requestsToken: true });
}

/**
 * Sends a request with the user's token.
 * @param {string} path
 * @param {RequestInit} [options]
 */
export function authFetch(path, options = {}) {
  return fetch(path, token ? { ...options, headers: { ...options.headers, "X-Consul-Token": token } } : options);
}

/**
 * Sets the token in this tab and shares it with the others.
 * @param {string} secret
 * @param {TokenOptions} options
 */
export function setToken(secret, options) {
  storeToken(secret, options);
  channel.postMessage({ token, tokenOptions });
}

/** Discards the token in all tabs, and destroys it if a login created it. */
export async function endSession() {
  if (tokenOptions.isFromLogin) await authFetch("/v1/acl/logout", { method: "POST" }).catch(() => {});
  clearToken();
}

/** Discards the token in all tabs. */
export function clearToken() {
  if (token) channel.postMessage({ revoked: token });
  storeToken("");
}

// ---- OIDC: the browser visits the provider and returns with a one-time code

/** @param {string} base The path of the UI. */
const callback = (base) => `${location.origin}${base}oidc/callback`;

/**
 * Starts an OIDC login and returns the provider's authorization URL. Throws the server's error.
 * @param {string} base
 * @param {Record<string, string>} method The auth method's name and tenancy.
 * @param {string} then
 * @param {boolean} persist
 */
export async function requestAuthUrl(base, method, then, persist) {
  const nonce = [...crypto.getRandomValues(new Uint8Array(20))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const body = JSON.stringify({ ...method, RedirectURI: callback(base), ClientNonce: nonce });
  const response = await fetch("/v1/acl/oidc/auth-url", { method: "POST", body });
  if (!response.ok) throw new Error(await response.text());
  // Safe to store: it is useless without the provider's code.
  sessionStorage.setItem(OIDC_STATE_KEY, JSON.stringify({ method, nonce, then, persist }));
  return /** @type {string} */ ((await response.json()).AuthURL);
}

/** Returns true on the OIDC callback page. @param {string} base */
export const isOidcCallback = (base) => location.pathname === `${base}oidc/callback`;

/** Exchanges the provider's code for a token. Returns the URL to open next. */
export async function exchangeAuthCode() {
  const params = new URLSearchParams(location.search);
  // Keep the one-time code out of the browser history.
  history.replaceState(null, "", location.pathname);
  const { method, nonce, then, persist } = JSON.parse(sessionStorage.getItem(OIDC_STATE_KEY) ?? "{}");
  sessionStorage.removeItem(OIDC_STATE_KEY);
  const reason = params.get("error_description") ?? params.get("error");
  if (reason) throw new Error(`The provider returned an error: ${reason}`);
  if (!method) throw new Error("This login was not started in this tab. Log in again.");
  const body = JSON.stringify({ ...method, State: params.get("state"), Code: params.get("code"), ClientNonce: nonce });
  const response = await fetch("/v1/acl/oidc/callback", { method: "POST", body });
  if (!response.ok) throw new Error(await response.text());
  setToken((await response.json()).SecretID, { persist, isFromLogin: true });
  return /** @type {string} */ (then);
}
