//! Running counts of the local catalog, so that a request for metrics reads no rows.

use imbl::OrdMap;
use model::{HealthCheck, Node, NodeService, catalog::CONSUL_SERVICE_NAME};

use crate::{Key, table::Table};

/// The kinds of mesh instances that are counted separately, as named in metrics and the API.
pub(crate) const MESH_KINDS: [&str; 6] = [
    "api-gateway",
    CONNECT_NATIVE,
    "connect-proxy",
    "ingress-gateway",
    "mesh-gateway",
    "terminating-gateway",
];
const CONNECT_NATIVE: &str = "connect-native";

/// Running counts of the local catalog rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalCounts {
    pub(crate) nodes: usize,
    pub(crate) checks: usize,
    pub(crate) instances: usize,
    pub(crate) billable: usize,
    /// Instances of each of [`MESH_KINDS`].
    pub(crate) mesh: [usize; MESH_KINDS.len()],
    /// Instances of each service. Key: (partition, namespace, name as spelled).
    pub(crate) by_name: OrdMap<Key, usize>,
}

impl LocalCounts {
    /// Counts the rows of a store that was loaded from a snapshot.
    pub(crate) fn of(
        nodes: &Table<Node>,
        services: &Table<NodeService>,
        checks: &Table<HealthCheck>,
    ) -> Self {
        let mut counts = Self::default();
        counts.add_table(nodes);
        counts.add_table(services);
        counts.add_table(checks);
        counts
    }

    fn add_table<V: Counted>(&mut self, table: &Table<V>) {
        for (key, row) in table.range(&Key::of(&[])) {
            self.record(key, None, Some(&*row.value));
        }
    }

    /// Accounts for a change of the catalog row at `key`. Imported rows are ignored.
    pub(crate) fn record<V: Counted>(&mut self, key: &Key, before: Option<&V>, after: Option<&V>) {
        let is_same = before.zip(after).is_some_and(|(before, after)| before.counts_like(after));
        if is_same || !key.has_empty_second_part() {
            return;
        }
        if let Some(row) = before {
            row.add_to(self, -1);
        }
        if let Some(row) = after {
            row.add_to(self, 1);
        }
    }
}

/// A catalog row that is part of the [`LocalCounts`].
pub(crate) trait Counted {
    fn add_to(&self, counts: &mut LocalCounts, amount: isize);

    /// Returns `true` if another row with the same key adds to the same counts.
    fn counts_like(&self, _other: &Self) -> bool {
        true
    }
}

impl Counted for Node {
    fn add_to(&self, counts: &mut LocalCounts, amount: isize) {
        counts.nodes = counts.nodes.saturating_add_signed(amount);
    }
}

impl Counted for HealthCheck {
    fn add_to(&self, counts: &mut LocalCounts, amount: isize) {
        counts.checks = counts.checks.saturating_add_signed(amount);
    }
}

impl Counted for NodeService {
    fn add_to(&self, counts: &mut LocalCounts, amount: isize) {
        let add = |count: &mut usize| *count = count.saturating_add_signed(amount);
        add(&mut counts.instances);
        if self.kind.is_typical() && &*self.service != CONSUL_SERVICE_NAME {
            add(&mut counts.billable);
        }
        for (kind, count) in MESH_KINDS.into_iter().zip(&mut counts.mesh) {
            if kind == self.kind.as_str() || self.connect.native && kind == CONNECT_NATIVE {
                add(count);
            }
        }
        let name = Key::of(&[&self.partition, &self.namespace, &self.service]);
        let mut count = counts.by_name.get(&name).copied().unwrap_or(0);
        add(&mut count);
        if count == 0 {
            counts.by_name.remove(&name);
        } else {
            counts.by_name.insert(name, count);
        }
    }

    fn counts_like(&self, other: &Self) -> bool {
        self.service == other.service
            && self.kind == other.kind
            && self.connect.native == other.connect.native
    }
}
