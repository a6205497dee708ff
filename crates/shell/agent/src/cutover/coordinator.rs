//! The handle through which the HTTP API prepares and observes a cutover.

use std::{net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use migration::{State, Status};
use model::{
    Secret,
    member::{MemberStatus, tag},
    standby::{ServerPhase, ServerReport},
};
use parking_lot::Mutex;
use server::{ClusterLinks, ConsulAuthority, RpcError, Server, Standby};
use tokio::sync::Mutex as AsyncMutex;

use super::consul_servers::{Connections, ConsulServers, rpc_address};
use super::relay::ConsulRelay;

/// A server's part in the cutover. Clones share state.
#[derive(Clone, Debug)]
pub struct Coordinator {
    pub(super) standby: Standby,
    pub(super) consul: ConsulServers,
    relay: Arc<ConsulRelay>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    session: Mutex<Session>,
    /// The losses of the import that this server has committed.
    losses: Mutex<Vec<String>>,
    /// Held during a rehearsal, so that only one imported state is in memory at a time.
    rehearsal: AsyncMutex<()>,
    /// Held during a status request, so that one runs at a time. Status requests need no token, and
    /// concurrent ones could exceed Consul's limit on connections.
    probe: AsyncMutex<()>,
}

/// The state that the driver and the HTTP API share. It is never stored.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) token: Option<Secret<String>>,
    pub(super) source: Option<SocketAddr>,
    pub(super) problem: Option<String>,
}

impl Coordinator {
    pub(crate) fn new(server: &Server, links: &ClusterLinks) -> Self {
        let consul = ConsulServers {
            rpc: links.rpc.clone(),
            members: links.gossip.members(),
            acls_enabled: server.options().acl.enabled,
        };
        let standby = server.standby().clone();
        standby.set_authority(Arc::new(consul.clone()));
        let relay = Arc::new(ConsulRelay::new(consul.clone()));
        Self { standby, consul, relay, shared: Arc::default() }
    }

    pub const fn relay(&self) -> &Arc<ConsulRelay> {
        &self.relay
    }

    /// Returns `true` if this server has a state in which to look up tokens.
    pub fn is_serving(&self) -> bool {
        self.standby.is_serving()
    }

    /// Describes all servers of both programs. It needs no leader.
    pub fn status(&self) -> BoxFuture<'_, Status> {
        Box::pin(async move {
            let _permit = self.shared.probe.lock().await;
            let mut connections = Connections::new();
            let (mut reports, consul) =
                tokio::join!(self.standby.survey(), self.consul.probe(&mut connections));
            let members = Arc::clone(&self.consul.members.borrow());
            for report in reports.iter_mut().filter(|report| report.has_leader) {
                report.is_voter |=
                    members.get(&report.name).is_some_and(|it| it.tag(tag::READ_REPLICA).is_some());
            }
            let servers = members.values().filter_map(|it| {
                Some((rpc_address(it)?, &*it.name, it.status == MemberStatus::Left))
            });
            let node = &self.consul.rpc.hello().node_name;
            let mut status = Status::new(node, servers, &reports, &consul);
            for server in status.servers.iter_mut().filter(|it| it.state == State::Unreachable) {
                let member = members.values().find(|it| *it.name == *server.node);
                server.was_active = member.is_some_and(|it| it.is_proconsul() && !it.is_standby());
            }
            status
        })
    }

    /// Has Consul authorize `token`, rehearses the import, and keeps the token in memory. From then
    /// on, this server completes the cutover as soon as a majority of the servers are standbys.
    pub fn prepare(&self, token: Secret<String>) -> BoxFuture<'_, Result<(), RpcError>> {
        Box::pin(async move {
            let conflict = |cause: &str| {
                RpcError::Conflict(format!("{cause}; `consul migrate status` shows the next step"))
            };
            let _permit = self.shared.rehearsal.lock().await;
            if self.standby.phase() != ServerPhase::Standby {
                return Err(conflict("this server is not a standby"));
            }
            self.consul.authorize(&token).await?;
            let source = self.shared.session.lock().source;
            let source = source.ok_or_else(|| conflict("Consul's leader is not confirmed"))?;
            let local = [self.standby.report()];
            self.check_voters(source, &token, &local).await.map_err(RpcError::Conflict)?;
            let (index, imported) =
                self.copy(source, &token, None).await.map_err(RpcError::Conflict)?;
            if let Some(imported) = imported {
                if !imported.losses.is_empty() {
                    return Err(RpcError::Conflict(describe_losses(&imported)));
                }
                self.standby.check_space(&imported).await?;
            }
            tracing::info!(%source, index, "rehearsed the import; prepared for the cutover");
            self.update(|session| session.token = Some(token));
            Ok(())
        })
    }

    /// Checks that Consul has only voters, and that each of `standbys` has replaced one of them.
    pub(super) async fn check_voters(
        &self,
        source: SocketAddr,
        token: &Secret<String>,
        standbys: &[ServerReport],
    ) -> Result<(), String> {
        let node_ids = self.consul.voters(source, token).await?;
        for ServerReport { name, address, node_id, .. } in standbys {
            if node_ids.get(address).is_none_or(|id| **id != **node_id) {
                return Err(format!("{name} has another node ID than Consul's voter at {address}"));
            }
        }
        Ok(())
    }

    /// Takes a snapshot, and imports it in memory unless its index is `known`.
    pub(super) async fn copy(
        &self,
        source: SocketAddr,
        token: &Secret<String>,
        known: Option<u64>,
    ) -> Result<(u64, Option<server::Imported>), String> {
        let taken = self.consul.snapshot(source, token, known).await;
        let (index, archive) =
            taken.map_err(|error| format!("failed to take a snapshot at {source}: {error}"))?;
        let Some(archive) = archive else { return Ok((index, None)) };
        match self.standby.import(archive).await {
            // Other losses stop only the rehearsal. After the fence they are logged, because a
            // record that was written in between must not keep all writes stopped.
            Ok(imported) if imported.replaces_ca => Err(describe_losses(&imported)),
            Ok(imported) => Ok((index, Some(imported))),
            Err(error) => Err(format!("failed to import Consul's snapshot: {error}")),
        }
    }

    /// Forgets a token that has expired or was revoked, so that the status asks for another.
    pub(super) async fn recheck_token(&self) {
        if let Some(token) = self.token()
            && let Err(error @ (RpcError::PermissionDenied(_) | RpcError::TokenNotFound { .. })) =
                self.consul.authorize(&token).await
        {
            tracing::warn!(%error, "no longer prepared for the cutover; run `consul migrate run`");
            self.update(|session| drop(session.token.take_if(|held| *held == token)));
        }
    }

    /// Returns the losses of a committed cutover. They name stored data, so a caller needs a token.
    pub fn losses(&self) -> Vec<String> {
        self.shared.losses.lock().clone()
    }

    pub(super) fn set_losses(&self, losses: Vec<String>) {
        *self.shared.losses.lock() = losses;
    }

    pub(super) fn token(&self) -> Option<Secret<String>> {
        self.shared.session.lock().token.clone()
    }

    /// Changes the session, and publishes it in this server's report.
    pub(super) fn update(&self, change: impl FnOnce(&mut Session)) {
        let mut session = self.shared.session.lock();
        change(&mut session);
        self.standby.set_readiness(model::standby::Readiness {
            is_prepared: session.token.is_some(),
            source: session.source,
            problem: session.problem.clone(),
        });
    }
}

fn describe_losses(imported: &server::Imported) -> String {
    format!("the import would lose data: {}", imported.losses.join("; "))
}
