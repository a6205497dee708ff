//! Fuzzes Consul snapshot archives (`state::Archive`). Each input is parsed both as a whole archive
//! and as an archive's record stream. The latter bypasses the checksums, which would otherwise
//! reject mutated records before decoding.

use state::{Archive, Restored, Store};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "LastIndex",
    "Node",
    "Service",
    "Check",
    "PeerName",
    "CreateIndex",
    "ModifyIndex",
    "Key",
    "Value",
    "Session",
    "AccessorID",
    "SecretID",
    "Policies",
    "Entry",
    "Kind",
    "proxy-defaults",
    "service-intentions",
    "RootCert",
    "PrivateKey",
    "ClusterID",
];

/// Checks that a store restored from an archive can be written to a snapshot and read back, and
/// that each warning is a single line.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    if let Err(error) = Archive::read(data) {
        invariant::assert_one_line(&error.to_string(), data);
    }
    let meta = format!("{{\"Version\":1,\"Size\":{}}}", data.len());
    let archive =
        Archive::from_parts(meta.as_bytes(), data.to_vec()).expect("the declared size matches");
    let _ = archive.each_record(drop);
    match archive.to_store() {
        Ok(Restored { store, warnings, .. }) => {
            warnings.iter().for_each(|warning| invariant::assert_one_line(warning, data));
            let bytes = store.write_snapshot().expect("every store encodes");
            Store::read_snapshot(&bytes).expect("a written snapshot decodes");
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), data),
    }
}
