//! Tests of each condition for a complete snapshot. Of five servers, 0 coordinates and 4 leads.

use super::*;

fn address(server: u16) -> SocketAddr {
    ([10, 0, 0, 1], server).into()
}

/// Describes a cluster whose first `standbys` servers have been replaced. The leader comes first.
fn cluster(standbys: u16, has_leader: bool) -> Observation {
    let consul = (standbys..5).rev().map(|server| ConsulServer {
        address: address(server),
        connection: 1,
        is_leader: has_leader && server == 4,
        term: 7,
        peers: (0..5).map(address).collect(),
    });
    let standbys = (0..standbys).map(|server| Voter { address: address(server), raft_id: 1 });
    Observation { is_prepared: true, standbys: standbys.collect(), consul: consul.collect() }
}

fn copy(imported: Option<u64>) -> Action {
    Action::Copy { source: address(4), imported }
}

/// Returns a machine that has just had its consistent read.
fn after_read() -> Cutover {
    let mut machine = Cutover::new(address(0));
    assert_eq!(machine.observe(cluster(1, true)), Action::ConfirmLeader(address(4)));
    machine.handle(Event::LeaderConfirmed);
    machine
}

/// Returns a machine whose two snapshots had the indexes 10 and `index`.
fn after_copies(index: u64) -> Cutover {
    let mut machine = after_read();
    assert_eq!(machine.observe(cluster(2, true)), Action::Wait);
    assert_eq!(machine.observe(cluster(3, true)), copy(None));
    machine.handle(Event::Copied { index: 10 });
    assert_eq!(machine.observe(cluster(3, true)), Action::Wait);
    assert_eq!(machine.observe(cluster(3, false)), copy(Some(10)));
    machine.handle(Event::Copied { index });
    machine
}

#[test]
fn commits_only_once_the_index_has_stopped_rising() {
    let commit = Action::Commit { source: address(4), voters: cluster(3, false).standbys };
    assert_eq!(after_copies(10).observe(cluster(3, false)), commit);
    assert_eq!(after_copies(11).observe(cluster(3, false)), copy(Some(11)));
}

#[test]
fn stops_if_the_source_may_lack_a_write() {
    let check = |cause: &str, change: fn(&mut Vec<ConsulServer>)| {
        let mut machine = after_copies(10);
        let mut observation = cluster(3, false);
        change(&mut observation.consul);
        assert_eq!(machine.observe(observation), Action::Wait, "{cause}");
        assert!(machine.problem().unwrap().contains(cause), "{machine:?}");
    };
    check("does not respond", |consul| drop(consul.remove(0)));
    check("restarted", |consul| consul[0].connection = 2);
    check("election", |consul| consul[1].term = 8);
    check("election", |consul| consul[1].is_leader = true);
    check("configuration", |consul| consul[0].peers.retain(|peer| *peer != address(2)));
    check("too few", |consul| consul.truncate(1));
}

#[test]
fn copies_again_after_a_standby_has_restarted() {
    let mut observation = cluster(3, false);
    observation.standbys.pop_last();
    observation.standbys.insert(Voter { address: address(2), raft_id: 2 });
    assert_eq!(after_copies(10).observe(observation), copy(None));
}

#[test]
fn standby_outside_the_configuration_is_no_part_of_a_majority() {
    let mut observation = cluster(2, true);
    observation.standbys.insert(Voter { address: address(9), raft_id: 1 });
    assert_eq!(after_read().observe(observation), Action::Wait);
}

#[test]
fn read_confirms_no_server_that_has_stopped_leading() {
    assert_eq!(after_read().observe(cluster(3, false)), Action::Wait);
    assert_eq!(after_read().observe(cluster(3, true)), copy(None));
}

#[test]
fn waits_for_a_token() {
    let observation = Observation { is_prepared: false, ..cluster(3, true) };
    assert_eq!(after_read().observe(observation), Action::Wait);
}
