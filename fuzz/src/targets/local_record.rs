//! Fuzzes the agent's persisted service, check and check state files (`local_state`), including
//! Consul's formats.

use local_state::records::{RecordKind, reencode};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "\"Token\":\"\"",
    "\"Source\":\"remote\"",
    "\"Source\":\"local\"",
    "\"Service\":{",
    "\"ID\":\"web\"",
    "\"Check\":{",
    "\"CheckID\":\"c\"",
    "\"ServiceID\":\"web\"",
    "\"ChkType\":{",
    "\"TTL\":15000000000",
    "\"Interval\":-1",
    "\"Status\":\"passing\"",
    "\"Output\":\"\"",
    "\"Expires\":1",
    "\"Namespace\":\"a\"",
    "\"LocallyRegisteredAsSidecar\":true",
    "\"ScriptArgs\":null",
    "\"Proxy\":{",
    "\"Weights\":{\"Passing\":1,\"Warning\":1}",
];

/// Checks that a parsed record round-trips and that its file name does not allow path traversal.
///
/// # Panics
///
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    for kind in RecordKind::ALL {
        match reencode(kind, data) {
            Ok(record) => {
                let name =
                    record.file_name.strip_prefix("namespaces/").unwrap_or(&record.file_name);
                assert!((1..250).contains(&name.len()), "{name}");
                assert!(!name.contains(['/', '\0']) && !name.starts_with(".."), "{name}");
                assert_eq!(reencode(kind, &record.content), Ok(record));
            }
            Err(error) => invariant::assert_one_line(&error, data),
        }
    }
}
