//! Acceptors with a certificate that their token does not vouch for.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::connect::CaSettings;
use pki::{ListenerConfigs, ListenerRules, ListenerTls, NewRoot, PeeringCertificate, ServerLeaf};
use product_tests::poll::{self, PATIENCE};
use wire::peering::PeeringTrustBundle;
use wire::type_url::{EXPORTED_SERVICE, TRUST_BUNDLE};

use crate::fake_acceptor::Acceptor;
use crate::guarded::Guarded;

const CLUSTER_ID: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6";
const DAY: u64 = 24 * 3_600;

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn root() -> NewRoot {
    pki::new_root(CLUSTER_ID, &CaSettings::default(), now() - 10 * DAY).unwrap()
}

/// A leaf of this root that was issued so many days ago, for three days.
fn leaf(root: &NewRoot, days_ago: i64) -> ServerLeaf {
    let (key, pem) = (&root.private_key, &root.root);
    let (domain, at) =
        (pki::trust_domain(CLUSTER_ID), now().saturating_add_signed(-days_ago * DAY.cast_signed()));
    let ttl = Duration::from_secs(3 * DAY);
    pki::issue_server(pem, key, "dc9", &domain, at, ttl).unwrap()
}

/// An acceptor that presents a certificate, which can be replaced.
async fn acceptor(leaf: &ServerLeaf) -> (Acceptor, Arc<PeeringCertificate>) {
    let certificate = Arc::new(PeeringCertificate::new());
    certificate.replace(leaf).unwrap();
    let rules = ListenerRules::default();
    let configs = ListenerConfigs::new(&rules, &rules, &certificate).unwrap();
    let config = ListenerTls::new(certificate.clone(), configs).grpc(None);
    (Acceptor::start(Some(config)).await, certificate)
}

/// peering/I-25
/// peering/T-3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acceptor_that_the_token_does_not_vouch_for_gets_no_secret() {
    let guarded = Guarded::start("no-voucher");
    let (ours, other) = (root(), root());
    let good = leaf(&ours, 0);
    let name = good.server_name.clone();
    let (current, _) = acceptor(&good).await;
    let (expired, _) = acceptor(&leaf(&ours, 5)).await;
    let plain = Acceptor::start(None).await;
    let ca = |root: &NewRoot| vec![root.root.root_cert.clone()];
    for (token, words) in [
        (current.token(ca(&other), &name), "invalid peer certificate: "),
        (current.token(ca(&ours), "server.dc8.peering.example.consul"), "not valid for name"),
        (expired.token(ca(&ours), &name), "expired"),
        // Plaintext to a TLS port, and TLS to one that knows only plaintext.
        (current.token(Vec::new(), &name), "failed to exchange peering secret"),
        (plain.token(ca(&ours), &name), "failed to exchange peering secret"),
    ] {
        // On a busy machine a handshake may take longer than an exchange has.
        let error = poll::until(PATIENCE, || {
            let error = guarded.establish("gamma", &token).expect_err(words);
            if error.contains(words) { Ok(error) } else { Err(error) }
        });
        let error = error.unwrap_or_else(|error| panic!("{words}: {error}"));
        assert!(error.starts_with("1 error occurred:\n\t* failed to exchange"), "{error}");
        assert_eq!(guarded.peerings(), ["beta"], "{error}");
    }
    guarded.assert_untouched(64);
}

/// peering/I-25
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_that_expires_later_is_seen_and_a_new_one_is_taken() {
    let guarded = Guarded::start("expired");
    let root = root();
    let good = leaf(&root, 0);
    let (mut acceptor, certificate) = acceptor(&good).await;
    let token = acceptor.token(vec![root.root.root_cert.clone()], &good.server_name);
    guarded.establish("gamma", &token).unwrap();
    drop(acceptor.opening().await);
    certificate.replace(&leaf(&root, 5)).unwrap();
    guarded.see_trouble("gamma", "ESTABLISHING", "expired");

    certificate.replace(&good).unwrap();
    let session = acceptor.opening().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    guarded.see_trouble("gamma", "ACTIVE", "");
    guarded.assert_untouched(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_names_the_clock_of_a_peer_that_is_days_ahead() {
    let guarded = Guarded::start("clock");
    let root = root();
    let good = leaf(&root, 0);
    let (mut acceptor, certificate) = acceptor(&good).await;
    let token = acceptor.token(vec![root.root.root_cert.clone()], &good.server_name);
    guarded.establish("gamma", &token).unwrap();
    let opening = acceptor.opening().await;
    certificate.replace(&leaf(&root, -2)).unwrap();
    drop(opening);
    let named = poll::until(PATIENCE, || {
        let output = guarded.alpha.agent.cli(&["peering", "doctor", "-name", "gamma"])?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        if said.contains("the clocks differ by about") { Ok(said) } else { Err(said) }
    });
    let said = named.unwrap_or_else(|said| panic!("{said}"));
    assert!(said.contains("BROKEN") && said.contains("timedatectl"), "{said}");
}

/// The roots of the peer have changed, and the next dial trusts the new ones only.
/// peering/T-14, peering/I-19
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roots_that_the_peer_sends_are_trusted_from_the_next_dial_on() {
    let guarded = Guarded::start("new-roots");
    let (before, after) = (root(), root());
    let good = leaf(&before, 0);
    let (mut acceptor, certificate) = acceptor(&good).await;
    let token = acceptor.token(vec![before.root.root_cert.clone()], &good.server_name);
    guarded.establish("gamma", &token).unwrap();
    let mut session = acceptor.opening().await.accept();
    let bundle = PeeringTrustBundle {
        trust_domain: pki::trust_domain(CLUSTER_ID),
        root_pe_ms: vec![after.root.root_cert.clone()],
        ..PeeringTrustBundle::default()
    };
    session.upsert(TRUST_BUNDLE, "1", "roots", &bundle).await;
    assert_eq!(session.answer("1").await, None);
    // The old root is not trusted any more.
    drop(session);
    guarded.see_trouble("gamma", "FAILING", "invalid peer certificate");
    certificate.replace(&leaf(&after, 0)).unwrap();
    let session = acceptor.opening().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    guarded.see_trouble("gamma", "ACTIVE", "");
    guarded.assert_untouched(64);
}
