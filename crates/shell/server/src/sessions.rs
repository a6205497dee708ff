//! Session creation, renewal and expiry. All run on the leader, which enforces the minimum TTL and
//! owns the timers.
//!
//! Sessions are replicated, but their TTL timers live only in the leader's memory, so a renewal
//! writes nothing to the log. The leader task follows the session table, and commits the expiry of
//! overdue sessions in batches. A new leader restarts every timer: an election can extend a
//! session, but never shorten it. Timers outlast a short lapse of the lease, but no session expires
//! during one.

mod proposed;
mod timers;

use std::{sync::Arc, time::Duration};

use model::{
    Session, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
};
use raft::{Change, rt};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store, TableId, session_key};

use crate::{
    RpcError,
    replica::{Replica, uuid_from_request},
    tasks::{RETRY_INTERVAL, Term},
};
use proposed::ProposedExpiries;
use timers::SessionTimers;

/// Maximum number of sessions expired by one command, so that a mass expiry does not block other
/// writes.
const EXPIRY_BATCH_SIZE: usize = 64;

/// Time for the renewals that were held during a lapse of the lease to arrive.
const RENEWAL_GRACE: Duration = Duration::from_secs(1);

/// A request to create a session. Its ID and indexes are ignored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateSession(pub Session);

/// A request to reset a session's TTL.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RenewSession {
    pub tenancy: Tenancy,
    pub id: Str,
}

impl CreateSession {
    pub(crate) fn required_permissions(&self) -> Required {
        let Self(session) = self;
        Permission::named(Resource::Session, Write, &session.tenancy(), session.node.as_shared())
    }
}

impl RenewSession {
    /// Returns the required permission: `session:write` on the session's node. No permission is
    /// required if the session does not exist.
    pub(crate) fn required_permissions(&self, store: &Store) -> Required {
        store.session(&self.tenancy, &self.id).map_or(Required::Nothing, |session| {
            Permission::named(Resource::Session, Write, &self.tenancy, session.node.as_shared())
        })
    }
}

/// Creates, renews and expires sessions.
#[derive(Debug)]
pub(crate) struct SessionManager {
    replica: Replica,
    timers: SessionTimers,
    proposed: ProposedExpiries,
}

impl SessionManager {
    pub(crate) fn new(replica: Replica) -> Self {
        Self { timers: SessionTimers::default(), proposed: ProposedExpiries::default(), replica }
    }

    /// Creates a session and returns its ID.
    ///
    /// # Errors
    /// Fails if its node or one of its checks is missing or unhealthy, or its TTL is out of range.
    pub(crate) async fn create_session(
        &self,
        request: RequestId,
        CreateSession(params): CreateSession,
    ) -> Result<Str, RpcError> {
        let invalid = |text: String| RpcError::InvalidRequest(text);
        if params.node.is_empty() {
            return Err(invalid("Must provide Node".into()));
        }
        let min_ttl = self.replica.options().session_ttl_min;
        params.check_ttl(min_ttl).map_err(|error| invalid(error.to_string()))?;
        let id = uuid_from_request(request);
        let session = Session { id: id.clone(), ..params };
        let key = session_key(&session.tenancy(), &id);
        let command = Command::SessionCreate(session.clone());
        crate::write_cost::check(&self.replica, &command)?;
        self.replica.commit(request, command).await?;
        self.timers.renew(&key, &session, rt::now());
        Ok(id)
    }

    /// Renews a session and returns it. Returns `None` if the session does not exist or is being
    /// expired.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] if no leader becomes ready in time.
    pub(crate) async fn renew_session(
        &self,
        RenewSession { tenancy, id }: RenewSession,
    ) -> Result<Option<Arc<Session>>, RpcError> {
        let start = rt::now();
        self.replica.wait_ready().await?;
        // A renewal counts only at the server whose timers decide.
        if !self.replica.consensus().has_lease() {
            return Err(RpcError::NoLeader);
        }
        let key = session_key(&tenancy, &id);
        let session = self.replica.store().session_at(&key).cloned();
        let now = rt::now();
        let may_expire = self.proposed.raft_term_of(&key).is_some_and(|it| it == self.raft_term());
        let renewed = session.filter(|it| !may_expire && self.timers.renew(&key, it, now));
        self.replica.metrics().measure("session.renew", now.saturating_duration_since(start));
        Ok(renewed)
    }

