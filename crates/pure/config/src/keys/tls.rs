//! TLS keys.

use crate::key::Kind::{Bool, String};
use crate::key::{Key, key};

/// The missing feature that `tls.https.verify_outgoing` depends on.
const CHECK_TLS_FEATURE: &str = "outgoing HTTPS settings; use enable_agent_tls_for_checks";
/// Reason why `use_auto_cert` is rejected outside `tls.grpc`.
const GRPC_ONLY_REASON: &str = "valid only in `tls.grpc`";
/// Reason why `verify_server_hostname` is rejected in `tls.https` and `tls.grpc`.
const INTERNAL_RPC_ONLY_REASON: &str = "valid only in `tls.defaults` and `tls.internal_rpc`";
/// Reason why `verify_outgoing` is rejected in `tls.grpc`.
const NO_OUTGOING_REASON: &str = "the gRPC listener makes no outgoing connections";

/// Defines the ten keys of a `tls` section.
///
/// `$about` is inserted into each description. `$outgoing`, `$hostname` and `$auto` are functions
/// that set the support status of `verify_outgoing`, `verify_server_hostname` and `use_auto_cert`
/// respectively. `$most` does the same for the remaining seven keys.
macro_rules! section {
    ($name:literal, $about:literal, $most:ident, $outgoing:ident, $hostname:ident, $auto:ident) => {
        [
            $most(key(
                concat!("tls.", $name, ".ca_file"),
                String,
                concat!(
                    "Path to a PEM file of trusted CA certificates. ",
                    $about,
                    ". Takes precedence over `ca_path`."
                ),
            )),
            $most(key(
                concat!("tls.", $name, ".ca_path"),
                String,
                concat!("Path to a directory of trusted CA certificates. ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".cert_file"),
                String,
                concat!(
                    "Path to a PEM file with the agent's certificate and any intermediates. ",
                    $about,
                    "."
                ),
            )),
            $most(key(
                concat!("tls.", $name, ".key_file"),
                String,
                concat!("Path to the PEM-encoded private key for `cert_file`. ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".verify_incoming"),
                Bool,
                concat!(
                    "Requires clients to present a certificate signed by a trusted CA. ",
                    $about,
                    "."
                ),
            )),
            $outgoing(key(
                concat!("tls.", $name, ".verify_outgoing"),
                Bool,
                concat!("Verifies server certificates on outgoing connections. ", $about, "."),
            )),
            $hostname(key(
                concat!("tls.", $name, ".verify_server_hostname"),
                Bool,
                concat!("Verifies the hostname in server certificates. ", $about, "."),
            )),
            $auto(key(
                concat!("tls.", $name, ".use_auto_cert"),
                Bool,
                concat!(
                    "Uses an automatically issued certificate if `cert_file` is not set. ",
                    $about,
                    "."
                ),
            )),
            $most(key(
                concat!("tls.", $name, ".tls_min_version"),
                String,
                concat!("Minimum TLS version: `TLSv1_2` (the default) or `TLSv1_3`. ", $about, "."),
            )),
            $most(key(
                concat!("tls.", $name, ".tls_cipher_suites"),
                String,
                concat!("Comma-separated list of TLS 1.2 cipher suites. ", $about, "."),
            )),
        ]
    };
}

const DEFAULTS_KEYS: [Key; 10] = section!(
    "defaults",
    "The `tls.defaults` section provides defaults for the other `tls` sections",
    supported,
    supported,
    supported,
    reject_outside_grpc
);
const HTTPS_KEYS: [Key; 10] = section!(
    "https",
    "The `tls.https` section configures the HTTPS API",
    supported,
    unimplemented_check_tls,
    reject_outside_internal_rpc,
    reject_outside_grpc
);
const GRPC_KEYS: [Key; 10] = section!(
    "grpc",
    "The `tls.grpc` section configures gRPC, except peering connections, which use a certificate \
     from the cluster's CA",
    supported,
    reject_verify_outgoing,
    reject_outside_internal_rpc,
    auto_cert_no_op
);
const INTERNAL_RPC_KEYS: [Key; 10] = section!(
    "internal_rpc",
    "The `tls.internal_rpc` section configures RPC between agents",
    supported,
    supported,
    supported,
    reject_outside_grpc
);

const fn supported(key: Key) -> Key {
    key.reloadable()
}

const fn auto_cert_no_op(key: Key) -> Key {
    key.reloadable().no_op("this behavior is always enabled")
}

const fn unimplemented_check_tls(key: Key) -> Key {
    key.reloadable().unimplemented(CHECK_TLS_FEATURE)
}

const fn reject_verify_outgoing(key: Key) -> Key {
    key.reloadable().rejected(NO_OUTGOING_REASON)
}

const fn reject_outside_internal_rpc(key: Key) -> Key {
    key.reloadable().rejected(INTERNAL_RPC_ONLY_REASON)
}

const fn reject_outside_grpc(key: Key) -> Key {
    key.reloadable().rejected(GRPC_ONLY_REASON)
}

pub(super) const KEYS: &[Key] = &concat_sections();

/// Concatenates the keys of the four `tls` sections into one array.
const fn concat_sections() -> [Key; 40] {
    let [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9] = DEFAULTS_KEYS;
    let [b0, b1, b2, b3, b4, b5, b6, b7, b8, b9] = HTTPS_KEYS;
    let [c0, c1, c2, c3, c4, c5, c6, c7, c8, c9] = GRPC_KEYS;
    let [d0, d1, d2, d3, d4, d5, d6, d7, d8, d9] = INTERNAL_RPC_KEYS;
    [
        a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, b1, b2, b3, b4, b5, b6, b7, b8, b9, c0, c1, c2,
        c3, c4, c5, c6, c7, c8, c9, d0, d1, d2, d3, d4, d5, d6, d7, d8, d9,
    ]
}
