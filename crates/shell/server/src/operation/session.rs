//! Begin a session, and renew one. Both need the leader: it knows the shortest time to live, and
//! its clock says when a session ends.

use std::sync::Arc;

use model::{
    Session, Str, Tenancy,
    rights::{Access::Write, Required, Resource, Right},
};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store};

use super::acl::uuid_of;
use crate::{RpcError, Server, rt};

/// A request to begin a session. Its id and its indexes are ignored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateSession(pub Session);

/// A request to give a session its whole time to live again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RenewSession {
    /// Where it is.
    pub tenancy: Tenancy,
    /// Its id.
    pub id: Str,
}

impl CreateSession {
    pub(super) fn requires(&self) -> Required {
        let Self(session) = self;
        Right::to(Resource::Session, Write, &session.tenancy(), &session.node)
    }
}

impl RenewSession {
    /// Everybody may hear that there is no such session.
    pub(super) fn requires(&self, store: &Store) -> Required {
        store.session(&self.tenancy, &self.id).map_or(Required::Nothing, |session| {
            Right::to(Resource::Session, Write, &self.tenancy, &session.node)
        })
    }
}

impl Server {
    /// Begins a session; its id.
    ///
    /// # Errors
    /// When its node or one of its checks is not there or not well, or its time to live is out of
    /// bounds.
    pub(super) async fn create_session(
        &self,
        request: RequestId,
        CreateSession(wanted): CreateSession,
    ) -> Result<Str, RpcError> {
        let invalid = |text: String| RpcError::InvalidRequest(text);
        if wanted.node.is_empty() {
            return Err(invalid("Must provide Node".into()));
        }
        let shortest = self.options().session_ttl_min;
        wanted.check_ttl(shortest).map_err(|error| invalid(error.to_string()))?;
        let id = uuid_of(request);
        let session = Session { id: id.clone(), ..wanted };
        let key = Store::session_key(&session.tenancy(), &id);
        self.commit(request, Command::SessionCreate(session.clone())).await?;
        self.session_timers().renew(&key, &session, rt::now());
        Ok(id)
    }

    /// Renews a session; `None` if it is not there, or is just ending.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`].
    pub(super) async fn renew_session(
        &self,
        RenewSession { tenancy, id }: RenewSession,
    ) -> Result<Option<Arc<Session>>, RpcError> {
        let began = rt::now();
        self.ready_soon().await?;
        let key = Store::session_key(&tenancy, &id);
        let session = self.store().session_at(&key).cloned();
        let now = rt::now();
        let renewed = session.filter(|session| self.session_timers().renew(&key, session, now));
        self.metrics().measure("session.renew", now.saturating_duration_since(began));
        Ok(renewed)
    }
}
