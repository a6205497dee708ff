//! Admission, restarts and forced removal.

use gossip::{Config, ForceLeaveError, Output, PoolState, codec::Message};
use model::member::MemberStatus::{Alive, Failed, Leaving, Left};

use crate::network::{Network, config};

/// Returns the error of a join in each direction, and asserts that neither leaves a trace.
fn rejected(network: &mut Network, config: Config) -> [String; 2] {
    let joiner = network.add(config);
    network.seconds(1);
    network.join(0, joiner);
    network.seconds(40);
    assert_eq!(network.hosts[joiner].pool.stats().members, 1);
    network.hosts[joiner].log.clear();
    network.hosts[joiner].is_running = false;
    assert_eq!(network.outputs().count(), 0);
    [joiner, 0].map(|host| network.hosts[host].errors.pop().expect("an error"))
}

#[test]
fn other_datacenter_is_rejected_on_both_sides() {
    let mut other = config("x", 9, 9);
    other.tags.insert("dc".into(), "dc2".into());
    let errors = rejected(&mut Network::converged(3, 1), other);
    assert_eq!(errors[0], "Member 'x' part of wrong datacenter 'dc2'");
    assert_eq!(errors[1], "Member 'n0' part of wrong datacenter 'dc1'");
}

/// Covers cluster/C-15.
#[test]
fn id_of_a_living_member_is_rejected_on_both_sides() {
    let mut network = Network::converged(3, 1);
    for (name, holder) in [("copy", 1), ("n1", 1), ("copy", 0), ("n0", 0)] {
        for error in rejected(&mut network, config(name, holder, 9)) {
            assert!(error.starts_with("node ID ") && error.ends_with("copied?"), "{error}");
        }
    }
    let [error, _] = rejected(&mut network, config("copy", 2, 9));
    assert!(error.contains("is in use by \"n2\" at 10.0.0.2: "), "{error}");
}

/// Covers cluster/C-16.
#[test]
fn name_of_a_living_member_is_rejected_on_both_sides() {
    let mut network = Network::converged(3, 1);
    for name in ["n1", "N1"] {
        for error in rejected(&mut network, config(name, 9, 9)) {
            assert!(error.starts_with("node name \"n1\" is in use at 10.0.0.1:8301"), "{error}");
        }
    }
}

/// Covers cluster/C-14.
#[test]
fn name_and_id_are_free_once_their_holder_has_failed() {
    // A rebuilt host at a new and at the old address, a renamed host, and a moved host.
    for (name, id, host) in [("n1", 9, 9), ("n1", 9, 1), ("renamed", 1, 9), ("n1", 1, 9)] {
        for delay in [0, 120] {
            let mut network = Network::converged(5, delay);
            network.kill(1);
            network.seconds(delay);
            network.add(config(name, id, host));
            network.wait(2, Network::is_all_alive);
        }
    }
}

#[test]
fn quick_restart_keeps_the_member_alive_even_at_a_new_address() {
    for (id, host, is_contacted) in [(1, 1, false), (9, 1, false), (1, 9, false), (1, 9, true)] {
        let mut network = Network::converged(6, id);
        network.hosts[1].is_running = false;
        let restarted = network.start(config("n1", id, host));
        if is_contacted {
            network.join(0, restarted)
        } else {
            network.join(restarted, 0)
        }
        network.wait(2, Network::is_all_alive);
        network.seconds(90);
        assert!(network.is_all_alive() && !network.has_seen(Failed), "{id} {host} {is_contacted}");
    }
}

