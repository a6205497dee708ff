//! The table of nodes, with the order in which they are probed.

use std::{collections::BTreeMap, time::Duration};

use imbl::{OrdMap, Vector};
use model::{Str, shuffle::SplitMix64};

use crate::{
    codec::{Alive, NodeState},
    config::MAX_MEMBERS,
};

/// Time for which a dead node still receives gossip, so that it can refute.
pub(super) const GOSSIP_TO_THE_DEAD: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) alive: Alive,
    pub(crate) state: NodeState,
    /// Time of the last change of state.
    pub(super) since: Duration,
}

/// The collections are persistent so that thousands of simulated members can share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    nodes: OrdMap<Str, Node>,
    /// The keys of `nodes`, for random access.
    names: Vector<Str>,
    /// Indexes into `names` that the current round has yet to probe, last first.
    round: Vec<u32>,
    /// Last incarnation and time of death of the nodes that were dropped from `nodes`.
    tombstones: BTreeMap<Str, (u32, Duration)>,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn tombstone_count(&self) -> usize {
        self.tombstones.len()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Node> {
        self.nodes.get(name)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// Returns the incarnation at which a node died or left.
    pub(super) fn final_incarnation(&self, name: &str) -> Option<u32> {
        match self.nodes.get(name) {
            Some(node) => (!node.state.is_living()).then_some(node.alive.incarnation),
            None => self.tombstones.get(name).map(|(incarnation, _)| *incarnation),
        }
    }

    /// Replaces a node, or adds it at a random position of the current round.
    pub(super) fn put(&mut self, node: Node, random: &mut SplitMix64) {
        let name = node.alive.name.clone();
        if self.nodes.insert(name.clone(), node).is_none() {
            self.tombstones.remove(&name);
            let last = self.round.len();
            self.round.push(self.names.len() as u32);
            self.round.swap(last, random.next_below(last + 1));
            self.names.push_back(name);
        }
    }

    /// Picks up to `count` distinct nodes at random.
    pub(super) fn sample(
        &self,
        count: usize,
        random: &mut SplitMix64,
        is_eligible: impl Fn(&Node) -> bool,
    ) -> Vec<&Node> {
        let len = self.names.len();
        let node = |index: usize| self.nodes.get(self.names.get(index)?).filter(|n| is_eligible(n));
        // Shuffle a small pool, because random draws would often miss an eligible node.
        if len <= 4 * count {
            let mut all: Vec<&Node> = (0..len).filter_map(node).collect();
            random.shuffle(&mut all);
            all.truncate(count);
            return all;
        }
        let mut picked: Vec<&Node> = Vec::new();
        for _ in 0..3 * len {
            let is_new = |node: &&Node| !picked.iter().any(|other| std::ptr::eq(*other, *node));
            picked.extend(node(random.next_below(len)).filter(is_new));
            if picked.len() == count {
                break;
            }
        }
        picked
    }

    /// Returns the next living node of the round other than `local`.
    pub(super) fn next_in_round(&mut self, local: &str) -> Option<Node> {
        while let Some(index) = self.round.pop() {
            let node = self.names.get(index as usize).and_then(|name| self.nodes.get(name));
            if let Some(node) = node.filter(|n| n.state.is_living() && *n.alive.name != *local) {
                return Some(node.clone());
            }
        }
        None
    }

    /// Shuffles a new round of probes. First drops expired tombstones, and replaces the nodes that
    /// have been dead for [`GOSSIP_TO_THE_DEAD`] with tombstones.
    pub(super) fn start_round(
        &mut self,
        tombstone_timeout: Duration,
        random: &mut SplitMix64,
        now: Duration,
    ) {
        self.tombstones.retain(|_, (_, since)| now.saturating_sub(*since) < tombstone_timeout);
        let is_expired = |n: &&Node| !n.state.is_living() && now > n.since + GOSSIP_TO_THE_DEAD;
        let expired: Vec<Node> = self.iter().filter(is_expired).cloned().collect();
        for Node { alive, since, .. } in &expired {
            self.nodes.remove(&alive.name);
            if self.tombstones.len() >= MAX_MEMBERS {
                self.tombstones.pop_first();
            }
            self.tombstones.insert(alive.name.clone(), (alive.incarnation, *since));
        }
        if !expired.is_empty() {
            self.names = self.nodes.keys().cloned().collect();
        }
        self.round = (0..self.names.len() as u32).collect();
        random.shuffle(&mut self.round);
    }
}
