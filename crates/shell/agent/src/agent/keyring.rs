//! Follows the gossip keys that the servers manage, and runs `consul keyring`.
//!
//! An agent that missed a rotation cannot use gossip, so this task does not depend on it. It also
//! tries the servers of its last response and the hosts that the agent last tried to join, and
//! needs no certificate.

use std::{net::SocketAddr, time::Duration};

use failures::Failure;
use futures_util::future::BoxFuture;
use model::{
    Caller, Str,
    agent_ca::READMISSION_STEPS,
    keyring::list_members,
    member::{Member, MemberStatus},
};
use rand::seq::SliceRandom;
use serf::{KeyOperation, KeyReport};
use server::{ChangeKeyring, FetchKeyring, KeyringOffer, RpcError};
use throttle::Backoff;
use tokio::time::sleep;

use super::Agent;
use crate::gossip::key_servers::KeyServers;

const BACKOFF: Backoff = Backoff::from_millis(250, 4_000);
/// Pause after a response without news, so that a failing server is not asked in a tight loop.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a keyring operation for all living members. The caller must be authorized for it.
pub fn run_key_operation<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    operation: KeyOperation,
    relay_factor: u8,
) -> BoxFuture<'a, Result<KeyReport, String>> {
    Box::pin(async move {
        let serf = agent.pool().serf();
        let change = match operation {
            KeyOperation::Install(key) if serf.is_managed() => ChangeKeyring::Install(key),
            KeyOperation::Use(key) if serf.is_managed() => ChangeKeyring::Use(key),
            KeyOperation::Remove(key) if serf.is_managed() => ChangeKeyring::Remove(key),
            other => return serf.keyring(other, relay_factor).await.map_err(|it| it.to_string()),
        };
        let changed = agent.cluster().operate(caller, change).await.map_err(|it| it.to_string())?;
        let text = "has not confirmed the change, which the servers have stored; run consul doctor";
        let messages = changed.unconfirmed.iter().map(|name| (name.clone(), text.to_owned()));
        Ok(KeyReport {
            members: changed.members,
            messages: messages.collect(),
            silent: changed.unconfirmed,
            ..KeyReport::default()
        })
    })
}

/// Returns a warning that names the failed members, which a keyring operation skips.
pub fn skipped_members_warning(agent: &Agent) -> Option<String> {
    let members = agent.pool().members();
    let failed = members.values().filter(|member| member.status == MemberStatus::Failed);
    let names: Vec<Str> = failed.map(|member| member.name.clone()).collect();
    let consequence = if agent.pool().serf().is_managed() {
        "those with agent_ca.enabled fetch the keys when they return"
    } else {
        "repeat each change once they are back, and before you change the primary key"
    };
    (!names.is_empty())
        .then(|| format!("failed members were skipped: {}; {consequence}", list_members(&names)))
}

/// Keeps the keys current. Never returns.
pub(super) async fn follow(agent: &Agent) {
    let saved = KeyServers::load(agent.startup_config());
    let mut follower = Follower { agent, known: saved.clone(), saved, applied: 0, preferred: None };
    let mut delay = Duration::ZERO;
    loop {
        let before = follower.applied;
        match follower.fetch().await {
            Ok(()) => {
                delay = Duration::ZERO;
                if follower.applied == before {
                    sleep(MIN_INTERVAL).await;
                }
            }
            Err(denial) => {
                // Other components report that no server responds. A single denial is normal when
                // the agent token is replaced during the wait.
                if let Some(error) = denial.filter(|_| delay == BACKOFF.max) {
                    // A server that has missed both a token and a key can fetch neither.
                    let remedy = if agent.server().is_some() {
                        format!("; if this server runs from old files, {READMISSION_STEPS}")
                    } else {
                        String::new()
                    };
                    failures::raise!(
                        warn,
                        Failure::Gossip,
                        "keyring",
                        "keyring: this agent will lose gossip with the next key: {error}{remedy}"
                    );
                }
                delay = BACKOFF.after(delay);
                sleep(throttle::jitter(delay, 0.75..1.25, rand::random())).await;
            }
        }
    }
}

struct Follower<'a> {
    agent: &'a Agent,
    known: KeyServers,
    /// The contents of the file, which differ from `known` after a failed write.
    saved: KeyServers,
    /// The revision that this process has installed.
    applied: u64,
    /// The server that last had a leader.
    preferred: Option<SocketAddr>,
}

