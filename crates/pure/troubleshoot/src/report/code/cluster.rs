//! The findings of `consul doctor`.

macro_rules! cluster {
    ([$next:ident $($later:ident)*] $($earlier:tt)*) => { $next! { [$($later)*] $($earlier)*
        "Servers" {
            QuorumNoServers "quorum.no-servers" Broken, "The agent reaches no working server. The finding has the error of its last join, connection or `auto_encrypt` request.", remedies::FIX_CAUSE;
            QuorumNoLeader "quorum.no-leader" Broken, "There is no leader.", "See [Outage recovery](../operations/recovery.md).";
            QuorumSplit "quorum.split" Broken, "Two servers in the gossip pool lead separate clusters.", remedies::FOLLOW_DETAILS;
            QuorumNoTolerance "quorum.no-tolerance" Warning, "There are several voters, and one more failure loses the quorum.", "Repair or replace the servers that do not count.";
            ServerUnreachable "server.unreachable" Broken | Unknown, "A server does not respond within 3 s. The status is unknown if it still takes part in Raft.", "Fix the cause that the finding gives. Start the server only if it has stopped.";
            ServerLink "server.link" Warning, "A server cannot open an RPC connection to another. The failure tolerance counts only connections that work in both directions.", "Allow TCP on the RPC port in both directions.";
            ServerLagging "server.lagging" Warning, "A server responds, but autopilot has considered it unhealthy for 2 s.", "Check its disk latency, its CPU load, and ports 8300 and 8301 to the leader.";
            ServerNotInRaft "server.not-in-raft" Warning, "A running server is not in the Raft configuration.", remedies::FOLLOW_DETAILS;
            ServerCannotWrite "server.cannot-write" Broken, "A write to a server's disk has failed, and the server rejects writes.", "Free space, or repair the disk.";
            BackupDamaged "backup.damaged" Warning, "A server cannot read back one of its retained backups.", "Check its disk, and the programs that write to backup.directory. Then delete or replace the damaged files.";
            BackupNotCopied "backup.not-copied" Warning, "The last run of [`backup.command`](../operations/backup.md#copy-backups-off-the-host) failed.", "Its output is in the file *-command.log in backup.directory. After a fix, consul reload retries at once.";
            BackupFailing "backup.failing" Warning, "A server's last attempt to save a [scheduled backup](../operations/backup.md#schedule-backups) failed.", remedies::FIX_CAUSE;
            BackupOverdue "backup.overdue" Warning, "A scheduled backup is late by one interval (5 s to 10 minutes), because the server has no leader or the disk is slow.", "See that server's log, and check its disk and network.";
            AdmissionWaiting "admission.waiting" Warning, "A server without a credential [waits for approval](../operations/security.md#approve-a-server).", "Approve it if it is yours, and otherwise stop it.";
            AdmissionOff "admission.off" Warning, "ACLs are on, but a member's release or settings let any server join.", remedies::FOLLOW_DETAILS;
            AdmissionGossipKey "admission.gossip-key" Warning, "The gossip key, which client agents hold too, admits a server.", remedies::FOLLOW_DETAILS;
        }
        "Agents and gossip" {
            AgentDisconnected "agent.disconnected" Broken, "Another client agent reaches the servers through gossip, but not on port 8300.", "Allow TCP from that agent to the port, and check its TLS settings.";
            HealthStale "health.stale" Warning, "An agent [cannot sync](../diagnosis/cluster.md#find-nodes-with-stale-health). `consul doctor` reports this if no other finding gives the cause.", "Run `consul doctor` on that node.";
            SyncBlocked "sync.blocked" Broken, "The agent [cannot write a service or check](discovery.md#revoked-tokens) to the catalog, or its partition does not exist.", "Register it again with a valid token, or create the partition.";
            HostRemoved "host.removed" Warning, "A [removed host](cluster.md#records-of-removed-hosts) is still a member, or still sends gossip.", "Give it no new credentials. Run sudo consul cluster leave -force on it, or stop it, and block it in the network.";
            MemberFailed "member.failed" Warning, "An agent does not respond to gossip.", "Start it, or remove it with the printed command.";
            GossipUdpBlocked "gossip.udp-blocked" Warning, "Three recent probes to or from an agent were acknowledged only over TCP.", "Allow UDP on the gossip port (ports.serf_lan, 8301) in both directions.";
            GossipKeyMissing "gossip.key-missing" Warning | Broken, "Some members lack a gossip key. Broken if others encrypt with it.", "Find the key with consul keyring -list, then pass it to consul keyring -install, or to consul keyring -remove if it is obsolete.";
            GossipPrimaryKey "gossip.primary-key" Warning, "The members encrypt with different keys.", "Finish the rotation: pass the new key to consul keyring -use.";
            GossipUndecryptable "gossip.undecryptable" Warning, "Gossip with another key arrived in the last 90 s, for example from an agent that tries to join.", "Give the sender the cluster's key, or stop it.";
            VersionSkew "version.skew" Warning, "The agents run different releases, or the servers differ in `raft_max_apply_version`.", "Finish the upgrade.";
            VersionConsulServer "version.consul-server" Broken, "A Consul server is alive in the gossip pool. It answers stale reads and DNS with outdated data, and accepts deleted tokens.", "Stop them now, unless `consul migrate status` says that they are needed.";
            VersionConsulClient "version.consul-client" Warning, "A Consul client agent outside 1.14 to 1.22 is alive in the gossip pool.", "Run Proconsul, or Consul 1.14 to 1.22, on those nodes.";
            DiskLow "disk.low" Warning | Broken, "The file system of `data_dir` has less free space than both 10% and 2 GiB, or than both 2% and 20 GiB, or has almost no inodes. Broken under 1 MiB.", "Free space on the file system of its data_dir, or enlarge it. Do not delete files in the raft directory.";
            DiskUnwritable "disk.unwritable" Broken, "The agent may not write to `data_dir`, or its file system is read-only.", "Let the agent's user write there, or mount the file system read-write.";
            LimitsOpenFiles "limits.open-files" Warning | Broken, "The agent uses 90% of its file descriptors. Broken at the limit. Checked on Linux only.", "At the limit, it accepts no connection and opens no file. Raise the limit (LimitNOFILE under systemd) and restart it, or stop the client that holds the connections.";
            LimitsRequestRate "limits.request-rate" Warning, "`limits.request_limits` has rejected a request in the last 60 s.", "Raise read_rate or write_rate in limits.request_limits, and run consul reload. The metric rpc.rate_limit.exceeded names the operations.";
            ClockSkew "clock.skew" Warning | Broken, "An agent's clock differs from the majority's by 10 s. Broken at 60 s, and if a TLS handshake fails because of a clock.", "Synchronize the clocks of both machines with NTP.";
        }
        "Certificates and CAs" {
            CertificateExpiring "certificate.expiring" Warning, "A `cert_file`, a `ca_file` or `ca_path`, the mesh CA's root or a [stored certificate](../diagnosis/references.md#dates) is in its last 28 days, or the last 40% of a shorter lifetime. Without `auto_reload_config`, a file is always reported in its last 3 days. [Managed certificates](security.md#managed-certificates) cause no expiry warnings; see `failure.agent-ca` and `failure.auto-encrypt`.", remedies::REPLACE_CERTIFICATE;
            CertificateInvalid "certificate.invalid" Broken, "A certificate that `certificate.expiring` covers has expired or is not valid yet, or a `cert_file` has a [wrong name, chain or key usage](security.md#certificate-checks).", remedies::REPLACE_CERTIFICATE;
            CertificateOtherCa "certificate.other-ca" Warning, "The RPC certificate of a client agent or a single server is not from a CA in its own `ca_file`. It works only if the other agents trust its CA.", "Add that CA to `ca_file`, or replace the certificate.";
            AgentCaRotation "agent-ca.rotation" Warning | Broken | Ok, "A rotation of the [agent CA](../operations/keys.md#rotate-the-agent-ca) has waited for a server for more than 5 s. The commands that rotate the CA also report their result with this code.", "Start that server, or remove it.";
            AgentCaMissing "agent-ca.missing" Warning, "The servers set `agent_ca.enabled`, but their data has no CA.", remedies::FOLLOW_DETAILS;
            CaCannotSign "ca.cannot-sign" Broken, "Vault is sealed or unreachable, or rejects the mesh CA's token. The finding says how long the leaf, peering and intermediate certificates last.", "Unseal or repair Vault, or give the CA a valid token.";
            CaAtRisk "ca.at-risk" Warning, "The Vault CA signs, but a renewal fails, or its token cannot be renewed and has less than 7 days left. Also: the root mount has another default issuer, or the root has an unsupported key or only Vault's default lifetime.", remedies::FIX_CAUSE;
            CaUnchecked "ca.unchecked" Unknown, "A new leader has yet to check Vault.", "Run this again shortly.";
        }
        "Tokens and settings" {
            TokenExpiring "token.expiring" Warning, "An ACL token that is not from a login expires within 7 days.", "An expiration time cannot be changed. Create a new token with consul acl token create, give it to the holder, and delete the old one.";
            AgentTokenExpiring "agent-token.expiring" Warning, "One of an agent's `acl.tokens` expires within 7 days, and is not from a login.", remedies::SET_AGENT_TOKEN;
            AgentTokenRejected "agent-token.rejected" Broken, "One of an agent's `acl.tokens` has expired or does not exist.", remedies::SET_AGENT_TOKEN;
            AgentTokenDenied "agent-token.denied" Broken, "A client agent's token lacks `node:write` on its node.", remedies::SET_AGENT_TOKEN;
            AgentTokenDns "agent-token.dns" Warning, "The agent has received DNS queries, but its DNS token can read no service or no node.", remedies::SET_AGENT_TOKEN;
            AclMismatch "acl.mismatch" Warning, "The agents differ in `acl.enabled` or `acl.default_policy`.", "Set the same acl.enabled and acl.default_policy on all, and restart them.";
            SettingsApiExposed "settings.api-exposed" Warning, "Other machines can use the HTTP API, and ACLs do not deny by default.", "Bind it to 127.0.0.1, or enable ACLs with default_policy = \"deny\".";
            SettingsXdsExposed "settings.xds-exposed" Warning, "The machines in `xds.allowed_cidrs` get xDS, with the proxies' private keys, without any credential.", "Enable ACLs, or remove xds.allowed_cidrs.";
            SettingsRpcUnverified "settings.rpc-unverified" Warning, "ACLs are on, but other machines reach port 8300 without verified TLS.", "[Set up TLS between agents](../operations/keys.md#set-up-tls-between-agents). Set verify_incoming, verify_outgoing and verify_server_hostname in tls.internal_rpc, or set bind_addr = \"127.0.0.1\" on a server that needs no other agents.";
            SettingsGossipUnencrypted "settings.gossip-unencrypted" Warning, "The pool has several members, and the agent accepts plaintext gossip from other machines.", "Set encrypt to a key from consul keygen on all agents, with encrypt_verify_incoming.";
            SettingsRemoteScripts "settings.remote-scripts" Warning, "`enable_script_checks` is set without default-deny ACLs or `allow_write_http_from`.", "Replace enable_script_checks with enable_local_script_checks.";
            SettingsNoGrpc "settings.no-grpc" Warning, "A proxy has never connected, and its agent has no gRPC port, which Envoy needs.", "Set `ports.grpc`, and restart the agent.";
            SettingsOtherDatacenter "settings.other-datacenter" Warning, "A server's data was written under another `datacenter`.", remedies::FOLLOW_DETAILS;
            SettingsAclsDisabled "settings.acls-disabled" Warning, "A server's data has ACL tokens, but ACLs are disabled.", "Any client can read and change what they protected. Restore the acl block of its configuration, and restart it.";
        }
        "Catalog and mesh" {
            ReferencePeer "reference.peer" Warning, "[Stored configuration](../diagnosis/references.md) names a peer that has no peering.", "Correct the name, or create the peering.";
            ReferenceTenancy "reference.tenancy" Warning, "Stored configuration names a partition or namespace that does not exist.", "Correct the name, or create the partition or namespace.";
            ReferenceEntry "reference.entry" Warning, "Stored configuration names a sameness group, JWT provider, certificate, API gateway, listener, subset or prepared query that does not exist.", "Correct the name, or write what is missing.";
            ReferenceImport "reference.import" Warning, "Stored configuration names a service that a peer or a sameness group does not provide.", "Correct the name, or register the service in the peer and export it with `consul services export`.";
            ReferenceService "reference.service" Warning, "Stored configuration names a service that is not registered.", "Correct the name, or deploy the service.";
            CatalogMixedSpelling "catalog.mixed-spelling" Warning, "Registrations or config entries spell one service's name in [different letter case](../operations/acls.md#write-rules).", "DNS, exports and config entries treat them as one service. Use one spelling in all registrations and config entries, or rename one of the services.";
            CatalogUnverifiedGateway "catalog.unverified-gateway" Warning, "A mesh gateway is not used, because it has shown no [`mesh` permission](peering.md#permissions-of-a-mesh-gateway).", "They were registered without mesh:write. Start each gateway's proxy with a token that has mesh:write, or deregister it.";
            PeeringFormerSharedCa "peering.former-shared-ca" Warning, "A former peer has the key of a CA that is still trusted.", "Rotate that CA.";
            DataplaneFailing "dataplane.failing" Warning, "A [proxy without an agent](diagnosis.md#proxies-without-an-agent) passes its checks, but has a fault. Only the proxies that the token may read count.", remedies::LIST_PROXIES;
            DataplaneUnchecked "dataplane.unchecked" Unknown, "A proxy without an agent passes its checks, but has no status.", remedies::LIST_PROXIES;
            IntentionConsulAgent "intention.consul-agent" Warning, "A Consul client agent enforces the named intentions [only if it denies by default](consul-agents.md#limits-of-the-mesh).", "The servers cannot read their settings. Check that acl.default_policy or default_intention_policy denies there, or replace them with Proconsul.";
            IntentionDefaultMismatch "intention.default-mismatch" Warning, "A server denies the calls that match no intention, but the settings of the named agents allow them.", "Set default_intention_policy = \"deny\" on them, and restart them.";
        }
        "Checks that could not be made" {
            ReferenceNotChecked "reference.not-checked" Warning, "[Stored configuration](../diagnosis/references.md) was not checked in full.", "Use a token with read access to `mesh`, `peering`, `acl` and all services, intentions and prepared queries.";
            QuorumNotChecked "quorum.not-checked" Unknown, "No server described the quorum.", "consul operator raft list-peers -stale shows the Raft configuration.";
            ServerNotChecked "server.not-checked" Unknown, "A server was not checked.", remedies::FIX_CAUSE;
            AgentNotChecked "agent.not-checked" Unknown, "A client agent was not checked.", "Run `consul doctor` on that node.";
            MemberNotChecked "member.not-checked" Unknown, "The members of the gossip pool were not checked.", remedies::GRANT;
            MeshNotChecked "mesh.not-checked" Warning | Unknown, "Proxies, peerings or calls were not checked. A warning if the token lacks a permission, or a proxy or server lacks support.", remedies::FIX_CAUSE;
            DoctorHidden "doctor.hidden" Warning | Unknown | Broken, "There are findings that [a host's token](../diagnosis/cluster.md#run-it-with-acls) may not read.", "On a server, run `consul cluster login` and `consul doctor`.";
            GossipNotChecked "gossip.not-checked" Unknown, "The gossip keys were not checked.", remedies::FIX_CAUSE;
            DiskNotChecked "disk.not-checked" Unknown, "The free space of `data_dir` was not checked.", remedies::FIX_CAUSE;
            SettingsNotChecked "settings.not-checked" Unknown, "An agent's settings were not checked.", remedies::GRANT;
            TokenNotChecked "token.not-checked" Unknown, "The expiry of ACL tokens was not checked.", remedies::GRANT;
            AgentTokenNotChecked "agent-token.not-checked" Unknown, "No server verified one of an agent's `acl.tokens`.", "Repeat the command when the agent reaches a server.";
            IntentionNotChecked "intention.not-checked" Unknown, "The intentions on Consul's client agents were not checked.", remedies::FIX_CAUSE;
        }
        "Lasting failures" {
            FailureRepeated "failure.repeated" Warning, "Any message without another code. Ends when it stops.", "Fix the cause that the message gives. consul monitor on that agent shows its context.";
            FailureGossip "failure.gossip" Warning, "Errors on the gossip port. Ends when they stop.", "Fix the cause that the message gives. If it names none, allow TCP and UDP on the gossip port between all agents, and keep other programs off it.";
            FailureRpc "failure.rpc" Warning, "Rejected RPC connections. Ends when they stop.", "Correct or stop the agent or program at the address that the message names.";
            FailureSync "failure.sync" Warning, "Syncing has failed for 10 s. Ends at the next sync.", "Fix the cause that the message gives. The agent retries by itself.";
            FailureJoin "failure.join" Warning, "`retry_join` reaches no agent. Ends at a join.", "Fix the cause that the message gives, or correct retry_join and restart the agent.";
            JoinRefused "join.refused" Warning, "A joining agent has a member's name or ID, or another datacenter. Ends when its address joins, or after 90 s.", "That agent is not a member, and its services are not in the catalog. Correct it and restart it, or stop it.";
            FailureMembership "failure.membership" Warning, "The leader cannot add a member to the catalog or to Raft. Ends when it is added, or after 90 s.", "Fix the cause that the message gives. The servers retry by themselves.";
            FailureReload "failure.reload" Warning, "A reload failed. Ends at a successful reload.", "A restart may fail too. Correct the files, and run consul reload on that agent.";
            FailureDefinition "failure.definition" Warning, "A definition in a file failed. Ends at a successful reload.", "Fix the cause that the message gives, and run consul reload on that agent.";
            FailureRestartNeeded "failure.restart-needed" Warning, "A reload changed a setting that needs a restart. Ends at a restart, or when the change is undone.", "Restart that agent, or undo the change and run consul reload.";
            FailureStartup "failure.startup" Warning, "A port or a response header could not be used. Ends at a restart.", "Fix the cause that the message gives, and restart that agent.";
            FailureCheck "failure.check" Warning, "A check cannot run. Ends when it is replaced or removed.", "Correct the check or the agent's settings, and register the check again.";
            FailureRecursors "failure.recursors" Warning, "All DNS recursors failed. Ends at the next result, or after 90 s.", "Names outside Consul's domain fail. Correct recursors and run consul reload, or allow DNS traffic to them.";
            FailureWatch "failure.watch" Warning, "A watch failed. Ends at the next success or reload.", "Correct the watch or its token in watches, and run consul reload on that agent.";
            FailureWatchHandler "failure.watch-handler" Warning, "The handler of a watch failed. Ends at the next success or reload.", "Repair the program or endpoint, or correct it in watches. consul reload runs it again.";
            FailureAudit "failure.audit" Warning, "The audit log cannot be written. Ends at the next successful write.", "Free space or repair the disk at the path in audit.sink.";
            FailureTelemetry "failure.telemetry" Warning, "A metrics sink cannot be written. Ends at the next successful write.", "Start the collector, or correct its address in telemetry and restart the agent.";
            FailureStorage "failure.storage" Warning, "A file in `data_dir` cannot be written.", "Free space there, and let the agent's user write to it. The next successful write of that file ends this finding.";
            FailureAgentCa "failure.agent-ca" Warning, "An agent cannot save its managed certificate files, and uses the new ones from memory; or a server's certificate is about to expire and its data lacks the CA. Ends at the renewal.", "Fix the cause that the message gives. The agent retries by itself.";
            FailureAutoEncrypt "failure.auto-encrypt" Warning, "A client agent cannot obtain or renew its certificate. Ends at the renewal.", "It loses its connection when its current certificate expires. Fix the cause that the message gives.";
            FailureLeaf "failure.leaf" Warning, "A leaf certificate cannot be renewed. Ends at the renewal.", "Calls fail when they expire. Fix the cause that the message gives; consul troubleshoot proxies shows the time left.";
            FailureTokenRotation "failure.token-rotation" Warning, "An agent cannot save its host's new ACL tokens, or an Envoy still uses a previous one. Ends when the previous tokens are deleted.", "Fix the cause that the message gives. The agent retries by itself.";
            FailureConnections "failure.connections" Warning, "A client is at `http_max_conns_per_client`. Ends when it has closed half of its connections, or after 90 s.", "Fix that client, or raise limits.http_max_conns_per_client and run consul reload.";
            FailureAuthMethod "failure.auth-method" Warning, "The keys of an auth method cannot be refreshed. Ends at the next refresh, or after 90 s.", "Logins fail when the cached keys expire. Restore the provider, or correct the auth method.";
            FailureProxy "failure.proxy" Warning, "A proxy has no working configuration. Ends when it has one.", "consul troubleshoot proxies names the proxy and the remedy.";
            FailureProxyToken "failure.proxy-token" Warning, "An Envoy at a Consul agent [no longer follows intentions](consul-agents.md#deleted-tokens), because its token is rejected.", "Register the proxy again with a valid token and restart Envoy with it, or stop Envoy and deregister it. This finding ends 3 minutes after the last message.";
            FailurePeering "failure.peering" Warning, "A peering has an error. This needs `peering:read` instead. Ends with the error.", "Run `consul peering doctor`.";
        }
    } };
}
