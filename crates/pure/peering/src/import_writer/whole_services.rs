//! Plans imports while some server cannot apply patches, during an upgrade. Services are logged in
//! full, and one that exceeds an entry becomes visible in parts.

use std::collections::BTreeSet;

use model::{CheckServiceNode, Scope, Str};
use state::{Command, ImportedService, Store, feed::InstanceGroup, imports::ServicePatch};

use super::{ImportWriterOptions, batch::Batch, entries::pack};
use crate::import::{self, InstanceRows};

/// Plans the whole service that results from applying `patch` to the stored one.
pub(super) fn plan_patched(
    patch: ServicePatch,
    store: &Store,
    options: &ImportWriterOptions,
) -> Batch {
    if patch.is_empty() {
        return Batch::new(1, []);
    }
    let ServicePatch { namespace, name, upserts, removed, .. } = patch;
    let removed: BTreeSet<_> =
        removed.iter().map(|(node, id)| import::instance_key(node, id)).collect();
    let scope = Scope::peer(&options.partition, &options.peer_name);
    let group = InstanceGroup::named(&scope, &namespace, &name);
    let stored = group.keys(store).into_iter().filter_map(|key| group.instance(store, &key));
    let remaining = stored
        .filter(|row| !removed.contains(&import::instance_key(&row.node.node, &row.service.id)));
    let mut rows = InstanceRows::default();
    for row in upserts.into_iter().chain(remaining) {
        rows.insert(row);
    }
    let instances = rows.into_sorted();
    plan(vec![ImportedService { namespace, name, instances, from: None, until: None }], options)
}

/// Plans one service of any size, or several that fit in one entry.
pub(super) fn plan(services: Vec<ImportedService>, options: &ImportWriterOptions) -> Batch {
    let ImportWriterOptions { ref id, epoch, .. } = *options;
    let command = |services| Command::ReplaceImported { id: id.clone(), epoch, services };
    match <[ImportedService; 1]>::try_from(services) {
        Ok([service]) if service.instances.is_empty() => Batch::new(1, [command(vec![service])]),
        Ok([service]) => Batch::new(1, split_into_parts(service).map(|part| command(vec![part]))),
        Err(services) => Batch::new(services.len(), [command(services)]),
    }
}

/// Splits a service into parts with adjacent key ranges that cover every instance exactly once.
/// Instances must be sorted by lowercase node name and service ID, as the link delivers them.
fn split_into_parts(service: ImportedService) -> impl Iterator<Item = ImportedService> {
    let ImportedService { namespace, name, instances, .. } = service;
    let parts = pack(instances, CheckServiceNode::approximate_bytes);
    let starts: Vec<Option<(Str, Str)>> =
        parts.iter().skip(1).map(|part| part.first().map(instance_key)).chain([None]).collect();
    let mut from = None;
    parts.into_iter().zip(starts).map(move |(instances, until)| {
        let from = std::mem::replace(&mut from, until.clone());
        ImportedService { namespace: namespace.clone(), name: name.clone(), instances, from, until }
    })
}

fn instance_key(instance: &CheckServiceNode) -> (Str, Str) {
    (instance.node.node.folded().into(), instance.service.id.to_lowercase().into())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::{Node, NodeService};

    use super::*;

    fn instance(number: u32, bytes: usize) -> CheckServiceNode {
        let mut service = NodeService::new("Web".into(), "web".into());
        service.tags = ["x".repeat(bytes).into()].into();
        let node = Node {
            id: "".into(),
            node: format!("Node-{number}").into(),
            address: "".into(),
            datacenter: "".into(),
            partition: "".into(),
            peer_name: "".into(),
            tagged_addresses: Default::default(),
            meta: Default::default(),
            locality: None,
            create_index: 0,
            modify_index: 0,
        };
        CheckServiceNode { node: Arc::new(node), service: Arc::new(service), checks: Vec::new() }
    }

    #[test]
    fn splits_large_service_into_adjacent_ranges() {
        let instances = (1..=5).map(|number| instance(number, 100 * 1024)).collect();
        let service = ImportedService {
            namespace: "default".into(),
            name: "web".into(),
            instances,
            from: None,
            until: None,
        };
        let parts: Vec<ImportedService> = split_into_parts(service).collect();
        let key = |node: &str| Some((Str::from(node), Str::from("web")));
        let ranges: Vec<_> = parts
            .iter()
            .map(|part| (part.from.clone(), part.until.clone(), part.instances.len()))
            .collect();
        let third = key("node-3");
        let fifth = key("node-5");
        assert_eq!(ranges, [(None, third.clone(), 2), (third, fifth.clone(), 2), (fifth, None, 1)]);
    }
}
