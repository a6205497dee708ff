//! The shortest list of commands that makes the catalog hold what this agent wants. A pure
//! function.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    HealthCheck, Indexed, Node, NodeService, Scope, Str,
    agent::RowId,
    catalog::{Deregistration, Registration, SERF_HEALTH},
    tenancy::{DEFAULT, default_name},
};
use state::Command;

use super::{Wanted, WantedCheck};

/// Prefix of the tagged addresses that the catalog adds by itself.
const OWNED_BY_CATALOG: &str = "consul-";
/// Number of checks in one command, so that no entry of the log becomes large.
const CHECKS_PER_COMMAND: usize = 64;

/// What the catalog holds of one node.
#[derive(Clone, Debug, Default)]
pub struct CatalogRows {
    /// The node, if it is known.
    pub node: Option<Arc<Node>>,
    /// Its instances.
    pub services: Vec<Arc<NodeService>>,
    /// The checks of the node and of its instances.
    pub checks: Vec<Arc<HealthCheck>>,
}

/// The changes that are to be made.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Writes the node's own row, if that is needed. It must come before everything else.
    pub node: Option<Command>,
    /// The other commands, in any order.
    pub commands: Vec<Command>,
    /// Tags that others set in the catalog on instances that allow it.
    pub adopted_tags: Vec<(RowId, Vec<Str>)>,
}

/// The namespace and the id in lower case. Ids are unique within a namespace of a node, and the
/// catalog ignores their case.
type Id<'a> = (&'a str, String);

/// Compares `wanted` with `rows`. What the servers maintain (the service `consul`, the check
/// `serfHealth`, tagged addresses that begin with `consul-`) is left alone.
pub fn diff(wanted: &Wanted, rows: &CatalogRows) -> Plan {
    let wanted = &distinct(wanted);
    Diff {
        wanted,
        scope: Scope::local(&wanted.node.partition),
        services: rows.services.iter().map(|row| (service_id(row), &**row)).collect(),
        checks: rows.checks.iter().map(|row| (check_id(row), &**row)).collect(),
        plan: Plan::default(),
    }
    .run(rows.node.as_deref())
}

/// The commands that remove `node` from `partition`, where it was before. None if the rows under
/// its name belong to another node. In the default partition the server's own rows stay.
pub fn departure(node: &Node, partition: &str, rows: &CatalogRows) -> Vec<Command> {
    if rows.node.as_ref().is_none_or(|stored| stored.id != node.id) {
        return Vec::new();
    }
    let node = Node { partition: partition.into(), ..node.clone() };
    if partition == DEFAULT {
        return diff(&Wanted::only(Arc::new(node)), rows).commands;
    }
    vec![Command::Deregister(Deregistration {
        scope: Scope::local(partition),
        node: node.node,
        namespace: default_name(),
        service_id: "".into(),
        check_id: "".into(),
    })]
}

/// The catalog ignores case, so ids that differ only in case collide. Always the first is kept;
/// otherwise they would overwrite each other at every sync.
fn distinct(wanted: &Wanted) -> Wanted {
    let mut wanted = wanted.clone();
    let mut seen = BTreeSet::new();
    wanted.services.retain(|row| seen.insert((row.namespace.clone(), row.id.to_lowercase())));
    seen.clear();
    wanted.checks.retain(|WantedCheck { row, .. }| {
        seen.insert((row.namespace.clone(), row.check_id.to_lowercase()))
    });
    wanted
}

/// The command that writes the node's own row and nothing else.
pub(super) fn node_command(node: &Node) -> Command {
    Command::Register(Registration {
        scope: Scope::local(&node.partition),
        node: node.clone(),
        skip_node_update: false,
        service: None,
        checks: Vec::new(),
    })
}

fn service_id(row: &NodeService) -> Id<'_> {
    (&row.namespace, row.id.to_lowercase())
}

fn check_id(row: &HealthCheck) -> Id<'_> {
    (&row.namespace, row.check_id.to_lowercase())
}

fn service_id_of(row: &HealthCheck) -> Id<'_> {
    (&row.namespace, row.service_id.to_lowercase())
}

struct Diff<'a> {
    wanted: &'a Wanted,
    scope: Scope,
    services: BTreeMap<Id<'a>, &'a NodeService>,
    checks: BTreeMap<Id<'a>, &'a HealthCheck>,
    plan: Plan,
}

impl<'a> Diff<'a> {
    fn run(mut self, node: Option<&Node>) -> Plan {
        if !node.is_some_and(|node| node.same_content(&self.wanted.node)) {
            self.plan.node = Some(node_command(&self.wanted.node));
        }
        let mut stale = self.stale_checks();
        for service in &self.wanted.services {
            self.put_service(service, &mut stale);
        }
        let left: Vec<HealthCheck> = stale.into_values().flatten().collect();
        // One command holds checks of one namespace only: a namespace that is being deleted refuses
        // writes, and must not hold up the others.
        for checks in left.chunk_by(|one, two| one.namespace == two.namespace) {
            for checks in checks.chunks(CHECKS_PER_COMMAND) {
                let registration = self.registration(None, checks.to_vec());
                self.plan.commands.push(Command::Register(registration));
            }
        }
        self.remove();
        self.plan
    }

