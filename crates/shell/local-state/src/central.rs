//! Merges central config entries into this node's proxies. The catalog and the agent API show the
//! merged result; the files keep the original registration.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use model::{
    NodeService, ServiceKind, Str,
    agent::AgentService,
    config_entry::Entries,
    mesh::{caller_header, central_config::merge_central_config},
};
use tokio::time::sleep;

use crate::{
    Catalog, Local,
    proxies::is_proxy,
    registry::{Registry, ServiceEntry},
};

/// Delay before retrying a failed read of the config entries.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Registry {
    /// Returns the partitions of local proxies and their upstreams, whose config entries apply.
    fn proxy_partitions(&self) -> BTreeSet<Str> {
        let proxies =
            self.services_with_kind().map(|(_, entry)| &*entry.row).filter(|row| is_proxy(row));
        let partitions = proxies.flat_map(|row| {
            let upstream_partitions =
                row.proxy.upstreams.iter().map(|upstream| &upstream.destination_partition);
            upstream_partitions.filter(|partition| !partition.is_empty()).chain([&row.partition])
        });
        partitions.cloned().collect()
    }

    /// Returns the instance with central config merged in.
    pub(crate) fn effective_service(&self, entry: &ServiceEntry) -> Arc<NodeService> {
        let merged =
            self.central.as_ref().and_then(|entries| merge_central_config(entries, &entry.row));
        merged.map_or_else(|| Arc::clone(&entry.row), Arc::new)
    }

    /// Returns a sidecar with the `caller_header` of `proxy-defaults`. A server of 0.6.0 ignores
    /// that key, and the agent notices this only for the settings in its query for the plan.
    pub(crate) fn with_central_caller_header(&self, row: &Arc<NodeService>) -> Arc<NodeService> {
        let mut row = Arc::clone(row);
        if row.kind == ServiceKind::ConnectProxy
            && (row.proxy.local_service_port != 0
                || !row.proxy.local_service_socket_path.is_empty())
            && self.has_central_caller_header(&row.partition)
            && let Some(entries) = &self.central
            && let Some(mut merged) = merge_central_config(entries, &row)
            && let Some(value) = merged.proxy.config.remove(caller_header::KEY)
        {
            Arc::make_mut(&mut row).proxy.config.insert(caller_header::KEY.to_owned(), value);
        }
        row
    }

    fn has_central_caller_header(&self, partition: &str) -> bool {
        let global = self.central.as_ref().and_then(|entries| entries.proxy_defaults(partition));
        global
            .and_then(|it| it.config.as_ref())
            .is_some_and(|it| it.contains_key(caller_header::KEY))
    }

    /// Returns the instance in the format of `/v1/agent/services`.
    pub(crate) fn to_agent_service(&self, entry: &ServiceEntry, datacenter: &Str) -> AgentService {
        AgentService::new(&self.effective_service(entry), datacenter)
    }
}

/// Refreshes the central config, then runs `work` on a registry that has the entries of all its
/// proxies.
pub(crate) async fn with_central_config<T>(
    local: &Local,
    catalog: &impl Catalog,
    work: impl Fn(&mut Registry) -> T,
) -> Result<T, String> {
    let shared = &local.shared;
    loop {
        let partitions = partitions(local);
        shared.with_registry(|state| state.is_central_outdated = false);
        let entries = if partitions.is_empty() {
            None
        } else {
            Some(catalog.central_entries(&partitions, 0).await?.1)
        };
        let result = shared.with_registry(|state| {
            // Another proxy may have been registered during the read.
            let is_complete =
                !shared.settings.central_config || state.proxy_partitions().is_subset(&partitions);
            is_complete.then(|| {
                if state.central != entries {
                    let has_header = |state: &Registry| {
                        partitions.iter().any(|it| state.has_central_caller_header(it))
                    };
                    let had_header = has_header(state);
                    state.central = entries;
                    if had_header || has_header(state) {
                        state.proxy_watchers.clear();
                    }
                    state.bump_version();
                    state.update_exposed_checks(&shared.settings);
                }
                work(state)
            })
        });
        if let Some(result) = result {
            return Ok(result);
        }
    }
}

/// Triggers a sync whenever the relevant config entries change. Never returns.
pub(crate) async fn watch_central_config(local: &Local, catalog: &impl Catalog) {
    let mut changes = local.subscribe_to_registrations();
    let mut watched = BTreeSet::new();
    let mut last_index = 0;
    loop {
        changes.mark_unchanged();
        let partitions = partitions(local);
        if partitions != watched {
            (watched, last_index) = (partitions, 0);
        }
        let update = async {
            if watched.is_empty() {
                std::future::pending().await
            } else {
                catalog.central_entries(&watched, last_index).await
            }
        };
        tokio::select! {
            update = update => match update {
                Ok((index, _)) if index > last_index => {
                    last_index = index;
                    local.shared.with_registry(|state| {
                        state.is_central_outdated = true;
                        state.bump_version();
                    });
                }
                Ok(_) => {}
                Err(_) => sleep(RETRY_DELAY).await,
            },
            _ = changes.changed() => {}
        }
    }
}

fn partitions(local: &Local) -> BTreeSet<Str> {
    if local.shared.settings.central_config {
        local.shared.with_registry(|state| state.proxy_partitions())
    } else {
        BTreeSet::new()
    }
}
