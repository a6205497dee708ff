//! Session creation, renewal and expiry. All run on the leader, which enforces the minimum TTL and
//! owns the timers.
//!
//! Sessions are replicated, but their TTL timers live only in the leader's memory, so a renewal
//! writes nothing to the log. The leader task follows the session table, and commits the expiry of
//! overdue sessions in batches. A new leader restarts every timer: an election can extend a
//! session, but never shorten it.

mod timers;

use std::sync::Arc;

use model::{
    Session, Str, Tenancy,
    acl::{Access::Write, Required, Resource, Right},
};
use raft::{Change, rt};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store, TableId};

use crate::{
    RpcError,
    replica::{Replica, uuid_of},
    tasks::{RETRY, Term},
};
use timers::SessionTimers;

/// Maximum number of sessions expired by one command, so that a mass expiry does not block other
/// writes.
const BATCH: usize = 64;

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
    pub(crate) fn requires(&self) -> Required {
        let Self(session) = self;
        Right::to(Resource::Session, Write, &session.tenancy(), &session.node)
    }
}

impl RenewSession {
    /// Requires `session:write` on the session's node, or nothing if the session does not exist.
    pub(crate) fn requires(&self, store: &Store) -> Required {
        store.session(&self.tenancy, &self.id).map_or(Required::Nothing, |session| {
            Right::to(Resource::Session, Write, &self.tenancy, &session.node)
        })
    }
}

/// Creates, renews and expires sessions.
#[derive(Debug)]
pub(crate) struct SessionManager {
    replica: Replica,
    timers: SessionTimers,
}

impl SessionManager {
    pub(crate) fn new(replica: Replica) -> Self {
        Self { timers: SessionTimers::default(), replica }
    }

    /// Creates a session and returns its ID.
    ///
    /// # Errors
    /// Fails if its node or one of its checks is missing or unhealthy, or its TTL is out of range.
    pub(crate) async fn create_session(
        &self,
        request: RequestId,
        CreateSession(wanted): CreateSession,
    ) -> Result<Str, RpcError> {
        let invalid = |text: String| RpcError::InvalidRequest(text);
        if wanted.node.is_empty() {
            return Err(invalid("Must provide Node".into()));
        }
        let shortest = self.replica.options().session_ttl_min;
        wanted.check_ttl(shortest).map_err(|error| invalid(error.to_string()))?;
        let id = uuid_of(request);
        let session = Session { id: id.clone(), ..wanted };
        let key = Store::session_key(&session.tenancy(), &id);
        self.replica.commit(request, Command::SessionCreate(session.clone())).await?;
        self.timers.renew(&key, &session, rt::now());
        Ok(id)
    }

    /// Renews a session; `None` if it does not exist or is being expired.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`].
    pub(crate) async fn renew_session(
        &self,
        RenewSession { tenancy, id }: RenewSession,
    ) -> Result<Option<Arc<Session>>, RpcError> {
        let began = rt::now();
        self.replica.ready_soon().await?;
        let key = Store::session_key(&tenancy, &id);
        let session = self.replica.store().session_at(&key).cloned();
        let now = rt::now();
        let renewed = session.filter(|session| self.timers.renew(&key, session, now));
        self.replica.metrics().measure("session.renew", now.saturating_duration_since(began));
        Ok(renewed)
    }

    /// Leader task: expires sessions whose TTL has elapsed.
    pub(crate) async fn expire_sessions(&self, term: &Term) {
        let mut changes = self.replica.consensus().subscribe_to(&[TableId::Sessions]);
        self.timers.restart(&self.replica.store(), rt::now());
        loop {
            let next = self.timers.next();
            tokio::select! {
                change = changes.next() => match change {
                    Some(Change::Batch(batch)) => {
                        self.timers.follow(&batch.store, &batch.touched, rt::now());
                    }
                    Some(Change::Rescan) => {
                        self.timers.rescan(&self.replica.store(), rt::now());
                    }
                    None => return,
                },
                () = rt::sleep_until(next.unwrap_or_else(rt::now)), if next.is_some() => {
                    self.end_overdue_sessions().await;
                }
                () = term.ended() => return,
            }
        }
    }

    async fn end_overdue_sessions(&self) {
        let over = self.timers.take_over(BATCH, rt::now());
        let store = self.replica.store();
        let sessions: Vec<(Tenancy, Str)> = over
            .iter()
            .filter_map(|key| store.session_at(key))
            .map(|session| (session.tenancy(), session.id.clone()))
            .collect();
        let (count, first) = (sessions.len(), sessions.first().map(|(_, id)| id.clone()));
        let ended = match first {
            Some(_) => self.replica.command(Command::SessionsExpire { sessions }).await.map(drop),
            None => Ok(()),
        };
        let again = match ended {
            Ok(()) => {
                if let Some(first) = first {
                    tracing::info!(count, %first, "sessions expired without renewal");
                }
                None
            }
            Err(error) => {
                tracing::warn!(%error, "failed to expire sessions; retrying");
                Some(rt::now() + RETRY)
            }
        };
        self.timers.ended(&over, again);
    }

    /// Returns the number of sessions with a running TTL timer.
    pub(crate) fn sessions_with_an_end(&self) -> usize {
        self.timers.count()
    }
}
