//! Servers whose Raft files are damaged recover from the others, but only if those have a quorum.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use product_tests::agent::Role;
use product_tests::cluster::{Datacenter, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

const SERVERS: [&str; 3] = ["dc1-s1", "dc1-s2", "dc1-s3"];
const WAITS: &str = "not starting with damaged Raft files";
const MOVED: &str = "moved damaged Raft files aside";

type Damage = fn(&Path);

fn put(dc: &Datacenter, key: &str, value: &str) {
    let path = format!("/v1/kv/{key}");
    dc.wait("a write succeeds", || dc.leader().request_json("PUT", &path, value));
}

/// Waits until the three servers are the only ones, are healthy voters, have `keys` in their own
/// stores, and have recorded each other.
fn wait_until_whole(dc: &Datacenter, keys: &[&str]) {
    dc.wait("three healthy voters have the keys", || {
        let health = dc.leader().request_json("GET", "/v1/operator/autopilot/health", "")?;
        let servers = health["Servers"].as_array().ok_or("no servers")?;
        if servers.len() != 3 || servers.iter().any(|server| server["Voter"] != true) {
            return Err(health.to_string());
        }
        for node in SERVERS {
            let found = dc.agent(node).request_json("GET", "/v1/kv/?keys&stale", "")?;
            if found != json!(keys) || !dc.data_dir(node).join("raft-voters.json").exists() {
                return Err(format!("{node} has {found}"));
            }
        }
        Ok(())
    });
}

/// Returns the contents of the log and the snapshots by file name.
fn raft_files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let names = fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name());
    names
        .map(|name| name.into_string().unwrap())
        .filter(|name| name.starts_with("raft.db") || name.starts_with("snapshot-"))
        // A start deletes an unfinished snapshot.
        .filter(|name| !name.ends_with(".tmp"))
        .map(|name| (name.clone(), fs::read(directory.join(name)).unwrap()))
        .collect()
}