impl Follower<'_> {
    /// Waits for one response from a server that has a leader. The error holds the reason if a
    /// server has denied the request.
    async fn fetch(&mut self) -> Result<(), Option<RpcError>> {
        let agent = self.agent;
        let node = &agent.shared.node;
        if let Some(server) = agent.server()
            && let Ok(offer) = server.fetch_keyring(self.request()).await
            && self.accept(offer).await
        {
            return Ok(());
        }
        let mut links = node.links.clone();
        let mut denial = None;
        let is_managed = agent.pool().serf().is_managed();
        for has_certificate in [true, false] {
            if !has_certificate {
                let Ok(tls) = node.rpc_tls.without_identity() else { break };
                links.rpc = node.links.rpc.with_tls(tls);
            }
            let mut has_response = false;
            for address in self.candidates() {
                let response = self.request().send(links.clone(), address).await;
                has_response |= !matches!(response, Ok(None));
                match response {
                    Ok(Some(offer)) => {
                        if self.accept(offer).await {
                            self.preferred = Some(address);
                            return Ok(());
                        }
                    }
                    // Servers before 0.5.0 deny the method to an agent without a certificate.
                    Err(error) if error.is_denial() && (has_certificate || is_managed) => {
                        denial = Some(error);
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            // A server always has a certificate, and is refused without it.
            if has_response || agent.server().is_some() {
                break;
            }
        }
        Err(denial)
    }

    fn request(&self) -> FetchKeyring {
        FetchKeyring {
            token: self.agent.agent_tokens().agent_caller().token().cloned(),
            partition: self.agent.startup_config().node.partition.as_str().into(),
            revision: self.applied,
        }
    }

    /// Returns the RPC addresses to try, the most promising first.
    fn candidates(&self) -> Vec<SocketAddr> {
        let pool = self.agent.pool();
        let mut addresses = other_servers(self.agent);
        addresses.shuffle(&mut rand::rng());
        addresses.sort_by_key(|address| Some(*address) != self.preferred);
        // Gossip addresses do not reveal the RPC port, so assume this agent's own setting.
        let port = self.agent.startup_config().ports.server;
        let targets = if addresses.is_empty() { pool.last_targets() } else { Vec::new() };
        let guessed = targets.into_iter().map(|target| SocketAddr::new(target.ip(), port));
        let own = pool.local_member().and_then(|member| member.server_address());
        // A server's Raft configuration has the servers that joined since its last response.
        let peers = self.agent.server().map(|server| server.local_status().cluster.servers);
        let peers =
            peers.into_iter().flatten().filter_map(|it| it.address.parse::<SocketAddr>().ok());
        for address in self.known.servers.iter().copied().chain(peers).chain(guessed) {
            if !addresses.contains(&address) && Some(address) != own {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Installs the keys unless they may be older than the agent's. Returns `true` if they are
    /// known to be the latest.
    async fn accept(&mut self, offer: KeyringOffer) -> bool {
        let KeyringOffer { revision, is_current, keys, excluded, mut servers, gossip_addresses } =
            offer;
        if !is_current && revision <= self.known.revision {
            return false;
        }
        let is_managed = !keys.keys().is_empty();
        servers.sort();
        self.known = KeyServers { revision, servers };
        // Save the marker before the keys, because a restarted agent without it would reveal them.
        let marked = self.save().await;
        let installed = self.agent.pool().serf().manage(keys, excluded).await;
        self.applied = revision;
        match marked.and(installed) {
            Ok(()) => Failure::Gossip.clear("keyring"),
            Err(error) => failures::raise!(
                warn,
                Failure::Gossip,
                "keyring",
                "keyring: failed to save the gossip keys; will retry: {error}"
            ),
        }
        if is_managed && other_servers(self.agent).is_empty() {
            self.agent.pool().rejoin(gossip_addresses);
        }
        is_current
    }

    async fn save(&mut self) -> Result<(), String> {
        let path = KeyServers::path(self.agent.startup_config());
        let Some(path) = path.filter(|_| self.saved != self.known) else { return Ok(()) };
        let known = self.known.clone();
        let write = tokio::task::spawn_blocking(move || known.save(&path).map(|()| known));
        self.saved = write.await.map_err(|error| error.to_string())??;
        Ok(())
    }
}

/// Returns the RPC addresses of the living servers other than this agent.
fn other_servers(agent: &Agent) -> Vec<SocketAddr> {
    let own = agent.startup_config().node.name.as_str();
    let is_other = |it: &Member| it.status == MemberStatus::Alive && *it.name != *own;
    let members = agent.pool().members();
    members.values().filter(|it| is_other(it)).filter_map(|it| it.server_address()).collect()
}
