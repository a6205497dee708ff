//! Validates one instance of an imported service and rewrites it with the local peer name and
//! partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::catalog::{
    CheckStatus, Connect, ConnectProxy, Locality, PeerMeta, ServiceAddress, ServicePort, Weights,
    validate_ports,
};
use model::free_form::RESERVED_KEY;
use model::{CheckServiceNode, HealthCheck, Node, NodeService, QualifiedName, ServiceKind, Str};
use state::MAX_IMPORT_BYTES;
use wire::Message;
use wire::fields::fields;
use wire::service as pb;

use super::{CHECK_BYTES, INSTANCE_BYTES, ImportError, LocalNames, MAX_NAME_LEN, MAX_ROWS_BYTES};
use crate::truncate::truncate_untrusted;

/// Protobuf field number of `CheckServiceNode.Node`.
pub(super) const NODE_FIELD: u32 = 1;
pub(super) const SERVICE_FIELD: u32 = 2;
const CHECKS_FIELD: u32 = 3;

/// Maximum estimated size of a decoded instance, in bytes. The estimate is at most twice the
/// instance's size in the Raft log, so an instance above this limit cannot fit in a log entry.
const MAX_INSTANCE_BYTES: usize = 2 * MAX_IMPORT_BYTES;

/// Decoder for the instance at index `entry` of service `name`.
pub(super) struct InstanceReader<'a> {
    pub(super) entry: usize,
    pub(super) name: &'a QualifiedName,
    pub(super) local: &'a LocalNames,
}

