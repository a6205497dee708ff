//! Per-instance rate limits. As in Consul Community Edition, they are decoded but fail validation.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::Str;

/// Rate limits of a service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RateLimits {
    pub instance_level: InstanceRateLimits,
}

/// Rate limits applied to each instance.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct InstanceRateLimits {
    /// Sustained request rate.
    pub requests_per_second: i64,
    /// Maximum number of requests in a burst.
    pub requests_max_burst: i64,
    /// Per-route limits. The first match wins.
    pub routes: Vec<RouteRateLimits>,
}

/// Rate limits for the requests selected by one of the three path matchers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteRateLimits {
    pub path_exact: Str,
    pub path_prefix: Str,
    pub path_regex: Str,
    /// Sustained request rate.
    pub requests_per_second: i64,
    /// Maximum number of requests in a burst.
    pub requests_max_burst: i64,
}

impl RateLimits {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        let instance_level = fields.nested("InstanceLevel", |fields| InstanceRateLimits {
            requests_per_second: fields.number("RequestsPerSecond"),
            requests_max_burst: fields.number("RequestsMaxBurst"),
            routes: fields.objects("Routes", |fields| RouteRateLimits {
                path_exact: fields.text("PathExact"),
                path_prefix: fields.text("PathPrefix"),
                path_regex: fields.text("PathRegex"),
                requests_per_second: fields.number("RequestsPerSecond"),
                requests_max_burst: fields.number("RequestsMaxBurst"),
            }),
        });
        Self { instance_level: instance_level.unwrap_or_default() }
    }
}
