//! Truncates answers to the transport's size limit.

use std::{collections::BTreeSet, net::IpAddr};

use config::DnsConfig;

use crate::{
    DomainName, Draft, Record, RecordData, RecordType, Request, Transport,
    codec::{Compression, Header, encode},
};

/// Datagram size that every client accepts, in bytes (RFC 1035 section 4.2.1).
const MIN_UDP_SIZE: usize = 512;
/// Maximum size of a UDP response, in bytes: 65,535 minus the maximum size of the IP and UDP
/// headers.
const MAX_UDP_SIZE: usize = 65_535 - 68;
/// Number of bytes reserved in each UDP response. Matches Consul, so that responses hold the same
/// number of records.
const UDP_RESERVED_BYTES: usize = 8;
/// Maximum size of a TCP response, in bytes: 65,535 minus a DNS header.
const MAX_TCP_SIZE: usize = 65_535 - 12;
/// Upper bound on `udp_answer_limit`.
const MAX_UDP_ANSWERS: usize = 8;
/// Maximum number of answer records over TCP.
const MAX_TCP_ANSWERS: usize = 4_096;
/// Maximum number of SRV records over TCP.
const MAX_TCP_SRV_ANSWERS: usize = 1_024;
/// Size of a compressed owner name, and a record's type, class, TTL and length, in bytes.
const MIN_RECORD_HEADER_SIZE: usize = 12;

/// Size and record count limits of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    bytes: usize,
    answers: usize,
    /// `true` if the response must fit without name compression, because a DNS forwarder may
    /// re-encode it uncompressed.
    measure_uncompressed: bool,
}

impl Limits {
    fn new(request: &Request, answers: usize, transport: Transport, config: &DnsConfig) -> Self {
        if transport == Transport::Tcp {
            let max =
                if request.kind == RecordType::Srv { MAX_TCP_SRV_ANSWERS } else { MAX_TCP_ANSWERS };
            return Self { bytes: MAX_TCP_SIZE, answers: max, measure_uncompressed: false };
        }
        let advertised_size = request.edns.map_or(0, |edns| usize::from(edns.udp_size));
        let size = advertised_size.clamp(MIN_UDP_SIZE, MAX_UDP_SIZE);
        let bytes = size - UDP_RESERVED_BYTES;
        let limit = config.udp_answer_limit.min(MAX_UDP_ANSWERS);
        if size == MIN_UDP_SIZE && answers > limit {
            Self { bytes, answers: limit, measure_uncompressed: true }
        } else {
            Self { bytes, answers, measure_uncompressed: false }
        }
    }
}

/// Upper bound on the answer records of a response. A draft that exceeds it is truncated in the
/// same way whatever records follow, so those need not be built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    bytes: usize,
    answers: usize,
}

impl Capacity {
    pub(crate) fn new(request: &Request, transport: Transport, config: &DnsConfig) -> Self {
        let Limits { bytes, answers, .. } = Limits::new(request, usize::MAX, transport, config);
        Self { bytes, answers }
    }

    /// Returns the capacity for the records of a CNAME or SRV target. It does not limit their
    /// number, because they can go in the additional section, which that limit does not cover.
    pub(crate) const fn for_target(self) -> Self {
        Self { answers: usize::MAX, ..self }
    }

    /// Deducts the minimum size of a record. Returns `false` if the record cannot fit.
    pub(crate) fn take(&mut self, data: &RecordData) -> bool {
        let data_bytes = match data {
            RecordData::Address(IpAddr::V4(_)) => 4,
            RecordData::Address(IpAddr::V6(_)) => 16,
            // Priority, weight and port precede the target, which is never compressed.
            RecordData::Srv(service) => 6 + service.target.wire_len(),
            _ => 0,
        };
        let bytes = self.bytes.checked_sub(MIN_RECORD_HEADER_SIZE + data_bytes);
        let Some((bytes, answers)) = bytes.zip(self.answers.checked_sub(1)) else { return false };
        *self = Self { bytes, answers };
        true
    }
}

