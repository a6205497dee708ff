//! Tests of in-memory mutual TLS handshakes between services.

use std::{sync::Arc, time::Duration};

use model::{connect::CaSettings, peering::TrustBundle};
use pki::{
    NewRoot, ServiceCsr, ServiceIdentity, generate_service_csr, issue_service_leaf, leaf_uri,
    new_root,
};
use rustls::{ClientConfig, Error, ServerConfig};

use crate::{handshake::run_handshake, now};

fn root(cluster: &str) -> NewRoot {
    new_root(cluster, &CaSettings::default(), now()).unwrap()
}

fn issue_identity(root: &NewRoot, uri: &str) -> ServiceIdentity {
    let new = generate_service_csr(uri).unwrap();
    let request = ServiceCsr::from_pem(&new.csr_pem).unwrap();
    let NewRoot { root, private_key } = root;
    let leaf =
        issue_service_leaf(root, private_key, &request, "dc1", now(), Duration::from_secs(3_600));
    ServiceIdentity::new(&leaf.unwrap().chain_pem, &new.private_key).unwrap()
}

fn trust_bundle(root: &NewRoot, domain: &str, peer: &str, partition: &str) -> TrustBundle {
    TrustBundle {
        trust_domain: domain.into(),
        peer_name: peer.into(),
        root_pems: vec!["damaged".to_owned(), root.root.root_cert.clone()],
        exported_partition: partition.into(),
        ..TrustBundle::default()
    }
}

fn connect(client: &Arc<ClientConfig>, server: &Arc<ServerConfig>) -> Result<String, Error> {
    let (_, server) = run_handshake(client, server, "db.default.dc1.internal.home.consul")?;
    Ok(leaf_uri(server.peer_certificates().unwrap()).unwrap())
}

const DB_URI: &str = "spiffe://home.consul/ns/default/dc/dc1/svc/db";

#[test]
fn clients_are_verified_by_cluster_and_partition() {
    let (home, east) = (root("home"), root("east"));
    let local_bundle = trust_bundle(&home, "home.consul", "", "");
    let db = issue_identity(&home, DB_URI);
    let team = "spiffe://east.consul/ap/team/ns/default/dc/dc1/svc/web";
    let plain = "spiffe://east.consul/ns/default/dc/dc1/svc/web";
    let local_uri = "spiffe://home.consul/ap/any/ns/default/dc/dc1/svc/web";
    for (caller, uri, partition, is_accepted) in [
        (&home, local_uri, "", true),
        (&east, plain, "", true),
        (&east, plain, "default", true),
        (&east, plain, "team", false),
        (&east, team, "Team", true),
        (&east, team, "", false),
    ] {
        let peer = trust_bundle(&east, "East.consul", "east", partition);
        let server = db.server_config(&[&local_bundle, &peer]).unwrap();
        let client =
            issue_identity(caller, uri).client_config(&local_bundle, &[DB_URI.into()]).unwrap();
        let result = connect(&client, &server);
        assert_eq!(result.is_ok(), is_accepted, "{uri} {partition}: {result:?}");
        assert!(result.is_err() || result.unwrap() == uri);
    }
}

#[test]
fn server_must_present_expected_identity() {
    let (home, east) = (root("home"), root("east"));
    let local_bundle = trust_bundle(&home, "home.consul", "", "");
    let server = issue_identity(&home, DB_URI).server_config(&[&local_bundle]).unwrap();
    let web = issue_identity(&home, "spiffe://home.consul/ns/default/dc/dc1/svc/web");
    let peer_bundle = trust_bundle(&home, "home.consul", "home", "");
    let upper = DB_URI.replace("home", "HOME");
    for (trust_bundle, id, is_accepted) in [
        (&local_bundle, DB_URI, true),
        (&local_bundle, upper.as_str(), true),
        // The catalog finds a local service by its name in any case. A peer states exact IDs.
        (&local_bundle, "spiffe://home.consul/ns/default/dc/dc1/svc/DB", true),
        (&peer_bundle, "spiffe://home.consul/ns/default/dc/dc1/svc/DB", false),
        (&peer_bundle, DB_URI, true),
        (&local_bundle, "spiffe://home.consul/ns/default/dc/dc2/svc/db", false),
        (&trust_bundle(&east, "home.consul", "", ""), DB_URI, false),
        // This bundle has the correct roots but a different trust domain.
        (&trust_bundle(&home, "east.consul", "east", ""), DB_URI, false),
    ] {
        let client = web.client_config(trust_bundle, &[id.into()]).unwrap();
        let result = connect(&client, &server);
        assert_eq!(result.is_ok(), is_accepted, "{id} {}: {result:?}", trust_bundle.trust_domain);
    }
}
