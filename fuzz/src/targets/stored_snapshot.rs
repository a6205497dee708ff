//! Fuzzes state store snapshots (`state::Store`).

use state::{Store, query};

use super::store;
use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "format",
    "index",
    "nodes",
    "services",
    "services_by_name",
    "checks",
    "kv",
    "config",
    "partitions",
    "namespaces",
    "peerings",
    "secrets",
    "trust_bundles",
    "imports",
    "ca",
    "apply_version",
    "remembered",
    "rows",
    "graves",
    "floor",
];

/// Checks that a decoded store round-trips and can serve queries.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let store = match Store::read_snapshot(data) {
        Ok(store) => store,
        Err(error) => return invariant::assert_one_line(&error.to_string(), data),
    };
    let bytes = store.write_snapshot().expect("every store encodes");
    let decoded = Store::read_snapshot(&bytes).expect("a written snapshot decodes");
    assert!(decoded.write_snapshot() == Ok(bytes), "the snapshot does not round-trip");
    let _ = store::local_rows(&store);
    let _ = (store.usage(), store.ca_state(), store.all_peerings());
    store.query_tracked(&query::PartitionList);
    store.query_tracked(&query::PeeringList { partition: "default".into() });
}
