//! The write requests of the crash test. Each request stores its sequence number in the data that
//! it writes.

use serde_json::json;

use super::ledger::{Content, Table};
use super::view::{EXTERNAL_SERVICE, LOCAL_SERVICE, WRITE_META_KEY};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WriteKind {
    Put,
    Delete,
    Register,
    Deregister,
    RegisterNode,
    RegisterExported,
    DeregisterExported,
}

impl WriteKind {
    pub(super) const ALL: [Self; 7] = [
        Self::Put,
        Self::Delete,
        Self::Register,
        Self::Deregister,
        Self::RegisterNode,
        Self::RegisterExported,
        Self::DeregisterExported,
    ];

    /// Returns the label used in the report.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Put => "key puts",
            Self::Delete => "key deletes",
            Self::Register => "service registrations",
            Self::Deregister => "service deregistrations",
            Self::RegisterNode => "node registrations",
            Self::RegisterExported => "instance registrations",
            Self::DeregisterExported => "instance deregistrations",
        }
    }
}

/// An HTTP write request and the content it stores.
#[derive(Debug)]
pub(super) struct WriteRequest {
    pub(super) kind: WriteKind,
    pub(super) table: Table,
    pub(super) name: String,
    pub(super) content: Content,
    pub(super) method: &'static str,
    pub(super) path: String,
    pub(super) body: String,
}

impl WriteRequest {
    pub(super) fn put(name: String, number: u64, body: String) -> Self {
        let path = format!("/v1/kv/{name}");
        let content = Content::Write(number);
        Self { kind: WriteKind::Put, table: Table::Keys, name, content, method: "PUT", path, body }
    }

    pub(super) fn delete(name: String) -> Self {
        let path = format!("/v1/kv/{name}");
        let (kind, content, body) = (WriteKind::Delete, Content::Absent, String::new());
        Self { kind, table: Table::Keys, name, content, method: "DELETE", path, body }
    }

    /// Builds a request that registers an agent service.
    pub(super) fn register(name: String, number: u64) -> Self {
        let body = json!({
            "ID": name, "Name": LOCAL_SERVICE, "Port": 1000,
            "Tags": [format!("{name}={number}")],
            "Meta": { WRITE_META_KEY: number.to_string() },
        });
        let (path, body) = ("/v1/agent/service/register".to_owned(), body.to_string());
        let (kind, content) = (WriteKind::Register, Content::Write(number));
        Self { kind, table: Table::Services, name, content, method: "PUT", path, body }
    }

    /// Builds a request that deregisters an agent service.
    pub(super) fn deregister(name: String) -> Self {
        let path = format!("/v1/agent/service/deregister/{name}");
        let (kind, content, body) = (WriteKind::Deregister, Content::Absent, String::new());
        Self { kind, table: Table::Services, name, content, method: "PUT", path, body }
    }

    /// Builds a request that registers a catalog node with one service.
    pub(super) fn register_node(name: String, number: u64) -> Self {
        let body = json!({
            "Node": name, "Address": "192.0.2.1",
            "Service": {
                "ID": name, "Service": EXTERNAL_SERVICE, "Port": 1000,
                "Tags": [format!("{name}={number}")],
                "Meta": { WRITE_META_KEY: number.to_string() },
            },
        });
        let (path, body) = ("/v1/catalog/register".to_owned(), body.to_string());
        let (kind, content) = (WriteKind::RegisterNode, Content::Write(number));
        Self { kind, table: Table::Nodes, name, content, method: "PUT", path, body }
    }

    /// Builds a request that registers an instance of an exported service. The instance's port and
    /// health are derived from `number`.
    pub(super) fn register_exported(service: &str, instance: u64, number: u64) -> Self {
        let name = format!("{service}-{instance}");
        let status = ["passing", "warning", "critical"][(number % 3) as usize];
        let body = json!({
            "Node": instance_node_name(instance), "Address": format!("192.0.2.{}", 10 + instance),
            "Service": {
                "ID": name, "Service": service, "Address": format!("198.51.100.{instance}"),
                "Port": 1000 + number % 60_000,
                "Tags": [format!("{name}={number}")],
                "Meta": { WRITE_META_KEY: number.to_string() },
            },
            "Check": { "CheckID": format!("{name}-up"), "Name": "up", "Status": status, "ServiceID": name },
        });
        let (path, body) = ("/v1/catalog/register".to_owned(), body.to_string());
        let (kind, content) = (WriteKind::RegisterExported, Content::Write(number));
        Self { kind, table: Table::ExportedInstances, name, content, method: "PUT", path, body }
    }

    /// Builds a request that deregisters an instance of an exported service.
    pub(super) fn deregister_exported(service: &str, instance: u64) -> Self {
        let name = format!("{service}-{instance}");
        let body = json!({ "Node": instance_node_name(instance), "ServiceID": name }).to_string();
        let path = "/v1/catalog/deregister".to_owned();
        let (kind, content) = (WriteKind::DeregisterExported, Content::Absent);
        Self { kind, table: Table::ExportedInstances, name, content, method: "PUT", path, body }
    }
}

/// Returns the node that hosts instance number `instance` of every service.
fn instance_node_name(instance: u64) -> String {
    format!("storm-rack-{instance}")
}
