//! Request and response filters of an HTTP route.

use std::collections::BTreeMap;

use syntax::duration::GoDuration;

use crate::{
    Nullable, Str,
    config_entry::{service_intentions::JwtRequirement, settings::settings},
    stored_times::nanoseconds,
};

settings! {
    /// Filters applied to a request.
    pub struct HttpFilters {
        headers: Nullable<Vec<HttpHeaderFilter>> as "Headers",
        url_rewrite: Option<UrlRewrite> as "URLRewrite",
        retry_filter: Option<RetryFilter> as "RetryFilter",
        timeout_filter: Option<TimeoutFilter> as "TimeoutFilter",
        /// JWT authentication requirements.
        jwt: Option<JwtRequirement> as "JWT",
    }

    /// Filters applied to a response.
    pub struct HttpResponseFilters {
        headers: Nullable<Vec<HttpHeaderFilter>> as "Headers",
    }

    /// Headers to add, set or remove.
    pub struct HttpHeaderFilter {
        /// Headers to append, keeping existing values.
        add: Nullable<BTreeMap<Str, Str>> as "Add",
        /// Names of headers to remove.
        remove: Nullable<Vec<Str>> as "Remove",
        /// Headers to set, replacing existing values.
        set: Nullable<BTreeMap<Str, Str>> as "Set",
    }

    /// A path rewrite.
    pub struct UrlRewrite {
        /// Replacement for the matched part of the path.
        path: Str as "Path",
    }

    /// Retry policy for requests.
    pub struct RetryFilter {
        /// Maximum number of retries.
        num_retries: u32 as "NumRetries",
        /// Envoy retry conditions.
        retry_on: Nullable<Vec<Str>> as "RetryOn",
        /// HTTP status codes that trigger a retry.
        retry_on_status_codes: Nullable<Vec<u32>> as "RetryOnStatusCodes",
        /// Retries if the connection could not be established.
        retry_on_connect_failure: bool as "RetryOnConnectFailure",
    }

    /// Request timeouts. Zero selects the default.
    pub struct TimeoutFilter {
        /// Total time allowed, including retries.
        #[serde(with = "nanoseconds")]
        request_timeout: GoDuration as "RequestTimeout",
        /// Idle timeout for requests.
        #[serde(with = "nanoseconds")]
        idle_timeout: GoDuration as "IdleTimeout",
    }
}
