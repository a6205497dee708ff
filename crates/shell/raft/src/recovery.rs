//! Recovery from the permanent loss of a quorum, through `raft/peers.json`.
//!
//! At startup the file's configuration is appended to the log, and the file is deleted. Every
//! listed server does this on its own, and the one with the most complete log wins the election.
//! The cluster ID changes, so a server that did not get the file cannot bring back the old history.
//! Such a server enters the recovered cluster through `adoption`.
//!
//! [`damaged`] recovers one server of a cluster that still has its quorum. [`skip`] recovers
//! from an entry that stops every server.

pub mod damaged;
pub mod skip;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};

use crate::{
    error::OpenError,
    identity::ServerInfo,
    lineage::{TERM_STEP, lacks_recovery},
    log::DiskLog,
    snapshot::Snapshots,
    snapshot_file::sync_directory,
    types::{Entry, LogId, Vote, log_id},
    version::StoreVersion,
};

pub(crate) const FILE_NAME: &str = "peers.json";
const MAX_FILE_BYTES: u64 = 1 << 20;

/// An element of `peers.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    /// Node ID.
    pub id: String,
    pub address: String,
    pub non_voter: bool,
}

/// The locked files of a stopped server.
#[derive(Debug)]
struct StoppedServer {
    directory: PathBuf,
    disk: DiskLog,
    snapshot: StoreVersion,
    raft_id: u64,
}

impl StoppedServer {
    /// Blocks on file I/O. Never creates a log.
    fn open(data_dir: &Path) -> Result<Self, OpenError> {
        let directory = data_dir.join("raft");
        let has = |name| directory.join(name).exists();
        // A crash between the renames of a new segment leaves it under its temporary name.
        let has_log = has("raft.db") || (has("raft.db.tmp") && has("raft.db.watermark"));
        if !has_log || has("peers.info") {
            return Err(no_log_error(&directory));
        }
        let disk = DiskLog::open(&directory.join("raft.db"))?;
        let (_, snapshot) = Snapshots::open_or_fall_back(&directory, |previous, newest| {
            disk.covers(previous, newest)
        })?;
        let raft_id = disk.recover(snapshot.applied.map(|id| id.index))?.server_id;
        Ok(Self { directory, disk, snapshot, raft_id })
    }
}

/// Returns the latest configuration in the data directory of a stopped server, each server with
/// `true` if it is a voter. `node_id` is that server's own. Blocks on file I/O.
///
/// # Errors
/// Fails if the server is running or has no log.
pub fn stored_configuration(
    data_dir: &Path,
    node_id: &str,
) -> Result<Vec<(ServerInfo, bool)>, OpenError> {
    let StoppedServer { directory, disk, snapshot, raft_id } = StoppedServer::open(data_dir)?;
    let (_, membership) = disk.latest_membership(&snapshot)?;
    let servers = current_servers(&membership, raft_id, node_id);
    if servers.is_empty() { Err(no_log_error(&directory)) } else { Ok(servers) }
}

/// Returns `true` if a stopped server's log belongs to a cluster. Blocks on file I/O.
///
/// # Errors
/// Fails if the server is running on that log.
pub fn has_state(data_dir: &Path) -> Result<bool, OpenError> {
    match stored_configuration(data_dir, "") {
        Err(OpenError::Recovery(_)) => Ok(false),
        stored => stored.map(|_| true),
    }
}

/// Returns `true` if `raft/` is on another mount than `data_dir`, so that it cannot be renamed.
pub fn is_mounted(data_dir: &Path) -> bool {
    // Rename a file that does not exist. Linux compares the mounts before it looks for the file, so
    // the error reveals any mount, including a bind mount.
    fs::rename(data_dir.join("raft/.absent"), data_dir.join(".absent"))
        .is_err_and(|error| error.kind() == io::ErrorKind::CrossesDevices)
}

/// Checks `peers` against [`stored_configuration`] and writes them to `raft/peers.json`, which
/// takes effect at the next start. Blocks on file I/O.
pub fn write_peers_file(data_dir: &Path, node_id: &str, peers: &[Peer]) -> Result<(), OpenError> {
    let known: Vec<_> =
        stored_configuration(data_dir, node_id)?.into_iter().map(|(server, _)| server).collect();
    resolve(peers, &known, node_id).map_err(OpenError::Recovery)?;
    let path = data_dir.join("raft").join(FILE_NAME);
    let written = File::create(&path).and_then(|file| {
        serde_json::to_writer_pretty(&file, peers)?;
        file.sync_all()
    });
    written.map_err(|source| OpenError::Io { action: "write", path, source })
}

