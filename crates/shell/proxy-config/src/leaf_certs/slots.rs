//! The entries of the leaf certificate cache, and their eviction.
//!
//! An entry stays while a request uses it. An idle entry of a service that is registered with the
//! agent goes with that service. The other idle entries share a budget, because any token with
//! `service:write` on a prefix can request any number of names.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use mesh::plan::Identity;
use metrics::CacheSize;
use model::{Caller, intention::Service, join::HostId};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, watch};

use super::leaf::Leaf;

/// Idle time after which any certificate is evicted.
const MAX_IDLE: Duration = Duration::from_secs(72 * 3_600);
/// Idle time before which no certificate is evicted. It covers the pause between two blocking
/// queries, and the restart of a proxy.
const MIN_IDLE: Duration = Duration::from_secs(30);
/// Maximum size of the idle entries that belong to no local service, in bytes.
const MAX_UNOWNED_BYTES: usize = 1 << 20;
/// Approximate size of an entry without its names, certificates and key, in bytes.
const ENTRY_BYTES: usize = 1_024;
/// Minimum time between the evictions that new entries cause, because each visits all entries.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);

type Key = (Identity, Option<HostId>);

/// The certificate of one identity and host.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) identity: Identity,
    pub(super) host: Option<HostId>,
    pub(super) current: watch::Sender<Option<Arc<Leaf>>>,
    /// Held during signing, so that concurrent callers share one request.
    pub(super) signing_lock: AsyncMutex<()>,
    /// The last authorized caller, whose token the servers check when they sign.
    pub(super) caller: Mutex<Caller>,
}

#[derive(Debug, Default)]
pub(super) struct Slots {
    entries: BTreeMap<Key, Entry>,
    evicted_at: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    slot: Arc<Slot>,
    last_used: Instant,
    /// Set if an eviction has found the identity's service at this agent.
    had_owner: bool,
}

impl Slot {
    fn new(identity: &Identity, host: Option<HostId>) -> Self {
        Self {
            identity: identity.clone(),
            host,
            current: watch::Sender::new(None),
            signing_lock: AsyncMutex::default(),
            caller: Mutex::new(Caller::ANONYMOUS),
        }
    }

    pub(super) fn current(&self) -> Option<Arc<Leaf>> {
        self.current.borrow().clone()
    }

    const fn service(&self) -> Option<&Service> {
        match &self.identity {
            Identity::Service(service) | Identity::Ingress { service, .. } => Some(service),
            Identity::MeshGateway { .. } => None,
        }
    }

    fn bytes(&self) -> usize {
        let name = self.service().map_or(0, |service| service.name.len());
        let leaf = self.current().map_or(0, |leaf| {
            leaf.chain_pem.len() + leaf.private_key.expose().len() + leaf.uri.len()
        });
        ENTRY_BYTES + name + leaf
    }
}

impl Slots {
    /// Returns the slot of an identity and host, creating it if necessary. The flag is `true` if
    /// the caller should now call [`Self::evict`].
    pub(super) fn use_slot(
        &mut self,
        identity: &Identity,
        host: Option<HostId>,
        now: Instant,
    ) -> (Arc<Slot>, bool) {
        let mut is_new = false;
        let entry = self.entries.entry((identity.clone(), host)).or_insert_with(|| {
            is_new = true;
            Entry { slot: Arc::new(Slot::new(identity, host)), last_used: now, had_owner: false }
        });
        entry.last_used = now;
        let is_due = is_new && self.evicted_at.is_none_or(|at| now >= at + EVICTION_INTERVAL);
        (Arc::clone(&entry.slot), is_due)
    }

