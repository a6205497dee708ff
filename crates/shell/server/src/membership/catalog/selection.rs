//! Chooses the names that a comparison of gossip with the catalog must visit, so that its cost
//! follows the number of changes and not the size of the catalog.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    NodeName,
    member::{Member, Members},
};
use state::{AgentNode, Store};

use crate::membership::autopilot::RosterEntry;

/// Case-folded names, each with the members that have it in any spelling.
pub(super) type Selection = BTreeMap<NodeName, Vec<Arc<Member>>>;

/// The inputs of the previous comparison.
#[derive(Debug, Default)]
pub(super) struct Selector {
    /// The store's index; `None` if the next comparison must visit all names.
    index: Option<u64>,
    members: Members,
    by_name: Selection,
    servers: Vec<RosterEntry>,
    revisited: BTreeSet<NodeName>,
}

impl Selector {
    /// Adds a name to the next selection, even if neither its node nor its member changes.
    pub(super) fn revisit(&mut self, name: &str) {
        self.revisited.insert(NodeName::of(name).folded());
    }

    pub(super) const fn revisit_all(&mut self) {
        self.index = None;
    }

    /// Returns the names that may need a correction since the last call, or `None` for all names.
    pub(super) fn select(
        &mut self,
        store: &Store,
        members: &Members,
        servers: &[RosterEntry],
    ) -> Option<Selection> {
        let mut names = std::mem::take(&mut self.revisited);
        if !Arc::ptr_eq(&self.members, members) {
            let before = std::mem::take(&mut self.by_name);
            for member in members.values() {
                let name = NodeName::of(&member.name).folded();
                self.by_name.entry(name).or_default().push(Arc::clone(member));
            }
            let all = before.keys().chain(self.by_name.keys());
            names.extend(all.filter(|name| before.get(*name) != self.by_name.get(*name)).cloned());
            self.members = Arc::clone(members);
        }
        if self.servers != servers {
            self.servers = servers.to_vec();
            self.revisit_all();
        }
        names.extend(AgentNode::changed_since(store, self.index.replace(store.index())?)?);
        // A server's rows also depend on the partitions.
        names.extend(servers.iter().map(|server| NodeName::of(&server.name).folded()));
        let with_members = |name: NodeName| {
            let members = self.by_name.get(&name).cloned().unwrap_or_default();
            (name, members)
        };
        Some(names.into_iter().map(with_members).collect())
    }
}
