//! Whether a peer's roots are to speak for a trust domain that belongs to somebody else. Stored,
//! they would let it pass its services off as those of the other cluster.

use model::{Str, peering::TrustBundle, tenancy::default_name};
use state::{Reader, Store, query};

/// Whose trust domain it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Rival {
    #[error("trust domain {0:?} is this cluster's own: no peer may speak for it")]
    Ourselves(Str),
    #[error("peer {peer:?} speaks for trust domain {trust_domain:?} already")]
    Peer { peer: Str, trust_domain: Str },
}

/// The one that `bundle`, of the peering with the id `id`, would compete with.
pub(super) fn rival(bundle: &TrustBundle, id: &str, store: &Store) -> Option<Rival> {
    let trust_domain = &bundle.trust_domain;
    let claimed = |domain: &str| domain.eq_ignore_ascii_case(trust_domain);
    if let Some(ca) = store.ca_state().filter(|ca| claimed(&ca.trust_domain())) {
        // Partitions of one cluster may be peers.
        let is_ours = |pem: &String| ca.roots.iter().any(|root| root.root_cert == *pem);
        return (!bundle.root_pems.iter().all(is_ours))
            .then(|| Rival::Ourselves(trust_domain.clone()));
    }
    // Services know the peers of their own partition only: two of our partitions may have one peer.
    let own = store.peering_with_id(id).map(|row| row.peering.partition.clone());
    let own = own.unwrap_or_else(default_name);
    let others = store.all_peerings();
    let others = others.iter().map(|row| &row.peering).filter(|peering| peering.partition == own);
    others.filter(|peering| &*peering.id != id && peering.state.is_live()).find_map(|peering| {
        let (partition, peer) = (peering.partition.clone(), peering.name.clone());
        let query = query::TrustBundleGet { partition, peer };
        let other = Reader::new(store).query(&query)?;
        let is_rival = claimed(&other.trust_domain) && !are_of_one_cluster(bundle, &other);
        let (peer, trust_domain) = (peering.name.clone(), trust_domain.clone());
        is_rival.then_some(Rival::Peer { peer, trust_domain })
    })
}

/// A cluster with several peerings has the same roots in each, though one may hear of a new root
/// first.
fn are_of_one_cluster(one: &TrustBundle, other: &TrustBundle) -> bool {
    one.root_pems.iter().any(|root| other.root_pems.contains(root))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use state::{Command, Envelope, FORMAT, Reply, RequestId};

    use super::*;

    fn run(store: &mut Store, command: &Value) -> Reply {
        let index = store.index() + 1;
        let command: Command = serde_json::from_value(command.clone()).unwrap();
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
        let reply = store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    fn bundle(domain: &str, partition: &str, roots: &[&str]) -> TrustBundle {
        TrustBundle {
            trust_domain: domain.into(),
            exported_partition: partition.into(),
            root_pems: roots.iter().map(|root| (*root).to_owned()).collect(),
            ..TrustBundle::default()
        }
    }

    /// The cluster `home`, which has the peer `east`.
    fn store() -> Store {
        let mut store = Store::default();
        let root = json!({
            "ID": "r", "Name": "r", "SerialNumber": 8, "SigningKeyID": "cc", "ExternalTrustDomain": "home",
            "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "h",
            "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        });
        run(
            &mut store,
            &json!({"CaInitialise": {"cluster_id": "home", "roots": [root], "private_key": "k"}}),
        );
        let row = json!({"ID": "e", "Name": "east", "Partition": "default", "State": "PENDING"});
        let peering = json!({"peering": {"peering": row}, "establishment": "none"});
        run(&mut store, &json!({"PeeringGenerate": peering}));
        let begun = run(&mut store, &json!({"ImportBegin": {"id": "e"}}));
        let Reply::Index(epoch) = begun else { panic!("{begun:?}") };
        let east = serde_json::to_value(bundle("east.consul", "", &["e"])).unwrap();
        run(&mut store, &json!({"TrustBundlePut": {"id": "e", "epoch": epoch, "bundle": east}}));
        store
    }

    #[test]
    fn nobody_speaks_for_us_or_for_another_peer() {
        let mut store = store();
        let refused = |store: &Store, bundle: TrustBundle| {
            rival(&bundle, "other", store).map(|rival| rival.to_string())
        };
        let ours = refused(&store, bundle("HOME.consul", "", &["h", "x"])).unwrap();
        assert!(ours.contains("this cluster's own"), "{ours}");
        let easts = refused(&store, bundle("East.consul", "", &["x"])).unwrap();
        assert!(easts.starts_with("peer \"east\" speaks for"), "{easts}");
        assert!(refused(&store, bundle("east.consul", "team", &["x"])).is_some());
        assert_eq!(refused(&store, bundle("west.consul", "", &["w"])), None);
        assert_eq!(rival(&bundle("east.consul", "", &["new"]), "e", &store), None, "its own");

        // The same cluster as the peer of another partition of ours.
        run(&mut store, &json!({"PartitionPut": {"partition": {"Name": "red"}, "create": true}}));
        let row = json!({"ID": "r", "Name": "east", "Partition": "red", "State": "PENDING"});
        let peering = json!({"peering": {"peering": row}, "establishment": "none"});
        run(&mut store, &json!({"PeeringGenerate": peering}));
        assert_eq!(rival(&bundle("east.consul", "", &["e"]), "r", &store), None);

        // The same clusters once more, other partitions of them, and a peering that is gone.
        assert_eq!(refused(&store, bundle("east.consul", "", &["e"])), None);
        assert_eq!(refused(&store, bundle("east.consul", "team", &["e", "new"])), None);
        assert_eq!(refused(&store, bundle("home.consul", "team", &["h"])), None);
        run(&mut store, &json!({"PeeringDelete": {"partition": "default", "name": "east"}}));
        assert_eq!(refused(&store, bundle("east.consul", "", &["x"])), None);
    }
}
