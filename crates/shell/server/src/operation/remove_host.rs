//! Removes a host: takes a server out of Raft, and commits the removal.

use model::{
    NodeName, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
    join::{HostRemoval, NameOwner, Removal, RemovalChange, RemovalKind, RemovalOrder, Unrecorded},
    tenancy::DEFAULT,
};
use raft::ServerInfo;
use serde::{Deserialize, Serialize};
use state::{Command, REMOVALS_VERSION, RequestId, Store, removals};

use crate::{RpcError, error::invalid_request, membership::autopilot::Autopilot, replica::Replica};

/// A request to delete a host's ACL tokens and its node, and to deny its certificates.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RemoveHost {
    pub partition: Str,
    pub node: NodeName,
    /// Set if the host's agent still runs. Until the apply version has records of removals, its
    /// node is then kept, because the leader would register it again.
    pub is_running: bool,
    pub dry_run: bool,
    #[serde(default)]
    pub kind: RemovalKind,
    /// The node ID that gossip had for the host, if the sender has since pruned that member.
    #[serde(default)]
    pub node_id: Str,
    /// Set by the leader if the caller's authority ends at the partition.
    #[serde(skip)]
    pub is_confined: bool,
}

impl RemoveHost {
    pub(super) fn required_permissions(&self, store: &Store) -> Required {
        let tenancy = Tenancy::of_partition(&self.partition);
        let mut required = vec![
            Permission::unnamed(Resource::Acl, Write, &tenancy),
            Permission::unnamed(Resource::Operator, Write, &tenancy),
            Permission::named(Resource::Node, Write, &tenancy, self.node.as_shared()),
        ];
        let host = state::join::host(store, &self.partition, &self.node);
        for token in host.iter().flat_map(|host| &host.tokens) {
            required.push(Permission::unnamed(
                Resource::Acl,
                Write,
                &token.purpose.tenancy(&self.partition),
            ));
        }
        Required::All(required)
    }

    pub(super) async fn run(
        self,
        replica: &Replica,
        autopilot: &Autopilot,
        request: RequestId,
    ) -> Result<HostRemoval, RpcError> {
        replica.wait_ready().await?;
        let store = replica.store();
        let has_records = store.apply_version() >= REMOVALS_VERSION;
        let mut servers = self.raft_servers(replica);
        servers.retain(|_| has_records || !self.is_running);
        let order = self.order(replica, &servers);
        let Self { partition, node, .. } = &self;
        let mut removal = state::join::plan_removal(&store, partition, node);
        removal.has_ca_key |= !servers.is_empty() && state::query::agent_ca(&store).is_some();
        removal.found |= !servers.is_empty() || removal.has_ca_key;
        let enforces_node = replica.options().acl.enforces_host_node;
        removal.strays = state::hosts::strays(&store, partition, node, enforces_node);
        removal.raised = removals::latest(&store, partition, node)
            .is_some_and(|it| removals::raises(&order, it));
        let planned =
            removals::plan(&store, &order, replica.cluster_time().estimate).filter(|_| has_records);
        if order.is_confined {
            confine(&store, &order, planned.is_some(), &mut removal)?;
        }
        if removal.found && !has_records {
            removal.unrecorded = Some(Unrecorded::ApplyVersion);
        }
        if has_records && !removal.found && removals::latest(&store, partition, node).is_none() {
            removal.unrecorded = Some(Unrecorded::UnknownName);
        }
        if self.dry_run {
            let earlier = removals::latest(&store, partition, node);
            let now = replica.cluster_time().estimate;
            let earlier = earlier.map(|it| {
                if removal.raised {
                    Removal { is_confined: order.is_confined, ..it.raised_to(self.kind, now) }
                } else {
                    it.clone()
                }
            });
            removal.record = planned.or(earlier).map(Box::new);
            return Ok(removal);
        }
        // Release the store before waiting for changes of the Raft membership.
        let planned_at = store.index();
        drop(store);
        if servers.iter().any(|it| it.node_id == replica.options().node_id) {
            if self.is_running && replica.consensus().configuration().len() > 1 {
                // The request is retried at the next leader.
                replica.consensus().transfer_leadership(None).await?;
                return Err(RpcError::NoLeader);
            }
            return Err(invalid_request("the host is the leader; run `consul leave` there"));
        }
        // Remove a server from Raft here. Autopilot would keep it as a voter, because a member that
        // was pruned from gossip no longer appears as left.
        for server in &servers {
            // Record that the server has the CA's key. A CA that came from a snapshot may not list
            // it yet.
            crate::agent_ca::record_server(replica, &server.name).await?;
            autopilot.remove_server(server).await?;
        }
        let command = if has_records {
            Command::Removal(RemovalChange::Remove(order))
        } else {
            let is_running = self.is_running;
            Command::HostRemove { partition: partition.clone(), node: node.clone(), is_running }
        };
        replica.commit(request, command).await?;
        // Autopilot may have added a running server again before the record existed.
        for server in self.raft_servers(replica).iter().filter(|_| has_records) {
            autopilot.remove_server(server).await?;
        }
        // Read the record from the store, which may have had no capacity for it.
        let record = removals::latest(&replica.store(), partition, node).cloned();
        let record = record.filter(|it| planned.is_none() || it.index > planned_at);
        if planned.is_some() && record.is_none() {
            removal.unrecorded = Some(Unrecorded::TableFull);
        }
        removal.record = record.map(Box::new);
        if removal.found {
            tracing::info!(%node, tokens = removal.deleted_tokens.len(), "removed a host");
        }
        Ok(removal)
    }

