//! Builds the records for a name in one of the served zones. External names that must
//! first be resolved by a recursor are collected for the caller.

mod alias;
mod authority;
mod hint;
mod instances;
mod locality;
mod node;
mod prepared_query;
mod reverse;
mod service;

use std::{cell::RefCell, collections::BTreeMap, net::IpAddr};

use state::Executed;

pub(crate) use alias::MAX_CNAME_DEPTH;

use crate::{
    DomainName, Draft, Rcode, Record, RecordData, RecordType, Zone,
    location::{Cluster, Location},
    lookup::Catalog,
    name::{self, ParsedName},
    truncate::Capacity,
    ttl,
};

/// Time and random seed for answering one question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnswerContext {
    /// Seconds since the Unix epoch, used as the zone's serial number.
    pub unix_seconds: u64,
    /// Seed for shuffling the records.
    pub seed: u64,
}

/// Request to execute a prepared query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreparedQueryCall<'n> {
    /// Partition of the prepared query.
    pub partition: &'n str,
    /// Name or ID of the prepared query.
    pub name: &'n str,
    /// Address from the EDNS Client Subnet option, if the resolver sent that option.
    pub subnet: Option<IpAddr>,
}

/// Callback that executes a prepared query. Returns `None` if no query matches the name.
pub type ExecuteQuery<'a> = dyn Fn(&PreparedQueryCall<'_>) -> Option<Executed> + 'a;

/// Records obtained from recursors for external CNAME targets, keyed by lowercase name.
pub type Resolved = BTreeMap<DomainName, Vec<Record>>;

/// Answers questions for names in the served zones.
pub(crate) struct Answerer<'a> {
    pub(crate) zone: &'a Zone,
    pub(crate) catalog: Catalog<'a>,
    pub(crate) context: AnswerContext,
    /// Executes prepared queries.
    pub(crate) execute: &'a ExecuteQuery<'a>,
    /// Address from the EDNS Client Subnet option, if the resolver sent that option.
    pub(crate) subnet: Option<IpAddr>,
    /// `true` if the client supports EDNS. Without EDNS, fewer records are returned for a CNAME
    /// target.
    pub(crate) supports_edns: bool,
    /// Records returned by the recursors, or `None` on the first pass, before the recursors have
    /// been queried.
    pub(crate) resolved: Option<&'a Resolved>,
    /// External names that need to be resolved by a recursor.
    pub(crate) unresolved: RefCell<Vec<DomainName>>,
}

/// A question for a name in a served zone.
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) name: &'a DomainName,
    pub(crate) kind: RecordType,
    /// Labels of the queried name, excluding the zone suffix.
    pub(crate) labels: &'a [&'a [u8]],
    /// The zone name in the letter case that the client used. Names in the answer end with this
    /// suffix.
    pub(crate) client_zone: &'a DomainName,
    /// The zone name as configured.
    pub(crate) zone: &'a DomainName,
    /// Number of CNAMEs that may still be followed.
    pub(crate) remaining_cnames: u8,
    pub(crate) capacity: Capacity,
}

