//! Damaged, deleted and replaced files of a running server, and a bad bit in the newest snapshot of
//! a stopped one.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use super::cluster::{Cluster, keys, put};
use crate::{OpenError, ProposeError, rt};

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

/// Changes the Raft directory of a running server. The second path is an earlier copy of it.
type Loss = fn(&Path, &Path);

fn copy_files(from: &Path, to: &Path, prefix: &str) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if file.file_name().to_str().unwrap().starts_with(prefix) {
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
}

fn remove_files(raft: &Path, prefix: &str) {
    for file in fs::read_dir(raft).unwrap().map(Result::unwrap) {
        if file.file_name().to_str().unwrap().starts_with(prefix) {
            fs::remove_file(file.path()).unwrap();
        }
    }
}

const LOSSES: [(&str, Loss); 10] = [
    ("data directory", |raft, _| fs::remove_dir_all(raft.parent().unwrap()).unwrap()),
    ("active segment", |raft, _| fs::remove_file(raft.join("raft.db")).unwrap()),
    ("older segment", |raft, _| fs::remove_file(raft.join("raft.db.2")).unwrap()),
    ("snapshots", |raft, _| remove_files(raft, "snapshot-")),
    ("moved directory", |raft, _| fs::rename(raft, raft.with_extension("old")).unwrap()),
    ("replaced directory", |raft, image| {
        fs::remove_dir_all(raft).unwrap();
        fs::rename(image, raft).unwrap();
        fs::write(raft.join("raft.db.99"), "of another log").unwrap();
        fs::write(raft.join("snapshot-999"), "of another log").unwrap();
    }),
    ("replaced segment", |raft, image| {
        fs::rename(image.join("raft.db"), raft.join("raft.db")).unwrap();
    }),
    ("overwritten segment", |raft, image| copy_files(image, raft, "raft.db")),
    ("emptied segment", |raft, _| fs::write(raft.join("raft.db"), "").unwrap()),
    ("later snapshot", |raft, _| fs::write(raft.join("snapshot-999"), "of another log").unwrap()),
];

/// Returns a lone server with a snapshot, a purged log in two segments, and a loss of files.
async fn lose_files(loss: Loss) -> Cluster {
    let cluster = Cluster::with_files().bootstrap(1).await;
    let log = cluster.server(0).inner.log.clone();
    log.start_segment().await.unwrap();
    cluster.purge_log().await;
    cluster.put("in the older segment").await;
    log.start_segment().await.unwrap();
    let raft = cluster.data_dir(0).join("raft");
    let image = cluster.data_dir(0).join("image");
    copy_files(&raft, &image, "");
    cluster.put("after the image").await;
    cluster.run_for(2_000).await;
    loss(&raft, &image);
    cluster.put("after the loss").await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn lost_files_are_rewritten_within_seconds_and_at_shutdown() {
    for (name, loss) in LOSSES {
        for is_killed in [true, false] {
            let mut cluster = lose_files(loss).await;
            let raft = cluster.data_dir(0).join("raft");
            let killed = cluster.data_dir(0).join("killed");
            if is_killed {
                cluster.run_for(3_000).await;
                cluster.put("after the repair").await;
                fs::create_dir(&killed).unwrap();
                for prefix in ["raft.db", "snapshot-", "damaged.txt"] {
                    copy_files(&raft, &killed, prefix);
                }
            }
            let expected = keys(&cluster.server(0));
            let identity = cluster.server(0).identity();
            cluster.kill(0).await;
            if is_killed {
                fs::remove_dir_all(&raft).unwrap();
                fs::rename(killed, &raft).unwrap();
            }
            let started = cluster.try_start(0).await;
            assert!(started.is_ok(), "{name}, killed: {is_killed}: {started:?}");
            cluster.converge().await;
            assert_eq!(keys(&cluster.server(0)), expected, "{name}, killed: {is_killed}");
            assert_eq!(cluster.server(0).identity().server, identity.server, "{name}");
            assert!(damaged_files(&cluster, 0).contains(&"damaged.txt".to_owned()), "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rotation_keeps_the_log_and_the_file_that_has_replaced_it() {
    let cluster = lose_files(|raft, _| {
        fs::remove_file(raft.join("raft.db")).unwrap();
        fs::write(raft.join("raft.db"), "a backup").unwrap();
    })
    .await;
    let server = cluster.server(0);
    server.inner.log.start_segment().await.unwrap();
    assert!(server.inner.log.probe());
    assert_eq!(damaged_files(&cluster, 0), ["damaged-foreign", "damaged.txt"]);
    let kept = cluster.data_dir(0).join("raft/damaged-foreign/raft.db");
    assert_eq!(fs::read(kept).unwrap(), b"a backup");
}

#[tokio::test(start_paused = true)]
async fn writes_are_rejected_while_the_log_cannot_be_rewritten() {
    let obstacles: [Loss; 2] = [
        |raft, _| fs::write(raft, "not a directory").unwrap(),
        |raft, _| fs::create_dir(raft).unwrap(),
    ];
    for obstacle in obstacles {
        let mut cluster = lose_files(|raft, _| fs::remove_dir_all(raft).unwrap()).await;
        let raft = cluster.data_dir(0).join("raft");
        obstacle(&raft, &raft);
        // The log of another agent, which has found the directory empty.
        let other = fs::File::create(raft.join("raft.db")).ok();
        other.iter().for_each(|other| other.lock().unwrap());
        cluster.run_for(3_000).await;
        let error = put(&cluster.server(0), "rejected", 1).await.unwrap_err();
        assert!(matches!(error, ProposeError::Failed { .. }), "{error}");
        if other.is_none() {
            fs::remove_file(&raft).unwrap();
        } else {
            assert_eq!(fs::read_dir(&raft).unwrap().count(), 1, "the other log must not change");
        }
        drop(other);
        cluster.run_for(5_000).await;
        cluster.put("accepted").await;
        let expected = keys(&cluster.server(0));
        cluster.kill(0).await;
        cluster.start(0).await;
        cluster.converge().await;
        assert_eq!(keys(&cluster.server(0)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_and_follower_keep_their_roles_and_raft_ids_without_their_files() {
    let mut cluster = Cluster::with_files().bootstrap(3).await;
    let [leader, follower, _] = cluster.roles().await;
    let term = cluster.server(leader).stats().term;
    let identity = cluster.server(follower).identity().server;
    for number in [leader, follower] {
        fs::remove_dir_all(cluster.data_dir(number).join("raft")).unwrap();
    }
    cluster.run_for(3_000).await;
    cluster.kill(follower).await;
    cluster.put("later").await;
    assert_eq!(cluster.start(follower).await.identity().server, identity);
    cluster.converge().await;
    assert_eq!(keys(&cluster.server(follower)), keys(&cluster.server(leader)));
    assert_eq!(cluster.server(leader).stats().term, term);
    assert_eq!(damaged_files(&cluster, leader), ["damaged.txt"]);
}
