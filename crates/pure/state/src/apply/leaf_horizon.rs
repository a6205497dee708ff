//! Computes the time by which all leaf certificates issued so far will have expired. The current
//! `LeafCertTTL` does not suffice, because it may have been longer.

use model::Timestamp;

use super::transaction::Transaction;
use crate::{Key, Store, apply_version::REMOVALS_VERSION};

/// Allowance for the clocks of proxies, and for a signature that is in progress: one hour.
const MARGIN_NANOS: i64 = 3_600 * 1_000_000_000;

pub(super) fn at(store: &Store, now: Timestamp) -> Timestamp {
    let ttl = store.ca_state().map_or(0, |ca| ca.settings().leaf_cert_ttl.0);
    let current = Timestamp(now.0.saturating_add(ttl).saturating_add(MARGIN_NANOS));
    store.leaf_horizon.get(&Key::of(&[])).map_or(current, |earlier| current.max(**earlier))
}

/// Stores the horizon that held before the CA's settings were replaced, if it is later than the
/// current one.
pub(super) fn keep(tx: &mut Transaction<'_>, earlier: Timestamp) {
    if tx.store.apply_version >= REMOVALS_VERSION && earlier > at(tx.store, tx.now()) {
        tx.put(|store| &mut store.leaf_horizon, Key::of(&[]), earlier);
    }
}
