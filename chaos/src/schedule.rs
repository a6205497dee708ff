//! The kinds of fault, and the seeded choice among them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use product_tests::random::Random;

use crate::node::{Cluster, Node};

/// Jumps below and above the minute of skew that certificates tolerate, and beyond the hourly
/// timers, in seconds.
const CLOCK_JUMPS: [i64; 6] = [-7_200, -600, -30, 30, 600, 7_200];

const MAX_LENGTH_MS: u64 = 20_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Crash,
    Pause,
    Partition,
    OneWay,
    SilentHost,
    FrozenSidecar,
    MeshCa,
    AgentCa,
    GossipKey,
    ClientHost,
    ServerHost,
    Clock,
    RaftFiles,
    LiveDamage,
    SmallFiles,
    FullDisk,
    LostRaft,
    OldImage,
}

impl Kind {
    const ALL: [Self; 18] = [
        Self::Crash,
        Self::Pause,
        Self::Partition,
        Self::OneWay,
        Self::SilentHost,
        Self::FrozenSidecar,
        Self::MeshCa,
        Self::AgentCa,
        Self::GossipKey,
        Self::ClientHost,
        Self::ServerHost,
        Self::Clock,
        Self::RaftFiles,
        Self::LiveDamage,
        Self::SmallFiles,
        Self::FullDisk,
        Self::LostRaft,
        Self::OldImage,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Pause => "pause",
            Self::Partition => "partition",
            Self::OneWay => "one-way",
            Self::SilentHost => "silent-host",
            Self::FrozenSidecar => "frozen-sidecar",
            Self::MeshCa => "mesh-ca",
            Self::AgentCa => "agent-ca",
            Self::GossipKey => "gossip-key",
            Self::ClientHost => "client-host",
            Self::ServerHost => "server-host",
            Self::Clock => "clock",
            Self::RaftFiles => "raft-files",
            Self::LiveDamage => "live-damage",
            Self::SmallFiles => "small-files",
            Self::FullDisk => "full-disk",
            Self::LostRaft => "lost-raft",
            Self::OldImage => "old-image",
        }
    }

    /// Parses `all`, `none`, or names that are separated by commas.
    pub(crate) fn parse_list(list: &str) -> Result<Vec<Self>, String> {
        let known = Self::ALL.map(Self::name);
        let names: Vec<&str> = match list {
            "all" => known.to_vec(),
            "none" => Vec::new(),
            _ => list.split(',').collect(),
        };
        if let Some(name) = names.iter().find(|name| !known.contains(name)) {
            return Err(format!("unknown fault \"{name}\"; choose from {}", known.join(",")));
        }
        Ok(Self::ALL.into_iter().filter(|kind| names.contains(&kind.name())).collect())
    }

    /// Returns `true` if a fault of this kind may hit `node`.
    const fn may_hit(self, node: Node) -> bool {
        match self {
            Self::Crash => !node.is_long_lived(),
            Self::ClientHost | Self::SilentHost | Self::FrozenSidecar => {
                !node.is_long_lived() && !node.is_server
            }
            Self::FullDisk => node.is_server,
            Self::ServerHost
            | Self::RaftFiles
            | Self::LiveDamage
            | Self::SmallFiles
            | Self::LostRaft
            | Self::OldImage => !node.is_long_lived() && node.is_server,
            _ => true,
        }
    }

    /// Returns `true` if a cluster must survive this kind on two agents at once.
    const fn may_hit_two(self) -> bool {
        matches!(self, Self::Crash | Self::Pause | Self::Partition | Self::OneWay | Self::Clock)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill(Node),
    Pause(Node),
    /// Loss of all packets from and to the node.
    Isolate(Node),
    /// Loss of all packets between two nodes that both still reach the others.
    CutLink(Node, Node),
    DropOutbound(Node),
    DropInbound(Node),
    /// Loss of all packets from this cluster to its peers.
    DropToPeers(Cluster),
    /// Silence of the node's sidecars, whose services have other instances.
    Silence(Node, Silence),
    RotateMeshCa(Cluster),
    RotateAgentCa(Cluster),
    RotateGossipKey(Cluster),
    /// The removal of a host, which then joins again with empty directories.
    Replace(Node),
    /// A jump by this many seconds, and later back.
    JumpClock(Node, i64),
    Storage(Node, StorageFault),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    DroppedPackets,
    FrozenProcess,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StorageFault {
    /// A crash that damages the Raft files, in the way that this seed selects.
    RaftFiles(u64),
    /// Damage to a Raft file of a running server, at the place that this seed selects.
    LiveDamage(u64),
    SmallFiles,
    FullDisk,
    LostRaft,
    OldImage,
}

impl StorageFault {
    /// Returns a description, which the server's name completes.
    pub(crate) const fn action(self) -> &'static str {
        match self {
            Self::RaftFiles(_) => "damage the Raft files of",
            Self::LiveDamage(_) => "damage a Raft file of the running",
            Self::SmallFiles => "damage the cluster secret and the keyring of",
            Self::FullDisk => "fill the disk of",
            Self::LostRaft => "delete the Raft directory of",
            Self::OldImage => "restore an old image of",
        }
    }
}

