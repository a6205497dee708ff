//! The single declaration of the store's tables. All code that enumerates tables is generated from
//! this list.

/// Invokes the macro `$make` with all tables, in snapshot order.
///
/// Each entry gives the key layout, the field name in `Store` and in snapshots, the `TableId`, and
/// the row type. A new table needs only an entry here. Names are persisted and must not change.
macro_rules! tables {
    ($make:ident) => {
        $make! {
            /// (partition, peer, node)
            nodes: Nodes of model::Node,
            /// (partition, peer, node, namespace, service id)
            services: Services of model::NodeService,
            /// (partition, peer, namespace, service name, node, service id)
            services_by_name: ServicesByName of (),
            /// (partition, peer, namespace, destination, node, service id) of proxies and native
            /// instances
            services_by_destination: ServicesByDestination of (),
            /// (partition, peer, kind, namespace, service name, node, service id) of instances with
            /// a kind
            services_by_kind: ServicesByKind of (),
            /// (partition, peer, node, namespace, check id)
            checks: Checks of model::HealthCheck,
            /// (partition, peer, node, namespace, service id or "", check id)
            checks_by_instance: ChecksByInstance of (),
            /// (partition, namespace, key)
            kv: Kv of model::KvEntry,
            /// (partition, namespace, kind, name)
            config: Config of model::ConfigEntry,
            /// (partition)
            partitions: Partitions of model::Partition,
            /// (partition, namespace)
            namespaces: Namespaces of model::Namespace,
            /// (partition, lower-case name)
            peerings: Peerings of model::peering::StoredPeering,
            /// (peering id) → key in `peerings`
            peerings_by_id: PeeringsById of crate::Key,
            /// (peering id)
            secrets: Secrets of model::peering::PeeringSecrets,
            /// (partition, lower-case peer name)
            trust_bundles: TrustBundles of model::peering::TrustBundle,
            /// (peering id)
            imports: Imports of crate::import_state::ImportState,
            /// (peering id, namespace, lower-case service name, first node, first service id) of
            /// each part of an imported service → its approximate size in bytes
            import_bytes: ImportBytes of u64,
            /// () → the only row
            ca: Ca of model::connect::CaState,
            /// (peering id) → tombstone of a peering that was deleted locally
            /// Holds peering tombstones. The name is part of the storage format.
            farewells: Farewells of model::peering::PeeringTombstone,
            /// (partition, peer, status, node, namespace, check id)
            checks_by_status: ChecksByStatus of (),
            /// (partition, "", namespace, lower-case service name) of local services with a typical
            /// instance → the name in its original case
            service_names: ServiceNames of model::QualifiedName,
            /// (partition, peer, lower-case node ID, node) of nodes with a UUID
            nodes_by_id: NodesById of (),
            /// (partition, namespace, id)
            acl_policies: AclPolicies of model::acl::Policy,
            /// (partition, namespace, lower-case name) → id
            acl_policy_names: AclPolicyNames of model::Str,
            /// (partition, namespace, id)
            acl_roles: AclRoles of model::acl::Role,
            /// (partition, namespace, lower-case name) → id
            acl_role_names: AclRoleNames of model::Str,
            /// (partition, namespace, accessor)
            acl_tokens: AclTokens of model::acl::Token,
            /// (fingerprint of an accessor or a secret) → key in `acl_tokens`
            acl_token_ids: AclTokenIds of crate::Key,
            /// (expiration time, accessor) → key in `acl_tokens`
            acl_token_ends: AclTokenEnds of crate::Key,
            /// (partition, namespace, lower-case name)
            acl_auth_methods: AclAuthMethods of model::acl::AuthMethod,
            /// (partition, namespace, id)
            acl_binding_rules: AclBindingRules of model::acl::BindingRule,
            /// () → index of the last ACL bootstrap
            acl_bootstrap: AclBootstrap of u64,
            /// (partition, namespace, session id)
            sessions: Sessions of model::Session,
            /// (partition, node, namespace, session id)
            sessions_by_node: SessionsByNode of (),
            /// (partition, node, namespace of the check, check id, namespace, session id)
            sessions_by_check: SessionsByCheck of (),
            /// (partition, namespace, session id, key) of keys that are locked
            locks: Locks of (),
            /// (partition, namespace, key) → end of the lock delay, in milliseconds of the leader's
            /// clock
            lock_delays: LockDelays of u64,
            /// (partition, id)
            prepared_queries: PreparedQueries of model::PreparedQuery,
            /// (partition, lower-case name) of queries with a name → id
            prepared_query_names: PreparedQueryNames of model::Str,
            /// (partition, lower-case name, which may be empty) of templates → id
            prepared_query_templates: PreparedQueryTemplates of model::Str,
            /// (partition, session id, id) of queries that are bound to a session
            prepared_queries_by_session: PreparedQueriesBySession of (),
            /// (partition, "", node, segment)
            coordinates: Coordinates of model::NodeCoordinate,
            /// (restore, number) → one part of an archive that is being restored
            restores: Restores of model::Secret<serde_bytes::ByteBuf>,
            /// (partition, peer, namespace, lower-case service name)
            virtual_addresses: VirtualAddresses of model::catalog::VirtualAddress,
            /// (ten-digit number) of released virtual IPs
            free_virtual_addresses: FreeVirtualAddresses of (),
            /// () → the highest virtual IP number ever allocated
            last_virtual_address: LastVirtualAddress of u32,
            /// (partition, namespace, lower-case name)
            service_exports: ServiceExports of model::ServiceExport,
            /// () → the only row
            autopilot: Autopilot of model::AutopilotConfig,
            /// (partition, "", node) of restored nodes whose agents have not joined yet → expiry,
            /// in milliseconds of the leader's clock
            awaited_nodes: AwaitedNodes of u64,
        }
    };
}

pub(crate) use tables;
