//! Records the peers that still have a trusted CA's key after their peering has ended. Without the
//! record, proxies would stop checking datacenters, and such a peer would pass as another cluster.

use std::collections::BTreeSet;

use model::{
    Str, Timestamp,
    peering::{FormerPeer, TrustBundle},
};

use super::transaction::Transaction;
use crate::{Key, Store, apply_version::REMOVALS_VERSION, keys::peering_key};

/// Number of records above which only the first of each trust domain is stored. One suffices to
/// keep the check.
const MAX_FORMER_PEERS: usize = 1_000;
/// Maximum length of a peer's datacenter name, which becomes part of regular expressions.
const MAX_DATACENTER_BYTES: usize = 128;

/// Returns the datacenter of a bundle's peer in lowercase. It is empty if unknown or invalid.
pub(crate) fn normalize_datacenter(datacenter: &str) -> Str {
    let is_valid = datacenter.len() <= MAX_DATACENTER_BYTES
        && datacenter.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_valid { datacenter.to_ascii_lowercase().into() } else { Str::default() }
}

fn datacenter_of(store: &Store, bundle: &TrustBundle) -> Str {
    let row = store.peerings.get(&peering_key(&bundle.partition, &bundle.peer_name));
    row.map(|row| normalize_datacenter(&row.peering.remote.datacenter)).unwrap_or_default()
}

/// Returns the IDs of the roots that verify `trust_domain` for a cluster other than the peer in
/// `datacenter`.
fn shared_roots(store: &Store, trust_domain: &str, datacenter: &str) -> BTreeSet<Str> {
    if let Some(ca) = store.ca_state().filter(|ca| ca.trust_domain() == trust_domain) {
        return ca.roots.iter().map(|root| FormerPeer::root_id(&root.root_cert)).collect();
    }
    let bundles = store.trust_bundles.rows.values().map(|row| &*row.value);
    let others = bundles.filter(|bundle| {
        bundle.trust_domain.eq_ignore_ascii_case(trust_domain)
            && *datacenter_of(store, bundle) != *datacenter
    });
    others.flat_map(|bundle| &bundle.root_pems).map(|pem| FormerPeer::root_id(pem)).collect()
}

/// Returns `true` while a root whose key the former peer may have is trusted for another cluster.
pub(crate) fn has_trusted_root(store: &Store, peer: &FormerPeer) -> bool {
    !shared_roots(store, &peer.trust_domain, &peer.datacenter).is_disjoint(&peer.roots)
}

/// Returns the record that the end of a bundle's peering leaves, if the peer shares a CA.
fn describe(store: &Store, bundle: &TrustBundle, now: Timestamp) -> Option<FormerPeer> {
    let trust_domain = bundle.trust_domain.to_ascii_lowercase();
    let datacenter = datacenter_of(store, bundle);
    let roots = shared_roots(store, &trust_domain, &datacenter);
    (!roots.is_empty()).then(|| FormerPeer {
        name: bundle.peer_name.clone(),
        partition: bundle.partition.clone(),
        trust_domain: trust_domain.into(),
        datacenter,
        roots,
        ended_at: now,
    })
}

/// Records the peer of the trust bundle at `key`, which is about to be deleted or replaced.
pub(super) fn record(tx: &mut Transaction<'_>, key: &Key) {
    let bundle = tx.store.trust_bundles.get(key);
    if let Some(peer) = bundle.and_then(|bundle| describe(tx.store, bundle, tx.now())) {
        put(tx, peer);
    }
}

fn put(tx: &mut Transaction<'_>, peer: FormerPeer) {
    let domain = Key::of(&[&peer.trust_domain]);
    let key = domain.extended(&[&peer.datacenter]);
    let table = &tx.store.former_peers;
    let is_full = table.rows.len() >= MAX_FORMER_PEERS
        && table.get(&key).is_none()
        && table.range(&domain).any(|(_, row)| row.value.roots.is_superset(&peer.roots));
    if tx.store.apply_version >= REMOVALS_VERSION && !is_full {
        tx.put(|store| &mut store.former_peers, key, peer);
    }
}

/// Adds to a restored store the former peers of `running`, and its peers that the restore ends.
pub(super) fn keep(tx: &mut Transaction<'_>, running: &Store) {
    for row in running.former_peers.rows.values() {
        put(tx, FormerPeer::clone(&row.value));
    }
    for (key, row) in running.trust_bundles.rows.iter() {
        let restored = tx.store.trust_bundles.get(key);
        if restored.is_none_or(|restored| restored.trust_domain != row.value.trust_domain)
            && let Some(peer) = describe(running, &row.value, tx.now())
        {
            put(tx, peer);
        }
    }
}

/// Returns the keys of the records whose roots are no longer trusted.
pub(super) fn obsolete(store: &Store) -> Vec<Key> {
    let rows = store.former_peers.rows.iter();
    rows.filter(|(_, row)| !has_trusted_root(store, &row.value))
        .map(|(key, _)| key.clone())
        .collect()
}
