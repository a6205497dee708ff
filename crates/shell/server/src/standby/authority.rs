//! Asks the Consul servers that are still running before a standby gives up Consul's data.
//!
//! Without TLS or a gossip key, any host can pose as a coordinator or as the new cluster's leader.

use std::{fmt::Debug, sync::Arc};

use futures_util::future::BoxFuture;
use model::{Secret, member::MemberStatus};

use super::{Shared, Standby};
use crate::RpcError;

/// A client of the Consul servers in the gossip pool.
pub trait ConsulAuthority: Debug + Send + Sync {
    /// Checks that `token` has `acl:write` and `operator:write`.
    fn authorize<'a>(&'a self, token: &'a Secret<String>) -> BoxFuture<'a, Result<(), RpcError>>;

    fn has_leader(&self) -> BoxFuture<'_, bool>;
}

impl Standby {
    pub fn set_authority(&self, authority: Arc<dyn ConsulAuthority>) {
        self.0.facts.lock().authority = Some(authority);
    }
}

impl Shared {
    pub(super) async fn authorize_invitation(
        &self,
        token: &Secret<String>,
    ) -> Result<(), RpcError> {
        if let Some(consul) = self.running_consul()? {
            consul.authorize(token).await?;
        }
        self.require_no_consul_leader().await
    }

    pub(super) async fn require_no_consul_leader(&self) -> Result<(), RpcError> {
        match self.running_consul()? {
            Some(consul) if consul.has_leader().await => Err(RpcError::Conflict(
                "Consul still has a leader, so this server joins no other cluster; see `consul \
                 migrate status`"
                    .into(),
            )),
            _ => Ok(()),
        }
    }

    /// Returns `None` if no Consul server is alive, as during an offline import.
    fn running_consul(&self) -> Result<Option<Arc<dyn ConsulAuthority>>, RpcError> {
        let members = self.members();
        if !members.values().any(|it| it.is_consul_server() && it.status == MemberStatus::Alive) {
            return Ok(None);
        }
        let authority = self.facts.lock().authority.clone();
        authority.map(Some).ok_or_else(|| RpcError::Unavailable("the server is starting".into()))
    }
}
