//! Runs the procedures of `docs/operations/recovery.md` as printed, and counts the writes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Output;

use product_tests::agent::{Role, consul_command};
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::scratch::Scratch;
use serde_json::Value;

use super::damaged_files::stop;
use super::state_comparison::{VALUES, plant_difference, wait_for_findings};
use crate::consul_binary;

const SERVERS: [&str; 3] = ["dc1-s1", "dc1-s2", "dc1-s3"];
const WRITES: usize = 20;
/// The first of [`VALUES`], in Base64.
const ENCODED_VALUE: &str = "cmlnaHQtdmFsdWU=";

/// Returns the `sh` blocks between `heading` and the next heading.
pub(crate) fn blocks(heading: &str) -> Vec<String> {
    let page = fs::read_to_string(project::path("docs/operations/recovery.md")).unwrap();
    let (_, rest) = page.split_once(&format!("## {heading}\n")).unwrap();
    let starts = rest.split("\n##").next().unwrap().split("```sh\n").skip(1);
    let blocks: Vec<_> = starts.map(|it| it.split_once("```").unwrap().0.to_owned()).collect();
    assert!(!blocks.is_empty(), "{heading} has no commands");
    blocks
}

/// Runs commands as if on the host of `node`, confirms any prompt, and returns their output.
pub(crate) fn run(scratch: &Scratch, dc: &mut Datacenter, node: &str, commands: &str) -> String {
    let outputs = run_with_outputs(scratch, dc, node, commands);
    outputs.iter().map(|output| String::from_utf8_lossy(&output.stdout)).collect()
}

/// Like [`run`], but returns both streams of each command other than `systemctl`.
pub(crate) fn run_with_outputs(
    scratch: &Scratch,
    dc: &mut Datacenter,
    node: &str,
    commands: &str,
) -> Vec<Output> {
    let data_dir = dc.data_dir(node).display().to_string();
    let mut outputs = Vec::new();
    for line in commands.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.trim_start_matches("sudo -u consul ").trim_start_matches("sudo ") {
            "systemctl stop consul" => stop(dc, node),
            "systemctl start consul" => dc.launch(node),
            line => {
                let line = line.replace("server-1", node).replace("/opt/consul", &data_dir);
                let output = consul_command(Path::new("sh"))
                    .args(["-ec", &format!("consul() {{ \"$0\" \"$@\"; }}\n{line}")])
                    .arg(consul_binary())
                    .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", dc.specs[node].http_port))
                    .current_dir(scratch.dir())
                    .stdin(File::open(scratch.write("input", "yes\n").unwrap()).unwrap())
                    .output()
                    .unwrap();
                assert!(output.status.success(), "{line}: {output:?}\n{}", dc.log_tails());
                outputs.push(output);
            }
        }
    }
    outputs
}

/// Returns the keys of new, acknowledged writes.
pub(crate) fn write(dc: &Datacenter, prefix: &str) -> BTreeSet<String> {
    let keys: BTreeSet<_> = (0..WRITES).map(|number| format!("{prefix}/{number}")).collect();
    for key in &keys {
        let path = format!("/v1/kv/{key}");
        dc.wait("a write succeeds", || dc.leader().request_json("PUT", &path, VALUES[0]));
    }
    keys
}

/// Returns the keys that have the written value in the server's own store.
fn stored(dc: &Datacenter, node: &str) -> Result<BTreeSet<String>, String> {
    let rows = dc.agent(node).request_json("GET", "/v1/kv/?recurse&stale", "")?;
    let intact = rows.as_array().unwrap().iter().filter(|row| row["Value"] == ENCODED_VALUE);
    Ok(intact.map(|row| row["Key"].as_str().unwrap().to_owned()).collect())
}

/// Waits until the running servers are the only ones, are healthy voters, and have exactly `keys`.
pub(crate) fn wait_for_writes(dc: &Datacenter, keys: &BTreeSet<String>) {
    dc.wait(&format!("every server votes and has {} writes", keys.len()), || {
        for server in dc.servers() {
            let found = stored(dc, &server.spec.node)?;
            if found != *keys {
                return Err(format!("{} has {}: {found:?}", server.spec.node, found.len()));
            }
        }
        let health = dc.leader().request_json("GET", "/v1/operator/autopilot/health", "")?;
        let servers = health["Servers"].as_array().ok_or("no servers")?;
        let all_vote = servers.iter().all(|server| server["Voter"] == true);
        let is_whole = all_vote && servers.len() == dc.servers().count();
        is_whole.then_some(()).ok_or_else(|| health.to_string())
    });
}

