//! Settings that only a client agent acts on.

use std::time::Duration;

use crate::error::ConfigError;
use crate::read::{duration, non_negative_int};
use crate::settings::Settings;

/// A client agent's token cache and its limits on requests to the servers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ClientConfig {
    /// `acl.token_ttl`; 30 s by default.
    pub token_ttl: Duration,
    /// `limits.rpc_rate`, in requests per second; `None` for no limit.
    pub rpc_rate: Option<f64>,
    /// `limits.rpc_max_burst`, in requests; 1,000 by default.
    pub rpc_max_burst: u32,
    /// `limits.rpc_client_timeout`; 60 s by default.
    pub rpc_timeout: Duration,
}

// `Eq` holds despite the `f64` field, because the rate is never NaN.
impl Eq for ClientConfig {}

impl ClientConfig {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let burst: u64 = non_negative_int(settings, "limits.rpc_max_burst")?;
        Ok(Self {
            token_ttl: duration(settings, "acl.token_ttl")?,
            // As in Consul, 0 means unlimited too.
            rpc_rate: settings.display_value("limits.rpc_rate").as_f64().filter(|rate| *rate > 0.0),
            rpc_max_burst: u32::try_from(burst).unwrap_or(u32::MAX).max(1),
            rpc_timeout: duration(settings, "limits.rpc_client_timeout")?,
        })
    }
}
