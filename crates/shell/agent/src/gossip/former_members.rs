//! `serf/members.json`: the members that this agent contacts after a restart.
//!
//! The file is only a hint, so failing to read or write it is a warning.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::Duration,
};

use failures::Failure;
use serde::{Deserialize, Serialize};
use serf::{KnownMember, PoolState, Serf};
use tokio_util::sync::CancellationToken;

use super::role::has_consul_server;
use crate::storage::small_file;

/// Minimum time between two writes of a small pool.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
/// Additional time between writes per member, which limits the write rate to about 10 KB/s.
const WRITE_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(5);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// This agent left the pool gracefully.
    left: bool,
    had_consul_server: bool,
    members: Vec<KnownMember>,
}

#[derive(Debug)]
pub(super) struct FormerMembers {
    /// `None` if the agent keeps its state in memory.
    path: Option<PathBuf>,
    stored: Record,
    rejoins: bool,
}

impl FormerMembers {
    pub(super) fn load(data_dir: Option<&Path>, rejoin_after_leave: bool) -> Self {
        let path = data_dir.map(|directory| directory.join("serf/members.json"));
        let mut stored = path.as_deref().map_or_else(Record::default, |path| {
            read(path).unwrap_or_else(|error| {
                tracing::warn!(file = %path.display(), error, "ignoring the list of former members");
                Record::default()
            })
        });
        if let Some(members) = path.as_deref().and_then(super::consul_snapshot::read) {
            stored = Record { left: false, had_consul_server: true, members };
        }
        Self { path, rejoins: !stored.left || rejoin_after_leave, stored }
    }

    pub(super) fn members(&self) -> &[KnownMember] {
        if self.rejoins { &self.stored.members } else { &[] }
    }

    pub(super) fn had_consul_server(&self) -> bool {
        self.stored.had_consul_server && !self.members().is_empty()
    }

    /// Keeps the file up to date until `stop` is cancelled.
    pub(super) async fn persist(mut self, serf: Serf, stop: CancellationToken) {
        let Some(path) = self.path.take() else { return };
        let mut members = serf.members();
        loop {
            let is_stopping = tokio::select! {
                biased;
                () = stop.cancelled() => true,
                // This agent's own status is among the members, so a leave is a change too.
                _ = members.changed() => false,
                () = failures::retry_requested() => false,
            };
            let current = members.borrow_and_update().clone();
            let known = serf.known_members();
            let record = Record {
                left: !known.is_empty() && *serf.state().borrow() != PoolState::Alive,
                had_consul_server: has_consul_server(&current)
                    || (current.len() == 1 && self.had_consul_server()),
                members: known,
            };
            let count = u32::try_from(record.members.len()).unwrap_or(u32::MAX);
            self.store(&path, record).await;
            if is_stopping {
                return;
            }
            let pause = WRITE_INTERVAL + WRITE_INTERVAL_PER_MEMBER * count;
            stop.run_until_cancelled(tokio::time::sleep(pause)).await;
        }
    }

    async fn store(&mut self, path: &Path, record: Record) {
        if record == self.stored {
            return Failure::Storage.clear("members");
        }
        let file = path.to_owned();
        let written = tokio::task::spawn_blocking(move || write(&file, &record).map(|()| record));
        match written.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(record) => {
                Failure::Storage.clear("members");
                self.stored = record;
            }
            Err(error) => failures::raise!(
                warn,
                Failure::Storage,
                "members",
                error,
                "failed to persist the list of members"
            ),
        }
    }
}

fn read(path: &Path) -> Result<Record, String> {
    match small_file::read(path).map_err(|error| error.to_string())?.as_str() {
        "" => Ok(Record::default()),
        text => serde_json::from_str(text).map_err(|error| error.to_string()),
    }
}

fn write(path: &Path, record: &Record) -> Result<(), String> {
    if let Some(directory) = path.parent() {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(|error| format!("{}: {error}", directory.display()))?;
    }
    let text = serde_json::to_string(record).map_err(|error| error.to_string())?;
    small_file::replace(path, &text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_contacted_unless_the_agent_left() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("serf/members.json");
        let count = |rejoin| FormerMembers::load(Some(folder.path()), rejoin).members().len();
        let members = vec![KnownMember { name: "s1".into(), address: ([127, 0, 0, 1], 1).into() }];
        let record = Record { members, ..Record::default() };
        write(&path, &record).unwrap();
        assert_eq!(count(false), 1);
        write(&path, &Record { left: true, ..record }).unwrap();
        assert_eq!((count(false), count(true)), (0, 1));
        std::fs::write(&path, "{torn").unwrap();
        assert_eq!(count(true), 0);
    }
}
