//! Tracks the services that exceeded the import quota, and decides when to get them again
//! (docs/internals/peering-protocol.md, "Import quotas"). Only names and sizes stay in memory.

use std::collections::BTreeMap;

use model::QualifiedName;
use model::import_quota::{ImportUsage, OverQuota};
use state::imports::Withheld;

use crate::PeerList;

/// Maximum number of services tracked by name. Any others are recovered by restarting the stream.
const MAX_TRACKED: usize = 4_096;
/// Maximum number of services requested at a time.
const MAX_REQUESTED: usize = 256;
/// Minimum time between two searches for services that fit, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 1_000;
/// Delay of the next search, in milliseconds per withheld instance of the requested services. Large
/// services are requested less often, because the peer resends every instance even if only one
/// fits.
const INTERVAL_PER_INSTANCE_MS: u64 = 5;
const MAX_CHECK_INTERVAL_MS: u64 = 60_000;
/// Minimum age at which a stream is restarted if all rejected instances fit, in milliseconds.
const MIN_STREAM_AGE_MS: u64 = 30_000;
/// Minimum age at which a stream is restarted if only some rejected instances fit, in milliseconds.
/// It is longer, because that is the steady state of a peering at its quota.
const MIN_STREAM_AGE_PARTIAL_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub(super) struct OverQuotaServices {
    /// Services by lowercase name.
    services: BTreeMap<QualifiedName, RejectedService>,
    /// The withheld instances of the last service that was not tracked because of [`MAX_TRACKED`].
    /// They represent all untracked services.
    untracked: Option<Withheld>,
    available: ImportUsage,
    check_at: Option<u64>,
}

#[derive(Debug)]
struct RejectedService {
    resource_id: String,
    withheld: Withheld,
    is_requested: bool,
}

/// A way to make the peer send rejected services again.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    /// Requests the services with these resource IDs.
    Resend(Vec<String>),
    /// Ends the stream, because a new one sends every service.
    Restart,
}

impl OverQuotaServices {
    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty() && self.untracked.is_none()
    }

    pub(super) fn insert(
        &mut self,
        name: QualifiedName,
        resource_id: String,
        withheld: Withheld,
        now: u64,
    ) {
        if self.services.len() < MAX_TRACKED || self.services.contains_key(&name) {
            let service = RejectedService { resource_id, withheld, is_requested: false };
            self.services.insert(name, service);
        } else {
            self.untracked = Some(withheld);
        }
        self.schedule_check(now);
    }

    pub(super) fn withheld(&self, name: &QualifiedName) -> Option<Withheld> {
        self.services.get(name).map(|service| service.withheld)
    }

    pub(super) fn remove(&mut self, name: &QualifiedName) {
        self.services.remove(name);
    }

    pub(super) fn retain_listed(&mut self, list: &PeerList) {
        self.services.retain(|name, _| list.retains(name));
    }

    /// Forgets the untracked services. Call this after a matching proof, which shows that all of
    /// them have since been imported in full.
    pub(super) const fn clear_untracked(&mut self) {
        self.untracked = None;
    }

    pub(super) fn set_available(&mut self, available: ImportUsage, now: u64) {
        self.available = available;
        self.schedule_check(now);
    }

    pub(super) const fn next_timeout(&self) -> Option<u64> {
        self.check_at
    }

    pub(super) fn postpone(&mut self, now: u64) {
        self.check_at = None;
        self.schedule_check(now);
    }

    /// Returns the next recovery step, if one is due and would import at least one instance.
    /// `stream_age` is in milliseconds.
    pub(super) fn poll(&mut self, can_resend: bool, stream_age: u64, now: u64) -> Option<Recovery> {
        self.check_at.take_if(|at| *at <= now)?;
        let unrequested = self.services.values().filter(|service| !service.is_requested);
        let mut waiting = unrequested.map(|service| service.withheld).chain(self.untracked);
        if !waiting.any(|withheld| withheld.fits(self.available)) {
            return None;
        }
        self.schedule_check(now);
        let requested = if can_resend { self.request_fitting() } else { Vec::new() };
        if !requested.is_empty() {
            let services = self.services.values().filter(|service| service.is_requested);
            let instances = services.map(|service| service.withheld.instances).max().unwrap_or(0);
            let interval = instances.saturating_mul(INTERVAL_PER_INSTANCE_MS);
            self.check_at =
                Some(now.saturating_add(interval.clamp(CHECK_INTERVAL_MS, MAX_CHECK_INTERVAL_MS)));
            return Some(Recovery::Resend(requested));
        }
        let missing = self.missing();
        let all_fit =
            missing.instances <= self.available.instances && missing.bytes <= self.available.bytes;
        let min_age = if all_fit { MIN_STREAM_AGE_MS } else { MIN_STREAM_AGE_PARTIAL_MS };
        (stream_age >= min_age).then_some(Recovery::Restart)
    }

    pub(super) fn status(&self) -> Option<OverQuota> {
        (!self.is_empty()).then(|| OverQuota {
            services: self.services.keys().take(OverQuota::MAX_NAMES).cloned().collect(),
            service_count: self.services.len() as u64 + u64::from(self.untracked.is_some()),
            missing: self.missing(),
        })
    }

    fn schedule_check(&mut self, now: u64) {
        if !self.is_empty() && self.check_at.is_none() {
            self.check_at = Some(now.saturating_add(CHECK_INTERVAL_MS));
        }
    }

    /// Marks services as requested until they would use up the capacity, and returns their IDs.
    fn request_fitting(&mut self) -> Vec<String> {
        let mut available = self.available;
        let mut requested = Vec::new();
        let mut waiting: Vec<_> =
            self.services.values_mut().filter(|service| !service.is_requested).collect();
        // Smallest shortfall first, or a service far over the quota could take all freed capacity.
        waiting.sort_by_key(|service| service.withheld.instances);
        for service in waiting {
            if requested.len() < MAX_REQUESTED && service.withheld.fits(available) {
                let missing = service.withheld.missing;
                available.instances = available.instances.saturating_sub(missing.instances);
                available.bytes = available.bytes.saturating_sub(missing.bytes);
                service.is_requested = true;
                requested.push(service.resource_id.clone());
            }
        }
        requested
    }

    fn missing(&self) -> ImportUsage {
        let all = self.services.values().map(|service| service.withheld).chain(self.untracked);
        all.fold(ImportUsage::default(), |sum, withheld| ImportUsage {
            instances: sum.instances.saturating_add(withheld.missing.instances),
            bytes: sum.bytes.saturating_add(withheld.missing.bytes),
        })
    }
}
