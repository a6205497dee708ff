//! Comparing the servers' state, quarantine and repair.

use std::{collections::BTreeSet, fs, time::Duration};

use model::comparison::{Comparison, ComparisonStatus};
use state::query::KvList;

use super::cluster::{Cluster, keys, put, put_command};
use crate::{Channel, rt};

async fn compare(cluster: &Cluster) -> Comparison {
    cluster.server(cluster.leader().await).comparisons().compare().await.unwrap()
}

async fn plant(cluster: &Cluster, number: usize) {
    let command = put_command(&format!("planted-{number}"), 1);
    cluster.server(number).comparisons().plant_difference(command).await.unwrap();
}

fn differing(comparison: &Comparison) -> Vec<String> {
    comparison.differing().map(|it| format!("{} {}", it.name, it.tables.join(","))).collect()
}

/// Slows the transfer of a snapshot, so that a test can observe the quarantine.
fn delay_snapshots(cluster: &Cluster, seconds: u64) {
    cluster.network.lock().delays.insert(Channel::Snapshot, Duration::from_secs(seconds));
}

async fn wait_for_repair(cluster: &Cluster, number: usize) {
    cluster.until("it is repaired", || !cluster.server(number).is_quarantined()).await;
    cluster.converge().await;
    assert_eq!(compare(cluster).await.status, ComparisonStatus::Equal);
}

#[tokio::test(start_paused = true)]
async fn follower_that_differs_is_named_and_repaired_under_writes() {
    let cluster = Cluster::of_three().await;
    let [leader, follower, _] = cluster.roles().await;
    assert_eq!(compare(&cluster).await.status, ComparisonStatus::Equal);
    plant(&cluster, follower).await;
    delay_snapshots(&cluster, 2);
    assert_eq!(differing(&compare(&cluster).await), [format!("s{follower} kv")]);
    assert!(cluster.server(follower).is_quarantined());
    cluster.put("heard").await;
    cluster.run_for(200).await;
    let records = cluster.server(leader).comparisons().quarantined_servers().await;
    assert_eq!(Vec::from_iter(records.keys()), [&format!("s{follower}")]);
    let target = Some(cluster.raft_id(follower));
    let refused = cluster.server(leader).transfer_leadership(target).await.unwrap_err();
    assert!(refused.to_string().contains("differs"), "{refused}");
    let mut written = 0;
    while cluster.server(follower).is_quarantined() {
        written += 1;
        put(&cluster.server(leader), &format!("key-{written}"), 1).await.unwrap();
        assert!(written < 5_000);
    }
    wait_for_repair(&cluster, follower).await;
    assert_eq!(keys(&cluster.server(follower)).len(), written + 2);
    let divergence = cluster.server(follower).comparisons().state().divergence.unwrap();
    assert!(divergence.is_repaired && divergence.tables == ["kv".into()], "{divergence:?}");
}