#[test]
fn members_that_exchange_their_ids_are_admitted() {
    // The node IDs of n1, n2 and so on, and the member that each of them joins.
    let cases: [&[(u64, usize)]; 4] =
        [&[(2, 0), (1, 0)], &[(2, 2), (1, 1)], &[(2, 2), (1, 0)], &[(2, 0), (3, 0), (1, 0)]];
    for (seed, case) in (0..4).flat_map(|seed| cases.map(|case| (seed, case))) {
        let mut network = Network::converged(case.len() + 1, seed);
        for is_undone in [false, true] {
            let mut started = Vec::new();
            // Restarted members are added after the others.
            let first = network.hosts.len() - 1;
            for (host, (id, target)) in (1..).zip(case) {
                let id = if is_undone { host as u64 } else { *id };
                let target = if *target == 0 { 0 } else { first + target };
                started.push((network.start(config(&format!("n{host}"), id, host)), target));
            }
            started.iter().for_each(|(host, target)| network.join(*host, *target));
            for _ in 0..120 {
                network.seconds(1);
                if network.is_all_alive() {
                    break;
                }
                // An agent repeats a join that was rejected.
                for (host, target) in &started {
                    if network.hosts[*host].errors.pop().is_some() {
                        network.join(*host, *target);
                    }
                }
            }
            assert!(network.is_all_alive(), "{case:?}, seed {seed}, undone: {is_undone}");
        }
    }
}

#[test]
fn member_that_restarts_with_a_copied_id_fails_and_the_holder_does_not() {
    let mut network = Network::converged(3, 1);
    let copy = network.add(config("n1", 2, 1));
    network.seconds(120);
    assert!(network.hosts[copy].errors[0].ends_with("copied?"));
    network.hosts[copy].is_running = false;
    assert!(network.agrees("n1", Some(Failed)) && network.agrees("n2", Some(Alive)));
}

#[test]
fn member_returns_after_leaving() {
    let mut network = Network::converged(4, 1);
    network.call(1, |pool, now| pool.leave(now));
    network.seconds(100);
    network.add(config("n1", 1, 1));
    network.seconds(2);
    assert!(network.is_all_alive());
    network.seconds(100);
    assert!(network.is_all_alive());
}

#[test]
fn minority_claimant_of_a_name_stops() {
    let mut network = Network::converged_with(4, 1, |config| config.resolve_name_conflicts = true);
    let second = network.start(Config { resolve_name_conflicts: true, ..config("n1", 9, 9) });
    // A Consul agent accepts such a join, and the two claimants then hear of each other.
    for (from, to) in [(0, second), (second, 1)] {
        let state = network.hosts[from].pool.local_state(false);
        network.call(to, |pool, now| pool.merge_response(&state, now)).unwrap();
    }
    network.seconds(10);
    let states = [1, second].map(|host| network.hosts[host].pool.state());
    assert_eq!(states, [PoolState::Alive, PoolState::NameLost]);
    network.hosts[second].is_running = false;
    assert!(network.is_all_alive());
}

#[test]
fn addresses_outside_the_allowed_networks_are_kept_out() {
    let mut network = Network::converged_with(3, 1, |config| {
        if &*config.name == "n0" {
            config.allowed_networks = vec![ipnet::IpNet::new_assert(config.address.ip(), 24)];
        }
    });
    let outsider = network.add(config("x", 9, 300));
    network.seconds(1);
    assert!(network.hosts[outsider].errors[0].starts_with("10.0.1.44 is outside"));
    network.join(outsider, 1);
    network.seconds(60);
    assert!(network.hosts[1].pool.member("x").is_some());
    assert!(network.hosts[0].pool.member("x").is_none());
}

/// Covers cluster/C-18.
#[test]
fn force_leave_refuses_living_and_unknown_members() {
    let mut network = Network::converged(3, 1);
    let mut force = |name| network.call(0, |pool, now| pool.force_leave(name, false, now));
    assert_eq!(
        force("n2").unwrap_err().to_string(),
        "\"n2\" is alive at 10.0.0.2: run \"consul leave\" there, or stop it first"
    );
    assert_eq!(force("x"), Err(ForceLeaveError::Unknown("x".into())));
    network.kill(2);
    assert!(!network.has_seen(Leaving));
    network.call(0, |pool, now| pool.force_leave("n2", false, now)).unwrap();
    network.wait(2, |network| network.agrees("n2", Some(Left)));
    network.seconds(200);
    network.call(1, |pool, now| pool.force_leave("n2", true, now)).unwrap();
    network.wait(2, |network| network.agrees("n2", None));
}

