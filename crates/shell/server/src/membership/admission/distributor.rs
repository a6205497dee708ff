//! Gives the cluster secret to the servers that are entitled to it.
//!
//! The leader first has every member of the Raft configuration store the secret, and only then has
//! them enforce it, so that no member is locked out. A server outside the configuration gets the
//! secret for a credential, or by approval. Followers also distribute the secret, but only to
//! members, because a member that lost its copy may be needed for an election.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use model::{Str, member::MemberStatus};
use parking_lot::Mutex;
use raft::{ClusterId, OpenError, ServerInfo, rt};
use rpc::{CallError, Nonce, RejectionKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use throttle::KeyedLogThrottle;
use troubleshoot::{
    commands::Command,
    report::{Code, Finding},
};

use super::{
    credentials::Challenge,
    holder::{CHALLENGE, GRANT, Grant, Holder, Inquiry, Status, approval_command, remedy},
};
use crate::{
    RpcError,
    acl::AclResolver,
    agent_ca::{record_address, record_server},
    forward::{decode, encode},
    replica::Replica,
    tasks::Tasks,
};

const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Interval on a follower, and while every known server enforces the secret.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CONCURRENT_CALLS: usize = 32;
const MAX_LISTED_SERVERS: usize = 16;

/// A request to admit a server that has no credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApproveServer {
    /// The server's RPC address. Unlike a name or an ID, another host cannot claim it in gossip.
    pub address: SocketAddr,
}

#[derive(Debug)]
pub(crate) struct ServerAdmission {
    replica: Replica,
    pub(crate) holder: Holder,
    acl: AclResolver,
    /// Names of the servers that need approval, as of the last round.
    waiting: Mutex<BTreeMap<SocketAddr, Str>>,
    /// The members that keep the secret from being enforced, by Raft ID.
    obstacles: Mutex<BTreeMap<u64, Obstacle>>,
    log: KeyedLogThrottle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    /// The member's release or configuration has no admission.
    Unguarded,
    Unreachable,
}

/// A server's response to a challenge.
struct Response {
    challenge: Challenge,
    status: Status,
    /// Set if the connection has shown a certificate or the secret.
    is_proven: bool,
    holds_secret: bool,
}

type Responses = BTreeMap<SocketAddr, Result<Response, Failure>>;

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("it runs an older release; upgrade it")]
    OlderRelease,
    #[error("{0}")]
    Other(String),
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        Self::Other(error.to_string())
    }
}

impl ServerAdmission {
    /// Loads the secret and starts the rounds. Stops Raft on failure.
    pub(crate) async fn start(replica: &Replica, tasks: &Tasks) -> Result<Arc<Self>, OpenError> {
        let holder = Holder::open(replica.clone()).await;
        if holder.is_err() {
            replica.consensus().shutdown().await;
        }
        let admission = Arc::new(Self {
            replica: replica.clone(),
            holder: holder.map_err(OpenError::Start)?,
            acl: AclResolver::new(replica.clone()),
            waiting: Mutex::default(),
            obstacles: Mutex::default(),
            log: KeyedLogThrottle::default(),
        });
        if admission.holder.is_guarded() {
            let task = Arc::clone(&admission);
            let stop = tasks.clone();
            tasks.spawn(async move {
                tokio::select! {
                    biased;
                    () = stop.stopping() => {}
                    () = task.run() => {}
                }
            });
        }
        Ok(admission)
    }

    /// Returns `true` if this server may act on the self-description of `server`, although that
    /// server has shown neither a server certificate nor the cluster secret.
    pub(crate) fn tolerates(&self, server: &ServerInfo, cluster: Option<ClusterId>) -> bool {
        if !self.holder.is_guarded() {
            return true;
        }
        let consensus = self.replica.consensus();
        let members = consensus.configuration();
        if members.iter().any(|(member, _)| member.raft_id == server.raft_id) {
            return !self.holder.is_enforced();
        }
        let obstacles = self.obstacles.lock();
        let is_unguarded =
            |member: &ServerInfo| obstacles.get(&member.raft_id) == Some(&Obstacle::Unguarded);
        let is_open = members.is_empty() || members.iter().any(|(member, _)| is_unguarded(member));
        // Always tolerate a server of another cluster: it is never added, and its presence must be
        // reported.
        self.is_foreign(cluster) || is_open && !self.holder.is_enforced()
    }

