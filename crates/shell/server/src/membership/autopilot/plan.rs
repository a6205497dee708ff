//! Decides the next change to the Raft configuration.
//!
//! A new server enters as a learner and is promoted once it has been healthy for the stabilization
//! time. A dead voter keeps its vote until enough healthy voters remain without it, a replacement
//! has been promoted, or `reconnect_timeout` has passed. No voter is removed or demoted unless the
//! remaining voters have a reachable majority.

use model::AutopilotConfig;
use raft::rt::PlantedBug;

/// The smallest number of voters that tolerates a failure.
const MIN_REDUNDANT_VOTERS: usize = 3;

/// A server in the Raft configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) raft_id: u64,
    pub(super) is_voter: bool,
    /// Set if the server responds to the leader.
    pub(super) is_reachable: bool,
    pub(super) is_healthy: bool,
    /// Set while the server lacks entries that it had acknowledged.
    pub(super) has_lost_entries: bool,
    /// Set if the server has been healthy for the stabilization time.
    pub(super) is_stable: bool,
    pub(super) is_read_replica: bool,
    pub(super) presence: Presence,
}

/// Evidence for removing a server. Every variant after `Leaving` implies that it is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    /// The server itself has asked to be removed.
    Leaving,
    /// The member has left the gossip pool, gracefully or by `force-leave`.
    Left,
    /// The same node now runs with another data directory, under this Raft ID.
    Superseded(u64),
    Failed,
    /// The server has been gone for `reconnect_timeout`.
    Expired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Promote a learner, and then remove the dead voter that it replaces.
    Promote {
        raft_id: u64,
        replaces: Option<u64>,
    },
    /// Take the vote of a server that could help to elect a leader without the entries it lost.
    Demote {
        raft_id: u64,
    },
    Remove {
        raft_id: u64,
        cause: &'static str,
    },
}

pub(super) const REPLACED: &str = "it has failed and another server has replaced it";

/// Returns the next change, or `None` if the configuration should stay as it is.
pub(super) fn next_step(peers: &[Peer], config: &AutopilotConfig) -> Option<Step> {
    let voters = peers.iter().filter(|peer| peer.is_voter).count();
    // Dead servers come last, because their removal depends on the number of voters that stay.
    let (dead, others) =
        (peers.iter().filter(|it| is_dead(it)), peers.iter().filter(|it| !is_dead(it)));
    let removal = others.chain(dead).find_map(|peer| {
        let cause = removal_cause(peer, peers, config)?;
        has_quorum_without(peers, peer.raft_id)
            .then_some(Step::Remove { raft_id: peer.raft_id, cause })
    });
    let demotion = peers.iter().find(|peer| {
        peer.is_voter && peer.has_lost_entries && has_quorum_without(peers, peer.raft_id)
    });
    let demotion = demotion.map(|peer| Step::Demote { raft_id: peer.raft_id });
    removal.or(demotion).or_else(|| {
        let learner = peers.iter().find(|peer| {
            !peer.is_voter
                && peer.is_stable
                && !peer.is_read_replica
                && peer.presence == Presence::Present
        })?;
        let has_predecessor =
            peers.iter().any(|peer| peer.presence == Presence::Superseded(learner.raft_id));
        let may_replace =
            config.cleanup_dead_servers && voters >= min_quorum(config) && !has_predecessor;
        let dead = peers.iter().find(|peer| peer.is_voter && is_dead(peer) && may_replace);
        Some(Step::Promote { raft_id: learner.raft_id, replaces: dead.map(|peer| peer.raft_id) })
    })
}

/// Returns `true` if a majority of the voters other than `raft_id` is reachable.
fn has_quorum_without(peers: &[Peer], raft_id: u64) -> bool {
    let rest = peers.iter().filter(|peer| peer.is_voter && peer.raft_id != raft_id);
    rest.clone().filter(|peer| peer.is_reachable).count() > rest.count() / 2
}

/// Returns `true` if `reconnect_timeout` is sufficient for the removal of `peer`.
pub(super) fn may_expire(peer: &Peer, peers: &[Peer], config: &AutopilotConfig) -> bool {
    let voters = peers.iter().filter(|peer| peer.is_voter).count();
    config.cleanup_dead_servers && (!peer.is_voter || voters > min_quorum(config))
}

/// Returns the number of healthy voters that makes every dead voter dispensable.
pub(super) fn sufficient_voters(config: &AutopilotConfig) -> usize {
    min_quorum(config).max(MIN_REDUNDANT_VOTERS)
}

fn removal_cause(peer: &Peer, peers: &[Peer], config: &AutopilotConfig) -> Option<&'static str> {
    let voters = peers.iter().filter(|peer| peer.is_voter).count();
    let staying = |it: &&Peer| it.is_voter && it.is_healthy && it.presence == Presence::Present;
    let has_enough = peers.iter().filter(staying).count() >= sufficient_voters(config)
        && !PlantedBug::DeadVoterStays.is_planted();
    // With an even number of voters, removing the dead one lets the cluster tolerate one more
    // failure.
    let is_even = voters.is_multiple_of(2) && voters > MIN_REDUNDANT_VOTERS;
    let is_removable = peer.is_voter && may_expire(peer, peers, config);
    match peer.presence {
        Presence::Present => None,
        Presence::Leaving => Some("it is leaving the cluster"),
        Presence::Left => Some("it has left the cluster"),
        Presence::Superseded(successor) => {
            let has_vote = peers.iter().any(|it| it.raft_id == successor && it.is_voter);
            (has_vote || !peer.is_voter || (is_removable && has_enough))
                .then_some("its node has returned without its data")
        }
        Presence::Failed => (is_removable && (has_enough || is_even))
            .then_some("it has failed and enough voters remain"),
        Presence::Expired => may_expire(peer, peers, config)
            .then_some("it has been unreachable for longer than reconnect_timeout"),
    }
}

