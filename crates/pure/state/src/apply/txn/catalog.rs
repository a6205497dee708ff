//! Transaction operations on nodes, service instances and checks.

use std::sync::Arc;

use model::{
    HealthCheck, Indexed, Node, NodeService, Scope, TxnResult, catalog::Registration,
    txn::CatalogVerb,
};

use super::OperationResult;
use crate::{
    ApplyError, Store,
    apply::{
        catalog,
        transaction::{Transaction, cas_matches},
    },
    apply_version::NODE_RENAMES_VERSION,
    keys::{
        check_key, node_id_prefix, node_key, node_key_from_id_index, scope_prefix, service_key,
    },
};

pub(super) fn apply_node(
    tx: &mut Transaction<'_>,
    verb: CatalogVerb,
    node: &Node,
) -> OperationResult {
    let scope = Scope::local(&node.partition);
    let name = &node.node;
    let stored = match verb {
        CatalogVerb::Get => find_node(tx.store, &scope, node),
        _ => tx.store.nodes.get(&node_key(&scope, name)),
    };
    let stored = stored.cloned();
    let stale = |action: &str| format!("failed to {action} node {name:?}, index is stale");
    match verb {
        CatalogVerb::Get => {
            let found = stored.ok_or_else(|| format!("node {name:?} doesn't exist"))?;
            return Ok(vec![TxnResult::Node(found)]);
        }
        CatalogVerb::Cas if !cas_allows_write(node.modify_index, stored.as_deref()) => {
            return Err(stale("set"));
        }
        CatalogVerb::Set | CatalogVerb::Cas => set_node(tx, &scope, node)?,
        CatalogVerb::DeleteCas if !has_modify_index(node.modify_index, stored.as_deref()) => {
            return Err(stale("delete"));
        }
        CatalogVerb::Delete | CatalogVerb::DeleteCas => {
            catalog::remove_node(tx, &scope, name);
            return Ok(Vec::new());
        }
    }
    let written = tx.store.nodes.get(&node_key(&scope, name));
    Ok(written.cloned().map(TxnResult::Node).into_iter().collect())
}

fn set_node(tx: &mut Transaction<'_>, scope: &Scope, node: &Node) -> Result<(), String> {
    let mut registration = Registration {
        scope: scope.clone(),
        node: node.clone(),
        // In a transaction, a node need not have an address.
        skip_node_update: true,
        service: None,
        checks: Vec::new(),
    };
    registration.normalize().map_err(|error| error.to_string())?;
    let rejected = |error: ApplyError| error.to_string();
    tx.store.require_partition(&scope.partition).map_err(rejected)?;
    catalog::ensure_node_name_available(tx.store, scope, &registration.node).map_err(rejected)?;
    catalog::put_or_rename_node(tx, scope, registration.node);
    Ok(())
}

pub(super) fn apply_service(
    tx: &mut Transaction<'_>,
    verb: CatalogVerb,
    node: &str,
    service: &NodeService,
) -> OperationResult {
    let scope = Scope::local(&service.partition);
    let id = service.effective_id();
    let key = service_key(&scope, node, &service.namespace, id);
    let stored = tx.store.services.get(&key).cloned();
    let stale = |action: &str| {
        format!("failed to {action} service {id:?} on node {node:?}, index is stale")
    };
    match verb {
        CatalogVerb::Get => {
            let missing = || format!("service {id:?} on node {node:?} doesn't exist");
            return Ok(vec![TxnResult::Service(stored.ok_or_else(missing)?)]);
        }
        CatalogVerb::Cas if !cas_allows_write(service.modify_index, stored.as_deref()) => {
            return Err(stale("set"));
        }
        CatalogVerb::Set | CatalogVerb::Cas => {
            register_on_node(tx, &scope, node, Some(service.clone()), Vec::new())?;
        }
        CatalogVerb::DeleteCas if !has_modify_index(service.modify_index, stored.as_deref()) => {
            return Err(stale("delete"));
        }
        CatalogVerb::Delete | CatalogVerb::DeleteCas => {
            catalog::remove_service(tx, &scope, node, &service.namespace, id);
            return Ok(Vec::new());
        }
    }
    let written = tx.store.services.get(&key);
    Ok(written.cloned().map(TxnResult::Service).into_iter().collect())
}

