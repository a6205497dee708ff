//! Detects trust bundles that claim another cluster's trust domain. Storing one would let the peer
//! impersonate that cluster's services.

use model::{Str, peering::TrustBundle, tenancy::default_name};
use state::{Reader, Store, query};

/// A claim on a trust domain that belongs to this cluster or to another peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TrustDomainConflict {
    #[error("trust domain {0:?} belongs to this cluster and cannot be claimed by a peer")]
    LocalCluster(Str),
    #[error("peer {peer:?} already uses trust domain {trust_domain:?}")]
    Peer { peer: Str, trust_domain: Str },
}

/// Returns the conflict, if any, that `bundle` would cause when stored for the peering `id`.
pub(super) fn find_conflict(
    bundle: &TrustBundle,
    id: &str,
    store: &Store,
) -> Option<TrustDomainConflict> {
    let trust_domain = &bundle.trust_domain;
    let is_claimed = |domain: &str| domain.eq_ignore_ascii_case(trust_domain);
    if let Some(ca) = store.ca_state().filter(|ca| is_claimed(&ca.trust_domain())) {
        // A peer in the local trust domain needs only one root in common with this cluster. Proxies
        // verify it with the local roots only, so its other roots have no effect.
        let is_local_root = |pem: &String| {
            ca.roots.iter().any(|root| root.root_cert.split_whitespace().eq(pem.split_whitespace()))
        };
        return (!bundle.root_pems.iter().any(is_local_root))
            .then(|| TrustDomainConflict::LocalCluster(trust_domain.clone()));
    }
    // Peers are scoped to a partition, so two local partitions may peer with the same cluster.
    let local_partition = store.peering_by_id(id).map(|row| row.peering.partition.clone());
    let local_partition = local_partition.unwrap_or_else(default_name);
    let others = state::peering::trust_bundles_where(store, &local_partition, |other| {
        is_claimed(&other.trust_domain) && !has_common_root(bundle, other)
    });
    others.iter().find_map(|other| {
        let name = other.peer_name.clone();
        let query = query::PeeringGet { partition: local_partition.clone(), name };
        let row = Reader::new(store).query(&query)?;
        (&*row.peering.id != id && row.peering.state.is_live()).then(|| TrustDomainConflict::Peer {
            peer: row.peering.name.clone().into(),
            trust_domain: trust_domain.clone(),
        })
    })
}

/// Returns `true` if the bundles share a root certificate. Requiring identical roots would be too
/// strict, because during a CA rotation the new root may arrive on one peering before another.
fn has_common_root(bundle: &TrustBundle, other: &TrustBundle) -> bool {
    bundle.root_pems.iter().any(|root| other.root_pems.contains(root))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use state::{Command, Envelope, FORMAT, Reply, RequestId};

    use super::*;

    fn apply(store: &mut Store, command: &Value) -> Reply {
        let index = store.index() + 1;
        let command: Command = serde_json::from_value(command.clone()).unwrap();
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
        let reply = store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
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

    /// Returns the store of cluster `home`, which has the peer `east`.
    fn store() -> Store {
        let mut store = Store::default();
        let root = json!({
            "ID": "r", "Name": "r", "SerialNumber": 8, "SigningKeyID": "cc", "ExternalTrustDomain": "home",
            "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "h",
            "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        });
        apply(
            &mut store,
            &json!({"CaInitialise": {"cluster_id": "home", "roots": [root], "private_key": "k"}}),
        );
        let row = json!({"ID": "e", "Name": "east", "Partition": "default", "State": "PENDING"});
        let peering = json!({"peering": {"peering": row}, "establishment": "none"});
        apply(&mut store, &json!({"PeeringGenerate": peering}));
        let begun = apply(&mut store, &json!({"ImportBegin": {"id": "e"}}));
        let Reply::Index(epoch) = begun else { panic!("{begun:?}") };
        let east = serde_json::to_value(bundle("east.consul", "", &["e"])).unwrap();
        apply(&mut store, &json!({"TrustBundlePut": {"id": "e", "epoch": epoch, "bundle": east}}));
        store
    }

    #[test]
    fn rejects_claim_on_local_or_other_peer_trust_domain() {
        let mut store = store();
        let conflict_message = |store: &Store, bundle: TrustBundle| {
            find_conflict(&bundle, "other", store).map(|conflict| conflict.to_string())
        };
        let local_error = conflict_message(&store, bundle("HOME.consul", "", &["x"])).unwrap();
        assert!(local_error.contains("belongs to this cluster"), "{local_error}");
        let peer_error = conflict_message(&store, bundle("East.consul", "", &["x"])).unwrap();
        assert!(peer_error.starts_with("peer \"east\" already uses"), "{peer_error}");
        assert!(conflict_message(&store, bundle("east.consul", "team", &["x"])).is_some());
        assert_eq!(conflict_message(&store, bundle("west.consul", "", &["w"])), None);
        assert_eq!(
            find_conflict(&bundle("east.consul", "", &["new"]), "e", &store),
            None,
            "a peer may replace its own roots"
        );

        // Peering a second local partition with the same remote cluster is not a conflict.
        apply(&mut store, &json!({"PartitionPut": {"partition": {"Name": "red"}, "create": true}}));
        let row = json!({"ID": "r", "Name": "east", "Partition": "red", "State": "PENDING"});
        let peering = json!({"peering": {"peering": row}, "establishment": "none"});
        apply(&mut store, &json!({"PeeringGenerate": peering}));
        assert_eq!(find_conflict(&bundle("east.consul", "", &["e"]), "r", &store), None);

        // None of these is a conflict: a second peering with the same cluster, a peering with
        // another partition of a known cluster, and reuse of a deleted peering's trust domain.
        assert_eq!(conflict_message(&store, bundle("east.consul", "", &["e"])), None);
        assert_eq!(conflict_message(&store, bundle("east.consul", "team", &["e", "new"])), None);
        assert_eq!(conflict_message(&store, bundle("home.consul", "team", &["h\n", "new"])), None);
        apply(&mut store, &json!({"PeeringDelete": {"partition": "default", "name": "east"}}));
        assert_eq!(conflict_message(&store, bundle("east.consul", "", &["x"])), None);
    }
}
