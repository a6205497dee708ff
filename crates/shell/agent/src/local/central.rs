//! Merges central config entries into this node's proxies. The catalog and the agent API show the
//! merged result; the files keep the original registration.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use model::{
    NodeService, Str,
    agent::AgentService,
    catalog::{CONNECT_PROXY, GATEWAYS},
    mesh::central_config::merged,
};
use tokio::time::sleep;

use super::{
    Catalog, Local, Wanted,
    registry::{Registry, ServiceEntry},
};

/// Delay before retrying a failed read of the config entries.
const PAUSE: Duration = Duration::from_secs(1);

impl Registry {
    /// Returns the partitions of local proxies and their upstreams, whose config entries apply.
    fn partitions_of_proxies(&self) -> BTreeSet<Str> {
        let is_proxy =
            |row: &&NodeService| *row.kind == *CONNECT_PROXY || GATEWAYS.contains(&&*row.kind);
        let proxies = self.services.values().map(|entry| &*entry.row).filter(is_proxy);
        let partitions = proxies.flat_map(|row| {
            let called = row.proxy.upstreams.iter().map(|upstream| &upstream.destination_partition);
            called.filter(|partition| !partition.is_empty()).chain([&row.partition])
        });
        partitions.cloned().collect()
    }

    /// Returns the instance with central config merged in.
    pub(super) fn shown(&self, entry: &ServiceEntry) -> Arc<NodeService> {
        let merged = self.central.as_ref().and_then(|entries| merged(entries, &entry.row));
        merged.map_or_else(|| Arc::clone(&entry.row), Arc::new)
    }

    /// Returns the instance in the format of `/v1/agent/services`.
    pub(super) fn printed(&self, entry: &ServiceEntry, datacenter: &Str) -> AgentService {
        AgentService::new(&self.shown(entry), datacenter)
    }
}

/// Refreshes the central config, then returns the registry version and the desired catalog state.
pub(super) async fn wanted(local: &Local, catalog: &impl Catalog) -> Result<(u64, Wanted), String> {
    let shared = &local.shared;
    loop {
        let partitions = partitions(local);
        let entries = match partitions.is_empty() {
            true => None,
            false => Some(catalog.central_entries(&partitions, 0).await?.1),
        };
        let wanted = shared.with(|state| {
            // Another proxy may have been registered during the read.
            let is_all = !shared.settings.central_config
                || state.partitions_of_proxies().is_subset(&partitions);
            is_all.then(|| {
                if state.central != entries {
                    state.central = entries;
                    state.touch();
                }
                state.wanted(&shared.node)
            })
        });
        if let Some(wanted) = wanted {
            return Ok(wanted);
        }
    }
}

/// Triggers a sync whenever the relevant config entries change. Never returns.
pub(super) async fn follow(local: &Local, catalog: &impl Catalog) {
    let mut changes = local.shared.changes.subscribe();
    let (mut of, mut seen) = (BTreeSet::new(), 0);
    loop {
        changes.mark_unchanged();
        let partitions = partitions(local);
        if partitions != of {
            (of, seen) = (partitions, 0);
        }
        let news = async {
            match of.is_empty() {
                true => std::future::pending().await,
                false => catalog.central_entries(&of, seen).await,
            }
        };
        tokio::select! {
            news = news => match news {
                Ok((index, _)) if index > seen => {
                    seen = index;
                    local.shared.with(Registry::touch);
                }
                Ok(_) => {}
                Err(_) => sleep(PAUSE).await,
            },
            _ = changes.changed() => {}
        }
    }
}

fn partitions(local: &Local) -> BTreeSet<Str> {
    match local.shared.settings.central_config {
        true => local.shared.with(|state| state.partitions_of_proxies()),
        false => BTreeSet::new(),
    }
}
