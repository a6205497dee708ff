//! Migrates a Consul fleet under load and rolls it back, with the commands of
//! docs/start/migrating.md. `cargo xtask fleet` runs this test.
//!
//! ```text
//! east, 10.1.0.0/24                                        west, 10.2.0.0/24
//!   server1 … serverN
//!   client1: web, a lock, auto_encrypt
//!   client2: api, a lock, a gateway ──── 10.9.0.0/24 ────  peer: a server, a gateway, shop
//!   client3: batch; replaced and returned
//! ```
//!
//! Each host is a network namespace. Both clusters use TLS, gossip encryption, default-deny ACLs,
//! default timers and Envoy. `tests/fleet/start.sh` starts them, and `tests/fleet/bin/` has the
//! substitutes for `ssh`, `sudo`, `apt-get` and `systemctl` that the guide's commands run.

mod hosts;
mod load;
mod promises;

use product_tests::binary::{self, Build};
use product_tests::mesh::MANAGEMENT_TOKEN;
use product_tests::{namespace, poll};
use serde_json::json;

use hosts::{Api, CLIENT, Hosts, TIMEOUT};
use promises::{Promises, equal, field};

const CHECK: &str = "Check the cluster";
const HOOKS: &str = "Write the restart scripts";
const MIGRATE: &str = "Replace the servers";
const MIGRATE_SINGLE: &str = "Replace a single server";
const VERIFY: &str = "Verify the result";
const REPLACE_CLIENT: &str = "Replace the client agents";
const RETURN_CLIENT: &str = "Return the client agents";
const ROLL_BACK: &str = "Return the servers";

#[test]
fn guide_has_the_sections_that_the_fleet_runs() {
    for heading in
        [CHECK, HOOKS, MIGRATE, MIGRATE_SINGLE, VERIFY, REPLACE_CLIENT, RETURN_CLIENT, ROLL_BACK]
    {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-n", "-c", &hosts::guide_commands(heading)]);
        assert!(shell.status().unwrap().success(), "{heading}");
    }
}

#[test]
#[ignore = "release: fleet"]
fn migrates_and_rolls_back_under_load() {
    run_fleet(0);
}

#[test]
#[ignore = "release: fleet"]
fn answers_dns_through_slow_and_failing_restarts() {
    run_fleet(15);
}

fn run_fleet(restart_secs: u32) {
    namespace::isolate_unprivileged(|| {
        let hosts = Hosts::start(restart_secs);
        let mut promises = Promises::start(&hosts);
        promises.verify("start", &binary::oracle());
        let outcome = follow_guide(&hosts, &mut promises);
        promises.require("the guide's commands succeed", outcome);
        assert!(promises.violations.is_empty(), "\n{}", promises.violations.join("\n"));
    });
}

fn follow_guide(hosts: &Hosts, promises: &mut Promises<'_>) -> Result<(), String> {
    let is_single = hosts.servers == 1;
    let address = CLIENT.get("status/leader")?;
    let (leader, followers): (Vec<_>, Vec<_>) =
        (1..=hosts.servers).partition(|n| address == format!("10.1.0.{n}:8300").as_str());
    let mut names = followers.iter().chain(&leader).map(|n| format!("server{n}"));
    let operator = &names.next().ok_or("no server")?;
    let version = field(CLIENT, "agent/self", "/Config/Version")?;
    // The other servers' HTTP APIs listen on loopback, so the check reports them as unknown.
    let script = format!("{} || [ $? = 3 ]", hosts::guide_commands(CHECK).trim_end());
    let check = hosts.run(CHECK, operator, &script);
    if is_single && version.as_str().is_some_and(|version| version.starts_with("1.14.")) {
        return fails_with(check, "1.15");
    }
    check?;
    hosts.follow_guide(HOOKS, operator)?;
    if is_single {
        hosts.follow_guide(MIGRATE_SINGLE, operator)?;
    } else {
        let rival = names.next().ok_or("no second follower")?;
        let last = names.next_back().ok_or("no leader")?;
        interrupt_migration(hosts, operator, &rival, &last)?;
        hosts.follow_guide(MIGRATE, operator)?;
    }
    promises.verify("cutover", &binary::path(Build::Plain)?);
    let lock = CLIENT.send(MANAGEMENT_TOKEN, "GET /v1/kv/consul-migrate/lock", "");
    promises.require("the command's lock is deleted", equal(lock.map(|it| it.status), 404));
    promises.require("the result is verified", hosts.follow_guide(VERIFY, operator).map(drop));
    if !is_single {
        let compared = hosts.run("Compare the servers", operator, "consul operator raft compare");
        promises.require("the servers have the same state", compared.map(drop));
    }

    promises.require("a client agent is replaced", replace_client(hosts));
    let early = hosts.run("Roll back too early", operator, &hosts::guide_commands(ROLL_BACK));
    promises.require("the rollback waits for client agents", fails_with(early, "client3"));
    hosts.follow_guide(RETURN_CLIENT, "client3")?;
    sync_client("returned")?;
    hosts.follow_guide(ROLL_BACK, operator)?;
    promises.wait_for_unrenewed_sessions();
    promises.verify("rollback", &binary::oracle());
    Ok(())
}

