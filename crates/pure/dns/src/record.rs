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
    /// Any other type, by number.
    Other(u16),
}

impl RecordType {
    const NUMBERS: [(Self, u16); 11] = [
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

    /// Converts a numeric type code.
    pub fn from_number(number: u16) -> Self {
        let known = Self::NUMBERS.iter().find(|(_, known)| *known == number);
        known.map_or(Self::Other(number), |(kind, _)| *kind)
    }

    /// Returns the numeric type code.
    pub fn number(self) -> u16 {
        match self {
            Self::Other(number) => number,
            known => Self::NUMBERS.iter().find(|(kind, _)| *kind == known).map_or(0, |(_, n)| *n),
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
pub enum Data {
    /// A or AAAA, depending on the address family.
    Address(IpAddr),
    /// CNAME with its target.
    Alias(DomainName),
    /// NS: a name server of the zone.
    NameServer(DomainName),
    /// PTR with its target.
    Pointer(DomainName),
    /// SOA: the zone's start of authority.
    Authority(Authority),
    /// SRV (RFC 2782).
    Service(Service),
    /// TXT. Split into strings of at most 255 bytes when encoded.
    Text(String),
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
    /// Relative weight among records of the same priority, which is always 1.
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
    pub data: Data,
}

impl Data {
    /// Returns the record type.
    pub const fn kind(&self) -> RecordType {
        match self {
            Self::Address(IpAddr::V4(_)) => RecordType::A,
            Self::Address(IpAddr::V6(_)) => RecordType::Aaaa,
            Self::Alias(_) => RecordType::Cname,
            Self::NameServer(_) => RecordType::Ns,
            Self::Pointer(_) => RecordType::Ptr,
            Self::Authority(_) => RecordType::Soa,
            Self::Service(_) => RecordType::Srv,
            Self::Text(_) => RecordType::Txt,
        }
    }
}

impl Record {
    /// Returns the name that an SRV, NS or CNAME record points to.
    pub const fn target(&self) -> Option<&DomainName> {
        match &self.data {
            Data::Service(service) => Some(&service.target),
            Data::NameServer(name) | Data::Alias(name) => Some(name),
            _ => None,
        }
    }

    /// Returns `true` for address and CNAME records, which help to resolve a target.
    pub const fn is_glue(&self) -> bool {
        matches!(self.data, Data::Address(_) | Data::Alias(_))
    }
}
