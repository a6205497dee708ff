//! Proof that what a peer holds is what we export: one number over everything, made by both sides
//! from the bytes that crossed the wire. Equal numbers prove that nothing was lost, added or left
//! behind.

use std::collections::{BTreeMap, BTreeSet};

use model::QualifiedName;
use sha2::{Digest as _, Sha256};
use wire::peerstream::replication_message::Proof;

use crate::{PeerList, Resource, pruning::Pruning};

/// Most services without instances that are remembered. Nothing is stored for them, so nothing else
/// bounds how many of them a peer may name.
const MAX_EMPTY: usize = 65_536;

/// The digest of one resource, or the exclusive or of the digests of several.
pub(crate) type Digest = u128;

/// The digest of a service without instances: whether it was sent or not makes no difference to
/// what the peer holds.
const NOTHING: Digest = 0;

/// The digest of one resource in its newest form.
pub(crate) fn digest(resource: Resource, id: &str, payload: &[u8]) -> Digest {
    if resource == Resource::ExportedService && payload.is_empty() {
        return NOTHING;
    }
    let mut hasher = Sha256::new();
    for part in [resource.url(), id] {
        hasher.update(part);
        hasher.update([0]);
    }
    hasher.update(payload);
    let hash: [u8; 32] = hasher.finalize().into();
    hash.first_chunk().map_or(NOTHING, |bytes| Digest::from_be_bytes(*bytes))
}

/// Digests by resource, and one number over all of them, kept up to date.
#[derive(Debug)]
pub(crate) struct Ledger<K> {
    /// `None`: what the peer holds is not known, as after a refusal.
    rows: BTreeMap<K, Option<Digest>>,
    sum: Digest,
    unknown: usize,
}

impl<K> Default for Ledger<K> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), sum: NOTHING, unknown: 0 }
    }
}

impl<K: Ord> Ledger<K> {
    pub(crate) fn get(&self, key: &K) -> Option<Option<Digest>> {
        self.rows.get(key).copied()
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.rows.contains_key(key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.rows.keys()
    }

    pub(crate) fn put(&mut self, key: K, digest: Option<Digest>) {
        self.count(digest, true);
        if let Some(old) = self.rows.insert(key, digest) {
            self.count(old, false);
        }
    }

    /// Whether it was there.
    pub(crate) fn remove(&mut self, key: &K) -> bool {
        let old = self.rows.remove(key);
        if let Some(old) = old {
            self.count(old, false);
        }
        old.is_some()
    }

    /// One number over all digests, whatever their order; `None` while one is unknown.
    pub(crate) const fn sum(&self) -> Option<Digest> {
        if self.unknown == 0 { Some(self.sum) } else { None }
    }

    const fn count(&mut self, digest: Option<Digest>, more: bool) {
        match digest {
            Some(digest) => self.sum ^= digest,
            None if more => self.unknown += 1,
            None => self.unknown -= 1,
        }
    }
}

/// The message.
pub(crate) fn message(index: u64, digest: Digest, answers: u64) -> Proof {
    Proof { index, digest: digest.to_be_bytes().to_vec(), answers }
}

/// A resource as proofs count it: in whatever case its name was sent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Held {
    /// A service or a synthetic proxy, [folded](QualifiedName::folded).
    Service(QualifiedName),
    /// The only resource of its type.
    Only(Resource),
}

/// What was imported on a stream: the digest of each resource as it last came.
#[derive(Debug, Default)]
pub(crate) struct Imported {
    digests: Ledger<Held>,
    /// Services that came without instances.
    empty: BTreeSet<QualifiedName>,
    pruning: Pruning,
    /// Names on the peer's list whose service has not come.
    missing: BTreeSet<QualifiedName>,
}

impl Imported {
    /// A resource was committed.
    pub(crate) fn put(&mut self, resource: Held, digest: Digest) {
        let Held::Service(name) = &resource else {
            return self.digests.put(resource, Some(digest));
        };
        self.pruning.hold(name);
        self.missing.remove(name);
        if digest != NOTHING {
            self.empty.remove(name);
            return self.digests.put(resource, Some(digest));
        }
        self.digests.remove(&resource);
        if self.empty.len() < MAX_EMPTY
            && let Held::Service(name) = resource
        {
            self.empty.insert(name);
        }
    }

    /// The newest form of a resource was refused: what is held of it, if anything, is older.
    pub(crate) fn forget(&mut self, resource: &Held) {
        self.digests.remove(resource);
        match resource {
            Held::Service(name) => {
                self.empty.remove(name);
                if self.pruning.list().is_some_and(|list| list.contains(name)) {
                    self.missing.insert(name.clone());
                }
            }
            Held::Only(Resource::ExportedServiceList) => self.pruning = Pruning::default(),
            Held::Only(_) => {}
        }
    }

