//! A bad bit in the files of a running server, or in the newest snapshot of a stopped one.

use std::{fs, path::PathBuf, time::Duration};

use super::cluster::{Cluster, keys, put};
use crate::{OpenError, rt};

fn flip(path: PathBuf, offset: usize) {
    let mut bytes = fs::read(&path).unwrap();
    bytes[offset] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn snapshot_path(cluster: &Cluster, number: usize, index: u64) -> PathBuf {
    cluster.data_dir(number).join(format!("raft/snapshot-{index}"))
}

fn damaged_files(cluster: &Cluster, number: usize) -> Vec<String> {
    let paths = cluster.server(number).comparisons().state().damaged_files;
    paths.iter().map(|path| path.rsplit('/').next().unwrap().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn leader_replaces_a_damaged_entry_or_snapshot_that_a_follower_needs() {
    for damages_snapshot in [false, true] {
        let mut cluster = Cluster::with_files().bootstrap(3).await;
        let [leader, behind, _] = cluster.roles().await;
        let server = cluster.server(leader);
        let term = server.stats().term;
        cluster.kill(behind).await;
        if damages_snapshot {
            cluster.purge_log().await;
            flip(snapshot_path(&cluster, leader, server.stats().last_snapshot_index), 100);
        } else {
            // More than the log's cache holds.
            for _ in 0..4 {
                put(&server, "large", 400_000).await.unwrap();
            }
            flip(cluster.data_dir(leader).join("raft/raft.db"), 100_000);
        }
        let follower = cluster.start(behind).await;
        cluster.run_for(5_000).await;
        assert_eq!(keys(&follower), keys(&server));
        assert!(server.has_lease() && server.stats().term == term);
        assert_eq!(damaged_files(&cluster, leader), ["damaged.txt"]);
    }
}

#[tokio::test(start_paused = true)]
async fn lone_server_rewrites_a_damaged_log_that_nothing_reads() {
    let mut cluster = Cluster::with_files().bootstrap(1).await;
    rt::sleep(Duration::from_secs(30)).await;
    assert_eq!(damaged_files(&cluster, 0), [""; 0]);
    // The header, and the frame with the metadata.
    for offset in [20, 70] {
        flip(cluster.data_dir(0).join("raft/raft.db"), offset);
        rt::sleep(Duration::from_secs(30)).await;
        cluster.put(&offset.to_string()).await;
        cluster.kill(0).await;
        cluster.start(0).await;
    }
    assert_eq!(Vec::from_iter(keys(&cluster.server(0)).into_keys()), ["20", "70", "bootstrapped"]);
    assert_eq!(damaged_files(&cluster, 0), ["damaged.txt"]);
}

#[tokio::test(start_paused = true)]
async fn start_skips_a_damaged_snapshot_only_if_the_log_has_its_entries() {
    let mut cluster = Cluster::with_files().bootstrap(1).await;
    cluster.purge_log().await;
    let older = cluster.server(0).applied_index();
    cluster.put("latest").await;
    let expected = keys(&cluster.server(0));
    cluster.kill(0).await;
    let paths = [older, older + 1].map(|index| snapshot_path(&cluster, 0, index));
    flip(paths[1].clone(), 100);
    let elsewhere = cluster.data_dir(0).join("older");
    fs::rename(&paths[0], &elsewhere).unwrap();
    assert!(matches!(cluster.try_start(0).await, Err(OpenError::Damaged { .. })));
    assert!(paths[1].exists());
    fs::rename(elsewhere, &paths[0]).unwrap();
    cluster.start(0).await;
    cluster.converge().await;
    assert_eq!(keys(&cluster.server(0)), expected);
    assert_eq!(damaged_files(&cluster, 0), ["damaged-snapshot"]);
}
