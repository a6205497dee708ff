//! `dns_config`, `domain`, `alt_domain` and `recursors`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::error::{AddressError, ConfigError};
use crate::read::{duration, is_enabled, non_negative_int, parse_duration};
use crate::setting::Origin;
use crate::settings::Settings;

/// DNS server configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct DnsConfig {
    /// `domain`, with a trailing dot; `consul.` by default.
    pub domain: String,
    /// `alt_domain`, with a trailing dot.
    pub alt_domain: Option<String>,
    /// `recursors`, deduplicated and in configured order. The port defaults to 53.
    pub recursors: Vec<SocketAddr>,
    pub recursor_strategy: RecursorStrategy,
    /// `recursor_timeout`: timeout of a query to a recursor; 2 s by default.
    pub recursor_timeout: Duration,
    /// `node_ttl`: TTL of node lookups; 0 s by default.
    pub node_ttl: Duration,
    /// `service_ttl`: TTL of service lookups, keyed by service name. Keys may be `*` or `prefix*`
    /// wildcards.
    pub service_ttl: BTreeMap<String, Duration>,
    /// `only_passing`: excludes instances in the `warning` state.
    pub only_passing: bool,
    /// `a_record_limit`: maximum number of A or AAAA records; 0 means unlimited.
    pub a_record_limit: usize,
    /// `udp_answer_limit`: maximum number of records in a UDP response without EDNS; 3 by default.
    pub udp_answer_limit: usize,
    /// `enable_truncate`: sets the TC flag when records are omitted.
    pub enable_truncate: bool,
    /// `disable_compression`: disables name compression.
    pub disable_compression: bool,
    /// `enable_additional_node_meta_txt`: adds node metadata as TXT records to the additional
    /// section.
    pub node_meta_txt: bool,
    pub soa: Soa,
}

/// Order in which recursors are queried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecursorStrategy {
    /// Queries recursors in the configured order (the default).
    Sequential,
    /// Starts with a randomly chosen recursor.
    Random,
}

/// SOA record timers, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Soa {
    /// `soa.refresh`: zone refresh interval, in seconds; 3600 by default.
    pub refresh: u32,
    /// `soa.retry`: retry interval after a failed refresh, in seconds; 600 by default.
    pub retry: u32,
    /// `soa.expire`: zone expiry time, in seconds; 86400 by default.
    pub expire: u32,
    /// `soa.min_ttl`: TTL for negative responses, in seconds; 0 by default.
    pub min_ttl: u32,
}

/// Default recursor port.
const DNS_PORT: u16 = 53;

impl DnsConfig {
    pub(super) fn build(settings: &Settings, datacenter: &str) -> Result<Self, ConfigError> {
        let alt_domain = settings.text("alt_domain");
        if alt_domain.is_some_and(|domain| starts_with_reserved_label(domain, datacenter)) {
            return Err(ConfigError::AltDomain { datacenter: datacenter.to_owned() });
        }
        Ok(Self {
            domain: to_fqdn(settings.text("domain").unwrap_or("consul.")),
            alt_domain: alt_domain.map(to_fqdn),
            recursors: recursors(settings)?,
            recursor_strategy: RecursorStrategy::build(settings)?,
            recursor_timeout: duration(settings, "dns_config.recursor_timeout")?,
            node_ttl: duration(settings, "dns_config.node_ttl")?,
            service_ttl: service_ttl(settings)?,
            only_passing: is_enabled(settings, "dns_config.only_passing"),
            a_record_limit: non_negative_int(settings, "dns_config.a_record_limit")?,
            udp_answer_limit: non_negative_int(settings, "dns_config.udp_answer_limit")?,
            enable_truncate: is_enabled(settings, "dns_config.enable_truncate"),
            disable_compression: is_enabled(settings, "dns_config.disable_compression"),
            node_meta_txt: is_enabled(settings, "dns_config.enable_additional_node_meta_txt"),
            soa: Soa {
                refresh: non_negative_int(settings, "dns_config.soa.refresh")?,
                retry: non_negative_int(settings, "dns_config.soa.retry")?,
                expire: non_negative_int(settings, "dns_config.soa.expire")?,
                min_ttl: non_negative_int(settings, "dns_config.soa.min_ttl")?,
            },
        })
    }
}

impl RecursorStrategy {
    fn build(settings: &Settings) -> Result<Self, ConfigError> {
        match settings.text_or_empty("dns_config.recursor_strategy") {
            "" | "sequential" => Ok(Self::Sequential),
            "random" => Ok(Self::Random),
            other => Err(ConfigError::InvalidChoice {
                key: "dns_config.recursor_strategy",
                value: other.to_owned(),
                choices: "\"sequential\" or \"random\"",
            }),
        }
    }
}

/// Lowercases a domain and ensures that it ends with a dot.
fn to_fqdn(domain: &str) -> String {
    format!("{}.", domain.trim_end_matches('.').to_lowercase())
}

/// Returns `true` if the domain's first label is the datacenter or a reserved label such as
/// `service`.
fn starts_with_reserved_label(domain: &str, datacenter: &str) -> bool {
    let first = domain.split_once('.').map(|(first, _)| first);
    first.is_some_and(|first| {
        first == datacenter || matches!(first, "service" | "connect" | "node" | "query" | "addr")
    })
}

fn recursors(settings: &Settings) -> Result<Vec<SocketAddr>, ConfigError> {
    let mut recursors = Vec::new();
    for text in settings.strings("recursors") {
        for recursor in text.split_whitespace() {
            let address = parse_recursor(recursor)?;
            if !recursors.contains(&address) {
                recursors.push(address);
            }
        }
    }
    Ok(recursors)
}

/// Parses a recursor: `8.8.8.8`, `8.8.8.8:5353`, `2001:db8::1` or `[2001:db8::1]:5353`.
fn parse_recursor(recursor: &str) -> Result<SocketAddr, AddressError> {
    if recursor.starts_with("unix://") {
        return Err(AddressError::RecursorUnix(recursor.to_owned()));
    }
    let bare =
        recursor.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(recursor);
    let address = match bare.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, DNS_PORT),
        Err(_) => recursor.parse().map_err(|_| AddressError::Recursor(recursor.to_owned()))?,
    };
    if address.ip().is_unspecified() {
        Err(AddressError::Wildcard("DNS recursor"))
    } else {
        Ok(address)
    }
}

fn service_ttl(settings: &Settings) -> Result<BTreeMap<String, Duration>, ConfigError> {
    const KEY: &str = "dns_config.service_ttl";
    let origin = settings.get(KEY).map_or(&Origin::Default, |setting| &setting.origin);
    settings
        .map(KEY)
        .into_iter()
        .map(|(service, text)| {
            let ttl = parse_duration(&format!("{KEY}[{service:?}]"), &text, origin)?;
            Ok((service, ttl))
        })
        .collect()
}

/// Returns the maximum age of the data in an answer. A `max_stale` of zero, or of a year or more
/// such as the default, is unlimited.
pub(super) fn max_stale(settings: &Settings) -> Result<Option<Duration>, ConfigError> {
    const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 3_600);
    let limit = duration(settings, "dns_config.max_stale")?;
    Ok(if is_enabled(settings, "dns_config.allow_stale") {
        Some(limit).filter(|limit| !limit.is_zero() && *limit < UNLIMITED)
    } else {
        Some(Duration::ZERO)
    })
}
