//! Planted faults, each of which one diagnostic command must name together with its remedy.
//!
//! A [fault](fault::Fault) is a row of a table. It is planted in a running [system](system::System)
//! until the call fails, diagnosed, fixed with the printed command if there is one, and reversed.
//! The system must have no finding before the next fault, and no trace may succeed while the call
//! fails.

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
mod report;
mod system;

use product_tests::mesh::Proxy;
use product_tests::scratch::Scratch;

use fault::plant_each;
use system::System;

#[test]
fn names_each_fault_of_a_local_call() {
    let scratch = Scratch::new("faults-local").unwrap();
    let mut system = System::local(&scratch, Proxy::Envoy);
    let tables = [
        caller::sidecar,
        caller::envoy,
        caller::upstream,
        caller::local,
        caller::routing,
        caller::tokens,
        destination::sidecar,
        destination::application,
        network::ports,
    ];
    plant_each(&mut system, &tables);
}

#[test]
fn names_each_fault_of_a_local_intention() {
    let scratch = Scratch::new("faults-intentions").unwrap();
    let mut system = System::local(&scratch, Proxy::Envoy);
    plant_each(&mut system, &[intentions::l4, intentions::l7]);
}

#[test]
fn judges_calls_with_other_ends_than_two_sidecars() {
    let scratch = Scratch::new("faults-edges").unwrap();
    let mut system = System::local(&scratch, Proxy::Envoy);
    plant_each(&mut system, &[edges::sources, edges::queries, edges::destinations]);
}

#[test]
fn names_each_fault_of_a_call_between_peers() {
    let scratch = Scratch::new("faults-peers").unwrap();
    let mut system = System::peered(&scratch, Proxy::BuiltIn);
    let tables = [
        caller::sidecar,
        caller::built_in,
        caller::upstream,
        caller::tokens,
        peering::upstream,
        peering::exports,
        destination::sidecar,
        destination::application,
        network::ports,
        intentions::l4,
        intentions::l7,
        intentions::peers,
        peering::servers,
    ];
    plant_each(&mut system, &tables);
}

#[test]
fn names_each_fault_of_a_call_through_gateways() {
    let scratch = Scratch::new("faults-gateways").unwrap();
    let mut system = System::peered(&scratch, Proxy::BuiltIn);
    system.add_gateways();
    let tables = [gateways::own, gateways::registrations, gateways::behind, gateways::http];
    plant_each(&mut system, &tables);
    system.switch_to(Proxy::Envoy);
    // A frozen agent cannot complete a change of its proxies, so no reversal may precede this.
    plant_each(&mut system, &[peering::silent_peer]);
    plant_each(&mut system, &[gateways::own, gateways::http]);
}
