//! Migration from Consul: our server replaces a Consul server at the same addresses and restores
//! its snapshot. Its Consul peer keeps working without any change.

use model::{Secret, Str, peering::TrustBundle};
use pki::ServiceIdentity;
use product_tests::agent::{Agent, Plan};
use product_tests::scratch::Scratch;
use serde_json::Value;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::Maker;
use crate::consul;
use crate::peers::{self, Cluster};

#[test]
fn migrates_dialer_from_consul_snapshot() {
    story(|generator, dialer| (dialer, generator));
}

#[test]
fn migrates_acceptor_from_consul_snapshot() {
    story(|generator, dialer| (generator, dialer));
}

/// `roles` maps (acceptor, dialer) to (migrating, remaining).
fn story(roles: fn(Cluster, Cluster) -> (Cluster, Cluster)) {
    let Some(oracle) = Maker::Oracle.binary() else { return };
    let scratch = Scratch::new("moved-in").unwrap();
    let generator = Cluster::start(&scratch, &oracle, "alpha", "to-beta");
    let dialer = Cluster::start(&scratch, &oracle, "beta", "to-alpha");
    peers::connect_in_the_end(&generator, &dialer);
    let (moves, stays) = roles(generator, dialer);
    for (exporter, importer, service) in [(&moves, &stays, "old"), (&stays, &moves, "theirs")] {
        exporter.register(service, 80);
        exporter.export(&[service]);
        importer.see_imported(service, "passing");
    }
    let made_before = identity(&moves, "old");
    let saved = moves.agent.cli(&["snapshot", "save", "moves.snap"]).unwrap();
    assert!(saved.status.success(), "{saved:?}");

    // These changes are not in the snapshot.
    moves.register("late", 81);
    moves.export(&["old", "late"]);
    stays.see_imported("late", "passing");
    let plan = Plan { binary: consul(), node: "newcomer".to_owned(), ..moves.agent.plan.clone() };
    let peer = moves.peer;
    drop(moves);
    stays.register("meanwhile", 82);
    stays.export(&["meanwhile"]);

    let moved = Cluster { agent: Agent::start(&scratch, plan).unwrap(), peer };
    let restored = moved.agent.cli(&["snapshot", "restore", "moves.snap"]).unwrap();
    assert_eq!(String::from_utf8_lossy(&restored.stdout), "Restored snapshot\n", "{restored:?}");
    moved.see_state("ACTIVE");
    stays.see_state("ACTIVE");
    stays.see_gone("late");
    stays.see_imported("old", "passing");
    moved.see_gone("theirs");
    moved.see_imported("meanwhile", "passing");
    for (exporter, importer, known) in [(&moved, &stays, "old"), (&stays, &moved, "meanwhile")] {
        exporter.register("new", 83);
        exporter.export(&[known, "new"]);
        importer.see_imported("new", "passing");
        exporter.set_check("new", "fail");
        importer.see_imported("new", "critical");
    }

    // Certificates from before the migration stay valid, and the peer trusts new ones.
    let (ours, theirs) = (identity(&moved, "new"), identity(&stays, "new"));
    let own = roots(&moved);
    meet((&made_before, &own), (&ours, &own));
    meet((&theirs, &roots_at(&stays, &moved)), (&ours, &roots_at(&moved, &stays)));
}

fn identity(cluster: &Cluster, service: &str) -> ServiceIdentity {
    let leaf = cluster.ask("GET", &format!("/v1/agent/connect/ca/leaf/{service}"), "");
    let text = |field: &str| leaf[field].as_str().unwrap().to_owned();
    ServiceIdentity::new(&text("CertPEM"), &Secret::new(text("PrivateKeyPEM"))).unwrap()
}

/// Returns a cluster's own CA roots.
fn roots(of: &Cluster) -> TrustBundle {
    let roots = of.ask("GET", "/v1/connect/ca/roots", "");
    let pems = roots["Roots"].as_array().unwrap().iter().map(|root| &root["RootCert"]);
    bundle(&roots["TrustDomain"], pems)
}

/// Returns one cluster's roots as imported by its peer.
fn roots_at(knows: &Cluster, of: &Cluster) -> TrustBundle {
    let peering = knows.ask("GET", &format!("/v1/peering/{}", knows.peer), "");
    let pems = peering["PeerCAPems"].as_array().unwrap().iter();
    let domain = &of.ask("GET", "/v1/connect/ca/roots", "")["TrustDomain"];
    TrustBundle { peer_name: knows.peer.into(), ..bundle(domain, pems) }
}

fn bundle<'v>(trust_domain: &Value, pems: impl Iterator<Item = &'v Value>) -> TrustBundle {
    TrustBundle {
        trust_domain: trust_domain.as_str().unwrap().into(),
        root_pems: pems.map(|pem| pem.as_str().unwrap().to_owned()).collect(),
        ..TrustBundle::default()
    }
}

/// Asserts that an mTLS handshake succeeds. Each side has its identity and the roots it uses to
/// verify the other.
fn meet(caller: (&ServiceIdentity, &TrustBundle), callee: (&ServiceIdentity, &TrustBundle)) {
    let id: Str = callee.0.uri().into();
    let client = TlsConnector::from(caller.0.client_config(caller.1, &[id]).unwrap());
    let server = TlsAcceptor::from(callee.0.server_config(&[callee.1]).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (called, accepted) = runtime.block_on(async {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::join!(client.connect(pki::sni("callee"), near), server.accept(far))
    });
    called.unwrap();
    accepted.unwrap();
}
