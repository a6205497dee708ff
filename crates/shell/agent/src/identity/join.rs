//! The RPC method through which a host without a certificate presents a join token.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use config::AgentConfig;
use model::{
    Caller, Str,
    acl::fingerprint,
    join::{JoinError, JoinRequest, JoinResponse, JoinRole},
};
use parking_lot::Mutex;
use serf::Serf;
use server::ClusterClient;
use throttle::LogThrottle;
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of listeners that are tested: the gossip port and a server's RPC port.
const MAX_LISTENERS: usize = 2;
/// Time for which a server repeats a final rejection without asking the leader.
const REJECTION_TTL: Duration = Duration::from_secs(60);
const MAX_CACHED_REJECTIONS: usize = 1_024;
/// Settings on which all agents of a cluster should agree.
const AGENT_SETTINGS: &[&str] = &["acl.default_policy", "acl.down_policy", "acl.token_ttl"];
/// Settings on which the servers should agree. Paths are omitted, because hosts differ in them.
const SERVER_SETTINGS: &[&str] = &[
    "agent_ca.cert_ttl",
    "backup.interval",
    "backup.retain",
    "backup.retain_days",
    "default_intention_policy",
];

/// Passes join requests to the leader, and adds the settings with which this server started.
pub(super) struct JoinService {
    cluster: ClusterClient,
    serf: Serf,
    settings: BTreeMap<String, String>,
    rejections: FinalRejections,
    rejection_log: LogThrottle<60, 20>,
}

/// The rejections of revoked and expired join tokens, by the fingerprint of their ID and secret.
#[derive(Default)]
struct FinalRejections(Mutex<BTreeMap<Str, (JoinError, Instant)>>);

impl FinalRejections {
    fn get(&self, token: &str, now: Instant) -> Option<JoinError> {
        self.0.lock().get(token).filter(|(_, end)| now < *end).map(|(error, _)| error.clone())
    }

    fn record(&self, token: Str, error: &JoinError, now: Instant) {
        let mut rejections = self.0.lock();
        rejections.retain(|_, (_, end)| now < *end);
        let is_final = matches!(error, JoinError::Revoked | JoinError::Expired { .. });
        if is_final && rejections.len() < MAX_CACHED_REJECTIONS {
            rejections.insert(token, (error.clone(), now + REJECTION_TTL));
        }
    }
}

impl JoinService {
    pub(super) fn new(cluster: ClusterClient, serf: Serf, config: &AgentConfig) -> Self {
        let keys = AGENT_SETTINGS.iter().chain(SERVER_SETTINGS).copied();
        let explicit = keys.filter(|key| config.settings.is_explicit(key));
        let entry = |key: &str| (key.to_owned(), config.settings.display_value(key).to_string());
        let settings = explicit.map(entry).collect();
        let (rejections, rejection_log) = Default::default();
        Self { cluster, serf, settings, rejections, rejection_log }
    }

    pub(super) async fn join(&self, from: SocketAddr, request: JoinRequest) -> JoinResponse {
        let id = request.token_id.clone();
        let token = fingerprint(&format!("{id} {}", request.secret.expose()));
        if let Some(error) = self.rejections.get(&token, Instant::now()) {
            return Err(error);
        }
        let listeners = if request.check_only { request.listeners.clone() } else { Vec::new() };
        let response = self.cluster.operate(&Caller::ANONYMOUS, request).await;
        let response = *response.map_err(|error| JoinError::Unavailable(error.to_string()))?;
        let targets = probe_targets(&response, from, &listeners);
        let mut accepted = response.inspect_err(|error| {
            self.rejections.record(token, error, Instant::now());
            // Log an unknown join token only at debug level, so that a caller without a token
            // cannot fill the log.
            if *error == JoinError::UnknownToken {
                tracing::debug!(%from, "rejected an unknown join token");
            } else if self.rejection_log.admit(Instant::now()).is_some() {
                tracing::info!(%from, join_token = %id, "rejected a new host: {error}");
            }
        })?;
        check_listeners(&self.serf, targets).await?;
        if accepted.grant.is_some() {
            tracing::info!(%from, join_token = %id, "accepted a join token");
        }
        accepted.settings.clone_from(&self.settings);
        if accepted.token.role == JoinRole::Client {
            accepted.settings.retain(|key, _| AGENT_SETTINGS.contains(&key.as_str()));
        }
        Ok(accepted)
    }
}

