//! Resource record types and data.

use std::net::IpAddr;

use crate::DomainName;

/// DNS record type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordType {
    A,
    Aaaa,
    Any,
    Axfr,
    Cname,
    Ixfr,
    Ns,
    Ptr,
    Soa,
    Srv,
    Txt,
    /// Any other record type, identified by its numeric code.
    Other(u16),
}

impl RecordType {
    const TYPE_CODES: [(Self, u16); 11] = [
        (Self::A, 1),
        (Self::Ns, 2),
        (Self::Cname, 5),
        (Self::Soa, 6),
        (Self::Ptr, 12),
        (Self::Txt, 16),
        (Self::Aaaa, 28),
        (Self::Srv, 33),
        (Self::Ixfr, 251),
        (Self::Axfr, 252),
        (Self::Any, 255),
    ];

    /// Returns the record type for a numeric type code.
    pub fn from_number(number: u16) -> Self {
        let entry = Self::TYPE_CODES.iter().find(|(_, entry)| *entry == number);
        entry.map_or(Self::Other(number), |(kind, _)| *kind)
    }

    /// Returns the numeric type code.
    pub fn number(self) -> u16 {
        match self {
            Self::Other(number) => number,
            record_type => Self::TYPE_CODES
                .iter()
                .find(|(kind, _)| *kind == record_type)
                .map_or(0, |(_, n)| *n),
        }
    }

    /// Returns `true` if an address of this family answers a question of this type.
    pub const fn accepts_address(self, ip: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::A => ip.is_ipv4(),
            Self::Aaaa => ip.is_ipv6(),
            _ => false,
        }
    }
}

/// Type-specific data of a record (RDATA).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordData {
    /// A or AAAA record data, depending on the address family.
    Address(IpAddr),
    /// CNAME record data: the canonical name.
    Cname(DomainName),
    /// NS record data: a name server of the zone.
    NameServer(DomainName),
    /// PTR record data: the name that the address maps to.
    Ptr(DomainName),
    /// SOA (start of authority) record data.
    Soa(Authority),
    /// SRV record data (RFC 2782).
    Srv(Service),
    /// TXT record data. The text is split into strings of at most 255 bytes when encoded.
    Txt(String),
}

/// Data of an SOA record. Times are in seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// Primary name server.
    pub server: DomainName,
    /// Mailbox of the zone's administrator.
    pub mailbox: DomainName,
    /// Serial number, in seconds since the Unix epoch.
    pub serial: u32,
    /// Timers from `dns_config.soa`.
    pub times: config::Soa,
}

/// Data of an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Weight of this record relative to the other SRV records in the answer. All records have
    /// priority 1.
    pub weight: u16,
    /// TCP port.
    pub port: u16,
    /// Host name of the instance.
    pub target: DomainName,
}

/// One resource record of class IN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Owner name.
    pub name: DomainName,
    /// Time to live, in seconds.
    pub ttl: u32,
    pub data: RecordData,
}

impl RecordData {
    /// Returns the record type.
    pub const fn kind(&self) -> RecordType {
        match self {
            Self::Address(IpAddr::V4(_)) => RecordType::A,
            Self::Address(IpAddr::V6(_)) => RecordType::Aaaa,
            Self::Cname(_) => RecordType::Cname,
            Self::NameServer(_) => RecordType::Ns,
            Self::Ptr(_) => RecordType::Ptr,
            Self::Soa(_) => RecordType::Soa,
            Self::Srv(_) => RecordType::Srv,
            Self::Txt(_) => RecordType::Txt,
        }
    }
}

impl Record {
    /// Returns the name that an SRV, NS or CNAME record points to.
    pub const fn target(&self) -> Option<&DomainName> {
        match &self.data {
            RecordData::Srv(service) => Some(&service.target),
            RecordData::NameServer(name) | RecordData::Cname(name) => Some(name),
            _ => None,
        }
    }

    /// Returns `true` for address and CNAME records, the types needed to resolve the target of
    /// another record.
    pub const fn is_glue(&self) -> bool {
        matches!(self.data, RecordData::Address(_) | RecordData::Cname(_))
    }
}
