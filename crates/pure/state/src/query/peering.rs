//! Queries for peerings, trust bundles and the CA.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    PeerName, QualifiedName, Scope, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Permission, Required, Resource,
    },
    catalog::SIDECAR_SUFFIX,
    connect::{CaConfiguration, CaRoots, CaState},
    peering::{Peering, PeeringSecrets, PeeringTerms, StoredPeering, TrustBundle},
    tenancy::{ALL_PARTITIONS, default_name},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, LeaderView, Query, StoreQuery};
use crate::{
    Key, Reader, Store,
    backfill::typical_service_name,
    keys::{peering_key, scope_prefix, service_key_from_name_index},
};

/// Query for a peering by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeeringGet {
    pub partition: Str,
    /// Peering name, case-insensitive.
    pub name: PeerName,
}

impl StoreQuery for PeeringGet {
    type Rows = Option<Arc<StoredPeering>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.peering(&self.partition, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Peering, Read, &Tenancy::of_partition(&self.partition))
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }

    fn add_stream_status(row: &Self::Rows, leader: &dyn LeaderView) -> Option<Self::Rows> {
        Some(row.as_ref().map(|row| leader.with_stream_status(row)))
    }
}

/// Query for the peerings of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeeringList {
    /// Partition to list. If it is [`ALL_PARTITIONS`], peerings that the caller may not read are
    /// filtered out instead of the request being denied.
    pub partition: Str,
}

impl StoreQuery for PeeringList {
    type Rows = Vec<Arc<StoredPeering>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.peerings(&self.partition)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        match &*self.partition {
            ALL_PARTITIONS => Required::Nothing,
            _ => Permission::unnamed(
                Resource::Peering,
                Read,
                &Tenancy::of_partition(&self.partition),
            ),
        }
    }

    fn filter(&self) -> Filter<Self> {
        if &*self.partition != ALL_PARTITIONS {
            return Filter::none();
        }
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain(rows, |row| {
                let tenancy = Tenancy::of_partition(&row.peering.partition);
                acl.allows(&Permission::unnamed(Resource::Peering, Read, &tenancy))
            })
        })
    }

    fn add_stream_status(rows: &Self::Rows, leader: &dyn LeaderView) -> Option<Self::Rows> {
        Some(rows.iter().map(|row| leader.with_stream_status(row)).collect())
    }
}

/// Query for the live state of the peering through which `scope` is imported. The result omits
/// `StreamStatus`, so the query's cost does not grow with the number of services.
///
/// A caller that may read imported services but lacks `peering:read` sees only the peering's name,
/// state and live status.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PeerState {
    pub scope: Scope,
}

impl Query for PeerState {
    type Output = Option<Arc<StoredPeering>>;

    const READS_STREAMS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output {
        let Scope { partition, peer } = self.scope.clone();
        let query = PeeringGet { partition, name: peer };
        let row = leader.with_live_state(&*reader.query_unfiltered(&query)?);
        if reader.missing_permission(&query.permissions(KeyListPolicy::Disabled)).is_none() {
            return Some(Arc::new(row));
        }
        may_read_imports(reader, &self.scope).then(|| Arc::new(state_only(row)))
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(_: &Self::Output) -> usize {
        1
    }
}

fn may_read_imports(reader: &Reader<'_>, scope: &Scope) -> bool {
    reader.authorizer.is_none_or(|acl| acl.can_read_service(scope, &default_name(), &"".into()))
}

fn state_only(mut row: StoredPeering) -> StoredPeering {
    // Remove the names of the rejected exports, because permission to read imports does not cover
    // the names of local services.
    let export_quota = row.live.as_mut().and_then(|live| live.export_quota.as_mut());
    if let Some(rejected) = export_quota.and_then(|quota| quota.rejected.as_mut()) {
        rejected.services.clear();
    }
    if let Some(live) = &mut row.live {
        live.member_terms = None;
    }
    // Of the terms, keep only the suspension, which explains why the imports are missing.
    if let Some(terms) = row.live.as_mut().and_then(|live| live.terms.as_mut()) {
        let none = PeeringTerms::new(terms.partition.clone(), terms.name.clone());
        *terms = Arc::new(PeeringTerms { suspended: terms.suspended, ..none });
    }
    let peering = Peering {
        id: Str::default(),
        name: row.peering.name,
        partition: row.peering.partition,
        deleted_at: None,
        meta: Default::default(),
        state: row.peering.state,
        peer_id: Str::default(),
        peer_ca_pems: Vec::new(),
        peer_server_name: Str::default(),
        peer_server_addresses: Vec::new(),
        stream_status: Default::default(),
        create_index: 0,
        modify_index: 0,
        remote: Default::default(),
    };
    StoredPeering { peering, manual_addresses: Vec::new(), tunnel: None, live: row.live }
}

/// Query for the name and the remote partition of each peer. A caller that may read imported
/// services may also learn where they come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ImportSources {
    pub partition: Str,
}

