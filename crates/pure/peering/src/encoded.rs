//! A version of an exported service, with each instance encoded, and hashed once a delta needs it.
//!
//! Versions share their unchanged instances. A stream can therefore hold the version that its peer
//! has in constant space, and find the difference to a later one in proportion to its size.

use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, ordmap::DiffItem};
use model::{NodeName, Str};
use state::Key;
use wire::Message;
use wire::fields::put_field;
use wire::peerstream::ExportedService;
use wire::service::{
    CheckServiceNode as WireInstance, NodeService, PeeringServiceMeta, ServiceConnect,
};

use crate::delta::{RangeDigests, RangeSet, instance_hash, key_hash, sni_hash};
use crate::import::{LocalNames, decode_service};
use crate::proof::{self, Digest};
use crate::{Resource, resource::ENTRIES_FIELD};

/// Size up to which a service's instances are hashed only on demand, in bytes. Such a service is
/// first sent whole, and may never need a delta. A larger one is hashed while it is encoded, which
/// can run beside the streams.
const MAX_UNHASHED_BYTES: usize = 16 * 1024;

/// The instances of a service or a synthetic proxy. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub struct EncodedService {
    /// ID of the resource.
    id: Str,
    instances: OrdMap<Key, Arc<EncodedInstance>>,
    /// Sum of the instances' hashes, once the service has exceeded [`MAX_UNHASHED_BYTES`].
    hash_sum: Option<u128>,
    bytes: usize,
    payload_digest: Arc<OnceLock<Digest>>,
    sni: Option<Arc<Sni>>,
}

#[derive(Debug)]
pub(crate) struct EncodedInstance {
    hashes: OnceLock<Hashes>,
    pub(crate) node: Box<str>,
    pub(crate) id: Box<str>,
    /// The `Node` field, which the instances on one node share.
    node_field: Arc<[u8]>,
    other_fields: Box<[u8]>,
}

#[derive(Clone, Copy, Debug)]
struct Hashes {
    key: u64,
    instance: u128,
}

/// One peer's SNI, which is added to every instance.
#[derive(Debug)]
struct Sni {
    /// A second `Service` field, which protobuf merges into the first.
    field: Vec<u8>,
    hash: u128,
}

#[derive(Debug)]
pub(crate) enum Change {
    Upsert(Arc<EncodedInstance>),
    Remove(Arc<EncodedInstance>),
}

impl EncodedService {
    /// Encodes the payload of the resource `id`.
    pub fn new(id: &str, payload: ExportedService) -> Self {
        let mut service = Self::default();
        for instance in payload.nodes {
            let (node, instance_id) = node_and_id(&instance);
            let key = Key::of(&[&NodeName::of(&node).key(), &instance_id.to_lowercase()]);
            service.put(id, key, Some(instance));
        }
        service
    }

    /// Replaces or removes one instance of the resource `id`.
    pub(crate) fn put(&mut self, id: &str, key: Key, instance: Option<WireInstance>) {
        if *self.id != *id {
            self.id = id.into();
        }
        let new = instance.map(|instance| self.encode(&key, instance));
        if new.as_ref() == self.instances.get(&key) {
            return;
        }
        let old = match &new {
            Some(new) => self.instances.insert(key, Arc::clone(new)),
            None => self.instances.remove(&key),
        };
        let changed = [new.as_deref(), old.as_deref()];
        let [added, removed] = changed.map(|it| it.map_or(0, EncodedInstance::bytes));
        self.bytes = self.bytes + added - removed;
        if let Some(sum) = self.hash_sum {
            let [added, removed] = changed.map(|it| it.map_or(0, |it| it.hashes(id).instance));
            self.hash_sum = Some(sum.wrapping_add(added).wrapping_sub(removed));
        } else if self.bytes > MAX_UNHASHED_BYTES {
            self.hash_sum = Some(self.sum_hashes());
        }
        self.payload_digest = Arc::default();
    }

