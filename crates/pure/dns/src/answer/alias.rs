//! Follows CNAMEs for services and nodes whose address is a host name.

use super::{Answerer, Question};
use crate::{DomainName, Record, RecordData, RecordType, zone::NameClass};

/// Maximum length of a CNAME chain followed within the served zones.
pub(crate) const MAX_CNAME_DEPTH: u8 = 3;
/// Maximum number of records returned for a CNAME target to a client without EDNS.
const MAX_RECORDS_WITHOUT_EDNS: usize = 5;
/// Maximum number of external names resolved through recursors for one answer.
const MAX_EXTERNAL_NAMES: usize = 16;

impl Answerer<'_> {
    /// Resolves a host name to its addresses, CNAMEs and node TXT records.
    ///
    /// Names in the served zones are looked up locally. An external name is collected for the
    /// recursors on the first pass, and answered from their results on the second pass.
    pub(super) fn follow_cname(&self, host: &DomainName, question: &Question<'_>) -> Vec<Record> {
        let NameClass::Zone { labels, client_zone, zone } = self.zone.classify(host) else {
            return self.external_records(host);
        };
        let Some(remaining_cnames) = question.remaining_cnames.checked_sub(1) else {
            return Vec::new();
        };
        let next = Question {
            name: host,
            kind: RecordType::Any,
            labels: &labels,
            client_zone: &client_zone,
            zone,
            remaining_cnames,
            capacity: question.capacity.for_target(),
        };
        self.answer(&next).answers
    }

    fn external_records(&self, host: &DomainName) -> Vec<Record> {
        if !self.zone.has_recursors() {
            return Vec::new();
        }
        let name = host.to_lowercase();
        if let Some(resolved) = self.resolved {
            return resolved.get(&name).cloned().unwrap_or_default();
        }
        let mut unresolved = self.unresolved.borrow_mut();
        if unresolved.len() < MAX_EXTERNAL_NAMES && !unresolved.contains(&name) {
            unresolved.push(name);
        }
        Vec::new()
    }

    /// Resolves the host name of a service instance, like [`Self::follow_cname`], but returns only
    /// address and CNAME records. Records in the served zones get the service's `ttl`, and external
    /// records keep their own TTL.
    pub(super) fn follow_service_cname(
        &self,
        host: &DomainName,
        question: &Question<'_>,
        ttl: u32,
    ) -> Vec<Record> {
        let mut records = self.follow_cname(host, question);
        records.retain(Record::is_glue);
        if !self.supports_edns {
            let aliases = records.iter().filter(|record| record.target().is_some()).count();
            limit_addresses(&mut records, MAX_RECORDS_WITHOUT_EDNS.saturating_sub(aliases).max(1));
        }
        for record in &mut records {
            if matches!(self.zone.classify(&record.name), NameClass::Zone { .. }) {
                record.ttl = ttl;
            }
        }
        records
    }

    /// Returns a CNAME to `host`, followed by `records`.
    pub(super) fn prepend_cname(
        &self,
        question: &Question<'_>,
        host: &DomainName,
        ttl: u32,
        records: Vec<Record>,
    ) -> Vec<Record> {
        let alias = self.build_record(question.name, ttl, RecordData::Cname(host.clone()));
        std::iter::once(alias).chain(records).collect()
    }
}

/// Keeps at most `max` address records. All CNAMEs are kept, because clients need them to reach the
/// addresses.
pub(super) fn limit_addresses(records: &mut Vec<Record>, max: usize) {
    let mut count = 0;
    records.retain(|record| {
        let is_address = matches!(record.data, RecordData::Address(_));
        count += usize::from(is_address);
        !is_address || count <= max
    });
}