fn raft_dir(dc: &Datacenter, node: &str) -> PathBuf {
    dc.data_dir(node).join("raft")
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// Damages the header of the log. A second call repairs it.
fn flip_header(raft: &Path) {
    edit(&raft.join("raft.db"), |bytes| bytes[20] ^= 1);
}

fn offset_of_value(bytes: &[u8]) -> usize {
    bytes.windows(9).rposition(|window| window == b"the value").unwrap()
}

fn corrupt_frame(raft: &Path) {
    edit(&raft.join("raft.db"), |bytes| bytes[70] ^= 1);
}

fn truncate_log(raft: &Path) {
    edit(&raft.join("raft.db"), |bytes| {
        let length = offset_of_value(bytes);
        bytes.truncate(length);
    });
}

fn delete_log(raft: &Path) {
    fs::remove_file(raft.join("raft.db")).unwrap();
}

fn delete_first_segment(raft: &Path) {
    fs::remove_file(raft.join("raft.db.1")).unwrap();
}

fn corrupt_snapshots(raft: &Path) {
    let index = |name: &str| name.strip_prefix("snapshot-")?.parse::<u64>().ok();
    for name in raft_files(raft).keys().filter(|name| index(name).is_some()) {
        edit(&raft.join(name), |bytes| bytes[40] ^= 1);
    }
}

/// Damages a stopped server and starts it. Checks that it moves its files aside unchanged.
fn damage_and_recover(dc: &mut Datacenter, node: &str, damage: Damage, cause: &str) {
    let raft = raft_dir(dc, node);
    damage(&raft);
    let damaged = raft_files(&raft);
    dc.launch(node);
    dc.wait(&format!("{node} moves its files aside, because {cause}"), || {
        let log = dc.agent(node).process.log();
        let is_logged = log.lines().any(|line| {
            line.contains(MOVED) && line.contains(cause) && line.contains("raft/damaged")
        });
        is_logged.then_some(()).ok_or_else(String::new)
    });
    assert!(raft_files(&raft.join("damaged")) == damaged, "{cause}: the files have changed");
}

pub(super) fn stop(dc: &mut Datacenter, node: &str) {
    let mut agent = dc.take(node);
    agent.process.send_signal("TERM").unwrap();
    agent.process.wait(WAIT_TIMEOUT).unwrap();
}

/// Starts a server that must refuse to start and leave its files alone, and returns its last line.
fn failed_start(dc: &mut Datacenter, node: &str) -> String {
    let before = raft_files(&raft_dir(dc, node));
    dc.launch(node);
    let mut agent = dc.take(node);
    assert_eq!(agent.process.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
    assert!(raft_files(&raft_dir(dc, node)) == before, "the files have changed");
    agent.process.log().lines().last().unwrap().to_owned()
}

/// The servers have no credential, so a recovered one is admitted only by its cluster secret.
#[test]
fn leader_with_a_damaged_log_recovers_and_loses_no_write() {
    let scratch = Scratch::new("damaged-log").unwrap();
    let hcl = "acl { enabled = true  default_policy = \"allow\" }\n";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, hcl);
    for node in SERVERS {
        dc.wait_for_log(node, "server admission is enforced", 1);
    }
    let damages: [(Damage, &str); 3] = [
        (corrupt_frame, "it is corrupt"),
        (truncate_log, "were acknowledged"),
        (delete_log, "it is missing"),
    ];
    let keys = ["a", "b", "c", "d"];
    put(&dc, keys[0], "x");
    wait_until_whole(&dc, &keys[..1]);
    for ((damage, cause), round) in damages.into_iter().zip(1_usize..) {
        let leader = dc.leader().spec.node.clone();
        let path = format!("/v1/kv/{}", keys[round]);
        dc.wait("a write succeeds", || dc.agent(&leader).request_json("PUT", &path, "the value"));
        dc.wait("the server has it", || dc.agent(&leader).request_json("GET", &path, ""));
        dc.kill(&leader);
        damage_and_recover(&mut dc, &leader, damage, cause);
        wait_until_whole(&dc, &keys[..=round]);
    }
}

#[test]
fn follower_recovers_from_a_missing_segment_and_from_damaged_snapshots() {
    let scratch = Scratch::new("damaged-segment").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let node = dc.followers()[0].spec.node.clone();
    let large = "x".repeat(500 << 10);
    dc.wait("the log has a second segment", || {
        put(&dc, "key", &large);
        let has_segment = raft_dir(&dc, &node).join("raft.db.1").exists();
        has_segment.then_some(()).ok_or_else(String::new)
    });
    wait_until_whole(&dc, &["key"]);
    dc.kill(&node);
    damage_and_recover(&mut dc, &node, delete_first_segment, "the segment is missing");
    wait_until_whole(&dc, &["key"]);

    // Each stop writes a snapshot. With both damaged, the server has none to fall back on.
    stop(&mut dc, &node);
    put(&dc, "later", "x");
    dc.launch(&node);
    wait_until_whole(&dc, &["key", "later"]);
    stop(&mut dc, &node);
    damage_and_recover(&mut dc, &node, corrupt_snapshots, "checksum mismatch");
    wait_until_whole(&dc, &["key", "later"]);
}

#[test]
fn majority_with_damaged_newest_snapshots_starts_from_its_logs() {
    let scratch = Scratch::new("damaged-snapshots").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let [behind, damaged @ ..] = SERVERS;
    put(&dc, "key", "x");
    wait_until_whole(&dc, &["key"]);
    dc.kill(behind);
    put(&dc, "later", "x");
    for node in damaged {
        stop(&mut dc, node);
        corrupt_snapshots(&raft_dir(&dc, node));
    }
    dc.launch_all();
    wait_until_whole(&dc, &["key", "later"]);
    for raft in damaged.map(|node| raft_dir(&dc, node)) {
        assert!(raft.join("damaged-snapshot").exists() && !raft.join("damaged").exists());
    }
}

#[test]
fn damaged_majority_waits_forms_no_cluster_and_loses_no_file() {
    let scratch = Scratch::new("damaged-majority").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    put(&dc, "key", "x");
    wait_until_whole(&dc, &["key"]);
    SERVERS.iter().for_each(|node| dc.kill(node));
    let directories = SERVERS.map(|node| raft_dir(&dc, node));
    directories.iter().for_each(|raft| flip_header(raft));
    let damaged = directories.each_ref().map(|raft| raft_files(raft));
    let assert_waits = |dc: &Datacenter, index: usize, reason: &str| {
        let node = SERVERS[index];
        dc.wait_for_log(node, WAITS, 1);
        dc.wait_for_log(node, reason, 1);
        assert!(dc.agent(node).request("GET", "/v1/kv/key?stale", "").is_err());
        assert!(raft_files(&directories[index]) == damaged[index], "{node} changed its files");
        assert!(!directories[index].join("damaged").exists());
    };
    dc.specs.get_mut(SERVERS[2]).unwrap().role = Role::Bootstrap;
    dc.launch_all();
    (0..3).for_each(|index| assert_waits(&dc, index, "no server of the cluster responds"));

    dc.kill(SERVERS[0]);
    flip_header(&directories[0]);
    dc.launch(SERVERS[0]);
    (1..3).for_each(|index| assert_waits(&dc, index, "no server that responds is the leader"));

    // The second repair restores the quorum, and the third server then needs no restart.
    dc.kill(SERVERS[1]);
    flip_header(&directories[1]);
    dc.launch(SERVERS[1]);
    wait_until_whole(&dc, &["key"]);
    assert!(raft_files(&directories[2].join("damaged")) == damaged[2]);
}

#[test]
fn server_without_data_after_its_recovery_never_elects_itself() {
    let scratch = Scratch::new("damaged-restart").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    put(&dc, "key", "x");
    wait_until_whole(&dc, &["key"]);
    let node = SERVERS[0];
    dc.kill(node);
    // The leader does not add a server that supports too few commands, so its log stays empty.
    let spec = dc.specs.get_mut(node).unwrap();
    let hcl = spec.extra_hcl.clone();
    spec.extra_hcl.push_str("raft_max_apply_version = 7\n");
    spec.role = Role::Bootstrap;
    damage_and_recover(&mut dc, node, flip_header, "it is corrupt");
    SERVERS.iter().for_each(|node| dc.kill(node));

    dc.specs.get_mut(node).unwrap().extra_hcl = hcl;
    dc.launch(node);
    // The read is held for longer than an empty server searches before it elects itself.
    let read =
        dc.wait("the server responds", || dc.agent(node).request("GET", "/v1/kv/key?stale", ""));
    assert_eq!(read.status, 500, "{}", read.body);
    assert_eq!(dc.agent(node).request_json("GET", "/v1/status/peers", ""), Ok(json!([])));
    dc.launch_all();
    wait_until_whole(&dc, &["key"]);
}

/// Without an agent CA, the server's certificate and node ID do not keep it out.
#[test]
fn removed_server_returns_after_a_wipe_but_not_after_damage() {
    let scratch = Scratch::new("damaged-removed").unwrap();
    let token = "7b1f0c52-93ad-4c1e-8f60-2d5a4e9b7c31";
    let hcl = format!(
        "acl {{ enabled = true  default_policy = \"allow\"  \
         tokens {{ initial_management = \"{token}\" }} }}\n"
    );
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, &hcl);
    dc.set_token(token);
    for node in SERVERS {
        dc.wait_for_log(node, "server admission is enforced", 1);
    }
    put(&dc, "key", "x");
    wait_until_whole(&dc, &["key"]);
    dc.leader().wait_for("/v1/agent/self", "the apply version has records of removals", |info| {
        info["Stats"]["raft"]["apply_version"] == info["Stats"]["raft"]["apply_version_max"]
    });
    let node = dc.followers()[0].spec.node.clone();
    dc.kill(&node);
    let path = format!("/v1/cluster/host/{node}?force");
    dc.wait("the host is removed", || dc.leader().request_json("DELETE", &path, ""));

    damage_and_recover(&mut dc, &node, flip_header, "it is corrupt");
    dc.wait("the leader rejects the server", || {
        let rejection = "was removed from the cluster; stop it";
        let is_logged = dc.servers().any(|server| server.process.log().contains(rejection));
        is_logged.then_some(()).ok_or_else(String::new)
    });
    assert_eq!(dc.agent(&node).request_json("GET", "/v1/status/peers", ""), Ok(json!([])));

    dc.kill(&node);
    fs::remove_dir_all(raft_dir(&dc, &node)).unwrap();
    dc.launch(&node);
    wait_until_whole(&dc, &["key"]);
}

