//! Decides when servers without data write their first Raft configuration.
//!
//! Each server *proposes* the set of all servers that it knows, and initializes its log only when
//! every server in that set is still empty and reports the same proposal. A server's proposals only
//! grow, because failed members count until an operator removes them. Two configurations that share
//! a server are therefore nested, and the initiator of the smaller one cannot have agreed to the
//! larger one: one set of servers never forms two clusters.

use model::Str;
use raft::{ClusterId, ServerInfo};

use crate::membership::server_probe::Description;

/// The next action of a server whose log is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait(Obstacle),
    /// Publish these voters as this server's proposal.
    Propose(Vec<ServerInfo>),
    /// Write these voters as the first configuration.
    Initialize(Vec<ServerInfo>),
}

/// A reason not to form a cluster now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The named server belongs to a cluster, whose leader will add this server.
    ExistingCluster(Str),
    /// The named server has not responded, and may belong to a cluster.
    NoResponse(Str),
    /// The named server has another `bootstrap_expect` than a second server.
    ConflictingExpect(Str),
    /// No server has `bootstrap_expect`.
    NotExpected,
    TooFew {
        found: usize,
        expected: usize,
    },
    /// The named server does not know the same servers yet.
    Unconfirmed(Str),
}

/// Decides from this server's own description and the responses of all other servers that have not
/// left the gossip pool.
pub(super) fn decide(local: &Description, others: &[(Str, Option<Description>)]) -> Decision {
    let responses = others.iter().filter_map(|(_, response)| response.as_ref());
    if let Some(member) = responses.clone().find(|other| other.has_log) {
        return Decision::Wait(Obstacle::ExistingCluster(member.server.name.clone()));
    }
    if let Some((name, _)) = others.iter().find(|(_, response)| response.is_none()) {
        return Decision::Wait(Obstacle::NoResponse(name.clone()));
    }
    let candidates = [local].into_iter().chain(responses).filter(|server| !server.read_replica);
    // If any servers would elect themselves, only they are candidates. They agree on one founder,
    // and all other servers wait to be admitted to its cluster.
    let founder = candidates.clone().find(|server| server.expect == Some(1));
    if let Some(founder) = founder.filter(|_| local.expect != Some(1)) {
        return Decision::Wait(Obstacle::Unconfirmed(founder.server.name.clone()));
    }
    let candidates = candidates.filter(|server| founder.is_none() || server.expect == Some(1));
    let expected = candidates.clone().find_map(|server| server.expect);
    let Some(expected) = expected.filter(|_| !local.read_replica) else {
        return Decision::Wait(Obstacle::NotExpected);
    };
    let disagrees = |server: &&Description| server.expect.is_some_and(|it| it != expected);
    if let Some(other) = candidates.clone().find(disagrees) {
        return Decision::Wait(Obstacle::ConflictingExpect(other.server.name.clone()));
    }
    let voters = sorted(candidates.clone().map(|it| it.server.clone()).collect());
    if voters.len() < expected {
        return Decision::Wait(Obstacle::TooFew { found: voters.len(), expected });
    }
    let proposal = Some(ClusterId::of(&voters));
    // A server that stopped while initializing has a cluster ID, but no log.
    let is_taken =
        |server: &&Description| server.cluster_id.is_some() && server.cluster_id != proposal;
    if let Some(member) = candidates.clone().find(is_taken) {
        return Decision::Wait(Obstacle::ExistingCluster(member.server.name.clone()));
    }
    if local.proposal != proposal {
        return Decision::Propose(voters);
    }
    match candidates.into_iter().find(|server| server.proposal != proposal) {
        Some(other) => Decision::Wait(Obstacle::Unconfirmed(other.server.name.clone())),
        None => match voters.first().filter(|_| founder.is_some()) {
            None => Decision::Initialize(voters),
            Some(first) if *first == local.server => Decision::Initialize(vec![first.clone()]),
            Some(first) => Decision::Wait(Obstacle::Unconfirmed(first.name.clone())),
        },
    }
}

