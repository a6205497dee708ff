//! Keys that Consul added in the patch releases of 1.22, in 2.0 and in 2.1. None is implemented.

use crate::key::Kind::{Any, Bool, Duration, Int, String};
use crate::key::{Key, key};

const HTTP_TIMEOUTS: &str = "configurable HTTP timeouts; use a reverse proxy";
const VIRTUAL_RANGE: &str = "other ranges of virtual IPs; use the default";
const EXPIRY_REPORTS: &str = "settings for expiry reports; use `consul doctor` and the alert rules";
const CURVES: &str = "the key exchange cannot be restricted, although X25519MLKEM768 is preferred";

pub(crate) const KEYS: &[Key] = &[
    key("feature_gates.bootstrap", Any, "Initial state of Consul's feature gates.")
        .unimplemented("feature gates; remove the setting"),
    key("tls.defaults.tls_ecdh_curves", String, "Key exchange groups of all `tls` sections.")
        .rejected(CURVES),
    key("tls.https.tls_ecdh_curves", String, "Key exchange groups of HTTPS.").rejected(CURVES),
    key("tls.grpc.tls_ecdh_curves", String, "Key exchange groups of gRPC.").rejected(CURVES),
    key("tls.internal_rpc.tls_ecdh_curves", String, "Key exchange groups of RPC.").rejected(CURVES),
    key("token_dirs", String, "Directories from which Vault's auth methods may read credentials.")
        .rejected("a Vault auth method may read any file that the server can read"),
    key("disable_kv_key_validation", Bool, "Skips Consul's checks of the names of KV keys.")
        .default("true")
        .unimplemented("checks of the names of KV keys; restrict them with ACLs"),
    key("connect.virtual_ip_cidr_v4", String, "Range of virtual IPv4 addresses.")
        .default("240.0.0.0/4")
        .unimplemented(VIRTUAL_RANGE),
    key("connect.virtual_ip_cidr_v6", String, "Range of virtual IPv6 addresses.")
        .unimplemented(VIRTUAL_RANGE),
    key("limits.http_max_request_body_size", Int, "Maximum size of a request body, in bytes.")
        .unimplemented("another limit for JSON bodies; keep them within 1 MiB"),
    key("limits.grpc_max_conns_per_client", Int, "Maximum gRPC connections from one IP address.")
        .unimplemented("a limit of gRPC connections for each address; use a firewall"),
    key("http_config.read_timeout", Duration, "Time limit for reading a request.")
        .unimplemented(HTTP_TIMEOUTS),
    key("http_config.read_header_timeout", Duration, "Time limit for reading a request's headers.")
        .unimplemented(HTTP_TIMEOUTS),
    key("http_config.write_timeout", Duration, "Time limit for writing a response.")
        .unimplemented(HTTP_TIMEOUTS),
    key("http_config.idle_timeout", Duration, "Time after which an idle connection is closed.")
        .unimplemented(HTTP_TIMEOUTS),
    key("telemetry.certificate.enabled", Bool, "Reports the expiry of certificates.")
        .unimplemented(EXPIRY_REPORTS),
    key("telemetry.certificate.cache_duration", Duration, "Time for which an expiry is cached.")
        .unimplemented(EXPIRY_REPORTS),
    key("telemetry.certificate.critical_threshold_days", Int, "Days left that are critical.")
        .unimplemented(EXPIRY_REPORTS),
    key("telemetry.certificate.warning_threshold_days", Int, "Days left that cause a warning.")
        .unimplemented(EXPIRY_REPORTS),
    key("telemetry.certificate.info_threshold_days", Int, "Days left that cause a notice.")
        .unimplemented(EXPIRY_REPORTS),
    key("telemetry.certificate.exclude_auto_renewable", Bool, "Omits renewable certificates.")
        .unimplemented(EXPIRY_REPORTS),
    key(
        "federation_state_anti_entropy_sync_interval",
        Duration,
        "Minimum interval between updates of the federation state.",
    )
    .no_op("there is no WAN federation"),
    key("reporting.snapshot_retention_time", Duration, "Retention time of usage reports.")
        .enterprise("reporting.snapshot_retention_time"),
];

#[cfg(test)]
mod tests {
    use crate::{AgentConfig, Environment, Warning, assemble, parse_args};

    /// Returns the keys that are ignored with a warning, or the error.
    fn ignored_keys(hcl: &str) -> Result<Vec<String>, String> {
        let args = parse_args(&["-data-dir=/d", "-bind=127.0.0.1", "-hcl", hcl]).unwrap();
        let (settings, mut warnings) = assemble(&args, &[]).map_err(|it| it.to_string())?;
        let built = AgentConfig::build(settings, &Environment::example());
        warnings.extend(built.map_err(|it| it.to_string())?.1);
        let keys = warnings.into_iter().filter_map(|warning| match warning {
            Warning::Unimplemented { key, .. } => Some(key),
            _ => None,
        });
        Ok(keys.collect())
    }

    #[test]
    fn newer_tuning_is_named_and_newer_protection_is_rejected() {
        for (hcl, key) in [
            (
                r#"feature_gates { bootstrap = { "localized-dns" = true } }"#,
                "feature_gates.bootstrap",
            ),
            ("limits { http_max_request_body_size = 9 }", "limits.http_max_request_body_size"),
            (r#"connect { virtual_ip_cidr_v4 = "10.0.0.0/8" }"#, "connect.virtual_ip_cidr_v4"),
        ] {
            assert_eq!(ignored_keys(hcl).unwrap(), [key]);
        }
        assert!(ignored_keys("disable_kv_key_validation = true").unwrap().is_empty());
        let error = ignored_keys(r#"tls { grpc { tls_ecdh_curves = "P-384" } }"#).unwrap_err();
        assert!(error.contains("tls.grpc.tls_ecdh_curves") && error.contains("X25519"), "{error}");
    }
}
