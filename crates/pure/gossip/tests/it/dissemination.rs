//! Tags, user events and queries.

use std::time::Duration;

use gossip::{ConfigError, EventTooLarge, Output, QueryOptions, QueryResult};

use crate::network::{Network, config};

fn events(network: &Network, host: usize) -> Vec<&str> {
    let outputs = network.hosts[host].log.iter();
    let mut names: Vec<&str> = outputs
        .filter_map(|(_, output)| match output {
            Output::Event(event) => Some(&*event.name),
            _ => None,
        })
        .collect();
    names.sort_unstable();
    names
}

/// Runs a query from host 0, to which each member responds with its index.
fn query(network: &mut Network, options: QueryOptions) -> QueryResult {
    network.call(0, |pool, now| pool.query("q", vec![1], options, now)).unwrap();
    for _ in 0..100 {
        network.run_for(Duration::from_millis(100));
        for host in 0..network.hosts.len() {
            for (_, output) in std::mem::take(&mut network.hosts[host].log) {
                match output {
                    Output::Query(query) => {
                        network
                            .call(host, |pool, _| pool.respond(&query, vec![host as u8]))
                            .unwrap();
                    }
                    Output::QueryFinished(result) => return result,
                    _ => {}
                }
            }
        }
    }
    panic!("the query did not finish");
}

#[test]
fn changed_tags_reach_all_members() {
    let mut network = Network::converged(10, 1);
    let mut tags = network.hosts[3].pool.config().tags.clone();
    tags.insert("role".into(), "consul".into());
    network.call(3, |pool, now| pool.set_tags(tags.clone(), now)).unwrap();
    assert!(!network.is_all_alive());
    network.wait(2, Network::is_all_alive);
    tags.insert("long".into(), "x".repeat(400).into());
    assert_eq!(
        network.call(3, |pool, now| pool.set_tags(tags, now)),
        Err(ConfigError::TagsTooLarge)
    );
}

#[test]
fn events_arrive_once_and_state_exchanges_repair_losses() {
    let mut network = Network::converged(8, 1);
    network.loss_percent = 20;
    network.udp_blocked.insert(7);
    for (host, name) in [(0, "a"), (1, "b"), (0, "c")] {
        network.call(host, |pool, _| pool.user_event(name, &[0xff; 400])).unwrap();
    }
    network.seconds(70);
    (0..8).for_each(|host| assert_eq!(events(&network, host), ["a", "b", "c"]));

    let late = network.add(config("late", 9, 9));
    network.seconds(40);
    network.call(2, |pool, _| pool.user_event("d", &[])).unwrap();
    network.seconds(40);
    assert_eq!(events(&network, late), ["d"]);
    let mut fire = |len| network.call(0, |pool, _| pool.user_event("e", &vec![0; len]));
    assert_eq!(fire(512), Err(EventTooLarge::BeforeEncoding));
    assert_eq!(fire(500), Err(EventTooLarge::AfterEncoding));
}

#[test]
fn relays_deliver_responses_around_a_broken_link() {
    let mut network = Network::converged(5, 1);
    network.cut.insert((0, 4));
    let direct = query(&mut network, QueryOptions { wants_ack: true, relay_factor: 0 });
    assert_eq!((direct.responses.expose()["n4"].clone(), direct.acks.len()), (None, 4));
    let relayed = query(&mut network, QueryOptions { wants_ack: true, relay_factor: 2 });
    let responses: Vec<_> = relayed.responses.expose().values().flatten().flatten().collect();
    assert_eq!((responses, relayed.acks.len()), (vec![&0, &1, &2, &3, &4], 5));
}

#[test]
fn replayed_packets_change_nothing() {
    let mut network = Network::converged(5, 1);
    network.capture = Some(Vec::new());
    network.call(0, |pool, _| pool.user_event("deploy", b"1")).unwrap();
    query(&mut network, QueryOptions::default());
    network.call(1, |pool, now| pool.leave(now));
    network.seconds(5);
    network.hosts[1].is_running = false;
    network.hosts[2].is_running = false;
    network.seconds(30);
    network.add(config("n1", 1, 1));
    network.add(config("n2", 2, 2));
    network.wait(35, Network::is_all_alive);
    network.seconds(5);
    network.kill(3);
    network.seconds(60);

    network.hosts.iter_mut().for_each(|host| host.log.clear());
    for (_, to, payload) in network.capture.take().unwrap() {
        network.send(0, to, payload);
    }
    network.seconds(30);
    let changes: Vec<_> = network.outputs().collect();
    assert!(changes.is_empty(), "{changes:?}");
}
