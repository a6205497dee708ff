//! The faults, and the seeded choice among them.

use std::fmt;

use product_tests::random::Random;

use crate::node::{Cluster, Node};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill(Node),
    Pause(Node),
    /// Loss of all packets from and to the node.
    Isolate(Node),
    DropOutbound(Node),
    DropInbound(Node),
    /// Loss of all packets between two nodes that both still reach the others.
    CutLink(Node, Node),
    /// Loss of all packets from this cluster to its peer.
    DropToPeer(Cluster),
}

impl Fault {
    /// Chooses the faults of one round in the cluster of `leader`. Half of them hit the leader. One
    /// round in four has faults on two agents, which usually costs the quorum.
    pub(crate) fn choose(random: &mut Random, leader: Node) -> Vec<Self> {
        let nodes = leader.cluster.nodes();
        let others = |node| nodes.into_iter().filter(|other| *other != node).collect::<Vec<_>>();
        let follower = others(leader)[random.below(3) as usize];
        let first = if random.below(2) == 0 { leader } else { follower };
        let second = others(first)[random.below(3) as usize];
        let mut faults = vec![Self::choose_for(random, first, second)];
        if random.below(4) == 0 {
            faults.push(Self::choose_for(random, second, first));
        }
        faults
    }

    fn choose_for(random: &mut Random, node: Node, other: Node) -> Self {
        match random.below(10) {
            0..=2 if !node.is_long_lived() => Self::Kill(node),
            0..=4 => Self::Pause(node),
            5 => Self::Isolate(node),
            6 => Self::DropOutbound(node),
            7 => Self::DropInbound(node),
            8 => Self::CutLink(node, other),
            _ => Self::DropToPeer(node.cluster),
        }
    }

    pub(crate) fn drops(self, from: Node, to: Node) -> bool {
        match self {
            Self::Kill(_) | Self::Pause(_) => false,
            Self::Isolate(node) => from == node || to == node,
            Self::DropOutbound(node) => from == node,
            Self::DropInbound(node) => to == node,
            Self::CutLink(a, b) => (from, to) == (a, b) || (from, to) == (b, a),
            Self::DropToPeer(cluster) => from.cluster == cluster && to.cluster != cluster,
        }
    }

    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Kill(_) => "kills",
            Self::Pause(_) => "pauses",
            Self::Isolate(_) | Self::CutLink(..) => "two-way partitions",
            _ => "one-way partitions",
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(node) => write!(f, "kill {node}"),
            Self::Pause(node) => write!(f, "pause {node}"),
            Self::Isolate(node) => write!(f, "isolate {node}"),
            Self::DropOutbound(node) => write!(f, "drop from {node}"),
            Self::DropInbound(node) => write!(f, "drop to {node}"),
            Self::CutLink(a, b) => write!(f, "cut {a}/{b}"),
            Self::DropToPeer(cluster) => write!(f, "drop from {cluster} to {}", cluster.peer()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn schedule_has_every_kind_and_never_kills_a_long_lived_agent() {
        let mut random = Random::seeded(1);
        let leaders = Cluster::East.servers().into_iter().cycle().take(300);
        let faults: Vec<_> = leaders.flat_map(|node| Fault::choose(&mut random, node)).collect();
        assert_eq!(faults.iter().map(|fault| fault.kind()).collect::<BTreeSet<_>>().len(), 4);
        assert!(!faults.iter().any(|f| matches!(f, Fault::Kill(node) if node.is_long_lived())));
    }
}
