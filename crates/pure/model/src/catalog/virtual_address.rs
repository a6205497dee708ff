//! Virtual IPs. Each mesh service is assigned a virtual IP, so that a transparent proxy can
//! identify a connection's destination.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::CompoundServiceName;
use crate::{PeerName, Str};

/// Base of the virtual IP range. Allocation starts at the next address.
const VIRTUAL_IP_BASE: u32 = u32::from_be_bytes([240, 0, 0, 0]);

/// The virtual IPs of a local or imported service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VirtualAddress {
    pub service: PeeredName,
    /// Offset of the allocated address from 240.0.0.0, the base of the virtual IP range. The first
    /// offset is 1.
    pub number: u32,
    /// Manually assigned addresses, sorted.
    #[serde(default)]
    pub manual: Vec<Str>,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

/// The name of a local or imported service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PeeredName {
    pub service_name: CompoundServiceName,
    /// Local name of the exporting peer. Empty for a local service.
    #[serde(default)]
    pub peer: PeerName,
}

/// Maximum number of manual virtual IPs per service.
const MAX_MANUAL_IPS: usize = 8;

/// An invalid list of manual virtual IPs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum VirtualAddressError {
    #[error("cannot associate more than {MAX_MANUAL_IPS} manual virtual IPs with the same service")]
    TooMany,
    /// The value is not an IPv4 address.
    #[error("{0:?} is not a valid IPv4 address")]
    #[serde(rename = "NoAddress")]
    InvalidAddress(Str),
}

impl VirtualAddress {
    /// Validates, sorts and deduplicates manual virtual IPs.
    pub fn normalize_manual(addresses: &[Str]) -> Result<Vec<Str>, VirtualAddressError> {
        if addresses.len() > MAX_MANUAL_IPS {
            return Err(VirtualAddressError::TooMany);
        }
        let is_address = |text: &&Str| text.parse::<Ipv4Addr>().is_ok();
        if let Some(invalid) = addresses.iter().find(|text| !is_address(text)) {
            return Err(VirtualAddressError::InvalidAddress(invalid.clone()));
        }
        let mut addresses = addresses.to_vec();
        addresses.sort();
        addresses.dedup();
        Ok(addresses)
    }

    /// Number of virtual IPs available for allocation.
    pub const POOL_SIZE: u32 = u32::from_be_bytes([15, 255, 255, 254]) - 1;

    /// Returns the automatically allocated virtual IP.
    pub const fn address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(VIRTUAL_IP_BASE.saturating_add(self.number))
    }
}
