//! Executes the supervisor's requests in one process of a proxy.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Str, tunnel::TunnelStatus};
use proxy::{Counters, Handover, Stage};
use tokio::sync::watch::Sender;

use super::channel::{Channel, Inheritance, Message};

/// An obstacle may quote a response of the agent, and must fit a message.
const MAX_OBSTACLE_CHARS: usize = 1_024;
const OUTDATED_AGENT: &str = "an agent of release 0.6.0 or earlier does not support reloads, so \
    the proxy keeps running as it is; upgrade the agent first, or restart the proxy";

/// Dropping the worker tells the supervisor that this process has stopped serving.
#[derive(Debug)]
pub struct Worker {
    channel: Channel,
    pub handover: Arc<Handover>,
    /// The ID of a registered proxy, or else empty. It spares a new process the lookup, and a
    /// registration that would reset the proxy's checks.
    pub proxy_id: String,
    /// See [`Inheritance::tunnels`].
    expected_tunnels: BTreeMap<Str, u32>,
    /// Number of the proxy's other processes. The agent waits for as many to enforce a removal.
    pub(crate) other_processes: Sender<usize>,
    /// `true` while the agent is one that would let a retired process decide the proxy's health.
    pub(crate) has_outdated_agent: Arc<AtomicBool>,
}

impl Worker {
    pub(super) fn first(channel: Channel) -> Self {
        let (handover, proxy_id, expected_tunnels) = Default::default();
        Self {
            channel,
            handover,
            proxy_id,
            expected_tunnels,
            other_processes: Sender::new(0),
            has_outdated_agent: Arc::default(),
        }
    }

    /// Receives the sockets from the supervisor, whose channel is the standard input.
    pub async fn inherit() -> io::Result<Self> {
        let channel = Channel::new(io::stdin().as_fd().try_clone_to_owned()?)?;
        let Inheritance { proxy_id, sockets, tunnels } = channel.receive_inheritance().await?;
        let handover = Arc::new(Handover::starting(sockets));
        // No removal may count as enforced before the supervisor has sent the number.
        let other_processes = Sender::new(usize::MAX);
        Ok(Self {
            handover,
            proxy_id,
            expected_tunnels: tunnels,
            other_processes,
            ..Self::first(channel)
        })
    }

    /// Returns once the supervisor has died, or asks this process to stop. `is_binding` returns
    /// `true` while the caller may still claim an inherited socket.
    pub async fn serve(&self, counters: &Counters, is_binding: impl Fn() -> bool) {
        while let Ok((request, _)) = self.channel.receive().await {
            if request == Message::Stop {
                return;
            }
            if let Err(error) = self.execute(request, counters, is_binding()).await {
                tracing::warn!("cannot respond to the proxy's first process: {error}");
            }
        }
        // The supervisor has died. Leave the ports and the registration to its replacement.
        self.handover.enter(Stage::Retired);
    }

    async fn execute(
        &self,
        request: Message,
        counters: &Counters,
        is_binding: bool,
    ) -> io::Result<()> {
        let Self { channel, handover, proxy_id, expected_tunnels, .. } = self;
        let stage = match request {
            Message::Activate => Stage::Active,
            Message::Yield => Stage::Yielding,
            Message::Retire => Stage::Retired,
            Message::OtherProcesses(count) => {
                self.other_processes.send_replace(count);
                return Ok(());
            }
            Message::Share => {
                let connected = counters.tunnels().into_iter().filter(|it| it.tunnels > 0);
                let tunnels = connected.map(|it| (it.peering_id, it.gateways_met)).collect();
                return channel
                    .send_inheritance(proxy_id.clone(), handover.sockets(), tunnels)
                    .await;
            }
            Message::CheckAgent => {
                let is_outdated = self.has_outdated_agent.load(Ordering::Relaxed);
                return self.report(is_outdated.then(|| OUTDATED_AGENT.to_owned())).await;
            }
            Message::CheckPorts if is_binding && handover.has_unclaimed_socket() => {
                let binding = || Some("it cannot read its address for metrics".to_owned());
                return self.report(handover.obstacle(counters).or_else(binding)).await;
            }
            Message::CheckPorts => return self.report(handover.obstacle(counters)).await,
            Message::CheckTunnels => {
                return self.report(missing_tunnel(expected_tunnels, &counters.tunnels())).await;
            }
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        handover.enter(stage);
        channel.send(&request).await
    }

    async fn report(&self, obstacle: Option<String>) -> io::Result<()> {
        let obstacle = obstacle.map(|text| text.chars().take(MAX_OBSTACLE_CHARS).collect());
        self.channel.send(&Message::Obstacle(obstacle)).await
    }
}

/// Names a peering of the plan that is connected to fewer gateways than in the previous process.
fn missing_tunnel(expected: &BTreeMap<Str, u32>, statuses: &[TunnelStatus]) -> Option<String> {
    let lacking = statuses.iter().find(|status| {
        expected.get(&status.peering_id).is_some_and(|gateways| {
            status.tunnels == 0 || status.gateways_met < status.gateway_count.min(*gateways)
        })
    })?;
    Some(format!("it lacks a tunnel with peer {}", lacking.peer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_process_needs_only_the_tunnels_that_the_old_one_had() {
        let expected = [("site".into(), 0), ("hub".into(), 2)].into();
        for (id, tunnels, gateways_met, gateway_count, is_missing) in [
            ("site", 0, 0, 0, true),
            ("site", 1, 0, 0, false),
            ("hub", 2, 1, 3, true),
            ("hub", 2, 2, 3, false),
            ("hub", 2, 1, 1, false),
            ("disconnected", 0, 0, 0, false),
        ] {
            let status = [TunnelStatus {
                peering_id: id.into(),
                tunnels,
                gateways_met,
                gateway_count,
                ..TunnelStatus::default()
            }];
            assert_eq!(missing_tunnel(&expected, &status).is_some(), is_missing, "{status:?}");
        }
    }
}
