//! Plans a partial sync, which writes the changed rows without reading them from the catalog.
//!
//! A changed row is written whatever the catalog holds, so no cached copy of the catalog can
//! suppress a failure. A change whose commands depend on the catalog's rows gets no plan.

use std::{collections::BTreeSet, sync::Arc};

use model::{Node, agent::ScopedId};
use state::Command;

use crate::{
    CatalogRows, DesiredCheck, DesiredState, diff::diff, proxies::is_proxy, registry::Registry,
    reserved::has_server_id,
};

/// Returns `true` if central configuration has changed, or a changed instance is or was a proxy.
pub(crate) fn needs_central_config(state: &Registry) -> bool {
    state.is_central_outdated
        || state.changes.services.iter().any(|(id, before)| {
            let current = state.services.get(id).map(|entry| &entry.row);
            before.iter().chain(current).any(|row| is_proxy(row))
        })
}

/// Takes the recorded changes and returns their commands, or `None` if all rows must be compared.
pub(crate) fn take_commands(state: &mut Registry, node: &Arc<Node>) -> Option<Vec<Command>> {
    let mut changes = std::mem::take(&mut state.changes);
    if changes.needs_comparison {
        return None;
    }
    let mut desired = DesiredState::node_only(Arc::clone(node));
    let mut removed = CatalogRows::default();
    let mut checks: BTreeSet<ScopedId> = changes.checks.keys().cloned().collect();
    for (id, before) in changes.services {
        if state.service_ids.has_collision(&id) {
            return None;
        }
        let Some(entry) = state.services.get(&id) else {
            removed.services.extend(before);
            continue;
        };
        let has_catalog_tags =
            entry.row.enable_tag_override && !state.tag_overrides.is_pending(&id);
        if has_catalog_tags || has_server_id(&entry.row, &node.partition) {
            return None;
        }
        desired.services.push(state.catalog_row(entry));
        // Write the instance's checks too. If the catalog has lost the instance, writing it alone
        // would register it again without any checks.
        checks.extend(state.by_service.get(&id).into_iter().flatten().cloned());
    }
    for id in checks {
        if state.check_ids.has_collision(&id) {
            return None;
        }
        let Some(entry) = state.checks.get(&id) else {
            removed.checks.extend(changes.checks.remove(&id).flatten());
            continue;
        };
        if !state.is_publishable(entry) {
            return None;
        }
        desired.checks.push(DesiredCheck { row: Arc::clone(&entry.row), output_deferred: false });
    }
    let mut commands = diff(&desired, &removed).commands;
    for command in &mut commands {
        // Include the node, so that the leader rejects the command if the name has passed to
        // another node. Writing an unchanged node needs no `node:write`.
        if let Command::Register(registration) = command {
            registration.skip_node_update = false;
        }
    }
    Some(commands)
}

/// Returns `true` if the command writes only checks of instances. The leader rejects it if the
/// node has been removed or replaced, whereas other commands may succeed.
pub(crate) fn writes_only_service_checks(command: &Command) -> bool {
    let Command::Register(registration) = command else { return false };
    registration.service.is_none()
        && registration.checks.iter().all(|check| !check.service_id.is_empty())
}
