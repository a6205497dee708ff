//! Tests with acceptors whose certificate does not match their peering token.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::connect::CaSettings;
use pki::{
    ListenerConfigs, ListenerSettings, ListenerTls, NewRoot, PeeringCertificate, ServerLeaf,
};
use product_tests::poll::{self, WAIT_TIMEOUT};
use wire::peering::PeeringTrustBundle;
use wire::type_url::{EXPORTED_SERVICE, TRUST_BUNDLE};

use crate::fake_acceptor::{MockAcceptor, encode_token};
use crate::guarded::GuardedCluster;

const CLUSTER_ID: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6";
const SECONDS_PER_DAY: u64 = 24 * 3_600;

fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn generate_root() -> NewRoot {
    pki::new_root(CLUSTER_ID, &CaSettings::default(), unix_now() - 10 * SECONDS_PER_DAY).unwrap()
}

/// Issues a three-day leaf certificate, backdated by `days_ago`.
fn issue_leaf(root: &NewRoot, days_ago: i64) -> ServerLeaf {
    let (key, pem) = (&root.private_key, &root.root);
    let (domain, issued_at) = (
        pki::trust_domain(CLUSTER_ID),
        unix_now().saturating_add_signed(-days_ago * SECONDS_PER_DAY.cast_signed()),
    );
    let ttl = Duration::from_secs(3 * SECONDS_PER_DAY);
    pki::issue_server_leaf(pem, key, "dc9", &domain, issued_at, ttl).unwrap()
}

/// Starts a TLS acceptor and returns a handle for replacing its certificate.
async fn start_tls_acceptor(leaf: &ServerLeaf) -> (MockAcceptor, Arc<PeeringCertificate>) {
    let certificate = Arc::new(PeeringCertificate::new());
    certificate.replace(leaf).unwrap();
    let settings = ListenerSettings::default();
    let configs = ListenerConfigs::new(&settings, &settings, &certificate).unwrap();
    let config = ListenerTls::new(certificate.clone(), configs).grpc(None);
    (MockAcceptor::start(Some(config)).await, certificate)
}

/// Covers peering/I-25 and peering/T-3 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_is_not_sent_to_untrusted_acceptor() {
    let guarded = GuardedCluster::start("no-voucher");
    let (trusted_root, untrusted_root) = (generate_root(), generate_root());
    let valid_leaf = issue_leaf(&trusted_root, 0);
    let name = valid_leaf.server_name.clone();
    let (current, _) = start_tls_acceptor(&valid_leaf).await;
    let (expired, _) = start_tls_acceptor(&issue_leaf(&trusted_root, 5)).await;
    let plain = MockAcceptor::start(None).await;
    let ca = |root: &NewRoot| vec![root.root.root_cert.clone()];
    for (token, expected) in [
        (current.token(ca(&untrusted_root), &name), "invalid peer certificate: "),
        (
            current.token(ca(&trusted_root), "server.dc8.peering.example.consul"),
            "not valid for name",
        ),
        (expired.token(ca(&trusted_root), &name), "expired"),
        // Plaintext to a TLS port, and TLS to a plaintext port.
        (current.token(Vec::new(), &name), "failed to exchange peering secret"),
        (plain.token(ca(&trusted_root), &name), "failed to exchange peering secret"),
    ] {
        // On a busy machine the handshake may exceed the exchange timeout, so retry.
        let error = poll::until(WAIT_TIMEOUT, || {
            let error = guarded.establish("gamma", &token).expect_err(expected);
            if error.contains(expected) { Ok(error) } else { Err(error) }
        });
        let error = error.unwrap_or_else(|error| panic!("{expected}: {error}"));
        assert!(error.starts_with("1 error occurred:\n\t* failed to exchange"), "{error}");
        assert_eq!(guarded.peering_names(), ["beta"], "{error}");
    }
    guarded.assert_unaffected(64);
}

