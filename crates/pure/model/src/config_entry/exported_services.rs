//! The `exported-services` config entry, which makes services visible to peers and other
//! partitions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::decoder::{Fields, Problem};

use super::{
    EntryTenancy, InvalidEntry, read_meta,
    validation::{reject, validate_entry_meta},
};
use crate::{PeerName, ServiceName, Str, shape, tenancy::DEFAULT};

/// An `exported-services` config entry, which lists the exports of one partition. It is named after
/// the partition, so each partition has at most one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportedServices {
    /// Name of the partition.
    pub name: Str,
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub services: Vec<ExportedService>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

/// An exported service, or the `*` wildcard, with its consumers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportedService {
    /// Service name, or `*` for all services except `consul`.
    pub name: ServiceName,
    /// Namespace of the service. An empty string means `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub consumers: Vec<Consumer>,
}

/// A peer, partition or sameness group that a service is exported to.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Consumer {
    /// Local name of the peer. Compared case-sensitively, as in Consul (peering/T-21 in
    /// `tests/inventory/peering.md`).
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub peer: PeerName,
    /// A partition of this cluster.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// A sameness group, which stands for its members. An unknown group has none.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub sameness_group: Str,
}

impl ExportedServices {
    pub(super) fn read(fields: &mut Fields<'_, '_>, _: &mut Vec<Problem>) -> Self {
        Self {
            name: fields.text("Name"),
            services: fields.objects("Services", ExportedService::read),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        let partition = self.tenancy.partition();
        if self.name.is_empty() {
            self.name = partition.clone();
        }
        for service in &mut self.services {
            if service.namespace.is_empty() {
                service.namespace = DEFAULT.into();
            }
        }
        if self.name != *partition {
            return reject(format!("exported-services Name must be {partition:?}"));
        }
        validate_entry_meta(&self.meta)?;
        for (i, service) in self.services.iter().enumerate() {
            if let Some(problem) = service.problem() {
                return reject(format!("Services[{i}]{problem}"));
            }
        }
        Ok(())
    }
}

impl ExportedService {
    pub(crate) const fn new(name: ServiceName, namespace: Str, consumers: Vec<Consumer>) -> Self {
        Self { name, namespace, consumers }
    }

    fn read(fields: &mut Fields<'_, '_>) -> Self {
        let consumers = fields.objects("Consumers", Consumer::read);
        Self { name: fields.text("Name").into(), namespace: fields.text("Namespace"), consumers }
    }

    fn problem(&self) -> Option<String> {
        if self.name.is_empty() {
            return Some(": service name cannot be empty".to_owned());
        }
        if &*self.namespace == "*" && !self.name.is_wildcard() {
            return Some(": service name must be wildcard if namespace is wildcard".to_owned());
        }
        if self.consumers.is_empty() {
            return Some(": must have at least one consumer".to_owned());
        }
        self.consumers.iter().enumerate().find_map(|(j, consumer)| {
            let names: [&str; 3] = [&consumer.peer, &consumer.partition, &consumer.sameness_group];
            let text = if names.iter().filter(|name| !name.is_empty()).count() > 1 {
                "must define at most one of Peer, Partition, or SamenessGroup"
            } else if &*consumer.peer == "*" {
                "exporting to all peers (wildcard) is not supported"
            } else if &*consumer.partition == "*" {
                "exporting to all partitions (wildcard) is not supported"
            } else if &*consumer.sameness_group == "*" {
                "exporting to all sameness groups (wildcard) is not supported"
            } else {
                return None;
            };
            Some(format!(".Consumers[{j}]: {text}"))
        })
    }
}

impl Consumer {
    /// Reads a consumer. The peer key is `Peer` since Consul 1.14 and `PeerName` in 1.13. Both are
    /// accepted, but conflicting values are an error.
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        let peer = fields.text("Peer");
        let peer_name = fields.text("PeerName");
        if !peer.is_empty() && !peer_name.is_empty() && peer != peer_name {
            fields.report_conflict("Peer", "PeerName");
        }
        Self {
            peer: if peer.is_empty() { peer_name } else { peer }.into(),
            partition: fields.text("Partition"),
            sameness_group: fields.text("SamenessGroup"),
        }
    }
}
