//! A mock peer without deltas, such as release 0.3.0, that cannot send a service above 8 MiB.

use model::PeeringToken;
use product_tests::peers::Cluster;
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use tokio::task::JoinSet;
use wire::peerstream::replication_message::{Abilities, Heartbeat, Oversized, Payload, Request};
use wire::type_url::TRUST_BUNDLE;

use crate::consul_binary;
use crate::fake_dialer::dial;

/// Covers peering/I-13 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn importers_doctor_names_the_service_that_the_peer_cannot_send() {
    let scratch = Scratch::new("oversized-report").unwrap();
    let alpha = Cluster::start(&scratch, &consul_binary(), "alpha", "old");
    let mut old = dial(&PeeringToken::decode(&alpha.generate_token()).unwrap()).await;
    let abilities = Some(Abilities { namespaces: true, proofs: true, ..Abilities::default() });
    let request = Request { resource_url: TRUST_BUNDLE.into(), abilities, ..Request::default() };
    old.send(Payload::Request(request)).await;
    old.next_resource().await;

    let oversized = vec![Oversized { resource_id: "huge".into(), bytes: 9_000_000 }];
    let report = Payload::Heartbeat(Heartbeat { oversized, ..Heartbeat::default() });
    old.send(report.clone()).await;
    // The doctor asks for a proof, and closes a stream on which the peer does not respond.
    let mut responder = JoinSet::new();
    responder.spawn(async move {
        while let Ok(frame) = old.next_frame().await {
            if matches!(frame, Payload::Heartbeat(Heartbeat { ask: 1.., .. })) {
                old.send(report.clone()).await;
            }
        }
    });
    let report = poll::until(WAIT_TIMEOUT, || {
        let report = alpha.agent.cli_exits(&["peering", "doctor"], 1)?;
        if report.contains("the peer cannot send \"huge\"") { Ok(report) } else { Err(report) }
    });
    let report = report.unwrap();
    assert!(report.contains("8 MiB") && !report.contains("BROKEN"), "{report}");
}
