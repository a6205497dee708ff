//! Computes the minimal set of commands that brings the catalog to the desired state. Performs no
//! I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    HealthCheck, Indexed, Node, NodeService, Scope,
    agent::ScopedId,
    catalog::{Deregistration, Registration, SERF_HEALTH, Tags},
    tenancy::{DEFAULT, default_name},
};
use state::Command;

use crate::{DesiredCheck, DesiredState};

/// Prefix of tagged addresses that the catalog manages.
const CATALOG_ADDRESS_PREFIX: &str = "consul-";
/// Maximum number of checks per command, to keep Raft log entries small.
const MAX_CHECKS_PER_COMMAND: usize = 64;

/// A node's current rows in the catalog.
#[derive(Clone, Debug, Default)]
pub struct CatalogRows {
    pub node: Option<Arc<Node>>,
    pub services: Vec<Arc<NodeService>>,
    /// The checks of the node and of its instances.
    pub checks: Vec<Arc<HealthCheck>>,
    /// `true` if ACLs may have hidden rows from the agent.
    pub is_partial: bool,
}

/// The changes needed to sync the catalog.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Node update, if needed. Must be applied first.
    pub node: Option<Command>,
    /// The remaining commands. They can be applied in any order after the node update.
    pub commands: Vec<Command>,
    /// Tags that were changed in the catalog on instances with `EnableTagOverride`.
    pub adopted_tags: Vec<(ScopedId, Tags)>,
}

/// Namespace and lowercased ID. IDs are unique per node and namespace, and the catalog compares
/// them case-insensitively.
type CatalogKey<'a> = (&'a str, String);

/// Compares `desired` with `rows`. Ignores server-managed data: the `consul` service, the
/// `serfHealth` check and `consul-` tagged addresses.
pub fn diff(desired: &DesiredState, rows: &CatalogRows) -> Plan {
    let desired = &dedup_ids(desired);
    Diff {
        desired,
        scope: Scope::local(&desired.node.partition),
        services: rows.services.iter().map(|row| (service_key(row), &**row)).collect(),
        checks: rows.checks.iter().map(|row| (check_key(row), &**row)).collect(),
        plan: Plan::default(),
    }
    .run(rows.node.as_deref())
}

/// Returns the commands that remove `node` from its previous `partition`. Returns no commands if
/// the node is absent, or if its name now belongs to a node with a different ID. The server's own
/// rows stay in the default partition.
pub fn leave_partition_commands(node: &Node, partition: &str, rows: &CatalogRows) -> Vec<Command> {
    if rows.node.as_ref().is_none_or(|stored| stored.id != node.id) {
        return Vec::new();
    }
    let node = Node { partition: partition.into(), ..node.clone() };
    if partition == DEFAULT {
        return diff(&DesiredState::node_only(Arc::new(node)), rows).commands;
    }
    vec![Command::Deregister(Deregistration {
        scope: Scope::local(partition),
        node: node.node,
        namespace: default_name(),
        service_id: "".into(),
        check_id: "".into(),
    })]
}

/// Removes services and checks whose ID differs only in case from an earlier one. The catalog
/// ignores case, so such rows would overwrite each other on every sync.
fn dedup_ids(desired: &DesiredState) -> DesiredState {
    let mut desired = desired.clone();
    let mut seen_ids = BTreeSet::new();
    desired.services.retain(|row| seen_ids.insert((row.namespace.clone(), row.id.to_lowercase())));
    seen_ids.clear();
    desired.checks.retain(|DesiredCheck { row, .. }| {
        seen_ids.insert((row.namespace.clone(), row.check_id.to_lowercase()))
    });
    desired
}

/// Returns the command that writes only the node row.
pub(crate) fn node_command(node: &Node) -> Command {
    Command::Register(Registration {
        scope: Scope::local(&node.partition),
        node: node.clone(),
        skip_node_update: false,
        service: None,
        checks: Vec::new(),
    })
}

fn service_key(row: &NodeService) -> CatalogKey<'_> {
    (&row.namespace, row.id.to_lowercase())
}

fn check_key(row: &HealthCheck) -> CatalogKey<'_> {
    (&row.namespace, row.check_id.to_lowercase())
}

fn owning_service_key(row: &HealthCheck) -> CatalogKey<'_> {
    (&row.namespace, row.service_id.to_lowercase())
}

struct Diff<'a> {
    desired: &'a DesiredState,
    scope: Scope,
    services: BTreeMap<CatalogKey<'a>, &'a NodeService>,
    checks: BTreeMap<CatalogKey<'a>, &'a HealthCheck>,
    plan: Plan,
}

impl<'a> Diff<'a> {
    fn run(mut self, node: Option<&Node>) -> Plan {
        if !node.is_some_and(|node| node.same_content(&self.desired.node)) {
            self.plan.node = Some(node_command(&self.desired.node));
        }
        let mut stale = self.stale_checks();
        for service in &self.desired.services {
            self.put_service(service, &mut stale);
        }
        let remaining: Vec<HealthCheck> = stale.into_values().flatten().collect();
        // Keep each command within one namespace. A namespace that is being deleted rejects writes,
        // and must not block the checks of other namespaces.
        for checks in remaining.chunk_by(|left, right| left.namespace == right.namespace) {
            for checks in checks.chunks(MAX_CHECKS_PER_COMMAND) {
                let registration = self.registration(None, checks.to_vec());
                self.plan.commands.push(Command::Register(registration));
            }
        }
        self.deregister_undesired();
        self.plan
    }

