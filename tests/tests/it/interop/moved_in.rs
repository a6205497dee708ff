//! Tests migration from Consul. A Proconsul server replaces a Consul server at the same addresses
//! and restores that server's snapshot. The peer cluster, which still runs Consul, must keep
//! working without changes.

use model::{Secret, Str, peering::TrustBundle};
use pki::ServiceIdentity;
use product_tests::agent::{Agent, AgentSpec};
use product_tests::scratch::Scratch;
use serde_json::Value;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::Implementation;
use crate::consul_binary;
use crate::peers::{self, Cluster};

#[test]
#[ignore = "release: consul"]
fn migrates_dialer_from_consul_snapshot() {
    scenario(|acceptor, dialer| (dialer, acceptor));
}

#[test]
#[ignore = "release: consul"]
fn migrates_acceptor_from_consul_snapshot() {
    scenario(|acceptor, dialer| (acceptor, dialer));
}

/// Migrates one of two peered Consul clusters to Proconsul. `roles` maps (acceptor, dialer) to
/// (cluster to migrate, cluster that stays on Consul).
fn scenario(roles: fn(Cluster, Cluster) -> (Cluster, Cluster)) {
    let oracle = Implementation::Consul.binary();
    let scratch = Scratch::new("moved-in").unwrap();
    let acceptor = Cluster::start(&scratch, &oracle, "alpha", "to-beta");
    let dialer = Cluster::start(&scratch, &oracle, "beta", "to-alpha");
    peers::connect_with_retry(&acceptor, &dialer);
    let (migrating, remaining) = roles(acceptor, dialer);
    for (exporter, importer, service) in
        [(&migrating, &remaining, "old"), (&remaining, &migrating, "theirs")]
    {
        exporter.register(service, 80);
        exporter.export(&[service]);
        importer.wait_for_imported(service, "passing");
    }
    let pre_migration_identity = fetch_identity(&migrating, "old");
    let saved = migrating.agent.cli(&["snapshot", "save", "moves.snap"]).unwrap();
    assert!(saved.status.success(), "{saved:?}");

    // These changes are not in the snapshot.
    migrating.register("late", 81);
    migrating.export(&["old", "late"]);
    remaining.wait_for_imported("late", "passing");
    let spec = AgentSpec {
        binary: consul_binary(),
        node: "newcomer".to_owned(),
        ..migrating.agent.spec.clone()
    };
    let peer = migrating.peer;
    drop(migrating);
    remaining.register("meanwhile", 82);
    remaining.export(&["meanwhile"]);

    let migrated = Cluster { agent: Agent::start(&scratch, spec).unwrap(), peer };
    let restored = migrated.agent.cli(&["snapshot", "restore", "moves.snap"]).unwrap();
    assert_eq!(String::from_utf8_lossy(&restored.stdout), "Restored snapshot\n", "{restored:?}");
    migrated.wait_for_state("ACTIVE");
    remaining.wait_for_state("ACTIVE");
    remaining.wait_for_removed("late");
    remaining.wait_for_imported("old", "passing");
    migrated.wait_for_removed("theirs");
    migrated.wait_for_imported("meanwhile", "passing");
    for (exporter, importer, existing) in
        [(&migrated, &remaining, "old"), (&remaining, &migrated, "meanwhile")]
    {
        exporter.register("new", 83);
        exporter.export(&[existing, "new"]);
        importer.wait_for_imported("new", "passing");
        exporter.set_check("new", "fail");
        importer.wait_for_imported("new", "critical");
    }

    // Certificates from before the migration stay valid, and the peer trusts new ones.
    let (migrated_identity, peer_identity) =
        (fetch_identity(&migrated, "new"), fetch_identity(&remaining, "new"));
    let local_roots = fetch_local_roots(&migrated);
    assert_mtls_handshake(
        (&pre_migration_identity, &local_roots),
        (&migrated_identity, &local_roots),
    );
    assert_mtls_handshake(
        (&peer_identity, &fetch_peer_roots(&remaining, &migrated)),
        (&migrated_identity, &fetch_peer_roots(&migrated, &remaining)),
    );
}

fn fetch_identity(cluster: &Cluster, service: &str) -> ServiceIdentity {
    let leaf = cluster.request_json("GET", &format!("/v1/agent/connect/ca/leaf/{service}"), "");
    let text = |field: &str| leaf[field].as_str().unwrap().to_owned();
    ServiceIdentity::new(&text("CertPEM"), &Secret::new(text("PrivateKeyPEM"))).unwrap()
}

/// Returns a cluster's own CA roots.
fn fetch_local_roots(cluster: &Cluster) -> TrustBundle {
    let roots = cluster.request_json("GET", "/v1/connect/ca/roots", "");
    let pems = roots["Roots"].as_array().unwrap().iter().map(|root| &root["RootCert"]);
    trust_bundle(&roots["TrustDomain"], pems)
}

/// Returns the CA roots of the cluster `source`, as imported by `importer`.
fn fetch_peer_roots(importer: &Cluster, source: &Cluster) -> TrustBundle {
    let peering = importer.request_json("GET", &format!("/v1/peering/{}", importer.peer), "");
    let pems = peering["PeerCAPems"].as_array().unwrap().iter();
    let domain = &source.request_json("GET", "/v1/connect/ca/roots", "")["TrustDomain"];
    TrustBundle { peer_name: importer.peer.into(), ..trust_bundle(domain, pems) }
}

fn trust_bundle<'v>(trust_domain: &Value, pems: impl Iterator<Item = &'v Value>) -> TrustBundle {
    TrustBundle {
        trust_domain: trust_domain.as_str().unwrap().into(),
        root_pems: pems.map(|pem| pem.as_str().unwrap().to_owned()).collect(),
        ..TrustBundle::default()
    }
}

/// Asserts that an mTLS handshake succeeds. Each side has its identity and the roots it uses to
/// verify the other.
fn assert_mtls_handshake(
    caller: (&ServiceIdentity, &TrustBundle),
    callee: (&ServiceIdentity, &TrustBundle),
) {
    let id: Str = callee.0.uri().into();
    let client = TlsConnector::from(caller.0.client_config(caller.1, &[id]).unwrap());
    let server = TlsAcceptor::from(callee.0.server_config(&[callee.1]).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (client_result, server_result) = runtime.block_on(async {
        let (client_io, server_io) = tokio::io::duplex(1 << 16);
        tokio::join!(client.connect(pki::sni("callee"), client_io), server.accept(server_io))
    });
    client_result.unwrap();
    server_result.unwrap();
}
