//! Tests of freshness proofs, which verify that the imported data matches the peer's exports.

use peering::{Effect, Event, Link, LinkOptions, Role};
use wire::peerstream::replication_message::{Heartbeat, Payload, Proof};
use wire::type_url;

use crate::catalog::{FakeCatalog, services_change};
use crate::scripted::{ack, frame, response, subscription};
use crate::simulation::Simulation;

fn new_simulation() -> Simulation {
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    acceptor.export("api", 1);
    acceptor.add_to_mesh("web");
    acceptor.register_gateway("west-node", ("203.0.113.7", 8443));
    Simulation::new(FakeCatalog::new("east"), acceptor, 20)
}

#[test]
fn proof_follows_initial_sync_and_each_heartbeat() {
    let mut sim = new_simulation();
    sim.run_until(1_000);
    let verified = sim.dialer.link.status().verified.expect("a proof");
    assert!(verified.at < 500, "expected a proof before the first heartbeat: {verified:?}");
    for side in [&sim.dialer, &sim.acceptor] {
        let status = side.link.status();
        assert!(status.sent_all && status.received_all, "{status:?}");
    }
    sim.run_until(16_000);
    let later = sim.dialer.link.status().verified.expect("a proof");
    assert!(later.at > 15_000, "{later:?}");
}

#[test]
fn proof_carries_index_of_last_change() {
    let mut sim = new_simulation();
    sim.run_until(1_000);
    sim.change_acceptor_exports(|catalog| {
        let mut change = catalog.set_status("web", 1, "critical");
        change.index = 77;
        change
    });
    assert!(!sim.acceptor.link.status().sent_all);
    sim.run_until(1_200);
    let verified = sim.dialer.link.status().verified.expect("a proof");
    assert_eq!(verified.index, 77);
    assert!(verified.at >= 1_000);
    // A change that does not affect this peer still advances the index in the next heartbeat's
    // freshness proof.
    sim.change_acceptor_exports(|_| {
        let mut change = services_change(false, &[]);
        change.index = 80;
        change
    });
    sim.run_until(16_000);
    assert_eq!(sim.dialer.link.status().verified.map(|verified| verified.index), Some(80));
}

#[test]
fn proof_covers_unexports_and_withdrawn_proxies() {
    let mut sim = new_simulation();
    sim.run_until(1_000);
    sim.change_acceptor_exports(|catalog| {
        catalog.mesh_services.clear();
        services_change(true, &["web"])
    });
    sim.run_until(2_000);
    sim.change_acceptor_exports(|catalog| catalog.unexport("api"));
    sim.run_until(3_000);
    let verified = sim.dialer.link.status().verified.expect("a proof");
    assert!(verified.at > 2_000, "{verified:?}");
    assert_eq!(sim.dialer.end, None);
}

/// Returns a dialer link that has imported an empty service list.
fn importing_link() -> Link {
    let role = Role::Dialer {
        remote_id: "id".into(),
        secret: model::Secret::new("secret".to_owned()),
        datacenter: "east".into(),
    };
    let options = LinkOptions { role, peer_name: "cluster-01".into(), partition: "default".into() };
    let mut link = Link::new(options, 0);
    link.handle(Event::Frame(response(type_url::EXPORTED_SERVICE_LIST, "01", "list")), 1);
    while let Some(Effect::Import(ticket, _)) = link.poll_effect() {
        link.handle(Event::Imported { ticket, result: Ok(()) }, 2);
    }
    link
}

#[test]
fn mismatched_proof_ends_stream() {
    let mut link = importing_link();
    let proof = Proof { index: 9, digest: vec![7; 16], answers: 0 };
    link.handle(
        Event::Frame(frame(Payload::Heartbeat(Heartbeat {
            proof: Some(proof),
            ..Heartbeat::default()
        }))),
        3,
    );
    let Some(Effect::Fail { message, .. }) = link.poll_effect() else {
        panic!("expected the stream to fail")
    };
    assert!(message.contains("resynchronizing"), "{message}");
    assert_eq!(link.status().verified, None);
}

#[test]
fn heartbeat_without_proof_verifies_nothing() {
    let mut link = importing_link();
    link.handle(Event::Frame(frame(Payload::Heartbeat(Heartbeat::default()))), 3);
    assert_eq!(link.poll_effect(), None);
    assert_eq!(link.status().verified, None);
    assert!(link.status().received_all);
}

#[test]
fn sends_no_proofs_to_peer_without_support() {
    let mut catalog = FakeCatalog::new("west");
    catalog.export("web", 1);
    let options = LinkOptions {
        role: Role::Acceptor,
        peer_name: "cluster-02".into(),
        partition: "default".into(),
    };
    let mut link = Link::new(options, 0);
    for url in [type_url::EXPORTED_SERVICE, type_url::EXPORTED_SERVICE_LIST] {
        link.handle(Event::Frame(subscription(url)), 0);
    }
    let mut heartbeats = 0;
    for now in [0, 15_000, 30_000] {
        while let Some(sent) = link.poll_transmit(now, &catalog) {
            match sent.payload {
                Some(Payload::Response(response)) => {
                    let reply = ack(&response.resource_url, &response.nonce);
                    link.handle(Event::Frame(reply), now);
                }
                Some(Payload::Heartbeat(heartbeat)) => {
                    heartbeats += 1;
                    assert_eq!(heartbeat.proof, None);
                }
                _ => {}
            }
        }
    }
    assert_eq!(heartbeats, 2, "only the regular heartbeats");
    assert!(link.status().sent_all);
}

#[test]
fn proof_request_is_served_immediately() {
    let mut sim = new_simulation();
    sim.run_until(1_000);
    sim.dialer.link.handle(Event::RequestProof { number: 3 }, sim.now);
    sim.run_until(1_100);
    let verified = sim.dialer.link.status().verified.expect("a proof");
    assert!(verified.at > 1_000, "expected an immediate proof: {verified:?}");
    assert_eq!(verified.request_number, 3);
}
