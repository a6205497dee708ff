//! A question about a name of ours → all of its records. What must be asked
//! of recursors first is collected.

mod alias;
mod authority;
mod hint;
mod locality;
mod node;
mod prepared_query;
mod reverse;
mod service;

use std::{cell::RefCell, collections::BTreeMap, net::IpAddr};

use state::Executed;

pub(crate) use alias::MAX_DEPTH;

use crate::{
    Data, DomainName, Draft, Rcode, Record, RecordType, Zone,
    lookup::Catalog,
    name::{self, Asked},
    place::Place,
    ttl,
};

/// The time and the seed with which a question is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Seconds since the Unix epoch: the serial number of the zone.
    pub unix_seconds: u64,
    /// Draws the order of the records.
    pub seed: u64,
}

/// The name of a prepared query, and who asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted<'n> {
    /// The query's partition.
    pub partition: &'n str,
    /// The name.
    pub name: &'n str,
    /// The network of the client for which a resolver asks, if it says so.
    pub subnet: Option<IpAddr>,
}

/// Executes the prepared query that answers a name. `None` if there is none.
pub type Execute<'a> = dyn Fn(&Wanted<'_>) -> Option<Executed> + 'a;

/// What recursors said of names that answers lead to, by the name in lower case.
pub type Resolved = BTreeMap<DomainName, Vec<Record>>;

/// Answers questions about names of ours.
pub(crate) struct Answerer<'a> {
    pub(crate) zone: &'a Zone,
    pub(crate) catalog: Catalog<'a>,
    pub(crate) moment: Moment,
    /// Executes prepared queries.
    pub(crate) execute: &'a Execute<'a>,
    /// The network of the client for which a resolver asks, if it says so.
    pub(crate) subnet: Option<IpAddr>,
    /// Without EDNS, fewer records of an alias are given.
    pub(crate) edns: bool,
    /// What recursors said; `None` on the first pass, before they are asked.
    pub(crate) resolved: Option<&'a Resolved>,
    /// Names that recursors should be asked for.
    pub(crate) missing: RefCell<Vec<DomainName>>,
}

/// A question about a name in a zone of ours.
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) name: &'a DomainName,
    pub(crate) kind: RecordType,
    /// The labels left of the zone.
    pub(crate) labels: &'a [&'a [u8]],
    /// The zone in the client's spelling: names in answers end with it.
    pub(crate) spelled: &'a DomainName,
    /// The zone as configured.
    pub(crate) zone: &'a DomainName,
    /// How many aliases may still be followed.
    pub(crate) depth: u8,
}

impl Answerer<'_> {
    /// All records for a question.
    pub(crate) fn answer(&self, question: &Question<'_>) -> Draft {
        let mut draft = self.records(question);
        // Only the question itself can be mended, and only who speaks EDNS can be told.
        if draft.rcode == Rcode::NxDomain && self.edns && question.depth == MAX_DEPTH {
            draft.hint = self.hint(question);
        }
        draft
    }

    fn records(&self, question: &Question<'_>) -> Draft {
        match question.kind {
            RecordType::Axfr => return Draft::new(Rcode::NotImp),
            RecordType::Soa | RecordType::Ns => return self.authority(question),
            _ => {}
        }
        match self.asked(question) {
            None => self.not_found(question.zone),
            Some(asked) => self.dispatch(question, &asked),
        }
    }

    fn asked(&self, question: &Question<'_>) -> Option<Asked> {
        let labels: Option<Vec<&str>> =
            question.labels.iter().map(|label| str::from_utf8(label).ok()).collect();
        name::parse(&labels?, question.kind == RecordType::Srv)
    }

    fn dispatch(&self, question: &Question<'_>, asked: &Asked) -> Draft {
        if asked.place().is_some_and(|place| !self.exists(place)) {
            return self.not_found(question.zone);
        }
        let found = match asked {
            Asked::Service { name, tag, port, place } => {
                self.service(question, name, tag.as_deref(), port.as_deref(), place)
            }
            Asked::Connect { name, place } => self.connect(question, name, place),
            Asked::Node { name, place } => self.node(question, name, place),
            Asked::Virtual { name, place } => self.virtual_address(question, name, place),
            Asked::Address(ip) => Some(self.spelled_out(question, *ip)),
            Asked::Ingress { name, place } => self.ingress(question, name, place),
            Asked::PreparedQuery { name, place } => self.prepared_query(question, name, place),
        };
        found.unwrap_or_else(|| self.not_found(question.zone))
    }

    /// The virtual address, or no records: an unknown service is not
    /// told apart from one that has none.
    fn virtual_address(&self, question: &Question<'_>, name: &str, place: &Place) -> Option<Draft> {
        let at = self.locality(place)?;
        let found = self.catalog.virtual_address(&at.wanted(name, None, true));
        let record = |ip| self.address_record(question, ip);
        // Given whatever type was asked for, as official builds do.
        Some(Draft {
            answers: found.and_then(record).into_iter().collect(),
            ..Draft::new(Rcode::NoError)
        })
    }

    /// The address that a name spells out. When another type was asked for, it
    /// goes into the additional section.
    fn spelled_out(&self, question: &Question<'_>, ip: IpAddr) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let section =
            if question.kind.wants(ip) { &mut draft.answers } else { &mut draft.additionals };
        section.extend(self.address_record(question, ip));
        draft
    }

    /// The record of an address that a name spells out. Its name is in
    /// lower case, except for the zone.
    fn address_record(&self, question: &Question<'_>, ip: IpAddr) -> Option<Record> {
        let left: Vec<Vec<u8>> =
            question.labels.iter().map(|label| label.to_ascii_lowercase()).collect();
        let labels = left.iter().map(Vec::as_slice).chain(question.spelled.labels());
        let name = DomainName::from_labels(labels)?;
        Some(self.record(&name, self.node_ttl(), Data::Address(ip)))
    }

    /// Marks an answer without records as such: the name exists, the type
    /// does not (RFC 2308 section 2.2).
    fn complete(&self, mut draft: Draft, zone: &DomainName) -> Draft {
        if draft.answers.is_empty() {
            draft.authorities.extend(self.soa(zone));
        }
        draft
    }

    fn record(&self, name: &DomainName, ttl: u32, data: Data) -> Record {
        Record { name: name.clone(), ttl, data }
    }

    fn node_ttl(&self) -> u32 {
        ttl::seconds(self.zone.config.node_ttl)
    }
}