impl StoreQuery for ImportSources {
    type Rows = Vec<(PeerName, Str)>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let source = |row: &Arc<StoredPeering>| {
            (row.peering.name.clone(), row.peering.remote.partition.clone())
        };
        reader.peerings(&self.partition).iter().map(source).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|query, rows, acl| {
            acl.retain(rows, |(peer, _)| {
                may_read_imports(acl.reader, &Scope::peer(&query.partition, peer))
            })
        })
    }
}

/// Query for a peer's trust bundle (its CA roots).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrustBundleGet {
    pub partition: Str,
    pub peer: PeerName,
}

impl StoreQuery for TrustBundleGet {
    type Rows = Option<Arc<TrustBundle>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.get(&reader.store.trust_bundles, &peering_key(&self.partition, &self.peer)).cloned()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Mesh, Read, &Tenancy::of_partition(&self.partition))
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for the public CA roots. Returns `None` until the CA is initialized.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CaRootsGet;

impl StoreQuery for CaRootsGet {
    type Rows = Option<CaRoots>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.ca().map(|ca| ca.public_roots())
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for the CA configuration. Returns `None` until the CA is initialized.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CaConfigurationGet;

impl StoreQuery for CaConfigurationGet {
    type Rows = Option<CaConfiguration>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_ca_configuration(reader)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        // Reading requires `operator:write`, because the configuration may contain CA provider
        // credentials.
        Permission::unnamed(Resource::Operator, Write, &Tenancy::default())
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

impl Reader<'_> {
    pub(crate) fn peering(&self, partition: &str, name: &str) -> Option<Arc<StoredPeering>> {
        self.get(&self.store.peerings, &peering_key(partition, name)).cloned()
    }

    pub(crate) fn peerings(&self, partition: &str) -> Vec<Arc<StoredPeering>> {
        let prefix = match partition {
            ALL_PARTITIONS => Key::of(&[]),
            partition => Key::of(&[partition]),
        };
        let rows = self.range(&self.store.peerings, &prefix);
        rows.into_iter().map(|(_, row)| row.clone()).collect()
    }

    pub(crate) fn ca(&self) -> Option<Arc<CaState>> {
        self.get(&self.store.ca, &Key::of(&[])).cloned()
    }
}

fn read_ca_configuration(reader: &Reader<'_>) -> Option<CaConfiguration> {
    let ca = reader.ca()?;
    let config = ca.public_config();
    Some(CaConfiguration {
        uses_vault: ca.vault.is_some(),
        config,
        create_index: ca.create_index,
        modify_index: reader.store.ca_index(),
    })
}

/// Read accessors for leader tasks. They record no dependencies for blocking queries, and may
/// return secrets that no API exposes.
impl Store {
    /// Returns the CA state, including its private key.
    pub fn ca_state(&self) -> Option<Arc<CaState>> {
        self.ca.get(&Key::of(&[])).cloned()
    }

    /// Returns the index of the last CA write, or 0 if there is no CA.
    pub fn ca_index(&self) -> u64 {
        self.ca.index_of(&Key::of(&[]))
    }

    /// Returns `true` if any peering or peering tombstone exists.
    pub fn has_peerings(&self) -> bool {
        !self.peerings.rows.is_empty() || crate::peering_tombstones::all(self).next().is_some()
    }

    /// Returns the peerings of all partitions.
    pub fn all_peerings(&self) -> Vec<Arc<StoredPeering>> {
        self.peerings.rows.values().map(|row| row.value.clone()).collect()
    }

    /// Looks up a peering by its local ID.
    pub fn peering_by_id(&self, id: &str) -> Option<Arc<StoredPeering>> {
        self.peerings.get(self.peerings_by_id.get(&Key::of(&[id]))?).cloned()
    }

    /// Returns the services imported from a peer, excluding proxies and gateways.
    pub fn imported_services(&self, partition: &str, peer: &str) -> BTreeSet<QualifiedName> {
        let prefix = scope_prefix(&Scope::peer(partition, peer));
        let name = |key: &Key| {
            let first = self.services.get(&service_key_from_name_index(key)?)?;
            // Do not search the instances of a synthetic proxy for a typical one.
            if !first.kind.is_typical() && first.service.ends_with(SIDECAR_SUFFIX) {
                return None;
            }
            typical_service_name(self, &key.head(4)?)
        };
        self.services_by_name.groups(&prefix, 4).filter_map(name).collect()
    }

    pub fn peering_secrets(&self, id: &str) -> Option<Arc<PeeringSecrets>> {
        self.secrets.get(&Key::of(&[id])).cloned()
    }
}
