//! Tests of elections, the lease and reads in a cluster.

use std::time::Duration;

use super::cluster::{Cluster, keys, put};
use crate::{Channel, NotReady, ProposeError, ReadMode, rt};

#[tokio::test(start_paused = true)]
async fn failover_takes_one_election_timeout_and_loses_no_write() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(seed);
        let multiplier = if seed % 2 == 0 { 1 } else { 5 };
        if multiplier == 5 {
            cluster.configure = |_, options| options.raft_multiplier = 5;
        }
        let mut cluster = cluster.bootstrap(3).await;
        let old = cluster.leader().await;
        cluster.put("before").await;
        cluster.kill(old).await;
        let killed_at = rt::now();
        cluster.put("after").await;
        // Virtual time, so the bounds do not depend on the machine.
        let took = (rt::now() - killed_at).as_millis() / multiplier;
        assert!((550..900).contains(&took), "seed {seed}: {took} ms per multiplier");
        let restarted = cluster.start(old).await;
        cluster.converge().await;
        assert!(keys(&restarted).contains_key("before"));
    }
}

#[tokio::test(start_paused = true)]
async fn lost_heartbeats_cause_no_election() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let server = cluster.server(leader);
    let term = server.leadership().borrow().term;
    // One heartbeat to each follower never gets a response.
    cluster.isolate(leader);
    rt::sleep(Duration::from_millis(100)).await;
    cluster.heal();
    rt::sleep(Duration::from_secs(2)).await;
    assert!(server.has_lease());
    assert_eq!(server.leadership().borrow().term, term);
}

#[tokio::test(start_paused = true)]
async fn isolated_leader_stops_serving_and_its_write_is_bounded() {
    let cluster = Cluster::of_three().await;
    let old = cluster.leader().await;
    let server = cluster.server(old);
    cluster.isolate(old);
    assert!(server.has_lease());
    let (read, written) =
        tokio::join!(server.read_index(ReadMode::Quorum), put(&server, "lost", 1));
    assert_eq!(read, Err(NotReady::NoLeader));
    assert!(matches!(written, Err(ProposeError::NoLeader)), "{written:?}");
    cluster.put("new").await;
    assert_eq!(server.read_index(ReadMode::Lease).await, Err(NotReady::NoLeader));
    assert!(!server.leadership().borrow().is_leader && server.leader().is_none());
    assert!(server.last_contact() > Duration::from_millis(300));
    cluster.heal();
    cluster.converge().await;
    assert!(!keys(&server).contains_key("lost"));
}

/// Covers cluster/C-2.
#[tokio::test(start_paused = true)]
async fn system_suspend_ends_the_lease() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.server(cluster.leader().await);
    cluster.simulation.suspend(Duration::from_millis(400));
    assert!(!leader.has_lease());
    assert_eq!(leader.read_index(ReadMode::Lease).await.ok(), None);
    cluster.until("a quorum renews the lease", || leader.has_lease()).await;
}

#[tokio::test(start_paused = true)]
async fn lease_follows_the_shortest_promise() {
    let mut cluster = Cluster::new(1);
    cluster.configure =
        |number, options| options.raft_multiplier = if number == 0 { 10 } else { 1 };
    let cluster = cluster.bootstrap(3).await;
    let leader = cluster.server(cluster.leader().await);
    leader.transfer_leadership(Some(cluster.raft_id(0))).await.unwrap();
    assert_eq!(cluster.leader().await, 0);
    cluster.isolate(0);
    cluster.until("another server leads", || cluster.lease_holder() > Some(0)).await;
}

#[tokio::test(start_paused = true)]
async fn restarted_follower_honors_the_lease_that_it_granted() {
    let mut cluster = Cluster::of_three().await;
    let [leader, restarted, other] = cluster.roles().await;
    cluster.network.lock().cuts.insert((leader, other));
    cluster.run_for(2_000).await;
    cluster.isolate(leader);
    cluster.kill(restarted).await;
    cluster.start(restarted).await;
    cluster.server(other).inner.raft.trigger().elect(false).await.unwrap();
    cluster
        .until("another server leads", || cluster.lease_holder().is_some_and(|new| new != leader))
        .await;
}

/// Covers cluster/C-1.
#[tokio::test(start_paused = true)]
async fn returning_follower_does_not_disturb_the_leader() {
    let cluster = Cluster::of_three().await;
    let [leader, cut_off, _] = cluster.roles().await;
    let term = cluster.server(leader).stats().term;
    cluster.network.lock().cuts.insert((leader, cut_off));
    cluster.run_for(10_000).await;
    let follower = cluster.server(cut_off);
    assert!(follower.leader().is_none() && follower.last_contact() >= Duration::from_secs(10));
    cluster.heal();
    cluster.until("it follows again", || follower.has_leader()).await;
    assert_eq!((cluster.lease_holder(), follower.stats().term), (Some(leader), term));
}

#[tokio::test(start_paused = true)]
async fn leader_without_quorum_lets_the_follower_that_it_reaches_vote() {
    let cluster = Cluster::new(1).bootstrap(5).await;
    let old = cluster.leader().await;
    cluster.kill((old + 1) % 5).await;
    let cuts = [2, 3].map(|step| (old + step) % 5).map(|other| [(old, other), (other, old)]);
    cluster.network.lock().cuts.extend(cuts.into_iter().flatten());
    cluster
        .until("another server leads", || cluster.lease_holder().is_some_and(|new| new != old))
        .await;
}

