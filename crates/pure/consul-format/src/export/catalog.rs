//! Exports the catalog, KV entries, sessions, prepared queries and cluster settings.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    HealthCheck, Node, NodeService, PeerName, ServiceKind, Tenancy, acl::is_uuid,
    catalog::validate_meta, tenancy::DEFAULT,
};
use state::{consul_snapshot::kinds, session_key};

use super::{
    regexp,
    writer::{Writer, is_default, named},
};
use crate::{encode, go, go_value::GoValue};

/// Writes each node, followed by its services, checks and coordinates.
pub(super) fn write_nodes(writer: &mut Writer<'_>) {
    let unverified = unverified_gateways(writer);
    let mut node_ids = BTreeSet::new();
    for (key, node) in writer.tables.nodes.entries() {
        let parts = key.parts();
        let [partition, peer, node_key] = &parts[..] else { continue };
        if !writer.keeps("nodes", partition, DEFAULT) {
            continue;
        }
        if node.node.is_empty() {
            writer.omit("a node without a name");
            continue;
        }
        // Keep a node ID only if it is a unique UUID. Consul's index rejects any other form, and
        // Consul treats a repeated ID as a rename of the first node.
        let has_valid_id =
            is_uuid(&node.id) && node_ids.insert((peer.clone(), node.id.to_lowercase()));
        let mut request = registration(writer, node, peer, has_valid_id);
        writer.record(kinds::REGISTER, &request);
        let prefix = index_prefix(writer, peer);
        writer.index_keys.insert(format!("{prefix}node.{}", node.node));
        let mut instances = BTreeSet::new();
        for service in writer.tables.services.below(key) {
            let id = service.id.to_lowercase();
            if !writer.keeps("instances", partition, &service.namespace) {
                continue;
            }
            if id.is_empty() || service.service.is_empty() {
                writer.omit_unless(&[], "an unnamed service", &named("node", &node.node));
                continue;
            }
            if service.kind == ServiceKind::MeshGateway
                && peer.is_empty()
                && unverified.contains(&(node_key.clone(), id.clone()))
            {
                // Omit an unverified gateway, because Consul would send the calls of peers to it.
                writer.omit(format!(
                    "{}, which has shown no mesh permission",
                    named("mesh gateway", &service.id)
                ));
                continue;
            }
            instances.insert(id);
            let kind = if service.kind.is_typical() { "typical" } else { service.kind.as_str() };
            writer.index_keys.insert(format!("{prefix}service.{}", service.service));
            writer.index_keys.insert(format!("{prefix}service_kind.{kind}"));
            request = request.with("Service", encode_service(writer, service, peer));
            writer.record(kinds::REGISTER, &request);
        }
        request = request.without("Service");
        for check in writer.tables.checks.below(key) {
            let has_owner =
                check.service_id.is_empty() || instances.contains(&check.service_id.to_lowercase());
            if check.check_id.is_empty() {
                writer.omit_unless(&[], "an unnamed check", &named("node", &node.node));
            } else if writer.keeps("checks", partition, &check.namespace) && has_owner {
                request = request.with("Check", encode_check(writer, check, node, peer));
                writer.record(kinds::REGISTER, &request);
            }
        }
        for coordinate in writer.tables.coordinates.below(key) {
            writer.record(kinds::COORDINATES, &GoValue::list([encode::coordinate(coordinate)]));
        }
    }
}

/// Returns the lowercase node names and service IDs of the gateways that this cluster does not use.
fn unverified_gateways(writer: &Writer<'_>) -> BTreeSet<(String, String)> {
    let keys = writer.tables.unverified_gateways.entries();
    keys.filter_map(|(key, ())| match &key.parts()[..] {
        [partition, _, _, namespace, _, node, id]
            if is_default(partition) && is_default(namespace) =>
        {
            Some((node.clone(), id.to_lowercase()))
        }
        _ => None,
    })
    .collect()
}