    /// Gives the secret to a server at an operator's request.
    pub(crate) async fn approve(
        &self,
        ApproveServer { address }: ApproveServer,
    ) -> Result<(), RpcError> {
        let invalid = |cause: &str| {
            RpcError::InvalidRequest(format!("cannot approve the server at {address}: {cause}"))
        };
        let Some(name) = self.candidates().remove(&address) else {
            return Err(invalid(
                "no other living server has that RPC address; start it with retry_join, and use \
                 the command that `consul doctor` prints",
            ));
        };
        if !self.holder.is_guarded() && self.holder.secret().is_none() {
            return Err(invalid("server admission is off, so it needs no approval"));
        }
        let response = self.challenge(address).await.map_err(|it| invalid(&it.to_string()))?;
        if self.is_foreign(response.status.identity.cluster_id) {
            return Err(invalid(
                "it has the Raft log of another cluster, and may hold the only copy of that data; \
                 `consul doctor` shows how to keep one of the two clusters",
            ));
        }
        if self.needs_approval(&response) {
            let name = &response.status.identity.server.name;
            record_server(&self.replica, name).await?;
            record_address(&self.replica, name, &address.to_string()).await?;
        }
        self.give(address).await.map_err(|error| invalid(&error.to_string()))?;
        self.waiting.lock().remove(&address);
        failures::notice!(warn, server = %name, %address, "admitted a server at an operator's request");
        Ok(())
    }

    /// Returns `true` if no credential can admit the server, because a removed server has them all.
    fn needs_approval(&self, response: &Response) -> bool {
        !response.is_proven && self.replica.options().links.rpc.trust().restricts_servers()
    }

    pub(crate) fn approval_findings(&self) -> Vec<Finding> {
        let cause = if self.replica.options().links.rpc.trust().restricts_servers() {
            "A removed server has the same credentials, so check that this is not that host."
        } else {
            "It has shown no credential."
        };
        let waiting = |(address, name): (&SocketAddr, &Str)| {
            Finding::new(
                Code::AdmissionWaiting,
                format!("server {name:?} at {address} waits for approval"),
            )
            .evidence(cause)
            .fix("Approve it only if it is yours. Approval gives it all data, including tokens.")
            .command(Command::ApproveServer { address: &address.to_string() })
        };
        self.waiting.lock().iter().take(MAX_LISTED_SERVERS).map(waiting).collect()
    }

