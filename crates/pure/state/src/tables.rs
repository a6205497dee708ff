//! The tables of the store, each declared once. Whatever must know all of them is made from this
//! list.

/// Calls the macro `$make` with all tables, in the order in which snapshots hold them.
///
/// A row is the key of the table's rows, its field in `Store` and in snapshots, its `TableId`, and
/// what a row holds. A new table needs one row here and nothing else; its name is stored, so it
/// stays.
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
            /// (peering id) of peerings that were deleted here
            farewells: Farewells of model::peering::Farewell,
            /// (partition, peer, status, node, namespace, check id)
            checks_by_status: ChecksByStatus of (),
            /// (partition, "", namespace, lower-case service name) of our services with a typical
            /// instance → the name as it is spelled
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
            /// (when a token ends, accessor) → key in `acl_tokens`
            acl_token_ends: AclTokenEnds of crate::Key,
            /// (partition, namespace, lower-case name)
            acl_auth_methods: AclAuthMethods of model::acl::AuthMethod,
            /// (partition, namespace, id)
            acl_binding_rules: AclBindingRules of model::acl::BindingRule,
            /// () → index of the last bootstrap of access control
            acl_bootstrap: AclBootstrap of u64,
            /// (partition, namespace, session id)
            sessions: Sessions of model::Session,
            /// (partition, node, namespace, session id)
            sessions_by_node: SessionsByNode of (),
            /// (partition, node, namespace of the check, check id, namespace, session id)
            sessions_by_check: SessionsByCheck of (),
            /// (partition, namespace, session id, key) of keys that are locked
            locks: Locks of (),
            /// (partition, namespace, key) of keys whose holder was lost → until when nobody may
            /// lock them, by the leader's clock, in milliseconds
            lock_delays: LockDelays of u64,
            /// (partition, id)
            prepared_queries: PreparedQueries of model::PreparedQuery,
            /// (partition, lower-case name) of queries with a name → id
            prepared_query_names: PreparedQueryNames of model::Str,
            /// (partition, lower-case name, which may be empty) of templates → id
            prepared_query_templates: PreparedQueryTemplates of model::Str,
            /// (partition, session id, id) of queries that end with a session
            prepared_queries_by_session: PreparedQueriesBySession of (),
            /// (partition, "", node, segment) of nodes of which it is known where they are
            coordinates: Coordinates of model::NodeCoordinate,
            /// (restore, number) of each part of an archive that is on its way here
            restores: Restores of model::Secret<serde_bytes::ByteBuf>,
            /// (partition, peer, namespace, lower-case service name)
            virtual_addresses: VirtualAddresses of model::catalog::VirtualAddress,
            /// (number of ten digits) of virtual addresses whose services are gone
            free_virtual_addresses: FreeVirtualAddresses of (),
            /// () → the highest number of a virtual address that was ever drawn
            last_virtual_address: LastVirtualAddress of u32,
            /// (partition, namespace, lower-case name)
            service_exports: ServiceExports of model::ServiceExport,
            /// () → the only row
            autopilot: Autopilot of model::AutopilotConfig,
            /// (partition, "", node) of restored nodes whose agents have not joined yet → until
            /// when they are kept, by the leader's clock, in milliseconds
            awaited_nodes: AwaitedNodes of u64,
        }
    };
}

pub(crate) use tables;
