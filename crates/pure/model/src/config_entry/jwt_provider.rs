//! The `jwt-provider` config entry, which configures validation of the JWTs that intentions
//! require.

mod key_set;

pub use key_set::{
    Backoff, CertificateProvider, JsonWebKeySet, KeySetCluster, LocalKeySet, RemoteKeySet,
    RetryPolicy, TlsCertificates, TrustedCa,
};

use super::{
    InvalidEntry,
    settings::{entry, settings},
    validation::{reject, reject_all, validate_entry_meta},
};
use crate::{Str, shape::is_zero};

/// Default clock skew tolerance, in seconds.
const DEFAULT_CLOCK_SKEW_SECS: i64 = 30;

entry! {
    /// A `jwt-provider` config entry, which describes a JWT issuer and how to verify its tokens.
    pub struct JwtIssuer {
        /// Keys that verify token signatures.
        key_set: Option<JsonWebKeySet> as "JSONWebKeySet" unless "is_zero",
        /// Required `iss` claim. A provider without one accepts no token.
        issuer: Str as "Issuer" unless "is_zero",
        /// Accepted `aud` values. Empty accepts any audience.
        audiences: Vec<Str> as "Audiences" unless "is_zero",
        /// Request locations to search for a token. Defaults to the `Authorization` header and the
        /// `access_token` parameter.
        locations: Vec<JwtLocation> as "Locations" unless "is_zero",
        /// Settings for forwarding the verified token to the service.
        forwarding: Option<JwtForwarding> as "Forwarding" unless "is_zero",
        /// Tolerated clock skew, in seconds.
        clock_skew_seconds: i64 as "ClockSkewSeconds" unless "is_zero",
        cache_config: Option<JwtCache> as "CacheConfig" unless "is_zero",
    }
}

settings! {
    /// Location of a token in a request. Exactly one field must be set.
    pub struct JwtLocation {
        header: Option<JwtHeader> as "Header" unless "is_zero",
        query_param: Option<JwtName> as "QueryParam" unless "is_zero",
        cookie: Option<JwtName> as "Cookie" unless "is_zero",
    }

    /// A header that carries a token.
    pub struct JwtHeader {
        name: Str as "Name" unless "is_zero",
        /// Prefix before the token, such as `Bearer `.
        value_prefix: Str as "ValuePrefix" unless "is_zero",
        /// Keeps the header in the request sent to the service.
        forward: bool as "Forward" unless "is_zero",
    }

    /// A query parameter or cookie that carries a token.
    pub struct JwtName {
        name: Str as "Name" unless "is_zero",
    }

    /// Settings for forwarding a verified token to the service.
    pub struct JwtForwarding {
        /// Header that carries the token's payload.
        header_name: Str as "HeaderName" unless "is_zero",
        /// Adds padding to the base64-encoded payload.
        pad_forward_payload_header: bool as "PadForwardPayloadHeader",
    }

    /// Settings for the cache of verified tokens.
    pub struct JwtCache {
        /// Maximum number of cached tokens. As in Consul, no proxy applies it.
        size: i64 as "Size" unless "is_zero",
    }
}

impl JwtIssuer {
    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        if self.clock_skew_seconds == 0 {
            self.clock_skew_seconds = DEFAULT_CLOCK_SKEW_SECS;
        }
        if self.name.is_empty() {
            return reject("Name is required");
        }
        validate_entry_meta(&self.meta)?;
        let Some(keys) = &self.key_set else { return reject("JSONWebKeySet is required") };
        if let Some(problem) = keys.problem() {
            return reject(problem);
        }
        let problems: Vec<String> =
            self.locations.iter().filter_map(JwtLocation::problem).map(str::to_owned).collect();
        reject_all(&problems)?;
        match &self.forwarding {
            Some(forwarding) if forwarding.header_name.is_empty() => {
                reject("Header name required for forwarding config")
            }
            _ => Ok(()),
        }
    }
}

impl JwtLocation {
    fn problem(&self) -> Option<&'static str> {
        let (name, text) = match (&self.header, &self.query_param, &self.cookie) {
            (Some(header), None, None) => {
                (&header.name, "JWT location header name must be specified")
            }
            (None, Some(parameter), None) => {
                (&parameter.name, "JWT location query param name must be specified")
            }
            (None, None, Some(cookie)) => {
                (&cookie.name, "JWT location cookie name must be specified")
            }
            _ => {
                return Some("must set exactly one of: JWT location header, query param or cookie");
            }
        };
        name.is_empty().then_some(text)
    }
}
