//! Compatibility tests against the data directories recorded by each release, in
//! `tests/data/release-<version>/`.
//!
//! Before a release, `cargo test -p raft --test it record -- --ignored` records its fixture.
//! Fixtures of earlier releases are never regenerated.

use std::{fs, path::PathBuf};

use super::*;

fn fixtures_dir() -> PathBuf {
    project::path("crates/shell/raft/tests/data")
}

/// Returns the keys and values expected in a fixture. Some are stored in a snapshot, the rest only
/// in the log.
fn expected() -> BTreeMap<String, Vec<u8>> {
    (0..8_u8).map(|number| (format!("key/{number}"), vec![number; 40])).collect()
}

#[tokio::test]
#[ignore = "writes the data directory of a new release"]
async fn record() {
    let version = [env!("CARGO_PKG_VERSION_MAJOR"), env!("CARGO_PKG_VERSION_MINOR")].join(".");
    let directory = fixtures_dir().join(format!("release-{version}"));
    if directory.is_dir() {
        fs::remove_dir_all(&directory).unwrap();
    }
    let options = Options { snapshot_after_bytes: 1_000, ..options(&directory) };
    let consensus = open_ready(options).await.unwrap();
    let mut expected = expected().into_iter();
    for (key, value) in expected.by_ref().take(5) {
        put(&consensus, &key, &value).await;
    }
    let deadline = rt::now() + TEST_TIMEOUT;
    while consensus.counters().snapshots == 0 {
        assert!(rt::now() < deadline, "five keys are enough for a snapshot");
        tokio::task::yield_now().await;
    }
    for (key, value) in expected {
        put(&consensus, &key, &value).await;
    }
    consensus.shutdown().await;
}

#[tokio::test]
async fn opens_data_directory_of_every_release() {
    let releases: Vec<PathBuf> =
        fixtures_dir().read_dir().unwrap().map(|release| release.unwrap().path()).collect();
    assert!(releases.contains(&fixtures_dir().join("release-0.1")));
    for release in releases {
        assert!(file_names(&release.join("raft")).iter().any(|name| name.starts_with("snapshot-")));
        let directory = tempfile::tempdir().unwrap();
        copy_data_dir(&release, directory.path());
        let consensus = start_in(directory.path()).await;
        assert_eq!(keys(&consensus.store(), ""), expected(), "{}", release.display());
        put(&consensus, "after", b"").await;
        consensus.shutdown().await;
    }
}
