//! Alias check propagation. An alias is updated atomically with its target, so a critical service
//! never appears with a passing sidecar.

use checks::{Outcome, alias_outcome};
use model::agent::ScopedId;

use crate::registry::{ChangeTime, CheckEntry, Registry, alias_target};

impl Registry {
    /// Updates the alias checks that target `service`. An empty ID stands for the node. In that
    /// case all alias checks are updated, because the node's health affects every service.
    pub(crate) fn refresh_aliases(&mut self, service: &ScopedId, change_time: ChangeTime) {
        let total = self.alias_count;
        // Changes propagate along chains of aliases. A cycle might never converge, so cap the
        // number of steps at the worst case for an acyclic chain.
        let mut budget = total.saturating_mul(total.saturating_add(1));
        let mut changed = vec![service.clone()];
        while let Some(service) = changed.pop() {
            for alias in self.aliases_targeting(&service) {
                if budget == 0 {
                    return;
                }
                budget -= 1;
                changed.extend(self.update_alias(&alias, change_time));
            }
        }
    }

    /// Initializes a new alias from its target's health.
    pub(crate) fn initialize_alias(&mut self, id: &ScopedId, change_time: ChangeTime) {
        self.update_alias(id, change_time);
    }

    fn aliases_targeting(&self, service: &ScopedId) -> Vec<ScopedId> {
        if service.id.is_empty() {
            self.aliases.values().flatten().cloned().collect()
        } else {
            self.aliases.get(service).into_iter().flatten().cloned().collect()
        }
    }

    /// Updates an alias check. If the check's status or output changed, returns the service that
    /// the check belongs to.
    fn update_alias(&mut self, id: &ScopedId, change_time: ChangeTime) -> Option<ScopedId> {
        let outcome = self.alias_outcome(id, self.checks.get(id)?)?;
        self.set_status_without_aliases(id, outcome, change_time)
    }

    /// Computes an alias's outcome. Returns `None` if the check is not an alias.
    fn alias_outcome(&self, id: &ScopedId, entry: &CheckEntry) -> Option<Outcome> {
        let node = &entry.definition.as_deref()?.alias_node;
        let target = alias_target(entry)?;
        if !node.is_empty() && !self.node_name.matches_ascii(node) {
            return Some(Outcome::critical(format!(
                "cannot alias a service on another node ({node}); register the alias on that node"
            )));
        }
        let service_checks = self.by_service.get(&target).into_iter().flatten();
        let node_checks =
            self.by_service.get(&ScopedId::in_default_namespace("")).into_iter().flatten();
        let ids = service_checks.filter(|_| !target.id.is_empty()).chain(node_checks);
        let rows = ids.filter_map(|id| self.checks.get(id)).map(|entry| &*entry.row);
        let exists = self.services.contains_key(&target);
        Some(alias_outcome(id, &target, &self.node_name, exists, rows))
    }
}
