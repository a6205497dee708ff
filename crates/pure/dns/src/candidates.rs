//! The instances from which an answer is drawn.
//!
//! Finding them takes a pass over the whole service, so they are cached, and updated with the
//! instances that differ in the next query result. An answer then costs only the records that it
//! draws, even if most instances are unhealthy or have an address of the other family.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use imbl::{OrdMap, OrdSet};
use model::{CheckServiceNode, NodeName, Scope, Str, shuffle::SplitMix64};
use parking_lot::Mutex;
use state::{feed::InstanceSet, query::MemberInstances};

use crate::{DomainName, RecordType};

/// Maximum number of questions whose candidates are cached for one query. The least recently asked
/// is evicted.
const MAX_QUESTIONS: usize = 12;

/// The way in which an instance can contribute to the answer to a question.
pub(crate) enum Role {
    /// The instance is unhealthy, or lacks the requested port.
    Unusable,
    /// The instance has no address of the requested family.
    NoRecord,
    /// The instance's address is a host name, which can become a CNAME.
    Alias,
    Record(RecordKey),
}

/// A key that is equal for the instances of one catalog that yield the same record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordKey {
    Address(IpAddr),
    Srv { node: NodeName, address: Str, port: u16 },
}

pub(crate) type Classify<'c> = &'c dyn Fn(&Scope, &CheckServiceNode) -> Role;

/// The candidates of each member of a sameness group. Any other lookup has one member.
pub(crate) type Members = Arc<[MemberInstances<Candidates>]>;

/// Instances at consecutive positions, in no particular order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pool {
    rows: OrdMap<usize, Arc<CheckServiceNode>>,
    positions: OrdSet<PoolKey>,
}

/// The node, namespace, ID and position of an instance.
type PoolKey = (NodeName, Str, Str, usize);

fn pool_key(row: &CheckServiceNode, position: usize) -> PoolKey {
    (row.node.node.clone(), row.service.namespace.clone(), row.service.id.clone(), position)
}

impl Pool {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn get(&self, position: usize) -> Option<&CheckServiceNode> {
        self.rows.get(&position).map(|row| &**row)
    }

    fn push(&mut self, row: &CheckServiceNode) {
        self.put(self.len(), Arc::new(row.clone()));
    }

    fn put(&mut self, position: usize, row: Arc<CheckServiceNode>) {
        self.positions.insert(pool_key(&row, position));
        self.rows.insert(position, row);
    }

    fn take(&mut self, position: usize) -> Option<Arc<CheckServiceNode>> {
        let row = self.rows.remove(&position)?;
        self.positions.remove(&pool_key(&row, position));
        Some(row)
    }

    /// Removes an instance, and moves the last one to its position.
    fn remove(&mut self, row: &CheckServiceNode) {
        let found = self.positions.range(pool_key(row, 0)..pool_key(row, usize::MAX)).next();
        let Some(&(.., position)) = found else { return };
        self.take(position);
        if let Some(last) = self.take(self.len()) {
            self.put(position, last);
        }
    }
}

/// The instances of one catalog, grouped by their [`Role`]. A clone takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidates {
    /// The query result from which the other fields were computed.
    source: InstanceSet,
    usable: usize,
    pub(crate) with_record: Pool,
    pub(crate) aliases: Pool,
    /// Number of instances that yield each record.
    records: OrdMap<RecordKey, usize>,
}

impl Candidates {
    pub(crate) const fn has_usable(&self) -> bool {
        self.usable > 0
    }

    pub(crate) fn distinct_records(&self) -> usize {
        self.records.len()
    }

    fn updated(mut self, member: &MemberInstances, classify: Classify<'_>) -> Self {
        let previous = std::mem::replace(&mut self.source, member.instances.clone());
        let changes = member.instances.changes_from(&previous);
        for row in changes.iter().filter_map(|(old, _)| *old) {
            self.remove(row, classify(&member.scope, row));
        }
        for row in changes.iter().filter_map(|(_, new)| *new) {
            self.insert(row, classify(&member.scope, row));
        }
        self
    }

    fn insert(&mut self, row: &CheckServiceNode, role: Role) {
        match role {
            Role::Unusable => return,
            Role::NoRecord => {}
            Role::Alias => self.aliases.push(row),
            Role::Record(key) => {
                self.with_record.push(row);
                *self.records.entry(key).or_default() += 1;
            }
        }
        self.usable += 1;
    }

    fn remove(&mut self, row: &CheckServiceNode, role: Role) {
        match role {
            Role::Unusable => return,
            Role::NoRecord => {}
            Role::Alias => self.aliases.remove(row),
            Role::Record(key) => {
                self.with_record.remove(row);
                if let Some(count @ 2..) = self.records.remove(&key) {
                    self.records.insert(key, count - 1);
                }
            }
        }
        self.usable = self.usable.saturating_sub(1);
    }
}

/// Finds the candidates of `members`. Classifies only the instances that have changed since
/// `previous`.
pub(crate) fn find_candidates(
    members: &[MemberInstances],
    previous: &[MemberInstances<Candidates>],
    classify: Classify<'_>,
) -> Members {
    let update = |member: &MemberInstances| {
        let old = previous.iter().find(|old| old.scope == member.scope);
        let old = old.map(|old| old.instances.clone()).unwrap_or_default();
        MemberInstances {
            scope: member.scope.clone(),
            is_disconnected: member.is_disconnected,
            instances: old.updated(member, classify),
        }
    };
    members.iter().map(update).collect()
}

