//! This server's copy of the cluster secret, and its responses to the server that distributes it.

use std::net::SocketAddr;

use model::Secret;
use raft::{
    ClusterId, RaftIdentity,
    rt::{self, channel::Mutex},
};
use rpc::{Mac, Nonce};
use serde::{Deserialize, Serialize};
use throttle::KeyedLogThrottle;

use super::credentials::{Challenge, Offer};
use crate::{RpcError, links::ClusterSecret, replica::Replica};

/// Method that takes an [`Inquiry`] and returns a [`Status`].
pub(crate) const CHALLENGE: &str = "admission.challenge";
/// Method that takes a [`Grant`].
pub(crate) const GRANT: &str = "admission.grant";

/// Apply version of the first release with admission. A lower `max_apply_version` disables
/// admission, so that a downgrade stays possible.
const ADMISSION_VERSION: u32 = 7;
const SECRET_DIGITS: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    pub(super) nonce: Nonce,
    /// Set if the receiver's last offers did not admit it.
    pub(super) needs_approval: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(super) identity: RaftIdentity,
    /// See [`Holder::is_guarded`].
    pub(super) is_guarded: bool,
    pub(super) is_enforced: bool,
    /// The response to the challenge, computed with the cluster secret if the server holds one.
    pub(super) secret: Option<Mac>,
    pub(super) offers: Vec<Offer>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(super) secret: ClusterSecret,
    /// The sender's Raft term.
    pub(super) term: u64,
    pub(super) cluster: Option<ClusterId>,
}

#[derive(Debug)]
pub(crate) struct Holder {
    replica: Replica,
    /// Held while the secret changes.
    changes: Mutex<Changes>,
    log: KeyedLogThrottle,
}

#[derive(Debug, Default)]
struct Changes {
    /// The highest term of any grant.
    term: u64,
    /// Set if the secret in use is not on disk.
    is_unsaved: bool,
}

impl Holder {
    /// Loads the secret. The only server of a cluster enforces it from the start.
    pub(super) async fn open(replica: Replica) -> Result<Self, String> {
        let mut holder =
            Self { replica, changes: Mutex::default(), log: KeyedLogThrottle::default() };
        let mut stored = None;
        if let Some(store) = holder.replica.options().links.secret_store.clone() {
            stored =
                rt::run_blocking(move || store.load()).await.map_err(|it| it.to_string())??;
        }
        let consensus = holder.replica.consensus();
        // Delete a secret whose log is gone, because this server may now be meant for a new
        // cluster.
        if stored.take_if(|_| consensus.has_new_log() || !consensus.identity().has_log).is_some() {
            holder.save(None).await?;
        }
        let was_enforced = stored.as_ref().is_some_and(|secret| secret.is_enforced);
        let local = consensus.identity().server;
        let is_alone = consensus.configuration() == [(local, true)];
        // Clear the enforcement while admission is off, so that servers that join meanwhile get the
        // secret before it is enforced again.
        let is_enforced = holder.is_guarded() && (was_enforced || is_alone);
        let value = stored.map(|secret| secret.value).or_else(|| is_enforced.then(generate));
        let Some(value) = value else { return Ok(holder) };
        holder.replica.options().links.rpc.set_secret(&value, is_enforced);
        if is_enforced != was_enforced
            && let Err(error) = holder.save(Some(ClusterSecret { value, is_enforced })).await
        {
            // Only warn, so that a server with a full disk still starts and serves reads.
            failures::notice!(warn, %error, "failed to store the cluster secret");
            holder.changes.get_mut().is_unsaved = true;
        }
        Ok(holder)
    }

    /// Returns `true` if this server's configuration calls for admission.
    pub(super) fn is_guarded(&self) -> bool {
        let options = self.replica.options();
        options.acl.enabled
            && !options.links.admits_any_server
            && options.max_apply_version.is_none_or(|limit| limit >= ADMISSION_VERSION)
    }

    pub(super) fn is_enforced(&self) -> bool {
        self.replica.options().links.rpc.trust().requires_proof()
    }

    pub(super) fn secret(&self) -> Option<Secret<String>> {
        self.replica.options().links.rpc.trust().secret()
    }

    /// Returns the secret for another server, after creating and storing it if necessary.
    pub(super) async fn grant(&self) -> Result<Grant, RpcError> {
        let mut changes = self.changes.lock().await;
        let term = self.replica.consensus().stats().term;
        if !self.is_enforced() && !self.replica.is_leader() {
            return Err(RpcError::NoLeader);
        }
        let value = self.secret().unwrap_or_else(generate);
        let secret = ClusterSecret { value, is_enforced: self.is_enforced() };
        self.install(&mut changes, &secret).await?;
        Ok(Grant { secret, term, cluster: self.replica.consensus().identity().cluster_id })
    }

