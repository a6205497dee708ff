//! Timing limits on a virtual clock: FAILING after 45 s, timeout after 120 s, and the backlog that
//! can delay a heartbeat.

use std::sync::Arc;

use model::PeeringState::{Active, Failing};
use model::catalog::Registration;
use model::{Node, NodeService, PeeringState, Scope};
use serde_json::json;
use state::Command;

use crate::side::read;
use crate::world::World;

const FRESH_MS: u64 = 45_000;
const TIMEOUT_MS: u64 = 120_000;

/// Returns two idle clusters with an established stream.
fn peered() -> World {
    let mut world = World::new(1);
    world.run_until_quiet(60_000).expect("a stream");
    world.run_until(40_000);
    world
}

fn both(world: &World) -> [Option<PeeringState>; 2] {
    [world.reported(0), world.reported(1)]
}

fn heard(world: &World, side: usize) -> u64 {
    let process = world.sides[side].process.as_ref().expect("runs");
    let stream = process.streams.values().next().expect("a stream");
    stream.record.link.as_ref().and_then(|link| link.last_heard_any).expect("heard")
}

#[test]
fn silent_peering_fails_after_45_s_and_redials_after_120_s() {
    let mut world = peered();
    assert_eq!(both(&world), [Some(Active); 2]);
    let (first, last) = {
        let heard = [heard(&world, 0), heard(&world, 1)];
        (heard[0].min(heard[1]), heard[0].max(heard[1]))
    };
    let dials = world.dialed_at.len();
    world.cut(0);
    world.cut(1);
    world.run_until(first + FRESH_MS);
    assert_eq!(both(&world), [Some(Active); 2]);
    world.run_until(last + FRESH_MS + 1);
    assert_eq!(both(&world), [Some(Failing); 2]);

    world.run_until(first + TIMEOUT_MS - 1);
    assert_eq!((world.ended.len(), world.dialed_at.len()), (0, dials));
    world.run_until(last + TIMEOUT_MS);
    assert_eq!(world.ended.len(), 2, "{:?}", world.ended);
    assert!(world.ended.iter().all(|(_, _, text)| text.contains("heartbeat timeout")));
    // The first backoff delay is 2 s.
    world.run_until(last + TIMEOUT_MS + 2_000);
    assert_eq!(world.dialed_at.len(), dials + 1);
    assert_eq!(both(&world), [Some(Failing); 2]);

    world.heal();
    world.run_until_quiet(120_000).expect("a new stream");
    assert_eq!(both(&world), [Some(Active); 2]);
    assert_eq!(world.check(), Ok(()));
}

/// The side that still receives frames stays active until the other one times out.
#[test]
fn one_way_partition_fails_on_receiving_side() {
    for deaf in [0, 1] {
        let mut world = peered();
        let last = heard(&world, deaf);
        world.cut(deaf);
        world.run_until(last + FRESH_MS + 1);
        assert_eq!(world.reported(deaf), Some(Failing));
        assert_eq!(world.reported(1 - deaf), Some(Active));
        world.run_until(last + TIMEOUT_MS - 1);
        assert_eq!(world.ended, []);
        world.run_until(last + TIMEOUT_MS + 1_000);
        assert_eq!(world.ended.len(), 2, "{:?}", world.ended);
        assert_eq!((world.ended[0].0, world.ended[0].1), (last + TIMEOUT_MS, deaf));
        world.heal();
        world.run_until_quiet(120_000).expect("a new stream");
        assert_eq!(both(&world), [Some(Active); 2]);
    }
}

/// Delayed frames restore the active state on arrival, without a redial.
#[test]
fn recovers_from_one_minute_stall_without_redial() {
    let mut world = peered();
    let (last, dials) = (heard(&world, 0).max(heard(&world, 1)), world.dialed_at.len());
    let until = last + 60_000;
    world.stall(0, until);
    world.stall(1, until);
    world.run_until(until - 1);
    assert_eq!(both(&world), [Some(Failing); 2]);
    world.run_until(until + 1_000);
    assert_eq!(both(&world), [Some(Active); 2]);
    assert_eq!((world.ended.len(), world.dialed_at.len()), (0, dials));
}

fn service(number: u64, bytes: usize) -> Command {
    let mut service = NodeService::new("only".into(), format!("service-{number:03}").into());
    service.tags = vec!["x".repeat(bytes).into()];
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
fn bulk(count: u64, bytes: usize) -> (usize, usize) {
    let mut world = peered();
    world.net.room = 10_000;
    world.net.latency = [20_000; 2];
    for number in 0..count {
        world.sides[0].own(service(number, bytes), 0);
    }
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": [
        {"Name": "*", "Consumers": [{"Peer": "to-west"}]},
    ]});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    let now = world.now;
    world.sides[0].own(read(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}})), now);
    world.run_until_quiet(3_600_000).expect("replication completes");
    assert_eq!(world.check(), Ok(()));
    assert_eq!(world.ended, []);
    assert_eq!(Arc::strong_count(&world.sides[0].store), 1);
    world.most_before_heartbeat
}

#[test]
fn a_heartbeat_waits_behind_at_most_32_resources() {
    let (frames, _) = bulk(100, 10);
    assert_eq!(frames, 32);
}

#[test]
fn a_heartbeat_waits_behind_at_most_a_mebibyte() {
    let (frames, bytes) = bulk(12, 300 * 1024);
    assert!(frames < 32, "{frames}");
    assert!((900 * 1024..=1024 * 1024).contains(&bytes), "{bytes}");
}
