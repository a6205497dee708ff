//! Tests of the dialer's address selection and status reporting when the acceptor rejects it, sends
//! invalid data or changes address.

use tonic::{Code, Status};
use wire::peering::{PeeringServerAddresses, PeeringTrustBundle};
use wire::peerstream::replication_message::Payload;
use wire::type_url::{EXPORTED_SERVICE, SERVER_ADDRESSES, TRUST_BUNDLE};

use crate::fake_acceptor::{MockAcceptor, encode_token};
use crate::guarded::GuardedCluster;
use crate::session::assert_status;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_peering_while_stream_opens_sends_terminated() {
    let guarded = GuardedCluster::start("goodbye");
    let mut acceptor = guarded.start_gamma_acceptor().await;
    let pending = acceptor.next_stream().await;
    guarded.delete_peering("gamma");
    // The dialer abandons the pending stream and sends `Terminated` on a new one.
    drop(pending);
    let mut session = acceptor.next_stream().await.accept();
    loop {
        let payload = session
            .next_frame()
            .await
            .expect("the stream should deliver Terminated before closing");
        if matches!(payload, Payload::Terminated(_)) {
            break;
        }
    }
    guarded.assert_unaffected(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_rejected_stream_and_redials() {
    let guarded = GuardedCluster::start("refused");
    let mut acceptor = guarded.start_gamma_acceptor().await;
    let text = "invalid peering stream secret";
    acceptor.next_stream().await.reject(Status::permission_denied(text));
    // No stream has been opened yet, so the peering still reports its stored state, `ESTABLISHING`.
    guarded.wait_for_peering_error("gamma", "ESTABLISHING", text);
    let session = acceptor.next_stream().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    guarded.wait_for_peering_error("gamma", "ACTIVE", "");
    guarded.assert_unaffected(64);
}

/// A long rejection with control characters is reported as one short, printable line.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncates_and_sanitizes_rejection_message() {
    let guarded = GuardedCluster::start("long-words");
    let mut acceptor = guarded.start_gamma_acceptor().await;
    let text = format!("no\r\nX-Forged: yes\u{1b}[2J {}", "x".repeat(6_000));
    acceptor.next_stream().await.reject(Status::permission_denied(text));
    guarded.wait_for_peering_error("gamma", "ESTABLISHING", "no  X-Forged: yes [2J x");
    let read = guarded.alpha.agent.request("GET", "/v1/peering/gamma", "").unwrap();
    assert_eq!(read.header("X-Forged"), None);
    let trouble = read.header("X-Consul-Peer-Trouble").unwrap();
    assert!(trouble.len() <= 1_024, "{} bytes", trouble.len());
    guarded.assert_unaffected(64);
}

/// Invalid CA roots and server addresses from the peer are rejected, because storing them would
/// break the next dial. Covers peering/T-34 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_invalid_roots_and_server_addresses() {
    let guarded = GuardedCluster::start("nowhere");
    let mut acceptor = guarded.start_gamma_acceptor().await;
    let mut session = acceptor.next_stream().await.accept();
    let bundle = |pems: &[&str]| PeeringTrustBundle {
        trust_domain: "gamma.consul".into(),
        root_pe_ms: pems.iter().map(|&pem| pem.to_owned()).collect(),
        ..PeeringTrustBundle::default()
    };
    for (nonce, pems) in [("1", &[][..]), ("2", &["no certificate"][..])] {
        session.upsert(TRUST_BUNDLE, nonce, "roots", &bundle(pems)).await;
        assert!(session.wait_for_ack(nonce).await.is_some(), "{pems:?}");
    }
    for (nonce, addresses) in [("3", vec![]), ("4", vec![String::new()])] {
        let addresses = PeeringServerAddresses { addresses };
        session.upsert(SERVER_ADDRESSES, nonce, "server-addrs", &addresses).await;
        assert!(session.wait_for_ack(nonce).await.is_some(), "{addresses:?}");
    }
    guarded.wait_for_peering_error("gamma", "ACTIVE", "Addresses must contain");
    session.upsert(EXPORTED_SERVICE, "", "web", &bundle(&[])).await;
    let rejection = session.wait_for_ack("").await.unwrap();
    assert!(rejection.message.contains("without a nonce"), "{rejection:?}");
    session.subscribe("no-such-type").await;
    // The dialer cancels the stream, so its error text is not sent to the peer.
    let status = session.wait_for_close().await;
    assert_status(&status, status.code(), "");
    assert_ne!(status.code(), Code::PermissionDenied);
    guarded.wait_for_peering_error("gamma", "FAILING", "unknown resource URL");
    // The peer is redialed at its previous address.
    acceptor.next_stream().await.accept();
    guarded.assert_unaffected(64);
}

/// A follower rejects the stream without naming a usable leader address, so the dialer tries the
/// next address in the token. Covers peering/T-6 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dials_next_address_after_follower_rejects() {
    let guarded = GuardedCluster::start("follower");
    let (mut follower, mut leader) =
        (MockAcceptor::start(None).await, MockAcceptor::start(None).await);
    let addresses = [follower.address.to_string(), leader.address.to_string()];
    guarded.establish("gamma", &encode_token(&addresses, Vec::new(), "")).unwrap();
    let text = "cannot establish a peering stream on a follower node";
    follower.next_stream().await.reject(Status::failed_precondition(text));
    let session = leader.next_stream().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    guarded.wait_for_state("gamma", "ACTIVE");
    guarded.assert_unaffected(64);
}

/// Covers peering/I-8 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dials_server_addresses_received_from_peer() {
    let guarded = GuardedCluster::start("moved");
    let (mut old_acceptor, mut new_acceptor) =
        (MockAcceptor::start(None).await, MockAcceptor::start(None).await);
    guarded.establish("gamma", &old_acceptor.token(Vec::new(), "")).unwrap();
    let mut session = old_acceptor.next_stream().await.accept();
    let new_addresses =
        PeeringServerAddresses { addresses: vec![new_acceptor.address.to_string()] };
    session.upsert(SERVER_ADDRESSES, "1", "server-addrs", &new_addresses).await;
    assert_eq!(session.wait_for_ack("1").await, None);
    drop((session, old_acceptor));
    new_acceptor.next_stream().await.accept();
    guarded.assert_unaffected(64);
}

/// Consul formats IPv6 addresses without brackets, so both forms must be accepted. Covers
/// peering/T-17 and peering/I-35 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dials_ipv6_with_and_without_brackets() {
    product_tests::prerequisite::ipv6();
    let guarded = GuardedCluster::start("ipv6");
    let mut acceptor = MockAcceptor::start_at("[::1]:0", None).await;
    let port = acceptor.address.port();
    for (name, address) in [("gamma", format!("::1:{port}")), ("delta", format!("[::1]:{port}"))] {
        guarded.establish(name, &encode_token(&[address], Vec::new(), "")).unwrap();
        let session = acceptor.next_stream().await.accept();
        session.subscribe(EXPORTED_SERVICE).await;
        guarded.wait_for_state(name, "ACTIVE");
    }
    guarded.assert_unaffected(64);
}
