//! Computes record TTLs from the DNS configuration.

use std::time::Duration;

use config::DnsConfig;
use model::ServiceName;

/// Maximum TTL, in seconds (RFC 2181 section 8).
const MAX_TTL: u32 = i32::MAX.cast_unsigned();

/// Converts a duration to a TTL in whole seconds.
pub(crate) fn seconds(ttl: Duration) -> u32 {
    u32::try_from(ttl.as_secs()).unwrap_or(MAX_TTL).min(MAX_TTL)
}

/// Returns a service's TTL from `dns_config.service_ttl`, in seconds. An exact match takes
/// precedence over the longest matching `prefix*` pattern. The TTL is 0 if nothing matches.
pub(crate) fn service_ttl(config: &DnsConfig, service: &str) -> u32 {
    let is_exact = |pattern: &str| ServiceName::of(service).matches_ascii(pattern);
    if let Some((_, ttl)) = config.service_ttl.iter().find(|(pattern, _)| is_exact(pattern)) {
        return seconds(*ttl);
    }
    let prefixes = config.service_ttl.iter().filter_map(|(pattern, ttl)| {
        let prefix = pattern.strip_suffix('*')?;
        let is_prefix = ServiceName::of(service.get(..prefix.len())?).matches_ascii(prefix);
        is_prefix.then_some((prefix.len(), *ttl))
    });
    prefixes.max_by_key(|(length, _)| *length).map_or(0, |(_, ttl)| seconds(ttl))
}