/// Runs commands that end early, so that the guide's command has to resume.
fn interrupt_migration(
    hosts: &Hosts,
    operator: &str,
    rival: &str,
    leader: &str,
) -> Result<(), String> {
    const RUN: &str = "./proconsul migrate run -install ./install-proconsul";
    // A second operator starts while the first one's hook has yet to stop a server.
    let second = format!("! ssh {rival} ./proconsul migrate run -exec false 2>second.log");
    let hook = format!("-exec 'mkdir once && {second} && ./restart'");
    let (limit, cause) =
        if hosts.restart_secs == 0 { ("1h", "File exists") } else { ("10s", "by -max-pause") };
    let script = format!("{RUN} -max-pause {limit} {hook}");
    let stopped = hosts.run("Run with a second operator", operator, &script);
    // With five servers, the hook fails before the restart that the limit applies to.
    fails_with(stopped, if hosts.servers == 3 { cause } else { "File exists" })?;
    let refused = hosts.run("Read the second output", operator, "cat second.log && false");
    fails_with(refused, &format!("has begun on {operator}"))?;
    if hosts.restart_secs == 0 {
        return Ok(());
    }
    let script = format!("{RUN} -exec '[ $CONSUL_MIGRATE_NODE != {leader} ] && ./restart'");
    let failed = hosts.run("Fail at the last server", operator, &script);
    fails_with(failed, &format!("stop Consul on {leader}"))?;
    let doctor = "code=0; report=$(consul doctor) || code=$?
        echo \"$report\" | grep 'BROKEN.*Consul servers'; [ $code = 1 ]";
    hosts.run("Diagnose", operator, doctor).map(drop)
}

fn replace_client(hosts: &Hosts) -> Result<(), String> {
    let check = |name: &str| field(CLIENT, "health/checks/batch", &format!("/0/{name}"));
    poll::until(TIMEOUT, || equal(check("Status"), json!("passing")))?;
    let created = check("CreateIndex")?;
    hosts.follow_guide(REPLACE_CLIENT, "client3")?;
    sync_client("replaced")?;
    equal(Ok(hosts.runs("client3", &binary::path(Build::Plain)?)), true)?;
    equal(check("Status"), json!("passing"))?;
    // No proxy runs, so the sidecar must stay out of discovery.
    equal(CLIENT.get("health/connect/batch?passing"), json!([]))?;
    equal(
        CLIENT.get("health/checks/batch-sidecar-proxy").map(|it| it.as_array().map(Vec::len)),
        Some(2),
    )?;
    equal(check("CreateIndex"), created)
}

/// Waits until a new service of client3 is in the catalog.
fn sync_client(name: &str) -> Result<(), String> {
    let service = json!({"Name": name});
    poll::until(TIMEOUT, || Api("10.1.0.13:8500").put("agent/service/register", &service))?;
    poll::until(TIMEOUT, || field(CLIENT, &format!("catalog/service/{name}"), "/0").map(drop))
}

fn fails_with(outcome: Result<String, String>, text: &str) -> Result<(), String> {
    match outcome {
        Err(output) if output.contains(text) => Ok(()),
        Ok(output) | Err(output) => Err(format!("expected a failure with {text:?}:\n{output}")),
    }
}
