//! Queries for config entries, intentions and exported services.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    ConfigEntry, PeerName, Scope, ServiceExport, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Permission, Required, Resource,
    },
    config_entry::{
        EntryKind, GroupMember, ServiceIntentions, permissions::required_to_read as to_read_entry,
    },
    intention::{Service, expand_groups},
    tenancy::{ALL_NAMESPACES, default_name},
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, Filter, KeyListPolicy, StoreQuery, visibility::read_permission};
use crate::{
    Key, Reader,
    exports::ResolvedExport,
    keys::{config_key, config_prefix, service_export_key},
    peer_groups,
};

/// Query for a config entry by kind and name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConfigEntryGet {
    pub tenancy: Tenancy,
    pub kind: Str,
    pub name: Str,
}

impl StoreQuery for ConfigEntryGet {
    type Rows = Option<Arc<ConfigEntry>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.entry(&self.tenancy, &self.kind, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        to_read_entry(&self.tenancy, &self.kind, &self.name)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for all config entries of a kind.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConfigEntryList {
    pub tenancy: Tenancy,
    pub kind: Str,
}

impl StoreQuery for ConfigEntryList {
    type Rows = Vec<Arc<ConfigEntry>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.entries(&self.tenancy, &self.kind)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.retain(rows, |entry| acl.is_entry_visible(entry)))
    }
}

/// Query for all `service-intentions` entries. An intention is visible to callers who may read its
/// source or its destination.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IntentionList {
    pub tenancy: Tenancy,
    /// If `true`, sources are returned as written, for display. Otherwise a sameness group or a
    /// peer group is replaced by its members.
    #[serde(default)]
    pub keep_groups: bool,
}

impl StoreQuery for IntentionList {
    type Rows = Vec<Arc<ConfigEntry>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let entries = reader.entries(&self.tenancy, "service-intentions");
        if self.keep_groups { entries } else { with_groups_expanded(reader, entries) }
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            rows.into_iter().filter_map(|row| acl.filter_intentions(row)).collect()
        })
    }
}

/// Like [`IntentionList`], but returns only the entries whose destination is one of `services` or
/// `*`. Groups are always replaced by their members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IntentionsTo {
    pub services: Vec<Service>,
}

impl StoreQuery for IntentionsTo {
    type Rows = Vec<Arc<ConfigEntry>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        with_groups_expanded(reader, read_intentions_to(reader, &self.services))
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            rows.into_iter().filter_map(|row| acl.filter_intentions(row)).collect()
        })
    }
}

/// Query for the services that a partition exports, with their consumers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExportedServices {
    pub partition: Str,
}

impl StoreQuery for ExportedServices {
    type Rows = Vec<ResolvedExport>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.exports(&self.partition).resolved()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Mesh, Read, &Tenancy::of_partition(&self.partition))
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for the services that a partition exports to one peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExportedToPeer {
    pub partition: Str,
    pub peer: PeerName,
}

impl StoreQuery for ExportedToPeer {
    type Rows = Vec<ResolvedExport>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.exports(&self.partition).resolved_for(&self.peer)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain(rows, |row| acl.is_exported_service_visible(row))
        })
    }
}

/// Query for `ExportedServices` resources of the v2 API.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceExportList {
    pub tenancy: Tenancy,
    /// A name prefix, or the full name if `is_exact` is set.
    pub name: Str,
    pub is_exact: bool,
}

impl StoreQuery for ServiceExportList {
    type Rows = Vec<Arc<ServiceExport>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_service_exports(reader, &self.tenancy, &self.name, self.is_exact)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.retain(rows, |row| acl.is_export_visible(row)))
    }
}

