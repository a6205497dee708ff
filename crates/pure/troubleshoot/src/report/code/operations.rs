//! The findings of the commands for peerings, hosts and migrations.

macro_rules! operations {
    ([$next:ident $($later:ident)*] $($earlier:tt)*) => { $next! { [$($later)*] $($earlier)*
        "Conditions of a peering" {
            PeeringUnreachable "peering.unreachable" Broken, "The peer's address does not resolve, has no route, or accepts no connection.", "Start the peer, allow TCP to its address, or correct the address.";
            PeeringProxyFailed "peering.proxy-failed" Broken, "The forward proxy in `HTTPS_PROXY` opens no tunnel to the peer.", remedies::FIX_CAUSE;
            PeeringClockSkew "peering.clock-skew" Broken, "The peer's certificate is not valid at the local time.", "Correct the clocks, or renew the peer's certificate.";
            PeeringUntrusted "peering.untrusted" Broken, "The server's certificate is not from the peer's CA.", "Correct the address, or use a new peering token.";
            PeeringPeerStarting "peering.peer-starting" Broken, "The peer's server has no certificate yet.", "Wait for the next attempt.";
            PeeringUnsupported "peering.unsupported" Broken, "The server does not implement the peering protocol.", "Correct the address, or enable peering there.";
            PeeringRejected "peering.rejected" Broken, "The peer rejects the stream, has no record of the peering, or has given it to another cluster.", "Establish the peering again with a new token.";
            PeeringDisconnected "peering.disconnected" Broken, "The stream is lost or silent, or the dialer has disconnected.", "Run `consul peering doctor` in the dialing cluster.";
            PeeringTokenUnused "peering.token-unused" Warning | Broken, "The peering token has not been used.", "Use it in the other cluster.";
            PeeringAdvertisedAddresses "peering.advertised-addresses" Warning, "This cluster's tokens advertise unusable addresses.", remedies::FIX_CAUSE;
            PeeringGatewayBypassed "peering.gateway-bypassed" Warning, "`PeerThroughMeshGateways` is set, but the stream uses no mesh gateway.", remedies::FOLLOW_DETAILS;
            PeeringProxiesCritical "peering.proxies-critical" Warning, "Some sidecars or gateways that carry the peer's calls are critical.", remedies::FIX_CHECKS;
            PeeringSharedSecret "peering.shared-secret" Warning, "Several clusters use the stream's secret, or the dialer still uses the previous one.", "Stop a restored copy, or restore it with `-omit-dialing-peerings`. Establishing the peering again in one cluster locks out the other.";
            PeeringSharedCa "peering.shared-ca" Warning, "The peer shares its CA with another cluster.", "Rotate the CA of one of them. Callers are told apart by datacenter, but clusters with one CA key can impersonate each other.";
            PeeringQuotaNearlyFull "peering.quota-nearly-full" Warning, "At least 80% of an import quota is used.", remedies::RAISE_QUOTA;
            PeeringUnrecognized "peering.unrecognized" Unknown, "A server reports a condition that this release does not know.", "Run the command with the servers' release.";
            ExportUncallable "export.uncallable" Broken | Warning, "An exported service is registered, but the peer cannot call it through the mesh.", "Repair the sidecar or gateway that the finding names. A router, splitter or redirect needs a mesh gateway.";
            ExportChainBypassed "export.chain-bypassed" Ok, "The peer's calls bypass a router, splitter or redirect, because there is no mesh gateway.";
            EndpointsDegraded "endpoints.degraded" Warning, "Calls work, but some endpoints receive none.", remedies::FIX_CAUSE;
            IntentionRestricted "intention.restricted" Warning, "No intention of the peer allows the calls of an upstream that is idle.", "Allow the calls in the peer, or remove the upstream.";
        }
        "Granting access" {
            PeeringOwnName "peering.own-name" Warning, "The name that was given to the peer is also this cluster's.", "If this was the wrong host, delete the peering. `-name` names the other cluster.";
            ExportNoSidecar "export.no-sidecar" Warning, "An exported service has no sidecar, so intentions do not apply to it.", "Register a sidecar, link the service to a terminating gateway, or delete the intention.";
            ExportRouted "export.routed" Warning, "Calls to an exported service can be routed to other services.", "Add an intention for each service at which a call ends.";
            IntentionDefaultAllow "intention.default-allow" Warning, "The default policy allows the peer's other services too.", "Set default_intention_policy = \"deny\".";
        }
        "Set-up" {
            Setup "setup" Ok, "The host is a member and reaches its leader, or the cluster accepts its token.";
            SetupServersMissing "setup.servers-missing" Warning, "Fewer servers have joined than the cluster expects.", "Join the remaining servers.";
            SetupTokenUnused "setup.token-unused" Warning, "The host had already joined, so the new token's partition and services do not apply.", "To apply them, leave the cluster and join again.";
            HostTokenRotation "host.token-rotation" Warning | Broken | Ok, "`consul cluster rotate-tokens` found a previous token that is still valid (broken), or a token that was not replaced (warning).", remedies::FOLLOW_DETAILS;
            SetupNotRemoved "setup.not-removed" Warning, "`cluster leave -force` could not tell the cluster.", "Run `consul cluster remove` on a server.";
            SetupFilesKept "setup.files-kept" Warning, "`cluster leave` has kept backups, a management token or files that it does not know.", "Delete them when you no longer need them.";
            SetupTokenKept "setup.token-kept" Warning, "A token of the service, such as one that was created by hand, is not the host's. Neither `connect uninstall`, `cluster leave` nor a removal of the host deletes it.", "Delete it if nothing else uses it.";
            SetupUpstreamAbsent "setup.upstream-absent" Warning, "`-remove-upstream` names no upstream of the service. An earlier run may have removed it.", "Check the name.";
            SetupGateway "setup.gateway" Warning, "There is a problem with the host's mesh gateway. For example, one is still registered, but the command no longer starts it.", remedies::FOLLOW_DETAILS;
            SetupRestored "setup.restored" Ok, "The cluster has the data of the backup.";
            SetupBackupEmpty "setup.backup-empty" Warning, "The backup has no keys, services, config entries or peerings.", "Check that it is the right backup.";
            SetupNotChecked "setup.not-checked" Unknown, "The final diagnosis could not be run, or ACLs may hide a registration from `connect uninstall`.", remedies::FIX_CAUSE;
            SetupNotReady "setup.not-ready" Broken, "A host that is already a member did not become ready. Its agent keeps trying.", "Repeat the command to check it again.";
        }
        "Removal" {
            RemovalProxies "removal.proxies" Unknown | Ok, "A proxy has not confirmed the removal. Ends on reconnection.", "A proxy that is not running admits no calls. Find the cause for the others with `consul troubleshoot proxies`.";
            RemovalPeers "removal.peers" Unknown | Ok, "A peer has not confirmed the removal. A peer confirms that it stores it, not that its proxies enforce it. Ends on reconnection.", remedies::ASK_PEERS;
            RemovalDraining "removal.draining" Warning, "Envoy still drains the host's connections.", "To close them now, restart those proxies.";
            RemovalOpenConnections "removal.open-connections" Warning, "The host left, or was removed with `-keep-connections`.", "Run a plain `remove`. Closing them also ends other callers' connections through Envoy.";
            RemovalOlderProxies "removal.older-proxies" Warning, "Proxies of Consul, and of releases before 0.5.0, admit the host's certificates.", remedies::DENY_SERVICES;
            RemovalOlderPeers "removal.older-peers" Warning, "Peers that run Consul, or a release before 0.5.0, admit the host's certificates.", remedies::ASK_PEERS;
            RemovalNative "removal.native" Warning, "Native integrations admit the host's certificates.", remedies::DENY_SERVICES;
            RemovalOlderCertificates "removal.older-certificates" Warning, "Certificates from before the upgrade name no host.", "If the host may be compromised, start with proxy-defaults and exported-services.";
            RemovalNotDenied "removal.not-denied" Warning, "The node never joined with a token or ran proxies with tokens made by hand, the apply version is below 9, or 10,000 hosts are denied.", "If the host may be compromised, start with proxy-defaults and exported-services.";
            RemovalGossipKey "removal.gossip-key" Warning | Ok, "The key is not replaced yet, or not on every agent.", remedies::FOLLOW_DETAILS;
            RemovalServers "removal.servers" Warning, "A server is down or behind. Without a leader it serves its old data, also to the host.", "Start or repair them, or remove those that are gone for good.";
            RemovalJoinToken "removal.join-token" Warning, "A join token that the host has used has uses left.", "Revoke it, or wait until it expires. Revoking it does not affect the other hosts that have used it.";
            RemovalLogin "removal.login" Warning, "A token from `cluster login` on the removed server is still valid.", "To close it sooner, delete the token.";
            RemovalAutoConfig "removal.auto-config" Warning, "The leader has `auto_config` enabled, and an intro token [may still admit the host](security.md#auto-config).", "Stop issuing them to it. To close it sooner, replace the issuer's key, or block the host in the network.";
            RemovalDefaultAllow "removal.default-allow" Warning, "With `acl.default_policy = \"allow\"`, the host needs no token.", "Set acl.default_policy to deny on all agents, or block the host in the network.";
            RemovalGateway "removal.gateway" Warning, "The host had `mesh:write`, so its config entries may control other proxies.", "If the host may be compromised, start with proxy-defaults and exported-services.";
            RemovalServer "removal.server" Warning, "The host was a server, and has every secret.", "If it may be compromised, follow \"Remove a compromised host\" in the manual.";
            RemovalStrays "removal.strays" Warning, "Instances of its services are registered on nodes without an agent.", "Check each, and delete a false one with PUT /v1/catalog/deregister.";
            RemovalUnknownHost "removal.unknown-host" Warning, "The name is unknown.", "Check the name and the partition.";
            RemovalNotChecked "removal.not-checked" Unknown, "The report could not be read.", "Repeat the command.";
            RemovalTokens "removal.tokens" Ok, "No gap. It notes that tokens which were created by hand are not tracked, and which proxies and peers the command [cannot see](threat-model.md#a-removed-host).";
        }
        "Blockers" {
            MigrationFederated "migration.federated" Broken, "The cluster uses WAN federation, or another `primary_datacenter`.", "Replace the federation with peerings first.";
            MigrationEvenVoters "migration.even-voters" Broken, "The number of voters is even.", remedies::HEALTHY_VOTERS;
            MigrationNonVoter "migration.non-voter" Broken, "A server is not a voter.", remedies::HEALTHY_VOTERS;
            MigrationUnhealthyServer "migration.unhealthy-server" Broken, "A server is not healthy.", remedies::HEALTHY_VOTERS;
            MigrationSingleServer "migration.single-server" Broken, "The only server runs 1.14, which cannot stop accepting writes.", remedies::UPGRADE_CONSUL;
            MigrationOldAgent "migration.old-agent" Broken, "An agent is older than 1.14.", remedies::UPGRADE_CONSUL;
            MigrationEnterprise "migration.enterprise" Broken, "An agent runs Consul Enterprise.", "Move it to the community edition first.";
            MigrationLeaveOnTerminate "migration.leave-on-terminate" Broken, "A server leaves the cluster when it stops.", "Set `leave_on_terminate = false`.";
            MigrationDevMode "migration.dev-mode" Broken, "A server loses its data when it stops.", "Run it without `-dev`.";
            MigrationPeeringDisabled "migration.peering-disabled" Broken, "There are peerings, but `peering.enabled` is not set to `true`.", "Set it.";
            MigrationConfigInvalid "migration.config-invalid" Broken, "Proconsul rejects the configuration files.", remedies::FIX_CAUSE;
            MigrationSettingUnsupported "migration.setting-unsupported" Broken, "The files enable an [unimplemented feature](compatibility.md#settings).", remedies::FIX_SETTING;
            MigrationCertificate "migration.certificate" Broken | Unknown, "Proconsul [rejects a certificate or key](go-behavior.md#certificates-and-keys) that the files name. Unknown if the command cannot read them.", "Replace it. If it is unknown, run the check on the server, as a user who may read its TLS files.";
            MigrationRaftMounted "migration.raft-mounted" Broken, "`raft/` is on another mount than `data_dir`. Seen only if the command may read both.", "Put both on one mount.";
            MigrationDataLost "migration.data-lost" Broken, "The import would [skip records or replace the CA](cluster.md#restore-warnings).", remedies::FOLLOW_DETAILS;
            MigrationCaUnusable "migration.ca-unusable" Broken, "The CA's root has expired or has an unsupported key.", "Rotate the root in Consul.";
            MigrationVaultFailed "migration.vault-failed" Broken, "The command could not [obtain a certificate from the CA's Vault](../mesh/ca.md#migrate-a-cluster-that-uses-vault).", remedies::FIX_CAUSE;
            MigrationChainInvalid "migration.chain-invalid" Broken, "A discovery chain does not compile.", remedies::FIX_ENTRIES;
            MigrationPeerIntention "migration.peer-intention" Broken | Unknown, "A mesh service is exported to a peer that has no intention for it, and Consul allows such calls only by an implicit default. Unknown if the default policy cannot be read.", "Add an intention that allows or denies the calls. If it is unknown, grant `agent:read`.";
            MigrationProxyUnsupported "migration.proxy-unsupported" Broken, "There are Envoy JSON overrides or unsupported extensions, and proxies on server nodes or without an agent.", "Remove those settings, or move the proxies to Consul's client agents.";
            MigrationRollbackRefused "migration.rollback-refused" Broken, "The imported state could not be exported again.", remedies::FIX_CAUSE;
        }
        "Unknown" {
            MigrationSettingsUnknown "migration.settings-unknown" Unknown, "The settings of some servers were not read.", "Add `-server-http-addr`, or run the check on the named servers too.";
            MigrationFilesUnknown "migration.files-unknown" Unknown, "The configuration files were not checked.", remedies::ADD_CONFIG_DIR;
            MigrationVaultUnknown "migration.vault-unknown" Unknown, "The CA's Vault was not checked.", remedies::ADD_CONFIG_DIR;
            MigrationVersionUnknown "migration.version-unknown" Unknown, "The releases of some agents were not checked.", remedies::GRANT_OPERATOR;
            MigrationHealthUnknown "migration.health-unknown" Unknown, "The health of the servers was not checked.", remedies::GRANT_OPERATOR;
        }
        "Warnings" {
            MigrationDataChanged "migration.data-changed" Warning, "Any other warning of a restore, such as a reference to another datacenter.", remedies::REVIEW;
            MigrationServerService "migration.server-service" Warning, "Services are registered on the nodes that restart.", remedies::REVIEW;
            MigrationServerSession "migration.server-session" Warning, "Sessions belong to the nodes that restart.", remedies::REVIEW;
            MigrationVaultEnvironment "migration.vault-environment" Warning, "Vault was reached with `VAULT_*` variables.", "Give the servers the same variables.";
            MigrationVaultRoot "migration.vault-root" Warning, "Vault's root mount has another default issuer.", remedies::REVIEW;
            MigrationNodeLocality "migration.node-locality" Warning, "External nodes have a `Locality`.", "Register them again after the migration.";
            MigrationAliasCheck "migration.alias-check" Warning, "There are alias checks, which Proconsul's agents fail if `AliasNode` names another node.", remedies::REVIEW;
            MigrationIntentionSpelling "migration.intention-spelling" Warning, "A source of an intention differs from another source, or from a service, only in letter case.", "Use one spelling.";
            MigrationSessionTtl "migration.session-ttl" Warning, "A session's TTL does not exceed the pause.", remedies::REVIEW;
            MigrationUntestedRelease "migration.untested-release" Warning | Unknown, "An agent runs [Consul 2.0 or 2.1](newer-consul.md), with which Proconsul was never run. Unknown if it is newer than 2.1.", "Rehearse the migration, or use a newer Proconsul.";
            MigrationValueLimit "migration.value-limit" Warning, "A stored value, or the limit of an agent that the check asked, exceeds the servers' `limits.kv_max_value_size`.", "Raise the servers' limit.";
            MigrationSettingWarning "migration.setting-warning" Warning, "The files have deprecated settings, or tuning that has no effect.", remedies::FIX_SETTING;
            MigrationUnprotected "migration.unprotected" Warning, "The files enforce neither gossip encryption nor verified TLS, so any host can pose as a server.", "Enforce one of them.";
            MigrationAdmission "migration.admission" Warning, "Servers will need approval.", "Run `consul operator raft approve-peer` when a server waits.";
            MigrationPeerIntentionPartial "migration.peer-intention-partial" Warning, "Calls from a peer that Consul admits may be [denied](differences.md#restrictions).", remedies::REVIEW;
            MigrationIntentionPrecedence "migration.intention-precedence" Warning, "Calls that Consul admits may be denied by the precedence of intentions.", remedies::REVIEW;
            MigrationJwtEnforced "migration.jwt-enforced" Warning, "Calls that Consul admits may be denied by a JWT requirement.", remedies::REVIEW;
            MigrationGatewayPermission "migration.gateway-permission" Warning, "A mesh gateway that registers again needs a `mesh` permission.", "Give its token `mesh:write`.";
            MigrationNameSpelling "migration.name-spelling" Warning, "Registrations whose names differ in letter case may need more permissions.", "Use one spelling.";
            MigrationForwardedHeaders "migration.forwarded-headers" Warning, "Ingress and API gateways will [no longer believe a client's `x-forwarded-for`](../mesh/edge-gateways.md#tell-backends-the-clients-address).", remedies::REVIEW;
            MigrationOldEnvoy "migration.old-envoy" Warning, "Proxies of Consul 1.18 or earlier may run an [older Envoy](../mesh/envoy.md#older-envoys). Consul does not record their versions.", "Check their versions.";
            MigrationProxyNeedsConsul "migration.proxy-needs-consul" Warning, "Only Consul's client agents apply some proxy settings.", "Keep Consul's client agents on those nodes, or remove the settings.";
            MigrationRollbackPartial "migration.rollback-partial" Warning, "A rollback would need `-omit-unsupported`.", remedies::REVIEW;
        }
    } };
}
