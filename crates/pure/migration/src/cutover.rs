//! A standby's part in the cutover, up to the commit: tracks Consul's leader, detects the fence,
//! and decides when a snapshot holds every acknowledged write.
//!
//! The driver performs one [`Action`] at a time, starting with [`Action::Observe`], and passes its
//! outcome to [`Cutover::handle`]. Nothing is stored: the argument below relies on this server
//! having run no Consul since it confirmed the leader, which a new process cannot know.
//!
//! A snapshot is complete if all of these hold:
//!
//! 1. Its source led a quorum in some term while this standby was running.
//! 2. The source has not restarted since. A restart reverts its state to its last local snapshot.
//! 3. No later term has committed an entry.
//! 4. A majority of the voters have been standbys since before the snapshot.
//! 5. A second snapshot, taken after the source stepped down, has the same index.

use std::{collections::BTreeSet, net::SocketAddr};

use model::standby::{ServerPhase, ServerReport};

/// A Consul server's description of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsulServer {
    pub address: SocketAddr,
    /// Identifies the connection that carried the response. A restart of the server breaks the
    /// connection, so an unchanged value proves that the same process responded.
    pub connection: u64,
    pub is_leader: bool,
    /// Term of the last log entry. Elections that fail do not change it.
    pub term: u64,
    /// The servers of the latest Raft configuration.
    pub peers: BTreeSet<SocketAddr>,
}

/// A standby that would vote in the new cluster. Its Raft ID changes with every start, so a
/// restarted standby is a different voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    pub address: SocketAddr,
    pub raft_id: u64,
}

impl Voter {
    pub fn of(report: &ServerReport) -> Self {
        Self { address: report.address, raft_id: report.raft_id }
    }
}

/// The servers that responded to one round of requests.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// Set if this server holds an operator's token.
    pub is_prepared: bool,
    /// The standbys that responded, including this server.
    pub standbys: BTreeSet<Voter>,
    pub consul: Vec<ConsulServer>,
}

impl Observation {
    pub fn new(is_prepared: bool, reports: &[ServerReport], consul: Vec<ConsulServer>) -> Self {
        let standbys = reports.iter().filter(|report| {
            matches!(report.phase, ServerPhase::Standby | ServerPhase::Joining) && !report.has_log
        });
        Self { is_prepared, standbys: standbys.map(Voter::of).collect(), consul }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Observe,
    /// Observe after the polling interval.
    Wait,
    /// Observe after a longer, random time, so that two coordinators do not collide again.
    BackOff,
    /// Make a consistent read at this Consul server, to confirm that it leads a quorum.
    ConfirmLeader(SocketAddr),
    /// Take a snapshot of `source` with a stale read, and import it unless its index equals
    /// `imported`, the index of the previous import.
    Copy {
        source: SocketAddr,
        imported: Option<u64>,
    },
    /// Form the cluster from the imported state. This must fail if one of the voters has restarted.
    Commit {
        source: SocketAddr,
        voters: BTreeSet<Voter>,
    },
}

#[derive(Clone, Debug)]
pub enum Event {
    Observed(Observation),
    LeaderConfirmed,
    Copied { index: u64 },
    Failed(String),
}

#[derive(Debug)]
pub struct Cutover {
    address: SocketAddr,
    /// A server that claims to lead, and whether its consistent read has succeeded.
    candidate: Option<(ConsulServer, bool)>,
    /// The last confirmed leader.
    source: Option<ConsulServer>,
    attempt: Option<Attempt>,
    is_fenced: bool,
    /// The reason why the last observation permits no copy from `source`.
    obstacle: Option<String>,
    failure: Option<String>,
}

/// The progress of the copy under one set of standbys.
#[derive(Debug, Default)]
struct Attempt {
    voters: BTreeSet<Voter>,
    imported: Option<u64>,
    /// Set once two consecutive snapshots have had the same index, so that no write is missing.
    is_final: bool,
}

impl Cutover {
    /// Creates the state machine of the standby with this RPC address.
    pub fn new(address: SocketAddr) -> Self {
        Self {
            address,
            candidate: None,
            source: None,
            attempt: None,
            is_fenced: false,
            obstacle: None,
            failure: None,
        }
    }

    /// Returns the server from which all acknowledged writes could be copied.
    pub fn source(&self) -> Option<SocketAddr> {
        self.source.as_ref().filter(|_| self.obstacle.is_none()).map(|source| source.address)
    }

