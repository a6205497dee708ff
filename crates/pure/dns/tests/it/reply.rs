//! Test helpers that encode queries and decode replies into `dig`-style text using `hickory_proto`.

use std::net::IpAddr;

use dns::{DomainName, RecordType};
use hickory_proto::{
    op::Message,
    rr::{RData, Record, rdata::opt::EdnsCode},
};

/// EDNS options of a test query.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Edns {
    None,
    Size(u16),
    /// EDNS version 1, which the server does not support.
    UnsupportedVersion,
    /// A Client Subnet option: /24 for IPv4, /56 for IPv6.
    Subnet(IpAddr),
}

/// Encodes a query with the RD flag set.
pub(crate) fn encode_query(name: &str, kind: RecordType, edns: Edns) -> Vec<u8> {
    let name = DomainName::parse(name).unwrap();
    let mut packet = dns::codec::encode_question(0x4242, &name, kind);
    let (size, version, option) = match edns {
        Edns::None => return packet,
        Edns::Size(size) => (size, 0, Vec::new()),
        Edns::UnsupportedVersion => (1232, 1, Vec::new()),
        Edns::Subnet(IpAddr::V4(ip)) => {
            let [a, b, c, _] = ip.octets();
            (1232, 0, vec![0, 8, 0, 7, 0, 1, 24, 0, a, b, c])
        }
        Edns::Subnet(IpAddr::V6(ip)) => {
            let head = [0, 8, 0, 11, 0, 2, 56, 0];
            (1232, 0, [&head[..], &ip.octets()[..7]].concat())
        }
    };
    packet[11] = 1;
    packet.extend([0, 0, 41]);
    packet.extend(size.to_be_bytes());
    packet.extend([0, version, 0, 0]);
    packet.extend(u16::try_from(option.len()).unwrap().to_be_bytes());
    packet.extend(option);
    packet
}

/// A decoded reply and its size in bytes.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) message: Message,
    pub(crate) size: usize,
}

impl Reply {
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        Self { message: Message::from_vec(bytes).unwrap(), size: bytes.len() }
    }

    /// Returns the name of the response code, such as `NOERROR`.
    pub(crate) fn status(&self) -> String {
        let code = u16::from(self.message.metadata.response_code);
        match code {
            0 => "NOERROR",
            1 => "FORMERR",
            2 => "SERVFAIL",
            3 => "NXDOMAIN",
            4 => "NOTIMP",
            5 => "REFUSED",
            16 => "BADVERS",
            _ => panic!("unexpected code {code}"),
        }
        .to_owned()
    }

    /// Returns the flags as `dig` prints them, such as `qr aa rd`.
    pub(crate) fn flags(&self) -> String {
        let flags = &self.message.metadata;
        let all = [
            (true, "qr"),
            (flags.authoritative, "aa"),
            (flags.truncation, "tc"),
            (flags.recursion_desired, "rd"),
            (flags.recursion_available, "ra"),
        ];
        all.iter()
            .filter(|(is_set, _)| *is_set)
            .map(|(_, name)| *name)
            .collect::<Vec<_>>()
            .join(" ")
    }

    pub(crate) fn answers(&self) -> Vec<String> {
        self.message.answers.iter().map(format_record).collect()
    }

    pub(crate) fn authorities(&self) -> Vec<String> {
        self.message.authorities.iter().map(format_record).collect()
    }

    pub(crate) fn additionals(&self) -> Vec<String> {
        self.message.additionals.iter().map(format_record).collect()
    }

    /// Returns the data of the answer records, sorted.
    pub(crate) fn values(&self) -> Vec<String> {
        let mut values: Vec<String> =
            self.message.answers.iter().map(|r| format_data(&r.data)).collect();
        values.sort();
        values
    }

    /// Returns the text of the Extended DNS Error.
    pub(crate) fn hint(&self) -> Option<String> {
        use hickory_proto::rr::rdata::opt::EdnsOption::Unknown;
        match self.message.edns.as_ref()?.option(EdnsCode::Unknown(15))? {
            Unknown(_, error) => Some(String::from_utf8(error.get(2..)?.to_vec()).unwrap()),
            _ => None,
        }
    }

    /// Returns the Client Subnet option: address, source prefix and scope prefix.
    pub(crate) fn subnet(&self) -> Option<(IpAddr, u8, u8)> {
        use hickory_proto::rr::rdata::opt::EdnsOption::Subnet;
        match self.message.edns.as_ref()?.option(EdnsCode::Subnet)? {
            Subnet(subnet) => Some((subnet.addr(), subnet.source_prefix(), subnet.scope_prefix())),
            _ => None,
        }
    }
}

/// Formats a record as `name ttl IN TYPE value`.
fn format_record(record: &Record) -> String {
    format!(
        "{} {} IN {} {}",
        record.name,
        record.ttl,
        record.record_type(),
        format_data(&record.data)
    )
}

fn format_data(data: &RData) -> String {
    match data {
        RData::TXT(text) => {
            let strings: Vec<String> = text
                .txt_data
                .iter()
                .map(|string| format!("\"{}\"", String::from_utf8_lossy(string)))
                .collect();
            strings.join(" ")
        }
        other => other.to_string(),
    }
}
