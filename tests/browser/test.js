//! Runs the suites in order. Each depends on the state left by the previous ones.

import { after, afterEach } from "node:test";

import { close, closePages } from "./browser.js";

afterEach(closePages);
after(close);

await import("./verdict.js");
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
await import("./traffic.js");
await import("./preview.js");