impl Fault {
    fn choose(kind: Kind, random: &mut Random, node: Node, other: Node) -> Self {
        match (kind, random.below(6) as usize) {
            (Kind::Crash, _) => Self::Kill(node),
            (Kind::Pause, _) => Self::Pause(node),
            (Kind::Partition, 0..3) => Self::Isolate(node),
            (Kind::Partition, _) => Self::CutLink(node, other),
            (Kind::OneWay, 0..2) => Self::DropOutbound(node),
            (Kind::OneWay, 2..4) => Self::DropInbound(node),
            (Kind::OneWay, _) => Self::DropToPeers(node.cluster),
            (Kind::SilentHost, _) => Self::Silence(node, Silence::DroppedPackets),
            (Kind::FrozenSidecar, _) => Self::Silence(node, Silence::FrozenProcess),
            (Kind::MeshCa, _) => Self::RotateMeshCa(node.cluster),
            (Kind::AgentCa, _) => Self::RotateAgentCa(node.cluster),
            (Kind::GossipKey, _) => Self::RotateGossipKey(node.cluster),
            (Kind::ClientHost | Kind::ServerHost, _) => Self::Replace(node),
            (Kind::Clock, index) => Self::JumpClock(node, CLOCK_JUMPS[index]),
            (Kind::RaftFiles, _) => Self::Storage(node, StorageFault::RaftFiles(random.next_u64())),
            (Kind::LiveDamage, _) => {
                Self::Storage(node, StorageFault::LiveDamage(random.next_u64()))
            }
            (Kind::SmallFiles, _) => Self::Storage(node, StorageFault::SmallFiles),
            (Kind::FullDisk, _) => Self::Storage(node, StorageFault::FullDisk),
            (Kind::LostRaft, _) => Self::Storage(node, StorageFault::LostRaft),
            (Kind::OldImage, _) => Self::Storage(node, StorageFault::OldImage),
        }
    }

    pub(crate) fn drops(self, from: Node, to: Node) -> bool {
        match self {
            Self::Isolate(node) => from == node || to == node,
            Self::CutLink(a, b) => (from, to) == (a, b) || (from, to) == (b, a),
            Self::DropOutbound(node) => from == node,
            Self::DropInbound(node) => to == node,
            Self::DropToPeers(cluster) => from.cluster == cluster && to.cluster != cluster,
            _ => false,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(node) => write!(f, "kill {node}"),
            Self::Pause(node) => write!(f, "pause {node}"),
            Self::Isolate(node) => write!(f, "isolate {node}"),
            Self::CutLink(a, b) => write!(f, "cut {a}/{b}"),
            Self::DropOutbound(node) => write!(f, "drop from {node}"),
            Self::DropInbound(node) => write!(f, "drop to {node}"),
            Self::DropToPeers(cluster) => write!(f, "drop from {cluster} to its peers"),
            Self::Silence(node, Silence::DroppedPackets) => {
                write!(f, "drop to the sidecars of {node}")
            }
            Self::Silence(node, Silence::FrozenProcess) => {
                write!(f, "freeze the sidecars of {node}")
            }
            Self::RotateMeshCa(cluster) => write!(f, "rotate the mesh CA of {cluster}"),
            Self::RotateAgentCa(cluster) => write!(f, "rotate the agent CA of {cluster}"),
            Self::RotateGossipKey(cluster) => write!(f, "rotate the gossip key of {cluster}"),
            Self::Replace(node) => write!(f, "remove and add {node}"),
            Self::JumpClock(node, seconds) => {
                write!(f, "move the clock of {node} by {seconds:+} s")
            }
            Self::Storage(node, fault) => write!(f, "{} {node}", fault.action()),
        }
    }
}

/// The faults of one cluster in one round.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) kind: Kind,
    /// The server that leads when the faults begin.
    pub(crate) leader: Node,
    pub(crate) faults: Vec<Fault>,
    /// Time between the injection and the repair.
    pub(crate) length: Duration,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults: Vec<String> = self.faults.iter().map(Fault::to_string).collect();
        write!(f, "{} (leader {}, {:.1?})", faults.join(", "), self.leader, self.length)
    }
}

#[derive(Debug)]
pub(crate) struct Schedule {
    random: Random,
    /// The selected kinds, with the number of plans that have been carried out.
    counts: BTreeMap<Kind, u32>,
    /// The kinds that must be drawn before any repeats.
    remaining: Vec<Kind>,
}