#[test]
fn servers_whose_volumes_are_exchanged_and_exchanged_back_form_one_cluster() {
    let scratch = Scratch::new("exchanged-volumes").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let [first, second, third] = SERVERS;
    for key in ["exchanged", "restored"] {
        dc.kill(first);
        dc.kill(second);
        let paths = [dc.data_dir(first), dc.data_dir(second), scratch.path("volume")];
        for (from, to) in [(0, 2), (1, 0), (2, 1)] {
            fs::rename(&paths[from], &paths[to]).unwrap();
        }
        dc.launch(first);
        dc.launch(second);
        dc.wait("the third server knows the current node IDs, and has a leader", || {
            let members = dc.agent(third).request_json("GET", "/v1/agent/members", "")?;
            for member in members.as_array().ok_or("no members")? {
                let file = dc.data_dir(member["Name"].as_str().unwrap()).join("node-id");
                if member["Status"] != 1
                    || member["Tags"]["id"] != fs::read_to_string(file).unwrap()
                {
                    return Err(member.to_string());
                }
            }
            dc.agent(third).request_json("PUT", &format!("/v1/kv/{key}"), "x")
        });
    }
    wait_until_whole(&dc, &["exchanged", "restored"]);
}

#[test]
fn cluster_of_two_and_a_newer_format_are_not_recovered() {
    let scratch = Scratch::new("damaged-refused").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    put(&dc, "key", "x");
    wait_until_whole(&dc, &["key"]);
    let node = SERVERS[0];
    let log = raft_dir(&dc, node).join("raft.db");
    dc.kill(node);
    edit(&log, |bytes| bytes[8] += 1);
    edit(&log, |bytes| bytes[12] ^= 1);
    let message = failed_start(&mut dc, node);
    assert!(message.contains("run the newer release"), "{message}");

    // With the checksum of this format, the number is merely damaged.
    edit(&log, |bytes| bytes[12] ^= 1);
    dc.launch(node);
    dc.wait_for_log(node, "damaged format number", 1);
    wait_until_whole(&dc, &["key"]);
    let mut leaver = dc.take(SERVERS[2]);
    let left = leaver.cli(&["leave"]).unwrap();
    assert!(left.status.success(), "{left:?}");
    leaver.process.wait(WAIT_TIMEOUT).unwrap();
    dc.wait("the server forgets the other voters", || {
        let has_record = dc.data_dir(node).join("raft-voters.json").exists();
        (!has_record).then_some(()).ok_or_else(String::new)
    });
    dc.kill(node);
    edit(&log, |bytes| bytes[8] = 1);
    flip_header(&raft_dir(&dc, node));
    let message = failed_start(&mut dc, node);
    assert!(message.contains("restore the data directory from a backup"), "{message}");
}
