//! A call succeeds whenever a healthy path exists: the table of hops and faults.
//!
//! Each test builds one `topology`, calls through it with all protocols at once, and runs one `row`
//! after another. No test asserts a time: `report` prints the times beside their targets.

mod fault;
mod report;
mod row;
mod topology;
mod usage;

use product_tests::hosts;

use fault::Silence::{DroppedPackets, FrozenProcess};
use row::Row::{self, AllSilent, FastErrors, Forgotten, OneSilent, Slow, Unavailable};
use topology::Hop::{HubGateway, HubInstance, SiteGateway, SiteInstance};
use topology::{Mesh, Settings, Topology};

fn run(topology: Topology, rows: &[Row]) {
    run_with(Settings::RELEASE, topology, rows);
}

/// Runs every row, also after one has failed, so that one run shows all defects.
fn run_with(settings: Settings, topology: Topology, rows: &[Row]) {
    hosts::test(|network| {
        let mesh = Mesh::start(network, topology, settings);
        let run = |row: &Row| row.run(&mesh).err().map(|error| format!("{row}: {error}"));
        let errors: Vec<_> = rows.iter().filter_map(run).collect();
        assert!(errors.is_empty(), "{}", errors.join("\n"));
    });
}

#[test]
fn calls_avoid_an_unreachable_instance() {
    run_with(Settings::GATE, Topology::Direct, &[OneSilent(HubInstance, DroppedPackets)]);
}

#[test]
#[ignore = "release: paths"]
fn direct_calls_avoid_a_silent_path() {
    let rows = [
        OneSilent(HubInstance, DroppedPackets),
        OneSilent(HubInstance, FrozenProcess),
        Forgotten(HubInstance),
    ];
    run(Topology::Direct, &rows);
}

#[test]
#[ignore = "release: paths"]
fn calls_prefer_the_instance_that_answers_well() {
    run(Topology::Direct, &[Slow, Unavailable, FastErrors]);
}

#[test]
#[ignore = "release: paths"]
fn silent_instances_cause_a_failover_to_the_peer() {
    run(Topology::Failover, &[AllSilent(DroppedPackets), AllSilent(FrozenProcess)]);
}

#[test]
#[ignore = "release: paths"]
fn calls_through_local_gateways_avoid_a_silent_path() {
    let rows = [
        OneSilent(HubGateway, DroppedPackets),
        OneSilent(HubGateway, FrozenProcess),
        OneSilent(SiteGateway, DroppedPackets),
        OneSilent(SiteGateway, FrozenProcess),
        Forgotten(SiteGateway),
    ];
    run(Topology::LocalGateways, &rows);
}

#[test]
#[ignore = "release: paths"]
fn calls_through_remote_gateways_avoid_a_silent_path() {
    let rows = [
        OneSilent(SiteInstance, DroppedPackets),
        OneSilent(SiteInstance, FrozenProcess),
        OneSilent(SiteGateway, DroppedPackets),
        OneSilent(SiteGateway, FrozenProcess),
    ];
    run(Topology::RemoteGateways, &rows);
}

#[test]
#[ignore = "release: paths"]
fn calls_in_tunnels_avoid_a_silent_path_in_both_directions() {
    let rows = [
        OneSilent(HubGateway, DroppedPackets),
        OneSilent(HubGateway, FrozenProcess),
        OneSilent(SiteGateway, DroppedPackets),
        OneSilent(SiteGateway, FrozenProcess),
        Forgotten(SiteGateway),
    ];
    run(Topology::Tunnels, &rows);
}
