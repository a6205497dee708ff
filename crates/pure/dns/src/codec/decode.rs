//! Decodes untrusted packets: client queries and recursor replies.

use hickory_proto::{
    op::Message,
    rr::{
        RData,
        rdata::opt::{EdnsCode, EdnsOption},
    },
};

use super::{HEADER_LEN, name::from_hickory};
use crate::{Edns, Rcode, Record, RecordData, RecordType, Request, Subnet};

const QR_FLAG: u8 = 0x80;
const OPCODE_MASK: u8 = 0x78;

/// Action to take for a packet that is not a valid query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketRejection {
    /// Drop the packet. It is too short or is itself a response, and replying could cause a loop
    /// between two servers.
    Drop,
    /// Reply with a header-only error response.
    Reply {
        /// Message ID chosen by the client.
        id: u16,
        /// The client's four-bit opcode.
        opcode: u8,
        /// The query's Recursion Desired (RD) flag.
        recursion_desired: bool,
        /// The query's AD (0x20) and CD (0x10) flags, in their positions within the fourth header
        /// byte.
        dnssec: u8,
        /// Response code of the error reply: FORMERR or NOTIMP.
        rcode: Rcode,
    },
}

/// Decodes a query. The header's record counts are validated before any memory is allocated for
/// them.
///
/// # Errors
/// Returns a [`PacketRejection`] that specifies the reply, if any.
pub fn decode(packet: &[u8]) -> Result<Request, PacketRejection> {
    let header: &[u8; HEADER_LEN] = packet.first_chunk().ok_or(PacketRejection::Drop)?;
    let [id, id_low, flags, more_flags, counts @ ..] = *header;
    if flags & QR_FLAG != 0 {
        return Err(PacketRejection::Drop);
    }
    let opcode = (flags & OPCODE_MASK) >> 3;
    let id = u16::from_be_bytes([id, id_low]);
    let recursion_desired = flags & 1 != 0;
    let dnssec = more_flags & 0x30;
    let reject = |rcode| PacketRejection::Reply { id, opcode, recursion_desired, dnssec, rcode };
    if opcode != 0 {
        return Err(reject(Rcode::NotImp));
    }
    if !has_valid_counts(counts) {
        return Err(reject(Rcode::FormErr));
    }
    let malformed = || reject(Rcode::FormErr);
    let message = Message::from_vec(packet).map_err(|_| malformed())?;
    let query = message.queries.first().ok_or_else(malformed)?;
    Ok(Request {
        id,
        recursion_desired,
        checking_disabled: message.metadata.checking_disabled,
        name: from_hickory(query.name()).ok_or_else(malformed)?,
        kind: RecordType::from_number(u16::from(query.query_type())),
        class: u16::from(query.query_class()),
        edns: message.edns.as_ref().map(|edns| Edns {
            version: edns.version(),
            udp_size: edns.max_payload(),
            subnet: match edns.option(EdnsCode::Subnet) {
                Some(EdnsOption::Subnet(subnet)) => {
                    Some(Subnet { address: subnet.addr(), source_prefix: subnet.source_prefix() })
                }
                _ => None,
            },
        }),
    })
}

/// Returns `true` if the header counts show exactly one question, at most one answer record, at
/// most one authority record, and at most two additional records (OPT and TSIG).
const fn has_valid_counts(counts: [u8; 8]) -> bool {
    let [
        questions_high,
        questions,
        answers_high,
        answers,
        authorities_high,
        authorities,
        additionals_high,
        additionals,
    ] = counts;
    questions_high == 0
        && questions == 1
        && answers_high == 0
        && answers <= 1
        && authorities_high == 0
        && authorities <= 1
        && additionals_high == 0
        && additionals <= 2
}

/// Returns the A, AAAA and CNAME records in a reply's answer section, or none if the reply is
/// malformed.
pub fn decode_records(reply: &[u8]) -> Vec<Record> {
    let Ok(message) = Message::from_vec(reply) else { return Vec::new() };
    message
        .answers
        .iter()
        .filter_map(|record| {
            let data = match &record.data {
                RData::A(address) => RecordData::Address(address.0.into()),
                RData::AAAA(address) => RecordData::Address(address.0.into()),
                RData::CNAME(alias) => RecordData::Cname(from_hickory(&alias.0)?),
                _ => return None,
            };
            Some(Record { name: from_hickory(&record.name)?, ttl: record.ttl, data })
        })
        .collect()
}