#[tokio::test(start_paused = true)]
async fn slow_disks_slow_links_and_short_stalls_cause_no_election() {
    let cluster = Cluster::of_three().await;
    let number = cluster.leader().await;
    let leader = cluster.server(number);
    let mut leadership = leader.leadership();
    let before = *leadership.borrow_and_update();
    cluster.disks.values().for_each(|disk| disk.set_commit_delay(Duration::from_millis(1_500)));
    cluster.network.lock().delays.insert(Channel::Replication, Duration::from_millis(900));
    put(&leader, "large", 500_000).await.unwrap();
    assert!(!leadership.has_changed().unwrap(), "the lease is held throughout");
    cluster.network.lock().delays.insert(Channel::Heartbeat, Duration::from_millis(150));
    cluster.run_for(3_000).await;
    cluster.network.lock().delays.clear();
    cluster.run_for(3_000).await;
    tokio::time::advance(Duration::from_millis(500)).await;
    assert!(!leader.has_lease());
    assert_eq!((cluster.leader().await, leader.stats().term), (number, before.term));
}

#[tokio::test(start_paused = true)]
async fn follower_applies_the_read_index_without_waiting_for_a_heartbeat() {
    let cluster = Cluster::of_three().await;
    let [leader, follower, _] = cluster.roles().await.map(|number| cluster.server(number));
    for mode in [ReadMode::Lease, ReadMode::Quorum] {
        let key = format!("{mode:?}");
        put(&leader, &key, 1).await.unwrap();
        let index = leader.read_index(mode).await.unwrap();
        rt::timeout_at(rt::now() + Duration::from_millis(10), follower.wait_applied(index))
            .await
            .unwrap();
        assert!(keys(&follower).contains_key(&key));
    }
    let expected = NotReady::NotLeader { leader: leader.identity().server.address };
    assert_eq!(follower.read_index(ReadMode::Quorum).await, Err(expected));
}

/// Covers cluster/C-9.
#[tokio::test(start_paused = true)]
async fn restarted_follower_is_not_caught_up_until_it_applies_the_commit_index() {
    let mut cluster = Cluster::of_three().await;
    let [leader, number, _] = cluster.roles().await;
    cluster.kill(number).await;
    cluster.put("missed").await;
    cluster.network.lock().delays.insert(Channel::Replication, Duration::from_secs(3));
    let follower = cluster.start(number).await;
    cluster.run_for(2_000).await;
    assert!(follower.has_leader() && !follower.is_caught_up());
    assert!(follower.last_contact() >= Duration::from_secs(2), "heartbeats alone do not count");
    let statuses = cluster.server(leader).replication();
    let status = statuses.iter().find(|status| status.server.raft_id == cluster.raft_id(number));
    assert!(status.unwrap().last_contact > Some(Duration::from_secs(1)));
    cluster.until("it has caught up", || follower.is_caught_up()).await;
    assert!(keys(&follower).contains_key("missed"));
    assert!(follower.last_contact() < Duration::from_millis(200));
}

/// Runs random crashes, one-way partitions and full disks, and returns the final keys.
async fn run_random_faults(seed: u64) -> Vec<(String, u64)> {
    let mut cluster = Cluster::new(seed);
    cluster.configure = |_, options| options.snapshot_after_bytes = 2_000;
    let mut cluster = cluster.bootstrap(3).await;
    let mut acknowledged = Vec::new();
    for step in 0..40 {
        let [number, other] = [0; 2].map(|_| rt::random() as usize % 3);
        match rt::random() % 8 {
            0 | 1 => {
                cluster.kill(number).await;
                cluster.disks[&number].free_space();
                cluster.start(number).await;
            }
            2 => _ = cluster.network.lock().cuts.insert((number, other)),
            3 => cluster.disks[&number].set_full(),
            4 => _ = cluster.server(number).transfer_leadership(None).await,
            _ => {
                cluster.heal();
                cluster.disks.values().for_each(|disk| disk.free_space());
            }
        }
        cluster.run_for(rt::random() % 900).await;
        let Some(leader) = cluster.lease_holder().map(|number| cluster.server(number)) else {
            continue;
        };
        let visible = keys(&leader);
        assert!(
            acknowledged.iter().all(|key| visible.contains_key(key)),
            "seed {seed}: stale read"
        );
        if put(&leader, &step.to_string(), 500).await.is_ok() {
            acknowledged.push(step.to_string());
        }
    }
    cluster.heal();
    cluster.disks.values().for_each(|disk| disk.free_space());
    cluster.run_for(10_000).await;
    cluster.converge().await;
    let stored = keys(&cluster.server(0));
    assert!(
        !acknowledged.is_empty() && acknowledged.iter().all(|key| stored.contains_key(key)),
        "seed {seed}"
    );
    stored.into_iter().collect()
}

#[test]
fn random_faults_lose_no_write_and_a_seed_replays() {
    let run = |seed| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run_random_faults(seed))
    };
    let seeds = std::env::var("RAFT_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    for seed in 1..seeds {
        run(seed);
    }
    assert_eq!(run(0), run(0));
}