    /// Evicts idle entries. `local` lists the services that are registered with the agent.
    pub(super) fn evict(&mut self, local: &BTreeSet<Service>, now: Instant) {
        self.evicted_at = Some(now);
        let mut unowned: BTreeMap<(Instant, Key), usize> = BTreeMap::new();
        self.entries.retain(|key, entry| {
            if entry.slot.current.receiver_count() > 0 {
                entry.last_used = now;
            }
            let has_owner = entry.slot.service().is_some_and(|service| local.contains(service));
            entry.had_owner |= has_owner;
            let idle = now.saturating_duration_since(entry.last_used);
            // A request or a renewal that holds the slot would otherwise fill an evicted one.
            if idle < MIN_IDLE || Arc::strong_count(&entry.slot) > 1 {
                return true;
            }
            if idle >= MAX_IDLE || entry.had_owner && !has_owner {
                return false;
            }
            if !has_owner {
                unowned.insert((entry.last_used, key.clone()), entry.slot.bytes());
            }
            true
        });
        let mut bytes: usize = unowned.values().sum();
        while bytes > MAX_UNOWNED_BYTES
            && let Some(((_, key), size)) = unowned.pop_first()
        {
            self.entries.remove(&key);
            bytes -= size;
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<Slot>> {
        self.entries.values().map(|entry| Arc::clone(&entry.slot)).collect()
    }

    pub(super) fn size(&self) -> CacheSize {
        let bytes = self.entries.values().map(|entry| entry.slot.bytes()).sum();
        CacheSize { entries: self.entries.len(), bytes }
    }
}

#[cfg(test)]
mod tests {
    use model::Tenancy;

    use super::*;

    fn service(name: &str) -> Service {
        Service { name: name.into(), tenancy: Tenancy::default() }
    }

    fn request(slots: &mut Slots, name: &str, now: Instant) -> (Arc<Slot>, bool) {
        slots.use_slot(&Identity::Service(service(name)), None, now)
    }

    fn has(slots: &Slots, name: &str) -> bool {
        slots.entries.contains_key(&(Identity::Service(service(name)), None))
    }

    #[test]
    fn certificate_goes_with_its_local_service_once_it_is_idle() {
        let mut slots = Slots::default();
        let start = Instant::now();
        let names = ["stays", "goes", "watched", "foreign"];
        for name in names {
            request(&mut slots, name, start);
        }
        let watch = request(&mut slots, "watched", start).0.current.subscribe();
        slots.evict(&BTreeSet::from(["stays", "goes", "watched"].map(service)), start);
        let local = BTreeSet::from([service("stays")]);
        let mut after = |idle: Duration| {
            slots.evict(&local, start + idle);
            names.map(|name| has(&slots, name))
        };
        assert_eq!(after(MIN_IDLE / 2), [true; 4]);
        assert_eq!(after(MIN_IDLE), [true, false, true, true]);
        assert_eq!(after(MAX_IDLE), [false, false, true, false]);
        drop(watch);
        assert_eq!(after(MAX_IDLE + MIN_IDLE), [false; 4]);
    }

    #[test]
    fn certificates_of_other_names_share_a_budget_and_the_least_recently_used_go() {
        let mut slots = Slots::default();
        let start = Instant::now();
        let local = BTreeSet::from([service("local")]);
        request(&mut slots, "local", start);
        let (_signing, _) = request(&mut slots, "signing", start);
        for round in 0..2_000_u64 {
            let now = start + Duration::from_millis(100 * round);
            if round.is_multiple_of(400) {
                request(&mut slots, "polled", now);
            }
            if request(&mut slots, &format!("pod-{round}"), now).1 {
                slots.evict(&local, now);
            }
        }
        // About 300 entries are too recent to count against the budget.
        let beyond_budget = slots.size().bytes - MAX_UNOWNED_BYTES;
        assert!(beyond_budget < 330 * ENTRY_BYTES, "{beyond_budget}");
        assert!(["local", "signing", "polled", "pod-800"].iter().all(|name| has(&slots, name)));
        assert!(!has(&slots, "pod-600"));
    }

    #[test]
    fn only_a_new_entry_causes_an_eviction_and_at_most_once_a_second() {
        let mut slots = Slots::default();
        let start = Instant::now();
        assert!(request(&mut slots, "a", start).1);
        slots.evict(&BTreeSet::new(), start);
        assert!(!request(&mut slots, "b", start).1);
        let later = start + EVICTION_INTERVAL;
        assert_eq!(["a", "c"].map(|name| request(&mut slots, name, later).1), [false, true]);
    }
}
