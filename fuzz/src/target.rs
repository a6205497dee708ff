//! Registry of the fuzz targets.

use crate::targets;

/// A fuzz target and its replay parameters.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Name of the target, which is also the name of its module, corpus and libFuzzer binary.
    pub name: &'static str,
    /// Entry point, which panics if the input violates an invariant.
    pub run: fn(&[u8]),
    /// Number of mutated inputs that the replay test runs.
    pub mutations: u32,
    /// Tokens that the mutator may insert.
    pub dictionary: &'static [&'static str],
    /// Maximum length of a mutated input, in bytes.
    pub max_len: usize,
}

/// Builds a `Target` from a module name, a mutation count and a maximum input length.
macro_rules! row {
    ($name:ident, $mutations:literal, $longest:literal) => {
        Target {
            name: stringify!($name),
            run: targets::$name::run,
            mutations: $mutations,
            dictionary: targets::$name::DICTIONARY,
            max_len: $longest,
        }
    };
}

/// All targets, with the lowest-level crates first.
pub const TARGETS: &[Target] = &[
    row!(hcl, 36_000, 4_096),
    row!(filter, 18_000, 1_024),
    row!(go_duration, 180_000, 128),
    row!(go_time, 180_000, 128),
    row!(peering_token, 24_000, 4_096),
    row!(acl_rules, 18_000, 1_024),
    row!(service_name, 180_000, 256),
    row!(spiffe_id, 180_000, 512),
    row!(config_entry, 12_000, 4_096),
    row!(agent_definition, 12_000, 4_096),
    row!(config_file, 2_400, 4_096),
    row!(agent_flags, 7_500, 1_024),
    row!(cli_flags, 60_000, 1_024),
    row!(grpc_message, 24_000, 8_192),
    row!(peer_stream, 1_500, 8_192),
    row!(stored_command, 2_100, 4_096),
    row!(stored_snapshot, 2_100, 8_192),
    row!(snapshot_archive, 2_100, 8_192),
    row!(raft_record, 9_000, 4_096),
    row!(local_record, 18_000, 4_096),
    row!(dns_packet, 9_000, 512),
    row!(dns_reply, 18_000, 1_024),
    row!(dns_name, 90_000, 512),
    row!(gossip, 6_000, 2_048),
    row!(certificate, 9_000, 4_096),
    row!(redirect, 60_000, 512),
    row!(http_path, 180_000, 512),
    row!(http_query, 36_000, 1_024),
    row!(http_body, 24_000, 4_096),
    row!(http_request, 3_000, 2_048),
    row!(consul_rpc, 1_500, 4_096),
];
