//! Sources of a JWT provider's verification keys: inline, a file, or a remote endpoint.

use base64::{Engine, engine::general_purpose::STANDARD};
use syntax::duration::GoDuration;

use crate::{Str, config_entry::settings::settings, shape::is_zero, stored_times::nanoseconds};

settings! {
    /// A JSON Web Key Set (JWKS) source. Exactly one field must be set.
    pub struct JsonWebKeySet {
        local: Option<LocalKeySet> as "Local" unless "is_zero",
        remote: Option<RemoteKeySet> as "Remote" unless "is_zero",
    }

    /// A JWKS given inline or in a local file. Exactly one field must be set.
    pub struct LocalKeySet {
        /// The base64-encoded JWKS.
        jwks: Str as "JWKS" unless "is_zero",
        /// Path of a JWKS file on each proxy's host.
        filename: Str as "Filename" unless "is_zero",
    }

    /// A JWKS that proxies fetch over HTTP.
    pub struct RemoteKeySet {
        uri: Str as "URI" unless "is_zero",
        /// Timeout of a fetch, in milliseconds.
        request_timeout_ms: i64 as "RequestTimeoutMs" unless "is_zero",
        /// Time for which a fetched JWKS is cached.
        #[serde(with = "nanoseconds")]
        cache_duration: GoDuration as "CacheDuration" unless "is_zero",
        /// Lets the proxy start its listener before the first fetch completes.
        fetch_asynchronously: bool as "FetchAsynchronously" unless "is_zero",
        /// Sends the hostname as SNI in the TLS handshake.
        use_sni: bool as "UseSNI" unless "is_zero",
        retry_policy: Option<RetryPolicy> as "RetryPolicy" unless "is_zero",
        cluster: Option<KeySetCluster> as "JWKSCluster" unless "is_zero",
    }

    /// Retry policy for JWKS fetches.
    pub struct RetryPolicy {
        /// Maximum number of retries.
        num_retries: i64 as "NumRetries" unless "is_zero",
        back_off: Option<Backoff> as "RetryPolicyBackOff" unless "is_zero",
    }

    /// Exponential backoff between retries.
    pub struct Backoff {
        /// Initial interval between retries. Zero selects the default.
        #[serde(with = "nanoseconds")]
        base_interval: GoDuration as "BaseInterval" unless "is_zero",
        /// Maximum interval between retries. Zero selects the default.
        #[serde(with = "nanoseconds")]
        max_interval: GoDuration as "MaxInterval" unless "is_zero",
    }

    /// Settings of the Envoy cluster for the JWKS host.
    pub struct KeySetCluster {
        /// Envoy service discovery type.
        discovery_type: Str as "DiscoveryType" unless "is_zero",
        /// CA certificates used to verify the JWKS host's certificate.
        tls_certificates: Option<TlsCertificates> as "TLSCertificates" unless "is_zero",
        /// Connect timeout. Zero selects the default.
        #[serde(with = "nanoseconds")]
        connect_timeout: GoDuration as "ConnectTimeout" unless "is_zero",
    }

    /// Source of the trusted CA certificates. Exactly one field must be set.
    pub struct TlsCertificates {
        /// Obtains the CA from an Envoy certificate provider.
        provider: Option<CertificateProvider> as "CaCertificateProviderInstance" unless "is_zero",
        trusted_ca: Option<TrustedCa> as "TrustedCA" unless "is_zero",
    }

    /// A reference to a CA in an Envoy certificate provider.
    pub struct CertificateProvider {
        /// Provider instance name. Empty means `default`.
        instance_name: Str as "InstanceName" unless "is_zero",
        /// Name of the certificate within the provider.
        certificate_name: Str as "CertificateName" unless "is_zero",
    }

    /// Trusted CA certificates. Exactly one field must be set.
    pub struct TrustedCa {
        /// Path to a CA certificate file on the proxy's host.
        filename: Str as "Filename" unless "is_zero",
        /// Name of the Envoy environment variable that holds the CA certificates.
        environment_variable: Str as "EnvironmentVariable" unless "is_zero",
        inline_string: Str as "InlineString" unless "is_zero",
        /// Base64-encoded certificates.
        inline_bytes: Str as "InlineBytes" unless "is_zero",
    }
}

impl JsonWebKeySet {
    pub(super) fn problem(&self) -> Option<String> {
        match (&self.local, &self.remote) {
            (Some(local), None) => local.problem().map(str::to_owned),
            (None, Some(remote)) => remote.problem(),
            _ => Some("must specify exactly one of Local or Remote JSON Web key set".to_owned()),
        }
    }
}

impl LocalKeySet {
    fn problem(&self) -> Option<&'static str> {
        if self.jwks.is_empty() == self.filename.is_empty() {
            return Some("must specify exactly one of String or filename for local keyset");
        }
        let is_base64 = STANDARD.decode(&*self.jwks).is_ok();
        (!is_base64).then_some("JWKS must be valid base64 encoded string")
    }
}

impl RemoteKeySet {
    fn problem(&self) -> Option<String> {
        if self.uri.is_empty() {
            return Some("Remote JWKS URI is required".to_owned());
        }
        let (scheme, _) = self.uri.split_once(':').unwrap_or_default();
        let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        if !is_scheme && !self.uri.starts_with('/') {
            let uri = &*self.uri;
            return Some(format!(
                "Remote JWKS URI is invalid: parse {uri:?}: invalid URI for request, uri: {uri}"
            ));
        }
        let backoff = self.retry_policy.as_ref().and_then(|policy| policy.back_off.as_ref());
        if backoff.is_some_and(|backoff| {
            backoff.max_interval != GoDuration::ZERO && backoff.base_interval > backoff.max_interval
        }) {
            let text = "retry policy backoff's MaxInterval should be greater or equal to \
                        BaseInterval";
            return Some(text.to_owned());
        }
        self.cluster.as_ref().and_then(KeySetCluster::problem)
    }
}

impl KeySetCluster {
    fn problem(&self) -> Option<String> {
        let kind = &*self.discovery_type;
        let known = ["", "STRICT_DNS", "STATIC", "LOGICAL_DNS", "EDS", "ORIGINAL_DST"];
        if !known.contains(&kind) {
            return Some(format!("unsupported jwks cluster discovery type: {kind:?}"));
        }
        let certificates = self.tls_certificates.as_ref()?;
        let text = match (&certificates.provider, &certificates.trusted_ca) {
            (Some(_), None) => return None,
            (None, Some(ca)) => {
                let sources =
                    [&ca.filename, &ca.environment_variable, &ca.inline_string, &ca.inline_bytes];
                if sources.iter().filter(|text| !text.is_empty()).count() == 1 {
                    return None;
                }
                "must specify exactly one of: Filename, EnvironmentVariable, InlineString or InlineBytes for JWKS' TrustedCA"
            }
            _ => {
                "must specify exactly one of: CaCertificateProviderInstance or TrustedCA for JKWS' TLSCertificates"
            }
        };
        Some(text.to_owned())
    }
}
