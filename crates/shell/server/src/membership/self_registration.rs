//! Maintains this server's catalog entries: its node, the `consul` service and the `serfHealth`
//! check. Consul clients expect these entries, and peering tokens take the server's address from
//! them. The entries are in the default partition. If the agent belongs to another partition, its
//! node and check are also registered in that partition.

use std::{collections::BTreeMap, time::Duration};

use model::{
    CheckStatus, HealthCheck, Node, NodeName, NodeService, PeerName, Scope, Str,
    catalog::{CONSUL_SERVICE_NAME, Deregistration, Registration, SERF_HEALTH},
    tenancy::DEFAULT,
};
use state::{Command, TableId, query};

use crate::{RpcError, replica::Replica, tasks::Term};

/// Interval between checks that the server is still registered.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

const SERF_HEALTH_NAME: &str = "Serf Health Status";
const ALIVE_OUTPUT: &str = "Agent alive and reachable";
const FAILED_OUTPUT: &str = "Agent not live or unreachable";

/// Keeps this server's node, service and health check in the catalog.
#[derive(Clone, Debug)]
pub(crate) struct SelfRegistration {
    replica: Replica,
}

impl SelfRegistration {
    pub(crate) const fn new(replica: Replica) -> Self {
        Self { replica }
    }

    pub(crate) async fn register_self(&self) -> Result<(), RpcError> {
        self.replica.command(Command::Register(self.local_registration())).await?;
        self.remove_former_names(Scope::default()).await
    }

    /// Deregisters nodes that have this server's ID under another name. A rename normally removes
    /// the old node, but not if it was applied before the cluster finished upgrading to this
    /// release.
    async fn remove_former_names(&self, scope: Scope) -> Result<(), RpcError> {
        let former =
            state::node_ids::other_nodes_with_id(&self.replica.store(), &scope, &self.local_node());
        for node in former {
            tracing::info!(node = %node.node, "deregistering a former name of this node");
            let deregistration = Deregistration {
                scope: scope.clone(),
                node: node.node.clone(),
                namespace: model::tenancy::default_name(),
                service_id: "".into(),
                check_id: "".into(),
            };
            self.replica.command(Command::Deregister(deregistration)).await?;
        }
        Ok(())
    }

    fn warn_of_duplicate_node_ids(&self) {
        for ((partition, id), names) in state::node_ids::duplicate_node_ids(&self.replica.store()) {
            let nodes = names.join(", ");
            tracing::warn!(%partition, %id, ?nodes, "several nodes share one ID, and registering that ID under another name deletes them all; deregister the stale nodes, or give each its own ID");
        }
    }

    /// Returns this server's catalog registration.
    pub(crate) fn local_registration(&self) -> Registration {
        Registration {
            scope: Scope::default(),
            node: self.local_node(),
            skip_node_update: false,
            service: Some(self.consul_service()),
            checks: vec![serf_health_check(&self.node_name(), true)],
        }
    }

    /// Re-registers the server if it is removed from the catalog. Otherwise peering tokens would
    /// have no address.
    pub(crate) async fn maintain_registration(&self, term: &Term) {
        self.warn_of_duplicate_node_ids();
        while term.sleep(CHECK_INTERVAL).await {
            if !self.is_registered()
                && let Err(error) = self.register_self().await
            {
                tracing::warn!(%error, "failed to re-register this server in the catalog; retrying");
            }
        }
    }

    pub(crate) fn is_registered(&self) -> bool {
        let (scope, node) = (Scope::default(), self.node_name());
        let namespace = model::tenancy::default_name();
        let rows = query::NodeServices {
            scope: scope.clone(),
            namespace: namespace.clone(),
            node: node.clone(),
        };
        let checks = query::NodeChecks { scope, namespace, node };
        let store = self.replica.store();
        let Some((_, services)) = store.query(&rows) else { return false };
        let checks = store.query(&checks);
        services.iter().any(|service| &*service.id == CONSUL_SERVICE_NAME)
            && checks.iter().any(|check| &*check.check_id == SERF_HEALTH)
    }

