//! Derives the phase of a migration and the operator's next step from the servers' states.

use std::fmt;

use serde::Serialize;

use crate::status::{ServerStatus, Standby, State, names};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    pub phase: Phase,
    pub next: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    NotStarted,
    /// A minority of the servers are standbys.
    Standby,
    /// Consul has lost its majority. Starting Consul on a standby still aborts without loss.
    Fenced,
    Committing,
    /// Proconsul has the data, and some servers have yet to join.
    Committed,
    Complete,
    RollingBack,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Restart these servers as Proconsul. There are several only after the commit.
    Restart(Vec<ServerStatus>),
    /// Send the operator's token to this standby.
    Prepare(ServerStatus),
    /// Follow the procedure for a cluster of one server.
    ReplaceSingle(ServerStatus),
    /// Wait for the leader to add this server, which may need approval.
    Admit(ServerStatus),
    /// Wait for the described event.
    Wait(String),
    /// The reason that the migration cannot advance, with the fix. This step also appears briefly
    /// while a server restarts.
    Blocked(String),
    Done,
}

/// Returns the phase and the next step. Of equally suitable servers, it picks the first.
pub fn progress(servers: &[ServerStatus]) -> Progress {
    let any = |test: fn(&State) -> bool| servers.iter().any(|server| test(&server.state));
    let standbys: Vec<_> = servers
        .iter()
        .filter_map(|server| match &server.state {
            State::Standby(standby) => Some((server, standby)),
            _ => None,
        })
        .collect();
    let (phase, next) = if any(|state| matches!(state, State::Frozen | State::RolledBack)) {
        let fix = "a rollback is in progress; finish it with `consul migrate rollback`";
        (Phase::RollingBack, Step::Blocked(fix.into()))
    } else if any(|state| matches!(state, State::Active { is_voter: true, .. })) {
        let next = after_commit(servers);
        (if next == Step::Done { Phase::Complete } else { Phase::Committed }, next)
    } else if any(|state| matches!(state, State::Pledged { .. })) {
        (Phase::Committing, unreachable(servers).unwrap_or_else(|| while_committing(servers)))
    } else if standbys.len() > servers.len() / 2 {
        (Phase::Fenced, while_fenced(&standbys))
    } else {
        let phase = if standbys.is_empty() { Phase::NotStarted } else { Phase::Standby };
        (phase, unreachable(servers).unwrap_or_else(|| before_fence(servers, &standbys)))
    };
    Progress { phase, next }
}

fn unreachable(servers: &[ServerStatus]) -> Option<Step> {
    let ServerStatus { node, address, .. } =
        servers.iter().find(|server| server.state == State::Unreachable)?;
    Some(Step::Blocked(format!(
        "server {node} does not respond at {address}; start it or restore the network, then run \
         `consul migrate run`"
    )))
}

fn before_fence(servers: &[ServerStatus], standbys: &[(&ServerStatus, &Standby)]) -> Step {
    if let Some(empty) = servers.iter().find(|it| matches!(it.state, State::Active { .. })) {
        return Step::Blocked(format!(
            "server {} runs Proconsul without Consul's data; start Consul on it again",
            empty.node
        ));
    }
    let consul = |is_leader| servers.iter().find(|it| it.state == State::Consul { is_leader });
    let Some(leader) = consul(true) else { return Step::Wait("Consul to elect a leader".into()) };
    if servers.len() == 1 {
        return Step::ReplaceSingle(leader.clone());
    }
    if servers.len().is_multiple_of(2) {
        return Step::Blocked(format!(
            "Consul has {} servers; start Consul again on any standby, and add or remove a server",
            servers.len()
        ));
    }
    if let Some(blocked) = abort(standbys) {
        return blocked;
    }
    if let Some((server, standby)) = standbys.iter().min_by_key(|(_, it)| !it.is_prepared) {
        if standby.source != Some(leader.address) {
            return Step::Wait(format!("{} to confirm Consul's leader", server.node));
        }
        if !standby.is_prepared {
            return Step::Prepare((*server).clone());
        }
    }
    match consul(false) {
        Some(follower) => Step::Restart(vec![follower.clone()]),
        None => Step::Wait("Consul to finish its election".into()),
    }
}

fn while_fenced(standbys: &[(&ServerStatus, &Standby)]) -> Step {
    let able = standbys.iter().filter(|(_, standby)| standby.source.is_some());
    let coordinator = able.min_by_key(|(_, standby)| !standby.is_prepared);
    match (coordinator, abort(standbys)) {
        (Some((server, standby)), _) if !standby.is_prepared => Step::Prepare((*server).clone()),
        (_, Some(blocked)) => blocked,
        (Some((server, _)), None) => Step::Wait(format!("{} to copy Consul's state", server.node)),
        (None, None) => Step::Blocked(
            "no standby knows Consul's last leader; start Consul again on one standby after \
             another until it has a leader, which loses nothing, then run `consul migrate run`"
                .into(),
        ),
    }
}

fn while_committing(servers: &[ServerStatus]) -> Step {
    for ServerStatus { node, state, .. } in servers {
        if let State::Pledged { problem: Some(problem) } = state {
            return Step::Blocked(format!("{node}: {problem}"));
        }
    }
    if servers.iter().any(|server| matches!(server.state, State::Consul { .. })) {
        return Step::Wait("the standbys to commit".into());
    }
    Step::Wait("the import; if no server has a snapshot, run `consul migrate import`".into())
}

