//! Bind and advertise addresses for agent-to-agent traffic.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::listeners::Ports;
use crate::address::{self, Address};
use crate::environment::Environment;
use crate::error::{AddressError, ConfigError};
use crate::interface::select_advertise_addr;
use crate::network::is_private;
use crate::settings::Settings;
use crate::warning::Warning;

/// Bind and advertise addresses of the cluster listeners (server RPC, LAN and WAN gossip).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterAddresses {
    /// `bind_addr`: the local address to bind for traffic between agents.
    pub bind: IpAddr,
    /// `advertise_addr`, falling back to `bind_addr` and then to a detected address. Never
    /// `0.0.0.0` or `::`.
    pub advertise_lan: IpAddr,
    /// `advertise_addr_wan`, falling back to the LAN address.
    pub advertise_wan: IpAddr,
    pub rpc_bind: SocketAddr,
    pub rpc_advertise: SocketAddr,
    /// LAN gossip bind address: `serf_lan`, falling back to `bind_addr`.
    pub serf_lan_bind: SocketAddr,
    pub serf_lan_advertise: SocketAddr,
    /// WAN gossip bind address; `None` if `ports.serf_wan` is disabled.
    pub serf_wan_bind: Option<SocketAddr>,
    pub serf_wan_advertise: Option<SocketAddr>,
}

impl ClusterAddresses {
    pub(super) fn build(
        settings: &Settings,
        environment: &Environment,
        ports: &Ports,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let bind = bind_address(settings)?;
        let configured = read_ip(settings, "advertise_addr")?;
        reject_wildcard("Advertise", configured)?;
        let configured_wan = read_ip(settings, "advertise_addr_wan")?;
        reject_wildcard("Advertise WAN", configured_wan)?;
        let advertise_lan = match configured {
            Some(address) => address,
            None if bind.is_unspecified() => detect_advertise_addr(bind, environment, warnings)?,
            None => bind,
        };
        let advertise_wan = configured_wan.unwrap_or(advertise_lan);
        let serf_lan = read_ip(settings, "serf_lan")?.unwrap_or(bind);
        let serf_wan = read_ip(settings, "serf_wan")?.unwrap_or(bind);
        Ok(Self {
            bind,
            advertise_lan,
            advertise_wan,
            rpc_bind: SocketAddr::new(bind, ports.server),
            rpc_advertise: SocketAddr::new(advertise_lan, ports.server),
            serf_lan_bind: SocketAddr::new(serf_lan, ports.serf_lan),
            serf_lan_advertise: SocketAddr::new(advertise_lan, ports.serf_lan),
            serf_wan_bind: ports.serf_wan.map(|port| SocketAddr::new(serf_wan, port)),
            serf_wan_advertise: ports.serf_wan.map(|port| SocketAddr::new(advertise_wan, port)),
        })
    }

    /// Returns the node's tagged addresses: the advertised addresses, keyed by network and IP
    /// family.
    pub(super) fn tagged_addresses(
        &self,
        settings: &Settings,
    ) -> Result<BTreeMap<String, String>, ConfigError> {
        // As in Consul, the advertised addresses override the configured ones.
        let mut tagged = settings.map("tagged_addresses");
        let networks = [
            ("lan", self.advertise_lan, "advertise_addr_ipv4", "advertise_addr_ipv6"),
            ("wan", self.advertise_wan, "advertise_addr_wan_ipv4", "advertise_addr_wan_ipv6"),
        ];
        for (network, advertised, v4_key, v6_key) in networks {
            tagged.insert(network.to_owned(), advertised.to_string());
            for (family, key, is_family) in [
                ("ipv4", v4_key, IpAddr::is_ipv4 as fn(&IpAddr) -> bool),
                ("ipv6", v6_key, IpAddr::is_ipv6),
            ] {
                let configured = read_ip(settings, key)?;
                if configured.is_some_and(|address| !is_family(&address)) {
                    return Err(AddressError::Family { key, family }.into());
                }
                if let Some(address) = configured.or_else(|| Some(advertised).filter(is_family)) {
                    tagged.insert(format!("{network}_{family}"), address.to_string());
                }
            }
        }
        Ok(tagged)
    }
}

fn read_ip(settings: &Settings, key: &'static str) -> Result<Option<IpAddr>, AddressError> {
    address::parse_single_ip(key, settings.text_or_empty(key))
}

fn bind_address(settings: &Settings) -> Result<IpAddr, ConfigError> {
    let addresses = address::parse_list("bind_addr", settings.text_or_empty("bind_addr"))?;
    match addresses.as_slice() {
        [] => Err(ConfigError::Empty("bind_addr")),
        [Address::Ip(ip)] => Ok(*ip),
        [Address::Unix(_)] => Err(AddressError::Unix("bind_addr").into()),
        _ => Err(AddressError::MultipleBind.into()),
    }
}

fn reject_wildcard(label: &'static str, address: Option<IpAddr>) -> Result<(), AddressError> {
    if address.is_some_and(|address| address.is_unspecified()) {
        Err(AddressError::Wildcard(label))
    } else {
        Ok(())
    }
}

/// Detects the address to advertise when bound to the wildcard address `wildcard` (`0.0.0.0` or
/// `::`).
fn detect_advertise_addr(
    wildcard: IpAddr,
    environment: &Environment,
    warnings: &mut Vec<Warning>,
) -> Result<IpAddr, AddressError> {
    let kind = if wildcard.is_ipv4() { "private IPv4" } else { "public IPv6" };
    let selection = select_advertise_addr(wildcard.is_ipv4(), &environment.interfaces);
    let selection = selection.ok_or(AddressError::NoAdvertiseAddr(kind))?;
    let chosen = selection.chosen;
    if wildcard.is_ipv4() && !is_private(chosen.ip) && !chosen.flags.loopback {
        warnings.push(Warning::PublicAddress { address: chosen.to_string() });
    }
    if !selection.others.is_empty() {
        warnings.push(Warning::MultipleAddresses {
            chosen: chosen.to_string(),
            others: selection.others.iter().map(ToString::to_string).collect(),
        });
    }
    Ok(chosen.ip)
}
