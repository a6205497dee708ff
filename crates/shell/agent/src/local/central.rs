//! What config entries say of this node's proxies. The catalog and whoever asks this agent see
//! proxies with it; the files keep what was registered.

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

/// Time until entries that nobody could read are asked for again.
const PAUSE: Duration = Duration::from_secs(1);

impl Registry {
    /// The partitions whose entries count: those of the proxies and of the services that they call.
    /// None without proxies.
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

    /// An instance as others see it.
    pub(super) fn shown(&self, entry: &ServiceEntry) -> Arc<NodeService> {
        let merged = self.central.as_ref().and_then(|entries| merged(entries, &entry.row));
        merged.map_or_else(|| Arc::clone(&entry.row), Arc::new)
    }

    /// An instance as `/v1/agent/services` shows it.
    pub(super) fn printed(&self, entry: &ServiceEntry, datacenter: &Str) -> AgentService {
        AgentService::new(&self.shown(entry), datacenter)
    }
}

/// What the catalog should hold, by the entries that it has now, and the version of that.
pub(super) async fn wanted(local: &Local, catalog: &impl Catalog) -> Result<(u64, Wanted), String> {
    let shared = &local.shared;
    loop {
        let partitions = partitions(local);
        let entries = match partitions.is_empty() {
            true => None,
            false => Some(catalog.central_entries(&partitions, 0).await?.1),
        };
        let wanted = shared.with(|state| {
            // Another proxy may have come meanwhile.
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

/// Has the catalog follow the entries: each change of them is one of this node. Never ends.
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