/// Notes which index records the catalog tables of `peer` need, and returns the prefix of those
/// records' keys. An empty `peer` stands for the local catalog.
fn index_prefix(writer: &mut Writer<'_>, peer: &str) -> String {
    let prefix = format!("peer.{}:", if peer.is_empty() { "~" } else { peer });
    let tables = ["nodes", "services", "checks", "service_last_extinction", "node_last_extinction"];
    writer.index_keys.extend(tables.map(|table| format!("{prefix}{table}")));
    prefix
}

fn registration(writer: &mut Writer<'_>, node: &Node, peer: &str, has_valid_id: bool) -> GoValue {
    if !has_valid_id && !node.id.is_empty() {
        writer.omit_unless(&[], "the malformed or repeated ID", &named("node", &node.node));
    }
    if node.locality.is_some() && peer.is_empty() {
        writer.omit_unless(&[(16, 0)], "Locality", &named("node", &node.node));
    }
    go! {
        "ID": has_valid_id.then_some(&node.id),
        "Node": node.node.as_str(),
        "Address": &node.address,
        "Datacenter": &node.datacenter,
        "PeerName": peer,
        "TaggedAddresses": GoValue::of(&node.tagged_addresses),
        "NodeMeta": GoValue::of(&node.meta),
        "Locality": GoValue::of(&node.locality),
        "CreateIndex": node.create_index,
        "ModifyIndex": node.modify_index,
    }
}

fn encode_service(writer: &mut Writer<'_>, original: &NodeService, peer: &str) -> GoValue {
    let mut service = NodeService { peer_name: PeerName::from(peer), ..original.clone() };
    let name = named("service", &service.service);
    // Drop the metadata that Consul would reject, because it validates metadata during a restore.
    if validate_meta(&service.meta).is_err() {
        service.meta.retain(|key, value| {
            validate_meta(&BTreeMap::from([(key.clone(), value.clone())])).is_ok()
        });
        while validate_meta(&service.meta).is_err() {
            service.meta.pop_last();
        }
        writer.omit_unless(&[], "reserved or oversized Meta", &name);
    }
    // Report these fields only for local instances. Consul would not have received them from a peer
    // either, so an imported instance loses nothing.
    if !service.ports.is_empty() && peer.is_empty() {
        writer.omit_unless(&[(22, 0)], "Ports", &name);
    }
    if service.locality.is_some() && peer.is_empty() {
        writer.omit_unless(&[(16, 0)], "Locality", &name);
    }
    let proxy = &mut service.proxy;
    if proxy.access_logs.enabled {
        writer.omit_unless(&[(15, 0)], "AccessLogs", &name);
    }
    if !proxy.envoy_extensions.is_empty() && !writer.version.has(&[(15, 0)]) {
        writer.refuse(format!("EnvoyExtensions of {name}"));
    }
    if !std::mem::take(&mut proxy.local_service_ports).is_empty() {
        writer.omit_unless(&[], "LocalServicePorts", &name);
    }
    proxy.upstreams.retain(|upstream| {
        // Omit the whole upstream, because Consul would send its calls to the default port.
        if !upstream.destination_port.is_empty() {
            let target = named("upstream", &upstream.destination_name);
            writer.omit_unless(&[], &format!("{target} with a DestinationPort"), &name);
            return false;
        }
        let is_kept = [&upstream.destination_partition, &upstream.destination_namespace]
            .iter()
            .all(|name| is_default(name) || &***name == "*");
        if !is_kept {
            writer.omit_unless(&[], &named("upstream", &upstream.destination_name), &name);
        }
        is_kept
    });
    encode::service(&service)
}

fn encode_check(writer: &mut Writer<'_>, check: &HealthCheck, node: &Node, peer: &str) -> GoValue {
    for (field, since) in [("TCPUseTLS", &[(16, 2)]), ("SessionName", &[(21, 0)])] {
        if check.definition.contains_key(field) {
            writer.omit_unless(since, field, &named("check", &check.check_id));
        }
    }
    encode::check(&HealthCheck { node: node.node.clone(), peer_name: peer.into(), ..check.clone() })
}

