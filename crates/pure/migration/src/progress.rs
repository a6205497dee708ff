//! Derives the phase of a migration and the operator's next step from the servers' states.

use std::fmt;

use serde::Serialize;

use crate::status::{ServerStatus, Standby, State, names};

const RESUME: &str = ", then run `consul migrate run`";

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
    /// Consul has lost its majority to standbys or to stopped servers. Starting Consul on a standby
    /// still aborts without loss.
    Fenced,
    Committing,
    /// Proconsul has the data, and some servers have yet to join.
    Committed,
    /// All servers have joined, although one may be down now.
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
        let has_joined = |server: &ServerStatus| {
            server.was_active || matches!(server.state, State::Active { is_voter: true, .. })
        };
        if servers.iter().all(has_joined) {
            (Phase::Complete, unreachable(servers, "").unwrap_or_else(|| after_commit(servers)))
        } else {
            (Phase::Committed, after_commit(servers))
        }
    } else if any(|state| matches!(state, State::Pledged { .. })) {
        (
            Phase::Committing,
            unreachable(servers, RESUME).unwrap_or_else(|| while_committing(servers)),
        )
    } else if standbys.len() > servers.len() / 2 {
        (Phase::Fenced, while_fenced(&standbys))
    } else if standbys.is_empty() {
        (Phase::NotStarted, unreachable(servers, "").unwrap_or_else(|| before_fence(servers, &[])))
    } else {
        let phase = if has_consul_majority(servers) { Phase::Standby } else { Phase::Fenced };
        (phase, unreachable(servers, RESUME).unwrap_or_else(|| before_fence(servers, &standbys)))
    };
    Progress { phase, next }
}

/// Describes the damage that the cluster's clients suffer in this state, if any.
pub fn harm(servers: &[ServerStatus]) -> Option<String> {
    let any = |test: fn(&State) -> bool| servers.iter().any(|server| test(&server.state));
    let phase = progress(servers).phase;
    let accepts_writes = match phase {
        Phase::Fenced | Phase::Committing => false,
        Phase::Committed | Phase::Complete => {
            any(|state| matches!(state, State::Active { has_leader: true, .. }))
        }
        Phase::NotStarted | Phase::Standby | Phase::RollingBack => {
            has_consul_majority(servers) && any(|it| *it == State::Consul { is_leader: true })
        }
    };
    let outdated = consul_servers(servers);
    let outdated = (phase == Phase::Committed && !outdated.is_empty()).then(|| {
        format!(
            "Consul on {} answers stale reads and DNS with outdated data, and accepts deleted \
             tokens",
            names(&outdated)
        )
    });
    let stopped = (!accepts_writes).then(|| "writes have stopped".to_owned());
    stopped.into_iter().chain(outdated).reduce(|first, second| format!("{first}; {second}"))
}

fn consul_servers(servers: &[ServerStatus]) -> Vec<ServerStatus> {
    servers.iter().filter(|it| matches!(it.state, State::Consul { .. })).cloned().collect()
}

fn has_consul_majority(servers: &[ServerStatus]) -> bool {
    consul_servers(servers).len() > servers.len() / 2
}

/// Returns a blocked step for the first unreachable server. `sequel` is appended to the fix.
fn unreachable(servers: &[ServerStatus], sequel: &str) -> Option<Step> {
    let ServerStatus { node, address, .. } =
        servers.iter().find(|server| server.state == State::Unreachable)?;
    Some(Step::Blocked(format!(
        "server {node} does not respond at {address}; start it or restore the network{sequel}"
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
        return unreachable(servers, RESUME)
            .unwrap_or_else(|| Step::Wait("Proconsul to elect a leader".into()));
    }
    if let Some(leader) = find(|state| *state == State::Consul { is_leader: true }) {
        return Step::Blocked(format!(
            "Consul's server {} leads another cluster than Proconsul's servers; stop the servers \
             of the cluster that you do not want",
            leader.node
        ));
    }
    let remaining = consul_servers(servers);
    if !remaining.is_empty() {
        return Step::Restart(remaining);
    }
    let pending = find(|state| *state != State::Active { has_leader: true, is_voter: true });
    let Some(server) = pending else { return Step::Done };
    unreachable(servers, RESUME).unwrap_or_else(|| match &server.state {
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

    /// Returns servers that are given as one letter each.
    fn servers(states: &str) -> Vec<ServerStatus> {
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
            let node = format!("s{position}");
            ServerStatus { node, address: address(position), state, was_active: letter == '!' }
        });
        servers.collect()
    }

    fn describe(states: &str) -> String {
        let Progress { phase, next } = progress(&servers(states));
        format!("{phase}: {next}")
    }

    #[test]
    fn states_the_present_harm() {
        for states in ["Lff", "Lf?", "LPf", "LP?ff", "?AA", "!AA", "AAA", "Lfz"] {
            assert_eq!(harm(&servers(states)), None, "{states}");
        }
        for states in ["f??", "LP?", "fPf", "LPP??", "fPn", "fcc", "zzz", "ffz"] {
            assert_eq!(harm(&servers(states)).as_deref(), Some("writes have stopped"), "{states}");
        }
        let outdated = harm(&servers("fAAAf")).unwrap();
        assert!(outdated.starts_with("Consul on s0 and s4 answers stale reads"), "{outdated}");
    }

    #[test]
    fn advises_resuming_only_during_a_migration() {
        for (states, is_advised) in [("Lf?", false), ("LP?", true), ("?AA", true), ("!AA", false)] {
            assert_eq!(describe(states).contains("migrate run"), is_advised, "{states}");
        }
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
            ("LP?ff", "standby: server s2 does not respond"),
            ("LP?", "fenced: server s2 does not respond"),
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
            ("!AA", "complete: server s0 does not respond"),
            ("AAA", "complete: none"),
            ("AzA", "rolling back"),
        ] {
            let actual = describe(states);
            assert!(actual.starts_with(expected), "{states}: {actual}");
        }
    }
}