#[test]
fn later_member_reports_the_forced_leave_of_one_that_it_never_knew() {
    for prune in [false, true] {
        let mut network = Network::converged(3, 1);
        network.kill(2);
        network.seconds(60);
        let later = network.add(config("later", 99, 3));
        network.seconds(5);
        let left = |network: &Network| network.hosts[later].pool.unknown_left(network.now);
        assert!(left(&network).is_empty());
        network.call(0, |pool, now| pool.force_leave("n2", prune, now)).unwrap();
        network.wait(5, |network| left(network) == [model::Str::from("n2")]);
        assert!(network.outputs().any(|output| matches!(output, Output::UnknownLeft)));
        network.seconds(301);
        assert!(left(&network).is_empty());
    }
}

#[test]
fn living_member_refutes_a_forced_leave() {
    for prune in [false, true] {
        let mut network = Network::converged(3, 1);
        network.call(0, |pool, now| pool.force_leave_unresponsive("n2", prune, now));
        network.seconds(5);
        assert!(network.has_seen(Leaving) && network.is_all_alive(), "prune: {prune}");
    }
}

/// Covers cluster/C-19.
#[test]
fn pruned_member_is_not_revived_by_stale_state_but_can_return() {
    let mut network = Network::converged(5, 1);
    let stale = network.hosts[4].pool.local_state(false);
    network.kill(1);
    network.call(0, |pool, now| pool.force_leave("n1", true, now)).unwrap();
    network.wait(2, |network| network.agrees("n1", None));
    network.hosts.iter_mut().for_each(|host| host.log.clear());
    for delay in [1, 600] {
        network.seconds(delay);
        network.call(0, |pool, now| pool.merge_response(&stale, now)).unwrap();
        let alive = Message::Alive(stale.nodes[1].0.clone()).encode();
        network.send(4, config("n2", 2, 2).address, alive);
    }
    network.seconds(5);
    assert!(!network.outputs().any(|output| matches!(output, Output::Member(_))));
    network.add(config("n1", 1, 1));
    network.wait(2, |network| network.agrees("n1", Some(Alive)));
}

#[test]
fn member_removed_during_a_partition_returns_as_alive() {
    for prune in [false, true] {
        let mut network = Network::converged(4, 1);
        network.hosts[3].partition = 1;
        network.seconds(120);
        network.call(0, |pool, now| pool.force_leave("n3", prune, now)).unwrap();
        network.seconds(60);
        network.hosts[3].partition = 0;
        network.seconds(120);
        assert!(network.is_all_alive(), "prune: {prune}");
    }
}

#[test]
fn excluded_member_counts_as_left_and_cannot_return() {
    let mut network = Network::converged(4, 1);
    network.kill(2);
    let hosts = [2, 3].map(|host| {
        let config = network.hosts[host].pool.config();
        ((&config.name).into(), config.tags["id"].clone())
    });
    for host in [0, 1] {
        network.call(host, |pool, now| pool.exclude(hosts.to_vec(), now));
    }
    // n3 keeps running, and refutes its leave.
    network.seconds(60);
    network.join(3, 0);
    network.seconds(5);
    let error = network.hosts[3].errors.pop().expect("an error");
    assert!(error.contains("'n3' was removed from the cluster"), "{error}");
    network.hosts[3].is_running = false;
    assert!(network.agrees("n2", Some(Left)) && network.agrees("n3", Some(Left)));

    // The name is free for a host with another node ID.
    network.add(config("n3", 9, 9));
    network.wait(40, |network| network.agrees("n3", Some(Alive)));
}
