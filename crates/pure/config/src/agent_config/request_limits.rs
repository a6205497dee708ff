//! `limits.request_limits`: server-side rate limits for reads and writes.

use crate::error::ConfigError;
use crate::settings::Settings;

/// Rate limit mode. The discriminants match the values that Consul reports in `DebugConfig`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestLimitMode {
    /// No rate limiting.
    Disabled = 0,
    /// Requests over the limit are logged and counted, but still served.
    Permissive = 1,
    /// Requests over the limit are logged, counted and rejected.
    Enforcing = 2,
}

/// Rate limits from `limits.request_limits`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RequestLimits {
    /// `mode`: the enforcement mode; `disabled` by default.
    pub mode: RequestLimitMode,
    /// `read_rate`: maximum reads per second; `None` for no limit.
    pub read_rate: Option<f64>,
    /// `write_rate`: maximum writes per second; `None` for no limit.
    pub write_rate: Option<f64>,
}

// `Eq` holds despite the `f64` fields, because the rates are never NaN.
impl Eq for RequestLimits {}

impl RequestLimits {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        const MODE: &str = "limits.request_limits.mode";
        let mode = match settings.text_or_empty(MODE) {
            "" | "disabled" => RequestLimitMode::Disabled,
            "permissive" => RequestLimitMode::Permissive,
            "enforcing" => RequestLimitMode::Enforcing,
            other => {
                let choices = "\"disabled\", \"permissive\" or \"enforcing\"";
                return Err(ConfigError::InvalidChoice { key: MODE, value: other.into(), choices });
            }
        };
        let rate = |key: &str| settings.display_value(key).as_f64().filter(|rate| *rate >= 0.0);
        Ok(Self {
            mode,
            read_rate: rate("limits.request_limits.read_rate"),
            write_rate: rate("limits.request_limits.write_rate"),
        })
    }
}
