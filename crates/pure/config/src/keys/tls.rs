//! TLS keys.

use crate::key::Kind::{Bool, String};
use crate::key::{Key, key};

/// The missing feature that the internal RPC keys depend on.
const NO_TRAFFIC: &str = "traffic between agents (a cluster is a single server)";
/// The missing feature that `tls.https.verify_outgoing` depends on.
const CHECKS: &str = "TLS for checks";
/// Reason why `use_auto_cert` is rejected in other sections.
const GRPC_ONLY: &str = "valid only in `tls.grpc`";
/// Reason why `verify_server_hostname` is rejected in other sections.
const AGENTS_ONLY: &str = "valid only in `tls.defaults` and `tls.internal_rpc`";
/// Reason why `verify_outgoing` is rejected in `tls.grpc`.
const NOT_OUTGOING: &str = "the gRPC listener makes no outgoing connections";

/// Defines the ten keys of a `tls` section.
///
/// `$about` is inserted into each description. `$outgoing`, `$hostname` and `$auto` set the support
/// status of `verify_outgoing`, `verify_server_hostname` and `use_auto_cert`; `$most` sets it for
/// the rest.
macro_rules! section {
    ($name:literal, $about:literal, $most:ident, $outgoing:ident, $hostname:ident, $auto:ident) => {
        [
            $most(key(
                concat!("tls.", $name, ".ca_file"),
                String,
                concat!(
                    "PEM file of trusted CA certificates ",
                    $about,
                    "; takes precedence over `ca_path`."
                ),
            )),
            $most(key(
                concat!("tls.", $name, ".ca_path"),
                String,
                concat!("Directory of trusted CA certificates ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".cert_file"),
                String,
                concat!("PEM certificate, followed by its intermediates, ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".key_file"),
                String,
                concat!("PEM private key ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".verify_incoming"),
                Bool,
                concat!("Requires client certificates signed by the CA ", $about, "."),
            )),
            $outgoing(key(
                concat!("tls.", $name, ".verify_outgoing"),
                Bool,
                concat!("Verifies server certificates on outgoing connections ", $about, "."),
            )),
            $hostname(key(
                concat!("tls.", $name, ".verify_server_hostname"),
                Bool,
                concat!("Verifies the hostname in server certificates ", $about, "."),
            )),
            $auto(key(
                concat!("tls.", $name, ".use_auto_cert"),
                Bool,
                concat!("Uses the automatic certificate, if no other is set, ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".tls_min_version"),
                String,
                concat!("Minimum TLS version ", $about, ": `TLSv1_2` (the default) or `TLSv1_3`."),
            )),
            $most(key(
                concat!("tls.", $name, ".tls_cipher_suites"),
                String,
                concat!("TLS 1.2 cipher suites ", $about, ", separated by commas."),
            )),
        ]
    };
}

const DEFAULTS: [Key; 10] = section!(
    "defaults",
    "for all sections that do not override it",
    works,
    between_agents,
    between_agents,
    grpc_only
);
const HTTPS: [Key; 10] =
    section!("https", "for the HTTPS API", works, of_checks, agents_only, grpc_only);
const GRPC: [Key; 10] = section!(
    "grpc",
    "for gRPC (except peering, which uses the cluster's certificate)",
    works,
    not_outgoing,
    agents_only,
    always
);
const INTERNAL: [Key; 10] = section!(
    "internal_rpc",
    "for traffic between agents",
    between_agents,
    between_agents,
    between_agents,
    grpc_only
);

const fn works(key: Key) -> Key {
    key.reloadable()
}

const fn always(key: Key) -> Key {
    key.reloadable().no_op("the automatic certificate is always used if no other is configured")
}

const fn between_agents(key: Key) -> Key {
    key.reloadable().unimplemented(NO_TRAFFIC)
}

const fn of_checks(key: Key) -> Key {
    key.reloadable().unimplemented(CHECKS)
}

const fn not_outgoing(key: Key) -> Key {
    key.reloadable().rejected(NOT_OUTGOING)
}

const fn agents_only(key: Key) -> Key {
    key.reloadable().rejected(AGENTS_ONLY)
}

const fn grpc_only(key: Key) -> Key {
    key.reloadable().rejected(GRPC_ONLY)
}

pub(super) const KEYS: &[Key] = &joined();

/// Concatenates the four sections.
const fn joined() -> [Key; 40] {
    let [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9] = DEFAULTS;
    let [b0, b1, b2, b3, b4, b5, b6, b7, b8, b9] = HTTPS;
    let [c0, c1, c2, c3, c4, c5, c6, c7, c8, c9] = GRPC;
    let [d0, d1, d2, d3, d4, d5, d6, d7, d8, d9] = INTERNAL;
    [
        a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, b1, b2, b3, b4, b5, b6, b7, b8, b9, c0, c1, c2,
        c3, c4, c5, c6, c7, c8, c9, d0, d1, d2, d3, d4, d5, d6, d7, d8, d9,
    ]
}
