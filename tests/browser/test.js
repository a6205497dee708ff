//! Runs the suites in order. Each depends on the state left by the previous ones.

import { after } from "node:test";

import { close } from "./browser.js";

after(close);

await import("./peering.js");
await import("./keyboard.js");
await import("./services.js");
await import("./intentions.js");
await import("./editors.js");
await import("./updates.js");
await import("./access.js");
await import("./provider.js");
await import("./mesh.js");
await import("./shell.js");
await import("./accessible.js");
// This suite is last, because its data would push the rows of the others off their first page.
await import("./scale.js");
