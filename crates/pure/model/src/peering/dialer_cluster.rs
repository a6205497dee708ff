//! The identity that a dialer reports, which distinguishes it from a restored copy of itself.

use std::{fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

use crate::Str;

/// A cluster that opens a peering's stream. It is self-reported, so it is not a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DialerCluster {
    /// Raft's cluster ID, in hexadecimal. A snapshot archive does not carry it, so a cluster that
    /// is restored from the dialer's backup has another ID.
    pub id: Str,
    /// Advertised IP address of the cluster's leader.
    pub address: Str,
}

impl DialerCluster {
    /// Parses the identity that a dialer sent. Returns `None` if it is malformed, so that a peer
    /// cannot put arbitrary text into logs and reports.
    pub fn parse(id: &str, address: &str) -> Option<Self> {
        let id = u64::from_str_radix(id, 16).ok()?;
        let address: IpAddr = address.parse().ok()?;
        Some(Self { id: format!("{id:016x}").into(), address: address.to_string().into() })
    }
}

impl fmt::Display for DialerCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {} at {}", self.id, self.address)
    }
}
