//! A server's member of the WAN gossip pool, which only lists servers.
//!
//! Nothing is routed by this pool. It is joined only on request, is not persisted, and uses the
//! current keys of the LAN pool. A lone member runs no timer.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use config::AgentConfig;
use futures_util::{StreamExt, future::BoxFuture, stream};
use model::{Str, member::Member};
use serf::{ForceLeaveError, Serf, SerfOptions, Timing, WAN_TAG, reword_for_wan};
use tokio::net::{TcpListener, UdpSocket};

use super::{
    addresses::{JoinFailure, MAX_CONCURRENT_JOINS, OwnAddresses},
    tags,
};

/// Handle to this agent's member of the WAN pool. Clones share it.
#[derive(Clone, Debug)]
pub struct WanPool {
    /// `None` on a client agent, and if the port is disabled or unavailable.
    serf: Option<Serf>,
    name: Str,
    own: Option<OwnAddresses>,
}

impl WanPool {
    /// The warning that accompanies a successful join.
    pub const MEMBERSHIP_ONLY: &str = "the WAN pool only lists members: requests are not \
        forwarded to other datacenters; connect datacenters with cluster peering";

    /// Starts to accept gossip on `sockets`. A failure is logged and leaves the pool disabled.
    pub(crate) fn start(
        config: &AgentConfig,
        node_id: &str,
        sockets: Option<(UdpSocket, TcpListener)>,
        lan: &Serf,
    ) -> Self {
        let name: Str = format!("{}.{}", config.node.name, config.node.datacenter).into();
        let serf =
            sockets.zip(config.cluster.serf_wan_advertise).and_then(|((udp, tcp), address)| {
                let member = member_config(config, node_id, name.clone(), address);
                // The agent's gossip metrics, and the alerts on them, describe the LAN pool alone.
                let metrics = Arc::default();
                let options = SerfOptions {
                    key_source: Some(lan.keys()),
                    ..SerfOptions::new(member, metrics)
                };
                let started = Serf::start(options, udp, tcp);
                let started = started.map_err(|error| reword_for_wan(&error.to_string()));
                started
                    .inspect_err(|error| failures::notice!(warn, "WAN gossip is disabled: {error}"))
                    .ok()
            });
        Self { serf, name, own: OwnAddresses::wan(&config.cluster) }
    }

    /// Returns all members but this agent, without the tag that marks the pool.
    pub fn other_members(&self) -> Vec<Member> {
        let Some(serf) = &self.serf else { return Vec::new() };
        let members = serf.members().borrow().clone();
        let others = members.values().filter(|member| member.name != self.name);
        let unmarked = |member: &Arc<Member>| {
            let mut member = Member::clone(member);
            member.tags.remove(WAN_TAG);
            member
        };
        others.map(unmarked).collect()
    }

    /// Joins every address of `target`. Returns `false` if it reached only this agent.
    ///
    /// # Errors
    /// Fails if no server was reached.
    pub fn join<'a>(&'a self, target: &'a str) -> BoxFuture<'a, Result<bool, JoinFailure>> {
        Box::pin(async move {
            let unsupported = || {
                JoinFailure(vec![format!(
                    "Failed to join {target}: WAN gossip is not supported; connect datacenters with \
                 cluster peering"
                )])
            };
            let own = self.own.ok_or_else(unsupported)?;
            let mut errors = Vec::new();
            let found = own.resolve_all(&[target.to_owned()], &mut errors).await;
            if !errors.is_empty() {
                return Err(JoinFailure(errors));
            }
            let (local, others): (Vec<_>, Vec<_>) =
                found.into_iter().partition(|it| own.contains(*it));
            let Some(serf) = &self.serf else {
                return if local.is_empty() { Err(unsupported()) } else { Ok(false) };
            };
            let join = |address: SocketAddr| async move {
                let joined = serf.join(address).await;
                joined
                    .map_err(|error| reword_for_wan(&format!("Failed to join {address}: {error}")))
            };
            let joins = stream::iter(others).map(join).buffer_unordered(MAX_CONCURRENT_JOINS);
            let outcomes: Vec<Result<(), String>> = joins.collect().await;
            if outcomes.iter().any(Result::is_ok) {
                failures::notice!(
                    warn,
                    wan_addresses = target,
                    "(WAN) joined, but {}",
                    Self::MEMBERSHIP_ONLY
                );
                return Ok(true);
            }
            errors.extend(outcomes.into_iter().filter_map(Result::err));
            if !errors.is_empty() {
                failures::notice!(warn, error = errors.join("; "), "(WAN) couldn't join");
            }
            if local.is_empty() { Err(JoinFailure(errors)) } else { Ok(false) }
        })
    }

    /// Marks a failed member as left. With `prune`, the members also forget it.
    ///
    /// # Errors
    /// Fails if the member is unknown or answers a probe.
    pub async fn force_leave(&self, name: &str, prune: bool) -> Result<(), ForceLeaveError> {
        match &self.serf {
            Some(serf) if !self.other_members().is_empty() => {
                serf.probe_and_force_leave(name, prune).await
            }
            // The error of a lone Consul server omits the name.
            _ => Err(ForceLeaveError::Unknown("".into())),
        }
    }

    pub(crate) async fn leave(&self) {
        if let Some(serf) = &self.serf {
            serf.leave().await;
        }
    }

    pub(crate) async fn shutdown(&self) {
        if let Some(serf) = &self.serf {
            serf.shutdown().await;
        }
    }
}

fn member_config(
    config: &AgentConfig,
    node_id: &str,
    name: Str,
    address: SocketAddr,
) -> serf::Config {
    let mut tags = tags::build(config, node_id);
    tags.remove("wan_join_port");
    tags.insert(WAN_TAG.into(), "1".into());
    serf::Config {
        // Consul's defaults for `gossip_wan`.
        timing: Timing {
            gossip_interval: Duration::from_millis(500),
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            suspicion_mult: 6,
            push_pull_interval: Duration::from_secs(60),
            ..Timing::default()
        },
        allowed_networks: config.gossip.wan_allowed_networks.clone(),
        coordinates: false,
        ..serf::Config::new(name, address, tags)
    }
}