    /// Leader task: expires sessions whose TTL has elapsed.
    pub(crate) async fn expire_sessions(&self, term: &Term) {
        // An expiry that is still waiting to be proposed must end with the term: by the time this
        // server leads again, the session may have been renewed at another leader.
        term.run(self.run_timers()).await;
    }

    /// Stops all timers, because this server no longer leads.
    pub(crate) fn stop_timers(&self) {
        if !rt::PlantedBug::OldLeaderExpiresSessions.is_planted() {
            self.timers.restart(&Store::default(), rt::now());
        }
    }

    /// Implements [`rt::PlantedBug::OldLeaderExpiresSessions`]: after a short wait, returns the
    /// commands that destroy the sessions that are overdue on a server that does not lead.
    pub(crate) async fn planted_expiries(&self) -> Vec<Command> {
        rt::sleep(Duration::from_millis(100)).await;
        if self.replica.is_leader() {
            return Vec::new();
        }
        let (expired, store) =
            (self.timers.take_expired(EXPIRY_BATCH_SIZE, rt::now()), self.replica.store());
        let sessions = expired.iter().filter_map(|key| store.session_at(key));
        sessions
            .map(|it| Command::SessionDestroy { tenancy: it.tenancy(), id: it.id.clone() })
            .collect()
    }

    async fn run_timers(&self) {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Sessions]);
        self.timers.restart(&self.replica.store(), rt::now());
        loop {
            let next = self.timers.next_deadline();
            tokio::select! {
                change = changes.next() => match change {
                    Some(Change::Batch(batch)) => {
                        self.timers.apply_changes(&batch.store, &batch.touched, rt::now());
                    }
                    Some(Change::Rescan) => {
                        self.timers.rescan(&self.replica.store(), rt::now());
                    }
                    None => return,
                },
                () = rt::sleep_until(next.unwrap_or_else(rt::now)), if next.is_some() => {
                    self.expire_overdue_sessions().await;
                }
            }
        }
    }

    async fn expire_overdue_sessions(&self) {
        if !self.replica.consensus().has_lease() {
            // If the lease does not return, the term ends and cancels this task.
            drop(self.replica.wait_ready().await);
            return rt::sleep(RENEWAL_GRACE).await;
        }
        let expired = self.timers.take_expired(EXPIRY_BATCH_SIZE, rt::now());
        let store = self.replica.store();
        let sessions: Vec<(Tenancy, Str)> = expired
            .iter()
            .filter_map(|key| store.session_at(key))
            .map(|session| (session.tenancy(), session.id.clone()))
            .collect();
        let (count, first) = (sessions.len(), sessions.first().map(|(_, id)| id.clone()));
        self.proposed.prune(&store);
        let newly_proposed = self.proposed.add(&expired, self.raft_term());
        let result = match first {
            Some(_) => self.replica.command(Command::SessionsExpire { sessions }).await.map(drop),
            None => Ok(()),
        };
        let retry_at = match result {
            Ok(()) => {
                if let Some(first) = first {
                    tracing::info!(count, %first, "sessions expired without renewal");
                }
                None
            }
            Err(error) => {
                if error.is_retry_safe() {
                    self.proposed.withdraw(&newly_proposed);
                }
                tracing::warn!(%error, "failed to expire sessions; retrying");
                Some(rt::now() + RETRY_INTERVAL)
            }
        };
        self.timers.finish_expiry(&expired, retry_at);
    }

    fn raft_term(&self) -> u64 {
        self.replica.consensus().stats().term
    }

    /// Returns the number of sessions with a running TTL timer.
    pub(crate) fn ttl_session_count(&self) -> usize {
        self.timers.count()
    }
}
