//! Tests of running servers that follow a `peers.json` recovery on another server.

use super::cluster::{Cluster, keys};
use crate::{
    Consensus,
    recovery::{Peer, apply_to_simulated_disk},
};

/// Starts a stopped server with a `peers.json` that lists `listed`.
async fn recover(cluster: &mut Cluster, number: usize, listed: &[usize]) -> Consensus {
    let peer =
        |it| Peer { id: format!("id-{it}"), address: format!("host:{it}"), non_voter: false };
    let peers: Vec<_> = listed.iter().map(peer).collect();
    apply_to_simulated_disk(&cluster.data_dir(number), &format!("id-{number}"), &peers).unwrap();
    cluster.start(number).await
}

/// Returns a cluster without a quorum, a stopped server that lacks the key `latest`, and a running
/// one that has it.
async fn unequal_survivors() -> (Cluster, usize, usize) {
    let cluster = Cluster::of_three().await;
    let [ahead, behind, lost] = cluster.roles().await;
    cluster.kill(behind).await;
    cluster.put("latest").await;
    cluster.kill(lost).await;
    cluster.run_for(1_000).await;
    (cluster, behind, ahead)
}

#[tokio::test(start_paused = true)]
async fn listed_server_without_the_file_contributes_its_longer_log() {
    let (mut cluster, behind, ahead) = unequal_survivors().await;
    let recovered = recover(&mut cluster, behind, &[behind, ahead]).await;
    assert_eq!(recovered.offer_recovery(&cluster.server(ahead).identity().server).await, Ok(true));
    cluster.converge().await;
    assert!(keys(&recovered).contains_key("latest"));
    // The file has no further effect when it reaches that server after all.
    cluster.kill(ahead).await;
    let late = recover(&mut cluster, ahead, &[behind, ahead]).await;
    assert_eq!(late.identity().cluster_id, recovered.identity().cluster_id);
}

#[tokio::test(start_paused = true)]
async fn omitted_server_keeps_committed_entries_that_the_recovery_lacks() {
    let (mut cluster, behind, ahead) = unequal_survivors().await;
    let recovered = recover(&mut cluster, behind, &[behind]).await;
    let before = cluster.server(ahead).identity();
    let error = recovered.offer_recovery(&before.server).await.unwrap_err();
    assert!(error.contains("has committed entries that the cluster lacks"), "{error}");
    assert_eq!(cluster.server(ahead).identity(), before);
}

#[tokio::test(start_paused = true)]
async fn omitted_majority_follows_only_without_a_leader_and_then_elects_none() {
    let mut cluster = Cluster::of_three().await;
    let [leader, follower, listed] = cluster.roles().await;
    let omitted = [leader, follower].map(|number| cluster.server(number).identity().server);
    cluster.kill(listed).await;
    let recovered = recover(&mut cluster, listed, &[listed]).await;
    for server in &omitted {
        assert!(recovered.offer_recovery(server).await.unwrap_err().contains("follows a leader"));
    }
    cluster.network.lock().cuts.extend([(leader, follower), (follower, leader)]);
    crate::rt::sleep(std::time::Duration::from_secs(1)).await;
    for server in &omitted {
        assert_eq!(recovered.offer_recovery(server).await, Ok(true));
    }
    cluster.heal();
    // Fails if a second server gains a lease.
    cluster.run_for(5_000).await;
    for server in omitted {
        recovered.add_learner(server).await.unwrap();
    }
    cluster.put("recovered").await;
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn recovery_does_not_capture_a_server_of_an_unrelated_cluster() {
    let (mut cluster, behind, _) = unequal_survivors().await;
    let foreign = cluster.start(3).await;
    let server = foreign.identity().server;
    let absent = crate::ServerInfo { raft_id: 1, address: "host:4".into(), ..server.clone() };
    foreign.initialize(crate::ClusterId::random(), vec![server.clone(), absent]).await.unwrap();
    let recovered = recover(&mut cluster, behind, &[behind]).await;
    let error = recovered.offer_recovery(&server).await.unwrap_err();
    assert!(error.contains("has the Raft log of cluster"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn leader_cannot_overwrite_entries_that_a_follower_has_applied() {
    let mut cluster = Cluster::of_three().await;
    let [witness, first, second] = cluster.roles().await;
    let images = [first, second].map(|number| (number, cluster.disks[&number].duplicate()));
    cluster.put("latest").await;
    cluster.isolate(witness);
    cluster.run_for(1_000).await;
    cluster.kill(first).await;
    cluster.kill(second).await;
    cluster.disks.extend(images);
    cluster.start(first).await;
    cluster.start(second).await;
    cluster.put("other").await;
    cluster.heal();
    let leader = cluster.server(cluster.leader().await);
    let errors = || leader.replication().into_iter().filter_map(|status| status.error);
    cluster.until("it refuses", || errors().any(|it| it.contains("has committed entries"))).await;
    let kept = keys(&cluster.server(witness));
    assert!(kept.contains_key("latest") && !kept.contains_key("other"));
}

#[tokio::test(start_paused = true)]
async fn late_file_does_not_separate_a_server_that_has_yet_to_receive_the_recovery() {
    let mut cluster = Cluster::of_three().await;
    let all @ [first, second, late] = cluster.roles().await;
    for number in [first, second] {
        cluster.kill(number).await;
        recover(&mut cluster, number, &all).await;
    }
    cluster.put("recovered").await;
    cluster.run_for(1_000).await;
    let leader = cluster.server(cluster.leader().await);
    assert_eq!(leader.offer_recovery(&cluster.server(late).identity().server).await, Ok(true));
    cluster.kill(late).await;
    let restarted = recover(&mut cluster, late, &all).await;
    assert_eq!(restarted.identity().cluster_id, leader.identity().cluster_id);
    cluster.converge().await;
}
