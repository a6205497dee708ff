//! The keys that an issuer signs tokens with: written down, in a file, or at an address.

use base64::{Engine, engine::general_purpose::STANDARD};
use syntax::duration::GoDuration;

use crate::{Str, config_entry::settings::settings, shape::is_zero, stored_times::nanoseconds};

settings! {
    /// A set of keys (JWKS): one of the two.
    pub struct JsonWebKeySet {
        /// Here.
        local: Option<LocalKeySet> as "Local" unless "is_zero",
        /// At an address.
        remote: Option<RemoteKeySet> as "Remote" unless "is_zero",
    }

    /// Keys that need not be fetched: one of the two.
    pub struct LocalKeySet {
        /// The set itself, in base64.
        jwks: Str as "JWKS" unless "is_zero",
        /// The path of a file on the machine of every proxy.
        filename: Str as "Filename" unless "is_zero",
    }

    /// Keys that proxies fetch.
    pub struct RemoteKeySet {
        /// Where they are.
        uri: Str as "URI" unless "is_zero",
        /// How long a request for them may take, in milliseconds.
        request_timeout_ms: i64 as "RequestTimeoutMs" unless "is_zero",
        /// How long they are kept.
        #[serde(with = "nanoseconds")]
        cache_duration: GoDuration as "CacheDuration" unless "is_zero",
        /// Whether a proxy listens before it has them.
        fetch_asynchronously: bool as "FetchAsynchronously" unless "is_zero",
        /// Whether the host is named in the TLS handshake.
        use_sni: bool as "UseSNI" unless "is_zero",
        /// When a request is tried again.
        retry_policy: Option<RetryPolicy> as "RetryPolicy" unless "is_zero",
        /// How the host is reached.
        cluster: Option<KeySetCluster> as "JWKSCluster" unless "is_zero",
    }

    /// When a request for keys is tried again.
    pub struct RetryPolicy {
        /// How often.
        num_retries: i64 as "NumRetries" unless "is_zero",
        /// How long it waits in between.
        back_off: Option<Backoff> as "RetryPolicyBackOff" unless "is_zero",
    }

    /// Waiting longer each time.
    pub struct Backoff {
        /// The first time; zero for the default.
        #[serde(with = "nanoseconds")]
        base_interval: GoDuration as "BaseInterval" unless "is_zero",
        /// At most; zero for the default.
        #[serde(with = "nanoseconds")]
        max_interval: GoDuration as "MaxInterval" unless "is_zero",
    }

    /// How the host of the keys is reached.
    pub struct KeySetCluster {
        /// How it is looked up, in Envoy's words.
        discovery_type: Str as "DiscoveryType" unless "is_zero",
        /// Who must have signed its certificate.
        tls_certificates: Option<TlsCertificates> as "TLSCertificates" unless "is_zero",
        /// How long a connection may take; zero for the default.
        #[serde(with = "nanoseconds")]
        connect_timeout: GoDuration as "ConnectTimeout" unless "is_zero",
    }

    /// A CA: one of the two.
    pub struct TlsCertificates {
        /// Certificates from a provider that Envoy knows.
        provider: Option<CertificateProvider> as "CaCertificateProviderInstance" unless "is_zero",
        /// Given.
        trusted_ca: Option<TrustedCa> as "TrustedCA" unless "is_zero",
    }

    /// A CA of a provider that Envoy knows.
    pub struct CertificateProvider {
        /// The provider's name; empty for `default`.
        instance_name: Str as "InstanceName" unless "is_zero",
        /// The certificate's name there.
        certificate_name: Str as "CertificateName" unless "is_zero",
    }

    /// A CA's certificates: one of the four.
    pub struct TrustedCa {
        /// In a file on the machine of every proxy.
        filename: Str as "Filename" unless "is_zero",
        /// In a variable of Envoy's environment.
        environment_variable: Str as "EnvironmentVariable" unless "is_zero",
        /// As text.
        inline_string: Str as "InlineString" unless "is_zero",
        /// As base64.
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
        let wait = self.retry_policy.as_ref().and_then(|policy| policy.back_off.as_ref());
        if wait.is_some_and(|wait| {
            wait.max_interval != GoDuration::ZERO && wait.base_interval > wait.max_interval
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
                let given =
                    [&ca.filename, &ca.environment_variable, &ca.inline_string, &ca.inline_bytes];
                if given.iter().filter(|text| !text.is_empty()).count() == 1 {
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
