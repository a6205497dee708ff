//! Data for the overview: the health of the local services and nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use state::Reader;
use troubleshoot::topology::Health;

use super::catalog;
use crate::page::{ListOptions, Page};

/// The number of local services and nodes in each state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    pub services: BTreeMap<Health, usize>,
    pub nodes: BTreeMap<Health, usize>,
    /// Number of the services with a critical check that still have a healthy instance.
    #[serde(default)]
    pub degraded_services: usize,
    #[serde(default)]
    pub imported_services: usize,
    #[serde(default)]
    pub imported_nodes: usize,
    /// Number of nodes whose agents cannot update their checks. `nodes` does not count them.
    #[serde(default)]
    pub stale_nodes: usize,
}

impl Overview {
    pub(super) fn read(reader: &Reader<'_>, page: &Page) -> Self {
        let mut all = page.clone();
        all.location.peer = "".into();
        all.list = ListOptions::default();
        let (services, imported_services): (Vec<_>, Vec<_>) =
            catalog::services(reader, &all).into_iter().partition(|row| row.peer.is_local());
        let (nodes, imported_nodes): (Vec<_>, Vec<_>) =
            catalog::nodes(reader, &all).into_iter().partition(|row| row.peer.is_local());
        let (stale, nodes): (Vec<_>, Vec<_>) = nodes
            .into_iter()
            .partition(|row| row.has_stale_health && row.status != Health::Critical);
        let critical = services.iter().filter(|row| row.status == Health::Critical);
        Self {
            services: count(services.iter().map(|row| row.status)),
            nodes: count(nodes.iter().map(|row| row.status)),
            degraded_services: critical.filter(|row| row.healthy > 0).count(),
            imported_services: imported_services.len(),
            imported_nodes: imported_nodes.len(),
            stale_nodes: stale.len(),
        }
    }
}

fn count(statuses: impl Iterator<Item = Health>) -> BTreeMap<Health, usize> {
    let mut counts = BTreeMap::new();
    for status in statuses {
        *counts.entry(status).or_default() += 1;
    }
    counts
}