/// Returns a blocked step for the first standby that reports a problem. Its text also explains how
/// to return that server to Consul.
fn abort(standbys: &[(&ServerStatus, &Standby)]) -> Option<Step> {
    let (server, problem) =
        standbys.iter().find_map(|(server, it)| Some((server, it.problem.as_ref()?)))?;
    Some(Step::Blocked(format!(
        "{node}: {problem}; unless you can fix that, start Consul again on {node}, which loses \
         nothing, then run `consul migrate run`",
        node = server.node
    )))
}

fn after_commit(servers: &[ServerStatus]) -> Step {
    let find = |test: fn(&State) -> bool| servers.iter().find(|server| test(&server.state));
    if find(|state| matches!(state, State::Active { has_leader: true, .. })).is_none() {
        return unreachable(servers)
            .unwrap_or_else(|| Step::Wait("Proconsul to elect a leader".into()));
    }
    if let Some(leader) = find(|state| *state == State::Consul { is_leader: true }) {
        return Step::Blocked(format!(
            "Consul's server {} leads another cluster than Proconsul's servers; stop the servers \
             of the cluster that you do not want",
            leader.node
        ));
    }
    let remaining = servers.iter().filter(|server| matches!(server.state, State::Consul { .. }));
    let remaining: Vec<_> = remaining.cloned().collect();
    if !remaining.is_empty() {
        return Step::Restart(remaining);
    }
    let pending = find(|state| *state != State::Active { has_leader: true, is_voter: true });
    let Some(server) = pending else { return Step::Done };
    unreachable(servers).unwrap_or_else(|| match &server.state {
        State::Active { has_leader: false, is_voter: false } => Step::Admit(server.clone()),
        State::Standby(Standby { problem: Some(problem), .. }) => {
            Step::Blocked(format!("{} joins once this is fixed: {problem}", server.node))
        }
        // A standby joins by itself only if Consul's catalog listed it as a server, so tell the
        // operator how to make this one join.
        State::Standby(_) => Step::Blocked(format!(
            "{} is still a standby; if that lasts, stop it, rename raft/ in its data_dir to \
             raft.consul/, and start it as Proconsul",
            server.node
        )),
        _ => Step::Wait(format!("{} to become a voter", server.node)),
    })
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotStarted => "not started",
            Self::Standby => "standby",
            Self::Fenced => "fenced",
            Self::Committing => "committing",
            Self::Committed => "committed",
            Self::Complete => "complete",
            Self::RollingBack => "rolling back",
        })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restart(servers) => {
                write!(f, "restart {} as Proconsul", names(servers))
            }
            Self::Prepare(server) => write!(f, "prepare {} with `consul migrate run`", server.node),
            Self::ReplaceSingle(server) => {
                write!(f, "run `consul migrate run -config-dir DIR` on {}", server.node)
            }
            Self::Admit(ServerStatus { node, address, .. }) => write!(
                f,
                "wait for {node} to join; if it has no credential, run `consul operator raft \
                 approve-peer -address={address}`"
            ),
            Self::Wait(event) => write!(f, "wait for {event}"),
            Self::Blocked(fix) => f.write_str(fix),
            Self::Done => f.write_str("none; all servers run Proconsul"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes the progress of servers that are given as one letter each.
    fn describe(states: &str) -> String {
        let address =
            |position: usize| std::net::SocketAddr::from(([10, 0, 0, 1], position as u16));
        let source = Some(address(0));
        let problem = || Some("the disk is full".to_owned());
        let servers = states.chars().enumerate().map(|(position, letter)| {
            let state = match letter {
                'L' | 'f' => State::Consul { is_leader: letter == 'L' },
                'n' => State::Standby(Standby::default()),
                's' | 'P' => {
                    State::Standby(Standby { is_prepared: letter == 'P', source, problem: None })
                }
                'x' => State::Standby(Standby { is_prepared: false, source, problem: problem() }),
                'c' => State::Pledged { problem: None },
                'y' => State::Pledged { problem: problem() },
                'A' | 'e' => State::Active { has_leader: letter == 'A', is_voter: letter == 'A' },
                'z' => State::Frozen,
                _ => State::Unreachable,
            };
            ServerStatus { node: format!("s{position}"), address: address(position), state }
        });
        let Progress { phase, next } = progress(&servers.collect::<Vec<_>>());
        format!("{phase}: {next}")
    }

    #[test]
    fn names_the_next_step() {
        for (states, expected) in [
            ("L", "not started: run `consul migrate run -config-dir DIR` on s0"),
            ("Lff", "not started: restart s1 "),
            ("Lf?", "not started: server s2 does not respond"),
            ("Lfff", "not started: Consul has 4 servers"),
            ("Lfe", "not started: server s2 runs Proconsul without Consul's data"),
            ("Lnf", "standby: wait for s1 to confirm"),
            ("Lsf", "standby: prepare s1"),
            ("LPf", "standby: restart s2 "),
            ("fPf", "standby: wait for Consul to elect"),
            ("LsPff", "standby: restart s3 "),
            ("LPxff", "standby: s2: the disk is full"),
            ("fsn", "fenced: prepare s1"),
            ("fPn", "fenced: wait for s1 to copy"),
            ("nnn", "fenced: no standby knows"),
            ("fcy", "committing: s2: the disk is full"),
            ("ccc", "committing: wait for the import"),
            ("fAAAf", "committed: restart s0 and s4 "),
            ("LAA", "committed: Consul's server s0 leads another cluster"),
            ("eAA", "committed: wait for s0 to join"),
            ("nAA", "committed: s0 is still a standby"),
            ("?AA", "committed: server s0 does not respond"),
            ("AAA", "complete: none"),
            ("AzA", "rolling back"),
        ] {
            let actual = describe(states);
            assert!(actual.starts_with(expected), "{states}: {actual}");
        }
    }
}
