//! Fuzzes SPIFFE IDs from untrusted certificates (`model::connect::spiffe_id`).

use model::connect::SpiffeId;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "spiffe://",
    "/ns/default",
    "/dc/dc1",
    "/svc/web",
    "/ap/team",
    "/agent/client",
    "/agent/server",
    "/gateway/mesh",
    "/id/7",
    "?",
    "#",
    "%2F",
    "%zz",
    "1.consul",
];

/// Checks that a service ID has no empty component and round-trips through its URI.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    let Some(SpiffeId::Service(id)) = SpiffeId::parse(text) else { return };
    let parts = [&id.partition, &id.namespace, &id.datacenter, &id.name];
    assert!(parts.iter().all(|part| !part.is_empty()), "{id:?}");
    let [partition, namespace, datacenter, name] = parts.map(|part| percent_encode(part));
    let uri =
        format!("spiffe://{}/ap/{partition}/ns/{namespace}/dc/{datacenter}/svc/{name}", id.host);
    assert_eq!(SpiffeId::parse(&uri), Some(SpiffeId::Service(id)));
}

fn percent_encode(part: &str) -> String {
    part.bytes().map(|byte| format!("%{byte:02x}")).collect()
}
