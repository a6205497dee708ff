//! Partition and namespace queries. The built-in defaults are returned like stored rows.

use std::sync::Arc;

use model::{
    Namespace, Partition, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    tenancy::DEFAULT,
    tenancy_version::TenancyVersion,
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader};

/// Query for a partition by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionGet {
    pub name: Str,
}

impl StoreQuery for PartitionGet {
    type Rows = Option<Arc<Partition>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_partition(reader, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain_one(rows, |row| acl.is_partition_visible(row))
        })
    }
}

/// Query for all partitions, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionList;

impl StoreQuery for PartitionList {
    type Rows = Vec<Arc<Partition>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let rows = reader.range(&reader.store.partitions, &Key::of(&[]));
        let rows = rows.into_iter().map(|(_, row)| row.clone());
        let mut all: Vec<_> = rows.chain([Arc::new(Partition::builtin())]).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.retain(rows, |row| acl.is_partition_visible(row)))
    }
}

/// Query for a namespace by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NamespaceGet {
    pub tenancy: Tenancy,
}

impl StoreQuery for NamespaceGet {
    type Rows = Option<Arc<Namespace>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.namespace(&self.tenancy)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain_one(rows, |row| acl.is_namespace_visible(row))
        })
    }
}

/// Query for all namespaces of a partition, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NamespaceList {
    pub partition: Str,
}

impl StoreQuery for NamespaceList {
    type Rows = Vec<Arc<Namespace>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.namespaces(&self.partition)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.retain(rows, |row| acl.is_namespace_visible(row)))
    }
}

/// A partition or namespace is visible to tokens with `operator:read` and to tokens with any rule
/// for it. The default partition and namespace are always visible.
impl AclFilter<'_> {
    fn is_partition_visible(&self, row: &Partition) -> bool {
        &*row.name == DEFAULT
            || self.allows(&Permission::unnamed(Resource::Operator, Read, &Tenancy::default()))
            || self.authorizer.has_rules_for(&row.name, None)
    }

    fn is_namespace_visible(&self, row: &Namespace) -> bool {
        let tenancy = Tenancy::of_partition(&row.partition);
        &*row.name == DEFAULT
            || self.allows(&Permission::unnamed(Resource::Operator, Read, &tenancy))
            || self.authorizer.has_rules_for(&row.partition, Some(&row.name))
            || self.authorizer.implied().covers_namespace(&row.partition, &row.name)
    }
}

impl Reader<'_> {
    pub(super) fn namespace(&self, tenancy: &Tenancy) -> Option<Arc<Namespace>> {
        read_partition(self, &tenancy.partition)?;
        if &*tenancy.namespace == DEFAULT {
            return Some(Arc::new(Namespace::builtin(&tenancy.partition)));
        }
        let key = Key::of(&[&tenancy.partition, &tenancy.namespace]);
        self.get(&self.store.namespaces, &key).cloned()
    }

    pub(crate) fn namespaces(&self, partition: &str) -> Vec<Arc<Namespace>> {
        if read_partition(self, partition).is_none() {
            return Vec::new();
        }
        let rows = self.range(&self.store.namespaces, &Key::of(&[partition]));
        let rows = rows.into_iter().map(|(_, row)| row.clone());
        let mut all: Vec<_> = rows.chain([Arc::new(Namespace::builtin(partition))]).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
}

/// Observes a namespace, regardless of ACLs.
pub fn tenancy_version(store: &crate::Store, tenancy: &Tenancy, history: Str) -> TenancyVersion {
    let reader = Reader::new(store);
    let rows = read_partition(&reader, &tenancy.partition).zip(reader.namespace(tenancy));
    let create_index = rows.and_then(|it| TenancyVersion::create_index_of(&it.0, &it.1));
    TenancyVersion { history, index: store.index(), create_index }
}

fn read_partition(reader: &Reader<'_>, name: &str) -> Option<Arc<Partition>> {
    if name == DEFAULT {
        return Some(Arc::new(Partition::builtin()));
    }
    reader.get(&reader.store.partitions, &Key::of(&[name])).cloned()
}