impl Schedule {
    pub(crate) fn new(kinds: &[Kind], seed: u64) -> Self {
        let counts = kinds.iter().map(|kind| (*kind, 0)).collect();
        Self { random: Random::seeded(seed), counts, remaining: Vec::new() }
    }

    /// Returns a plan for each cluster of the pair, or none if no kind is selected.
    pub(crate) fn next_round(&mut self) -> Vec<Plan> {
        Cluster::PAIR.into_iter().filter_map(|cluster| self.next_plan(cluster)).collect()
    }

    /// Half of the faults of a server hit the leader. Where the kind allows it, one plan in four
    /// hits two agents, which can cost the quorum.
    fn next_plan(&mut self, cluster: Cluster) -> Option<Plan> {
        if self.remaining.is_empty() {
            self.remaining = self.counts.keys().copied().collect();
        }
        let random = &mut self.random;
        let kind = draw(random, &mut self.remaining)?;
        let mut candidates = cluster.nodes();
        candidates.retain(|node| kind.may_hit(*node));
        let first = draw(random, &mut candidates)?;
        let second = draw(random, &mut candidates).unwrap_or(first);
        let mut faults = vec![Fault::choose(kind, random, first, second)];
        if kind.may_hit_two() && random.below(4) == 0 {
            faults.push(Fault::choose(kind, random, second, first));
        }
        let mut others = cluster.servers();
        others.retain(|server| *server != first);
        let leader = if first.is_server && random.below(2) == 0 {
            first
        } else {
            draw(random, &mut others)?
        };
        let length = Duration::from_millis(500 + random.below(MAX_LENGTH_MS - 500));
        Some(Plan { kind, leader, faults, length })
    }

    pub(crate) fn record(&mut self, kind: Kind) {
        *self.counts.entry(kind).or_default() += 1;
    }

    /// Returns the number of times that each kind has run, and names those that have not.
    pub(crate) fn summary(&self) -> String {
        if self.counts.is_empty() {
            return "none selected".to_owned();
        }
        let counts = self.counts.iter().map(|(kind, count)| format!("{count} {}", kind.name()));
        let summary = counts.collect::<Vec<_>>().join(", ");
        let skipped = self.counts.iter().filter(|(_, count)| **count == 0);
        let skipped: Vec<_> = skipped.map(|(kind, _)| kind.name()).collect();
        if skipped.is_empty() {
            return summary;
        }
        format!("{summary}; the run ended early, and DID NOT TEST --faults={}", skipped.join(","))
    }
}

/// Removes a random element.
fn draw<T>(random: &mut Random, items: &mut Vec<T>) -> Option<T> {
    let index = random.below(items.len() as u64) as usize;
    (index < items.len()).then(|| items.swap_remove(index))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plans(seed: u64, rounds: usize) -> Vec<Plan> {
        let mut schedule = Schedule::new(&Kind::ALL, seed);
        (0..rounds).flat_map(|_| schedule.next_round()).collect()
    }

    #[test]
    fn every_kind_occurs_before_any_repeats() {
        for cycle in plans(1, 5 * Kind::ALL.len()).chunks(Kind::ALL.len()) {
            let mut kinds: Vec<_> = cycle.iter().map(|plan| plan.kind).collect();
            kinds.sort();
            assert_eq!(kinds, Kind::ALL);
        }
        assert_eq!(plans(1, 20), plans(1, 20));
        assert_ne!(plans(1, 20), plans(2, 20));
        assert!(Schedule::new(&[], 1).next_round().is_empty());
    }

    #[test]
    fn long_lived_hosts_are_never_killed_and_only_one_server_loses_its_data() {
        for plan in plans(3, 500) {
            for fault in &plan.faults {
                if let Fault::Kill(node) | Fault::Replace(node) | Fault::Storage(node, _) = fault {
                    assert!(plan.kind == Kind::FullDisk || !node.is_long_lived(), "{plan}");
                    assert!(plan.kind == Kind::Crash || plan.faults.len() == 1, "{plan}");
                }
            }
        }
    }

    #[test]
    fn summary_names_the_selected_kinds_that_did_not_run() {
        let mut schedule = Schedule::new(&Kind::parse_list("clock,crash").unwrap(), 1);
        schedule.record(Kind::Crash);
        assert!(schedule.summary().ends_with("DID NOT TEST --faults=clock"));
        schedule.record(Kind::Clock);
        assert_eq!(schedule.summary(), "1 crash, 1 clock");
    }

    #[test]
    fn unknown_kind_is_rejected() {
        assert_eq!(Kind::parse_list("all"), Ok(Kind::ALL.to_vec()));
        assert_eq!(Kind::parse_list("none"), Ok(Vec::new()));
        for list in ["crash,typo", ""] {
            assert!(Kind::parse_list(list).unwrap_err().contains("raft-files"), "{list}");
        }
    }
}
