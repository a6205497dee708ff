//! Completes the checks of routes that were too costly for the write that affected them. The leader
//! compiles their discovery chains outside the log, and commits only the verdicts.

use model::{
    ConfigEntry, Indexed, Tenancy,
    config_entry::{Entries, EntryKind, HttpRoute, TcpRoute},
    mesh::config_graph::{RouteChecker, RouteVerdict},
};

use super::{
    config_rows::{entry_key, entry_tenancy, update_status},
    config_validation::config_view,
    transaction::Transaction,
};
use crate::{Command, Reply, Store, keys::config_key};

/// Checks the pending routes, and returns the commands that store the verdicts. Unlike the check
/// during a write, this one has no budget and can take long.
pub fn check_pending_routes(store: &Store) -> Vec<Command> {
    let entries = config_view(store);
    let mut checker = RouteChecker::new(&entries);
    let command = |route: &ConfigEntry| Command::RouteVerdictPut {
        tenancy: entry_tenancy(route),
        kind: route.kind().into(),
        name: route.name().clone(),
        cas: route.indexes().1,
        verdict: checker.check(route),
    };
    pending_routes(&entries).map(command).collect()
}

pub fn has_pending_routes(store: &Store) -> bool {
    pending_routes(&config_view(store)).next().is_some()
}

fn pending_routes(entries: &impl Entries) -> impl Iterator<Item = &ConfigEntry> {
    let routes = [HttpRoute::KIND, TcpRoute::KIND].into_iter().flat_map(|it| entries.entries(it));
    routes.filter(|route| matches!(RouteVerdict::stored(route), Some(RouteVerdict::Pending { .. })))
}

pub(super) fn put_verdict(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    kind: &str,
    name: &str,
    cas: u64,
    verdict: &RouteVerdict,
) -> Reply {
    let key = config_key(tenancy, kind, name);
    if tx.store.config.get(&key).is_none_or(|route| route.indexes().1 != cas) {
        return Reply::Bool(false);
    }
    update_status(tx, &|route| {
        if entry_key(route) == key { Some(verdict.clone()) } else { RouteVerdict::stored(route) }
    });
    Reply::Bool(true)
}
