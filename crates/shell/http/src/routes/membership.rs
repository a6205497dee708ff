//! `/v1/agent/join/…` and `/v1/agent/force-leave/…`. A cluster has a single server, for which both
//! are no-ops; the only other members are failed nodes left by a restore.

use std::net::{IpAddr, SocketAddr};

use agent::Act;
use state::Command;
use tokio::net::lookup_host;

use crate::{call::Call, error::Failure, response::reply::Reply};

/// `PUT /v1/agent/join/ADDRESS`, optionally with `?wan=1`. Succeeds only for this agent's own
/// address.
pub(super) async fn join(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::Steer)?;
    let config = call.api.agent().config();
    let cluster = &config.cluster;
    let own = match call.params.value("wan") {
        Some(_) => [cluster.serf_wan_bind, cluster.serf_wan_advertise],
        None => [Some(cluster.serf_lan_bind), Some(cluster.serf_lan_advertise)],
    };
    let own: Vec<SocketAddr> = own.into_iter().flatten().collect();
    let failed = |problem: String| {
        Failure::internal(format!("1 error occurred:\n\t* Failed to {problem}\n\n"))
    };
    let asked = &*call.rest;
    let found = match own.first() {
        Some(first) => resolved(asked, first.port()).await,
        None => Ok(Vec::new()),
    };
    let found = found.map_err(|error| failed(format!("resolve {asked}: {error}")))?;
    let machine = agent::machine_addresses();
    let is_own = |address: &SocketAddr| own.iter().any(|own| reaches(*address, *own, &machine));
    if found.iter().any(is_own) {
        return Ok(Reply::done());
    }
    Err(failed(format!("join {asked}: this version cannot form a cluster with other agents")))
}

/// Returns `true` if `address` reaches a socket bound to `local`, on a machine with these IP
/// addresses.
fn reaches(address: SocketAddr, own: SocketAddr, machine: &[IpAddr]) -> bool {
    let (ip, bound) = (address.ip().to_canonical(), own.ip().to_canonical());
    // `::` accepts both families, `0.0.0.0` only IPv4.
    let covers = bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4());
    let is_local = ip.is_loopback() || machine.contains(&ip);
    address.port() == own.port() && (ip == bound || (covers && is_local))
}

/// Resolves `host`, `host:port` or an IP address, with `port` as the default port.
async fn resolved(text: &str, port: u16) -> std::io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = text.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let has_port = text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let text = if has_port { text.to_owned() } else { format!("{text}:{port}") };
    Ok(lookup_host(text).await?.collect())
}

/// `PUT /v1/agent/force-leave/NODE`: removes a failed member, that is, a restored node that has not
/// rejoined. Has no effect on this agent, which is alive.
pub(super) async fn force_leave(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::Expel)?;
    let node = call.api.agent().local().node();
    let name = &*node.node;
    let asked = call.rest.as_str();
    let in_wide_area =
        asked.strip_suffix(&*node.datacenter).and_then(|name| name.strip_suffix('.'));
    let wide = call.params.has("wan");
    if in_wide_area == Some(name) || (!wide && asked == name) {
        return Ok(Reply::done());
    }
    if !wide {
        let command = Command::NodeForceLeave { partition: call.partition()?, node: asked.into() };
        if call.command(command).await?.is_done() {
            return Ok(Reply::done());
        }
    }
    let shown = if wide { "" } else { asked };
    Err(Failure::internal(format!("agent: No node found with name '{shown}'")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_bind_covers_only_local_addresses() {
        let machine = ["192.0.2.1".parse().unwrap()];
        for (address, own, expected) in [
            ("192.0.2.1:8301", "0.0.0.0:8301", true),
            ("127.0.0.1:8301", "0.0.0.0:8301", true),
            ("192.0.2.1:8301", "[::]:8301", true),
            ("192.0.2.2:8301", "0.0.0.0:8301", false),
            ("[2001:db8::1]:8301", "[::]:8301", false),
            ("[::1]:8301", "0.0.0.0:8301", false),
            ("192.0.2.1:8302", "0.0.0.0:8301", false),
            ("127.0.0.1:8301", "192.0.2.1:8301", false),
        ] {
            let found = reaches(address.parse().unwrap(), own.parse().unwrap(), &machine);
            assert_eq!(found, expected, "{address} at {own}");
        }
    }
}