pub(super) fn apply_check(
    tx: &mut Transaction<'_>,
    verb: CatalogVerb,
    check: &HealthCheck,
) -> OperationResult {
    let scope = Scope::local(&check.partition);
    let node = &check.node;
    let id = check.effective_id();
    let key = check_key(&scope, node, &check.namespace, id);
    let stored = tx.store.checks.get(&key).cloned();
    let stale =
        |action: &str| format!("failed to {action} check {id:?} on node {node:?}, index is stale");
    match verb {
        CatalogVerb::Get => {
            let missing = || format!("check {id:?} on node {node:?} doesn't exist");
            return Ok(vec![TxnResult::Check(stored.ok_or_else(missing)?)]);
        }
        CatalogVerb::Cas if !cas_allows_write(check.modify_index, stored.as_deref()) => {
            return Err(stale("set"));
        }
        CatalogVerb::Set | CatalogVerb::Cas => {
            register_on_node(tx, &scope, node, None, vec![check.clone()])?;
        }
        CatalogVerb::DeleteCas if !has_modify_index(check.modify_index, stored.as_deref()) => {
            return Err(stale("delete"));
        }
        CatalogVerb::Delete | CatalogVerb::DeleteCas => {
            catalog::remove_check(tx, &scope, node, &key);
            return Ok(Vec::new());
        }
    }
    let written = tx.store.checks.get(&key);
    Ok(written.cloned().map(TxnResult::Check).into_iter().collect())
}

/// Registers a service or checks on an existing node.
fn register_on_node(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    service: Option<NodeService>,
    checks: Vec<HealthCheck>,
) -> Result<(), String> {
    let stored = tx.store.nodes.get(&node_key(scope, node));
    let node = stored.ok_or_else(|| ApplyError::MissingNode.to_string())?;
    let registration = Registration {
        scope: scope.clone(),
        node: Node::clone(node),
        skip_node_update: true,
        service,
        checks,
    };
    catalog::register(tx, registration).map(drop).map_err(|error| error.to_string())
}

/// Returns `true` if a check-and-set write may proceed: `index` equals the stored row's
/// `ModifyIndex`, or `index` is 0 and the row does not exist.
fn cas_allows_write<R: Indexed>(index: u64, stored: Option<&R>) -> bool {
    cas_matches(Some(index), stored.map(|row| row.indexes().1))
}

/// Returns `true` if the row exists with this modify index.
fn has_modify_index<R: Indexed>(index: u64, stored: Option<&R>) -> bool {
    stored.is_some_and(|row| row.indexes().1 == index)
}

/// Finds a node by the ID of `target`, or by its name if it has no ID.
pub(crate) fn find_node<'s>(
    store: &'s Store,
    scope: &Scope,
    target: &Node,
) -> Option<&'s Arc<Node>> {
    let by_name = store.nodes.get(&node_key(scope, &target.node));
    if store.apply_version < NODE_RENAMES_VERSION && !target.id.is_empty() {
        // Before `NODE_RENAMES_VERSION`, node IDs were compared case-sensitively. Log entries from
        // that time must replay with the same result.
        let all = scope_prefix(scope);
        let rows = store.nodes.range(&all).map(|(_, row)| &row.value);
        return by_name.into_iter().chain(rows).find(|node| node.id == target.id);
    }
    let has_id = |node: &Arc<Node>| node.id.eq_ignore_ascii_case(&target.id);
    if target.id.is_empty() || by_name.is_some_and(has_id) {
        return by_name;
    }
    let (first, _) = store.nodes_by_id.range(&node_id_prefix(scope, &target.id)).next()?;
    store.nodes.get(&node_key_from_id_index(first)?).filter(|node| has_id(node))
}