/// Encodes as much of an answer as the transport allows.
///
/// Records are dropped in this order: additional records that are not glue, authority records, and
/// then answer records from the end together with their glue. CNAMEs are kept, because the other
/// records depend on them.
///
/// If answer records were dropped, the TC flag is set in three cases: `enable_truncate` is on, the
/// transport is TCP, or no answer record is left.
pub(crate) fn encode_truncated(
    request: &Request,
    draft: &Draft,
    transport: Transport,
    config: &DnsConfig,
) -> Option<Vec<u8>> {
    let count = draft.answers.iter().filter(|record| !is_cname(record)).count();
    let limits = Limits::new(request, count, transport, config);
    let compression = if config.disable_compression { Compression::Off } else { Compression::On };
    let truncator = Truncator { request, draft, config, compression, limits };
    // Fast path for the common case that the whole answer fits. `measure_uncompressed` can be
    // ignored in this branch, because it is set only if the record count exceeds the limit.
    if count <= limits.answers {
        let full = encode(request, truncator.header(false), draft, compression);
        if full.as_ref().is_some_and(|bytes| bytes.len() <= limits.bytes) {
            return full;
        }
    }
    let max_answers = truncator.max_fitting_answers(count.min(limits.answers));
    let mut partial = truncator.truncated_to(max_answers);
    if !truncator.fits(&partial) {
        partial.additionals.clear();
    }
    if !truncator.fits(&partial) {
        partial.authorities.clear();
    }
    if !truncator.fits(&partial) {
        partial.answers.clear();
    }
    let dropped_answers = partial.answers.len() < draft.answers.len();
    let truncated = dropped_answers
        && (config.enable_truncate || transport == Transport::Tcp || max_answers == 0);
    encode(request, truncator.header(truncated), &partial, compression)
}

struct Truncator<'a> {
    request: &'a Request,
    draft: &'a Draft,
    config: &'a DnsConfig,
    compression: Compression,
    limits: Limits,
}

impl Truncator<'_> {
    fn header(&self, truncated: bool) -> Header {
        Header { truncated, recursion_available: !self.config.recursors.is_empty() }
    }

    fn fits(&self, draft: &Draft) -> bool {
        let compression =
            if self.limits.measure_uncompressed { Compression::Off } else { self.compression };
        let bytes = encode(self.request, self.header(false), draft, compression);
        bytes.is_some_and(|bytes| bytes.len() <= self.limits.bytes)
    }

    /// Returns the largest number of answer records, up to `count`, that fits within the size
    /// limit.
    fn max_fitting_answers(&self, count: usize) -> usize {
        let mut fitting = 0;
        let mut too_many = count + 1;
        while too_many - fitting > 1 {
            let middle = fitting + (too_many - fitting) / 2;
            if self.fits(&self.truncated_to(middle)) {
                fitting = middle;
            } else {
                too_many = middle;
            }
        }
        // If no answer fits together with its glue, try to return one answer without glue.
        if fitting == 0 && count > 0 { self.count_fitting_without_glue() } else { fitting }
    }

    /// Returns 1 if the first answer record fits within the size limit without its glue records,
    /// and 0 otherwise.
    fn count_fitting_without_glue(&self) -> usize {
        let mut partial = self.truncated_to(1);
        partial.additionals.clear();
        usize::from(!partial.answers.is_empty() && self.fits(&partial))
    }

    /// Returns a copy of the draft with all CNAMEs, the first `count` non-CNAME answers, and their
    /// glue records.
    fn truncated_to(&self, count: usize) -> Draft {
        let mut remaining = count;
        let mut should_keep = |record: &&Record| {
            let keep = is_cname(record) || remaining > 0;
            remaining -= usize::from(!is_cname(record) && remaining > 0);
            keep
        };
        let answers: Vec<Record> =
            self.draft.answers.iter().filter(&mut should_keep).cloned().collect();
        let additionals = reachable_glue(&answers, &self.draft.additionals);
        // A negative answer needs its SOA; otherwise the authority section is optional.
        let authorities =
            if self.draft.answers.is_empty() { self.draft.authorities.clone() } else { Vec::new() };
        let Draft { rcode, authoritative, client_specific, .. } = *self.draft;
        let hint = None;
        Draft { rcode, authoritative, answers, authorities, additionals, client_specific, hint }
    }
}

const fn is_cname(record: &Record) -> bool {
    matches!(record.data, RecordData::Cname(_))
}

/// Returns the address and CNAME records reachable from `answers`, in their original order.
fn reachable_glue(answers: &[Record], additionals: &[Record]) -> Vec<Record> {
    let mut targets: BTreeSet<DomainName> = answers
        .iter()
        .filter_map(|record| record.target())
        .map(|name| name.to_lowercase())
        .collect();
    // One pass suffices, because CNAMEs precede their targets.
    let mut glue_records: Vec<Record> = Vec::new();
    for record in additionals.iter().filter(|record| record.is_glue()) {
        if targets.contains(&record.name.to_lowercase()) {
            targets.extend(record.target().map(|name| name.to_lowercase()));
            glue_records.push(record.clone());
        }
    }
    glue_records
}
