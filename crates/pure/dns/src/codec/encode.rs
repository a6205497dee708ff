//! Encodes DNS messages.

use std::net::IpAddr;

use super::{HEADER_LEN, PacketRejection, writer::Writer};
use crate::{
    DomainName, Draft, Edns, Record, RecordData, RecordType, Request, Subnet, request::CLASS_IN,
};

/// Maximum length of one string in a TXT record, in bytes.
const MAX_TXT_STRING_LEN: usize = 255;
/// Lower bound on the UDP payload size advertised by a client, in bytes (RFC 6891 section 6.2.3).
const MIN_UDP_SIZE: u16 = 512;
/// Record type of OPT (RFC 6891).
const TYPE_OPT: u16 = 41;
/// EDNS option code of Client Subnet (RFC 7871).
const OPTION_CLIENT_SUBNET: u16 = 8;
/// EDNS option code of Extended DNS Error (RFC 8914).
const OPTION_EXTENDED_ERROR: u16 = 15;
const INFO_CODE_OTHER: u16 = 0;
/// Offset of the question's name in a message, right after the header.
const QUESTION_NAME_OFFSET: u16 = 12;
/// Priority of every SRV record.
const SRV_PRIORITY: u16 = 1;

/// Name compression mode (RFC 1035 section 4.1.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Names are compressed wherever possible.
    On,
    /// Every name is written in full.
    Off,
}

/// Header flags that do not depend on the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The TC flag: records were omitted.
    pub truncated: bool,
    /// The RA flag: recursors are configured.
    pub recursion_available: bool,
}

/// Encodes a response. The question is echoed, and an OPT record is added if the request had one.
/// Returns `None` if the response exceeds the maximum message size.
pub fn encode(
    request: &Request,
    header: Header,
    draft: &Draft,
    compression: Compression,
) -> Option<Vec<u8>> {
    let [high, low] = draft.rcode.number().to_be_bytes().map(u16::from);
    let rcode_high = u8::try_from(high << 4 | low >> 4).ok()?;
    let flag = |is_set: bool, bit: u16| if is_set { 1 << bit } else { 0_u16 };
    let flags = flag(true, 15)
        | flag(draft.authoritative, 10)
        | flag(header.truncated, 9)
        | flag(request.recursion_desired, 8)
        | flag(header.recursion_available, 7)
        | flag(request.checking_disabled, 4)
        | low & 0xf;
    let mut writer = Writer::new(compression);
    for field in [request.id, flags, 1] {
        writer.write_u16(field);
    }
    let opt = usize::from(request.edns.is_some());
    let counts =
        [draft.answers.len(), draft.authorities.len(), draft.additionals.len().checked_add(opt)?];
    for count in counts {
        writer.write_u16(u16::try_from(count).ok()?);
    }
    write_question(&mut writer, &request.name, request.kind, request.class);
    let sections = [&draft.answers, &draft.authorities, &draft.additionals];
    for record in sections.into_iter().flatten() {
        write_record(&mut writer, request, record, compression);
        if !writer.fits() {
            return None;
        }
    }
    if let Some(edns) = &request.edns {
        write_opt(&mut writer, edns, rcode_high, draft);
    }
    writer.fits().then(|| writer.into_bytes())
}

/// Encodes a query for a recursor.
pub fn encode_question(id: u16, name: &DomainName, kind: RecordType) -> Vec<u8> {
    let mut writer = Writer::new(Compression::Off);
    // Header: RD flag set, one question.
    for field in [id, 1 << 8, 1, 0, 0, 0] {
        writer.write_u16(field);
    }
    write_question(&mut writer, name, kind, CLASS_IN);
    writer.into_bytes()
}

/// Encodes the header-only error reply to an invalid packet. Returns `None` if the packet should be
/// dropped without a reply.
pub fn encode_rejection(rejected: PacketRejection) -> Option<[u8; HEADER_LEN]> {
    let PacketRejection::Reply { id, opcode, recursion_desired, dnssec, rcode } = rejected else {
        return None;
    };
    let [high, low] = id.to_be_bytes();
    let [_, code] = rcode.number().to_be_bytes();
    let mut reply = [0; HEADER_LEN];
    reply[..4].copy_from_slice(&[
        high,
        low,
        0x80 | opcode << 3 | u8::from(recursion_desired),
        dnssec | code,
    ]);
    Some(reply)
}