fn sorted(mut servers: Vec<ServerInfo>) -> Vec<ServerInfo> {
    servers.sort_by_key(|server| server.raft_id);
    servers
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::membership::server_probe::tests::{cluster_id, empty_server};

    fn expecting(number: u64, expect: usize) -> Description {
        Description { expect: Some(expect), ..empty_server(number) }
    }

    fn responses(servers: &[Description]) -> Vec<(Str, Option<Description>)> {
        servers.iter().map(|it| (it.server.name.clone(), Some(it.clone()))).collect()
    }

    /// Carries out one decision of `servers[index]`, given the descriptions that it has seen.
    fn step(servers: &mut [Description], index: usize, seen: &[Description]) {
        let local = &mut servers[index];
        match decide(local, &responses(seen)) {
            _ if local.has_log => {}
            Decision::Wait(_) => {}
            Decision::Propose(voters) => local.proposal = Some(ClusterId::of(&voters)),
            Decision::Initialize(voters) => {
                (local.cluster_id, local.has_log) = (Some(ClusterId::of(&voters)), true);
                local.voters = voters;
            }
        }
    }

    #[test]
    fn waits_with_the_reason() {
        use Obstacle::*;
        let member = Description { has_log: true, ..empty_server(3) };
        let taken = Description { cluster_id: Some(cluster_id(9)), ..empty_server(3) };
        let replica = Description { read_replica: true, ..empty_server(3) };
        for (third, obstacle) in [
            (Some(member), ExistingCluster("s3".into())),
            (Some(taken), ExistingCluster("s3".into())),
            (None, NoResponse("s3".into())),
            (Some(expecting(3, 5)), ConflictingExpect("s3".into())),
            (Some(replica), TooFew { found: 2, expected: 3 }),
        ] {
            let others = [("s2".into(), Some(expecting(2, 3))), ("s3".into(), third)];
            assert_eq!(decide(&expecting(1, 3), &others), Decision::Wait(obstacle));
        }
        let others = responses(&[empty_server(2), empty_server(3)]);
        assert_eq!(decide(&empty_server(1), &others), Decision::Wait(NotExpected));
    }

    #[test]
    fn all_write_the_same_configuration_even_if_only_one_has_expect() {
        let mut servers = [empty_server(7), expecting(2, 3), empty_server(5)];
        for _round in 0..2 {
            let before = servers.clone();
            for index in 0..3 {
                let mut seen = before.to_vec();
                seen.remove(index);
                step(&mut servers, index, &seen);
            }
        }
        for server in &servers {
            let voters: Vec<u64> = server.voters.iter().map(|voter| voter.raft_id).collect();
            assert_eq!((voters, server.cluster_id), (vec![2, 5, 7], servers[0].cluster_id));
        }
    }

    #[test]
    fn server_that_would_elect_itself_yields_to_a_cluster_or_to_a_lower_raft_id() {
        let decision = |local, others: &[_]| decide(&local, &responses(others));
        let proposal = |numbers: &[u64]| {
            Decision::Propose(numbers.iter().map(|it| empty_server(*it).server).collect())
        };
        let member = Description { has_log: true, ..empty_server(2) };
        let existing = Decision::Wait(Obstacle::ExistingCluster("s2".into()));
        assert_eq!(decision(expecting(1, 1), &[member]), existing);
        assert_eq!(decision(expecting(1, 1), &[expecting(2, 3), empty_server(3)]), proposal(&[1]));
        assert_eq!(decision(expecting(1, 1), &[expecting(2, 1)]), proposal(&[1, 2]));
        let founding = Decision::Wait(Obstacle::Unconfirmed("s1".into()));
        assert_eq!(decision(expecting(2, 2), &[expecting(1, 1), expecting(3, 2)]), founding);
        let both = Some(ClusterId::of(&[1, 2].map(|it| empty_server(it).server)));
        let agreed = |number| Description { proposal: both, ..expecting(number, 1) };
        assert_eq!(decision(agreed(2), &[agreed(1)]), founding);
        assert_eq!(decision(agreed(1), &[agreed(2)]), Decision::Initialize(vec![agreed(1).server]));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1000))]

        /// Any two sets of three among five servers overlap. The servers learn of each other in
        /// any order and act on responses of any age.
        /// Covers cluster/C-6.
        #[test]
        fn five_servers_that_expect_three_form_one_cluster(
            known in prop::array::uniform5(prop::sample::subsequence(vec![0_usize, 1, 2, 3, 4], 2..4)),
            events in prop::collection::vec((0..5_usize, 0..5_usize, 0..12_u8), 0..300),
        ) {
            let mut servers: Vec<_> = (1..=5).map(|number| expecting(number, 3)).collect();
            let mut seen = known.map(|known| {
                let response = |other| known.contains(&other).then(|| servers[other].clone());
                (0..5).map(response).collect::<Vec<_>>()
            });
            for (index, other, action) in events {
                if action == 0 || seen[index][other].is_some() {
                    seen[index][other] = Some(servers[other].clone());
                }
                seen[index][index] = None;
                let responses: Vec<_> = seen[index].iter().flatten().cloned().collect();
                step(&mut servers, index, &responses);
            }
            let clusters = servers.iter().filter_map(|server| server.cluster_id);
            prop_assert!(clusters.collect::<BTreeSet<_>>().len() <= 1);
        }
    }
}
