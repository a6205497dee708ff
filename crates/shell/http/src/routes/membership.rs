//! `/v1/agent/join/…` and `/v1/agent/force-leave/…`.
//!
//! A cluster has a single server, and joining or force-leaving that server is a no-op. The only
//! other members are the failed nodes that remain after a snapshot restore.

use std::net::{IpAddr, SocketAddr};

use agent::AgentAction;
use state::Command;
use tokio::net::lookup_host;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `PUT /v1/agent/join/ADDRESS`, optionally with `?wan=1`. Succeeds only for this agent's own
/// address.
pub(super) async fn join(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::WriteAgent)?;
    let config = call.api.agent().config();
    let cluster = &config.cluster;
    let local = match call.params.value("wan") {
        Some(_) => [cluster.serf_wan_bind, cluster.serf_wan_advertise],
        None => [Some(cluster.serf_lan_bind), Some(cluster.serf_lan_advertise)],
    };
    let local: Vec<SocketAddr> = local.into_iter().flatten().collect();
    let failed = |problem: String| {
        HttpError::internal(format!("1 error occurred:\n\t* Failed to {problem}\n\n"))
    };
    let target = &*call.path_suffix;
    let found = match local.first() {
        Some(first) => resolve(target, first.port()).await,
        None => Ok(Vec::new()),
    };
    let found = found.map_err(|error| failed(format!("resolve {target}: {error}")))?;
    let machine = agent::machine_addresses();
    let is_self = |address: &SocketAddr| {
        local.iter().any(|local| reaches_listener(*address, *local, &machine))
    };
    if found.iter().any(is_self) {
        return Ok(Reply::empty_ok());
    }
    Err(failed(format!("join {target}: this version cannot form a cluster with other agents")))
}

/// Returns `true` if connecting to `address` reaches a socket bound to `local`. `machine` lists the
/// IP addresses of this machine.
fn reaches_listener(address: SocketAddr, local: SocketAddr, machine: &[IpAddr]) -> bool {
    let (ip, bound) = (address.ip().to_canonical(), local.ip().to_canonical());
    // A socket bound to `::` accepts IPv4 and IPv6 connections. A socket bound to `0.0.0.0` accepts
    // only IPv4.
    let covers = bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4());
    let is_local = ip.is_loopback() || machine.contains(&ip);
    address.port() == local.port() && (ip == bound || (covers && is_local))
}

/// Resolves `host`, `host:port` or an IP address, with `port` as the default port.
async fn resolve(text: &str, port: u16) -> std::io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = text.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let has_port = text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let text = if has_port { text.to_owned() } else { format!("{text}:{port}") };
    Ok(lookup_host(text).await?.collect())
}

/// `PUT /v1/agent/force-leave/NODE`: removes a failed member, that is, a node restored from a
/// snapshot whose agent has not rejoined. Naming this agent has no effect, because it is alive.
pub(super) async fn force_leave(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ForceLeave)?;
    let node = call.api.agent().local().node();
    let name = &*node.node;
    let target = call.path_suffix.as_str();
    let wan_name = target.strip_suffix(&*node.datacenter).and_then(|name| name.strip_suffix('.'));
    let is_wan = call.params.has("wan");
    if wan_name == Some(name) || (!is_wan && target == name) {
        return Ok(Reply::empty_ok());
    }
    if !is_wan {
        let command = Command::NodeForceLeave { partition: call.partition()?, node: target.into() };
        if call.apply_command(command).await?.is_success() {
            return Ok(Reply::empty_ok());
        }
    }
    let reported_name = if is_wan { "" } else { target };
    Err(HttpError::internal(format!("agent: No node found with name '{reported_name}'")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_bind_covers_only_local_addresses() {
        let machine = ["192.0.2.1".parse().unwrap()];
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
            let found =
                reaches_listener(address.parse().unwrap(), local.parse().unwrap(), &machine);
            assert_eq!(found, expected, "{address} at {local}");
        }
    }
}