    fn encode(&self, key: &Key, mut instance: WireInstance) -> Arc<EncodedInstance> {
        let (node, instance_id) = node_and_id(&instance);
        let node_field =
            WireInstance { node: instance.node.take(), ..WireInstance::default() }.encode_to_vec();
        let other_fields = instance.encode_to_vec();
        // Share the encoded node with a preceding instance on the same node, to save memory. Keys
        // sort by node, so only the nearest instances need to be checked.
        let preceding = self.instances.range::<_, Key>(..=key).rev().take(2);
        let shared = preceding.map(|(_, it)| &it.node_field).find(|it| it[..] == node_field[..]);
        Arc::new(EncodedInstance {
            hashes: OnceLock::new(),
            node,
            id: instance_id,
            node_field: shared.cloned().unwrap_or_else(|| node_field.into()),
            other_fields: other_fields.into(),
        })
    }

    /// Adds one peer's SNI to instances that have none.
    pub(crate) fn with_sni(self, sni: String) -> Self {
        let hash = sni_hash(&sni);
        let peer_meta = Some(PeeringServiceMeta { sni: vec![sni], ..Default::default() });
        let connect = Some(ServiceConnect { peer_meta, ..ServiceConnect::default() });
        let service = Some(NodeService { connect, ..NodeService::default() });
        let field = WireInstance { service, ..WireInstance::default() }.encode_to_vec();
        Self { sni: Some(Arc::new(Sni { field, hash })), payload_digest: Arc::default(), ..self }
    }

    pub(crate) fn count(&self) -> usize {
        self.instances.len()
    }

    /// Returns the size of all instances, without their framing.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.count() * self.sni_field().len()
    }

    pub(crate) fn bytes_of(&self, change: &Change) -> usize {
        match change {
            Change::Upsert(instance) => instance.bytes() + self.sni_field().len(),
            Change::Remove(instance) => instance.node.len() + instance.id.len(),
        }
    }

    /// Returns the digest that deltas carry.
    pub(crate) fn digest(&self) -> u128 {
        let sum = self.hash_sum.unwrap_or_else(|| self.sum_hashes());
        sum.wrapping_add(self.sni_hash().wrapping_mul(self.count() as u128))
    }

    pub(crate) fn key_hash_of(&self, instance: &EncodedInstance) -> u64 {
        instance.hashes(&self.id).key
    }

    fn sum_hashes(&self) -> u128 {
        self.instances.values().map(|it| it.hashes(&self.id).instance).fold(0, u128::wrapping_add)
    }

    /// Returns the encoded `ExportedService`.
    pub fn payload(&self) -> Vec<u8> {
        // Sort the instances again, because a payload's order is case-sensitive and the map's keys
        // are not.
        let mut instances: Vec<_> = self.instances.values().collect();
        instances.sort_by(|a, b| (&a.node, &a.id).cmp(&(&b.node, &b.id)));
        let mut payload = Vec::with_capacity(self.bytes() + 4 * self.count());
        for instance in instances {
            self.append(&mut payload, instance);
        }
        payload
    }

    /// Returns the contribution of [`Self::payload`] to proofs. It is computed once per version.
    pub(crate) fn payload_digest(&self, id: &str) -> Digest {
        let compute = || proof::digest(Resource::ExportedService, id, &self.payload());
        *self.payload_digest.get_or_init(compute)
    }

    /// Appends an instance to an encoded `ExportedService`.
    pub(crate) fn append(&self, payload: &mut Vec<u8>, instance: &EncodedInstance) {
        let fields = [&*instance.node_field, &*instance.other_fields, self.sni_field()];
        put_field(payload, ENTRIES_FIELD, &fields.concat());
    }

    pub(crate) fn changes_from(&self, old: &Self) -> Vec<Change> {
        let changes = old.instances.diff(&self.instances).map(|item| match item {
            DiffItem::Add(_, new) | DiffItem::Update { new: (_, new), .. } => {
                Change::Upsert(Arc::clone(new))
            }
            DiffItem::Remove(_, old) => Change::Remove(Arc::clone(old)),
        });
        changes.collect()
    }

    pub(crate) fn differing_ranges(&self, other: &RangeDigests) -> RangeSet {
        let sni = self.sni_hash();
        let hashes = self.instances.values().map(|it| it.hashes(&self.id));
        other.differing(hashes.map(|it| (it.key, it.instance.wrapping_add(sni))))
    }

    /// Iterates over the instances from `start`, or over all of them.
    pub(crate) fn iter_from(
        &self,
        start: Option<Key>,
    ) -> impl Iterator<Item = (&Key, &Arc<EncodedInstance>)> {
        let start = start.map_or(Bound::Unbounded, Bound::Included);
        self.instances.range::<_, Key>((start, Bound::Unbounded))
    }

    fn sni_field(&self) -> &[u8] {
        self.sni.as_ref().map(|sni| sni.field.as_slice()).unwrap_or_default()
    }

    pub(crate) fn sni_hash(&self) -> u128 {
        self.sni.as_ref().map_or(0, |sni| sni.hash)
    }
}

