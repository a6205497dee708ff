// Exercises a cluster with the `consul` package from npm.

import assert from "node:assert/strict";

import Consul from "consul";

const [host, port] = (process.env.CONSUL_HTTP_ADDR ?? "").split(":");
const cluster = new Consul({ host, port: Number(port) });

/** Registers an instance, and finds it once its check passes. */
async function findService() {
  await cluster.agent.service.register({ name: "js-web", id: "js-web-1", address: "127.0.0.1", port: 8080, check: { ttl: "10m" } });
  await cluster.agent.check.pass("service:js-web-1");
  const found = await cluster.health.service({ service: "js-web", passing: true });
  assert.deepEqual(found.map((row) => row.Service.Port), [8080]);
  await cluster.agent.service.deregister("js-web-1");
}

/** Watches a key and receives each value in order. */
async function watchKey() {
  await cluster.kv.set("js/color", "red");
  const watch = cluster.watch({ method: cluster.kv.get, options: { key: "js/color" }, backoffFactor: 1 });
  const seen = [];
  await new Promise((resolve, reject) => {
    watch.on("error", reject);
    watch.on("change", (row) => {
      seen.push(row.Value);
      if (row.Value === "blue") resolve(undefined);
      else cluster.kv.set("js/color", "blue").catch(reject);
    });
  }).finally(() => watch.end());
  assert.deepEqual(seen, ["red", "blue"]);
}

/** Acquires a lock and checks that another session cannot. */
async function holdLock() {
  const sessions = [];
  for (const name of ["holder", "contender"]) sessions.push((await cluster.session.create({ name, lockdelay: "0s" })).ID);
  const [holder, contender] = sessions;
  assert.equal(await cluster.kv.set({ key: "js/leader", value: "holder", acquire: holder }), true);
  assert.ok(!(await cluster.kv.set({ key: "js/leader", value: "contender", acquire: contender })));
  for (const session of sessions) await cluster.session.destroy(session);
  await cluster.kv.del({ key: "js/", recurse: true });
}

await findService();
await watchKey();
await holdLock();