    fn registration(&self, service: Option<NodeService>, checks: Vec<HealthCheck>) -> Registration {
        Registration {
            scope: self.scope.clone(),
            node: Node::clone(&self.wanted.node),
            skip_node_update: true,
            service,
            checks,
        }
    }

    /// Checks that must be written, grouped by their service.
    fn stale_checks(&mut self) -> BTreeMap<Id<'a>, Vec<HealthCheck>> {
        let tags = self.overridden_tags();
        let mut stale: BTreeMap<Id<'a>, Vec<HealthCheck>> = BTreeMap::new();
        for check in &self.wanted.checks {
            let service = service_id_of(&check.row);
            let mut row = HealthCheck::clone(&check.row);
            if let Some(tags) = tags.get(&service) {
                row.service_tags.clone_from(tags);
            }
            if !self.catalog_has(check, &row) {
                stale.entry(service).or_default().push(row);
            }
        }
        stale
    }

    fn catalog_has(&self, check: &WantedCheck, row: &HealthCheck) -> bool {
        let Some(stored) = self.checks.get(&check_id(row)) else { return false };
        if check.output_deferred && stored.output != row.output {
            let row = HealthCheck { output: stored.output.clone(), ..row.clone() };
            return stored.same_content(&row);
        }
        stored.same_content(row)
    }

    /// Tags as the catalog has them, for instances with `enable_tag_override`.
    fn overridden_tags(&mut self) -> BTreeMap<Id<'a>, Vec<Str>> {
        let mut tags = BTreeMap::new();
        let wanted = self.wanted;
        for service in wanted.services.iter().filter(|service| wanted.follows_catalog_tags(service))
        {
            let id = service_id(service);
            let Some(stored) = self.services.get(&id) else { continue };
            if stored.tags != service.tags {
                let id = RowId::of_service(service);
                self.plan.adopted_tags.push((id, stored.tags.clone()));
            }
            tags.insert(id, stored.tags.clone());
        }
        tags
    }

    /// Writes an instance if the catalog's row differs, together with its changed checks.
    fn put_service(
        &mut self,
        service: &'a NodeService,
        stale: &mut BTreeMap<Id<'a>, Vec<HealthCheck>>,
    ) {
        let stored = self.services.get(&service_id(service)).copied();
        let is_server = self.is_server(service);
        if is_server && stored.is_none() {
            // The server brings its own record, with its port; a later sync adds to it.
            stale.remove(&service_id(service));
            return;
        }
        let service_row = match stored {
            None => service.clone(),
            Some(stored) if is_server => {
                NodeService { tags: service.tags.clone(), ..stored.clone() }
            }
            Some(stored) => merged(service, stored, self.wanted.follows_catalog_tags(service)),
        };
        if stored.is_some_and(|stored| stored.same_content(&service_row)) {
            return;
        }
        let checks = stale.remove(&service_id(service)).unwrap_or_default();
        let registration = self.registration(Some(service_row), checks);
        self.plan.commands.push(Command::Register(registration));
    }

    /// Whether this is the server's own record. Whoever defines the service `consul` in a file adds
    /// tags and checks to it; other clusters and clients find the server by the rest.
    fn is_server(&self, service: &NodeService) -> bool {
        *self.wanted.node.partition == *DEFAULT
            && service_id(service) == (DEFAULT, model::catalog::CONSUL.to_owned())
    }

    /// Removes rows that are not wanted. Removing an instance also removes its checks.
    fn remove(&mut self) {
        let wanted: BTreeSet<Id<'_>> =
            self.wanted.services.iter().map(|row| service_id(row)).collect();
        let wanted_checks: BTreeSet<Id<'_>> =
            self.wanted.checks.iter().map(|check| check_id(&check.row)).collect();
        let goes = |id: &Id<'_>| {
            !wanted.contains(id) && *id != (DEFAULT, model::catalog::CONSUL.to_owned())
        };
        for row in self.services.iter().filter(|(id, _)| goes(id)).map(|(_, row)| row) {
            self.plan.commands.push(self.deregistration(&row.namespace, &row.id, ""));
        }
        for (id, row) in &self.checks {
            let service = service_id_of(row);
            let goes_along = self.services.contains_key(&service) && goes(&service);
            let is_servers = *row.check_id == *SERF_HEALTH && *row.namespace == *DEFAULT;
            if !wanted_checks.contains(id) && !is_servers && !goes_along {
                self.plan.commands.push(self.deregistration(&row.namespace, "", &row.check_id));
            }
        }
    }

    fn deregistration(&self, namespace: &str, service: &str, check: &str) -> Command {
        Command::Deregister(Deregistration {
            scope: self.scope.clone(),
            node: self.wanted.node.node.clone(),
            namespace: namespace.into(),
            service_id: service.into(),
            check_id: check.into(),
        })
    }
}

/// The wanted instance, with the fields that others may set taken from the catalog.
fn merged(wanted: &NodeService, stored: &NodeService, keeps_tags: bool) -> NodeService {
    let mut row = wanted.clone();
    if keeps_tags {
        row.tags.clone_from(&stored.tags);
    }
    for (tag, address) in &stored.tagged_addresses {
        if tag.starts_with(OWNED_BY_CATALOG) {
            row.tagged_addresses.insert(tag.clone(), address.clone());
        }
    }
    row
}

#[cfg(test)]
mod tests;
