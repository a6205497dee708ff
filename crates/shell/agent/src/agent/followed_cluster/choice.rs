//! Decides which cluster a client agent follows, from the statements of the living servers.

use rpc::ClusterInfo;

/// A server that gossip reports alive.
#[derive(Debug)]
pub(super) struct Observed {
    pub(super) statement: Statement,
    /// Set if `retry_join` or an operator's `join` leads to this server.
    pub(super) is_joined: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Statement {
    Cluster(ClusterInfo),
    OlderRelease,
    Unreachable,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice<'a> {
    Follow(&'a ClusterInfo),
    /// Keeps the current cluster ID until the next round.
    Wait,
    /// Other clusters are present, and only a join can select one.
    Stranded,
}

impl Observed {
    fn cluster(&self) -> Option<&ClusterInfo> {
        match &self.statement {
            Statement::Cluster(cluster) if cluster.id.is_some() => Some(cluster),
            _ => None,
        }
    }

    /// Returns `true` if this server belongs to `own` and knows a leader.
    pub(super) fn confirms(&self, own: &ClusterInfo) -> bool {
        self.cluster().is_some_and(|cluster| cluster.id == own.id && cluster.has_leader)
    }
}

pub(super) fn choose<'a>(own: Option<&ClusterInfo>, servers: &'a [Observed]) -> Choice<'a> {
    let clusters = || servers.iter().filter_map(Observed::cluster);
    let joined = only(servers.iter().filter(|it| it.is_joined).filter_map(Observed::cluster));
    // A server that has not named its cluster may belong to this agent's cluster, so wait for it.
    let is_uncertain = servers.iter().any(|it| !matches!(it.statement, Statement::Cluster(_)));
    let undecided =
        if is_uncertain || clusters().next().is_none() { Choice::Wait } else { Choice::Stranded };
    let Some(own) = own else {
        let sole = only(clusters()).filter(|_| !is_uncertain);
        return joined.or(sole).map_or(undecided, Choice::Follow);
    };
    let confirmed = servers.iter().find(|it| it.confirms(own)).and_then(Observed::cluster);
    // Treat a cluster that shares a voter with the followed one as its successor, because a
    // recovery with `peers.json` gives the same Raft logs a new cluster ID.
    let is_successor =
        |it: &&ClusterInfo| it.has_leader && it.voters.iter().any(|id| own.voters.contains(id));
    if let Some(cluster) = confirmed.or_else(|| only(clusters().filter(is_successor))) {
        return Choice::Follow(cluster);
    }
    if is_uncertain || clusters().any(|cluster| cluster.id == own.id) {
        return Choice::Wait;
    }
    joined.map_or(undecided, Choice::Follow)
}

/// Returns the first cluster if all the others have the same ID, or else `None`.
fn only<'a>(mut clusters: impl Iterator<Item = &'a ClusterInfo>) -> Option<&'a ClusterInfo> {
    clusters.next().filter(|first| clusters.all(|other| other.id == first.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a cluster's letter and its voter's digit. `?` marks the lack of a leader.
    fn cluster(text: &str) -> ClusterInfo {
        let voters = vec![text[1..2].parse().unwrap()];
        ClusterInfo { id: Some(text[..1].into()), voters, has_leader: !text.contains('?') }
    }

    /// `*` marks a server to which a join leads.
    fn chosen(own: Option<&str>, servers: &str) -> String {
        let observe = |text: &str| Observed {
            is_joined: text.ends_with('*'),
            statement: match text.trim_end_matches('*') {
                "old" => Statement::OlderRelease,
                "down" => Statement::Unreachable,
                "empty" => Statement::Cluster(ClusterInfo::default()),
                text => Statement::Cluster(cluster(text)),
            },
        };
        let servers: Vec<_> = servers.split(' ').map(observe).collect();
        match choose(own.map(cluster).as_ref(), &servers) {
            Choice::Follow(cluster) => cluster.id.clone().unwrap(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn leaves_its_cluster_only_for_a_successor_or_after_a_join() {
        for (servers, expected) in [
            ("b2* a1", "a"),
            ("b2* a1?", "Wait"),
            ("b2* down", "Wait"),
            ("b2* old", "Wait"),
            ("empty*", "Wait"),
            ("b2", "Stranded"),
            ("b2* c3*", "Stranded"),
            ("b2* c3 empty", "b"),
            ("b1 a1? down", "b"),
            ("b1 a1", "a"),
        ] {
            assert_eq!(chosen(Some("a1"), servers), expected, "{servers}");
        }
    }

    #[test]
    fn new_agent_takes_the_only_cluster_or_the_one_that_it_joined() {
        for (servers, expected) in
            [("a1 a1 empty", "a"), ("a1 b2*", "b"), ("a1 b2", "Stranded"), ("old* b2", "Wait")]
        {
            assert_eq!(chosen(None, servers), expected, "{servers}");
        }
    }
}
