//! The faults of one server's disk, from which a cluster must recover by itself.

use std::path::PathBuf;
use std::time::Duration;

use product_tests::random::Random;

use crate::damage::{self, LiveDamage};
use crate::node::Node;
use crate::schedule::StorageFault;
use crate::testbed::{Program, Release, Testbed};
use crate::{doctor, progress};

/// A server verifies its files every 5 minutes. The rest is for the repair.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(420);

/// The copy of the data directory, relative to the home directory.
const IMAGE: &str = "image";

impl StorageFault {
    pub(crate) fn inject(self, testbed: &Testbed, node: Node) -> Result<(), String> {
        let kill = || testbed.stop(node, Program::Agent, "KILL");
        match self {
            Self::RaftFiles(seed) => {
                kill()?;
                testbed.host(node).write(damage::MARKER, "");
                let changes = damage::apply(&raft_dir(testbed, node), seed)
                    .map_err(|e| format!("cannot damage the files of {node}: {e}"))?;
                progress::print(&format!("  {node}: {changes}"));
                Ok(())
            }
            Self::LiveDamage(seed) => damage_until_rewritten(testbed, node, seed),
            Self::SmallFiles => {
                kill()?;
                // Unlike a redirection, `sed` fails if a file is missing.
                let files = r#""$data/raft/cluster-secret" "$data/serf/local.keyring""#;
                shell(testbed, node, &format!("sed -i '1s/^/damaged/' {files}"))
            }
            Self::FullDisk => {
                limit_file_size(testbed, node, "0")?;
                doctor::require_finding(testbed, node, "server.cannot-write")
            }
            Self::LostRaft => {
                kill()?;
                shell(testbed, node, r#"rm -r "$data/raft""#)
            }
            Self::OldImage => {
                // The pause makes the copy atomic, like the snapshot of a volume.
                testbed.signal(node, Program::Agent, "STOP")?;
                let copy = format!(r#"rm -rf {IMAGE} && cp -a "$data" {IMAGE}"#);
                testbed.wait(&format!("an image of {node}"), || shell(testbed, node, &copy))?;
                testbed.signal(node, Program::Agent, "CONT")?;
                commit_write(testbed, node)
            }
        }
    }

    pub(crate) fn repair(self, testbed: &Testbed, node: Node) -> Result<(), String> {
        match self {
            Self::LiveDamage(_) => return Ok(()),
            Self::FullDisk => return limit_file_size(testbed, node, "unlimited"),
            Self::OldImage => {
                testbed.stop(node, Program::Agent, "KILL")?;
                // An old image that votes can elect a leader that lacks acknowledged writes, which
                // no guarantee covers. After this write, both other servers have all of them.
                commit_write(testbed, node.cluster.first_server())?;
                shell(testbed, node, &format!(r#"rm -r "$data" && mv {IMAGE} "$data""#))?;
            }
            Self::RaftFiles(_) | Self::SmallFiles | Self::LostRaft => {}
        }
        testbed.start(node, Program::Agent, Release::Current);
        Ok(())
    }
}

/// Returns once the damaged file is gone, so that the next round has only its own fault.
fn damage_until_rewritten(testbed: &Testbed, node: Node, seed: u64) -> Result<(), String> {
    let raft_dir = raft_dir(testbed, node);
    testbed.host(node).write(damage::MARKER, "");
    // An attempt fails if the server replaces the file at that moment.
    let apply = || LiveDamage::apply(&raft_dir, seed).map_err(|e| e.to_string());
    let damaged = testbed.wait(&format!("a file of {node} to damage"), apply)?;
    progress::print(&format!("  {node}: {}", damaged.description));
    let goal = format!("{node} to replace its damaged file");
    testbed.wait_within(REWRITE_TIMEOUT, &goal, || match damaged.remains_in(&raft_dir) {
        Ok(false) => Ok(()),
        Ok(true) => Err("it is still there".to_owned()),
        Err(error) => Err(error.to_string()),
    })?;
    if damage::RECORDS.iter().any(|name| raft_dir.join(name).exists()) {
        return doctor::require_finding(testbed, node, "server.files-damaged");
    }
    progress::print(&format!("  NOT CONFIRMED: {node} discarded the file, and reported no damage"));
    Ok(())
}

/// Sets the agent's soft limit, beyond which every write to a file fails.
fn limit_file_size(testbed: &Testbed, node: Node, bytes: &str) -> Result<(), String> {
    let mut processes = testbed.process_ids().into_iter();
    let agent = processes.find(|&(host, program, _)| host == node && program == Program::Agent);
    let (.., pid) = agent.ok_or_else(|| format!("the agent of {node} is not running"))?;
    shell(testbed, node, &format!("prlimit --pid {pid} --fsize={bytes}:"))
}

fn commit_write(testbed: &Testbed, node: Node) -> Result<(), String> {
    // A new value each time, so that no write can be skipped as redundant.
    let write = || testbed.send(node, "PUT", "/v1/kv/image", &Random::fresh_seed().to_string());
    testbed.wait(&format!("a write through {node}"), write).map(drop)
}

/// Runs a line that must succeed, with the data directory in `$data`.
fn shell(testbed: &Testbed, node: Node, line: &str) -> Result<(), String> {
    let host = testbed.host(node);
    let output = host.run(&format!("data='{}'; {line}", host.data_dir().display()));
    let has_succeeded = output.code == Some(0);
    has_succeeded.then_some(()).ok_or_else(|| format!("`{line}` on {node}: {}", output.text()))
}

fn raft_dir(testbed: &Testbed, node: Node) -> PathBuf {
    testbed.host(node).data_dir().join("raft")
}
