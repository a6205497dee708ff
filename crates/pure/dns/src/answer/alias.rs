//! Follows CNAMEs for services and nodes whose address is a host name.

use super::{Answerer, Question};
use crate::{Data, DomainName, Record, RecordType, zone::Owner};

/// Maximum length of a CNAME chain followed within the served zones.
pub(crate) const MAX_DEPTH: u8 = 3;
/// Maximum number of records returned for a CNAME target to a client without EDNS.
const MAX_RECORDS: usize = 5;
/// Maximum number of external names resolved through recursors for one answer.
const MAX_NAMES: usize = 16;

impl Answerer<'_> {
    /// Resolves a host name to its addresses, CNAMEs and node TXT records. Names in the served
    /// zones are looked up locally. External names are taken from the recursors' results or, on the
    /// first pass, collected for resolution.
    pub(super) fn follow(&self, host: &DomainName, question: &Question<'_>) -> Vec<Record> {
        let Owner::Zone { labels, spelled, zone } = self.zone.owner(host) else {
            return self.recursed(host);
        };
        let Some(depth) = question.depth.checked_sub(1) else { return Vec::new() };
        let next = Question {
            name: host,
            kind: RecordType::Any,
            labels: &labels,
            spelled: &spelled,
            zone,
            depth,
        };
        self.answer(&next).answers
    }

    fn recursed(&self, host: &DomainName) -> Vec<Record> {
        if !self.zone.recurses() {
            return Vec::new();
        }
        let name = host.to_lower();
        if let Some(resolved) = self.resolved {
            return resolved.get(&name).cloned().unwrap_or_default();
        }
        let mut missing = self.missing.borrow_mut();
        if missing.len() < MAX_NAMES && !missing.contains(&name) {
            missing.push(name);
        }
        Vec::new()
    }

    /// Like [`Self::follow`], for a service instance. Local records get the service's TTL; external
    /// ones keep their own.
    pub(super) fn follow_for_service(
        &self,
        host: &DomainName,
        question: &Question<'_>,
        ttl: u32,
    ) -> Vec<Record> {
        let mut records = self.follow(host, question);
        records.retain(Record::is_glue);
        if !self.edns {
            let aliases = records.iter().filter(|record| record.target().is_some()).count();
            choose_addresses(&mut records, MAX_RECORDS.saturating_sub(aliases).max(1));
        }
        for record in &mut records {
            if matches!(self.zone.owner(&record.name), Owner::Zone { .. }) {
                record.ttl = ttl;
            }
        }
        records
    }

    /// Returns a CNAME to `host`, followed by `records`.
    pub(super) fn alias(
        &self,
        question: &Question<'_>,
        host: &DomainName,
        ttl: u32,
        records: Vec<Record>,
    ) -> Vec<Record> {
        let alias = self.record(question.name, ttl, Data::Alias(host.clone()));
        std::iter::once(alias).chain(records).collect()
    }
}

/// Keeps at most `most` address records, and all CNAMEs, which lead to them.
pub(super) fn choose_addresses(records: &mut Vec<Record>, most: usize) {
    let mut count = 0;
    records.retain(|record| {
        let is_address = matches!(record.data, Data::Address(_));
        count += usize::from(is_address);
        !is_address || count <= most
    });
}
