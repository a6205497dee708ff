//! Failure detection under loss, partitions and pauses.

use std::time::Duration;

use gossip::{Notice, Output, PoolState};
use model::member::MemberStatus::{Failed, Left};

use crate::network::{Network, config};

#[test]
fn lone_member_has_no_timer_and_idle_pool_only_probes() {
    let mut lone = Network::new(1);
    lone.start(config("n0", 0, 0));
    assert_eq!(lone.hosts[0].pool.next_deadline(), None);

    let mut network = Network::converged(5, 1);
    let before = network.traffic.packets;
    network.seconds(100);
    // One ping and one ack per member and second.
    assert!((network.traffic.packets - before).abs_diff(1_000) <= 10);
    assert_eq!(network.outputs().count(), 0);
}

#[test]
fn killed_member_fails_after_the_suspicion_timeout() {
    for (size, seed) in [(2, 1), (3, 2), (5, 3), (9, 4), (20, 5)] {
        let mut network = Network::converged(size, seed);
        network.hosts[1].is_running = false;
        network.seconds(4);
        assert!(!network.has_seen(Failed), "{size} members");
        network.wait(14, |network| network.agrees("n1", Some(Failed)));
        assert!(network.is_all_alive());
    }
}

#[test]
fn heavy_packet_loss_fails_no_member() {
    let mut network = Network::converged(12, 7);
    network.loss_percent = 30;
    network.seconds(200);
    assert!(!network.has_seen(Failed));
}

#[test]
fn indirect_probes_bridge_a_broken_link() {
    let mut network = Network::converged(4, 1);
    network.cut.insert((0, 1));
    network.seconds(60);
    assert!(!network.has_suspicion());
}

#[test]
fn tcp_fallback_keeps_a_member_without_udp() {
    let mut network = Network::converged(3, 1);
    network.udp_blocked.insert(2);
    network.seconds(60);
    assert!(!network.has_suspicion());
    let expected = Notice::UdpBlocked { name: "n2".into() };
    assert!(network.outputs().any(|output| matches!(output, Output::Notice(n) if *n == expected)));
}

#[test]
fn short_pause_is_refuted_and_long_pause_is_recovered() {
    for seed in 0..5 {
        let mut network = Network::converged(5, seed);
        let start = network.now;
        // The same seed repeats the run, so this pause ends just after the first suspicion.
        let mut rehearsal = Network::converged(5, seed);
        rehearsal.hosts[2].is_running = false;
        rehearsal.wait(9, Network::has_suspicion);
        network.hosts[2].paused_until = rehearsal.now + Duration::from_secs(1);
        network.run_for(rehearsal.now - start + Duration::from_secs(30));
        assert!(network.has_suspicion() && !network.has_seen(Failed), "seed {seed}");

        network.hosts[2].paused_until = network.now + Duration::from_secs(100);
        network.seconds(99);
        assert_eq!(network.hosts[0].pool.member("n2").unwrap().status, Failed);
        network.wait(10, Network::is_all_alive);
        let blames =
            |(_, output): &(_, Output)| matches!(output, Output::Member(m) if m.status == Failed);
        assert!(!network.hosts[2].log.iter().any(blames), "the paused member blamed another");
    }
}

#[test]
fn isolated_member_slows_its_probes_and_recovers() {
    let mut network = Network::converged(8, 1);
    network.hosts[3].partition = 1;
    network.wait(20, |network| network.hosts[3].pool.stats().health_score == 7);
    network.hosts[3].partition = 0;
    network.wait(90, |n| n.is_all_alive() && n.hosts[3].pool.stats().health_score == 0);
}

#[test]
fn long_partition_heals_by_reconnecting() {
    for seed in 0..4 {
        let mut network = Network::converged(8, seed);
        (0..3).for_each(|host| network.hosts[host].partition = 1);
        network.seconds(300);
        assert_eq!([0, 7].map(|host| network.hosts[host].pool.stats().failed), [5, 3]);
        (0..3).for_each(|host| network.hosts[host].partition = 0);
        network.wait(65, Network::is_all_alive);
    }
}

#[test]
fn leaving_member_is_left_and_never_failed() {
    let mut network = Network::converged(6, 1);
    network.loss_percent = 10;
    network.call(4, |pool, now| pool.leave(now));
    network.wait(4, |network| network.hosts[4].pool.state() == PoolState::Left);
    network.seconds(60);
    assert!(network.agrees("n4", Some(Left)) && !network.has_seen(Failed));
    assert_eq!(network.hosts[4].pool.next_deadline(), None);
}

#[test]
fn departed_members_are_reaped_after_their_own_timeouts() {
    let mut network = Network::converged_with(5, 1, |config| {
        config.reconnect_timeout = Duration::from_secs(300);
        config.tombstone_timeout = Duration::from_secs(150);
        if &*config.name == "n1" {
            config.tags.insert("rc_tm".into(), "1m0s".into());
        }
    });
    network.call(3, |pool, now| pool.leave(now));
    network.seconds(5);
    [1, 2, 3].into_iter().for_each(|host| network.hosts[host].is_running = false);
    let statuses = [120, 80, 180].map(|seconds| {
        network.seconds(seconds);
        ["n1", "n2", "n3"].map(|name| network.hosts[0].pool.member(name).map(|m| m.status))
    });
    assert_eq!(statuses, [[None, Some(Failed), Some(Left)], [None, Some(Failed), None], [None; 3]]);
}

#[test]
fn coordinates_estimate_round_trip_times() {
    let mut network = Network::converged(6, 1);
    network.latency = |a, b| Duration::from_millis(5) * a.abs_diff(b) as u32;
    network.seconds(400);
    let coordinate = |host: usize| network.hosts[host].pool.coordinate().unwrap();
    for (host, expected) in [(1, 0.010), (3, 0.030), (5, 0.050)] {
        let estimate = coordinate(0).distance_to(coordinate(host));
        assert!((estimate - expected).abs() < 0.003, "{estimate} for {expected}");
    }
}
