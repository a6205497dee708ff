//! Turns join targets into socket addresses. Nothing is cached, so each attempt sees current DNS
//! records and cloud instances.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use config::{ClusterAddresses, JoinTarget};
use futures_util::{StreamExt, stream};
use rand::seq::SliceRandom;
use syntax::multierror::format_errors;
use tokio::{net::lookup_host, time::timeout};

use crate::system::interfaces::machine_addresses;

/// Maximum number of addresses that one attempt contacts. One success suffices, and a later
/// attempt picks another sample.
const MAX_ADDRESSES: usize = 64;
const MAX_CONCURRENT_LOOKUPS: usize = 8;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of state exchanges that one join runs at a time.
pub(super) const MAX_CONCURRENT_JOINS: usize = 16;

/// A join that reached no agent. Holds one message per address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", format_errors(.0))]
pub struct JoinFailure(pub(super) Vec<String>);

/// The addresses of this agent in one pool.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnAddresses {
    bind: SocketAddr,
    advertise: SocketAddr,
}

impl OwnAddresses {
    pub(super) const fn lan(cluster: &ClusterAddresses) -> Self {
        Self { bind: cluster.serf_lan_bind, advertise: cluster.serf_lan_advertise }
    }

    pub(super) fn wan(cluster: &ClusterAddresses) -> Option<Self> {
        Some(Self { bind: cluster.serf_wan_bind?, advertise: cluster.serf_wan_advertise? })
    }

    pub(super) fn contains(&self, address: SocketAddr) -> bool {
        address == self.advertise || reaches_listener(address, self.bind, machine_addresses)
    }

    /// Resolves `host`, `host:port` or an IP address. The default port is this agent's own.
    pub(super) async fn resolve(&self, target: &str) -> Result<Vec<SocketAddr>, String> {
        resolve(target, self.advertise.port()).await
    }

    /// Resolves all targets, and adds the failures to `errors`.
    pub(super) async fn resolve_all(
        &self,
        targets: &[String],
        errors: &mut Vec<String>,
    ) -> Vec<SocketAddr> {
        let lookups: Vec<_> = targets.iter().map(|target| self.resolve(target)).collect();
        let outcomes: Vec<_> =
            stream::iter(lookups).buffered(MAX_CONCURRENT_LOOKUPS).collect().await;
        let mut found = BTreeSet::new();
        for outcome in outcomes {
            match outcome {
                Ok(addresses) => found.extend(addresses),
                Err(error) => errors.push(error),
            }
        }
        let mut found = Vec::from_iter(found);
        if found.len() > MAX_ADDRESSES {
            found.shuffle(&mut rand::rng());
            found.truncate(MAX_ADDRESSES);
        }
        found
    }
}

/// Resolves `host`, `host:port` or an IP address. `port` is the default port.
pub(crate) async fn resolve(target: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    if let Ok(ip) = target.trim_start_matches('[').trim_end_matches(']').parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let has_port = target.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let text = if has_port { target.to_owned() } else { format!("{target}:{port}") };
    match timeout(LOOKUP_TIMEOUT, lookup_host(text)).await {
        Ok(Ok(found)) => Ok(found.collect()),
        Ok(Err(error)) => Err(format!("Failed to resolve {target}: {error}")),
        Err(_) => Err(format!("Failed to resolve {target}: i/o timeout")),
    }
}

/// Queries the cloud providers among `targets`. Returns all addresses and names, and the failures.
pub(crate) async fn discover(targets: &[JoinTarget]) -> (Vec<String>, Vec<String>) {
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for target in targets {
        match target {
            JoinTarget::Address(address) => found.push(address.clone()),
            JoinTarget::Discovery(discovery) => {
                match cloud::discover(discovery, &cloud::Environment::from_process()).await {
                    Ok(servers) => {
                        tracing::info!(servers = servers.join(" "), "Discovered servers");
                        found.extend(servers);
                    }
                    Err(error) => {
                        failures::notice!(error, error, "Cannot discover address");
                        errors.push(error);
                    }
                }
            }
        }
    }
    (found, errors)
}

/// Returns `true` if connecting to `address` reaches a socket bound to `local`. `machine` lists the
/// IP addresses of this machine.
fn reaches_listener(
    address: SocketAddr,
    local: SocketAddr,
    machine: impl FnOnce() -> Vec<IpAddr>,
) -> bool {
    let ip = address.ip().to_canonical();
    let bound = local.ip().to_canonical();
    // A socket bound to `::` accepts IPv4 and IPv6 connections. A socket bound to `0.0.0.0` accepts
    // only IPv4.
    let covers = bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4());
    let is_local = || ip.is_loopback() || machine().contains(&ip);
    address.port() == local.port() && (ip == bound || (covers && is_local()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_bind_covers_only_local_addresses() {
        let machine = || vec!["192.0.2.1".parse().unwrap()];
        for (address, local, expected) in [
            ("192.0.2.1:8301", "0.0.0.0:8301", true),
            ("127.0.0.1:8301", "0.0.0.0:8301", true),
            ("192.0.2.1:8301", "[::]:8301", true),
            ("192.0.2.2:8301", "0.0.0.0:8301", false),
            ("[2001:db8::1]:8301", "[::]:8301", false),
            ("[::1]:8301", "0.0.0.0:8301", false),
            ("192.0.2.1:8302", "0.0.0.0:8301", false),
            ("127.0.0.1:8301", "192.0.2.1:8301", false),
        ] {
            let found = reaches_listener(address.parse().unwrap(), local.parse().unwrap(), machine);
            assert_eq!(found, expected, "{address} at {local}");
        }
    }

    #[tokio::test]
    async fn port_defaults_to_own_and_duplicates_are_dropped() {
        let address = "127.0.0.1:7".parse().unwrap();
        let own = OwnAddresses { bind: address, advertise: address };
        let targets = ["::1", "[::1]", "[::1]:9", "127.0.0.2", "127.0.0.2:7"].map(String::from);
        let found = own.resolve_all(&targets, &mut Vec::new()).await;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found, ["127.0.0.2:7", "[::1]:7", "[::1]:9"]);
    }
}