impl EncodedInstance {
    fn bytes(&self) -> usize {
        self.node_field.len() + self.other_fields.len()
    }

    /// Returns the hashes of an instance of the resource `id`. They are computed once for all
    /// versions and streams.
    fn hashes(&self, id: &str) -> Hashes {
        *self.hashes.get_or_init(|| {
            let fields = [&*self.node_field, &*self.other_fields].concat();
            let mut payload = Vec::new();
            put_field(&mut payload, ENTRIES_FIELD, &fields);
            Hashes { key: key_hash(&self.node, &self.id), instance: imported_hash(id, &payload) }
        })
    }
}

/// Compares the encodings, from which the other fields derive.
impl PartialEq for EncodedInstance {
    fn eq(&self, other: &Self) -> bool {
        self.other_fields == other.other_fields && self.node_field == other.node_field
    }
}

impl Eq for EncodedInstance {}

fn node_and_id(instance: &WireInstance) -> (Box<str>, Box<str>) {
    let node = instance.node.as_ref().map_or("", |node| &node.node);
    let id = instance.service.as_ref().map_or("", |service| &service.id);
    (node.into(), id.into())
}

/// Hashes the row that an importer decodes from a payload of one instance. An invalid instance gets
/// a hash that no row has, so it is sent and the importer reports the cause.
fn imported_hash(id: &str, payload: &[u8]) -> u128 {
    let local = LocalNames { peer_name: Str::default(), partition: Str::default() };
    let decoded = decode_service(id, payload, &local).ok();
    let hash = decoded.and_then(|service| service.instances.first().map(instance_hash));
    hash.unwrap_or_else(|| proof::digest(Resource::ExportedService, id, payload))
}

#[cfg(test)]
pub(crate) mod tests {
    use wire::service::Node;

    use super::*;

    fn instance(number: usize, port: i32) -> WireInstance {
        let node = Node { node: format!("node-{number}"), ..Node::default() };
        let service = NodeService {
            id: "web".into(),
            service: "web".into(),
            tags: vec!["t".repeat(100)],
            port,
            ..NodeService::default()
        };
        WireInstance { node: Some(node), service: Some(service), checks: Vec::new() }
    }

    pub(crate) fn web(count: usize) -> EncodedService {
        let nodes = (0..count).map(|number| instance(number, 80)).collect();
        EncodedService::new("web", ExportedService { nodes })
    }

    pub(crate) fn hashed_count(service: &EncodedService) -> usize {
        service.instances.values().filter(|it| it.hashes.get().is_some()).count()
    }

    #[test]
    fn only_a_large_service_is_hashed_while_it_is_encoded() {
        assert_eq!(hashed_count(&web(20)), 0);
        assert_eq!(hashed_count(&web(200)), 200);
    }

    #[test]
    fn digest_equals_that_of_the_imported_rows_at_any_size() {
        let local = LocalNames { peer_name: "beta".into(), partition: "default".into() };
        for count in [20, 200] {
            let mut service = web(count);
            let edits = [(0, Some(81)), (1, None), (count, Some(80)), (count, Some(80))];
            for (number, port) in edits {
                let key = Key::of(&[&format!("node-{number}"), "web"]);
                service.put("web", key, port.map(|port| instance(number, port)));
                let rows = decode_service("web", &service.payload(), &local).unwrap().instances;
                let expected = rows.iter().map(instance_hash).fold(0, u128::wrapping_add);
                assert_eq!(service.digest(), expected);
            }
        }
    }
}