/// Selects the listeners of an accepted host that this server tests, each with `true` for gossip.
/// Only the caller's own address qualifies, so that it cannot use this server to probe other hosts
/// or the server's loopback.
fn probe_targets<T>(
    response: &Result<T, JoinError>,
    from: SocketAddr,
    listeners: &[SocketAddr],
) -> Vec<(SocketAddr, bool)> {
    let caller = from.ip().to_canonical();
    if response.is_err() || caller.is_loopback() {
        return Vec::new();
    }
    let own = listeners.iter().enumerate().filter(|(_, it)| it.ip() == caller);
    let target = |(position, listener): (usize, &SocketAddr)| {
        // Take the IPv6 scope from the connection, so that the caller cannot select another link.
        let mut address = from;
        address.set_ip(caller);
        address.set_port(listener.port());
        (address, position == 0)
    };
    own.take(MAX_LISTENERS).map(target).collect()
}

/// Connects to each target without sending data, and tests UDP on the gossip port.
async fn check_listeners(serf: &Serf, targets: Vec<(SocketAddr, bool)>) -> Result<(), JoinError> {
    for (address, is_gossip) in targets {
        if !matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_))) {
            return Err(JoinError::PortBlocked(address));
        }
        if is_gossip && !serf.test_udp(address).await {
            return Err(JoinError::UdpBlocked(address));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(response: &Result<(), JoinError>, from: &str, listeners: &str) -> String {
        let listeners: Vec<_> = listeners.split(' ').map(|it| it.parse().unwrap()).collect();
        let targets = probe_targets(response, from.parse().unwrap(), &listeners);
        let describe = |(address, udp)| format!("{address}{}", if udp { "+udp" } else { "" });
        targets.into_iter().map(describe).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn probes_only_two_ports_of_the_callers_address() {
        for (from, listeners, expected) in [
            ("192.0.2.1:9", "192.0.2.1:1 192.0.2.1:2 192.0.2.1:3", "192.0.2.1:1+udp 192.0.2.1:2"),
            ("192.0.2.1:9", "192.0.2.2:1 127.0.0.1:2 0.0.0.0:3 192.0.2.1:4", "192.0.2.1:4"),
            ("[::ffff:192.0.2.1]:9", "192.0.2.1:1", "192.0.2.1:1+udp"),
            ("[fe80::1%2]:9", "[fe80::1%3]:1", "[fe80::1%2]:1+udp"),
            ("127.0.0.1:9", "127.0.0.1:1", ""),
            ("[::1]:9", "[::1]:1", ""),
            ("[::ffff:127.0.0.1]:9", "127.0.0.1:1 [::ffff:127.0.0.1]:1", ""),
        ] {
            assert_eq!(targets(&Ok(()), from, listeners), expected, "{from}");
        }
    }

    #[test]
    fn only_final_rejections_are_repeated_and_only_for_a_time() {
        let rejections = FinalRejections::default();
        let now = Instant::now();
        rejections.record("revoked".into(), &JoinError::Revoked, now);
        rejections.record("used".into(), &JoinError::Used { uses: 1 }, now);
        assert_eq!(rejections.get("revoked", now), Some(JoinError::Revoked));
        assert_eq!(rejections.get("revoked", now + REJECTION_TTL), None);
        assert_eq!(rejections.get("used", now), None, "a host may repeat its own use");
    }

    #[test]
    fn rejected_request_causes_no_probe() {
        assert_eq!(targets(&Err(JoinError::UnknownToken), "192.0.2.1:9", "192.0.2.1:1"), "");
    }
}
