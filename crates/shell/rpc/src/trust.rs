//! The servers that an agent takes for those of its cluster.
//!
//! A server relies on the cluster secret or a certificate. A client agent compares cluster IDs,
//! which prevents accidents but proves nothing.

use std::sync::Arc;

use model::Secret;
use model::error_phrase::{NO_CLUSTER, NOT_ADMITTED, OTHER_CLUSTER};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use crate::{
    exclusion::{Excluded, Exclusions, Party, RemovalNotice},
    proof::Evidence,
};

/// A server's statement about its Raft cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInfo {
    /// `None` if the server belongs to no cluster yet.
    pub id: Option<String>,
    /// Raft IDs of the voters, which outlast the change of the cluster ID in a recovery.
    pub voters: Vec<u64>,
    pub has_leader: bool,
}

/// The state that an agent's client and acceptor share. By default, every server is trusted.
#[derive(Clone, Debug, Default)]
pub struct Trust(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: RwLock<State>,
    difference: Notify,
    exclusions: watch::Sender<Exclusions>,
    removal_notice: watch::Sender<Option<RemovalNotice>>,
}

#[derive(Debug, Default)]
struct State {
    secret: Option<Secret<String>>,
    requires_proof: bool,
    followed: Option<ClusterInfo>,
}

impl State {
    fn is_proof(&self, evidence: &Evidence) -> bool {
        if evidence.is_void {
            return false;
        }
        evidence.has_server_certificate
            || (self.secret.as_ref().zip(evidence.response))
                .is_some_and(|(secret, (challenge, mac))| challenge.respond(secret.expose()) == mac)
    }
}

impl Trust {
    pub fn secret(&self) -> Option<Secret<String>> {
        self.0.state.read().secret.clone()
    }

    /// Returns `true` if other servers need a certificate or the cluster secret.
    pub fn requires_proof(&self) -> bool {
        self.0.state.read().requires_proof
    }

    pub fn followed(&self) -> Option<ClusterInfo> {
        self.0.state.read().followed.clone()
    }

    /// Restricts a client agent's calls to the servers of `cluster`.
    pub fn follow(&self, cluster: ClusterInfo) {
        self.0.state.write().followed = Some(cluster);
    }

    /// Waits until a server states a cluster ID or voters that differ from those of the cluster
    /// that this agent follows. Only one task may wait, because each notification wakes only one.
    pub async fn difference_seen(&self) {
        self.0.difference.notified().await;
    }

    /// Replaces the rules for refusing other agents, and closes the connections that they cover.
    pub fn exclude(&self, exclusions: Exclusions) {
        self.0.exclusions.send_if_modified(|current| {
            let has_changed = *current != exclusions;
            *current = exclusions;
            has_changed
        });
    }

    /// Returns `true` while only known servers may use the certificates of some trusted CA.
    pub fn restricts_servers(&self) -> bool {
        self.0.exclusions.borrow().servers.is_some()
    }

    /// Subscribes to the statements of certified servers that this agent's host was removed.
    pub fn removal_notices(&self) -> watch::Receiver<Option<RemovalNotice>> {
        self.0.removal_notice.subscribe()
    }

    pub(crate) fn record_removal(&self, notice: RemovalNotice) {
        self.0.removal_notice.send_replace(Some(notice));
    }

    pub(crate) fn check_party(&self, party: &Party) -> Result<(), Excluded> {
        self.0.exclusions.borrow().check(party)
    }

    /// Resolves once `party` is excluded, which it may be already.
    pub(crate) async fn excluded(&self, party: &Party) {
        let mut changes = self.0.exclusions.subscribe();
        while self.check_party(party).is_ok() && changes.changed().await.is_ok() {}
    }

    /// Returns `true` if the secret has changed.
    pub(crate) fn set_secret(&self, secret: &Secret<String>, requires_proof: bool) -> bool {
        let mut state = self.0.state.write();
        state.requires_proof = requires_proof;
        state.secret.replace(secret.clone()).is_none_or(|old| !old.constant_time_eq(secret))
    }

    pub(crate) fn is_proof(&self, evidence: &Evidence) -> bool {
        self.0.state.read().is_proof(evidence)
    }

    pub(crate) fn admits(&self, evidence: &Evidence) -> bool {
        let state = self.0.state.read();
        (!state.requires_proof && !evidence.is_void) || state.is_proof(evidence)
    }

    /// Compares a server's stated cluster with the one that this agent follows, and wakes
    /// `difference_seen` if they differ. Returns `false` if the agent follows another cluster ID.
    pub fn observe(&self, stated: &ClusterInfo) -> bool {
        let state = self.0.state.read();
        let own = state.followed.as_ref();
        if own.is_none_or(|own| own.id != stated.id || own.voters != stated.voters) {
            self.0.difference.notify_one();
        }
        own.is_none_or(|own| own.id == stated.id)
    }

    /// Checks that calls may go to a server. Servers before 0.4.0 state no cluster.
    pub(crate) fn check(
        &self,
        evidence: &Evidence,
        stated: Option<&ClusterInfo>,
    ) -> Result<(), UntrustedServer> {
        if !self.admits(evidence) {
            return Err(UntrustedServer::NotAdmitted);
        }
        match self.0.state.read().followed.as_ref().zip(stated) {
            Some((_, ClusterInfo { id: None, .. })) => Err(UntrustedServer::NoCluster),
            Some((own, stated)) if own.id != stated.id => Err(UntrustedServer::OtherCluster),
            _ => Ok(()),
        }
    }
}

/// The reason that no call goes to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UntrustedServer {
    #[error("it is {} to this cluster; `consul doctor` shows how to approve it", NOT_ADMITTED)]
    NotAdmitted,
    #[error("it has {} yet", NO_CLUSTER)]
    NoCluster,
    #[error(
        "it belongs to {} than this agent; if the agent's servers are gone for good, run \
         `consul join` on the agent with the address of a new server",
        OTHER_CLUSTER
    )]
    OtherCluster,
}