    /// Leader task: registers the node in the agent's non-default partition whenever that partition
    /// is created.
    pub(crate) async fn maintain_partition_node(&self, term: &Term) {
        let partition = &self.replica.options().partition;
        if **partition == *DEFAULT {
            return;
        }
        let mut changes = self.replica.consensus().watch_tables(&[TableId::Partitions]);
        loop {
            let mut has_failed = false;
            if self.replica.store().require_partition(partition).is_ok()
                && let Err(error) = self.register_node_in(partition).await
            {
                tracing::warn!(%error, %partition, "failed to register this node in its partition; retrying");
                has_failed = true;
            }
            if !term.next_change(&mut changes, has_failed).await {
                return;
            }
        }
    }

    async fn register_node_in(&self, partition: &Str) -> Result<(), RpcError> {
        self.replica
            .command(Command::Register(Registration {
                scope: Scope::local(partition),
                node: self.local_node(),
                skip_node_update: false,
                service: None,
                checks: vec![serf_health_check(&self.node_name(), true)],
            }))
            .await?;
        self.remove_former_names(Scope::local(partition)).await
    }

    /// Returns this server's catalog node.
    pub(crate) fn local_node(&self) -> Node {
        let options = self.replica.options();
        let mut meta = options.node_meta.clone();
        meta.insert("consul-network-segment".into(), "".into());
        meta.insert("consul-version".into(), options.version.into());
        Node {
            id: options.node_id.clone(),
            node: self.node_name(),
            address: options.advertise.to_string().into(),
            datacenter: options.datacenter.clone(),
            partition: model::tenancy::default_name(),
            peer_name: PeerName::local(),
            tagged_addresses: options.tagged_addresses.clone().into(),
            meta: meta.into(),
            locality: options.locality.clone(),
            create_index: 0,
            modify_index: 0,
        }
    }

    fn node_name(&self) -> NodeName {
        NodeName::from(&self.replica.options().node_name)
    }

    fn consul_service(&self) -> NodeService {
        let options = self.replica.options();
        let read_replica = if options.read_replica { "true" } else { "false" };
        let mut meta: BTreeMap<Str, Str> = [
            ("non_voter", read_replica),
            ("read_replica", read_replica),
            ("raft_version", "3"),
            ("serf_protocol_current", "2"),
            ("serf_protocol_min", "1"),
            ("serf_protocol_max", "5"),
            ("version", options.version),
        ]
        .into_iter()
        .map(|(key, value)| (key.into(), value.into()))
        .collect();
        for (key, port) in
            [("grpc_port", options.grpc_port), ("grpc_tls_port", options.grpc_tls_port)]
        {
            if let Some(port) = port {
                meta.insert(key.into(), port.to_string().into());
            }
        }
        NodeService {
            port: options.server_port,
            meta: meta.into(),
            ..NodeService::new(CONSUL_SERVICE_NAME.into(), CONSUL_SERVICE_NAME.into())
        }
    }
}

pub(crate) fn serf_health_check(node: &NodeName, is_alive: bool) -> HealthCheck {
    let (status, output) = if is_alive {
        (CheckStatus::Passing, ALIVE_OUTPUT)
    } else {
        (CheckStatus::Critical, FAILED_OUTPUT)
    };
    HealthCheck {
        name: SERF_HEALTH_NAME.into(),
        status: status.into(),
        output: output.into(),
        ..HealthCheck::new(node.clone(), SERF_HEALTH.into())
    }
}

/// Returns `true` if a leader wrote this `serfHealth` check, and not a client of the catalog API.
pub(crate) fn is_gossip_check(check: &HealthCheck) -> bool {
    &*check.name == SERF_HEALTH_NAME && [ALIVE_OUTPUT, FAILED_OUTPUT].contains(&&*check.output)
}
