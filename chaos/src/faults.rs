//! Injects and repairs the faults of a [`Plan`]. Where a fault could silently have no effect, its
//! effect is confirmed.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

use crate::firewall::{self, Firewall};
use crate::node::{Cluster, Node};
use crate::schedule::{Fault, Plan};
use crate::testbed::{Program, Release, Testbed, keys, text};
use crate::{mesh, progress, setup};

const CA_CONFIGURATION: &str = "/v1/connect/ca/configuration";
const KEYRING: &str = "/v1/operator/keyring";

/// Tolerated difference between an agent's clock and the intended one, in seconds. It is less than
/// any jump, and more than a request can take.
const CLOCK_TOLERANCE: u64 = 15;

pub(crate) fn run(testbed: &Testbed, firewall: &Firewall<'_>, plan: &Plan) -> Result<(), String> {
    let is_cut = |&(from, to): &(Node, Node)| plan.faults.iter().any(|it| it.drops(from, to));
    let links: Vec<_> = firewall::links().filter(is_cut).collect();
    plan.faults.iter().try_for_each(|fault| inject(testbed, *fault))?;
    firewall.block(&links)?;
    std::thread::sleep(plan.length);
    firewall.unblock(&links)?;
    plan.faults.iter().try_for_each(|fault| repair(testbed, *fault))
}

fn inject(testbed: &Testbed, fault: Fault) -> Result<(), String> {
    match fault {
        Fault::Kill(node) => testbed.stop(node, Program::Agent, "KILL"),
        Fault::Pause(node) => testbed.signal(node, Program::Agent, "STOP"),
        Fault::RotateMeshCa(cluster) => rotate_mesh_ca(testbed, cluster),
        Fault::RotateAgentCa(cluster) => testbed
            .run_command(cluster, Release::Current, "cluster rotate-ca -timeout 90s")
            .map(drop),
        Fault::RotateGossipKey(cluster) => rotate_gossip_key(testbed, cluster),
        Fault::Replace(node) => remove_host(testbed, node),
        Fault::JumpClock(node, seconds) => {
            set_clock(testbed, node, seconds)?;
            confirm_clock(testbed, node, seconds)
        }
        Fault::Storage(node, fault) => fault.inject(testbed, node),
        Fault::Silence(..) => Err(format!("\"{fault}\" cannot run beside other faults")),
        Fault::Isolate(_)
        | Fault::CutLink(..)
        | Fault::DropOutbound(_)
        | Fault::DropInbound(_)
        | Fault::DropToPeers(_) => Ok(()),
    }
}

fn repair(testbed: &Testbed, fault: Fault) -> Result<(), String> {
    match fault {
        Fault::Storage(node, fault) => fault.repair(testbed, node),
        Fault::Kill(node) => {
            testbed.start(node, Program::Agent, Release::Current);
            Ok(())
        }
        Fault::Pause(node) => testbed.signal(node, Program::Agent, "CONT"),
        Fault::Replace(node) => {
            setup::join(testbed, node, Release::Current)?;
            mesh::run_services(testbed, node, Release::Current)
        }
        Fault::JumpClock(node, _) => set_clock(testbed, node, 0),
        _ => Ok(()),
    }
}

/// Switches between two key sizes, which makes the leader generate a new root.
fn rotate_mesh_ca(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    let server = cluster.first_server();
    let read = |path: &str| testbed.wait(path, || testbed.get(server, path));
    let active_root = || read("/v1/connect/ca/roots").map(|roots| roots["ActiveRootID"].clone());
    let old_root = active_root()?;
    let bits = if read(CA_CONFIGURATION)?["Config"]["PrivateKeyBits"] == 384 { 256 } else { 384 };
    let config = json!({"PrivateKeyType": "ec", "PrivateKeyBits": bits});
    let body = json!({"Provider": "consul", "Config": config}).to_string();
    testbed.wait("a new mesh CA", || testbed.operate(server, "PUT", CA_CONFIGURATION, &body))?;
    if active_root()? == old_root {
        return Err(format!("{cluster} should have a new root, but {old_root} is still active"));
    }
    Ok(())
}

/// Follows "Rotate the gossip key" in docs/operations/keys.md.
fn rotate_gossip_key(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    let server = cluster.first_server();
    let list = || testbed.operate(server, "GET", KEYRING, "").map(|pools| pools[0]["Keys"].clone());
    let change = |method: &str, key: &str| {
        let body = json!({"Key": key}).to_string();
        let goal = format!("{method} {KEYRING} to succeed in {cluster}");
        testbed.wait(&goal, || testbed.operate(server, method, KEYRING, &body)).map(drop)
    };
    let old_keys: Value = testbed.wait("the gossip keys", list)?;
    let generated = testbed.run_command(cluster, Release::Current, "keygen")?.stdout;
    let new_key = generated.trim();
    change("POST", new_key)?;
    change("PUT", new_key)?;
    keys(&old_keys).try_for_each(|key| change("DELETE", key))?;
    testbed.wait(&format!("all members of {cluster} to have only the new gossip key"), || {
        let installed = list()?;
        let count = keys(&installed).count();
        let holders = &installed[new_key];
        let is_done = count == 1 && *holders == cluster.nodes().len();
        is_done.then_some(()).ok_or_else(|| format!("{count} keys; {holders} have the new one"))
    })
}

/// Powers a host off, removes it from its cluster, and moves its files aside.
fn remove_host(testbed: &Testbed, node: Node) -> Result<(), String> {
    testbed.programs(node).into_iter().try_for_each(|it| testbed.stop(node, it, "KILL"))?;
    // The command fails while there is no leader, and is meant to be repeated.
    let remove = format!("cluster remove -force {node}");
    let goal = format!("the removal of {node}");
    testbed.wait(&goal, || testbed.run_command(node.cluster, Release::Current, &remove))?;
    testbed.check_logs()?;
    let output = testbed.host(node).run(r#"mv .config .local "$(mktemp -d removed-XXXXXX)""#);
    let is_moved = output.code == Some(0);
    is_moved.then_some(()).ok_or_else(|| format!("cannot empty {node}: {}", output.text()))
}

fn set_clock(testbed: &Testbed, node: Node, seconds: i64) -> Result<(), String> {
    testbed.clocks.as_ref().ok_or("the hosts have no clocks of their own")?.set(node, seconds)
}

/// Fails if the agent's gauge shows that it has not seen the jump.
fn confirm_clock(testbed: &Testbed, node: Node, seconds: i64) -> Result<(), String> {
    let gauges = match testbed.gauges(node, ".agent.clock") {
        Ok(gauges) => gauges,
        // The jump may keep the agent from verifying the request's token.
        Err(error) => {
            progress::print(&format!("  the jump was not confirmed: {error}"));
            return Ok(());
        }
    };
    let gauge = gauges.first().ok_or_else(|| format!("{node} has no gauge agent.clock"))?;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
    let offset = gauge["Value"].as_i64().unwrap_or_default() - now;
    if offset.abs_diff(seconds) <= CLOCK_TOLERANCE {
        return Ok(());
    }
    Err(format!(
        "{} of {node} should be off by {seconds} s, and is off by {offset} s; a statically linked \
         binary needs --faults without clock",
        text(&gauge["Name"])
    ))
}
