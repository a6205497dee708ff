//! `jwt-provider`: who issues the tokens that intentions ask for, and where requests carry them.

mod key_set;

pub use key_set::{
    Backoff, CertificateProvider, JsonWebKeySet, KeySetCluster, LocalKeySet, RemoteKeySet,
    RetryPolicy, TlsCertificates, TrustedCa,
};

use super::{
    InvalidEntry,
    refusal::{check_meta, refuse, refuse_all},
    settings::{entry, settings},
};
use crate::{Str, shape::is_zero};

/// How far clocks may differ unless the entry says so, in seconds.
const CLOCK_SKEW: i64 = 30;

entry! {
    /// One issuer of tokens.
    pub struct JwtIssuer {
        /// The keys that it signs with.
        key_set: Option<JsonWebKeySet> as "JSONWebKeySet" unless "is_zero",
        /// What `iss` must be in its tokens; empty for anything.
        issuer: Str as "Issuer" unless "is_zero",
        /// The audiences of which `aud` must name one; empty for anything.
        audiences: Vec<Str> as "Audiences" unless "is_zero",
        /// Where requests carry tokens; without one, in `Authorization` or `access_token`.
        locations: Vec<JwtLocation> as "Locations" unless "is_zero",
        /// Whether the service is shown the token.
        forwarding: Option<JwtForwarding> as "Forwarding" unless "is_zero",
        /// How far clocks may differ, in seconds.
        clock_skew_seconds: i64 as "ClockSkewSeconds" unless "is_zero",
        /// How many verified tokens are remembered.
        cache_config: Option<JwtCache> as "CacheConfig" unless "is_zero",
    }
}

settings! {
    /// Where a request carries a token: one of the three.
    pub struct JwtLocation {
        /// In a header.
        header: Option<JwtHeader> as "Header" unless "is_zero",
        /// In a parameter.
        query_param: Option<JwtName> as "QueryParam" unless "is_zero",
        /// In a cookie.
        cookie: Option<JwtName> as "Cookie" unless "is_zero",
    }

    /// A header that carries a token.
    pub struct JwtHeader {
        /// Its name.
        name: Str as "Name" unless "is_zero",
        /// What stands before the token, such as `Bearer `.
        value_prefix: Str as "ValuePrefix" unless "is_zero",
        /// Whether the service is sent the header too.
        forward: bool as "Forward" unless "is_zero",
    }

    /// A parameter or a cookie that carries a token.
    pub struct JwtName {
        /// Its name.
        name: Str as "Name" unless "is_zero",
    }

    /// How the service is shown a token.
    pub struct JwtForwarding {
        /// The header that holds its content.
        header_name: Str as "HeaderName" unless "is_zero",
        /// Whether the content's base64 is padded.
        pad_forward_payload_header: bool as "PadForwardPayloadHeader",
    }

    /// Verified tokens that are remembered.
    pub struct JwtCache {
        /// How many; zero for none.
        size: i64 as "Size" unless "is_zero",
    }
}

impl JwtIssuer {
    pub(super) fn normalise(&mut self) -> Result<(), InvalidEntry> {
        if self.clock_skew_seconds == 0 {
            self.clock_skew_seconds = CLOCK_SKEW;
        }
        if self.name.is_empty() {
            return refuse("Name is required");
        }
        check_meta(&self.meta)?;
        let Some(keys) = &self.key_set else { return refuse("JSONWebKeySet is required") };
        if let Some(problem) = keys.problem() {
            return refuse(problem);
        }
        let problems: Vec<String> =
            self.locations.iter().filter_map(JwtLocation::problem).map(str::to_owned).collect();
        refuse_all(&problems)?;
        match &self.forwarding {
            Some(to) if to.header_name.is_empty() => {
                refuse("Header name required for forwarding config")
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
