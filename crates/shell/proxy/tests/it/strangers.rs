//! Clients with invalid or missing credentials never reach the application.

use std::{sync::Arc, time::Duration};

use pki::ServiceIdentity;
use proxy::{Limits, PlanAlone};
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
    backend::{Backend, say},
    cluster::{Cluster, now},
    patience::{soon, until},
    sidecar::{Sidecar, call, connect, free_port, let_peer_call, open_plan},
};

struct Scene {
    home: Cluster,
    backend: Backend,
    port: u16,
    db: Sidecar,
}

impl Scene {
    async fn new() -> Self {
        let (home, backend, port) =
            (Cluster::new("home"), Backend::start("").await, free_port().await);
        let plan = open_plan("db", &home, port, backend.port);
        let db = Sidecar::start(plan, home.identity("db"));
        Self { home, backend, port, db }
    }

    async fn is_refused(&self, identity: &ServiceIdentity) {
        let answer = soon("a rejection", call(self.port, identity, &self.home)).await;
        assert!(answer.is_err(), "{answer:?}");
        self.nobody_came().await;
    }

    async fn is_refused_with(&self, config: ClientConfig) {
        let connector = TlsConnector::from(Arc::new(config));
        let stream = connector.connect(pki::sni("db"), connect(self.port).await).await;
        if let Ok(mut stream) = stream {
            assert!(soon("a rejection", say(&mut stream, "hello")).await.is_err());
        }
        self.nobody_came().await;
    }

    async fn nobody_came(&self) {
        until("the rejection is counted", || async {
            (self.db.counters.read().failed_handshakes == 1).then_some(())
        })
        .await;
        assert_eq!(self.backend.accepted(), 0);
        let welcome = call(self.port, &self.home.identity("web"), &self.home).await;
        assert_eq!(welcome.unwrap(), "hello", "valid clients are still accepted");
    }

    fn good_config(&self) -> ClientConfig {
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
    Scene::new().await.is_refused(&Cluster::new("home").identity("web")).await;
}

#[tokio::test]
async fn peer_ca_cannot_certify_local_identities() {
    let scene = Scene::new().await;
    // The peer is trusted for east, but signs a certificate for home.
    let liar = Cluster::new("home");
    let mut bundle = Arc::unwrap_or_clone(liar.bundle("east"));
    bundle.trust_domain = "east.consul".into();
    scene.db.change(|plan| let_peer_call(plan, Arc::new(bundle)));
    scene.is_refused(&liar.identity("web")).await;
}

#[tokio::test]
async fn rejects_expired_certificate() {
    let scene = Scene::new().await;
    let expired = scene.home.leaf(&scene.home.uri("web"), now() - 7_200).identity();
    scene.is_refused(&expired).await;
}

#[tokio::test]
async fn rejects_client_without_certificate() {
    let scene = Scene::new().await;
    let mut config = scene.good_config();
    config.client_auth_cert_resolver = Arc::new(NoCertificate);
    scene.is_refused_with(config).await;
}

#[tokio::test]
async fn rejects_certificate_without_matching_key() {
    let scene = Scene::new().await;
    let leaf = scene.home.leaf(&scene.home.uri("web"), now());
    let other = scene.home.leaf(&scene.home.uri("spy"), now());
    assert!(ServiceIdentity::new(&leaf.chain_pem, &other.private_key).is_err());
    let chain = CertificateDer::pem_slice_iter(leaf.chain_pem.as_bytes()).map(Result::unwrap);
    let key = PrivateKeyDer::from_pem_slice(other.private_key.expose().as_bytes()).unwrap();
    let copied = CertifiedKey::new(chain.collect(), any_supported_type(&key).unwrap());
    let mut config = scene.good_config();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(copied));
    scene.is_refused_with(config).await;
}

#[tokio::test]
async fn stalled_handshake_times_out() {
    let (home, backend, port) = (Cluster::new("home"), Backend::start("").await, free_port().await);
    let mut plan = open_plan("db", &home, port, backend.port);
    plan.inbound.as_mut().unwrap().handshake_timeout = Duration::from_millis(200);
    let db = Sidecar::start(plan, home.identity("db"));
    let mut silent = connect(port).await;
    let ended = soon("the idle client is disconnected", silent.read(&mut [0; 16])).await;
    assert!(matches!(ended, Ok(0) | Err(_)));
    until("the rejection is counted", || async {
        (db.counters.read().failed_handshakes == 1).then_some(())
    })
    .await;
    assert_eq!(backend.accepted(), 0);
}

#[tokio::test]
async fn stalled_handshakes_do_not_block_new_clients() {
    let (home, backend, port) = (Cluster::new("home"), Backend::start("").await, free_port().await);
    let plan = open_plan("db", &home, port, backend.port);
    let limits = Limits { half_open: 50, ..Limits::default() };
    let db = Sidecar::with(plan, home.identity("db"), PlanAlone, limits);
    drop(connect(port).await);
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
    }
    let answer =
        soon("a response despite stalled handshakes", call(port, &home.identity("web"), &home))
            .await;
    assert_eq!(answer.unwrap(), "hello");
    until("the oldest handshakes are evicted", || async {
        (db.counters.read().failed_handshakes >= 350).then_some(())
    })
    .await;
    assert_eq!(backend.accepted(), 1);
}
