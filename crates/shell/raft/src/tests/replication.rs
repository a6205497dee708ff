//! Tests of snapshot transfer, full disks and retried writes in a cluster.

use std::{fs, time::Duration};

use futures_util::future::try_join_all;

use super::cluster::{Cluster, keys, put, put_command};
use crate::{Channel, Health, ProposeError, rt};

/// Starts three servers, and writes enough for the log to be purged while a follower is down.
/// Returns the follower's number.
async fn outrun_follower(uses_files: bool) -> (Cluster, usize) {
    let mut cluster = Cluster::new(1);
    cluster.uses_files = uses_files;
    cluster.configure = |_, options| options.snapshot_after_bytes = 100_000;
    let cluster = cluster.bootstrap(3).await;
    let [leader, follower, _] = cluster.roles().await;
    cluster.kill(follower).await;
    cluster.run_for(59_000).await;
    cluster.run_for(2_000).await;
    for key in 0..16 {
        put(&cluster.server(leader), &key.to_string(), 300_000).await.unwrap();
    }
    // Raft postpones the purge until the pending attempt to replicate has failed.
    cluster.run_for(1_000).await;
    (cluster, follower)
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_sent_in_chunks_and_again_after_corruption() {
    let (mut cluster, follower) = outrun_follower(true).await;
    cluster.network.lock().corrupt_chunks = 1;
    cluster.start(follower).await;
    cluster.converge().await;
    let traffic = cluster.network.lock().traffic.clone();
    assert!(traffic[&Channel::Snapshot].0 >= 4, "{traffic:?}");
    assert!(traffic.values().all(|(_, largest)| *largest < 1_050_000), "{traffic:?}");
    let files = fs::read_dir(cluster.data_dir(follower).join("raft")).unwrap();
    assert!(files.flatten().all(|file| file.path().extension().is_none_or(|end| end != "tmp")));
    cluster.kill(follower).await;
    cluster.isolate(follower);
    assert_eq!(keys(&cluster.start(follower).await).len(), 17);
}

#[tokio::test(start_paused = true)]
async fn failed_snapshot_install_is_retried() {
    let (mut cluster, number) = outrun_follower(false).await;
    cluster.disks[&number].set_capacity(Some(500_000));
    let follower = cluster.start(number).await;
    let health = follower.health();
    let is_degraded =
        || health.borrow().rejection_reason().is_some_and(|reason| reason.contains("install"));
    cluster.until("the install fails", is_degraded).await;
    cluster.disks[&number].set_capacity(None);
    cluster.converge().await;
    assert_eq!(*follower.health().borrow(), Health::Healthy);
}

#[tokio::test(start_paused = true)]
async fn slow_follower_catches_up_from_the_log() {
    let mut cluster = Cluster::new(1);
    cluster.configure = |_, options| options.snapshot_after_bytes = 100_000;
    let cluster = cluster.bootstrap(3).await;
    let [leader, follower, _] = cluster.roles().await;
    cluster.isolate(follower);
    for _ in 0..5 {
        put(&cluster.server(leader), "key", 150_000).await.unwrap();
        cluster.run_for(5_000).await;
    }
    assert!(cluster.server(leader).counters().snapshots >= 2);
    cluster.heal();
    cluster.converge().await;
    assert!(!cluster.network.lock().traffic.contains_key(&Channel::Snapshot));
}

#[tokio::test(start_paused = true)]
async fn leader_with_full_disk_hands_over_and_recovers_as_follower() {
    let cluster = Cluster::of_three().await;
    let old = cluster.leader().await;
    cluster.disks[&old].set_full();
    let _ = put(&cluster.server(old), "uncertain", 1).await;
    cluster
        .until("another server leads", || cluster.lease_holder().is_some_and(|new| new != old))
        .await;
    cluster.put("after").await;
    cluster.run_for(3_000).await;
    let leader = cluster.server(cluster.leader().await);
    assert_eq!(cluster.server(old).leader(), Some(leader.identity().server));
    let errors: Vec<_> =
        leader.replication().into_iter().filter_map(|status| status.error).collect();
    assert!(matches!(&*errors, [error] if error.contains("free disk space")), "{errors:?}");
    cluster.disks[&old].free_space();
    cluster.converge().await;
    cluster
        .until("the error is cleared", || {
            leader.replication().iter().all(|status| status.error.is_none())
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn write_is_bounded_when_a_quorum_responds_but_does_not_sync() {
    let cluster = Cluster::of_three().await;
    let [leader, followers @ ..] = cluster.roles().await;
    followers
        .iter()
        .for_each(|number| cluster.disks[number].set_commit_delay(Duration::from_secs(600)));
    let error = put(&cluster.server(leader), "key", 1).await.unwrap_err();
    assert!(matches!(error, ProposeError::Unconfirmed { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn rejects_a_command_whose_entry_would_not_decode() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.server(cluster.leader().await);
    let rows = serde_json::json!({
        "scope": {"partition": "default", "peer": ""},
        "node": {"Node": "n"},
        "service": {"Service": "web"},
    });
    let mut rows: model::catalog::Registration = serde_json::from_value(rows).unwrap();
    let reserved = serde_json::json!({"$serde_json::private::RawValue": 1});
    rows.service.as_mut().unwrap().proxy.config.insert("x".to_owned(), reserved);
    let error = leader.propose(rt::request_id(), state::Command::Register(rows)).await.unwrap_err();
    assert!(matches!(error, ProposeError::Unreadable), "{error}");
    put(&leader, "key", 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn retry_is_applied_once_or_reports_an_unknown_outcome() {
    let cluster = Cluster::of_three().await;
    let first = cluster.server(cluster.leader().await);
    let request = rt::request_id();
    let command = put_command("once", 1);
    let known_index = Some(first.store().index());
    first.propose(request, command.clone()).await.unwrap();
    let written_at = keys(&first)["once"];
    first.transfer_leadership(None).await.unwrap();
    let leader = cluster.server(cluster.leader().await);
    let retry = put_command("once", 2);
    leader.propose_retry(request, &retry, known_index, None).await.unwrap();
    for _ in 0..17 {
        try_join_all((0..1_000).map(|_| put(&leader, "other", 1))).await.unwrap();
    }
    let error = leader.propose_retry(request, &retry, known_index, None).await.unwrap_err();
    assert!(matches!(error, ProposeError::ReplyEvicted), "{error}");
    assert_eq!(keys(&leader)["once"], written_at);
    let mut snapshot = Vec::new();
    leader.store().write_snapshot_to(&mut snapshot).unwrap();
    let restored = state::Store::read_snapshot_from(&mut std::io::Cursor::new(snapshot)).unwrap();
    assert!(restored.may_have_evicted(request, written_at - 1));
    leader
        .propose_retry(rt::request_id(), &retry, Some(leader.store().index()), None)
        .await
        .unwrap();
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn schedule_counts_entries_and_keeps_trailing_ones() {
    fn configure(options: &crate::Options, trailing_entries: u64) {
        let trigger = Some((10, Duration::from_millis(50)));
        options
            .snapshot_schedule
            .send_replace(crate::SnapshotSchedule { trigger, trailing_entries });
    }
    for keeps_all in [false, true] {
        let mut cluster = Cluster::new(1);
        cluster.configure =
            if keeps_all { |_, it| configure(it, 100) } else { |_, it| configure(it, 5) };
        let mut cluster = cluster.bootstrap(3).await;
        let [leader, follower, _] = cluster.roles().await;
        cluster.kill(follower).await;
        cluster.run_for(59_000).await;
        cluster.run_for(2_000).await;
        for key in 0..40 {
            put(&cluster.server(leader), &key.to_string(), 1).await.unwrap();
            cluster.run_for(100).await;
        }
        assert_eq!(cluster.server(leader).counters().snapshots, 4);
        cluster.start(follower).await;
        cluster.converge().await;
        assert_eq!(cluster.network.lock().traffic.contains_key(&Channel::Snapshot), !keeps_all);
    }
}