impl InstanceReader<'_> {
    /// Decodes an encoded CheckServiceNode, one check at a time. `budget` is the remaining memory
    /// budget for rows, excluding their strings, in bytes. An invalid instance is charged too.
    pub(super) fn read(
        &self,
        instance: &[u8],
        budget: &mut usize,
    ) -> Result<CheckServiceNode, ImportError> {
        *budget = self.charge_budget(*budget, INSTANCE_BYTES)?;
        if instance.len() > MAX_IMPORT_BYTES {
            return Err(ImportError::InstanceTooLarge {
                entry: self.entry,
                limit: MAX_IMPORT_BYTES,
            });
        }
        let (mut node, mut service) = (None::<pb::Node>, None::<pb::NodeService>);
        for field in fields(instance) {
            // Protobuf merges repeated occurrences of a message field.
            match field? {
                (NODE_FIELD, bytes) => node.get_or_insert_default().merge(bytes)?,
                (SERVICE_FIELD, bytes) => service.get_or_insert_default().merge(bytes)?,
                _ => {}
            }
        }
        let node = self.convert_node(self.require(node, "Node")?)?;
        let service = self.convert_service(self.require(service, "Service")?)?;
        let mut checks: BTreeMap<String, Arc<HealthCheck>> = BTreeMap::new();
        for field in fields(instance) {
            let (CHECKS_FIELD, bytes) = field? else { continue };
            *budget = self.charge_budget(*budget, CHECK_BYTES)?;
            let check = self.convert_check(pb::HealthCheck::decode(bytes)?, &node, &service)?;
            // The store holds one check for each lowercase ID, so a repeated ID keeps its worst
            // status.
            let key = check.check_id.to_lowercase();
            let status = check.status.or_critical();
            if checks.get(&key).is_none_or(|first| first.status.or_critical() < status) {
                checks.insert(key, Arc::new(check));
            }
        }
        let checks = checks.into_values().collect();
        let row = CheckServiceNode { node: Arc::new(node), service: Arc::new(service), checks };
        // The decoded rows can be larger than their wire encoding, because each check row repeats
        // the node and service names.
        if row.approximate_bytes() > MAX_INSTANCE_BYTES {
            return Err(ImportError::InstanceTooLarge {
                entry: self.entry,
                limit: MAX_INSTANCE_BYTES,
            });
        }
        Ok(row)
    }

    fn charge_budget(&self, budget: usize, bytes: usize) -> Result<usize, ImportError> {
        let limit = MAX_ROWS_BYTES / INSTANCE_BYTES;
        budget.checked_sub(bytes).ok_or(ImportError::TooManyInstances { entry: self.entry, limit })
    }

    fn convert_node(&self, node: pb::Node) -> Result<Node, ImportError> {
        Ok(Node {
            id: node.id.into(),
            node: self.require_name(node.node, "Node.Node")?.into(),
            address: node.address.into(),
            datacenter: node.datacenter.into(),
            partition: self.local.partition.clone(),
            peer_name: self.local.peer_name.clone().into(),
            tagged_addresses: into_str_map(node.tagged_addresses).into(),
            meta: into_str_map(node.meta).into(),
            // Consul does not store a locality for imported nodes.
            locality: None,
            create_index: 0,
            modify_index: 0,
        })
    }

    fn convert_service(&self, service: pb::NodeService) -> Result<NodeService, ImportError> {
        let id = self.require_name(service.id, "Service.ID")?;
        if !self.name.name.matches(&service.service) {
            let actual = truncate_untrusted(&service.service).to_owned();
            let expected = truncate_untrusted(&self.name.name).to_owned();
            return Err(ImportError::ServiceMismatch { entry: self.entry, expected, actual });
        }
        // Store the service name as spelled in the resource ID, because service lists use that
        // spelling to look up the rows.
        let mut row = NodeService::new(id, self.name.name.clone());
        row.namespace = self.name.namespace.clone();
        row.kind = service.kind.into();
        row.tags = service.tags.into_iter().map(Str::from).collect();
        row.address = service.address.into();
        row.port = self.convert_port(service.port, "Service.Port")?;
        let mut ports = service.ports;
        if ports.is_empty() {
            let legacy = service.legacy_ports.into_iter();
            ports.extend(legacy.map(|pb::LegacyPort { name, port, default }| pb::ServicePort {
                name,
                port,
                default,
            }));
        }
        // A proxy's list would name the application's ports, while `Port` is the one to dial.
        if row.kind == ServiceKind::ConnectProxy && row.port != 0 {
            ports.clear();
        }
        for pb::ServicePort { name, port, default } in ports {
            let port = self.convert_port(port, "Service.Ports.Port")?;
            row.ports.push(ServicePort { name: name.into(), port, default });
        }
        validate_ports(row.port, &row.ports)
            .map_err(|cause| ImportError::InvalidPorts { entry: self.entry, cause })?;
        row.fill_default_port();
        row.socket_path = service.socket_path.into();
        row.meta = into_str_map(service.meta).into();
        row.weights = weights(service.weights);
        row.enable_tag_override = service.enable_tag_override;
        for (tag, value) in service.tagged_addresses {
            if tag != model::catalog::VIRTUAL_IP_TAG && tag != RESERVED_KEY {
                let port = self.convert_port(value.port, "Service.TaggedAddresses.Port")?;
                let address = ServiceAddress { address: value.address.into(), port };
                row.tagged_addresses.insert(tag.into(), address);
            }
        }
        row.locality = service
            .locality
            .map(|value| Locality { region: value.region.into(), zone: value.zone.into() });
        row.proxy = service.proxy.map(proxy).unwrap_or_default();
        row.connect = service.connect.map(connect).unwrap_or_default();
        row.partition = self.local.partition.clone();
        row.peer_name = self.local.peer_name.clone().into();
        Ok(row)
    }

    fn convert_check(
        &self,
        check: pb::HealthCheck,
        node: &Node,
        service: &NodeService,
    ) -> Result<HealthCheck, ImportError> {
        let id = self.require_name(check.check_id, "Checks.CheckID")?;
        self.validate_check_owner(&check.node, &node.node, "Node")?;
        self.validate_check_owner(&check.service_id, &service.id, "ServiceID")?;
        let mut id = distinct_check_id(id, &service.id);
        // The store keys checks by node and ID. Without the prefix, another instance on the node
        // could take over a failing check, and this one would look healthy.
        let prefix = [service.id.to_lowercase().as_str(), ":"].concat();
        if !check.service_id.is_empty() && !id.to_lowercase().starts_with(&prefix) {
            id = format!("{prefix}{id}").into();
        }
        let mut row = HealthCheck::new(node.node.clone(), id);
        row.name = check.name.into();
        if !check.status.is_empty() {
            row.status = check.status.into();
        } else {
            row.status = CheckStatus::Critical.as_str().into();
        }
        row.notes = check.notes.into();
        row.output = check.output.into();
        if !check.service_id.is_empty() {
            row.service_id = service.id.clone();
            row.service_name = service.service.clone();
        }
        row.service_tags = check.service_tags.into_iter().map(Str::from).collect();
        row.kind = check.r#type.into();
        row.interval = check.interval.into();
        row.timeout = check.timeout.into();
        row.exposed_port = self.convert_port(check.exposed_port, "Checks.ExposedPort")?;
        if !row.service_id.is_empty() {
            row.namespace = service.namespace.clone();
        }
        row.partition = self.local.partition.clone();
        row.peer_name = self.local.peer_name.clone().into();
        Ok(row)
    }

    fn require<M>(&self, message: Option<M>, field: &'static str) -> Result<M, ImportError> {
        message.ok_or(ImportError::MissingField { entry: self.entry, field })
    }

    fn require_name(&self, text: String, field: &'static str) -> Result<Str, ImportError> {
        if text.len() > MAX_NAME_LEN {
            let field = format!("Nodes[{}].{field}", self.entry);
            return Err(ImportError::NameTooLong { field, limit: MAX_NAME_LEN });
        }
        self.require((!text.is_empty()).then(|| text.into()), field)
    }

    fn convert_port(&self, number: i32, field: &'static str) -> Result<u16, ImportError> {
        u16::try_from(number).map_err(|_| ImportError::InvalidPort {
            entry: self.entry,
            field,
            actual: number,
        })
    }

    /// Verifies that a check's node or service reference is empty or matches the instance that it
    /// was sent with. Otherwise the check would be stored under a different node or instance.
    fn validate_check_owner(
        &self,
        actual: &str,
        expected: &str,
        field: &'static str,
    ) -> Result<(), ImportError> {
        if actual.is_empty() || actual == expected {
            return Ok(());
        }
        let (expected, actual) =
            (truncate_untrusted(expected).to_owned(), truncate_untrusted(actual).to_owned());
        Err(ImportError::CheckOwnerMismatch { entry: self.entry, field, expected, actual })
    }
}

