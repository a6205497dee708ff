//! Queries for entire catalogs, local and imported, for the UI and usage endpoints.

use std::sync::Arc;

use model::{
    CheckServiceNode, HealthCheck, Node, PeerName, Scope, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
};
use serde::{Deserialize, Serialize};

use super::{
    ChecksInState, ImportedInstances, InstanceList, KeyListPolicy, LeaderView, NodeList, Query,
};
use crate::Reader;

/// Query for the rows of one or several catalogs. Local rows come before imported rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CatalogDump {
    pub partition: Str,
    /// Name of the peer whose catalog is read. If empty, the local catalog and the catalogs of all
    /// peers are read.
    pub peer: PeerName,
    pub namespace: Str,
    pub tables: CatalogTables,
}

impl Query for CatalogDump {
    type Output = CatalogRows;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        let scopes: Vec<Scope> = match &*self.peer {
            "" => {
                let peers = peer_names(reader, &self.partition)
                    .map(|peer| Scope::peer(&self.partition, &peer));
                std::iter::once(Scope::local(&self.partition)).chain(peers).collect()
            }
            peer => vec![Scope::peer(&self.partition, peer)],
        };
        let mut rows = CatalogRows::default();
        for scope in &scopes {
            rows.append(reader, scope, &self.namespace, self.tables);
        }
        rows
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(rows: &Self::Output) -> usize {
        rows.len()
    }
}

/// Query for all rows of one catalog, without ACL filtering. The rows must not be returned to
/// clients; only counts derived from them may be.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CatalogOverview {
    pub scope: Scope,
    pub namespace: Str,
}

impl Query for CatalogOverview {
    type Output = CatalogRows;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        let mut rows = CatalogRows::default();
        rows.append(reader, &self.scope, &self.namespace, CatalogTables::All);
        rows
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::of_partition(&self.scope.partition))
    }

    fn is_filtered(&self) -> bool {
        false
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(rows: &Self::Output) -> usize {
        rows.len()
    }
}

/// Query for the instances imported from all peers of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AllImportedInstances {
    pub partition: Str,
    pub namespace: Str,
}

impl Query for AllImportedInstances {
    type Output = Vec<CheckServiceNode>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Self::Output {
        let imported = |peer| {
            let Self { partition, namespace } = self.clone();
            reader.query(&ImportedInstances { partition, namespace, peer })
        };
        peer_names(reader, &self.partition).filter_map(imported).flatten().collect()
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(rows: &Self::Output) -> usize {
        rows.len()
    }
}

/// The tables that a [`CatalogDump`] reads, and therefore blocks on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CatalogTables {
    /// Only the tables needed for [`CatalogRows::instances`].
    Instances,
    All,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogRows {
    pub nodes: Vec<Arc<Node>>,
    pub instances: Vec<CheckServiceNode>,
    pub checks: Vec<Arc<HealthCheck>>,
}

impl CatalogRows {
    fn append(
        &mut self,
        reader: &Reader<'_>,
        scope: &Scope,
        namespace: &Str,
        tables: CatalogTables,
    ) {
        let instances = InstanceList { scope: scope.clone(), namespace: namespace.clone() };
        self.instances.extend(reader.query(&instances));
        if tables == CatalogTables::All {
            let InstanceList { scope, namespace } = instances;
            self.nodes.extend(reader.query(&NodeList { scope: scope.clone() }));
            self.checks.extend(reader.query(&ChecksInState {
                scope,
                namespace,
                state: "any".into(),
            }));
        }
    }

    fn len(&self) -> usize {
        self.nodes.len() + self.instances.len() + self.checks.len()
    }
}

/// Returns the names of a partition's peers. They are not filtered, because reading imported
/// services does not require `peering:read`.
fn peer_names(reader: &Reader<'_>, partition: &str) -> impl Iterator<Item = PeerName> {
    reader.peerings(partition).into_iter().map(|row| row.peering.name.clone())
}