pub(super) fn write_kv(writer: &mut Writer<'_>) {
    for entry in writer.tables.kv.rows() {
        if writer.keeps("keys", &entry.partition, &entry.namespace) {
            writer.record(kinds::KEY, &encode::kv_entry(entry));
        }
    }
    // A deleted key and a deleted prefix can have the same text. Consul holds one tombstone for
    // both, so write the newer index.
    let mut tombstones: BTreeMap<String, u64> = BTreeMap::new();
    for (key, index) in writer.tables.kv.tombstones() {
        if let [partition, namespace, key] = &key.parts()[..]
            && is_default(partition)
            && is_default(namespace)
            && !key.is_empty()
        {
            let newest = tombstones.entry(key.clone()).or_default();
            *newest = index.max(*newest);
        }
    }
    for (key, index) in tombstones {
        writer.record(kinds::TOMBSTONE, &go! { "Key": key, "ModifyIndex": index });
    }
}

pub(super) fn write_sessions(writer: &mut Writer<'_>) {
    for session in writer.tables.sessions.rows() {
        if !writer.keeps("sessions", &session.partition, &session.namespace) {
            continue;
        }
        let mut kept = session.clone();
        kept.service_checks.retain(|check| is_default(&check.namespace));
        if kept != *session {
            writer.omit(format!(
                "the checks in other namespaces of a session on {}",
                named("node", &session.node)
            ));
        }
        // Drop the references to checks without an ID, because such checks are not exported.
        kept.service_checks.retain(|check| !check.id.is_empty());
        kept.node_checks.retain(|id| !id.is_empty());
        kept.checks.retain(|id| !id.is_empty());
        writer.record(kinds::SESSION, &encode::session(&kept));
    }
}

pub(super) fn note_lock_delays(writer: &mut Writer<'_>) {
    let count = writer.tables.lock_delays.rows().filter(|end| **end > writer.store.now()).count();
    if count > 0 {
        writer.warn(format!("lock delays in progress ({count}) end at the restore, because Consul does not store them"));
    }
}

pub(super) fn write_prepared_queries(writer: &mut Writer<'_>) {
    for query in writer.tables.prepared_queries.rows() {
        let service = &query.service;
        if !writer.keeps("prepared queries", &query.partition, DEFAULT) {
            continue;
        }
        // Name an unnamed query by its service, because its ID is a credential.
        let name = if query.name.is_empty() {
            named("prepared query for", &service.service)
        } else {
            named("prepared query", &query.name)
        };
        let has_session = query.session.is_empty()
            || !writer
                .tables
                .sessions
                .below(&session_key(&Tenancy::default(), &query.session))
                .is_empty();
        if !has_session || !is_default(&service.partition) || !is_default(&service.namespace) {
            writer.omit(format!("{name}, which refers to another namespace or partition"));
            continue;
        }
        if query.is_template() && !regexp::is_portable(query.template.regexp.text()) {
            writer.omit(format!("{name}, whose Regexp Consul may not compile"));
            continue;
        }
        let mut kept = query.clone();
        kept.service.sameness_group = "".into();
        kept.service
            .failover
            .targets
            .retain(|target| is_default(&target.partition) && is_default(&target.namespace));
        if kept != *query {
            writer.omit(format!(
                "the failover to a sameness group, namespace or partition of {name}"
            ));
        }
        writer.record(kinds::PREPARED_QUERY, &encode::prepared_query(&kept));
    }
}

pub(super) fn write_autopilot(writer: &mut Writer<'_>) {
    for config in writer.tables.autopilot.rows() {
        writer.record(kinds::AUTOPILOT, &encode::autopilot(config));
    }
}

pub(super) fn note_partitions(writer: &mut Writer<'_>) {
    for partition in writer.tables.partitions.rows() {
        writer.omit_tenancy(&partition.name, DEFAULT);
    }
}

pub(super) fn note_namespaces(writer: &mut Writer<'_>) {
    for namespace in writer.tables.namespaces.rows() {
        writer.omit_tenancy(&namespace.partition, &namespace.name);
    }
}
