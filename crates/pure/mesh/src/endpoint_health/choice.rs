//! The choice of a call's first endpoint, and of further ones after late or failed dials.

use std::time::Duration;

use super::{cluster::ClusterHealth, endpoint::Rank, policy::Balancing};
use crate::{
    choose::{choose, choose_by_hash, choose_nearest},
    plan::{Endpoint, EndpointList, mix},
    sidecar::HostPort,
};

/// Maximum number of one call's dials in one cluster.
const MAX_DIALS: usize = 5;
/// Maximum length of a list that is searched for a second candidate. A longer one is sampled.
const MAX_SEARCHED: usize = 32;

/// One of a call's dials that has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    pub address: HostPort,
    pub started_at: Duration,
    pub has_failed: bool,
}

/// The inputs of one choice.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choice<'c> {
    pub hash: Option<u64>,
    /// The call's dials in this cluster, oldest first.
    pub dials: &'c [Dial],
    /// The endpoints of a request's earlier attempts, which a retry avoids if it can.
    pub retried: &'c [HostPort],
    /// `true` once no member of the failover cluster has a reachable endpoint left.
    pub is_last_resort: bool,
    pub random: u64,
    pub now: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pick {
    Endpoint(HostPort),
    /// The call may neither dial again nor fail over yet.
    Wait,
    /// The call may go on to the next member of its failover cluster.
    Exhausted,
}

impl ClusterHealth {
    pub fn pick(&mut self, list: &EndpointList, choice: &Choice<'_>) -> Pick {
        self.record_use(list, choice.now);
        let hash = choice.hash.filter(|_| self.policy.balancing == Balancing::Hash);
        let choice = &Choice { hash, ..*choice };
        if self.avoided.is_empty() && choice.dials.is_empty() && choice.retried.is_empty() {
            return self.balance(list, choice, |_| true).map_or(Pick::Exhausted, Pick::Endpoint);
        }
        let pick = self.pick_around_faults(list, choice);
        if let Pick::Endpoint(address) = &pick
            && let Some(endpoint) = self.endpoints.get_mut(address)
        {
            endpoint.record_choice(&self.policy, choice.now);
        }
        pick
    }

    fn pick_around_faults(&self, list: &EndpointList, choice: &Choice<'_>) -> Pick {
        let Choice { dials, now, .. } = *choice;
        let mut pending = dials.iter().filter(|it| !it.has_failed);
        if pending.clone().any(|it| now < it.started_at + self.dial_delay(&it.address)) {
            return Pick::Wait;
        }
        // Another dial of the same address does not extend the wait.
        let holds_call = pending.any(|Dial { address, .. }| {
            let delay = self.policy.failover_delay(&self.dials(address));
            self.rank(address, now) < Rank::Unreachable
                && dials.iter().all(|it| it.address != *address || now < it.started_at + delay)
        });
        let keeps_hash = holds_call && choice.hash.is_some();
        let untried = if keeps_hash { None } else { self.untried(list, choice) };
        // A late dial is more likely to succeed than an instance whose requests fail.
        let untried = untried.filter(|it| !holds_call || self.rank(it, now) != Rank::Failing);
        let may_dial = dials.len() < MAX_DIALS;
        match untried {
            Some(address) if may_dial => Pick::Endpoint(address),
            Some(_) if !choice.is_last_resort => Pick::Wait,
            _ if holds_call || choice.is_last_resort => {
                let otherwise = if holds_call { Pick::Wait } else { Pick::Exhausted };
                self.redial(choice).filter(|_| may_dial).map_or(otherwise, Pick::Endpoint)
            }
            _ => Pick::Exhausted,
        }
    }

    fn rank(&self, address: &HostPort, now: Duration) -> Rank {
        self.endpoints.get(address).map_or(Rank::Healthy, |it| it.rank(&self.policy, now))
    }

