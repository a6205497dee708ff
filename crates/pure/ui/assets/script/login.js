// @ts-check
// Logging in and out.

import { fields, find } from "./elements.js";
import { validate } from "./form.js";
import { navigate, showError } from "./page.js";
import { withButtonsDisabled } from "./send.js";
import { requestAuthUrl, exchangeAuthCode, setToken, isOidcCallback, endSession } from "./session.js";

const base = () => document.body.dataset.base ?? "/ui/";

/**
 * Returns the page to open after login: the `then` parameter, if it is within the UI.
 * @param {HTMLFormElement} form
 */
function destination(form) {
  const then = new URLSearchParams(location.search).get("then");
  const next = new URL(base() + (then ?? ""), location.origin);
  const page = then && next.pathname.startsWith(base()) ? next.href : (form.dataset.login ?? base());
  // With `start`, the server redirects to a partition and namespace that the new token can read.
  return page.endsWith("/services") ? `${page}?start` : page;
}

/** Verifies the entered token and logs in with it. @param {HTMLFormElement} form */
export async function logIn(form) {
  showError(form, "");
  if (!validate(form)) return;
  const [secret, keep] = /** @type {HTMLInputElement[]} */ (fields(form));
  await withButtonsDisabled(form, async () => {
    const token = secret.value.trim();
    const response = await fetch("/v1/acl/token/self", { headers: { "X-Consul-Token": token } });
    if (response.status === 403) return showError(form, "The token does not exist or has expired.");
    if (!response.ok) return showError(form, await response.text());
    setToken(token, { persist: keep.checked });
    await navigate(destination(form), { replaceHistory: true });
  });
}

/** Discards the token and reloads the page anonymously. */
export async function logOut() {
  await endSession();
  location.reload();
}

/** Redirects to an OIDC provider. @param {HTMLElement} button */
export async function startOidcLogin(button) {
  const form = /** @type {HTMLFormElement} */ (button.closest("form"));
  const [, keep] = /** @type {HTMLInputElement[]} */ (fields(form));
  try {
    location.assign(await requestAuthUrl(base(), JSON.parse(button.dataset.provider ?? "{}"), destination(form), keep.checked));
  } catch (error) {
    showError(form, String(error instanceof Error ? error.message : error));
  }
}

/** Completes an OIDC login after the provider redirects back. */
export async function completeOidcLogin() {
  const form = /** @type {HTMLFormElement | null} */ (find("#login"));
  if (!form || !isOidcCallback(base())) return;
  try {
    await navigate(await exchangeAuthCode(), { replaceHistory: true });
  } catch (error) {
    showError(form, String(error instanceof Error ? error.message : error));
  }
}