#[tokio::test(start_paused = true)]
async fn leader_that_differs_gives_up_leadership() {
    let cluster = Cluster::of_three().await;
    let [leader, ..] = cluster.roles().await;
    plant(&cluster, leader).await;
    delay_snapshots(&cluster, 5);
    assert_eq!(differing(&compare(&cluster).await), [format!("s{leader} kv")]);
    assert!(!cluster.server(leader).has_lease());
    cluster.until("another leads", || cluster.lease_holder().is_some_and(|it| it != leader)).await;
    assert!(cluster.server(leader).is_quarantined());
    wait_for_repair(&cluster, leader).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_differences_are_only_reported() {
    let cluster = Cluster::of_three().await;
    plant(&cluster, 0).await;
    plant(&cluster, 1).await;
    let comparison = compare(&cluster).await;
    assert_eq!((comparison.has_majority, differing(&comparison).len()), (false, 3));
    for (_, server) in cluster.running() {
        assert!(!server.is_quarantined());
        assert_eq!(server.comparisons().state().last.as_ref(), Some(&comparison));
    }
    let [leader, follower, _] = cluster.roles().await;
    cluster.server(leader).remove_server(cluster.raft_id(follower)).await.unwrap();
    let is_dropped = || cluster.server(leader).comparisons().state().last.is_none();
    cluster.until("the result that names a removed server is dropped", is_dropped).await;
}

#[tokio::test(start_paused = true)]
async fn stopped_server_and_old_apply_version_make_the_result_incomplete() {
    let cluster = Cluster::of_three().await;
    let [leader, follower, _] = cluster.roles().await;
    let age = || cluster.server(leader).comparisons().complete_age().unwrap().as_secs();
    cluster.run_for(3_000).await;
    compare(&cluster).await;
    assert_eq!(age(), 0);
    cluster.kill(follower).await;
    cluster.run_for(3_000).await;
    assert_eq!(compare(&cluster).await.status, ComparisonStatus::Incomplete);
    assert_eq!(age(), 3);
    drop(cluster);
    let mut cluster = Cluster::new(1);
    cluster.configure = |number, options| options.apply_version = 9 - u32::from(number == 2);
    let comparison = compare(&cluster.bootstrap(3).await).await;
    assert_eq!((comparison.status, comparison.index), (ComparisonStatus::Incomplete, 0));
}

#[tokio::test(start_paused = true)]
async fn schedule_finds_a_difference_and_then_raises_every_index() {
    let cluster = Cluster::of_three().await;
    let [leader, follower, _] = cluster.roles().await;
    let index_of_key = || {
        let all = KvList { tenancy: model::Tenancy::default(), prefix: "".into() };
        cluster.server(leader).store().query_tracked(&all).1
    };
    let before = index_of_key();
    plant(&cluster, follower).await;
    rt::sleep(Duration::from_secs(65)).await;
    let state = cluster.server(follower).comparisons().state();
    assert!(state.divergence.unwrap().is_repaired);
    assert_eq!((state.last.unwrap().status, index_of_key()), (ComparisonStatus::Different, before));
    rt::sleep(Duration::from_secs(10)).await;
    let last = cluster.server(follower).comparisons().state().last.unwrap();
    assert_eq!((last.status, index_of_key()), (ComparisonStatus::Equal, last.index));
}

#[tokio::test(start_paused = true)]
async fn server_with_the_longest_log_passes_it_on_and_is_then_repaired() {
    let cluster = Cluster::of_three().await;
    let [leader, follower, other] = cluster.roles().await;
    plant(&cluster, follower).await;
    delay_snapshots(&cluster, 5);
    compare(&cluster).await;
    cluster.network.lock().cuts.insert((leader, other));
    put(&cluster.server(leader), "last", 1).await.unwrap();
    cluster.kill(leader).await;
    cluster.until("the other one leads", || cluster.lease_holder() == Some(other)).await;
    assert!(cluster.server(follower).is_quarantined());
    cluster.until("it is repaired", || !cluster.server(follower).is_quarantined()).await;
    cluster.converge().await;
    assert_eq!(Vec::from_iter(keys(&cluster.server(other)).into_keys()), ["bootstrapped", "last"]);
}

#[tokio::test(start_paused = true)]
async fn quarantine_and_repair_survive_a_restart() {
    let mut cluster = Cluster::new(1);
    cluster.uses_files = true;
    let mut cluster = cluster.bootstrap(3).await;
    let [_, follower, _] = cluster.roles().await;
    let directory = cluster.data_dir(follower).join("raft");
    plant(&cluster, follower).await;
    delay_snapshots(&cluster, 5);
    compare(&cluster).await;
    for is_record_damaged in [false, true] {
        cluster.kill(follower).await;
        if is_record_damaged {
            fs::write(directory.join("snapshot-diverged.json"), "{").unwrap();
        }
        assert!(cluster.start(follower).await.is_quarantined());
    }
    wait_for_repair(&cluster, follower).await;
    let has_planted = |path: &std::path::Path| {
        fs::read(path).unwrap().windows(7).any(|window| window == b"planted")
    };
    let files = fs::read_dir(&directory).unwrap().map(|file| file.unwrap().path());
    // The damaged record no longer names the first copy, which must not be replaced.
    let copies = ["snapshot-diverged", "snapshot-diverged-2"].map(|name| directory.join(name));
    assert_eq!(BTreeSet::from_iter(files.filter(|path| has_planted(path))), copies.clone().into());
    cluster.kill(follower).await;
    let server = cluster.start(follower).await;
    assert!(!server.is_quarantined() && server.comparisons().state().divergence.is_some());
    fs::remove_file(&copies[1]).unwrap();
    assert_eq!(server.comparisons().state().divergence, None);
    assert_eq!(server.comparisons().state().saved_states, [copies[0].display().to_string()]);
}

#[tokio::test(start_paused = true)]
async fn restarted_server_is_compared_at_once() {
    let mut cluster = Cluster::with_files().bootstrap(3).await;
    let [_, follower, _] = cluster.roles().await;
    compare(&cluster).await;
    plant(&cluster, follower).await;
    cluster.kill(follower).await;
    let server = cluster.start(follower).await;
    cluster.run_for(3_000).await;
    assert!(server.comparisons().state().divergence.unwrap().is_repaired);
}

#[tokio::test(start_paused = true)]
async fn copy_of_a_differing_leader_outvotes_nobody_also_after_a_restart() {
    let mut cluster = Cluster::with_files().bootstrap(3).await;
    let [leader, right, copy] = cluster.roles().await;
    cluster.kill(copy).await;
    plant(&cluster, leader).await;
    cluster.purge_log().await;
    for _ in 0..2 {
        let server = cluster.start(copy).await;
        cluster.run_for(3_000).await;
        assert_eq!(keys(&server), keys(&cluster.server(leader)));
        assert!(!compare(&cluster).await.has_majority);
        cluster.kill(copy).await;
    }
    let state = cluster.server(right).comparisons().state();
    assert!(state.divergence.is_none() && state.saved_states[0].ends_with("snapshot-disputed"));
}

#[tokio::test(start_paused = true)]
async fn repair_waits_until_it_can_save_the_state() {
    let cluster = Cluster::with_files().bootstrap(3).await;
    let [_, follower, _] = cluster.roles().await;
    for round in 0..4 {
        plant(&cluster, follower).await;
        compare(&cluster).await;
        cluster.run_for(2_000).await;
        assert_eq!(cluster.server(follower).is_quarantined(), round == 3);
    }
    let state = cluster.server(follower).comparisons().state();
    assert!(state.divergence.unwrap().error.unwrap().contains("which is the limit"));
    fs::remove_file(&state.saved_states[0]).unwrap();
    wait_for_repair(&cluster, follower).await;
}
