//! Planted faults, each of which one diagnostic command must name together with its remedy.
//!
//! A [fault](fault::Fault) is a row of a table. It is planted in a running [system](system::System)
//! until the call fails, diagnosed, fixed with the printed command if there is one, and reversed.
//! The system must have no finding before the next fault, and no trace may succeed while the call
//! fails.
//!
//! Every table runs once on each commit. Its repetitions with another proxy or topology run before
//! a release.

mod agents;
mod caller;
mod cluster;
mod destination;
mod disk;
mod edges;
mod fault;
mod gateways;
mod inbound;
mod intentions;
mod network;
mod outbound;
mod peering;
mod remedies;
pub(crate) mod report;
mod system;

use product_tests::mesh::Proxy;
use product_tests::scratch::Scratch;

use fault::{Fault, plant_each};
use system::System;

fn plant_locally(tables: &[fn() -> Vec<Fault>]) {
    let scratch = Scratch::new("faults-local").unwrap();
    plant_each(&mut System::local(&scratch, Proxy::Envoy), tables);
}

fn plant_between_peers(tables: &[fn() -> Vec<Fault>]) {
    let scratch = Scratch::new("faults-peers").unwrap();
    plant_each(&mut System::peered(&scratch, Proxy::BuiltIn), tables);
}

fn start_with_gateways(scratch: &Scratch) -> System {
    let mut system = System::peered(scratch, Proxy::BuiltIn);
    system.add_gateways();
    system
}

#[test]
fn names_each_fault_of_a_callers_sidecar() {
    plant_locally(&[caller::sidecar, caller::envoy, caller::tokens]);
}

#[test]
fn names_each_fault_of_a_local_upstream() {
    plant_locally(&[caller::upstream, caller::local, caller::routing]);
}

#[test]
fn judges_calls_with_other_ends_than_two_sidecars() {
    plant_locally(&[edges::sources, edges::queries, edges::destinations]);
}

#[test]
fn names_each_fault_of_a_peering() {
    plant_between_peers(&[caller::built_in, peering::upstream, peering::exports, peering::servers]);
}

#[test]
fn names_each_fault_of_a_destination_at_a_peer() {
    plant_between_peers(&[destination::sidecar, destination::application, network::ports]);
}

#[test]
fn names_each_fault_of_an_intention_at_a_peer() {
    plant_between_peers(&[intentions::l4, intentions::l7, intentions::peers]);
}

#[test]
fn names_each_fault_of_a_call_through_gateways() {
    let scratch = Scratch::new("faults-gateways").unwrap();
    let mut system = start_with_gateways(&scratch);
    let tables = [gateways::own, gateways::registrations, gateways::behind, gateways::http];
    plant_each(&mut system, &tables);
    system.switch_to(Proxy::Envoy);
    // A frozen agent cannot complete a change of its proxies, so no reversal may precede this.
    plant_each(&mut system, &[peering::silent_peer]);
}

#[test]
#[ignore = "release: repetitions"]
fn names_each_fault_of_a_local_destination() {
    plant_locally(&[destination::sidecar, destination::application, network::ports]);
}

#[test]
#[ignore = "release: repetitions"]
fn names_each_fault_of_a_local_intention() {
    plant_locally(&[intentions::l4, intentions::l7]);
}

#[test]
#[ignore = "release: repetitions"]
fn names_each_fault_of_a_caller_of_a_peer() {
    plant_between_peers(&[caller::sidecar, caller::upstream, caller::tokens]);
}

#[test]
#[ignore = "release: repetitions"]
fn names_each_fault_of_envoy_gateways() {
    let scratch = Scratch::new("faults-envoy-gateways").unwrap();
    let mut system = start_with_gateways(&scratch);
    system.switch_to(Proxy::Envoy);
    plant_each(&mut system, &[gateways::own, gateways::http]);
}
