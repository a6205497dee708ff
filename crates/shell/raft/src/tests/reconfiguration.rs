//! Tests of cluster IDs, membership changes, version agreement and `peers.json` recovery.

use std::fs;

use super::cluster::{Cluster, keys};
use crate::{
    Consensus, MembershipError, SimulatedDisk,
    recovery::{self, Peer},
};

async fn add_voter(cluster: &Cluster, server: &Consensus) {
    let leader = cluster.server(cluster.leader().await);
    let server = server.identity().server;
    leader.add_learner(server.clone()).await.unwrap();
    cluster.converge().await;
    leader.promote(server.raft_id).await.unwrap();
}

fn replication_errors(leader: &Consensus) -> String {
    leader.replication().iter().filter_map(|status| status.error.as_deref()).collect()
}

#[tokio::test(start_paused = true)]
async fn server_of_first_release_grows_and_shrinks_without_restart() {
    let mut cluster = Cluster::new(1);
    cluster.uses_files = true;
    let directory = cluster.data_dir(0).join("raft");
    fs::create_dir_all(&directory).unwrap();
    for file in fs::read_dir(project::path("crates/shell/raft/tests/data/release-0.1/raft"))
        .unwrap()
        .flatten()
    {
        fs::copy(file.path(), directory.join(file.file_name())).unwrap();
    }
    let first = cluster.start(0).await;
    cluster.put("alone").await;
    cluster.run_for(1_000).await;
    assert!(cluster.network.lock().traffic.is_empty());
    for number in [1, 2] {
        let server = cluster.start(number).await;
        add_voter(&cluster, &server).await;
        assert_eq!(server.identity().cluster_id, first.identity().cluster_id);
    }
    cluster.converge().await;
    assert_eq!(cluster.server(2).configuration(), first.configuration());
    cluster.isolate(0);
    cluster.until("the lease ends", || !first.has_lease()).await;
    cluster.put("without the first").await;
    cluster.heal();
    cluster.converge().await;
    for remaining in [2, 1] {
        let leader = cluster.leader().await;
        cluster.server(leader).remove_server(cluster.raft_id(leader)).await.unwrap();
        let next = cluster.leader().await;
        cluster.kill(leader).await;
        assert_eq!(cluster.server(next).configuration().len(), remaining);
    }
    let last = cluster.leader().await;
    assert!(cluster.server(last).remove_server(cluster.raft_id(last)).await.is_err());
    cluster.kill(last).await;
    let restarted = cluster.start(last).await;
    cluster.put("alone again").await;
    assert_eq!(restarted.identity().cluster_id, first.identity().cluster_id);
    assert!(keys(&restarted).contains_key("alone"));
}

/// Covers cluster/C-6.
#[tokio::test(start_paused = true)]
async fn foreign_log_is_rejected_with_both_ids_and_the_remedy() {
    let mut cluster = Cluster::of_three().await;
    let leader = cluster.server(cluster.leader().await);
    cluster.configure = |_, options| options.bootstrap = true;
    let foreign = cluster.start(3).await.identity();
    let error = leader.add_learner(foreign.server).await.unwrap_err().to_string();
    let [ours, theirs] = [leader.identity().cluster_id, foreign.cluster_id].map(Option::unwrap);
    assert!(error.contains(&format!("cluster {theirs}, not of cluster {ours}")), "{error}");
    assert!(error.contains("move the raft directory out"), "{error}");
    assert_eq!(leader.configuration().len(), 3);
    let error = leader.initialize(theirs, leader.identity().voters).await.unwrap_err();
    assert!(error.to_string().contains("already belongs to cluster"), "{error}");
    let mut copy = leader.identity().server;
    copy.node_id = "copy".into();
    assert!(leader.add_learner(copy).await.unwrap_err().to_string().contains("is a copy"));
}

/// Covers cluster/C-7.
#[tokio::test(start_paused = true)]
async fn wiped_server_does_not_answer_for_its_old_id() {
    let mut cluster = Cluster::of_three().await;
    let [leader, wiped, _] = cluster.roles().await;
    let leader = cluster.server(leader);
    let old_id = cluster.raft_id(wiped);
    cluster.kill(wiped).await;
    cluster.disks.insert(wiped, SimulatedDisk::default());
    let server = cluster.start(wiped).await;
    cluster.run_for(1_000).await;
    assert!(replication_errors(&leader).contains("the message is for Raft ID"));
    assert_eq!((server.identity().has_log, server.identity().cluster_id), (false, None));
    leader.remove_server(old_id).await.unwrap();
    add_voter(&cluster, &server).await;
}

#[tokio::test(start_paused = true)]
async fn follower_with_an_old_disk_catches_up_even_if_the_quorum_needs_it() {
    let mut cluster = Cluster::of_three().await;
    let [leader, follower, other] = cluster.roles().await;
    let leader = cluster.server(leader);
    let copy = cluster.disks[&follower].duplicate();
    cluster.put("forgotten").await;
    cluster.run_for(100).await;
    cluster.kill(follower).await;
    cluster.kill(other).await;
    cluster.disks.insert(follower, copy);
    let restored = cluster.start(follower).await;
    let has_lost = || leader.replication().iter().any(|status| status.has_lost_entries);
    cluster.until("the leader notices the loss", has_lost).await;
    assert!(leader.demote(cluster.raft_id(follower)).await.is_err());
    cluster.converge().await;
    cluster.put("after").await;
    assert!(keys(&restored).contains_key("forgotten") && !has_lost());
}

