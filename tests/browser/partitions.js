//! The web UI's steps of docs/usage/partitions.md, which tests/tests/setup/teams.rs runs on a team's
//! host. `generate` prints a peering token, and `export` continues once the peer has used it.

import { assertNoPageErrors, close, open } from "./browser.js";
import { Cluster } from "./cluster.js";
import { expect } from "./expect.js";
import { authorizeCaller, exportService, generateToken, logIn, openPeer, openPeers, row } from "./steps.js";

const team = new Cluster("finance", "east", "http://127.0.0.1:8500", process.env.CONSUL_HTTP_TOKEN);

try {
  const page = await open();
  await logIn(page, team);
  if (process.argv[2] === "generate") {
    console.log(await generateToken(page, team, "retail"));
  } else {
    await openPeers(page, team);
    await expect(row(page, "retail").getByText("Active")).isVisible();
    await exportService(page, team, "retail", "billing/api");
    await authorizeCaller(page, team, "retail", "shop/web");
    await openPeer(page, team, "retail");
    await expect(page.getByRole("link", { name: "shop/web", exact: true }).first()).isVisible();
  }
  assertNoPageErrors();
} finally {
  await close();
}