impl AclFilter<'_> {
    fn is_entry_visible(&self, entry: &ConfigEntry) -> bool {
        let entry_tenancy = entry.tenancy();
        let tenancy = Tenancy {
            partition: entry_tenancy.partition().clone(),
            namespace: entry_tenancy.namespace().clone(),
        };
        self.allows(&to_read_entry(&tenancy, entry.kind(), entry.name()))
    }

    fn is_exported_service_visible(&self, row: &ResolvedExport) -> bool {
        let tenancy = Tenancy::of_partition(&row.partition);
        self.allows(&Permission::unnamed(Resource::Mesh, Write, &tenancy))
            || self.authorizer.can_read_service(
                &Scope::local(&row.partition),
                &row.namespace,
                &row.service,
            )
    }

    fn is_export_visible(&self, row: &ServiceExport) -> bool {
        let scope = Scope::local(&row.partition);
        row.services
            .iter()
            .all(|name| self.authorizer.can_read_service(&scope, &row.namespace, &name.into()))
    }

    /// Filters a `service-intentions` entry by ACLs. The entire entry is kept if the caller may
    /// read its destination. Otherwise only the local sources that the caller may read are kept,
    /// and `None` is returned if there are none.
    pub(super) fn filter_intentions(&self, row: Arc<ConfigEntry>) -> Option<Arc<ConfigEntry>> {
        let entry = ServiceIntentions::of(&row)?;
        let may_read = |partition: &Str, namespace: &Str, name: &Str| {
            self.authorizer.allows(&read_permission(
                Resource::Intention,
                partition,
                namespace,
                name,
            ))
        };
        let tenancy = &entry.tenancy;
        if may_read(tenancy.partition(), tenancy.namespace(), &entry.name) {
            return Some(row);
        }
        let mut entry = entry.clone();
        let or_default =
            |named: &Str, fallback: &Str| if named.is_empty() { fallback } else { named }.clone();
        entry.sources = self.retain(entry.sources, |source| {
            let partition = or_default(&source.partition, tenancy.partition());
            let namespace = or_default(&source.namespace, tenancy.namespace());
            source.peer.is_local()
                && source.sameness_group.is_empty()
                && may_read(&partition, &namespace, source.name.as_shared())
        });
        (!entry.sources.is_empty()).then(|| Arc::new(ConfigEntry::ServiceIntentions(entry)))
    }
}

impl Reader<'_> {
    pub(crate) fn entry(
        &self,
        tenancy: &Tenancy,
        kind: &str,
        name: &str,
    ) -> Option<Arc<ConfigEntry>> {
        self.get(&self.store.config, &config_key(tenancy, kind, name)).cloned()
    }

    pub(super) fn entries(&self, tenancy: &Tenancy, kind: &str) -> Vec<Arc<ConfigEntry>> {
        let rows = self
            .range(&self.store.config, &config_prefix(tenancy, kind))
            .into_iter()
            .map(|(_, row)| row);
        rows.filter(|row| row.kind() == kind).cloned().collect()
    }
}

/// Returns the `service-intentions` entries that can match these destinations, without
/// duplicates.
fn read_intentions_to(reader: &Reader<'_>, services: &[Service]) -> Vec<Arc<ConfigEntry>> {
    let mut keys = BTreeSet::new();
    for Service { name, tenancy } in services {
        let all_namespaces = Tenancy::all_namespaces(&tenancy.partition);
        for (tenancy, name) in [(tenancy, &**name), (tenancy, "*"), (&all_namespaces, "*")] {
            keys.insert(config_key(tenancy, "service-intentions", name));
        }
    }
    keys.iter().filter_map(|key| reader.get(&reader.store.config, key).cloned()).collect()
}

fn with_groups_expanded(reader: &Reader<'_>, rows: Vec<Arc<ConfigEntry>>) -> Vec<Arc<ConfigEntry>> {
    let expand = |row: Arc<ConfigEntry>| {
        let possible_members = || {
            let partitions = reader.range(&reader.store.partitions, &Key::of(&[])).into_iter();
            let partitions = partitions.map(|(_, row)| row.name.clone()).chain([default_name()]);
            let peerings = reader.peerings(row.tenancy().partition());
            let peers = peerings.iter().map(|row| GroupMember::peer(&row.peering.name));
            partitions.map(|name| GroupMember::partition(&name)).chain(peers).collect()
        };
        let entry = ServiceIntentions::of(&row);
        let members = |group: &str| peer_groups::members(reader, row.tenancy().partition(), group);
        let expanded =
            entry.and_then(|entry| expand_groups(entry, reader, members, possible_members));
        expanded.map_or(row, |entry| Arc::new(ConfigEntry::ServiceIntentions(entry)))
    };
    rows.into_iter().map(expand).collect()
}

fn read_service_exports(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    name: &str,
    is_exact: bool,
) -> Vec<Arc<ServiceExport>> {
    let table = &reader.store.service_exports;
    if is_exact {
        return reader
            .get(table, &service_export_key(tenancy, name))
            .cloned()
            .into_iter()
            .collect();
    }
    let prefix = match &*tenancy.namespace {
        ALL_NAMESPACES => Key::of(&[&tenancy.partition]),
        namespace => Key::of(&[&tenancy.partition, namespace]),
    };
    let rows = reader.range(table, &prefix).into_iter().map(|(_, row)| row.clone());
    rows.filter(|row| row.name.to_lowercase().starts_with(&name.to_lowercase())).collect()
}