pub(crate) fn no_log_error(directory: &Path) -> OpenError {
    OpenError::Recovery(format!(
        "\"{}\" has no Raft log to recover; use {FILE_NAME} only on servers that have data, and start this one without it",
        directory.display()
    ))
}

/// Applies and deletes `peers.json` in `directory`, if there is one. Blocks on file I/O.
pub(crate) fn apply_peers_file(
    directory: &Path,
    disk: &DiskLog,
    snapshot: &StoreVersion,
    node_id: &str,
) -> Result<(), OpenError> {
    let path = directory.join(FILE_NAME);
    let failed = |action, source| OpenError::Io { action, path: path.clone(), source };
    let mut text = Vec::new();
    match File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut text)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|error| failed("read", error))?,
    };
    tracing::info!("found peers.json file, recovering Raft configuration...");
    let peers: Vec<Peer> =
        serde_json::from_slice(&text).map_err(|error| invalid(error.to_string()))?;
    apply_peers(directory, disk, snapshot, node_id, &peers)?;
    fs::remove_file(&path)
        .and_then(|()| sync_directory(&path))
        .map_err(|error| failed("remove", error))?;
    tracing::info!("deleted peers.json file after successful recovery");
    Ok(())
}

/// Applies `peers` to the simulated disk that is mounted at a stopped server's `data_dir`.
#[cfg(any(test, feature = "test-util"))]
pub fn apply_to_simulated_disk(
    data_dir: &Path,
    node_id: &str,
    peers: &[Peer],
) -> Result<(), OpenError> {
    let disk = crate::log::simulated_disk::SimulatedDisk::mounted_at(data_dir);
    let disk = disk.ok_or_else(|| no_log_error(data_dir))?;
    let log = DiskLog::open_in(data_dir.join("raft/raft.db"), std::sync::Arc::new(disk.clone()))?;
    let (_, snapshot) = Snapshots::on_simulated_disk(disk)?;
    apply_peers(data_dir, &log, &snapshot, node_id, peers)
}

fn invalid(reason: impl std::fmt::Display) -> OpenError {
    OpenError::Recovery(format!("recovery failed to parse peers.json: {reason}"))
}

fn apply_peers(
    directory: &Path,
    disk: &DiskLog,
    snapshot: &StoreVersion,
    node_id: &str,
    peers: &[Peer],
) -> Result<(), OpenError> {
    let log = disk.recover(snapshot.applied.map(|id| id.index))?;
    let (since, current) = disk.latest_membership(snapshot)?;
    let (Some(since), Some(cluster_id)) = (since, log.cluster_id) else {
        return Err(no_log_error(directory));
    };
    let known = current_servers(&current, log.server_id, node_id);
    let known: Vec<_> = known.into_iter().map(|(server, _)| server).collect();
    let recovered = resolve(peers, &known, node_id).map_err(invalid)?;
    let (last, term) = disk.last_position(snapshot)?;
    // Skip a recovery that the log already holds, because a second one would separate this server
    // from the others. A crash may have left the file behind, or this server may have adopted the
    // recovery from another server.
    let is_applied = since.leader_id.term >= TERM_STEP
        && recovered.get_joint_config() == current.get_joint_config()
        && recovered.nodes().all(|(id, server)| current.get_node(id) == Some(server));
    if lacks_recovery(term, last) && recovered.voter_ids().count() > 1 {
        tracing::warn!(
            "ignoring peers.json, because this server has just begun to follow a recovery on another server; if no leader is elected, list only this server"
        );
    } else if !is_applied {
        let (log_id, vote) = recovery_position(last.unwrap_or(since), term, log.server_id);
        let cluster_id = cluster_id.mixed_with(recovered.nodes().map(|(id, _)| *id));
        let entry = Entry { log_id, payload: EntryPayload::Membership(recovered) };
        disk.append_recovery(snapshot, &entry, &vote, cluster_id)?;
    }
    Ok(())
}

/// Returns the ID of the recovery's entry that follows `last`, and the vote that replaces one of
/// `term`.
fn recovery_position(last: LogId, term: u64, raft_id: u64) -> (LogId, Vote) {
    let id = log_id(last.leader_id.term + TERM_STEP, last.index + 1);
    (id, Vote::new((id.leader_id.term + TERM_STEP).max(term + 1), raft_id))
}

