// @ts-check
// Preferences of this browser. They are the only data that the UI writes to local storage.

import { all } from "./elements.js";

/** Returns a preference, or an empty string for the default. @param {string} name */
export function readSetting(name) {
  try {
    return localStorage.getItem(`proconsul.${name}`) ?? "";
  } catch {
    return "";
  }
}

/** Stores a preference. Throws if the browser blocks storage. @param {HTMLInputElement} field */
export function writeSetting({ name, value }) {
  if (value) localStorage.setItem(`proconsul.${name}`, value);
  else localStorage.removeItem(`proconsul.${name}`);
  applySettings();
}

/** Applies the theme, and selects the stored values on the settings page. */
export function applySettings() {
  document.documentElement.dataset.theme = readSetting("theme");
  for (const field of /** @type {HTMLInputElement[]} */ (all("[data-setting]"))) field.checked = field.value === readSetting(field.name);
}
