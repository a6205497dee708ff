//! Data for the overview: the health of the local services and nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use state::Reader;
use troubleshoot::topology::Health;

use super::catalog;
use crate::page::{LOCAL_CLUSTER, ListOptions, Page};

/// The number of local services and nodes in each state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    pub services: BTreeMap<Health, usize>,
    pub nodes: BTreeMap<Health, usize>,
}

impl Overview {
    pub(super) fn read(reader: &Reader<'_>, page: &Page) -> Self {
        let mut local = page.clone();
        local.location.peer = "".into();
        local.list = ListOptions { peer: LOCAL_CLUSTER.into(), ..ListOptions::default() };
        Self {
            services: count(catalog::services(reader, &local).iter().map(|row| row.status)),
            nodes: count(catalog::nodes(reader, &local).iter().map(|row| row.status)),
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
