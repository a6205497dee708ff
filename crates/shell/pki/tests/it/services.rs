//! In-memory mutual TLS between services.

use std::{sync::Arc, time::Duration};

use model::{connect::CaSettings, peering::TrustBundle};
use pki::{
    NewRoot, ServiceIdentity, ServiceRequest, issue_service, new_root, request_service,
    service_uri_of,
};
use rustls::{ClientConfig, Error, ServerConfig};

use crate::{handshake::shake_hands, now};

fn root(cluster: &str) -> NewRoot {
    new_root(cluster, &CaSettings::default(), now()).unwrap()
}

fn identity(root: &NewRoot, uri: &str) -> ServiceIdentity {
    let new = request_service(uri).unwrap();
    let request = ServiceRequest::read(&new.csr_pem).unwrap();
    let NewRoot { root, private_key } = root;
    let leaf = issue_service(root, private_key, &request, "dc1", now(), Duration::from_secs(3_600));
    ServiceIdentity::new(&leaf.unwrap().chain_pem, &new.private_key).unwrap()
}

fn bundle(root: &NewRoot, domain: &str, peer: &str, partition: &str) -> TrustBundle {
    TrustBundle {
        trust_domain: domain.into(),
        peer_name: peer.into(),
        root_pems: vec!["damaged".to_owned(), root.root.root_cert.clone()],
        exported_partition: partition.into(),
        ..TrustBundle::default()
    }
}

fn meet(client: &Arc<ClientConfig>, server: &Arc<ServerConfig>) -> Result<String, Error> {
    let (_, server) = shake_hands(client, server, "db.default.dc1.internal.home.consul")?;
    Ok(service_uri_of(server.peer_certificates().unwrap()).unwrap())
}

const DB: &str = "spiffe://home.consul/ns/default/dc/dc1/svc/db";

#[test]
fn clients_are_verified_by_cluster_and_partition() {
    let (home, east) = (root("home"), root("east"));
    let own = bundle(&home, "home.consul", "", "");
    let db = identity(&home, DB);
    let team = "spiffe://east.consul/ap/team/ns/default/dc/dc1/svc/web";
    let plain = "spiffe://east.consul/ns/default/dc/dc1/svc/web";
    let of_ours = "spiffe://home.consul/ap/any/ns/default/dc/dc1/svc/web";
    for (caller, uri, partition, is_let_in) in [
        (&home, of_ours, "", true),
        (&east, plain, "", true),
        (&east, plain, "default", true),
        (&east, plain, "team", false),
        (&east, team, "Team", true),
        (&east, team, "", false),
    ] {
        let peer = bundle(&east, "East.consul", "east", partition);
        let server = db.server_config(&[&own, &peer]).unwrap();
        let client = identity(caller, uri).client_config(&own, &[DB.into()]).unwrap();
        let met = meet(&client, &server);
        assert_eq!(met.is_ok(), is_let_in, "{uri} {partition}: {met:?}");
        assert!(met.is_err() || met.unwrap() == uri);
    }
}

#[test]
fn server_must_present_expected_identity() {
    let (home, east) = (root("home"), root("east"));
    let own = bundle(&home, "home.consul", "", "");
    let server = identity(&home, DB).server_config(&[&own]).unwrap();
    let web = identity(&home, "spiffe://home.consul/ns/default/dc/dc1/svc/web");
    let upper = DB.replace("home", "HOME");
    for (bundle, id, is_accepted) in [
        (&own, DB, true),
        (&own, upper.as_str(), true),
        (&own, "spiffe://home.consul/ns/default/dc/dc1/svc/DB", false),
        (&own, "spiffe://home.consul/ns/default/dc/dc2/svc/db", false),
        (&bundle(&east, "home.consul", "", ""), DB, false),
        // Correct roots, but a different trust domain.
        (&bundle(&home, "east.consul", "east", ""), DB, false),
    ] {
        let client = web.client_config(bundle, &[id.into()]).unwrap();
        let met = meet(&client, &server);
        assert_eq!(met.is_ok(), is_accepted, "{id} {}: {met:?}", bundle.trust_domain);
    }
}