    /// Returns `true` if a majority of Consul's servers are standbys.
    pub fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    /// Returns `true` while the driver must keep the imported state.
    pub fn is_copying(&self) -> bool {
        self.attempt.is_some()
    }

    pub fn problem(&self) -> Option<&str> {
        self.obstacle.as_deref().or(self.failure.as_deref())
    }

    pub fn handle(&mut self, event: Event) -> Action {
        match event {
            Event::Observed(observation) => self.observe(observation),
            Event::LeaderConfirmed => {
                if let Some((_, is_confirmed)) = &mut self.candidate {
                    *is_confirmed = true;
                }
                Action::Observe
            }
            Event::Copied { index } => {
                if let Some(attempt) = &mut self.attempt {
                    attempt.is_final = attempt.imported.replace(index) == Some(index);
                }
                Action::Observe
            }
            Event::Failed(cause) => {
                self.candidate = None;
                self.attempt = None;
                self.failure = Some(cause);
                Action::BackOff
            }
        }
    }

    fn observe(&mut self, observation: Observation) -> Action {
        let Observation { is_prepared, standbys: mut voters, consul } = observation;
        // Accept the candidate only if it still reports itself as leader. Its consistent read alone
        // proves nothing, because a follower would have forwarded that read.
        if let Some((candidate, true)) = self.candidate.take()
            && consul.contains(&candidate)
        {
            self.source = Some(candidate);
        }
        let leaders: Vec<_> = consul.iter().filter(|server| server.is_leader).collect();
        let newest = leaders.first().copied().or(self.source.as_ref()).or_else(|| consul.first());
        voters.retain(|voter| newest.is_some_and(|it| it.peers.contains(&voter.address)));
        let addresses: BTreeSet<_> = voters.iter().map(|voter| voter.address).collect();
        self.is_fenced = newest.is_some_and(|it| addresses.len() > it.peers.len() / 2);
        self.obstacle = self.source.as_ref().and_then(|it| self.check_source(it, &consul).err());
        let attempt = self.attempt.take().filter(|attempt| attempt.voters == voters);
        if !self.is_fenced {
            if let [leader] = leaders[..]
                && self.source.as_ref() != Some(leader)
            {
                self.candidate = Some((leader.clone(), false));
                return Action::ConfirmLeader(leader.address);
            }
            self.failure = None;
            return Action::Wait;
        }
        let Some(source) = self.source().filter(|_| is_prepared) else {
            self.failure = None;
            return Action::Wait;
        };
        match self
            .attempt
            .insert(attempt.unwrap_or_else(|| Attempt { voters, ..Attempt::default() }))
        {
            // Start the first import at once, to use the time until Consul's leader steps down.
            Attempt { imported: None, .. } => Action::Copy { source, imported: None },
            _ if !leaders.is_empty() => Action::Wait,
            Attempt { is_final: true, voters, .. } => {
                Action::Commit { source, voters: voters.clone() }
            }
            Attempt { imported, .. } => Action::Copy { source, imported: *imported },
        }
    }

    fn check_source(&self, source: &ConsulServer, consul: &[ConsulServer]) -> Result<(), String> {
        let ConsulServer { address, term, peers, .. } = source;
        if !peers.contains(&self.address) {
            return Err(format!("Consul's Raft configuration does not list {}", self.address));
        }
        let Some(current) = consul.iter().find(|server| server.address == *address) else {
            return Err(format!("Consul's last leader at {address} does not respond"));
        };
        if consul.iter().any(|it| it.term > *term || it.is_leader && it.address != *address) {
            return Err(format!("Consul has held an election since {address} led in term {term}"));
        }
        if current.connection != source.connection {
            return Err(format!(
                "the connection to Consul's last leader at {address} broke, so it may have \
                 restarted with an older state"
            ));
        }
        if current.peers != *peers {
            return Err("Consul's Raft configuration has changed".into());
        }
        // Neither this standby nor the servers that responded hold an entry of a later term. The
        // remaining servers must not be a majority, or they could have committed one.
        let is_witness = |peer| peer == self.address || consul.iter().any(|it| it.address == peer);
        if peers.iter().filter(|peer| !is_witness(**peer)).count() > peers.len() / 2 {
            return Err("too few of Consul's servers respond to rule out a later leader".into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
