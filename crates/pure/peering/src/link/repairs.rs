//! Tracks the imported services that differ from the peer's version, and limits their repairs
//! (docs/internals/peering-protocol.md, "Deltas"). All names are lowercase.

use std::collections::BTreeMap;

use model::QualifiedName;

use crate::PeerList;
use crate::proof::Digest;

/// Maximum number of services whose last response is tracked. Others are repaired by a new stream.
const MAX_TRACKED: usize = 65_536;
/// Number of tracked services below which the unlisted ones are not worth removing.
const MIN_PRUNED: usize = 64;
/// Maximum number of mismatched services that are tracked.
const MAX_MISMATCHED: usize = 1_024;
/// Number of consecutive attempts after which a difference is reported as an error.
const MAX_ATTEMPTS: u32 = 3;
/// Time between further requests for diverged services, in milliseconds.
const RETRY_INTERVAL_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// Resource ID of each service's last response, and its `After` digest if it was a delta.
    received: BTreeMap<QualifiedName, (String, Option<Digest>)>,
    /// Size of `received` at which its unlisted services are next removed.
    prune_at: usize,
    /// Services whose last reply was a mismatch, with their number of consecutive failed updates.
    mismatched: BTreeMap<QualifiedName, u32>,
    /// Services that differ although the peer has an ACK for them.
    diverged: Vec<QualifiedName>,
    /// Time at which the diverged services are requested even if no proof has arrived.
    overdue_at: u64,
    /// Number of requests for diverged services since the last valid proof.
    requests: u32,
}

impl Repairs {
    pub(super) fn on_received(&mut self, name: QualifiedName, id: &str, after: Option<Digest>) {
        if self.received.len() < MAX_TRACKED || self.received.contains_key(&name) {
            self.received.insert(name, (id.to_owned(), after));
        }
    }

    /// Returns `true` if a delta does not start from the result of the previous one.
    pub(super) fn has_gap(&self, name: &QualifiedName, before: Option<Digest>) -> bool {
        let after = self.received.get(name).and_then(|(_, after)| *after);
        after.zip(before).is_some_and(|(after, before)| after != before)
    }

    /// Records a mismatch. Returns `true` if the service's updates keep failing.
    pub(super) fn on_mismatch(&mut self, name: &QualifiedName, is_failure: bool) -> bool {
        let earlier = self.mismatched.remove(name).unwrap_or(0);
        let failures = earlier.saturating_add(is_failure.into());
        if self.mismatched.len() < MAX_MISMATCHED {
            self.mismatched.insert(name.clone(), failures);
        }
        is_failure && failures > MAX_ATTEMPTS
    }

    pub(super) fn clear_mismatch(&mut self, name: &QualifiedName) {
        self.mismatched.remove(name);
    }

    pub(super) fn retain_listed(&mut self, list: &PeerList) {
        self.mismatched.retain(|name, _| list.retains(name));
    }

    /// Forgets the responses of the services that `list` omits. Call this when the list arrives,
    /// because by the time it is committed, services that only the next list names may follow it.
    pub(super) fn on_list_received(&mut self, list: &PeerList) {
        // Wait until the map has doubled, because a scan for every list would take quadratic time.
        if self.received.len() >= self.prune_at {
            self.received.retain(|name, _| list.retains(name));
            self.prune_at = (2 * self.received.len()).clamp(MIN_PRUNED, MAX_TRACKED);
        }
    }

    /// Returns `true` if a service differs and only a new stream can repair it, because its
    /// mismatch is unresolved or its resource ID is unknown.
    ///
    /// The result is meaningful only when the peer considers all its exports delivered.
    pub(super) fn needs_new_stream(&self) -> bool {
        !self.mismatched.is_empty()
            || self.diverged.iter().any(|name| !self.received.contains_key(name))
    }

    pub(super) fn set_diverged(&mut self, names: Vec<QualifiedName>, now: u64) {
        if self.diverged.is_empty() {
            self.overdue_at = now.saturating_add(RETRY_INTERVAL_MS);
        }
        self.diverged = names;
    }

    pub(super) const fn has_diverged(&self) -> bool {
        !self.diverged.is_empty()
    }

    /// Returns a diverged service that repeated requests have not repaired.
    pub(super) fn unrepaired(&self) -> Option<&QualifiedName> {
        self.diverged.first().filter(|_| self.requests >= MAX_ATTEMPTS)
    }

    /// Returns the resource IDs of the diverged services, if it is time to request them.
    pub(super) fn request_diverged(&mut self, now: u64) -> Vec<String> {
        if self.requests >= MAX_ATTEMPTS && now < self.overdue_at {
            return Vec::new();
        }
        self.requests = self.requests.saturating_add(1);
        self.request(now)
    }

    /// Returns the resource IDs of the diverged services, if their request is overdue. A request
    /// normally waits for a proof, but a peer that is busy or over quota sends none.
    pub(super) fn request_overdue(&mut self, now: u64) -> Vec<String> {
        if now < self.overdue_at { Vec::new() } else { self.request(now) }
    }

    fn request(&mut self, now: u64) -> Vec<String> {
        self.overdue_at = now.saturating_add(RETRY_INTERVAL_MS);
        self.diverged.iter().filter_map(|name| Some(self.received.get(name)?.0.clone())).collect()
    }

    pub(super) const fn on_valid_proof(&mut self) {
        self.requests = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_tracked_in_proportion_to_the_listed_services() {
        let name = |number: usize| QualifiedName::in_default_namespace(&format!("pod-{number}"));
        let mut repairs = Repairs::default();
        for round in 0..1_000_usize {
            repairs.on_received(name(round), "id", Some(1));
            let mut listed = round.saturating_sub(39)..=round;
            repairs.on_list_received(&listed.clone().map(name).collect());
            assert!(repairs.received.len() <= 80, "{round}");
            assert!(listed.all(|number| repairs.has_gap(&name(number), Some(2))));
        }
    }
}
