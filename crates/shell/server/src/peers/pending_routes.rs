//! Mesh gateway routes for the secret exchanges that are in progress, and for dials of a peer's
//! former addresses.
//!
//! Gateways learn routes from the store, and a dialer writes its peering only after the exchange.
//! It therefore stores a route first. The reconciler removes every stored route that no task on
//! this leader holds, which also covers cancelled requests and earlier leaders.

use std::{collections::BTreeSet, sync::Arc};

use model::{Str, peering::PeerRoute};
use parking_lot::Mutex;
use state::Command;
use uuid::Uuid;

use super::streams::StreamRegistry;
use crate::{RpcError, replica::Replica};

/// The IDs of the routes that are in use.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingRoutes(Arc<Mutex<BTreeSet<Str>>>);

/// Keeps a route in the store until it is dropped.
pub(super) struct PendingRoute {
    id: Str,
    all: PendingRoutes,
    streams: Arc<StreamRegistry>,
}

impl PendingRoutes {
    /// Returns `None` during a rolling upgrade, while some server cannot apply the command.
    pub(super) async fn add(
        &self,
        replica: &Replica,
        streams: &Arc<StreamRegistry>,
        route: PeerRoute,
    ) -> Result<Option<PendingRoute>, RpcError> {
        self.add_as(Uuid::new_v4().to_string().into(), replica, streams, route).await
    }

    /// Like [`Self::add`], but the route yields to that of a secret exchange with the same cluster,
    /// whose token may have new addresses. Of two routes, the one with the greater ID applies.
    pub(super) async fn add_fallback(
        &self,
        replica: &Replica,
        streams: &Arc<StreamRegistry>,
        route: PeerRoute,
    ) -> Result<Option<PendingRoute>, RpcError> {
        self.add_as(format!("-{}", Uuid::new_v4()).into(), replica, streams, route).await
    }

    async fn add_as(
        &self,
        id: Str,
        replica: &Replica,
        streams: &Arc<StreamRegistry>,
        route: PeerRoute,
    ) -> Result<Option<PendingRoute>, RpcError> {
        let command = Command::PeeringRoute { id: id.clone(), route: Some(route) };
        if command.since() > replica.store().apply_version() {
            tracing::warn!(
                "exchanging the peering secret directly: mesh gateways can forward it only once all servers are upgraded"
            );
            return Ok(None);
        }
        self.0.lock().insert(id.clone());
        let held = PendingRoute { id, all: self.clone(), streams: Arc::clone(streams) };
        replica.command(command).await?;
        Ok(Some(held))
    }

    /// Removes the stored routes that are not in use. Returns `true` on success.
    pub(super) async fn remove_unused(&self, replica: &Replica) -> bool {
        let mut unused = state::peering::pending_route_ids(&replica.store());
        unused.retain(|id| !self.0.lock().contains(id));
        for id in unused {
            if let Err(error) = replica.command(Command::PeeringRoute { id, route: None }).await {
                tracing::warn!(%error, "failed to remove the mesh gateway route of a secret exchange; retrying");
                return false;
            }
        }
        true
    }
}

impl Drop for PendingRoute {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
        self.streams.wake_reconciler();
    }
}
