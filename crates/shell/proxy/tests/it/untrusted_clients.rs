//! Tests that clients with invalid or missing credentials never reach the application.

use std::{sync::Arc, time::Duration};

use pki::ServiceIdentity;
use proxy::{Limits, PlanOnlyAuthority};
use rustls::{
    ClientConfig, SignatureScheme,
    client::ResolvesClientCert,
    crypto::aws_lc_rs::sign::any_supported_type,
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use tokio::{io::AsyncReadExt, net::TcpStream};
use tokio_rustls::TlsConnector;

use crate::{
    backend::{Backend, round_trip},
    cluster::{Cluster, now},
    sidecar::{Sidecar, allow_all_plan, connect, free_port, send_hello, trust_peer},
    wait::{poll_until, with_timeout},
};

struct Fixture {
    home: Cluster,
    backend: Backend,
    port: u16,
    db: Sidecar,
}

impl Fixture {
    async fn new() -> Self {
        let home = Cluster::new("home");
        let backend = Backend::start("").await;
        let port = free_port().await;
        let plan = allow_all_plan("db", &home, port, backend.port);
        let db = Sidecar::start(plan, home.leaf("db"));
        Self { home, backend, port, db }
    }

    async fn assert_rejected(&self, identity: &ServiceIdentity) {
        let response =
            with_timeout("a rejection", send_hello(self.port, identity, &self.home)).await;
        assert!(response.is_err(), "{response:?}");
        self.assert_backend_not_reached().await;
    }

    async fn assert_rejected_with(&self, config: ClientConfig) {
        let connector = TlsConnector::from(Arc::new(config));
        let stream = connector.connect(pki::sni("db"), connect(self.port).await).await;
        if let Ok(mut stream) = stream {
            assert!(with_timeout("a rejection", round_trip(&mut stream, "hello")).await.is_err());
        }
        self.assert_backend_not_reached().await;
    }

    async fn assert_backend_not_reached(&self) {
        poll_until("the rejection is counted", || async {
            (self.db.counters.read().failed_handshakes == 1).then_some(())
        })
        .await;
        assert_eq!(self.backend.accepted_count(), 0);
        let response = send_hello(self.port, &self.home.identity("web"), &self.home).await;
        assert_eq!(response.unwrap(), "hello", "valid clients are still accepted");
    }

    fn valid_client_config(&self) -> ClientConfig {
        let ids = [self.home.uri("db").into()];
        let config = self.home.identity("web").client_config(&self.home.bundle(""), &ids).unwrap();
        ClientConfig::clone(&config)
    }
}

#[derive(Debug)]
struct NoCertificate;

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn rejects_certificate_from_other_ca() {
    Fixture::new().await.assert_rejected(&Cluster::new("home").identity("web")).await;
}

/// Covers mesh/E-6.
#[tokio::test]
async fn peer_ca_cannot_certify_local_identities() {
    let fixture = Fixture::new().await;
    // The peer's CA is trusted for `east.consul`, but signs a certificate for `home.consul`.
    let impostor = Cluster::new("home");
    let mut bundle = Arc::unwrap_or_clone(impostor.bundle("east"));
    bundle.trust_domain = "east.consul".into();
    fixture.db.update_plan(|plan| trust_peer(plan, Arc::new(bundle))).await;
    fixture.assert_rejected(&impostor.identity("web")).await;
}

#[tokio::test]
async fn rejects_expired_certificate() {
    let fixture = Fixture::new().await;
    let expired = fixture.home.issue_leaf(&fixture.home.uri("web"), now() - 7_200).identity();
    fixture.assert_rejected(&expired).await;
}

#[tokio::test]
async fn rejects_client_without_certificate() {
    let fixture = Fixture::new().await;
    let mut config = fixture.valid_client_config();
    config.client_auth_cert_resolver = Arc::new(NoCertificate);
    fixture.assert_rejected_with(config).await;
}

#[tokio::test]
async fn rejects_certificate_without_matching_key() {
    let fixture = Fixture::new().await;
    let leaf = fixture.home.issue_leaf(&fixture.home.uri("web"), now());
    let other = fixture.home.issue_leaf(&fixture.home.uri("spy"), now());
    assert!(ServiceIdentity::new(&leaf.chain_pem, &other.private_key).is_err());
    let chain = CertificateDer::pem_slice_iter(leaf.chain_pem.as_bytes()).map(Result::unwrap);
    let key = PrivateKeyDer::from_pem_slice(other.private_key.expose().as_bytes()).unwrap();
    let copied = CertifiedKey::new(chain.collect(), any_supported_type(&key).unwrap());
    let mut config = fixture.valid_client_config();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(copied));
    fixture.assert_rejected_with(config).await;
}

#[tokio::test]
async fn stalled_handshake_times_out() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut plan = allow_all_plan("db", &home, port, backend.port);
    plan.listeners[0].handshake_timeout = Duration::from_millis(200);
    let db = Sidecar::start(plan, home.leaf("db"));
    let mut silent = connect(port).await;
    let ended = with_timeout("the idle client is disconnected", silent.read(&mut [0; 16])).await;
    assert!(matches!(ended, Ok(0) | Err(_)));
    poll_until("the rejection is counted", || async {
        (db.counters.read().failed_handshakes == 1).then_some(())
    })
    .await;
    assert_eq!(backend.accepted_count(), 0);
}

#[tokio::test]
async fn stalled_handshakes_do_not_block_new_clients() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let plan = allow_all_plan("db", &home, port, backend.port);
    let limits = Limits { max_handshakes: 50, ..Limits::default() };
    let db = Sidecar::start_with(plan, home.leaf("db"), PlanOnlyAuthority, limits);
    drop(connect(port).await);
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
    }
    let response = with_timeout(
        "a response despite stalled handshakes",
        send_hello(port, &home.identity("web"), &home),
    )
    .await;
    assert_eq!(response.unwrap(), "hello");
    poll_until("the oldest handshakes are evicted", || async {
        (db.counters.read().failed_handshakes >= 350).then_some(())
    })
    .await;
    assert_eq!(backend.accepted_count(), 1);
}