    /// Chooses among the best endpoints that the call has not dialed.
    fn untried(&self, list: &EndpointList, choice: &Choice<'_>) -> Option<HostPort> {
        // As in Envoy, a request with a hash is retried on the endpoint that the hash selects.
        let (ranks, retried): (&[Rank], _) = match choice.hash {
            _ if choice.is_last_resort => (&[Rank::Unreachable], &[][..]),
            Some(_) => (&[Rank::Suspect, Rank::Failing], &[][..]),
            None => (&[Rank::Healthy, Rank::Suspect, Rank::Failing], choice.retried),
        };
        let among = |worst: Rank, excluded: &[HostPort]| {
            self.balance(list, choice, |endpoint| {
                let address = endpoint.host_port();
                self.rank(&address, choice.now) <= worst
                    && !excluded.contains(&address)
                    && choice.dials.iter().all(|it| it.address != address)
            })
        };
        ranks.iter().find_map(|worst| {
            among(*worst, retried).or_else(|| retried.first().and_then(|_| among(*worst, &[])))
        })
    }

    /// Returns a gateway whose dials are all late. By now it may avoid the path that they took.
    fn redial(&self, Choice { dials, now, .. }: &Choice<'_>) -> Option<HostPort> {
        let due = dials.iter().filter(|_| self.policy.is_imported).filter_map(|dial| {
            let mut same = dials.iter().filter(|it| it.address == dial.address);
            let count = same.clone().count() as u32;
            let delay = self.dial_delay(&dial.address) * 2_u32.saturating_pow(count - 1);
            let is_due = same.all(|it| !it.has_failed && *now >= it.started_at + delay);
            is_due.then(|| (self.rank(&dial.address, *now), count, &dial.address))
        });
        due.min().map(|(.., address)| address.clone())
    }

    fn balance(
        &self,
        list: &EndpointList,
        choice: &Choice<'_>,
        is_usable: impl Fn(&Endpoint) -> bool,
    ) -> Option<HostPort> {
        let first = match (&self.policy.locality, choice.hash) {
            (Some(own), hash) => choose_nearest(list, own, hash, choice.random, &is_usable),
            (None, Some(hash)) => choose_by_hash(list, hash, &is_usable),
            (None, None) => choose(list, choice.random, &is_usable),
        }?;
        let choices = match self.policy.balancing {
            _ if list.len() == 1 => 1,
            Balancing::Random | Balancing::Hash => 1,
            Balancing::LessBusy => 2,
            Balancing::LeastRequest { choices } => choices,
        };
        let best = (1..choices).fold(first, |best, round| {
            let random = mix(choice.random.wrapping_add(u64::from(round) << 32));
            self.less_busy(list, best, random, choice.now, &is_usable).unwrap_or(best)
        });
        Some(best.host_port())
    }

    /// Returns another endpoint, chosen at random, if it has fewer requests than `best`.
    fn less_busy<'l>(
        &self,
        list: &'l EndpointList,
        best: &Endpoint,
        random: u64,
        now: Duration,
        is_usable: &dyn Fn(&Endpoint) -> bool,
    ) -> Option<&'l Endpoint> {
        let requests = self.endpoints.get(&best.host_port()).filter(|it| it.requests > 0)?.requests;
        let locality = self.policy.locality.as_ref();
        let is_candidate = |it: &Endpoint| {
            it.key() != best.key()
                && (it.weight == best.weight || self.policy.balancing != Balancing::LessBusy)
                && locality.is_none_or(|own| it.proximity(own) == best.proximity(own))
                && is_usable(it)
        };
        let other = match locality {
            _ if list.len() <= MAX_SEARCHED => choose(list, random, is_candidate),
            Some(own) => list.pick_nearest(own, random).filter(|it| is_candidate(it)),
            None => list.pick(random).filter(|it| is_candidate(it)),
        }?;
        // An instance that fails at once is never busy, and would attract every request.
        let is_better = self.endpoints.get(&other.host_port()).is_none_or(|it| {
            u64::from(it.requests) * u64::from(best.weight)
                < u64::from(requests) * u64::from(other.weight)
                && !it.has_recent_errors(now)
        });
        is_better.then_some(other)
    }
}
