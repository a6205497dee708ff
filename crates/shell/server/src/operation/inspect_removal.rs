//! Gathers what the leader knows about the access that a removed host keeps.

use std::{collections::BTreeSet, time::Duration};

use model::{
    CheckServiceNode, NodeName, Scope, ServiceKind, Str, Tenancy, Timestamp,
    acl::{Access::Write, DefaultPolicy, Permission, Required, Resource},
    agent_ca::server_key,
    join::{JoinTokenStatus, Removal},
    keyring::KeyringStatus,
    mesh::proxy_status::Enforcement,
    server_login::is_login_on,
    tenancy::DEFAULT,
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{
    Store,
    query::{
        InstancesOfKind, JoinTokenList, PartitionList, TokenFilter, TokenList, native_instances,
    },
};
use troubleshoot::removal::{Facts, RemovalReport, evaluate, has_certificates};

use crate::{RpcError, peers::PeeringManager, proxy_status::ProxyStatuses, replica::Replica};

const PROXY_KINDS: [ServiceKind; 5] = [
    ServiceKind::ConnectProxy,
    ServiceKind::MeshGateway,
    ServiceKind::TerminatingGateway,
    ServiceKind::IngressGateway,
    ServiceKind::ApiGateway,
];
/// Time that a server gets to confirm the entries that the leader has applied.
const REPLICATION_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A request for the gaps that remain of the last removal of a host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InspectRemoval {
    pub partition: Str,
    pub node: NodeName,
    /// Set by the leader if the caller's authority ends at the partition.
    #[serde(skip)]
    pub is_confined: bool,
}

impl InspectRemoval {
    /// Requires what a removal does, because the report is not filtered by ACLs: a proxy that it
    /// left out would be a hidden gap.
    pub(super) fn required_permissions(&self) -> Required {
        let tenancy = Tenancy::of_partition(&self.partition);
        let write = |resource| Permission::unnamed(resource, Write, &tenancy);
        Required::All(vec![write(Resource::Acl), write(Resource::Operator)])
    }

    /// Returns `None` if the name has no record.
    pub(super) async fn run(
        self,
        replica: &Replica,
        proxies: &ProxyStatuses,
        peerings: &PeeringManager,
    ) -> Result<Option<RemovalReport>, RpcError> {
        replica.wait_ready().await?;
        let store = replica.store();
        let Some(removal) = state::removals::latest(&store, &self.partition, &self.node) else {
            return Ok(None);
        };
        let (mut keyring, mut servers_behind) =
            tokio::join!(crate::keyring::status(replica, &removal.node), servers_behind(replica));
        if self.is_confined {
            conceal_other_partitions(replica, removal, &mut keyring);
            servers_behind = servers_behind.iter().map(|it| label(removal, DEFAULT, it)).collect();
        }
        let tokens = store.query(&JoinTokenList { partition: removal.partition.clone() });
        let active = tokens.into_iter().filter(|token| {
            token.status(replica.now()) == JoinTokenStatus::Active
                && removal.join_tokens().any(|id| *id == token.id)
        });
        let active_join_tokens = active.map(|token| token.id).collect();
        let mut facts = Facts { keyring, servers_behind, active_join_tokens, ..Facts::default() };
        facts.allows_by_default = replica.options().acl.default_policy == DefaultPolicy::Allow;
        facts.has_auto_config = replica.options().auto_config.is_some();
        if removal.server.is_some() {
            facts.logins = logins(&store, &removal.node, replica.now());
        }
        if has_certificates(removal) {
            for partition in store.query(&PartitionList) {
                let partition = &partition.name;
                facts.proxies.extend(proxies_of(replica, proxies, &store, partition, removal));
                for (peer, delivery) in peerings.removal_delivery(partition, removal.host) {
                    facts.peers.push((label(removal, partition, &peer).into(), delivery));
                }
            }
            facts.native_instances = native_instances(&store)
                .into_iter()
                .map(|(partition, name)| label(removal, &partition, &name))
                .collect();
        }
        // Another leader may have left this server's view behind while it waited.
        replica.wait_ready().await?;
        Ok(Some(evaluate(removal, &facts)))
    }
}

/// Lists the valid tokens from `cluster login` on `server`. A removal does not delete them, because
/// the operator may be using one to follow that removal.
fn logins(store: &Store, server: &str, now: Timestamp) -> Vec<(Str, Timestamp)> {
    let query = TokenList { tenancy: Tenancy::default(), filter: TokenFilter::default() };
    let tokens = store.query(&query);
    let valid = tokens.iter().filter(|it| is_login_on(it, server) && !it.is_expired(now));
    valid.filter_map(|it| Some((it.accessor_id.clone(), it.expiration_time?))).collect()
}

/// Returns the name under which something in `partition` is reported. Only the default partition's
/// operators learn the names in other partitions.
fn label(removal: &Removal, partition: &str, name: &str) -> Str {
    if *removal.partition == *partition {
        name.into()
    } else if &*removal.partition == DEFAULT {
        format!("{name} in the partition {partition}").into()
    } else {
        "one in another partition".into()
    }
}

fn conceal_other_partitions(replica: &Replica, removal: &Removal, keyring: &mut KeyringStatus) {
    let members = replica.options().links.gossip.members().borrow().clone();
    let KeyringStatus { pending, offline, exposed, locked_out, .. } = keyring;
    for names in [pending, offline, exposed, locked_out] {
        let conceal = |name: &Str| {
            label(removal, members.get(name).map_or(DEFAULT, |it| it.partition()), name)
        };
        let concealed: BTreeSet<Str> = names.iter().map(conceal).collect();
        *names = concealed.into_iter().collect();
    }
}

fn proxies_of(
    replica: &Replica,
    statuses: &ProxyStatuses,
    store: &Store,
    partition: &Str,
    removal: &Removal,
) -> Vec<(Str, Enforcement)> {
    let members = replica.options().links.gossip.members().borrow().clone();
    let describe = |proxy: CheckServiceNode| {
        let node = &proxy.node.node;
        let enforcement = match statuses.get(&proxy) {
            Some(reported) => reported.enforcement(removal.index),
            None if members.get(node.as_shared()).is_some_and(|it| !it.is_proconsul()) => {
                Enforcement::Unsupported
            }
            None => Enforcement::Unknown,
        };
        let name = format!("{node}/{}", proxy.service.effective_id());
        (label(removal, partition, &name), enforcement)
    };
    let query = |kind| store.query(&InstancesOfKind { scope: Scope::local(partition), kind });
    PROXY_KINDS.into_iter().flat_map(query).map(describe).collect()
}

/// Lists the servers that do not confirm the leader's log in time, and those that may return to the
/// Raft configuration.
async fn servers_behind(replica: &Replica) -> Vec<Str> {
    let consensus = replica.consensus();
    let index = consensus.applied_index();
    let deadline = rt::now() + REPLICATION_WAIT;
    let lagging = || {
        let servers = consensus.replication().into_iter().filter(|it| it.last_index < index);
        let servers = servers.filter(|it| it.server.node_id != replica.options().node_id);
        servers.map(|it| server_key(&it.server.name)).collect::<BTreeSet<Str>>()
    };
    while !lagging().is_empty() && rt::now() < deadline {
        rt::sleep(POLL_INTERVAL).await;
    }
    let mut behind = lagging();
    let members: BTreeSet<Str> =
        consensus.configuration().iter().map(|(server, _)| server_key(&server.name)).collect();
    if let Some(ca) = state::query::agent_ca(&replica.store()) {
        behind.extend(ca.servers.difference(&members).cloned());
    }
    behind.into_iter().collect()
}
