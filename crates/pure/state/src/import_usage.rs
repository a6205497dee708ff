//! Counts the instances and bytes imported from each peer.
//!
//! Every imported catalog row has a charge, so a node that several services share counts once.
//! Charges decide which instances a log entry adds, so changing one needs a new apply version.
//!
//! A change of health or of an IP address never raises a charge: statuses and addresses have a
//! minimum size, and an instance pays for its aggregate check whether or not it has one.

use std::collections::BTreeMap;

use imbl::OrdMap;
use model::{
    HealthCheck, Node, NodeService, Scope, Str,
    catalog::{Locality, Tags, VIRTUAL_IP_TAG},
    import_quota::ImportUsage,
};

use crate::{Key, keys::scope_prefix, table::Table};

/// Name of the check into which an exporter aggregates an instance's health. Its ID is the
/// instance's ID, a colon and this name.
pub(crate) const AGGREGATE_CHECK: &str = "overall-check";

const NODE_BYTES: usize = 256;
const SERVICE_BYTES: usize = 512;
const CHECK_BYTES: usize = 384;
/// Overhead of a string in a list or a map, in bytes.
const ITEM_BYTES: usize = 16;
/// Minimum charge for an address, which covers any IPv6 address.
const MIN_ADDRESS_BYTES: usize = 48;
/// Bytes of a check's name, and of its status, that [`CHECK_BYTES`] already covers. Only the excess
/// is charged, so a change between the standard statuses costs nothing.
const INCLUDED_LABEL_BYTES: usize = 16;
/// Number of times that a key is charged, because the row and its indexes repeat the names in it.
const KEY_COPIES: usize = 3;

/// Saturating arithmetic on both parts of an [`ImportUsage`].
pub(crate) trait Arithmetic: Copy + Eq {
    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self;

    fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn fits(self, available: Self) -> bool {
        self.combine(available, u64::min) == self
    }
}

impl Arithmetic for ImportUsage {
    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            instances: operation(self.instances, other.instances),
            bytes: operation(self.bytes, other.bytes),
        }
    }
}

/// Running sums of the charges of all imported rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsageIndex {
    /// Key: (partition, peer).
    by_peer: OrdMap<Key, ImportUsage>,
    pub(crate) total: ImportUsage,
}

impl UsageIndex {
    pub(crate) fn of_peer(&self, scope: &Scope) -> ImportUsage {
        self.by_peer.get(&scope_prefix(scope)).copied().unwrap_or_default()
    }

    /// Adds the imported rows of a table that was loaded from a snapshot.
    pub(crate) fn count<V: Charged>(&mut self, table: &Table<V>) {
        for (key, row) in &table.rows {
            self.record(key, None, Some(&*row.value));
        }
    }

    /// Accounts for new rows of a peer.
    pub(crate) fn add(&mut self, scope: &Scope, added: ImportUsage) {
        self.total = self.total.plus(added);
        let usage = self.by_peer.entry(scope_prefix(scope)).or_default();
        *usage = usage.plus(added);
    }

    /// Accounts for a change of the catalog row at `key`. Local rows are ignored.
    pub(crate) fn record<V: Charged>(&mut self, key: &Key, before: Option<&V>, after: Option<&V>) {
        if key.has_empty_second_part() {
            return;
        }
        let [freed, added] = [before, after].map(|row| charge_of(key, row));
        let Some(peer) = key.head(2).filter(|_| freed != added) else { return };
        self.total = self.total.minus(freed).plus(added);
        let usage = self.by_peer.get(&peer).copied().unwrap_or_default().minus(freed).plus(added);
        if usage == ImportUsage::default() {
            self.by_peer.remove(&peer);
        } else {
            self.by_peer.insert(peer, usage);
        }
    }
}

/// A catalog row that counts against import quotas.
pub(crate) trait Charged {
    fn charge(&self, key: &Key) -> ImportUsage;
}

pub(crate) fn charge_of<V: Charged>(key: &Key, row: Option<&V>) -> ImportUsage {
    row.map(|row| row.charge(key)).unwrap_or_default()
}

