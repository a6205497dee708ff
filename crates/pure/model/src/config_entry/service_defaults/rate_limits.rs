//! Per-instance rate limits. As in Consul Community Edition, they are decoded but fail validation.

use crate::{Str, config_entry::settings::settings};

settings! {
    /// Rate limits of a service.
    pub struct RateLimits {
        instance_level: InstanceRateLimits as "InstanceLevel",
    }

    /// Rate limits applied to each instance.
    pub struct InstanceRateLimits {
        /// Sustained request rate.
        requests_per_second: i64 as "RequestsPerSecond",
        /// Maximum number of requests in a burst.
        requests_max_burst: i64 as "RequestsMaxBurst",
        /// Per-route limits. The first match wins.
        routes: Vec<RouteRateLimits> as "Routes",
    }

    /// Rate limits for the requests selected by one of the three path matchers.
    pub struct RouteRateLimits {
        path_exact: Str as "PathExact",
        path_prefix: Str as "PathPrefix",
        path_regex: Str as "PathRegex",
        /// Sustained request rate.
        requests_per_second: i64 as "RequestsPerSecond",
        /// Maximum number of requests in a burst.
        requests_max_burst: i64 as "RequestsMaxBurst",
    }
}