const fn is_dead(peer: &Peer) -> bool {
    matches!(peer.presence, Presence::Failed | Presence::Expired)
}

fn min_quorum(config: &AutopilotConfig) -> usize {
    usize::try_from(config.min_quorum).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Parses one letter for each server, whose Raft ID is its position. Capitals are voters.
    /// `S`table, `N`ew, `R`ead replica, `G`oing, `L`eft, `F`ailed, `E`xpired, and `W`iped, which
    /// the last server supersedes. An `O`ld disk has lost entries.
    fn parse(servers: &str) -> Vec<Peer> {
        let peer = |(letter, raft_id): (char, u64)| Peer {
            raft_id,
            is_voter: letter.is_uppercase(),
            is_reachable: "SsNnRrGgOo".contains(letter),
            is_healthy: "SsNnRrGg".contains(letter),
            has_lost_entries: "Oo".contains(letter),
            is_stable: "SsRrGg".contains(letter),
            is_read_replica: "Rr".contains(letter),
            presence: match letter.to_ascii_uppercase() {
                'G' => Presence::Leaving,
                'L' => Presence::Left,
                'F' => Presence::Failed,
                'E' => Presence::Expired,
                'W' => Presence::Superseded(servers.len() as u64 - 1),
                _ => Presence::Present,
            },
        };
        servers.chars().zip(0..).map(peer).collect()
    }

    /// Applies steps until none is left.
    fn settle(servers: &str, config: &AutopilotConfig) -> String {
        let mut peers = parse(servers);
        while let Some(step) = next_step(&peers, config) {
            let removed = match step {
                Step::Remove { raft_id, .. } => Some(raft_id),
                Step::Demote { raft_id } => {
                    peers.iter_mut().for_each(|peer| peer.is_voter &= peer.raft_id != raft_id);
                    None
                }
                Step::Promote { raft_id, replaces } => {
                    peers.iter_mut().for_each(|peer| peer.is_voter |= peer.raft_id == raft_id);
                    replaces
                }
            };
            peers.retain(|peer| Some(peer.raft_id) != removed);
        }
        let letter = |peer: &Peer| {
            let letter = char::from(servers.as_bytes()[peer.raft_id as usize]);
            if peer.is_voter { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() }
        };
        peers.iter().map(letter).collect()
    }

    fn config(min_quorum: u64) -> AutopilotConfig {
        AutopilotConfig { min_quorum, ..AutopilotConfig::default() }
    }

    #[test]
    fn removes_dead_voters_only_if_enough_others_remain() {
        for (before, min_quorum, after) in [
            ("Ssnr", 0, "SSnr"),
            ("SSF", 0, "SSF"),
            ("SSSFF", 3, "SSS"),
            ("SSSSF", 0, "SSSS"),
            ("SSSSFFF", 4, "SSSS"),
            ("SSSSF", 5, "SSSSF"),
            ("SSSFF", 4, "SSSFF"),
            ("SSSWr", 3, "SSSr"),
            ("SSO", 3, "SSo"),
            ("SFO", 3, "SFO"),
            ("SSFn", 3, "SSFn"),
            ("SSFr", 3, "SSFr"),
            ("SSFs", 3, "SSS"),
            ("SSSFFs", 5, "SSSFS"),
            ("SSSF", 3, "SSS"),
            ("SSSF", 4, "SSSF"),
            ("SSSFs", 4, "SSSS"),
            ("SSFs", 5, "SSFS"),
            ("SSE", 0, "SS"),
            ("SSE", 3, "SSE"),
            ("SSSfe", 3, "SSSf"),
            ("SSWn", 3, "SSWn"),
            ("SSWs", 3, "SSS"),
            ("SSSFWs", 5, "SSSFS"),
            ("SSSwn", 3, "SSSn"),
            ("SSL", 3, "SS"),
            ("SGG", 3, "S"),
            ("SFG", 0, "SFG"),
        ] {
            assert_eq!(settle(before, &config(min_quorum)), after, "{before} {min_quorum}");
        }
        let keep = AutopilotConfig { cleanup_dead_servers: false, ..config(0) };
        assert_eq!(settle("SSSFEs", &keep), "SSSFES");
    }

    proptest! {
        #[test]
        fn cleanup_keeps_a_reachable_majority_and_min_quorum(
            servers in "S[SNFEsnrfe]{0,8}",
            min_quorum in 0..6_u64,
        ) {
            let count = |servers: &str, letters: &str| servers.matches(|it| letters.contains(it)).count();
            let voters = count(&servers, "SNFE");
            prop_assume!(count(&servers, "SN") > voters / 2);
            let after = settle(&servers, &config(min_quorum));
            prop_assert!(count(&after, "SN") > count(&after, "SNFE") / 2, "{after}");
            prop_assert!(count(&after, "SNFE") >= voters.min(min_quorum as usize), "{after}");
            prop_assert_eq!(count(&after, "Nnr"), count(&servers, "Nnr"));
        }
    }
}
