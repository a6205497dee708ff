//! The removed hosts in the trust bundle, from one store to another.

use model::join::{DeniedHost, PeerDelivery};
use peering::{Event, Resource};
use serde_json::json;
use state::{
    Store,
    query::{DeniedHosts, DomainDenials, denials_for_peers},
};
use wire::Message;
use wire::peering::PeeringTrustBundle;
use wire::peerstream::replication_message::Response;

use crate::store_pair::{Cluster, StorePair};

fn pair() -> StorePair {
    let mut pair = StorePair::new();
    let root = json!({
        "ID": "aa", "Name": "n", "SerialNumber": 8, "SigningKeyID": "cc", "ExternalTrustDomain": "e",
        "NotBefore": "1970-01-01T00:00:00Z", "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "root\n",
        "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let ca = json!({"cluster_id": "e", "roots": [root], "private_key": "k"});
    pair.exporter.apply_json(json!({"CaInitialise": ca}));
    pair
}

/// Adds and removes a host of `web`, and returns its denial.
fn remove(cluster: &mut Cluster, node: &str) -> DeniedHost {
    let denials = |cluster: &Cluster| denials_for_peers(&cluster.store, "default");
    let before = denials(cluster);
    let token = json!({"accessor_id": node, "secret_id": format!("secret-{node}")});
    cluster.apply_json(json!({"HostJoin": {
        "partition": "default", "node": node, "claim": null,
        "tokens": [{"purpose": {"Service": "web"}, "policy": null, "token": token}],
    }}));
    cluster.apply_json(json!({"Removal": {"Remove": {
        "partition": "default", "node": node, "kind": "removed", "node_id": "", "raft_ids": [],
    }}}));
    denials(cluster).into_iter().find(|it| !before.contains(it)).unwrap()
}

fn stored(store: &Store) -> Vec<DomainDenials> {
    store.query(&DeniedHosts { partition: "default".into() })
}

fn delivery(pair: &StorePair, host: &DeniedHost) -> PeerDelivery {
    pair.exporter.link.status().removals.as_ref().unwrap().delivery(host, true)
}

#[test]
fn removals_reach_the_peer_at_most_every_five_seconds() {
    let mut pair = pair();
    pair.run();
    let first = remove(&mut pair.exporter, "a");
    assert_eq!(delivery(&pair, &first), PeerDelivery::Pending);
    pair.run();
    assert_eq!(delivery(&pair, &first), PeerDelivery::Stored);
    let expected = DomainDenials { peer: "east".into(), denials: vec![first].into() };
    assert_eq!(stored(&pair.importer.store), [expected]);

    let later = ["b", "c"].map(|node| remove(&mut pair.exporter, node));
    pair.sent.clear();
    pair.exporter.link.handle(Event::Timer, 4_999);
    pair.run();
    assert_eq!(pair.sent.len(), 0);
    assert_eq!(delivery(&pair, &later[0]), PeerDelivery::Pending);
    assert_eq!(pair.exporter.link.next_timeout(), Some(5_000));
    pair.exporter.link.handle(Event::Timer, 5_000);
    pair.run();
    assert_eq!(pair.sent.len(), 1);
    assert_eq!(delivery(&pair, &later[1]), PeerDelivery::Stored);
    assert_eq!(stored(&pair.importer.store)[0].denials.len(), 3);
    assert!(pair.is_proven());
}

#[test]
fn peer_gets_removals_only_once_it_announces_the_ability() {
    let mut pair = pair();
    let host = remove(&mut pair.exporter, "a");
    pair.importer.link.withhold_removals();
    pair.run();
    assert_eq!(delivery(&pair, &host), PeerDelivery::Unsupported);
    assert_eq!(stored(&pair.importer.store), []);
    pair.importer.link.accept_removals();
    pair.run();
    assert_eq!(delivery(&pair, &host), PeerDelivery::Stored);
    assert_eq!(*stored(&pair.importer.store)[0].denials, [host]);
}

#[test]
fn rejected_list_is_not_reported_as_stored() {
    let mut pair = pair();
    let host = remove(&mut pair.exporter, "a");
    pair.corrupt = |response: &mut Response| {
        let payload = response.resource.as_mut();
        let Some(payload) = payload.filter(|it| it.type_url == Resource::TrustBundle.url()) else {
            return;
        };
        let mut bundle = PeeringTrustBundle::decode(payload.value.as_slice()).unwrap();
        bundle.removals.as_mut().unwrap().hosts.extend_from_within(..);
        payload.value = bundle.encode_to_vec();
    };
    pair.run();
    assert_eq!(delivery(&pair, &host), PeerDelivery::Rejected);
    assert_eq!(stored(&pair.importer.store), []);
}

#[test]
fn list_outlasts_a_restore_and_ends_with_the_peering() {
    let mut pair = pair();
    pair.run();
    let mut archive = pair.importer.store.clone();
    remove(&mut pair.exporter, "a");
    pair.run();
    state::restore_access::keep(&mut archive, &pair.importer.store, None, model::Timestamp(0));
    assert_eq!(stored(&archive).len(), 1);

    let importer = &mut pair.importer;
    importer.apply_json(json!({"PeeringDelete": {"partition": "default", "name": "east"}}));
    importer.apply_json(json!({"PeeringCleanup": {"id": "east"}}));
    let row = json!({"peering": {"ID": "next", "Name": "east", "State": "PENDING"}});
    importer.apply_json(json!({"PeeringGenerate": {"peering": row, "establishment": "u"}}));
    assert_eq!(state::peer_removals::stored(&importer.store, "next"), []);
}
