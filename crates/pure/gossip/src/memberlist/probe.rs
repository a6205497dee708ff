//! Probes in progress: this member's own, and those that it runs for others.

use std::{collections::VecDeque, net::SocketAddr, time::Duration};

use crate::codec::{Alive, Ping};

/// Maximum health score. The probe interval is multiplied by the score plus one.
const MAX_HEALTH_SCORE: u32 = 7;
/// Maximum number of concurrent probes on behalf of other members.
const MAX_RELAYS: usize = 1_024;

#[derive(Debug)]
pub(super) struct Probe {
    pub(super) ping: Ping,
    pub(super) target: Alive,
    pub(super) sent: Duration,
    /// Time at which indirect probes are requested. `None` once they have been.
    pub(super) escalate_at: Option<Duration>,
    pub(super) deadline: Duration,
    pub(super) expected_nacks: u32,
    pub(super) nacks: u32,
    pub(super) acked_over_tcp: bool,
}

impl Probe {
    /// Returns the increase of the health score if the probe fails. Only missing nacks count,
    /// because each received one shows that this member's own network works.
    pub(super) const fn penalty(&self) -> u32 {
        if self.expected_nacks == 0 { 1 } else { self.expected_nacks.saturating_sub(self.nacks) }
    }
}

/// A probe on behalf of another member.
#[derive(Debug)]
pub(super) struct Relay {
    pub(super) sequence: u32,
    pub(super) requester: SocketAddr,
    pub(super) requester_sequence: u32,
    pub(super) wants_nack: bool,
    pub(super) deadline: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Probes {
    pub(super) current: Option<Probe>,
    /// Start of the next probe.
    pub(super) next_at: Duration,
    /// Ordered by deadline.
    relays: VecDeque<Relay>,
    health_score: u32,
}

impl Probes {
    pub(super) const fn health_score(&self) -> u32 {
        self.health_score
    }

    pub(super) fn worsen_health(&mut self, amount: u32) {
        self.health_score = (self.health_score + amount).min(MAX_HEALTH_SCORE);
    }

    pub(super) const fn improve_health(&mut self) {
        self.health_score = self.health_score.saturating_sub(1);
    }

    pub(super) fn with_sequence(&mut self, sequence: u32) -> Option<&mut Probe> {
        self.current.as_mut().filter(|probe| probe.ping.sequence == sequence)
    }

    /// Returns `false` if too many relays are in progress.
    pub(super) fn add_relay(&mut self, relay: Relay) -> bool {
        let has_capacity = self.relays.len() < MAX_RELAYS;
        self.relays.extend(has_capacity.then_some(relay));
        has_capacity
    }

    pub(super) fn take_relay(&mut self, sequence: u32) -> Option<Relay> {
        self.relays.remove(self.relays.iter().position(|relay| relay.sequence == sequence)?)
    }

    pub(super) fn pop_expired_relay(&mut self, now: Duration) -> Option<Relay> {
        self.relays.pop_front_if(|relay| relay.deadline <= now)
    }

    pub(super) fn next_deadline(&self, has_peers: bool) -> Option<Duration> {
        let own = match &self.current {
            Some(probe) => Some(probe.escalate_at.unwrap_or(probe.deadline)),
            None => has_peers.then_some(self.next_at),
        };
        own.into_iter().chain(self.relays.front().map(|relay| relay.deadline)).min()
    }
}