/// Lists the servers of `membership`, each with `true` if it is a voter. A server whose disk was
/// wiped is a learner next to its former self for a while; the former self is omitted.
fn current_servers(
    membership: &Membership<u64, ServerInfo>,
    local_raft_id: u64,
    local_node_id: &str,
) -> Vec<(ServerInfo, bool)> {
    let is_voter = |raft_id| membership.voter_ids().any(|voter| voter == raft_id);
    let is_replaced = |server: &ServerInfo| {
        let is_successor =
            |(id, other): (&u64, &ServerInfo)| !is_voter(*id) && other.node_id == server.node_id;
        *server.node_id == *local_node_id
            || (is_voter(server.raft_id) && membership.nodes().any(is_successor))
    };
    let servers = membership.nodes().filter_map(|(id, server)| {
        if *id == local_raft_id {
            Some(ServerInfo { node_id: local_node_id.into(), ..server.clone() })
        } else {
            (!is_replaced(server)).then(|| server.clone())
        }
    });
    servers.map(|server| (server.clone(), is_voter(server.raft_id))).collect()
}

/// Maps node IDs to the Raft IDs of the `known` servers. `local` is this server's node ID.
fn resolve(
    peers: &[Peer],
    known: &[ServerInfo],
    local: &str,
) -> Result<Membership<u64, ServerInfo>, String> {
    let mut servers = BTreeMap::new();
    let mut voters = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for Peer { id, address, non_voter } in peers {
        if id.is_empty() {
            return Err(format!(
                "empty ID in configuration: the server at {address:?} needs an \"id\""
            ));
        }
        if address
            .rsplit_once(':')
            .is_none_or(|(host, port)| host.is_empty() || port.parse::<u16>().is_err())
        {
            return Err(format!(
                "invalid address in configuration: {address:?} of {id:?} is not host:port"
            ));
        }
        let mut matching = known.iter().filter(|server| server.node_id.eq_ignore_ascii_case(id));
        let (Some(server), None) = (matching.next(), matching.next()) else {
            let ids: Vec<&str> = known.iter().map(|server| &*server.node_id).collect();
            return Err(format!(
                "ID {id:?} does not identify a server of the stored configuration ({}); list only those, and let other servers join afterwards",
                ids.join(", ")
            ));
        };
        if servers
            .insert(server.raft_id, ServerInfo { address: address.clone(), ..server.clone() })
            .is_some()
        {
            return Err(format!("found duplicate ID in configuration: {id}"));
        }
        if !addresses.insert(address) {
            return Err(format!("found duplicate address in configuration: {address}"));
        }
        voters.extend((!non_voter).then_some(server.raft_id));
    }
    if voters.is_empty() {
        let listed: Vec<String> =
            peers.iter().map(|peer| format!("{{Nonvoter {} {}}}", peer.id, peer.address)).collect();
        return Err(format!(
            "need at least one voter in configuration: {{[{}]}}",
            listed.join(" ")
        ));
    }
    if !peers.iter().any(|peer| peer.id.eq_ignore_ascii_case(local)) {
        return Err(format!(
            "this server ({local}) is not listed; list it, or move the raft directory out of its data_dir, so that it joins as a new server"
        ));
    }
    Membership::new(vec![voters], servers).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wiped_server_replaces_its_former_self() {
        let servers = [(1, ""), (2, "b"), (3, "b")].map(|(raft_id, id)| {
            (raft_id, ServerInfo { raft_id, node_id: id.into(), ..ServerInfo::default() })
        });
        let membership = Membership::new(vec![BTreeSet::from([1, 2])], BTreeMap::from(servers));
        let current = current_servers(&membership.unwrap(), 1, "a");
        let ids: Vec<_> =
            current.iter().map(|(server, _)| (server.raft_id, &*server.node_id)).collect();
        assert_eq!(ids, [(1, "a"), (3, "b")]);
    }

    #[test]
    fn invalid_configurations_name_the_cause() {
        let known = [(1, "a"), (2, "b")].map(|(raft_id, id)| ServerInfo {
            raft_id,
            node_id: id.into(),
            ..ServerInfo::default()
        });
        for (json, expected) in [
            ("[]", "need at least one voter in configuration: {[]}"),
            (r#"[{"id":"a","address":"h:1","non_voter":true}]"#, "need at least one voter"),
            (r#"[{"address":"h:1"}]"#, "empty ID in configuration"),
            (r#"[{"id":"a","address":"h"}]"#, "is not host:port"),
            (r#"[{"id":"c","address":"h:1"}]"#, "stored configuration (a, b)"),
            (r#"[{"id":"b","address":"h:1"}]"#, "this server (a) is not listed"),
            (r#"[{"id":"a","address":"h:1"},{"id":"a","address":"h:2"}]"#, "duplicate ID"),
            (r#"[{"id":"a","address":"h:1"},{"id":"b","address":"h:1"}]"#, "duplicate address"),
        ] {
            let peers: Vec<Peer> = serde_json::from_str(json).unwrap();
            let error = resolve(&peers, &known, "a").unwrap_err();
            assert!(error.contains(expected), "{json}: {error}");
        }
    }
}
