// ESLint's recommended rules, with the globals of each script's environment.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["crates/**"], languageOptions: { globals: globals.browser } },
  // Browser tests run in Node.js and pass functions to the page.
  { files: ["tests/**"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