    /// Returns the findings of the leader, for a cluster that does not verify server certificates.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let options = self.replica.options();
        if !options.acl.enabled {
            return Vec::new();
        }
        let mut findings = self.approval_findings();
        let obstacles = self.obstacles.lock();
        let cause = |(member, _): (ServerInfo, bool)| {
            let is_local_cause = member.node_id == options.node_id && !self.holder.is_guarded();
            let local = is_local_cause.then_some(&Obstacle::Unguarded);
            Some(match obstacles.get(&member.raft_id).or(local)? {
                Obstacle::Unreachable => format!("Start, repair or remove {}.", member.name),
                Obstacle::Unguarded => format!(
                    "{} needs release 0.4.0 or later with ACLs, and without \
                     disable_server_admission or raft_max_apply_version.",
                    member.name
                ),
            })
        };
        let causes: Vec<_> =
            self.replica.consensus().configuration().into_iter().filter_map(cause).collect();
        if !causes.is_empty() {
            let summary = "a host without a credential can act as a server, which bypasses ACLs";
            let finding = Finding::new(Code::AdmissionOff, summary);
            findings.push(finding.fix(causes.join(" ")));
        } else if !options.links.gossip.keys().is_empty() {
            let summary = "the gossip key admits a server, and client agents hold that key too";
            findings.push(Finding::new(Code::AdmissionGossipKey, summary).fix(
                "Set verify_incoming, verify_outgoing and verify_server_hostname in \
                 tls.internal_rpc, so that only a server certificate is proof.",
            ));
        }
        findings
    }

    async fn run(&self) {
        let mut members = self.replica.options().links.gossip.members();
        loop {
            members.mark_unchanged();
            let leader_changed = self.replica.leader_changed();
            let is_leader = self.replica.is_leader();
            let has_work = is_leader || self.holder.is_enforced();
            let is_settled = has_work && Box::pin(self.round(is_leader)).await;
            let is_alone = self.candidates().is_empty() && self.other_members().is_empty();
            rt::sleep(ROUND_INTERVAL).await;
            if !self.holder.is_enforced() {
                continue;
            }
            if is_alone {
                // Fails only when gossip has stopped.
                drop(members.changed().await);
            } else if !self.replica.is_leader() {
                drop(rt::timeout_at(rt::now() + IDLE_INTERVAL, leader_changed).await);
            } else if is_leader && is_settled {
                drop(rt::timeout_at(rt::now() + IDLE_INTERVAL, members.changed()).await);
            }
        }
    }

    /// Returns `true` if every server that was asked enforces the secret.
    async fn round(&self, is_leader: bool) -> bool {
        let members = self.other_members();
        let mut servers = if is_leader { self.candidates() } else { BTreeMap::new() };
        servers.extend(
            members.iter().filter_map(|(it, address)| Some(((*address)?, it.name.clone()))),
        );
        let addresses: Vec<SocketAddr> = servers.keys().copied().collect();
        let challenge = |address| async move { (address, self.challenge(address).await) };
        let responses = stream::iter(addresses).map(challenge).buffered(MAX_CONCURRENT_CALLS);
        let responses: Responses = responses.collect().await;
        let is_ready = self.record_obstacles(&members, &responses);
        let was_enforced = self.holder.is_enforced();
        let mut responded = responses.values().flatten();
        let is_agreed = responded.any(|it| it.holds_secret && it.status.is_enforced);
        if !was_enforced && (is_ready || is_agreed) {
            match self.enforce(if is_agreed { &[] } else { &members }).await {
                Ok(()) => return false,
                Err(error) => self.warn(&format!("failed to enforce server admission: {error}")),
            }
        }
        let has_rival = self.has_rival(&members, &responses);
        let mut waiting = BTreeMap::new();
        for (address, name) in servers {
            let Some(Ok(response)) = responses.get(&address) else { continue };
            let identity = &response.status.identity;
            let is_member = members.iter().any(|(it, _)| it.raft_id == identity.server.raft_id);
            if !(is_leader || is_member)
                || self.is_foreign(identity.cluster_id)
                || self.tolerates(&identity.server, identity.cluster_id)
            {
                continue;
            }
            if has_rival && !identity.has_log && !response.holds_secret {
                self.warn(&format!(
                    "not admitting server {name:?}: it may be meant for the other cluster in this \
                     gossip pool; stop the servers of one of the two clusters"
                ));
            } else if self.needs_approval(response) {
                self.warn(&format!(
                    "not admitting server {name:?}: a removed server has the key of its CA; if it \
                     is another host, join it with a token, or run `{}`",
                    approval_command(address)
                ));
                waiting.insert(address, name);
            } else if !self.admit(&name, response).await {
                self.warn(&format!("not admitting server {name:?}: {}", remedy(address)));
                waiting.insert(address, name);
            }
        }
        *self.waiting.lock() = waiting;
        let is_settled = |it: &Response| it.holds_secret && it.status.is_enforced;
        responses.values().all(|response| response.as_ref().is_ok_and(is_settled))
    }

    /// Returns `true` if the gossip pool has another cluster that is at least as large. A server
    /// that elected itself by accident must not capture the empty servers that are meant for that
    /// cluster.
    fn has_rival(
        &self,
        members: &[(ServerInfo, Option<SocketAddr>)],
        responses: &Responses,
    ) -> bool {
        let voters = self.replica.consensus().identity().voters.len();
        // Count the servers of an older release outside this Raft configuration as one rival
        // cluster, because they do not name their cluster.
        let older = responses.iter().filter(|(address, response)| {
            matches!(response, Err(Failure::OlderRelease))
                && members.iter().all(|(_, member)| *member != Some(**address))
        });
        // A server that missed a `peers.json` recovery has another cluster ID, but is no rival. It
        // is recognized by listing some of this cluster's voters as its own.
        let own = self.replica.consensus().identity().voters;
        let is_own = |voter: &ServerInfo| own.iter().any(|it| it.raft_id == voter.raft_id);
        let identities = responses.values().flatten().map(|it| &it.status.identity);
        let mut identities = identities.filter(|it| !it.voters.iter().any(is_own));
        older.count() >= voters
            || identities.any(|it| self.is_foreign(it.cluster_id) && it.voters.len() >= voters)
    }

    /// Returns `true` if every member is ready to store the secret.
    fn record_obstacles(
        &self,
        members: &[(ServerInfo, Option<SocketAddr>)],
        responses: &Responses,
    ) -> bool {
        let mut obstacles = self.obstacles.lock();
        let earlier = std::mem::take(&mut *obstacles);
        let is_enforced = self.holder.is_enforced();
        let mut have_logs = true;
        for (member, address) in members {
            let obstacle = match address.and_then(|address| responses.get(&address)) {
                Some(Ok(Response { status, .. }))
                    if status.identity.server.raft_id == member.raft_id =>
                {
                    have_logs &= status.identity.has_log;
                    (!status.is_guarded).then_some(Obstacle::Unguarded)
                }
                _ if is_enforced => None,
                Some(Err(Failure::OlderRelease)) => Some(Obstacle::Unguarded),
                _ => Some(earlier.get(&member.raft_id).copied().unwrap_or(Obstacle::Unreachable)),
            };
            obstacles.extend(obstacle.map(|obstacle| (member.raft_id, obstacle)));
        }
        have_logs && obstacles.is_empty()
    }

    /// Enforces the secret, once each of `members` has stored it.
    async fn enforce(&self, members: &[(ServerInfo, Option<SocketAddr>)]) -> Result<(), Failure> {
        let mut grant = self.holder.grant().await?;
        for (member, address) in members {
            let Some(address) = *address else { continue };
            if let Err(error) = self.call::<()>(address, GRANT, &grant).await {
                self.obstacles.lock().insert(member.raft_id, Obstacle::Unreachable);
                return Err(Failure::Other(format!("{member}: {error}")));
            }
        }
        if !members.is_empty() && self.other_members() != members {
            // The members have changed meanwhile, so leave the enforcement to the next round.
            return Ok(());
        }
        grant.secret.is_enforced = true;
        Ok(self.holder.accept(grant).await?)
    }

    /// Brings a server's copy of the secret up to date. Returns `false` if it is not entitled.
    async fn admit(&self, name: &str, response: &Response) -> bool {
        let Response { challenge, status, .. } = response;
        let credential = if response.holds_secret {
            if status.is_enforced || !status.is_guarded || !self.holder.is_enforced() {
                return true;
            }
            Some("the cluster secret")
        } else if response.is_proven {
            Some("a server certificate")
        } else {
            challenge.verify(&status.offers, &self.replica, &self.acl)
        };
        let Some(credential) = credential else { return false };
        let address = challenge.address;
        match self.give(address).await {
            Ok(()) => tracing::info!(server = name, %address, credential, "admitted a server"),
            Err(error) => self.warn(&format!("failed to admit server {name:?}: {error}")),
        }
        true
    }

    async fn give(&self, address: SocketAddr) -> Result<(), Failure> {
        let grant: Grant = self.holder.grant().await?;
        self.call::<()>(address, GRANT, &grant).await.map(drop)
    }

    async fn challenge(&self, address: SocketAddr) -> Result<Response, Failure> {
        let challenge = Challenge { address, nonce: Nonce([rt::random(), rt::random()]) };
        let needs_approval = self.waiting.lock().contains_key(&address);
        let inquiry = Inquiry { nonce: challenge.nonce, needs_approval };
        let (status, is_proven) = self.call::<Status>(address, CHALLENGE, &inquiry).await?;
        let expected = self.holder.secret().map(|secret| challenge.respond(secret.expose()));
        let holds_secret = expected.is_some() && status.secret == expected;
        Ok(Response { challenge, status, is_proven, holds_secret })
    }

    async fn call<T: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: &impl Serialize,
    ) -> Result<(T, bool), Failure> {
        let call =
            self.replica.options().links.rpc.call_unproven(address, method, encode(request)?);
        match rt::timeout_at(rt::now() + CALL_TIMEOUT, call).await {
            Ok(Ok((bytes, is_proven))) => Ok((decode::<Result<T, RpcError>>(&bytes)??, is_proven)),
            Ok(Err(CallError::Rejected(it))) if it.kind == RejectionKind::UnknownMethod => {
                Err(Failure::OlderRelease)
            }
            Ok(Err(error)) => Err(Failure::Other(error.to_string())),
            Err(_) => Err(Failure::Other(format!("no response within {CALL_TIMEOUT:?}"))),
        }
    }

    /// Returns the other servers in the Raft configuration, with their current addresses.
    fn other_members(&self) -> Vec<(ServerInfo, Option<SocketAddr>)> {
        let local = self.replica.consensus().identity().server.raft_id;
        let servers = self.replica.consensus().configuration();
        let others = servers.iter().filter(|(server, _)| server.raft_id != local);
        others.map(|(it, _)| (it.clone(), self.replica.directory().address_of(it))).collect()
    }

    /// Returns the names of the other living servers in the gossip pool.
    fn candidates(&self) -> BTreeMap<SocketAddr, Str> {
        let options = self.replica.options();
        let members = options.links.gossip.members().borrow().clone();
        let alive = members.values().filter(|it| it.status == MemberStatus::Alive);
        let others = alive.filter(|it| it.name != options.node_name);
        others.filter_map(|it| Some((it.server_address()?, it.name.clone()))).collect()
    }

    fn is_foreign(&self, cluster: Option<ClusterId>) -> bool {
        cluster.is_some() && cluster != self.replica.consensus().identity().cluster_id
    }

    fn warn(&self, message: &str) {
        if self.log.is_due(message, rt::now()) {
            failures::notice!(warn, "{message}");
        }
    }
}