    /// A list was committed: what it does not keep has gone.
    pub(crate) fn retain(&mut self, list: &PeerList) {
        for name in self.pruning.advance(list).unwrap_or_else(|| self.all_names(list)) {
            let held = Held::Service(name.clone());
            if !list.keeps(&name) {
                self.digests.remove(&held);
                self.empty.remove(&name);
            }
            let came = self.digests.contains(&held) || self.empty.contains(&name);
            if !came && list.contains(&name) {
                self.missing.insert(name);
            } else {
                self.missing.remove(&name);
            }
        }
    }

    /// Every name that is known here or is on `list`.
    fn all_names(&self, list: &PeerList) -> BTreeSet<QualifiedName> {
        let held = self.digests.keys().filter_map(|resource| match resource {
            Held::Service(name) => Some(name),
            Held::Only(_) => None,
        });
        held.chain(&self.empty).chain(&self.missing).chain(list.names()).cloned().collect()
    }

    /// Whether the peer's list came, and every service on it.
    pub(crate) fn is_complete(&self) -> bool {
        self.pruning.list().is_some() && self.missing.is_empty()
    }

    /// Whether this is what the peer says that we hold.
    pub(crate) fn agrees_with(&self, proof: &Proof) -> bool {
        self.digests.sum().is_some_and(|held| proof.digest == held.to_be_bytes())
    }
}

#[cfg(test)]
impl Imported {
    /// How many names are remembered.
    pub(crate) fn names(&self) -> usize {
        self.digests.keys().count() + self.empty.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(id: &str, payload: &[u8]) -> Digest {
        digest(Resource::ExportedService, id, payload)
    }

    fn held(name: &str) -> Held {
        Held::Service(QualifiedName::plain(name))
    }

    fn list(names: &[&str]) -> PeerList {
        names.iter().map(|name| QualifiedName::plain(name)).collect()
    }

    fn holding(all: &[(&str, &[u8])]) -> Imported {
        let mut imported = Imported::default();
        for (id, payload) in all {
            imported.put(held(id), service(id, payload));
        }
        imported
    }

    #[test]
    fn any_difference_shows_and_order_does_not() {
        let all = [service("web", b"1"), service("api", b"2")];
        let proof = message(7, all[1] ^ all[0], 0);
        assert!(holding(&[("web", b"1"), ("api", b"2")]).agrees_with(&proof));
        for other in [
            &[("web", b"1".as_slice())][..],
            &[("web", b"2"), ("api", b"1")],
            &[("web", b"1"), ("api", b"2"), ("db", b"3")],
            &[("web", b"1"), ("api", b"3")],
        ] {
            assert!(!holding(other).agrees_with(&proof), "{other:?}");
        }
    }

    #[test]
    fn a_service_without_instances_counts_for_nothing_but_is_complete() {
        let mut imported = holding(&[("web", b"")]);
        assert!(imported.agrees_with(&message(1, NOTHING, 0)));
        assert!(!imported.is_complete(), "no list yet");
        imported.retain(&list(&["web"]));
        assert!(imported.is_complete());
        imported.retain(&list(&["web", "api"]));
        assert!(!imported.is_complete());
        imported.retain(&list(&["Web"]));
        assert!(imported.is_complete(), "what was missing has left the list");
    }

    #[test]
    fn names_without_instances_do_not_pile_up() {
        let mut imported = holding(&[("web", b"1")]);
        let empty = |imported: &mut Imported, name: String| {
            imported.put(held(&name), NOTHING);
        };
        (0..2 * MAX_EMPTY).for_each(|number| empty(&mut imported, number.to_string()));
        assert_eq!(imported.names(), MAX_EMPTY + 1);
        empty(&mut imported, "web".to_owned());
        imported.put(held("api"), service("api", b"2"));
        assert!(imported.agrees_with(&message(1, service("api", b"2"), 0)));
    }

    #[test]
    fn names_that_lost_their_instances_do_not_pile_up_either() {
        let mut imported = Imported::default();
        for number in 0..2 * MAX_EMPTY {
            let name = number.to_string();
            let digest = service(&name, b"1");
            imported.put(held(&name), digest);
            imported.put(held(&name), NOTHING);
        }
        assert_eq!(imported.names(), MAX_EMPTY);
        assert!(imported.agrees_with(&message(1, NOTHING, 0)));
    }

    #[test]
    fn what_leaves_the_list_takes_its_proxy_along() {
        let mut imported = holding(&[("web", b"1"), ("web-sidecar-proxy", b"2"), ("api", b"3")]);
        imported.retain(&list(&["api"]));
        assert!(imported.agrees_with(&message(1, service("api", b"3"), 0)));
    }
}