    /// Serves [`GRANT`]. The caller needs no proof: until this server enforces a secret, it also
    /// accepts Raft messages from any server.
    pub(crate) async fn accept(&self, grant: Grant) -> Result<(), RpcError> {
        let Grant { secret, term, cluster } = grant;
        let digits = secret.value.expose();
        if digits.len() != SECRET_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(RpcError::InvalidRequest("the cluster secret is malformed".into()));
        }
        let mut changes = self.changes.lock().await;
        if !self.holds(&secret.value) {
            if self.is_enforced() {
                return Err(RpcError::InvalidRequest(
                    "the server holds the secret of another cluster, or a damaged one; if it \
                     belongs to this cluster, stop it, copy raft/cluster-secret to its data_dir \
                     from a working server, and start it"
                        .into(),
                ));
            }
            let own_cluster = self.replica.consensus().identity().cluster_id;
            if own_cluster.is_some() && own_cluster != cluster {
                let cause = "the server has joined another cluster in the meantime";
                return Err(RpcError::InvalidRequest(cause.into()));
            }
            // A deposed leader must not replace a secret that its successor is about to enforce.
            if !secret.is_enforced && term < changes.term.max(self.replica.consensus().stats().term)
            {
                return Err(RpcError::NoLeader);
            }
        }
        changes.term = changes.term.max(term);
        let is_enforced = self.is_enforced() || secret.is_enforced && self.is_guarded();
        self.install(&mut changes, &ClusterSecret { is_enforced, ..secret }).await
    }

    /// Serves [`CHALLENGE`].
    pub(crate) fn respond(&self, inquiry: &Inquiry) -> Status {
        let options = self.replica.options();
        let address = SocketAddr::new(options.advertise, options.server_port);
        let challenge = Challenge { address, nonce: inquiry.nonce };
        let identity = self.replica.consensus().identity();
        let is_enforced = self.is_enforced();
        if inquiry.needs_approval && !is_enforced && self.log.is_due("approval", rt::now()) {
            failures::notice!(
                warn,
                "this server is not admitted to the cluster: {}",
                remedy(address)
            );
        }
        // Offer no credentials if this process started with an empty log and has received entries
        // since. Any host can write to an empty log, so the credentials must not vouch for it.
        let has_unproven_log = identity.has_log && self.replica.consensus().has_new_log();
        let offers =
            if is_enforced || has_unproven_log { Vec::new() } else { challenge.offers(options) };
        Status {
            identity,
            is_guarded: self.is_guarded(),
            is_enforced,
            secret: self.secret().map(|secret| challenge.respond(secret.expose())),
            offers,
        }
    }

    fn holds(&self, value: &Secret<String>) -> bool {
        self.secret().is_some_and(|held| held.constant_time_eq(value))
    }

    async fn install(&self, changes: &mut Changes, secret: &ClusterSecret) -> Result<(), RpcError> {
        let starts_enforcing = secret.is_enforced && !self.is_enforced();
        if changes.is_unsaved || starts_enforcing || !self.holds(&secret.value) {
            // Set the flag first, so that it stays set if the call is cancelled and the file's
            // content is unknown.
            changes.is_unsaved = true;
            self.save(Some(secret.clone())).await.map_err(RpcError::Unavailable)?;
            changes.is_unsaved = false;
            self.replica.options().links.rpc.set_secret(&secret.value, secret.is_enforced);
        }
        if starts_enforcing {
            tracing::info!("server admission is enforced");
        }
        Ok(())
    }

    async fn save(&self, secret: Option<ClusterSecret>) -> Result<(), String> {
        let Some(store) = self.replica.options().links.secret_store.clone() else { return Ok(()) };
        rt::run_blocking(move || store.save(secret.as_ref())).await.map_err(|it| it.to_string())?
    }
}

pub(super) fn approval_command(address: SocketAddr) -> String {
    troubleshoot::commands::Command::ApproveServer { address: &address.to_string() }.to_string()
}

pub(super) fn remedy(address: SocketAddr) -> String {
    format!(
        "it has shown no server certificate, gossip key, initial management token or token with \
         operator:write; to give it all of the cluster's data, run `{}` at a member of the cluster",
        approval_command(address)
    )
}

fn generate() -> Secret<String> {
    Secret::new([(); SECRET_DIGITS / 16].map(|()| format!("{:016x}", rt::random())).concat())
}

#[test]
fn admission_keeps_its_released_format() {
    use crate::test_recordings::check_method;

    check_method::<Inquiry, Status>(CHALLENGE);
    check_method::<Grant, ()>(GRANT);
}
