//! What an API gateway does with a request and its response besides passing them on.

use std::collections::BTreeMap;

use syntax::duration::GoDuration;

use crate::{
    Nullable, Str,
    config_entry::{api_gateway::GatewayJwt, settings::settings},
    stored_times::nanoseconds,
};

settings! {
    /// What happens to a request.
    pub struct HttpFilters {
        /// Changes of its headers.
        headers: Nullable<Vec<HttpHeaderFilter>> as "Headers",
        /// Another path.
        url_rewrite: Option<UrlRewrite> as "URLRewrite",
        /// When it is tried again.
        retry_filter: Option<RetryFilter> as "RetryFilter",
        /// How long it may take.
        timeout_filter: Option<TimeoutFilter> as "TimeoutFilter",
        /// The tokens that it must carry.
        jwt: Option<GatewayJwt> as "JWT",
    }

    /// What happens to a response.
    pub struct HttpResponseFilters {
        /// Changes of its headers.
        headers: Nullable<Vec<HttpHeaderFilter>> as "Headers",
    }

    /// Changes of headers.
    pub struct HttpHeaderFilter {
        /// Headers that are added, beside those of the same name.
        add: Nullable<BTreeMap<Str, Str>> as "Add",
        /// Names of headers that are taken away.
        remove: Nullable<Vec<Str>> as "Remove",
        /// Headers that replace those of the same name.
        set: Nullable<BTreeMap<Str, Str>> as "Set",
    }

    /// Another path.
    pub struct UrlRewrite {
        /// It stands in place of the part that matched.
        path: Str as "Path",
    }

    /// When a request is tried again.
    pub struct RetryFilter {
        /// How often.
        num_retries: u32 as "NumRetries",
        /// After which failures, in Envoy's words.
        retry_on: Nullable<Vec<Str>> as "RetryOn",
        /// After which statuses.
        retry_on_status_codes: Nullable<Vec<u32>> as "RetryOnStatusCodes",
        /// Whether it is when no connection was made.
        retry_on_connect_failure: bool as "RetryOnConnectFailure",
    }

    /// How long a request may take; zero for the default.
    pub struct TimeoutFilter {
        /// With all its retries.
        #[serde(with = "nanoseconds")]
        request_timeout: GoDuration as "RequestTimeout",
        /// While nothing is sent.
        #[serde(with = "nanoseconds")]
        idle_timeout: GoDuration as "IdleTimeout",
    }
}