impl Charged for Node {
    fn charge(&self, key: &Key) -> ImportUsage {
        let tagged = self.tagged_addresses.iter();
        let bytes = NODE_BYTES
            + key_bytes(key)
            + self.id.len()
            + self.datacenter.len()
            + address_bytes(&self.address)
            + tagged.map(|(tag, address)| tagged_bytes(tag, address)).sum::<usize>()
            + map_bytes(&self.meta)
            + locality_bytes(self.locality.as_ref());
        ImportUsage { instances: 0, bytes: bytes as u64 }
    }
}

impl Charged for NodeService {
    fn charge(&self, key: &Key) -> ImportUsage {
        // Do not charge for the virtual IP, because the store assigns it after the quota check.
        let tagged = self.tagged_addresses.iter().filter(|(tag, _)| &***tag != VIRTUAL_IP_TAG);
        let peer_meta = self.connect.peer_meta.as_ref().map_or(0, |meta| {
            list_bytes(&meta.sni) + list_bytes(&meta.spiffe_id) + meta.protocol.as_str().len()
        });
        let identity = key_bytes(key) + copied_bytes(&self.service, &self.tags);
        let aggregate_check = CHECK_BYTES + identity;
        let bytes = SERVICE_BYTES
            + identity
            + aggregate_check
            + self.kind.as_str().len()
            + address_bytes(&self.address)
            + self.socket_path.len()
            + tagged.map(|(tag, value)| tagged_bytes(tag, &value.address)).sum::<usize>()
            + self.ports.iter().map(|port| ITEM_BYTES + port.name.len()).sum::<usize>()
            + map_bytes(&self.meta)
            + locality_bytes(self.locality.as_ref())
            + self.proxy.destination_service_name.len()
            + self.proxy.destination_service_id.len()
            + peer_meta;
        ImportUsage { instances: 1, bytes: bytes as u64 }
    }
}

impl Charged for HealthCheck {
    fn charge(&self, key: &Key) -> ImportUsage {
        check_charge(self, key, copied_bytes(&self.service_name, &self.service_tags))
    }
}

/// Returns the charge of a check that holds `copied` bytes of its service's name and tags.
pub(crate) fn check_charge(check: &HealthCheck, key: &Key, copied: usize) -> ImportUsage {
    let labels = [&*check.name, check.status.as_str()];
    let texts = [&check.notes, &check.output, &check.kind, &check.interval, &check.timeout];
    let mut bytes = texts.iter().map(|text| text.len()).sum::<usize>()
        + labels.iter().map(|text| text.len().saturating_sub(INCLUDED_LABEL_BYTES)).sum::<usize>();
    if !is_aggregate(check) {
        bytes += CHECK_BYTES + key_bytes(key) + check.service_id.len() + copied;
    }
    ImportUsage { instances: 0, bytes: bytes as u64 }
}

/// Returns the size of the fields that the store copies from a service into each of its checks.
pub(crate) fn copied_bytes(name: &str, tags: &Tags) -> usize {
    name.len() + ITEM_BYTES * tags.len() + tags.text_bytes()
}

fn is_aggregate(check: &HealthCheck) -> bool {
    !check.service_id.is_empty()
        && check.check_id.rsplit_once(':') == Some((&*check.service_id, AGGREGATE_CHECK))
}

fn key_bytes(key: &Key) -> usize {
    KEY_COPIES * key.bytes().len()
}

fn address_bytes(address: &str) -> usize {
    address.len().max(MIN_ADDRESS_BYTES)
}

fn tagged_bytes(tag: &str, address: &str) -> usize {
    2 * ITEM_BYTES + tag.len() + address_bytes(address)
}

fn list_bytes(items: &[Str]) -> usize {
    items.iter().map(|item| ITEM_BYTES + item.len()).sum()
}

fn map_bytes(map: &BTreeMap<Str, Str>) -> usize {
    map.iter().map(|(key, value)| 2 * ITEM_BYTES + key.len() + value.len()).sum()
}

fn locality_bytes(locality: Option<&Locality>) -> usize {
    locality.map_or(0, |locality| locality.region.len() + locality.zone.len())
}
