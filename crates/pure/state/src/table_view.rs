//! Read access to whole tables, for converting a store to another format. Unlike a query, a view
//! tracks no dependencies and is not filtered by ACLs.

use std::fmt;

use crate::{Key, Store, TableId, table::Table, tables::tables};

/// One table of a store.
pub struct TableView<'s, V>(&'s Table<V>);

impl<'s, V> TableView<'s, V> {
    /// Iterates over the keys and rows, in key order.
    pub fn entries(&self) -> impl Iterator<Item = (&'s Key, &'s V)> + use<'s, V> {
        self.0.rows.iter().map(|(key, row)| (key, &*row.value))
    }

    pub fn rows(&self) -> impl Iterator<Item = &'s V> + use<'s, V> {
        self.entries().map(|(_, row)| row)
    }

    /// Returns the rows whose keys begin with `prefix`.
    pub fn below(&self, prefix: &Key) -> Vec<&'s V> {
        self.0.range(prefix).map(|(_, row)| &*row.value).collect()
    }

    /// Iterates over the deleted keys and prefixes, each with the index of its deletion.
    pub fn tombstones(&self) -> impl Iterator<Item = (&'s Key, u64)> + use<'s, V> {
        self.0.tombstones.iter().map(|(key, index)| (key, *index))
    }

    /// Returns the index of the latest change to any row.
    pub fn max_index(&self) -> u64 {
        self.0.max_index()
    }
}

impl<V> fmt::Debug for TableView<'_, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableView").field(&self.0.id).finish()
    }
}

macro_rules! stored_ids {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        /// Every table that stores rows, in snapshot order.
        pub const STORED_TABLES: &[TableId] = &[$(TableId::$id),*];
    };
}

tables!(stored_ids);

macro_rules! views {
    ($($table:ident: $row:ty,)*) => {
        /// The tables that are not derived from others. [`TableId`] documents their keys.
        #[derive(Debug)]
        pub struct Tables<'s> {
            $(pub $table: TableView<'s, $row>,)*
        }

        impl<'s> Tables<'s> {
            pub const fn of(store: &'s Store) -> Self {
                Self { $($table: TableView(&store.$table),)* }
            }
        }
    };
}

views! {
    nodes: model::Node,
    services: model::NodeService,
    unverified_gateways: (),
    checks: model::HealthCheck,
    kv: model::KvEntry,
    config: model::ConfigEntry,
    partitions: model::Partition,
    namespaces: model::Namespace,
    peerings: model::peering::StoredPeering,
    peering_terms: model::peering::PeeringTerms,
    peer_groups: model::Str,
    secrets: model::peering::PeeringSecrets,
    trust_bundles: model::peering::TrustBundle,
    ca: model::connect::CaState,
    farewells: model::peering::PeeringTombstone,
    acl_policies: model::acl::Policy,
    acl_roles: model::acl::Role,
    acl_tokens: model::acl::Token,
    acl_auth_methods: model::acl::AuthMethod,
    acl_binding_rules: model::acl::BindingRule,
    acl_bootstrap: u64,
    sessions: model::Session,
    lock_delays: u64,
    prepared_queries: model::PreparedQuery,
    coordinates: model::NodeCoordinate,
    virtual_addresses: model::catalog::VirtualAddress,
    free_virtual_addresses: (),
    last_virtual_address: u32,
    service_exports: model::ServiceExport,
    autopilot: model::AutopilotConfig,
    removals: model::join::Removal,
    former_peers: model::peering::FormerPeer,
    import_quota: model::import_quota::ImportQuotaConfig,
}
