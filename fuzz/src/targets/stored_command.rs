//! Fuzzes Raft log commands (`state::Envelope`) and their effect on a store.

use state::{Envelope, Store};

use super::store;
use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "format",
    "now",
    "request_id",
    "command",
    "Register",
    "Deregister",
    "KvPut",
    "KvDelete",
    "ConfigPut",
    "ConfigDelete",
    "PartitionPut",
    "PartitionDelete",
    "NamespacePut",
    "NamespaceDelete",
    "TenancyCleanup",
    "CaInitialise",
    "PeeringGenerate",
    "PeeringExchange",
    "PeeringPromote",
    "PeeringEstablish",
    "PeeringDelete",
    "PeeringTerminate",
    "PeeringCleanup",
    "TrustBundlePut",
    "PeeringAddresses",
    "ImportBegin",
    "ReplaceImported",
    "RetainImported",
    "StageImported",
    "PatchImported",
    "ReapGraves",
    "RaiseApplyVersion",
    "default",
    "partition",
    "namespace",
    "\x01",
    "\x01",
];

/// Checks that a command round-trips, that applying it is deterministic, and that the resulting
/// snapshot round-trips.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let envelope = match Envelope::decode(data) {
        Ok(envelope) => envelope,
        Err(error) => return invariant::assert_one_line(&error.to_string(), data),
    };
    let bytes = envelope.encode().expect("every command encodes");
    let decoded = Envelope::decode(&bytes).expect("a re-encoded command decodes");
    assert_eq!(decoded.encode().as_ref(), Ok(&bytes));
    let apply_to_fixture = |envelope: &Envelope| {
        let mut store = store::store();
        let reply = store.apply(store.index() + 1, envelope).reply;
        (reply, store.write_snapshot().expect("every store encodes"))
    };
    let (reply, snapshot) = apply_to_fixture(&envelope);
    assert!(
        apply_to_fixture(&decoded) == (reply, snapshot.clone()),
        "applying the command is not deterministic"
    );
    let restored = Store::read_snapshot(&snapshot).expect("a written snapshot decodes");
    assert!(restored.write_snapshot() == Ok(snapshot), "the snapshot does not round-trip");
}