impl Answerer<'_> {
    /// Returns the records for a question. For a service, building stops after the first record
    /// that cannot fit in the response.
    pub(crate) fn answer(&self, question: &Question<'_>) -> Draft {
        let mut draft = self.lookup_records(question);
        // Add a hint only for the original question, not for a CNAME target. The hint is sent as an
        // EDNS option, so the client must support EDNS.
        if draft.rcode == Rcode::NxDomain
            && draft.hint.is_none()
            && self.supports_edns
            && question.remaining_cnames == MAX_CNAME_DEPTH
        {
            draft.hint = self.nxdomain_hint(question);
        }
        draft
    }

    fn lookup_records(&self, question: &Question<'_>) -> Draft {
        match question.kind {
            RecordType::Axfr => return Draft::new(Rcode::NotImp),
            RecordType::Soa | RecordType::Ns => return self.answer_authority(question),
            _ => {}
        }
        match self.parse_lookup(question) {
            None => self.nxdomain(question.zone),
            Some(lookup) => self.dispatch(question, &lookup),
        }
    }

    fn parse_lookup(&self, question: &Question<'_>) -> Option<ParsedName> {
        let labels: Option<Vec<&str>> =
            question.labels.iter().map(|label| str::from_utf8(label).ok()).collect();
        let mut lookup = name::parse(&labels?, question.kind == RecordType::Srv)?;
        if let ParsedName::Service { location, .. } | ParsedName::Node { location, .. } =
            &mut lookup
            && let Cluster::Datacenter(datacenter) = &location.cluster
            && let Some(peer) = self.zone.aliases().peer(datacenter)
        {
            location.cluster = Cluster::Peer(peer.to_string());
        }
        Some(lookup)
    }

    fn dispatch(&self, question: &Question<'_>, lookup: &ParsedName) -> Draft {
        if lookup.location().is_some_and(|location| !self.tenancy_exists(location)) {
            return self.nxdomain(question.zone);
        }
        let found = match lookup {
            ParsedName::Service { name, tag, port, location } => {
                self.answer_service(question, name, tag.as_deref(), port.as_deref(), location)
            }
            ParsedName::Connect { name, location } => self.answer_connect(question, name, location),
            ParsedName::Node { name, location } => self.answer_node(question, name, location),
            ParsedName::Virtual { name, port, location } => {
                self.answer_virtual_ip(question, name, port.as_deref(), location)
            }
            ParsedName::Address(ip) => Some(self.answer_addr(question, *ip)),
            ParsedName::Ingress { name, location } => self.answer_ingress(question, name, location),
            ParsedName::PreparedQuery { name, location } => {
                self.answer_prepared_query(question, name, location)
            }
        };
        found.unwrap_or_else(|| self.nxdomain(question.zone))
    }

    /// Answers with the service's virtual IP. The answer is an empty NOERROR if the service is
    /// unknown or has no virtual IP. Returns `None` if the name refers to another datacenter, or to
    /// a port that calls to the virtual IP do not reach.
    fn answer_virtual_ip(
        &self,
        question: &Question<'_>,
        name: &str,
        port: Option<&str>,
        location: &Location,
    ) -> Option<Draft> {
        let locality = self.resolve_locality(location)?;
        let selector = locality.selector(name, None, true);
        if port.is_some_and(|port| self.catalog.is_other_port(&selector, port)) {
            return None;
        }
        let found = self.catalog.virtual_address(&selector);
        let record = |ip| self.address_record(question, ip);
        // The address is returned regardless of the requested record type, as in Consul.
        Some(Draft {
            answers: found.and_then(record).into_iter().collect(),
            ..Draft::new(Rcode::NoError)
        })
    }

    /// Answers an `addr` lookup with the IP address encoded in the name. If the address does not
    /// match the requested record type, the record goes in the additional section.
    fn answer_addr(&self, question: &Question<'_>, ip: IpAddr) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let section = if question.kind.accepts_address(ip) {
            &mut draft.answers
        } else {
            &mut draft.additionals
        };
        section.extend(self.address_record(question, ip));
        draft
    }

    /// Builds an address record for the queried name. The labels before the zone are lowercased,
    /// and the zone keeps the client's letter case.
    fn address_record(&self, question: &Question<'_>, ip: IpAddr) -> Option<Record> {
        let left: Vec<Vec<u8>> =
            question.labels.iter().map(|label| label.to_ascii_lowercase()).collect();
        let labels = left.iter().map(Vec::as_slice).chain(question.client_zone.labels());
        let name = DomainName::from_labels(labels)?;
        Some(self.build_record(&name, self.node_ttl(), RecordData::Address(ip)))
    }

    /// Adds the zone's SOA record if the answer section is empty, which marks the response as
    /// NODATA (RFC 2308 section 2.2).
    fn add_soa_if_empty(&self, mut draft: Draft, zone: &DomainName) -> Draft {
        if draft.answers.is_empty() {
            draft.authorities.extend(self.soa(zone));
        }
        draft
    }

    fn build_record(&self, name: &DomainName, ttl: u32, data: RecordData) -> Record {
        Record { name: name.clone(), ttl, data }
    }

    fn node_ttl(&self) -> u32 {
        ttl::seconds(self.zone.config.node_ttl)
    }
}
