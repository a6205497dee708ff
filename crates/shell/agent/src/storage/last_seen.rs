//! Enforces `server_rejoin_age_max`: a server that was offline for too long must not start with its
//! outdated data. The time at which it last ran is in `<data_dir>/server_metadata.json`, as in
//! Consul. The only server of a cluster has no such file, because its data cannot be outdated.

use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use super::small_file;
use crate::StartError;

pub(crate) const UPDATE_INTERVAL: Duration = Duration::from_secs(60);

const FILE_NAME: &str = "server_metadata.json";

#[derive(Serialize, Deserialize)]
struct Metadata {
    last_seen_unix: u64,
}

/// Checks the downtime at `now`, in seconds since the Unix epoch. A `max_age` of zero disables the
/// check.
pub(crate) fn check(data_dir: &Path, max_age: Duration, now: u64) -> Result<(), StartError> {
    let path = data_dir.join(FILE_NAME);
    let text = small_file::read(&path)?;
    if text.is_empty() || max_age.is_zero() || !data_dir.join("raft/raft.db").exists() {
        return Ok(());
    }
    let metadata: Metadata = serde_json::from_str(&text)
        .map_err(|error| StartError::ServerMetadata { path, cause: error.to_string() })?;
    // The file may lag behind a crash by one interval.
    let offline = Duration::from_secs(now.saturating_sub(metadata.last_seen_unix));
    if offline.saturating_sub(UPDATE_INTERVAL) > max_age {
        return Err(StartError::OfflineTooLong { max_age: GoDuration::from_std(max_age) });
    }
    Ok(())
}

/// Records that the server runs at `now`. Blocks on file I/O.
pub(crate) fn record(data_dir: &Path, has_peers: bool, now: u64) -> Result<(), StartError> {
    let path = data_dir.join(FILE_NAME);
    if has_peers {
        return small_file::replace(
            &path,
            &serde_json::json!(Metadata { last_seen_unix: now }).to_string(),
        );
    }
    small_file::remove(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_only_an_old_server_that_has_data_and_peers() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let hour = Duration::from_secs(3600);
        record(path, true, 1000).unwrap();
        check(path, hour, 9000).expect("a wiped server may start");
        std::fs::create_dir(path.join("raft")).unwrap();
        std::fs::write(path.join("raft/raft.db"), "").unwrap();
        check(path, hour, 4600).unwrap();
        check(path, hour, 0).expect("the clock may be set back");
        let error = check(path, hour, 9000).unwrap_err().to_string();
        assert!(error.contains("server_rejoin_age_max (1h0m0s)"), "{error}");
        std::fs::write(path.join(FILE_NAME), "{").unwrap();
        assert!(matches!(check(path, hour, 0), Err(StartError::ServerMetadata { .. })));
        record(path, false, 1000).unwrap();
        check(path, hour, 9000).expect("a single server may always start");
    }
}