#[test]
fn reset_of_the_leader_loses_no_write_and_keeps_its_files() {
    let scratch = Scratch::new("manual-reset").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let before = write(&dc, "before");
    let node = dc.leader().spec.node.clone();
    run(&scratch, &mut dc, &node, &blocks("Reset a server").concat());
    wait_for_writes(&dc, &(&before | &write(&dc, "after")));
    assert!(dc.data_dir(&node).join("raft.old/raft.db").exists());
}

#[test]
fn recovery_of_a_lost_quorum_loses_only_the_writes_that_the_survivor_missed() {
    let scratch = Scratch::new("manual-quorum").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let [survivor, lost @ ..] = SERVERS;
    let before = write(&dc, "before");
    wait_for_writes(&dc, &before);
    dc.kill(survivor);
    write(&dc, "missed");
    for node in lost {
        dc.kill(node);
        fs::remove_dir_all(dc.data_dir(node).join("raft")).unwrap();
    }
    dc.launch(survivor);
    dc.agent(survivor).wait_for("/v1/status/leader", "no leader", |leader| leader == "");

    run(&scratch, &mut dc, survivor, &blocks("Lost quorum").concat());
    let after = write(&dc, "after");
    dc.launch_all();
    wait_for_writes(&dc, &(&before | &after));
}

#[test]
fn chosen_state_of_a_follower_replaces_that_of_the_leader() {
    let scratch = Scratch::new("manual-choice").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 2, "");
    let [right, wrong, _] = SERVERS;
    let keys = write(&dc, "before");
    wait_for_writes(&dc, &keys);
    stop(&mut dc, wrong);
    plant_difference(&dc.data_dir(wrong).join("raft"), &[VALUES]);
    dc.launch(wrong);
    dc.wait("the differing server leads", || {
        if dc.leader().spec.node == wrong {
            return Ok(());
        }
        Err(format!("{:?}", dc.agent(right).cli(&["operator", "raft", "transfer-leader"])))
    });
    dc.wait("the doctor reports the difference", || {
        let report = dc.agent(right).request_json("GET", "/v1/operator/doctor", "")?.to_string();
        report.contains("server.state-differs").then_some(()).ok_or(report)
    });
    assert_eq!(dc.wait("the leader serves reads", || stored(&dc, wrong)).len(), WRITES - 1);

    run(&scratch, &mut dc, right, &blocks("Choose a state").concat());
    wait_for_writes(&dc, &keys);
}

#[test]
fn first_server_that_served_from_its_image_rejoins_and_its_saved_state_has_every_write() {
    let scratch = Scratch::new("manual-image").unwrap();
    let mut dc = Datacenter::new(&scratch, &consul_binary(), "dc1", 0, FAST_TIMERS);
    let [first, others @ ..] = SERVERS;
    dc.define(first, Role::Bootstrap);
    dc.launch(first);
    let early = write(&dc, "early");
    dc.kill(first);
    run(&scratch, &mut dc, first, "cp -a /opt/consul image");
    for node in others {
        dc.define(node, Role::Server);
    }
    dc.launch_all();
    dc.wait_for_voters(3);
    let in_cluster = &early | &write(&dc, "late");
    wait_for_writes(&dc, &in_cluster);

    SERVERS.iter().for_each(|node| dc.kill(node));
    fs::remove_dir_all(dc.data_dir(first)).unwrap();
    fs::rename(scratch.path("image"), dc.data_dir(first)).unwrap();
    dc.launch(first);
    let in_image = &early | &write(&dc, "alone");
    dc.launch_all();
    dc.wait_for_log(first, "restarting to replace the Raft files", 1);
    wait_for_writes(&dc, &in_cluster);
    let mut restarted = dc.take(first);
    assert_eq!(restarted.process.exit_status(), None, "the process must keep its ID");
    dc.put_back(restarted);

    dc.add_client("client", "");
    let [read, delete] = <[String; 2]>::try_from(blocks("Saved states")).unwrap();
    let decoded = run(&scratch, &mut dc, first, &read);
    let records = decoded.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let saved: BTreeSet<String> = records
        .filter(|record| record["Type"] == "kv")
        .map(|record| record["Data"]["Row"]["Key"].as_str().unwrap().to_owned())
        .collect();
    assert_eq!(saved, in_image);
    let findings = wait_for_findings(&dc, &["server.state-saved"]);
    for path in ["raft/snapshot-diverged", "raft/superseded"] {
        assert!(findings.contains(&format!("{path} on {first}")), "{findings}");
    }
    run(&scratch, &mut dc, first, &delete);
    wait_for_findings(&dc, &[]);
}
