//! The single declaration of the store's tables. All code that enumerates tables is generated from
//! this list.

/// Invokes the macro `$make` with all tables, in snapshot order.
///
/// Each entry gives the key layout, the field name in `Store` and in snapshots, the `TableId`, and
/// the row type. A new table needs only an entry here. Names are persisted and must not change.
macro_rules! tables {
    ($make:ident) => {
        $make! {
            /// Catalog nodes. Key: (partition, peer, node).
            nodes: Nodes of model::Node,
            /// Service instances. Key: (partition, peer, node, namespace, service ID).
            services: Services of model::NodeService,
            /// Index of service instances by service name. Key: (partition, peer, namespace,
            /// service name, node, service ID).
            services_by_name: ServicesByName of (),
            /// Index of proxies and Connect-native instances by destination service. Key:
            /// (partition, peer, namespace, destination, node, service ID).
            services_by_destination: ServicesByDestination of (),
            /// Index of proxies and gateways by service kind. Key: (partition, peer, kind,
            /// namespace, service name, node, service ID).
            services_by_kind: ServicesByKind of (),
            /// Mesh gateways that have shown no `mesh` permission. Key: as in `services_by_kind`.
            unverified_gateways: UnverifiedGateways of (),
            /// Health checks. Key: (partition, peer, node, namespace, check ID).
            checks: Checks of model::HealthCheck,
            /// Index of checks by service instance. Key: (partition, peer, node, namespace, service
            /// ID, check ID). The service ID is empty for a node check.
            checks_by_instance: ChecksByInstance of (),
            /// KV entries. Key: (partition, namespace, key).
            kv: Kv of model::KvEntry,
            /// Config entries. Key: (partition, namespace, kind, name).
            config: Config of model::ConfigEntry,
            /// Admin partitions. Key: (partition).
            partitions: Partitions of model::Partition,
            /// Namespaces. Key: (partition, namespace).
            namespaces: Namespaces of model::Namespace,
            /// Peerings. Key: (partition, lowercase name).
            peerings: Peerings of model::peering::StoredPeering,
            /// Maps a peering ID to the peering's key in `peerings`.
            peerings_by_id: PeeringsById of crate::Key,
            /// Establishment and stream secrets of peerings. Key: (peering ID).
            secrets: Secrets of model::peering::PeeringSecrets,
            /// Trust bundles of peers. Key: (partition, lowercase peer name).
            trust_bundles: TrustBundles of model::peering::TrustBundle,
            /// Import epoch of each peering. Key: (peering ID).
            imports: Imports of crate::import_state::ImportState,
            /// Approximate size of each part of an imported service, in bytes. Key: (peering ID,
            /// namespace, lowercase service name, the part's first node, the part's first service
            /// ID). Only `ReplaceImported` is charged here.
            import_bytes: ImportBytes of u64,
            /// The CA state. The table has a single row with an empty key.
            ca: Ca of model::connect::CaState,
            /// Tombstones of peerings that were deleted locally. Key: (peering ID). The table keeps
            /// its legacy name because the name is part of the storage format.
            farewells: Farewells of model::peering::PeeringTombstone,
            /// Index of checks by status. Key: (partition, peer, status, node, namespace, check
            /// ID).
            checks_by_status: ChecksByStatus of (),
            /// Names, in their original case, of the local services that have an instance other
            /// than a proxy or gateway. Key: (partition, empty peer, namespace, lowercase service
            /// name).
            service_names: ServiceNames of model::QualifiedName,
            /// Index of nodes by ID, for nodes whose ID has the length of a UUID. Key: (partition,
            /// peer, lowercase node ID, node).
            nodes_by_id: NodesById of (),
            /// ACL policies. Key: (partition, namespace, policy ID).
            acl_policies: AclPolicies of model::acl::Policy,
            /// Maps (partition, namespace, lowercase policy name) to the policy's ID.
            acl_policy_names: AclPolicyNames of model::Str,
            /// ACL roles. Key: (partition, namespace, role ID).
            acl_roles: AclRoles of model::acl::Role,
            /// Maps (partition, namespace, lowercase role name) to the role's ID.
            acl_role_names: AclRoleNames of model::Str,
            /// ACL tokens. Key: (partition, namespace, accessor ID).
            acl_tokens: AclTokens of model::acl::Token,
            /// Maps the fingerprint of an accessor ID or secret ID to the token's key in
            /// `acl_tokens`.
            acl_token_ids: AclTokenIds of crate::Key,
            /// Index of tokens by expiration time. Maps (expiration time, accessor ID) to the
            /// token's key in `acl_tokens`.
            acl_token_ends: AclTokenEnds of crate::Key,
            /// ACL auth methods. Key: (partition, namespace, lowercase name).
            acl_auth_methods: AclAuthMethods of model::acl::AuthMethod,
            /// ACL binding rules. Key: (partition, namespace, rule ID).
            acl_binding_rules: AclBindingRules of model::acl::BindingRule,
            /// Raft index of the last ACL bootstrap. The table has a single row with an empty key.
            acl_bootstrap: AclBootstrap of u64,
            /// Sessions. Key: (partition, namespace, session ID).
            sessions: Sessions of model::Session,
            /// Index of sessions by node. Key: (partition, node, namespace, session ID).
            sessions_by_node: SessionsByNode of (),
            /// Index of sessions by the checks they depend on. Key: (partition, node, check
            /// namespace, check ID, session namespace, session ID).
            sessions_by_check: SessionsByCheck of (),
            /// Index of locked KV entries by session. Key: (partition, namespace, session ID, KV
            /// key).
            locks: Locks of (),
            /// End of the lock delay of a KV entry, in milliseconds of log time. Key: (partition,
            /// namespace, KV key).
            lock_delays: LockDelays of u64,
            /// Prepared queries. Key: (partition, query ID).
            prepared_queries: PreparedQueries of model::PreparedQuery,
            /// Maps (partition, lowercase name) to the ID of a named prepared query.
            prepared_query_names: PreparedQueryNames of model::Str,
            /// Maps (partition, lowercase name) to the ID of a prepared query template. A
            /// template's name may be empty.
            prepared_query_templates: PreparedQueryTemplates of model::Str,
            /// Index of prepared queries by the session they are bound to. Key: (partition, session
            /// ID, query ID).
            prepared_queries_by_session: PreparedQueriesBySession of (),
            /// Network coordinates. Key: (partition, empty peer, node, segment).
            coordinates: Coordinates of model::NodeCoordinate,
            /// Staged parts of an archive that is being restored. Key: (restore ID, part number).
            restores: Restores of model::Secret<serde_bytes::ByteBuf>,
            /// Virtual IPs of services. Key: (partition, peer, namespace, lowercase service name).
            virtual_addresses: VirtualAddresses of model::catalog::VirtualAddress,
            /// Released virtual IPs that can be reused. Key: the offset into the virtual IP range,
            /// padded to ten digits.
            free_virtual_addresses: FreeVirtualAddresses of (),
            /// Highest offset into the virtual IP range that is in use or in the table of released
            /// ones. The table has a single row with an empty key.
            last_virtual_address: LastVirtualAddress of u32,
            /// `ExportedServices` resources of the v2 API. Key: (partition, namespace, lowercase
            /// name).
            service_exports: ServiceExports of model::ServiceExport,
            /// The autopilot configuration. The table has a single row with an empty key.
            autopilot: Autopilot of model::AutopilotConfig,
            /// Restored nodes whose agents have not joined yet, each with the end of its grace
            /// period in milliseconds of log time. Key: (partition, empty peer, node).
            awaited_nodes: AwaitedNodes of u64,
            /// Mesh gateway routes to the peers with which a secret exchange is in progress. Key:
            /// (exchange ID).
            pending_routes: PendingRoutes of model::peering::PeerRoute,
            /// Parts of imported updates that are not yet published. Key: (peering ID).
            staged_imports: StagedImports of crate::import_state::StagedUpdate,
            /// The import quotas. The table has a single row with an empty key.
            import_quota: ImportQuota of model::import_quota::ImportQuotaConfig,
            /// Peerings whose stream the leader has found to be down. Key: (peering ID).
            peering_outages: PeeringOutages of (),
            /// The agent CA. The table has a single row with an empty key.
            agent_ca: AgentCa of model::agent_ca::AgentCa,
            /// The gossip keys. The table has a single row with an empty key.
            gossip_keyring: GossipKeyring of model::keyring::StoredKeyring,
            /// The record of a migration. The table has a single row with an empty key.
            migration: Migration of crate::migration_state::MigrationState,
            /// Join tokens. Key: (token ID).
            join_tokens: JoinTokens of model::join::StoredJoinToken,
            /// Hosts with the ACL tokens of their join. Key: (partition, empty peer, node).
            joined_hosts: JoinedHosts of model::join::JoinedHost,
            /// Names of deregistered nodes, which no host may join under. Key: as in `nodes`.
            reserved_names: ReservedNames of (),
            /// The hosts that peers have removed. Key: as in `trust_bundles`.
            peer_removals: PeerRemovals of Vec<model::join::DeniedHost>,
            /// Removed hosts. Key: (partition, empty peer, node, host ID).
            removals: Removals of model::join::Removal,
            /// Expiry of the last leaf certificate issued under a longer `LeafCertTTL`. The table
            /// has a single row with an empty key.
            leaf_horizon: LeafHorizon of model::Timestamp,
            /// Former peers that share a CA. Key: (trust domain, datacenter), in lowercase.
            former_peers: FormerPeers of model::peering::FormerPeer,
            /// The terms for peers, which need not have a peering. Key: as in `peerings`.
            peering_terms: PeeringTerms of model::peering::PeeringTerms,
            /// The mesh gateways that support tunnels, each with the IDs of the peerings whose
            /// tunnels it holds. Key: as in `services_by_kind`.
            gateway_tunnels: GatewayTunnels of std::collections::BTreeSet<model::Str>,
            /// For each peer that is a site, the keys in `gateway_tunnels` of the healthy gateways
            /// that hold its tunnels. Key: as in `peerings`.
            peer_tunnels: PeerTunnels of Vec<crate::Key>,
            /// Index of each event of a peering that a restore must know of. Key: (peering ID,
            /// event).
            peering_history: PeeringHistory of u64,
            /// The group of each live peering that has one. Key: as in `peerings`.
            peer_groups: PeerGroups of model::Str,
            /// Maps (partition, group, lowercase peer name) to the name as the peering spells it.
            peer_group_members: PeerGroupMembers of model::PeerName,
            /// The record of changes. Key: (partition, kind). The partition is empty for the
            /// objects of the whole cluster.
            changes: Changes of model::change::ChangeLog,
            /// The partition of each peering in `peering_history`, unless it is the default one.
            /// Key: (peering ID).
            history_partitions: HistoryPartitions of model::Str,
            /// The group that each peer had when its peering ended. Key: as in `peerings`.
            former_groups: FormerGroups of model::Str,
            /// The replaced versions of each config entry. Key: as in `config`.
            config_history: ConfigHistory of model::config_entry::history::SavedVersions,
        }
    };
}

pub(crate) use tables;
