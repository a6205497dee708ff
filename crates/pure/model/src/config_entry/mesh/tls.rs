//! TLS versions and cipher suites of mesh proxies.

use crate::{
    Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
};

/// Accepted TLS versions in the order used in error messages: `TLS_AUTO`, then oldest to newest.
const TLS_VERSIONS: [&str; 5] = ["TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2", "TLSv1_3"];
/// Version name that lets the proxy choose the TLS version.
const TLS_AUTO: &str = TLS_VERSIONS[0];
/// Version name of TLS 1.3, whose cipher suites are not configurable.
const TLS_1_3: &str = TLS_VERSIONS[4];

/// IANA names of the cipher suites that Envoy supports.
const CIPHER_SUITES: [&str; 14] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
];

settings! {
    /// TLS settings for inbound and outbound connections.
    pub struct MeshTls {
        /// TLS settings of a proxy's public listener.
        incoming: Option<MeshDirectionalTls> as "Incoming" unless "is_zero",
        /// TLS settings for a proxy's connections to upstreams.
        outgoing: Option<MeshDirectionalTls> as "Outgoing" unless "is_zero",
    }

    /// TLS settings for one traffic direction.
    pub struct MeshDirectionalTls {
        /// Minimum TLS version: `TLS_AUTO`, `TLSv1_0` to `TLSv1_3`, or empty if unset.
        tls_min_version: Str as "TLSMinVersion" unless "is_zero",
        /// Maximum TLS version. Accepts the same values as `tls_min_version`.
        tls_max_version: Str as "TLSMaxVersion" unless "is_zero",
        /// IANA cipher suite names. Applies only to TLS 1.2 and older.
        cipher_suites: Vec<Str> as "CipherSuites" unless "is_zero",
    }
}

impl MeshTls {
    pub(super) fn validate(&self) -> Result<(), InvalidEntry> {
        for (direction, tls) in [("incoming", &self.incoming), ("outgoing", &self.outgoing)] {
            if let Some(problem) = tls.as_ref().and_then(MeshDirectionalTls::problem) {
                return reject(format!("error in {direction} TLS configuration: {problem}"));
            }
        }
        Ok(())
    }
}

impl MeshDirectionalTls {
    fn problem(&self) -> Option<String> {
        tls_problem(&self.tls_min_version, &self.tls_max_version, &self.cipher_suites)
    }
}

/// Returns an error message if the TLS versions or cipher suites are unknown or incompatible.
pub(in crate::config_entry) fn tls_problem(min: &str, max: &str, suites: &[Str]) -> Option<String> {
    let unknown = |version: &&&str| !version.is_empty() && !TLS_VERSIONS.contains(version);
    if let Some(version) = [min, max].iter().find(unknown) {
        let known = TLS_VERSIONS.join(", ");
        return Some(format!(
            "no matching TLS version found for {version}, please specify one of [{known}]"
        ));
    }
    let is_concrete = |version: &str| !matches!(version, "" | TLS_AUTO);
    // Comparing strings works because the version names sort lexicographically from oldest to
    // newest.
    if is_concrete(min) && is_concrete(max) && max < min {
        return Some(format!(
            "configuring max version {max} less than the configured min version {min} is invalid"
        ));
    }
    if !suites.is_empty() && min == TLS_1_3 {
        return Some(format!(
            "configuring CipherSuites is only applicable to connections negotiated with TLS 1.2 or earlier, \
             TLSMinVersion is set to {min}"
        ));
    }
    let suites = suites.iter().map(|suite| &**suite);
    let unknown: Vec<&str> = suites.filter(|suite| !CIPHER_SUITES.contains(suite)).collect();
    let known = unknown.is_empty();
    (!known).then(|| format!("no matching Envoy TLS cipher suite found for {}", unknown.join(",")))
}