    fn registration(&self, service: Option<NodeService>, checks: Vec<HealthCheck>) -> Registration {
        Registration {
            scope: self.scope.clone(),
            node: Node::clone(&self.desired.node),
            skip_node_update: true,
            service,
            checks,
        }
    }

    /// Returns the checks that must be written, grouped by service.
    fn stale_checks(&mut self) -> BTreeMap<CatalogKey<'a>, Vec<HealthCheck>> {
        let tags = self.overridden_tags();
        let mut stale: BTreeMap<CatalogKey<'a>, Vec<HealthCheck>> = BTreeMap::new();
        for check in &self.desired.checks {
            let service = owning_service_key(&check.row);
            let mut row = HealthCheck::clone(&check.row);
            if let Some(tags) = tags.get(&service) {
                row.service_tags.clone_from(tags);
            }
            if !self.is_check_in_sync(check, &row) {
                stale.entry(service).or_default().push(row);
            }
        }
        stale
    }

    fn is_check_in_sync(&self, check: &DesiredCheck, row: &HealthCheck) -> bool {
        let Some(stored) = self.checks.get(&check_key(row)) else { return false };
        if check.output_deferred && stored.output != row.output {
            let row = HealthCheck { output: stored.output.clone(), ..row.clone() };
            return stored.same_content(&row);
        }
        stored.same_content(row)
    }

    /// Returns the catalog's tags for instances with `enable_tag_override`.
    fn overridden_tags(&mut self) -> BTreeMap<CatalogKey<'a>, Tags> {
        let mut tags = BTreeMap::new();
        let desired = self.desired;
        for service in
            desired.services.iter().filter(|service| desired.follows_catalog_tags(service))
        {
            let id = service_key(service);
            let Some(stored) = self.services.get(&id) else { continue };
            if stored.tags != service.tags {
                let id = ScopedId::from_service(service);
                self.plan.adopted_tags.push((id, stored.tags.clone()));
            }
            tags.insert(id, stored.tags.clone());
        }
        tags
    }

    /// Plans a registration of the instance if its catalog row differs. The instance's changed
    /// checks are moved from `stale` into the same command.
    fn put_service(
        &mut self,
        service: &'a NodeService,
        stale: &mut BTreeMap<CatalogKey<'a>, Vec<HealthCheck>>,
    ) {
        let stored = self.services.get(&service_key(service)).copied();
        let is_server = self.is_server_instance(service);
        if is_server && stored.is_none() {
            // Wait for the server to register the `consul` instance with the correct port. A later
            // sync adds the tags and checks.
            stale.remove(&service_key(service));
            return;
        }
        let service_row = match stored {
            None => service.clone(),
            Some(stored) if is_server => {
                NodeService { tags: service.tags.clone(), ..stored.clone() }
            }
            Some(stored) => {
                merge_catalog_fields(service, stored, self.desired.follows_catalog_tags(service))
            }
        };
        if stored.is_some_and(|stored| stored.same_content(&service_row)) {
            return;
        }
        let checks = stale.remove(&service_key(service)).unwrap_or_default();
        let registration = self.registration(Some(service_row), checks);
        self.plan.commands.push(Command::Register(registration));
    }

    /// Returns `true` for the server's own instance. A `consul` service definition may add only
    /// tags and checks, because peers and clients use the other fields to find the server.
    fn is_server_instance(&self, service: &NodeService) -> bool {
        *self.desired.node.partition == *DEFAULT
            && service_key(service) == (DEFAULT, model::catalog::CONSUL_SERVICE_NAME.to_owned())
    }

    /// Deregisters rows that are no longer desired. Deregistering an instance also removes its
    /// checks.
    fn deregister_undesired(&mut self) {
        let desired: BTreeSet<CatalogKey<'_>> =
            self.desired.services.iter().map(|row| service_key(row)).collect();
        let desired_checks: BTreeSet<CatalogKey<'_>> =
            self.desired.checks.iter().map(|check| check_key(&check.row)).collect();
        let is_removed = |id: &CatalogKey<'_>| {
            !desired.contains(id)
                && *id != (DEFAULT, model::catalog::CONSUL_SERVICE_NAME.to_owned())
        };
        for row in self.services.iter().filter(|(id, _)| is_removed(id)).map(|(_, row)| row) {
            self.plan.commands.push(self.deregistration(&row.namespace, &row.id, ""));
        }
        for (id, row) in &self.checks {
            let service = owning_service_key(row);
            let removed_with_service = self.services.contains_key(&service) && is_removed(&service);
            let is_serf_health = *row.check_id == *SERF_HEALTH && *row.namespace == *DEFAULT;
            if !desired_checks.contains(id) && !is_serf_health && !removed_with_service {
                self.plan.commands.push(self.deregistration(&row.namespace, "", &row.check_id));
            }
        }
    }

    fn deregistration(&self, namespace: &str, service: &str, check: &str) -> Command {
        Command::Deregister(Deregistration {
            scope: self.scope.clone(),
            node: self.desired.node.node.clone(),
            namespace: namespace.into(),
            service_id: service.into(),
            check_id: check.into(),
        })
    }
}

/// Merges externally managed fields from the catalog's row into the desired instance.
fn merge_catalog_fields(
    desired: &NodeService,
    stored: &NodeService,
    keeps_tags: bool,
) -> NodeService {
    let mut row = desired.clone();
    if keeps_tags {
        row.tags.clone_from(&stored.tags);
    }
    for (tag, address) in &stored.tagged_addresses {
        if tag.starts_with(CATALOG_ADDRESS_PREFIX) {
            row.tagged_addresses.insert(tag.clone(), address.clone());
        }
    }
    row
}

#[cfg(test)]
mod tests;