/// Covers peering/I-25 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_expired_certificate_and_recovers_after_renewal() {
    let guarded = GuardedCluster::start("expired");
    let root = generate_root();
    let valid_leaf = issue_leaf(&root, 0);
    let (mut acceptor, certificate) = start_tls_acceptor(&valid_leaf).await;
    let token = acceptor.token(vec![root.root.root_cert.clone()], &valid_leaf.server_name);
    guarded.establish("gamma", &token).unwrap();
    drop(acceptor.next_stream().await);
    certificate.replace(&issue_leaf(&root, 5)).unwrap();
    guarded.wait_for_peering_error("gamma", "ESTABLISHING", "expired");

    certificate.replace(&valid_leaf).unwrap();
    let session = acceptor.next_stream().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    guarded.wait_for_peering_error("gamma", "ACTIVE", "");
    guarded.assert_unaffected(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_reports_clock_skew_of_peer() {
    let guarded = GuardedCluster::start("clock");
    let root = generate_root();
    let valid_leaf = issue_leaf(&root, 0);
    let (mut acceptor, certificate) = start_tls_acceptor(&valid_leaf).await;
    let token = acceptor.token(vec![root.root.root_cert.clone()], &valid_leaf.server_name);
    guarded.establish("gamma", &token).unwrap();
    let pending_stream = acceptor.next_stream().await;
    certificate.replace(&issue_leaf(&root, -2)).unwrap();
    drop(pending_stream);
    let result = poll::until(WAIT_TIMEOUT, || {
        let stdout = guarded.alpha.agent.cli_exits(&["peering", "doctor", "-name", "gamma"], 1)?;
        if stdout.contains("the clocks differ by about") { Ok(stdout) } else { Err(stdout) }
    });
    let stdout = result.unwrap_or_else(|stdout| panic!("{stdout}"));
    assert!(stdout.contains("BROKEN") && stdout.contains("timedatectl"), "{stdout}");
}

/// After the peer rotates its CA roots, the next dial trusts only the new roots. Covers
/// peering/T-14 and peering/I-19 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_dial_trusts_roots_received_from_peer() {
    let guarded = GuardedCluster::start("new-roots");
    let (old_root, new_root) = (generate_root(), generate_root());
    let valid_leaf = issue_leaf(&old_root, 0);
    let (mut acceptor, certificate) = start_tls_acceptor(&valid_leaf).await;
    let token = acceptor.token(vec![old_root.root.root_cert.clone()], &valid_leaf.server_name);
    guarded.establish("gamma", &token).unwrap();
    let mut session = acceptor.next_stream().await.accept();
    let bundle = PeeringTrustBundle {
        trust_domain: pki::trust_domain(CLUSTER_ID),
        root_pe_ms: vec![new_root.root.root_cert.clone()],
        ..PeeringTrustBundle::default()
    };
    session.upsert(TRUST_BUNDLE, "1", "roots", &bundle).await;
    assert_eq!(session.wait_for_ack("1").await, None);
    // The old root is no longer trusted.
    drop(session);
    guarded.wait_for_peering_error("gamma", "FAILING", "invalid peer certificate");
    certificate.replace(&issue_leaf(&new_root, 0)).unwrap();
    let session = acceptor.next_stream().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    guarded.wait_for_peering_error("gamma", "ACTIVE", "");
    guarded.assert_unaffected(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_addresses_leave_time_for_the_last_one() {
    let guarded = GuardedCluster::start("race");
    let root = generate_root();
    let leaf = issue_leaf(&root, 0);
    let (mut acceptor, _) = start_tls_acceptor(&leaf).await;
    let silent = [(); 5].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = silent.iter().map(|it| it.local_addr().unwrap()).chain([acceptor.address]);
    let addresses: Vec<String> = addresses.map(|it| it.to_string()).collect();
    let token = encode_token(&addresses, vec![root.root.root_cert.clone()], &leaf.server_name);
    guarded.establish("gamma", &token).unwrap();
    drop(acceptor.next_stream().await);
}