/// Iterates over `0..count` in uniformly random order. This is a Fisher-Yates shuffle that stores
/// only the displaced elements, so its cost depends on the number of elements taken.
pub(crate) fn shuffled(count: usize, seed: u64) -> impl Iterator<Item = usize> {
    let mut random = SplitMix64::new(seed);
    let mut displaced = BTreeMap::new();
    (0..count).rev().map(move |last| {
        let chosen = random.next_below(last + 1);
        let tail = displaced.remove(&last).unwrap_or(last);
        if chosen == last { tail } else { displaced.insert(chosen, tail).unwrap_or(chosen) }
    })
}

/// The inputs that determine the candidates, besides the query result and the queried name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Criteria {
    pub(crate) kind: RecordType,
    pub(crate) only_passing: bool,
    pub(crate) translate_wan: bool,
}

#[derive(Debug)]
struct Entry {
    name: DomainName,
    criteria: Criteria,
    members: Members,
}

/// The candidates of the questions that were answered from any result of one query, with the most
/// recent question first.
#[derive(Debug, Default)]
pub struct CandidateCache(Mutex<Vec<Entry>>);

impl CandidateCache {
    /// Returns the candidates of `members`. `classify` runs under a lock, so that concurrent
    /// questions share the work.
    pub(crate) fn get(
        &self,
        name: &DomainName,
        criteria: Criteria,
        members: &[MemberInstances],
        classify: Classify<'_>,
    ) -> Members {
        let mut entries = self.0.lock();
        let is_asked =
            |entry: &Entry| entry.criteria == criteria && entry.name.eq_ignore_case(name);
        let mut entry = match entries.iter().position(is_asked) {
            Some(position) => entries.remove(position),
            None => Entry { name: name.clone(), criteria, members: Members::default() },
        };
        let is_current = entry.members.len() == members.len()
            && entry.members.iter().zip(members).all(|(old, new)| {
                old.scope == new.scope
                    && old.is_disconnected == new.is_disconnected
                    && old.instances.source.ptr_eq(&new.instances)
            });
        if !is_current {
            entry.members = find_candidates(members, &entry.members, classify);
        }
        let found = Arc::clone(&entry.members);
        entries.truncate(MAX_QUESTIONS - 1);
        entries.insert(0, entry);
        found
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, collections::BTreeSet};

    use model::NodeService;
    use serde_json::json;

    use super::*;

    const CRITERIA: Criteria =
        Criteria { kind: RecordType::A, only_passing: false, translate_wan: false };

    /// Returns a member with one instance for each ID and port.
    fn member(ports: &BTreeMap<usize, u16>) -> [MemberInstances; 1] {
        let node = json!({"Node": "n", "Address": "10.0.0.1"});
        let node: Arc<model::Node> = Arc::new(serde_json::from_value(node).unwrap());
        let rows = ports.iter().map(|(id, &port)| {
            let service =
                NodeService { port, ..NodeService::new(format!("{id:03}").into(), "web".into()) };
            CheckServiceNode {
                node: Arc::clone(&node),
                service: service.into(),
                checks: Vec::new(),
            }
        });
        let instances = rows.collect::<Vec<_>>().into();
        [MemberInstances { scope: Scope::default(), is_disconnected: false, instances }]
    }

    fn role(row: &CheckServiceNode) -> Role {
        match row.service.port {
            0 => Role::Unusable,
            1 => Role::NoRecord,
            2 => Role::Alias,
            port => Role::Record(RecordKey::Address([port; 8].into())),
        }
    }

    fn contents(pool: &Pool) -> BTreeSet<(&str, u16)> {
        assert_eq!(pool.positions.len(), pool.len());
        let services = (0..pool.len()).map(|position| &pool.get(position).unwrap().service);
        services.map(|service| (&*service.id, service.port)).collect()
    }

    #[test]
    fn every_order_is_equally_likely() {
        let mut counts: BTreeMap<Vec<usize>, u32> = BTreeMap::new();
        for seed in 0..24_000 {
            *counts.entry(shuffled(4, seed).collect()).or_default() += 1;
        }
        assert_eq!(counts.len(), 24);
        for (mut order, count) in counts {
            assert!((850..1_150).contains(&count), "{order:?}: {count}");
            order.sort_unstable();
            assert_eq!(order, [0, 1, 2, 3]);
        }
    }

    #[test]
    fn an_update_classifies_only_the_changed_instance_and_equals_a_scan() {
        let cache = CandidateCache::default();
        let name = DomainName::parse("web").unwrap();
        let calls = Cell::new(0);
        let mut random = SplitMix64::new(1);
        let mut ports = BTreeMap::new();
        for _ in 0..400 {
            let id = random.next_below(60);
            match random.next_below(10) {
                8.. => ports.remove(&id),
                port => ports.insert(id, port as u16),
            };
            let members = member(&ports);
            let updated = cache.get(&name, CRITERIA, &members, &|_, row| {
                calls.set(calls.get() + 1);
                role(row)
            });
            assert!(calls.take() <= 2);
            let scanned = find_candidates(&members, &[], &|_, row| role(row));
            let [updated, scanned] = [&updated, &scanned].map(|members| {
                let Candidates { usable, with_record, aliases, records, .. } =
                    &members[0].instances;
                (usable, contents(with_record), contents(aliases), Vec::from_iter(records))
            });
            assert_eq!(updated, scanned);
        }
    }

    #[test]
    fn scans_once_for_each_of_the_most_recent_questions() {
        let cache = CandidateCache::default();
        let members = member(&[(0, 80)].into());
        let scans = Cell::new(0);
        let first = (0..=MAX_QUESTIONS).map(|number| format!("web{number}"));
        for name in first.chain((0..=MAX_QUESTIONS).rev().map(|number| format!("WEB{number}"))) {
            cache.get(&DomainName::parse(&name).unwrap(), CRITERIA, &members, &|_, row| {
                scans.set(scans.get() + 1);
                role(row)
            });
        }
        assert_eq!(scans.get(), MAX_QUESTIONS + 2);
    }
}