/// Keeps the check IDs of different instances distinct in the store, which lowercases them.
///
/// A capital sigma has another lowercase form at the end of a word. The instances `AΣ` and `aσ`
/// would therefore share one `<ID>:overall-check`, and the instance that lost its check would look
/// healthy.
fn distinct_check_id(id: Str, instance: &str) -> Str {
    let Some(suffix) = id.strip_prefix(instance).filter(|_| !instance.is_ascii()) else {
        return id;
    };
    let folded = instance.to_lowercase();
    if id.to_lowercase().starts_with(&folded) { id } else { format!("{folded}{suffix}").into() }
}

/// Converts an instance's weights. If they are missing or invalid, both the passing and the warning
/// weight are 1, as in a registration without weights.
fn weights(weights: Option<pb::Weights>) -> Weights {
    let convert = |weights: pb::Weights| {
        let passing = u16::try_from(weights.passing).ok().filter(|passing| *passing > 0)?;
        Some(Weights { passing, warning: u16::try_from(weights.warning).ok()? })
    };
    weights.and_then(convert).unwrap_or_default()
}

/// Converts a proxy configuration, keeping only the destination service. The other fields configure
/// the exporter's own proxies and do not apply locally.
fn proxy(proxy: pb::ConnectProxyConfig) -> ConnectProxy {
    ConnectProxy {
        destination_service_name: proxy.destination_service_name.into(),
        destination_service_id: proxy.destination_service_id.into(),
        ..ConnectProxy::default()
    }
}

fn connect(connect: pb::ServiceConnect) -> Connect {
    let strings = |texts: Vec<String>| texts.into_iter().map(Str::from).collect();
    Connect {
        native: connect.native,
        peer_meta: connect.peer_meta.map(|meta| PeerMeta {
            sni: strings(meta.sni),
            spiffe_id: strings(meta.spiffe_id),
            protocol: meta.protocol.into(),
        }),
    }
}

/// Omits the [`RESERVED_KEY`], because rejecting it would block the service's other instances.
fn into_str_map(mut map: BTreeMap<String, String>) -> BTreeMap<Str, Str> {
    map.remove(RESERVED_KEY);
    map.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}
