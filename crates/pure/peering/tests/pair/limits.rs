//! Tests of timing limits on a virtual clock. A silent peering is reported as FAILING after 45 s
//! and times out after 120 s. The backlog that can delay a heartbeat is bounded.

use std::sync::Arc;

use model::PeeringState::{Active, Failing};
use model::catalog::Registration;
use model::{Node, NodeService, PeeringState, Scope};
use serde_json::json;
use state::Command;
use wire::peerstream::replication_message::Abilities;

use crate::quotas::WITHOUT_QUOTAS;
use crate::side::parse_command;
use crate::simulation::Simulation;

const ACTIVE_WINDOW_MS: u64 = 45_000;
const RECEIVE_TIMEOUT_MS: u64 = 120_000;

/// Returns two idle clusters with an established stream.
fn peered_simulation() -> Simulation {
    peered_with(None)
}

fn peered_with(abilities: Option<Abilities>) -> Simulation {
    let mut sim = Simulation::new(1);
    sim.abilities = abilities;
    sim.run_until_quiet(60_000).expect("a stream");
    sim.run_until(40_000);
    sim
}

fn reported_states(sim: &Simulation) -> [Option<PeeringState>; 2] {
    [sim.reported_state(0), sim.reported_state(1)]
}

fn last_frame_time(sim: &Simulation, side: usize) -> u64 {
    let process = sim.sides[side].process.as_ref().expect("runs");
    let stream = process.streams.values().next().expect("a stream");
    stream.record.link.as_ref().and_then(|link| link.last_frame).expect("heard")
}

#[test]
fn silent_peering_fails_after_45_s_and_redials_after_120_s() {
    let mut sim = peered_simulation();
    assert_eq!(reported_states(&sim), [Some(Active); 2]);
    let (first, last) = {
        let last_frame_time = [last_frame_time(&sim, 0), last_frame_time(&sim, 1)];
        (last_frame_time[0].min(last_frame_time[1]), last_frame_time[0].max(last_frame_time[1]))
    };
    let dials = sim.dialed_at.len();
    sim.partition(0);
    sim.partition(1);
    sim.run_until(first + ACTIVE_WINDOW_MS);
    assert_eq!(reported_states(&sim), [Some(Active); 2]);
    sim.run_until(last + ACTIVE_WINDOW_MS + 1);
    assert_eq!(reported_states(&sim), [Some(Failing); 2]);

    sim.run_until(first + RECEIVE_TIMEOUT_MS - 1);
    assert_eq!((sim.ended_streams.len(), sim.dialed_at.len()), (0, dials));
    sim.run_until(last + RECEIVE_TIMEOUT_MS);
    assert_eq!(sim.ended_streams.len(), 2, "{:?}", sim.ended_streams);
    assert!(sim.ended_streams.iter().all(|(_, _, text)| text.contains("heartbeat timeout")));
    // The first backoff delay is 2 s.
    sim.run_until(last + RECEIVE_TIMEOUT_MS + 2_000);
    assert_eq!(sim.dialed_at.len(), dials + 1);
    assert_eq!(reported_states(&sim), [Some(Failing); 2]);

    sim.heal_network();
    sim.run_until_quiet(120_000).expect("a new stream");
    assert_eq!(reported_states(&sim), [Some(Active); 2]);
    assert_eq!(sim.check_invariants(), Ok(()));
}

/// In a one-way network partition, the side that still receives frames stays active until the other
/// side times out.
#[test]
fn one_way_partition_fails_on_receiving_side() {
    for receiver in [0, 1] {
        let mut sim = peered_simulation();
        let last = last_frame_time(&sim, receiver);
        sim.partition(receiver);
        sim.run_until(last + ACTIVE_WINDOW_MS + 1);
        assert_eq!(sim.reported_state(receiver), Some(Failing));
        assert_eq!(sim.reported_state(1 - receiver), Some(Active));
        sim.run_until(last + RECEIVE_TIMEOUT_MS - 1);
        assert_eq!(sim.ended_streams, []);
        sim.run_until(last + RECEIVE_TIMEOUT_MS + 1_000);
        assert_eq!(sim.ended_streams.len(), 2, "{:?}", sim.ended_streams);
        assert_eq!(
            (sim.ended_streams[0].0, sim.ended_streams[0].1),
            (last + RECEIVE_TIMEOUT_MS, receiver)
        );
        sim.heal_network();
        sim.run_until_quiet(120_000).expect("a new stream");
        assert_eq!(reported_states(&sim), [Some(Active); 2]);
    }
}

/// After a stall, the peering becomes active again as soon as the delayed frames arrive, without a
/// new dial.
#[test]
fn recovers_from_one_minute_stall_without_redial() {
    let mut sim = peered_simulation();
    let (last, dials) =
        (last_frame_time(&sim, 0).max(last_frame_time(&sim, 1)), sim.dialed_at.len());
    let until = last + 60_000;
    sim.stall(0, until);
    sim.stall(1, until);
    sim.run_until(until - 1);
    assert_eq!(reported_states(&sim), [Some(Failing); 2]);
    sim.run_until(until + 1_000);
    assert_eq!(reported_states(&sim), [Some(Active); 2]);
    assert_eq!((sim.ended_streams.len(), sim.dialed_at.len()), (0, dials));
}

fn service(number: u64, bytes: usize) -> Command {
    let mut service = NodeService::new("only".into(), format!("service-{number:03}").into());
    service.tags = ["x".repeat(bytes).into()].into();
    let node =
        json!({"Node": format!("node-{number}"), "Address": "10.0.0.1", "Datacenter": "east"});
    let node: Node = serde_json::from_value(node).expect("a node");
    Command::Register(Registration {
        scope: Scope::local("default"),
        node,
        skip_node_update: false,
        service: Some(service),
        checks: Vec::new(),
    })
}

/// Exports many services over a high-latency connection with a large buffer. Returns the peak
/// backlog ahead of a heartbeat, in frames and bytes.
fn peak_heartbeat_backlog(
    count: u64,
    bytes: usize,
    abilities: Option<Abilities>,
) -> (usize, usize) {
    let mut sim = peered_with(abilities);
    sim.net.capacity = 10_000;
    sim.net.latency = [20_000; 2];
    for number in 0..count {
        sim.sides[0].local_write(service(number, bytes), 0);
    }
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": [
        {"Name": "*", "Consumers": [{"Peer": "to-west"}]},
    ]});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    let now = sim.now;
    sim.sides[0].local_write(
        parse_command(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}})),
        now,
    );
    sim.run_until_quiet(3_600_000).expect("replication completes");
    assert_eq!(sim.check_invariants(), Ok(()));
    assert_eq!(sim.ended_streams, []);
    assert_eq!(Arc::strong_count(&sim.sides[0].store), 1);
    sim.peak_heartbeat_backlog
}

#[test]
fn a_heartbeat_waits_behind_at_most_32_resources() {
    let (frames, _) = peak_heartbeat_backlog(100, 10, None);
    assert_eq!(frames, 32);
}

#[test]
fn a_heartbeat_waits_behind_at_most_a_mebibyte() {
    let (frames, bytes) = peak_heartbeat_backlog(12, 300 * 1024, Some(WITHOUT_QUOTAS));
    assert!(frames < 32, "{frames}");
    assert!((900 * 1024..=1024 * 1024).contains(&bytes), "{bytes}");
}
