//! Stores as snapshots keep them (`state::Store`).

use state::{Store, query};

use super::store;
use crate::law;

/// Words that the parser knows.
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

/// A store that is read answers questions; it is written and read again as the same.
///
/// # Panics
/// When a law is broken.
pub fn run(data: &[u8]) {
    let store = match Store::read_snapshot(data) {
        Ok(store) => store,
        Err(error) => return law::one_line(&error.to_string(), data),
    };
    let bytes = store.write_snapshot().expect("every store can be stored");
    let again = Store::read_snapshot(&bytes).expect("what we write we read");
    assert!(again.write_snapshot() == Ok(bytes), "a snapshot is another one when read");
    let _ = store::local_rows(&store);
    let _ = (store.usage(), store.ca_state(), store.all_peerings());
    store.query_tracked(&query::PartitionList);
    store.query_tracked(&query::PeeringList { partition: "default".into() });
}