fn write_question<'n>(writer: &mut Writer<'n>, name: &'n DomainName, kind: RecordType, class: u16) {
    writer.write_name(name);
    writer.write_u16(kind.number());
    writer.write_u16(class);
}

fn write_record<'n>(
    writer: &mut Writer<'n>,
    request: &Request,
    record: &'n Record,
    compression: Compression,
) {
    // Fast path: the owner name of most records is the queried name, which is at a fixed offset.
    if compression == Compression::On && record.name == request.name && record.name.wire_len() > 1 {
        writer.write_pointer(QUESTION_NAME_OFFSET);
    } else {
        writer.write_name(&record.name);
    }
    writer.write_u16(record.data.kind().number());
    writer.write_u16(CLASS_IN);
    writer.write_u32(record.ttl);
    writer.write_length_prefixed(|writer| write_data(writer, &record.data));
}

fn write_data<'n>(writer: &mut Writer<'n>, data: &'n RecordData) {
    match data {
        RecordData::Address(IpAddr::V4(ip)) => writer.bytes(&ip.octets()),
        RecordData::Address(IpAddr::V6(ip)) => writer.bytes(&ip.octets()),
        RecordData::Cname(name) | RecordData::NameServer(name) | RecordData::Ptr(name) => {
            writer.write_name(name)
        }
        RecordData::Srv(service) => {
            for field in [SRV_PRIORITY, service.weight, service.port] {
                writer.write_u16(field);
            }
            writer.write_uncompressed_name(&service.target);
        }
        RecordData::Txt(text) => {
            // A TXT record needs at least one string.
            if text.is_empty() {
                writer.write_string(&[]);
            }
            for string in text.as_bytes().chunks(MAX_TXT_STRING_LEN) {
                writer.write_string(string);
            }
        }
        RecordData::Soa(soa) => {
            writer.write_name(&soa.server);
            writer.write_name(&soa.mailbox);
            let times = soa.times;
            for field in [soa.serial, times.refresh, times.retry, times.expire, times.min_ttl] {
                writer.write_u32(field);
            }
        }
    }
}

/// Writes the OPT record, echoing the client's UDP size and subnet and adding any error hint.
fn write_opt(writer: &mut Writer<'_>, edns: &Edns, rcode_high: u8, draft: &Draft) {
    // The owner name of an OPT record is the root.
    writer.bytes(&[0]);
    writer.write_u16(TYPE_OPT);
    writer.write_u16(edns.udp_size.max(MIN_UDP_SIZE));
    // The TTL field holds the high bits of the response code, EDNS version 0, and no flags.
    writer.bytes(&[rcode_high, 0, 0, 0]);
    writer.write_length_prefixed(|writer| {
        if let Some(subnet) = edns.subnet {
            writer.write_u16(OPTION_CLIENT_SUBNET);
            let scope = if draft.client_specific { subnet.source_prefix } else { 0 };
            writer.write_length_prefixed(|writer| write_subnet(writer, subnet, scope));
        }
        if let Some(hint) = &draft.hint {
            writer.write_u16(OPTION_EXTENDED_ERROR);
            writer.write_length_prefixed(|writer| {
                writer.write_u16(INFO_CODE_OTHER);
                writer.bytes(hint.as_bytes());
            });
        }
    });
}

/// Writes a Client Subnet option. `scope` is the prefix length for which the answer is valid; 0
/// means all clients.
fn write_subnet(writer: &mut Writer<'_>, subnet: Subnet, scope: u8) {
    let mut write = |family, octets: &[u8]| {
        writer.write_u16(family);
        writer.bytes(&[subnet.source_prefix, scope]);
        let prefix_len = usize::from(subnet.source_prefix).div_ceil(8);
        writer.bytes(octets.get(..prefix_len).unwrap_or(octets));
    };
    match subnet.address {
        IpAddr::V4(ip) => write(1, &ip.octets()),
        IpAddr::V6(ip) => write(2, &ip.octets()),
    }
}
