//! `<data_dir>/raft-voters.json`: a server's cluster and its other voters, for a start at which the
//! Raft files cannot be read.
//!
//! The file exists only while there are enough other voters to form a quorum. It holds no secret.

use std::{net::SocketAddr, path::Path};

use raft::ClusterId;
use serde::{Deserialize, Serialize};
use server::ServerStatus;

use super::small_file;
use crate::StartError;

const FILE_NAME: &str = "raft-voters.json";
/// The smallest majority that does not include this server.
const MIN_OTHER_VOTERS: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownVoters {
    pub(crate) cluster_id: ClusterId,
    /// RPC addresses.
    pub(crate) addresses: Vec<SocketAddr>,
}

impl KnownVoters {
    /// Returns `None` if the voters other than the node `local_id` are too few.
    pub(crate) fn new(
        cluster_id: ClusterId,
        servers: &[ServerStatus],
        local_id: &str,
    ) -> Option<Self> {
        let others = servers.iter().filter(|it| it.is_voter && *it.id != *local_id);
        let addresses: Vec<SocketAddr> = others.filter_map(|it| it.address.parse().ok()).collect();
        (addresses.len() >= MIN_OTHER_VOTERS).then_some(Self { cluster_id, addresses })
    }

    /// Reads the file. A damaged one counts as missing, and a running server replaces it.
    pub(crate) fn load(data_dir: &Path) -> Option<Self> {
        serde_json::from_str(&small_file::read(&data_dir.join(FILE_NAME)).ok()?).ok()
    }

    /// Replaces or deletes the file. Blocks on file I/O.
    pub(crate) fn save(voters: Option<&Self>, data_dir: &Path) -> Result<(), StartError> {
        let path = data_dir.join(FILE_NAME);
        if let Some(voters) = voters {
            return small_file::replace(&path, &serde_json::json!(voters).to_string());
        }
        small_file::remove(&path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses one letter for each server, which is its node ID. Capitals are voters.
    fn seen_by_a(servers: &str) -> Option<KnownVoters> {
        let server = |letter: char| ServerStatus {
            id: letter.to_ascii_lowercase().to_string().into(),
            node: "".into(),
            address: format!("10.0.0.{}:8300", u32::from(letter)),
            is_leader: false,
            is_voter: letter.is_uppercase(),
            last_index: 0,
        };
        KnownVoters::new(ClusterId::random(), &Vec::from_iter(servers.chars().map(server)), "a")
    }

    #[test]
    fn needs_two_voters_on_other_nodes() {
        for (servers, expected) in
            [("A", 0), ("AB", 0), ("ABc", 0), ("AAB", 0), ("ABC", 2), ("aBC", 2), ("ABCDe", 3)]
        {
            let found = seen_by_a(servers).map_or(0, |voters| voters.addresses.len());
            assert_eq!(found, expected, "{servers}");
        }
    }

    #[test]
    fn file_is_read_back_unless_it_was_deleted_or_is_damaged() {
        let directory = tempfile::tempdir().unwrap();
        for voters in [None, seen_by_a("ABC"), None] {
            KnownVoters::save(voters.as_ref(), directory.path()).unwrap();
            assert_eq!(KnownVoters::load(directory.path()), voters);
        }
        std::fs::write(directory.path().join(FILE_NAME), "{torn").unwrap();
        assert_eq!(KnownVoters::load(directory.path()), None);
    }
}
