//! A decoded query, with the transport and EDNS parameters that limit its response.

use std::net::IpAddr;

use crate::{DomainName, RecordType};

/// Transport of a query and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// UDP, with one message per datagram.
    Udp,
    /// TCP, with length-prefixed messages of up to 64 KiB.
    Tcp,
}

/// A well-formed DNS query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Message ID chosen by the client.
    pub id: u16,
    /// The Recursion Desired (RD) flag.
    pub recursion_desired: bool,
    /// The Checking Disabled (CD) flag.
    pub checking_disabled: bool,
    /// Queried name, in the client's letter case.
    pub name: DomainName,
    /// Requested record type.
    pub kind: RecordType,
    /// Query class; 1 is IN.
    pub class: u16,
    /// The client's EDNS parameters (RFC 6891).
    pub edns: Option<Edns>,
}

/// The fields of an OPT record that affect the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edns {
    /// EDNS version. Anything but 0 is rejected with BADVERS.
    pub version: u8,
    /// Maximum UDP payload that the client accepts, in bytes.
    pub udp_size: u16,
    /// Client Subnet option (RFC 7871).
    pub subnet: Option<Subnet>,
}

/// An EDNS Client Subnet option (RFC 7871). The response echoes the option, with a scope prefix
/// length of 0 if the answer is valid for all clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    /// Network address.
    pub address: IpAddr,
    /// Prefix length, in bits.
    pub source_prefix: u8,
}

/// Class IN (Internet).
pub(crate) const CLASS_IN: u16 = 1;
/// Query class ANY.
pub(crate) const CLASS_ANY: u16 = 255;
