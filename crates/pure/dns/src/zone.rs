//! Classifies a queried name as part of a served zone (`domain` or `alt_domain`), a reverse lookup,
//! or an external name.

use std::sync::Arc;

use config::DnsConfig;
use model::{Str, Tenancy, peering::DatacenterAliases};

use crate::{Authority, DomainName, Record, RecordData};

/// A configured domain is not a valid domain name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{setting} {value:?} is not a domain name: each label must be 1 to 63 bytes long, and the \
     whole name at most 253 bytes"
)]
pub struct InvalidDomain {
    /// Name of the configuration setting.
    pub setting: &'static str,
    pub value: String,
}

/// The domains that this agent serves, with its DNS settings.
#[derive(Clone, Debug)]
pub struct Zone {
    pub(crate) config: Arc<DnsConfig>,
    pub(crate) datacenter: String,
    aliases: DatacenterAliases,
    /// The partition of names that specify none.
    pub(crate) partition: String,
    /// The namespace of names that specify none.
    pub(crate) namespace: Str,
    /// `true` if the client has another resolver. A reverse lookup of an unknown address then gets
    /// `REFUSED` instead of NXDOMAIN, so that the client asks that resolver.
    pub(crate) has_next_resolver: bool,
    /// The `translate_wan_addrs` setting. If `true`, answers for imported services and nodes use
    /// WAN addresses.
    pub(crate) translate_wan: bool,
    domain: DomainName,
    alt_domain: Option<DomainName>,
    arpa: DomainName,
}

/// Classification of a queried name: in a served zone, a reverse lookup, or external.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NameClass<'n> {
    /// The name is in a served zone. `labels` are the labels before the zone suffix, `client_zone`
    /// is that suffix in the client's letter case, and `zone` is the zone as configured.
    Zone { labels: Vec<&'n [u8]>, client_zone: DomainName, zone: &'n DomainName },
    /// A reverse lookup, with the labels to the left of `arpa`.
    Reverse(Vec<&'n [u8]>),
    /// The name is outside all served zones.
    External,
}

impl Zone {
    /// Creates the zone of an agent in `datacenter` and `partition`, both lowercase.
    /// `translate_wan` is the `translate_wan_addrs` setting.
    ///
    /// # Errors
    /// Returns [`InvalidDomain`] if `domain` or `alt_domain` is invalid.
    pub fn new(
        config: Arc<DnsConfig>,
        datacenter: &str,
        partition: &str,
        translate_wan: bool,
    ) -> Result<Self, InvalidDomain> {
        let parse = |setting, value: &str| {
            let invalid = || InvalidDomain { setting, value: value.to_owned() };
            DomainName::parse(value).ok_or_else(invalid)
        };
        Ok(Self {
            domain: parse("domain", &config.domain)?,
            alt_domain: match config.alt_domain.as_deref() {
                None | Some("" | ".") => None,
                Some(domain) => Some(parse("alt_domain", domain)?),
            },
            arpa: parse("arpa", "arpa.")?,
            datacenter: datacenter.to_owned(),
            aliases: DatacenterAliases::default(),
            partition: partition.to_owned(),
            namespace: model::tenancy::default_name(),
            has_next_resolver: false,
            translate_wan,
            config,
        })
    }

    #[must_use]
    pub fn with_aliases(self, aliases: DatacenterAliases) -> Self {
        Self { aliases, ..self }
    }

    pub const fn aliases(&self) -> &DatacenterAliases {
        &self.aliases
    }

    /// Returns the zone for a workload in `tenancy` that sends all its lookups here first.
    #[must_use]
    pub fn for_workload(&self, tenancy: &Tenancy) -> Self {
        Self {
            partition: tenancy.partition.to_string(),
            namespace: tenancy.namespace.clone(),
            has_next_resolver: true,
            ..self.clone()
        }
    }

    pub const fn config(&self) -> &Arc<DnsConfig> {
        &self.config
    }

    /// Determines the zone that a name belongs to. If the name is in several zones, the zone with
    /// the longest name is used.
    pub(crate) fn classify<'n>(&'n self, name: &'n DomainName) -> NameClass<'n> {
        let served = std::iter::once(&self.domain)
            .chain(&self.alt_domain)
            .filter_map(|zone| {
                name.split_zone(zone).map(|(labels, client_zone)| (zone, labels, client_zone))
            })
            .max_by_key(|(zone, ..)| zone.wire_len());
        match (served, name.split_zone(&self.arpa)) {
            (Some((zone, labels, client_zone)), reverse)
                if reverse.is_none() || zone.wire_len() >= self.arpa.wire_len() =>
            {
                NameClass::Zone { labels, client_zone, zone }
            }
            (_, Some((labels, _))) => NameClass::Reverse(labels),
            _ => NameClass::External,
        }
    }

    pub(crate) const fn domain(&self) -> &DomainName {
        &self.domain
    }

    /// Returns `true` if recursors are configured.
    pub(crate) fn has_recursors(&self) -> bool {
        !self.config.recursors.is_empty()
    }

    /// Returns the SOA record of a served zone, or `None` if the zone name is too long to prepend
    /// `ns` or `hostmaster`.
    pub(crate) fn soa(&self, zone: &DomainName, serial: u32) -> Option<Record> {
        let times = self.config.soa;
        Some(Record {
            name: zone.clone(),
            // The SOA record's TTL is set to its MINIMUM field, because resolvers use the lower of
            // the two values for negative caching (RFC 2308).
            ttl: times.min_ttl,
            data: RecordData::Soa(Authority {
                server: zone.prepend("ns")?,
                mailbox: zone.prepend("hostmaster")?,
                serial,
                times,
            }),
        })
    }
}