#[tokio::test(start_paused = true)]
async fn changes_that_need_a_dead_server_are_rejected() {
    let mut cluster = Cluster::of_three().await;
    let [leader, alive, dead] = cluster.roles().await;
    let leader = cluster.server(leader);
    let dead_id = cluster.raft_id(dead);
    let learner = cluster.start(3).await.identity().server;
    leader.add_learner(learner.clone()).await.unwrap();
    cluster.kill(dead).await;
    cluster.kill(3).await;
    cluster.run_for(1_000).await;
    for result in [
        leader.promote(learner.raft_id).await,
        leader.remove_server(cluster.raft_id(alive)).await,
        leader.transfer_leadership(Some(dead_id)).await,
        leader.transfer_leadership(Some(learner.raft_id)).await,
    ] {
        assert!(matches!(result, Err(MembershipError::Rejected(_))), "{result:?}");
    }
    let moved = crate::ServerInfo { address: "host:4".into(), ..learner };
    cluster.disks.insert(4, cluster.disks[&3].clone());
    cluster.start(4).await;
    leader.update_server(moved).await.unwrap();
    cluster.converge().await;
    leader.transfer_leadership(None).await.unwrap();
    assert_eq!(cluster.leader().await, alive);
}

/// Covers cluster/C-43.
#[tokio::test(start_paused = true)]
async fn apply_version_is_the_minimum_and_older_servers_are_rejected() {
    let mut cluster = Cluster::new(1);
    cluster.configure = |number, options| {
        options.apply_version -= u32::from(number >= 2);
    };
    let mut cluster = cluster.bootstrap(3).await;
    cluster.run_for(2_000).await;
    assert_eq!(cluster.server(0).store().apply_version(), state::APPLY_VERSION - 1);
    let old = cluster.start(3).await.identity().server;
    cluster.kill(2).await;
    cluster.configure = |_, _| {};
    cluster.start(2).await;
    cluster
        .until("the version rises", || {
            cluster.server(2).store().apply_version() == state::APPLY_VERSION
        })
        .await;
    let error = cluster.server(cluster.leader().await).add_learner(old).await.unwrap_err();
    assert!(error.to_string().contains("remove its raft_max_apply_version"), "{error}");
}

fn peer(number: usize) -> Peer {
    Peer { id: format!("id-{number}"), address: format!("host:{number}"), non_voter: false }
}

/// Covers cluster/C-8.
#[tokio::test(start_paused = true)]
async fn peers_json_recovers_the_longest_log_and_excludes_the_others() {
    let mut cluster = Cluster::new(1);
    cluster.uses_files = true;
    let mut cluster = cluster.bootstrap(5).await;
    let ahead = cluster.leader().await;
    let [behind, left_out @ ..] = [1, 2, 3, 4].map(|step| (ahead + step) % 5);
    let data_dir = cluster.data_dir(ahead);
    assert!(recovery::stored_configuration(&data_dir, &peer(ahead).id).is_err(), "it is running");
    cluster.kill(behind).await;
    cluster.put("latest").await;
    for (number, _) in cluster.running() {
        cluster.kill(number).await;
    }
    assert_eq!(recovery::stored_configuration(&data_dir, &peer(ahead).id).unwrap().len(), 5);
    let peers = [peer(ahead), peer(behind)];
    // The repetition stands for a crash before the file was deleted.
    for number in [behind, behind, ahead] {
        recovery::write_peers_file(&cluster.data_dir(number), &peer(number).id, &peers).unwrap();
        cluster.start(number).await;
        cluster.kill(number).await;
        assert!(!cluster.data_dir(number).join("raft/peers.json").exists());
    }
    let recovered = cluster.start(behind).await;
    cluster.start(ahead).await;
    cluster.put("recovered").await;
    cluster.converge().await;
    assert!(keys(&recovered).contains_key("latest"));
    assert_eq!(recovered.identity().voters.len(), 2);
    let leader = cluster.server(cluster.leader().await);
    let old = cluster.start(left_out[0]).await.identity().server;
    let error = leader.add_learner(old).await.unwrap_err().to_string();
    assert!(error.contains("move the raft directory out"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn peers_json_is_rejected_and_kept_without_a_log_or_when_invalid() {
    let mut cluster = Cluster::new(1);
    cluster.uses_files = true;
    let path = cluster.data_dir(0).join("raft/peers.json");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let valid = serde_json::to_string(&[peer(0)]).unwrap();
    // First without any file, then with the empty log of a server that never joined.
    for _ in 0..2 {
        fs::write(&path, &valid).unwrap();
        let error = cluster.try_start(0).await.unwrap_err().to_string();
        assert!(error.contains("has no Raft log to recover"), "{error}");
        fs::remove_file(&path).unwrap();
        cluster.start(0).await;
        cluster.kill(0).await;
    }
    let mut cluster = cluster.bootstrap(3).await;
    for number in 0..3 {
        cluster.kill(number).await;
    }
    fs::write(&path, "not JSON").unwrap();
    let error = cluster.try_start(0).await.unwrap_err().to_string();
    assert!(
        error.starts_with("Failed to start Raft: recovery failed to parse peers.json: "),
        "{error}"
    );
    assert!(path.exists());
    fs::write(&path, &valid).unwrap();
    let survivor = cluster.start(0).await;
    cluster.put("alone").await;
    assert_eq!(keys(&survivor).len(), 2);
}