    /// Returns the entries of the Raft configuration that have the host's name.
    fn raft_servers(&self, replica: &Replica) -> Vec<ServerInfo> {
        let servers = replica.consensus().replication().into_iter().map(|peer| peer.server);
        servers.filter(|it| &*self.partition == DEFAULT && self.node.matches(&it.name)).collect()
    }

    fn order(&self, replica: &Replica, servers: &[ServerInfo]) -> RemovalOrder {
        let members = replica.options().links.gossip.members().borrow().clone();
        let member = members
            .values()
            .find(|it| self.node.matches(&it.name) && *it.partition() == *self.partition);
        let node_ids = servers.iter().map(|server| &*server.node_id);
        let mut node_ids =
            node_ids.chain(member.and_then(|it| it.node_id())).chain([&*self.node_id]);
        // A member chooses its own tag, so ignore an ID that names another node, which would
        // otherwise count as removed.
        let store = replica.store();
        let node_id =
            node_ids.find(|id| removals::is_own_node_id(&store, &self.partition, &self.node, id));
        RemovalOrder {
            partition: self.partition.clone(),
            node: self.node.clone(),
            kind: self.kind,
            node_id: node_id.unwrap_or_default().into(),
            raft_ids: servers.iter().map(|server| server.raft_id).collect(),
            is_confined: self.is_confined && removals::can_confine(&store),
        }
    }
}

/// Rejects a confined order unless it names a current or former client host of its partition, and
/// limits `removal` to what the order does. The error is the same whatever else has the name.
fn confine(
    store: &Store,
    order: &RemovalOrder,
    is_current: bool,
    removal: &mut HostRemoval,
) -> Result<(), RpcError> {
    let RemovalOrder { partition, node, kind, .. } = order;
    if !is_current {
        let earlier = removals::latest(store, partition, node);
        let is_repeat = earlier.is_some_and(|it| removals::may_repeat(order, it))
            && state::join::host(store, partition, node).is_none();
        if !is_repeat {
            return Err(RpcError::PermissionDenied(format!(
                "Permission denied: no client host of this name has joined the partition \
                 {partition:?} with a join token; see `consul cluster hosts`, or use a token with \
                 operator:write in the default partition"
            )));
        }
        removal.found = false;
        removal.deleted_tokens.clear();
    } else if *kind != RemovalKind::Left && !removals::has_confined_capacity(store, partition) {
        // Keep the host, because no later removal could deny its certificates without its row.
        return Err(RpcError::PermissionDenied(format!(
            "Permission denied: the partition {partition:?} has reached its limit of denied hosts; \
             use a token with operator:write in the default partition"
        )));
    }
    // Any other holder of the name is in another partition.
    removal.name_held_by = removal.name_held_by.filter(|it| *it == NameOwner::NodeIdentity);
    Ok(())
}
