//! Detection of listener address conflicts.

use std::collections::BTreeMap;

use super::cluster::ClusterAddresses;
use super::listeners::{ListenAddr, Listeners};
use crate::error::AddressError;

/// Checks that no two listeners share an address, and reports the first conflict.
pub(super) fn check(listeners: &Listeners, cluster: &ClusterAddresses) -> Result<(), AddressError> {
    let advertised = [
        ("RPC Advertise", Some(cluster.rpc_advertise)),
        ("Serf Advertise LAN", Some(cluster.serf_lan_advertise)),
        ("Serf Advertise WAN", cluster.serf_wan_advertise),
    ];
    let advertised = advertised
        .into_iter()
        .filter_map(|(name, address)| Some((name, ListenAddr::Tcp(address?))));
    let mut in_use: BTreeMap<ListenAddr, &'static str> = BTreeMap::new();
    for (name, address) in listeners.named_addrs().chain(advertised) {
        if let Some(other) = in_use.get(&address) {
            return Err(AddressError::InUse { name, address: address.to_string(), other });
        }
        in_use.insert(address, name);
    }
    Ok(())
}
