//! Packs imported services into Raft log entries. Several small services share one entry, and a
//! large service is split across several entries.

use std::collections::VecDeque;

use model::{CheckServiceNode, Str};
use state::{ImportedService, MAX_IMPORT_BYTES};

use super::entries::pack;
use crate::{ImportRequest, Ticket};

/// Plans the Raft log entries that import `first`, and returns the services of each entry.
///
/// A service that is too large for one entry is split across several. Otherwise, services are
/// popped from `queue` while they fit in the same entry as `first`, and their tickets are appended
/// to `tickets`.
pub(super) fn next_entries(
    first: ImportedService,
    queue: &mut VecDeque<(Ticket, ImportRequest)>,
    tickets: &mut Vec<Ticket>,
) -> Vec<Vec<ImportedService>> {
    let mut bytes = approximate_size(&first);
    if bytes > MAX_IMPORT_BYTES {
        return split_into_parts(first).map(|part| vec![part]).collect();
    }
    let mut services = vec![first];
    while let Some((ticket, service)) = pop_service(queue, MAX_IMPORT_BYTES - bytes) {
        bytes += approximate_size(&service);
        tickets.push(ticket);
        services.push(service);
    }
    vec![services]
}

/// Pops the front of the queue if it is a service of at most `budget` bytes.
fn pop_service(
    queue: &mut VecDeque<(Ticket, ImportRequest)>,
    budget: usize,
) -> Option<(Ticket, ImportedService)> {
    match queue.front()? {
        (_, ImportRequest::Service(service)) if approximate_size(service) <= budget => {}
        _ => return None,
    }
    match queue.pop_front()? {
        (ticket, ImportRequest::Service(service)) => Some((ticket, service)),
        _ => None,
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

fn approximate_size(service: &ImportedService) -> usize {
    service.name.len()
        + service.instances.iter().map(CheckServiceNode::approximate_bytes).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::{Node, NodeService};

    use super::*;

    fn instance(number: u32, bytes: usize) -> CheckServiceNode {
        let mut service = NodeService::new("Web".into(), "web".into());
        service.tags = vec!["x".repeat(bytes).into()];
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
        assert!(approximate_size(&service) > MAX_IMPORT_BYTES);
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
