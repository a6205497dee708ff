//! The rows of the table of findings, which the macro passes to `$declare`.

macro_rules! table {
    ($declare:ident) => { $declare! {
        "Passed checks" {
            Source "source" Ok, Node/Faults, "The source has a sidecar, or is a gateway.";
            Proxy "proxy" Ok, Calls/Warnings, "The proxy has acknowledged its configuration. A change may be up to 3 s under way.";
            Upstream "upstream" Ok, Calls/Warnings, "An upstream or a route leads to the destination.";
            Route "route" Ok, Node/Faults, "The route to the destination exists.";
            Peering "peering" Ok, Node/Faults, "The peering is up.";
            Import "import" Ok, Node/Faults, "The service is imported, and has a healthy instance.";
            Endpoints "endpoints" Ok, Node/Faults, "The destination has a healthy endpoint.";
            LocalGateway "local-gateway" Ok, Node/Faults, "The service is imported through a healthy local mesh gateway.";
            Reach "reach" Ok, Node/Faults, "The endpoints are reachable.";
            Certificate "certificate" Ok, Shared/Warnings, "The certificates are valid.";
            Dns "dns" Ok, Calls/Warnings, "DNS answers the destination's name, or the DNS token may read it.";
            Instances "instances" Ok, Node/Faults, "An instance is healthy.";
            Export "export" Ok, Node/Faults, "The service is exported, or is ready to be.";
            Gateway "gateway" Ok, Node/Faults, "A gateway of the destination is healthy.";
            Sidecar "sidecar" Ok, Node/Faults, "A sidecar of the destination is healthy.";
            Application "application" Ok, Node/Faults, "The destination's application is up.";
            Intention "intention" Ok, Node/Faults, "An intention or the default policy allows the call.";
            Request "request" Ok, Node/Faults, "The request of `-path` got a status below 400.";
            Listener "listener" Ok, Node/Faults, "The proxy has a listener for the upstream.";
            Cluster "cluster" Ok, Node/Faults, "The proxy has a cluster for the upstream.";
            Connections "connections" Ok, Node/Faults, "The number of connection failures that Envoy has counted.";
            Rejections "rejections" Ok, Node/Faults, "Envoy has rejected no configuration, or has since accepted a complete one.";
        }
        "Proxies" {
            ProxyNoCertificate "proxy.no-certificate" Broken, Calls/Warnings, "It runs, but the mesh CA has not signed its leaf certificate. The finding quotes the error.", "Repair the CA, for example by unsealing Vault. The proxy needs no restart.";
            ProxyNeverConnected "proxy.never-connected" Broken | Warning, Calls/Warnings, "It has not received a configuration since its agent started.", "Start it, with a [token](../mesh/sidecars.md#give-a-sidecar-its-token) if ACLs are on. Without a token, ACLs hide its registration from it.";
            ProxyDisconnected "proxy.disconnected" Broken | Unknown | Warning, Calls/Warnings, "It has stopped, or has lost its agent and runs without updates.", "Read its log, and start it on its node.";
            ProxyTokenRejected "proxy.token-rejected" Broken | Unknown, Calls/Warnings, "[Its token](proxies.md#when-the-token-is-rejected) was deleted, has expired, or lacks `service:write`, as the token of another service does.", "Restart it with a token that has its service identity, and register it again if the rejected token had registered it.";
            ProxyTokenInsufficient "proxy.token-insufficient" Broken, Calls/Warnings, "A mesh gateway opens no listener, because its token has no `mesh` rule.", remedies::NEW_TOKEN;
            ProxyUnresponsive "proxy.unresponsive" Broken | Warning, Calls/Warnings, "It is frozen or overloaded, and sends no acknowledgements.", "It may be frozen or overloaded. See its log, or restart it.";
            ProxyFrozen "proxy.frozen" Broken | Warning, Calls/Warnings, "The proxy accepts connections, but does not respond.", "Read the proxy's log, and restart it.";
            ProxyRejected "proxy.rejected" Broken | Warning | Unknown, Calls/Warnings, "Envoy rejected a resource, or the built-in proxy cannot open a port. The details quote the reason.", "Correct the setting that the finding names, such as `AccessLogs.Path`, `CAFile` or `local_bind_address`.";
            ProxyClosed "proxy.closed" Broken | Warning | Unknown, Calls/Warnings, "A listener closes its connections, for example because it cannot enforce a setting.", remedies::FIX_SETTING;
            ProxyLeafExpired "proxy.leaf-expired" Broken, Calls/Warnings, "A leaf certificate was not renewed.", remedies::RENEW_LEAF;
            ProxyLeafExpiring "proxy.leaf-expiring" Warning, Calls/Warnings, "A leaf certificate has less than 5% of its lifetime left.", remedies::RENEW_LEAF;
            ProxyCallerHeader "proxy.caller-header" Broken, Calls/Warnings, "A sidecar has `caller_header`, but its agent runs Consul or release 0.6.0, which ignore it. Any caller can then choose `X-Consul-Caller`.", "Upgrade that agent and restart the sidecar, or remove `caller_header` and stop trusting the header.";
            ProxyUnsupported "proxy.unsupported" Warning | Unknown, Calls/Warnings, "The listed settings have no effect in this proxy, or name a peer that has no peering.", "Correct or remove these settings, or run a proxy that supports them.";
            ProxyUpstreamHidden "proxy.upstream-hidden" Warning, Calls/Warnings, "Its token may not read an upstream, which therefore has no endpoints.", "Grant `service:read` on each upstream and its sidecar, and `node:read` on their nodes.";
            ProxyPending "proxy.pending" Unknown | Warning, Calls/Warnings, "It has not applied a change yet, or its agent cannot reach the leader or read the configuration.", "If this lasts, see the logs of the proxy and of its agent.";
            ProxyUnconfirmed "proxy.unconfirmed" Unknown, Calls/Warnings, "It is a built-in proxy that sends no acknowledgements, or `allow_write_http_from` or `block_endpoints` rejects them.", "Restart it with its agent's release, and let `http_config` admit its writes to `proxy-ack`.";
            ProxyUnmanaged "proxy.unmanaged" Unknown, Calls/Warnings, "Its checks pass, but it is not connected to its node's agent: another agent configures it, or it is a built-in proxy of an earlier release.", "Another agent configures it, it is a built-in proxy of an earlier release, or another program has its port. Check which program listens there.";
            ProxyAgentFailed "proxy.agent-failed" Unknown | Broken | Warning, Calls/Warnings, "Its agent has failed.", "Start the agent on that node.";
            ProxySilent "proxy.silent" Unknown | Warning, Calls/Warnings, "Its agent has missed three reports.", "Check that the agent reaches the leader, and that its token has `node:write`.";
            ProxyUnreported "proxy.unreported" Unknown | Warning, Calls/Warnings, "Its agent's token lacks `node:write`, or it has no agent and has not connected to a server.", "Only an agent on that node reports it, and its agent token needs `node:write`. After all servers have restarted, reports arrive within a minute.";
            ProxyUnverified "proxy.unverified" Unknown, Calls/Warnings, "The trace did not see the source's proxy respond.", "Make a call, or run `consul troubleshoot call` on the proxy's node.";
            ProxyDeregistered "proxy.deregistered" Unknown, Calls/Warnings, "A sidecar was deregistered while its application made calls, which no proxy reports now.", "Register the sidecar again. If its removal is intended, stop it, and deregister its service or wait for 15 minutes.";
            ProxyMissing "proxy.missing" Broken | Warning, Calls/Warnings, "No sidecar or gateway is registered for the service.", "Register one, or correct the name.";
            ProxyUnreadable "proxy.unreadable" Unknown, Calls/Warnings, "ACLs may hide proxies or calls, or the agent could not confirm a configuration.", "Use a token with `service:read` on the services and proxies, and `node:read`.";
        }
        "Source, upstream and routes" {
            SourceMissing "source.missing" Broken | Unknown, Node/Faults, "The caller is not registered.", "Register it, correct the name, or run the trace in its cluster.";
            SourceNoSidecar "source.no-sidecar" Broken | Unknown | Warning, Node/Faults, "The caller is registered without a sidecar.", "Add `connect { sidecar_service {} }`, and start the proxy.";
            SourceNotASidecar "source.not-a-sidecar" Unknown, Node/Faults, "The caller does not call through a sidecar, so its side is not checked.", "Make a call, and see the caller's log.";
            SourceAtPeer "source.at-peer" Unknown, Node/Faults, "The caller is at a peer, so its side is not checked.", "Run `consul troubleshoot call` there, with the destination as peer:NAME/SERVICE.";
            SourceTooMany "source.too-many" Unknown, Node/Faults, "The caller has more sidecars than one trace checks.", "Select the others with `consul troubleshoot call -node`.";
            SourceHidden "source.hidden" Unknown, Node/Faults, "ACLs may hide sidecars of the caller.", remedies::GRANT;
            UpstreamMissing "upstream.missing" Broken, Calls/Warnings, "No upstream names the destination.", "Add the destination to `upstreams` in the sidecar's registration.";
            UpstreamRejected "upstream.rejected" Broken | Unknown, Calls/Warnings, "The sidecar rejected the upstream's listener. If another program has the port, it may answer in the sidecar's place.", "Correct the setting that the finding names, such as `local_bind_port` or `AccessLogs.Path`.";
            UpstreamPeerOmitted "upstream.peer-omitted" Broken, Calls/Warnings, "The upstream lacks `destination_peer`.", "Set `destination_peer` in the upstream, and register the service again.";
            UpstreamOtherTarget "upstream.other-target" Broken, Calls/Warnings, "The upstream names another peer, namespace or partition.", "Correct the upstream's `destination_peer`, `destination_namespace` or `destination_partition`.";
            UpstreamClosed "upstream.closed" Broken, Calls/Warnings, "The sidecar closes the connections to the upstream.", remedies::FIX_SETTING;
            UpstreamNoListener "upstream.no-listener" Broken, Calls/Warnings, "The upstream has no listener.", "Set a `local_bind_port` that no other upstream has.";
            UpstreamUnreachable "upstream.unreachable" Broken, Calls/Warnings, "The proxy listens on the upstream's address, but connections to it fail.", "Remove the firewall rule on that node.";
            UpstreamNoSocket "upstream.no-socket" Unknown, Calls/Warnings, "The upstream's socket does not exist.", "Restart the sidecar to create it again, unless it has a file system of its own.";
            UpstreamPortTaken "upstream.port-taken" Warning, Calls/Warnings, "Another program has the port of a stopped sidecar's upstream.", "Stop that program, or give the upstream another `local_bind_port`.";
            UpstreamSharedPort "upstream.shared-port" Unknown, Calls/Warnings, "Another process listens on the upstream's port, and gets some of the calls.", "Stop it, or give the upstream another `local_bind_port`.";
            UpstreamTransparent "upstream.transparent" Unknown, Calls/Warnings, "A transparent proxy has a route to the destination, but the redirection cannot be checked.", "Check the rules of `consul connect redirect-traffic` on that node.";
            UpstreamNoRoute "upstream.no-route" Broken, Calls/Warnings, "A transparent proxy has no route to the destination.", "Import the service, or give it a sidecar and an intention that allows the call.";
            UpstreamOutsideMesh "upstream.outside-mesh" Unknown, Calls/Warnings, "The destination has no sidecar, so a transparent proxy's calls bypass the mesh.", "Trace them with `consul troubleshoot call -dns`.";
            UpstreamUnknownQuery "upstream.unknown-query" Broken, Calls/Warnings, "The upstream's prepared query does not exist.", "Create the query, or correct the upstream.";
            UpstreamEmptyQuery "upstream.empty-query" Broken, Calls/Warnings, "The upstream's prepared query finds no instance.", "Compare the query's tags, metadata and `OnlyPassing` with the instances.";
            UpstreamUnplanned "upstream.unplanned" Unknown, Calls/Warnings, "The proxy's configuration could not be computed.", "Check with `consul doctor` that the proxy's agent reaches a leader, and repeat the trace.";
            UpstreamUnconfirmed "upstream.unconfirmed" Unknown, Calls/Warnings, "It is unknown whether the proxy serves the upstream.", "Make a call, and check with `consul troubleshoot proxies` that the proxy's configuration is current.";
            UpstreamUnknown "upstream.unknown" Unknown, Calls/Warnings, "A call to the upstream was not traced.", "Run `consul troubleshoot call`.";
            UpstreamUnused "upstream.unused" Warning, Calls/Warnings, "In `consul doctor`, an upstream without recent calls has no healthy endpoint. The finding gives the cause.", "Start an instance of the destination, or remove the upstream.";
            UpstreamRemoved "upstream.removed" Warning, Calls/Warnings, "In `consul doctor`, a sidecar or gateway lost a listener or a route that had calls.", "Restore the upstream and its `local_bind_port`, or the gateway's listener or route, or change the callers. If the removal is intended, this warning ends after 15 minutes.";
            UpstreamHidden "upstream.hidden" Unknown, Calls/Warnings, "ACLs hide the path from the caller.", remedies::GRANT;
            TokenUpstreamHidden "token.upstream-hidden" Broken, Node/Faults, "ACLs hide the destination from the sidecar's token.", remedies::NEW_TOKEN;
            RouteMissingTarget "route.missing-target" Broken, Node/Faults, "A resolver, splitter or router leads to a service that is not registered.", remedies::FIX_TARGET;
            RouteEmptySubset "route.empty-subset" Broken, Node/Faults, "A resolver, splitter or router leads to a subset without an instance.", remedies::FIX_TARGET;
            RouteInvalid "route.invalid" Broken, Node/Faults, "The discovery chain does not compile.", remedies::FIX_CHAIN;
            RouteInvalidFilter "route.invalid-filter" Broken, Node/Faults, "The filter of a subset is invalid.", remedies::FIX_CHAIN;
            RouteOtherDatacenter "route.other-datacenter" Broken, Node/Faults, "The route leads to another datacenter.", remedies::FIX_CHAIN;
            RouteNotLocal "route.not-local" Broken, Node/Faults, "The route leads to a target that must be local, but is not.", remedies::FIX_CHAIN;
            RouteFailedOver "route.failed-over" Warning, Node/Faults, "Calls fail over, because the preferred target cannot be called.", remedies::TRACE_TARGET;
            RouteFailoverUnusable "route.failover-unusable" Warning, Node/Faults, "Calls could not fail over to a standby target.", remedies::TRACE_TARGET;
            RouteLocality "route.locality" Warning, Node/Faults, "Calls leave their zone or region, because no nearer instance is healthy.", "Start or repair a nearer instance.";
            RouteUnchecked "route.unchecked" Unknown, Node/Faults, "The discovery chain was not followed.", "Trace each of the listed targets.";
            EndpointsMissing "endpoints.missing" Broken, Node/Faults, "The destination has no instance with a sidecar.", "Register and start a sidecar for the service.";
            EndpointsUnhealthy "endpoints.unhealthy" Broken | Warning, Node/Faults, "The destination has no healthy instance.", remedies::FIX_CHECKS;
            EndpointsUnknownPort "endpoints.unknown-port" Broken, Node/Faults, "The destination does not offer the port that the call names. The finding lists its ports.", "Correct the upstream's `destination_port`, or list the port in `local_service_ports` of all of the destination's sidecars (`-port NAME=NUMBER` of `consul connect install`).";
            EndpointsUnlisted "endpoints.unlisted" Unknown, Node/Faults, "The addresses of the endpoints are not known.", remedies::MAKE_CALL;
            EndpointsHidden "endpoints.hidden" Unknown, Node/Faults, "ACLs hide the health of the endpoints.", remedies::GRANT;
        }
        "Peering and network" {
            ExportMissing "export.missing" Broken, Node/Faults, "The service is not exported to this cluster.", "Export it with `consul services export` in the destination's cluster.";
            ImportMissing "import.missing" Broken | Warning, Node/Faults, "The service, or its sidecar, is not imported.", "In the peer, register and export it, and run its sidecar. A peer that runs Consul also needs a mesh gateway.";
            ImportLoopback "import.loopback" Broken | Warning, Node/Faults, "The service is exported with a loopback address, so the caller dials its own machine. The proxy logs `UnknownIssuer`.", "A caller that dials this address reaches its own machine. Register the service with a routable address, or export it through a gateway.";
            PeeringMissing "peering.missing" Broken, Node/Faults, "There is no peer with that name.", "Create the peering, or correct the name.";
            PeeringDegraded "peering.degraded" Warning, Node/Faults, "The peering does not deliver every update, so imported addresses and health may be outdated.", remedies::REPAIR_PEERING;
            PeeringStale "peering.stale" Warning, Node/Faults, "The peering is down, so imported addresses and health may be outdated.", remedies::REPAIR_PEERING;
            PeeringDown "peering.down" Broken, Node/Faults, "The peering has imported nothing.", remedies::REPAIR_PEERING;
            PeeringEnded "peering.ended" Broken | Warning, Node/Faults, "The peering was deleted.", "It was deleted. Peer the clusters again with a new peering token.";
            PeeringQuotaExceeded "peering.quota-exceeded" Broken | Warning, Node/Faults, "An [import quota](../operations/sizing.md#import-quotas) rejects the instances.", remedies::RAISE_QUOTA;
            PeeringQuotaPartial "peering.quota-partial" Warning, Node/Faults, "An import quota rejects some of the instances.", remedies::RAISE_QUOTA;
            PeeringQuotaUnknown "peering.quota-unknown" Unknown, Node/Faults, "An import quota may reject the instances.", remedies::RAISE_QUOTA;
            PeeringThrottled "peering.throttled" Warning, Node/Faults, "An import quota delays updates.", remedies::RAISE_QUOTA;
            PeeringHidden "peering.hidden" Unknown, Node/Faults, "ACLs hide the peering.", remedies::GRANT;
            LocalGatewayUnhealthy "local-gateway.unhealthy" Broken, Node/Faults, "No mesh gateway is healthy in this cluster.", "Repeat the `consul cluster init` or `join` that set one up, start one with `consul connect proxy -gateway=mesh`, or set the mesh gateway mode to \"remote\".";
            LocalGatewayCannotReach "local-gateway.cannot-reach" Broken | Warning | Unknown, Node/Faults, "The local mesh gateway cannot connect to the peer.", "Allow TCP from the gateway's node to that address. If the address is wrong, the peer must correct the `-wan-address` of its gateway.";
            LocalGatewayNotForwarded "local-gateway.not-forwarded" Broken | Warning | Unknown, Node/Faults, "The local mesh gateway does not forward the calls.", "Give its token `service:read` on all services and `node:read` on all nodes.";
            ReachTimeout "reach.timeout" Broken | Unknown, Node/Faults, "The port of the destination's sidecar or gateway does not respond.", remedies::OPEN_PORT;
            ReachFailed "reach.failed" Broken | Unknown | Warning, Node/Faults, "The port of the destination's sidecar or gateway is unreachable.", remedies::OPEN_PORT;
            ReachPortRefused "reach.port-refused" Broken, Node/Faults, "A proxy lists the port that the call names, but its handshake does not select it.", "Upgrade and restart that proxy and its agent, or check with `consul troubleshoot proxies` that its configuration is current.";
            ReachNoHandshake "reach.no-handshake" Broken | Warning, Node/Faults, "A proxy on the way is frozen, or a gateway cannot reach the next hop.", "See the logs of the destination's proxies: one is frozen, another program has its port, a gateway cannot reach the sidecar, or the application is down.";
            GatewayNotRelayed "gateway.not-relayed" Unknown, Node/Faults, "A gateway did not relay the trace's request.", "Open the sidecar's port to the gateway, and see the logs of both and of the application. Check that it speaks the protocol in its service-defaults.";
            ReachOtherNode "reach.other-node" Unknown, Node/Faults, "The source also runs on another machine, whose network the agent cannot test.", "Make a call and repeat the trace, or [run it on that node](../diagnosis/calls.md#trace-a-caller-that-runs-on-other-nodes).";
            ReachSkipped "reach.skipped" Unknown, Node/Faults, "Some endpoints were not dialed.", "Make a call, or run `consul troubleshoot call` on a caller's machine.";
            CertificateUntrusted "certificate.untrusted" Broken, Shared/Warnings, "The endpoint's certificate is rejected, as when another sidecar has the registered port.", "Correct the sidecar's address or port.";
            CertificateNotTls "certificate.not-tls" Broken, Shared/Warnings, "Another program has the registered port.", "Another program may have the port. Stop it, or register another port.";
            CertificateRejected "certificate.rejected" Broken, Shared/Warnings, "The destination rejects the caller's TLS handshake.", "Check that it has this cluster's CA roots, and compare the TLS settings of both `mesh` entries.";
            CertificateNoRoots "certificate.no-roots" Broken, Shared/Warnings, "The peer's CA roots have not arrived.", remedies::REPAIR_PEERING;
            CertificateTrustDomain "certificate.trust-domain" Broken, Shared/Warnings, "The peer's trust domain is also that of another cluster.", "Run `consul peering doctor`.";
            CertificateNoCa "certificate.no-ca" Broken, Shared/Warnings, "The mesh CA is not initialized.", "Set `connect.enabled` on the servers.";
            CertificateUnchecked "certificate.unchecked" Unknown, Shared/Warnings, "The endpoint's certificate was not checked.", "Make a call, so that the caller's proxy verifies the certificate, and repeat the trace.";
        }
        "Destination" {
            DestinationMissing "destination.missing" Broken, Node/Faults, "The destination is not registered.", remedies::REGISTER;
            DestinationUnregistered "destination.unregistered" Broken | Warning | Unknown, Node/Faults, "No instance is registered.", remedies::REGISTER;
            DestinationOtherName "destination.other-name" Unknown, Node/Faults, "The destination is not registered, and the upstream has another name.", "Run `consul troubleshoot call` with the name that the upstream has.";
            DestinationEmptySubset "destination.empty-subset" Broken, Node/Faults, "A resolver, splitter or router leads to a subset without an instance.", "Correct the subset's filter in the service-resolver, or the tags and metadata of the instances and their sidecars.";
            DestinationChain "destination.chain" Broken, Node/Faults, "The discovery chain leads to no service in the mesh gateway's partition.", "Correct the resolver, splitter or router, or export the service from where it runs.";
            DestinationClosed "destination.closed" Broken | Unknown, Node/Faults, "The destination closes the connection after the handshake.", "In its cluster, run `consul intention check SOURCE DESTINATION`, with `peer:PEER/SOURCE` for a peer's service. Check that the application listens on the sidecar's `local_service_port`.";
            DestinationCannotWrite "destination.cannot-write" Broken, Node/Faults, "The peer's disk is full, so its failed instances still appear healthy.", "Their catalog is frozen, so failed instances still appear healthy. Free disk space or fix the disk; `consul doctor` names the server.";
            DestinationUnchecked "destination.unchecked" Unknown | Warning | Broken, Node/Faults, "The state of the destination is unknown, or has a fault that this release does not know.", "Trace the call in the destination's cluster.";
            DestinationUnreadable "destination.unreadable" Unknown, Node/Faults, "ACLs hide the state of the destination.", remedies::GRANT;
            SidecarMissing "sidecar.missing" Broken, Node/Faults, "The destination's sidecar is not registered.", "Add `connect { sidecar_service {} }` to its registration and start the proxy, or link it to a terminating gateway.";
            SidecarDown "sidecar.down" Broken | Warning, Node/Faults, "The destination's sidecar has stopped.", "Start it.";
            GatewayDown "gateway.down" Broken | Warning, Node/Faults, "The destination's gateway has stopped.", "Start a gateway, or replace its token.";
            SidecarConfig "sidecar.config" Broken | Warning | Unknown, Node/Faults, "The sidecar has no working configuration, or serves only a part of it.", remedies::FIX_PROXY;
            GatewayConfig "gateway.config" Broken | Warning | Unknown, Node/Faults, "The gateway has no working configuration, or serves only a part of it.", remedies::FIX_PROXY;
            SidecarToken "sidecar.token" Broken | Warning, Node/Faults, "The sidecar does not listen, because its token is unknown or belongs to another service.", remedies::NEW_TOKEN;
            GatewayToken "gateway.token" Broken | Warning, Node/Faults, "The gateway does not listen, because its token is unknown, belongs to another service or has no `mesh` rule.", remedies::NEW_TOKEN;
            SidecarLeafExpired "sidecar.leaf-expired" Broken | Warning, Node/Faults, "The certificate of a proxy at the destination was not renewed.", "Run `consul doctor` there, to see whether the CA can sign.";
            SidecarUnreported "sidecar.unreported" Unknown | Warning | Broken, Node/Faults, "A [sidecar without an agent](diagnosis.md#proxies-without-an-agent) gets calls, but no server reports its stream.", remedies::DATAPLANE_LOG;
            GatewayUnreported "gateway.unreported" Unknown | Warning | Broken, Node/Faults, "A gateway without an agent gets calls, but no server reports its stream.", remedies::DATAPLANE_LOG;
            SidecarUnresponsive "sidecar.unresponsive" Broken | Warning, Node/Faults, "A sidecar accepts connections, but does not respond.", remedies::RESTART_FROZEN;
            GatewayUnresponsive "gateway.unresponsive" Broken | Warning, Node/Faults, "A gateway accepts connections, but does not respond.", remedies::RESTART_FROZEN;
            SidecarDisconnected "sidecar.disconnected" Unknown | Warning | Broken, Node/Faults, "A sidecar gets calls, but is disconnected from its agent or the servers.", remedies::RESTART_DISCONNECTED;
            GatewayDisconnected "gateway.disconnected" Unknown | Warning | Broken, Node/Faults, "A gateway gets calls, but is disconnected from its agent or the servers.", remedies::RESTART_DISCONNECTED;
            SidecarBindAddress "sidecar.bind-address" Unknown | Warning | Broken, Node/Faults, "A sidecar listens on loopback, but is registered with another address.", remedies::REMOVE_BIND_ADDRESS;
            GatewayBindAddress "gateway.bind-address" Unknown | Warning | Broken, Node/Faults, "A gateway listens on loopback, but is registered with another address.", remedies::REMOVE_BIND_ADDRESS;
            SidecarLoopback "sidecar.loopback" Broken | Warning, Node/Faults, "A sidecar is exported with a loopback address.", remedies::ROUTABLE_ADDRESS;
            GatewayLoopback "gateway.loopback" Broken | Warning, Node/Faults, "A gateway is exported with a loopback address.", remedies::ROUTABLE_ADDRESS;
            SidecarMaintenance "sidecar.maintenance" Broken | Warning, Node/Faults, "A sidecar is in maintenance.", remedies::END_MAINTENANCE;
            GatewayMaintenance "gateway.maintenance" Broken | Warning, Node/Faults, "A gateway is in maintenance.", remedies::END_MAINTENANCE;
            GatewayCannotReach "gateway.cannot-reach" Broken, Node/Faults, "A mesh gateway cannot connect to a proxy that passes its checks.", "The proxy passes its checks, so it still gets calls. Allow connections from the gateway's node to its port, and check that it listens at its registered address.";
            GatewayNoRoute "gateway.no-route" Broken, Node/Faults, "No working route of the API gateway leads to the destination. A request without a route gets status 404.", remedies::FIX_ENTRIES;
            ApplicationDown "application.down" Broken | Warning, Node/Faults, "The application fails its health check.", "Start the application, or fix the cause of the failing check.";
            ApplicationRefused "application.refused" Broken | Warning, Node/Faults, "Nothing listens where the destination's sidecar forwards.", "Start the application, or correct the sidecar's `local_service_address`.";
            ApplicationPort "application.port" Broken | Warning, Node/Faults, "The sidecar forwards to a closed port that is not the instance's.", "Correct `local_service_port`, and register the service again.";
            ApplicationTls "application.tls" Broken | Warning, Node/Faults, "The application expects TLS, but its sidecar sends plaintext HTTP.", "Turn TLS off in the application, because the mesh encrypts the calls. Otherwise set its `Protocol` to `tcp`, and let the callers use TLS.";
            ApplicationUnchecked "application.unchecked" Unknown | Warning | Broken, Node/Faults, "No health check covers the address to which the sidecar forwards.", "Add a health check of `local_service_address` and `local_service_port`, or trace the call on that node, which dials them.";
            ApplicationMaintenance "application.maintenance" Broken | Warning, Node/Faults, "The instance is in maintenance.", remedies::END_MAINTENANCE;
            NodeMaintenance "node.maintenance" Broken | Warning, Node/Faults, "The instance's node is in maintenance.", "Run `consul maint -disable` on that node.";
            NodeDown "node.down" Broken | Warning, Node/Faults, "A proxy gets no calls, because a check of its node fails.", "If the node is unreachable, check its host and network, and start its agent. Otherwise fix the cause of the failing check.";
            InstancesUnhealthy "instances.unhealthy" Broken | Warning, Node/Faults, "Every instance is critical or in maintenance.", remedies::FIX_CHECKS;
            InstancesHidden "instances.hidden" Unknown, Node/Faults, "ACLs hide the instances.", remedies::GRANT;
        }
        "Authorization" {
            IntentionMissing "intention.missing" Broken, Node/Faults, "The default policy denies the call. An intention may lack `Peer`, name another peer, or misspell the source.", "Allow the call with `consul intention create` in the destination's cluster.";
            IntentionDenied "intention.denied" Broken | Warning, Node/Faults, "An intention denies the call.", "If that is not intended, allow the call with `consul intention create -replace`.";
            IntentionL7 "intention.l7" Unknown | Warning, Node/Faults, "An L7 intention decides each request.", remedies::ADD_PERMISSION;
            IntentionL7Denied "intention.l7-denied" Broken, Node/Faults, "An L7 intention allows no request.", remedies::ADD_PERMISSION;
            IntentionJwt "intention.jwt" Unknown | Warning, Node/Faults, "An intention requires a JWT.", remedies::SEND_JWT;
            GatewayJwt "gateway.jwt" Unknown, Node/Faults, "The route of an API gateway requires a JWT.", remedies::SEND_JWT;
            IntentionUnchecked "intention.unchecked" Unknown, Node/Faults, "The peer gave a verdict that this release does not know.", "Trace the call in the destination's cluster.";
            IntentionUnreadable "intention.unreadable" Unknown, Node/Faults, "ACLs hide the intention.", remedies::GRANT;
            ExtensionInbound "extension.inbound" Unknown | Warning | Broken, Node/Faults, "An `ext-authz`, Lua or Wasm extension decides each call at the destination.", remedies::EXTENSION_LOGS;
            ExtensionOutbound "extension.outbound" Unknown, Node/Faults, "An `ext-authz`, Lua or Wasm extension decides each call at the caller.", remedies::EXTENSION_LOGS;
            ListenerClosed "listener.closed" Broken | Warning, Node/Faults, "A JWT rule or a protective Envoy extension of the destination cannot be enforced.", "A protective setting, such as an Envoy extension, cannot be enforced. Remove it, or correct it.";
        }
        "DNS" {
            DnsDisabled "dns.disabled" Broken | Warning, Calls/Warnings, "`ports.dns` is `-1`.", "Set ports.dns to a port, such as 8600, and restart the agent.";
            DnsNoAnswer "dns.no-answer" Broken | Warning, Calls/Warnings, "The DNS port is blocked.", "Allow traffic to the port.";
            DnsName "dns.name" Broken | Warning, Calls/Warnings, "The service's name has a dot, or is too long.", "Register it under a name that is a valid DNS label.";
            DnsToken "dns.token" Broken | Warning, Calls/Warnings, "DNS returns `NXDOMAIN` for a healthy service, because the agent has no [DNS token](../usage/dns.md#allow-lookups-with-acls) that may read the service and its nodes.", "Create a token with the templated policy `builtin/dns`, and set it as `acl.tokens.dns` on that agent.";
            DnsOnlyPassing "dns.only-passing" Broken | Warning, Calls/Warnings, "`dns_config.only_passing` omits every instance.", "dns_config.only_passing omits instances with a warning. Fix the check, or unset it.";
            DnsAlias "dns.alias" Warning, Calls/Warnings, "The instance has a host name that no recursor resolves.", "The instance has a host name, which the agent did not resolve. Set recursors, or register an IP address, unless the source's resolver follows the CNAME itself.";
            DnsFailed "dns.failed" Broken | Warning, Calls/Warnings, "The agent cannot read the catalog.", "The agent cannot read the catalog as dns_config.allow_stale and max_stale require. Run `consul doctor`.";
            DnsEmpty "dns.empty" Broken | Warning, Calls/Warnings, "The agent finds no usable address.", "Register an instance with a valid address, on a node that the DNS token may read.";
            DnsFailing "dns.failing" Broken, Lookup/Warnings, "In `consul doctor`, an agent has answered repeated lookups of a service without an address. The finding gives the cause.", "Register a healthy instance that the agent's DNS token may read, or correct the name that callers look up.";
            DnsUnchecked "dns.unchecked" Unknown, Calls/Warnings, "The DNS token could not be resolved.", remedies::RUN_DOCTOR;
        }
        "Observed calls" {
            Traffic "traffic" Ok | Warning | Broken | Unknown, Node/Faults, "The state of a pair's recent calls. In a trace, they succeed.", "If they fail, run `consul troubleshoot call` for the pair.";
            TrafficIdle "traffic.idle" Ok, Node/Faults, "No recent calls were seen.";
            TrafficUnreported "traffic.unreported" Warning, Node/Faults, "The source's proxy does not report its calls.", "Calls may fail unnoticed. Unless it sets `report_traffic = false`, upgrade the agents and restart the proxy. Test a request with `consul troubleshoot call -path`.";
            TrafficClientErrors "traffic.client-errors" Warning | Broken | Unknown, Node/Faults, "Most requests get a 4xx status, or all do after earlier successes.", "The mesh delivers them, and the application's log has the status. For 429, raise its rate limit or call less often. Otherwise correct any route that rewrites them, check their paths and credentials, and check that `local_service_port` is the port of the right application.";
            TrafficStale "traffic.stale" Unknown | Warning, Node/Faults, "A proxy that made the calls has stopped, or its agent has failed or lost the servers.", "Run `consul doctor` on that node, and check that the proxy runs.";
            TrafficEnded "traffic.ended" Warning, Node/Faults, "A pair had calls in the last 15 minutes, which this cluster's exports, intentions, terms or peerings [no longer allow](../diagnosis/calls.md#calls-that-a-change-ended).", "If that is not intended, find the change with `consul troubleshoot changes`, and undo it.";
            TrafficFailedDials "traffic.failed-dials" Warning, Node/Faults, "A proxy cannot reach some addresses, so its calls go to the others.", "Allow TCP from the proxy to these addresses, and check that a proxy listens there. Otherwise take those instances out with `consul maint`.";
            TrafficEjected "traffic.ejected" Warning | Broken, Node/Faults, "A proxy avoids an instance that fails requests although its checks pass.", "See the log of the application behind that address. Repair it, roll it back, or take it out with `consul maint`, and give it a check that fails with its requests.";
            TrafficSlow "traffic.slow" Warning, Node/Faults, "Responses take much longer than before.", "See the load and the log of the destination's application, and the calls that it makes itself.";
            TrafficHostRemoved "traffic.host-removed" Broken | Warning | Unknown, Node/Faults, "A proxy refuses a caller whose host was removed from its cluster (`host-removed`).", "On the removed host, stop the caller and run `consul cluster leave -force`.";
            TrafficFileLimit "traffic.file-limit" Broken | Warning | Unknown, Node/Faults, "A proxy has run out of file descriptors (`file-limit`).", "Raise its limit (`LimitNOFILE` or `ulimit -n`), and restart it.";
            TrafficKeySet "traffic.key-set" Broken | Warning | Unknown, Node/Faults, "A proxy cannot fetch the key set of a JWT provider (`key-set`).", "Correct `JSONWebKeySet` in the jwt-provider, or make its server reachable from the proxy.";
            TrafficAuthorizationServer "traffic.authorization-server" Broken | Warning | Unknown, Node/Faults, "The server of an `ext-authz` extension is unreachable or fails (`authorization-server`).", "Start or repair that server, or correct its `Target` in `EnvoyExtensions`.";
            TrafficWasm "traffic.wasm" Broken | Warning | Unknown, Node/Faults, "A Wasm plugin did not download, load or keep running (`wasm`).", "Fix the module or its server, and then restart Envoy, which does not download it again.";
            RequestFailed "request.failed" Broken, Node/Faults, "The request of `-path` failed, and no proxy has reported a failure.", "No proxy has reported a failure. See the application's log.";
            RequestRefused "request.refused" Unknown, Node/Faults, "The request of `-path` got a 4xx status.", "Correct any route that rewrites it. Otherwise check that the application serves this path to a GET without credentials.";
        }
        "Failures at the source's proxy" {
            TrafficRequestTimeout "traffic.request-timeout" Broken | Warning | Unknown, Node/Faults, "Requests reach their timeout.", "Raise `RequestTimeout` in the service-resolver or service-router (default 15s), or see why the application is slow.";
            TrafficIdleTimeout "traffic.idle-timeout" Broken | Warning | Unknown, Node/Faults, "Calls reach their idle timeout.", "Raise `IdleTimeout` in the service-router, or send data more often.";
            TrafficConnect "traffic.connect" Broken | Warning | Unknown, Node/Faults, "The proxy cannot connect to an endpoint.", "Allow TCP from the proxy's user and network namespace to the endpoint. If TCP connects, the TLS handshake stalls: check the MTU of the path. If a connect timeout is set, raise it.";
            TrafficLimit "traffic.limit" Broken | Warning | Unknown, Node/Faults, "Calls exceed a limit.", "Make fewer calls at once, or raise the limit: `config.limits` of the upstream in the sidecar's registration if it is set, because it takes precedence; otherwise `Limits` in `UpstreamConfig` of the source's service-defaults, or the limit in an ingress gateway's entry.";
            TrafficNoEndpoint "traffic.no-endpoint" Broken | Warning | Unknown, Node/Faults, "The proxy has no endpoint, or has ejected them all.", "Correct the filter of an empty subset, or fix the errors for which `PassiveHealthCheck` ejects instances. `consul troubleshoot upstreams` shows the proxy's view.";
            TrafficTls "traffic.tls" Broken | Warning | Unknown, Node/Faults, "TLS handshakes fail.", "Give both sides a common TLS version and cipher suite (in the `mesh` entries, for proxies), a current certificate and its CA. Clients of a TLS listener must use TLS.";
            TrafficProtocol "traffic.protocol" Broken | Warning | Unknown, Node/Faults, "The proxy and an application speak different protocols.", "Give the upstream and the destination the `Protocol` that both applications speak: `tcp` for TLS or any other than HTTP.";
            TrafficNoRoute "traffic.no-route" Broken | Warning | Unknown, Node/Faults, "Requests match no route.", "Correct the gateway's `Hosts`, `Hostnames` or paths, so that a route matches what its clients send.";
            TrafficExtension "traffic.extension" Broken | Warning | Unknown, Node/Faults, "An Envoy extension rejects the calls.", "Correct or remove it in `EnvoyExtensions` of the source's service-defaults or of proxy-defaults.";
            TrafficRejected "traffic.rejected" Broken | Warning | Unknown, Node/Faults, "A gateway's JWT requirement rejects the calls.", remedies::SEND_JWT;
            TrafficCanceled "traffic.canceled" Broken | Warning | Unknown, Node/Faults, "Callers give up before the response. The finding quotes the proxy's last error.", "See why the destination is slow, or raise the caller's own timeout.";
            TrafficStalled "traffic.stalled" Broken | Warning | Unknown, Node/Faults, "Responses begin, and then stop.", "If the application ends its responses, the network drops large packets: lower the MTU, or allow ICMP between the nodes.";
            TrafficUnanswered "traffic.unanswered" Broken | Warning | Unknown, Node/Faults, "Requests or data on open connections get no response.", "If the destination responds, the network drops packets: check the MTU, and whether a firewall blocks the path or forgets idle connections.";
            TrafficApplication "traffic.application" Broken | Warning | Unknown, Node/Faults, "The application responds with errors. The mesh delivers the calls.", "See the application's log.";
            TrafficFailing "traffic.failing" Broken | Warning | Unknown, Node/Faults, "Calls fail for another reason. The finding quotes the proxy's last error.", "See the log of the source's proxy, and of the proxy at the endpoint in its last error.";
        }
        "Failures at the destination's proxy" {
            InboundTimeout "inbound.timeout" Broken | Warning | Unknown, Node/Faults, "Calls reach a timeout (`request-timeout`, `idle-timeout`).", "Raise the timeout above the application's response time, or see why it is slow. A gateway's timeouts are in the service-router and service-resolver.";
            InboundSlow "inbound.slow" Broken | Warning | Unknown, Node/Faults, "Callers give up (`canceled`).", "The application is slow or frozen. See its log, or raise the caller's timeout.";
            InboundStalled "inbound.stalled" Broken | Warning | Unknown, Node/Faults, "The next hop does not answer, or does not end its responses (`unanswered`, `stalled`).", "The application is frozen, or waits for something else. See its log and the calls that it makes itself, or restart it.";
            InboundProtocol "inbound.protocol" Broken | Warning | Unknown, Node/Faults, "The next hop's responses are malformed, too large or in another protocol (`protocol`).", "If the application speaks this protocol, check that its responses are well-formed, with at most 100 headers and 60 KiB of them, and that no other program has its port. Otherwise set the `Protocol` that it speaks: `http2`, `grpc`, or `tcp` for TLS and any other.";
            InboundInvalidRequest "inbound.invalid-request" Broken | Warning | Unknown, Node/Faults, "The proxy rejects the requests as invalid (`invalid-request`).", "Set the `Protocol` that the caller speaks on both sides: `tcp` unless it is plaintext HTTP. Otherwise check the size of its headers, and `RequestNormalization` in the `mesh` entry.";
            InboundConnect "inbound.connect" Broken | Warning | Unknown, Node/Faults, "The proxy cannot connect to the next hop (`connect-failed`, `connect-timeout`).", "Start the application. If it runs, check `local_service_address`, `local_service_port` or `local_service_socket_path`, the firewall and the connect timeout.";
            InboundReset "inbound.reset" Broken | Warning | Unknown, Node/Faults, "The next hop resets the calls (`reset`).", "See the application's log: it may crash, truncate its response, expect TLS or speak another protocol. Check that no other program has its port.";
            InboundTls "inbound.tls" Broken | Warning | Unknown, Node/Faults, "The handshake with the next hop fails (`tls`).", "In the terminating-gateway entry, check that the service's certificate has the name in `SNI`, that `CAFile` has its CA, and `CertFile`. If the service speaks plaintext, remove CAFile.";
            InboundCallerTls "inbound.caller-tls" Broken | Warning | Unknown, Node/Faults, "Callers fail their handshake (`caller-tls`).", "Check the `mesh` entry's TLS settings, clocks and CA roots.";
            InboundLimit "inbound.limit" Broken | Warning | Unknown, Node/Faults, "The proxy is at a limit (`connection-limit`, `upstream-limit`).", "Raise or remove the limit, add instances, or close the callers' idle connections. At a mesh gateway it may be the peer's limit, which `consul peering terms set -max-connections` changes.";
            InboundRateLimit "inbound.rate-limit" Broken | Warning | Unknown, Node/Faults, "Requests exceed a rate limit (`rate-limited`).", "Raise the limit of the Envoy extension or custom listener, add instances, or call less often. At a mesh gateway it may be the peer's limit, which `consul peering terms set -max-rate` changes.";
            InboundDenied "inbound.denied" Broken | Warning | Unknown, Node/Faults, "The proxy denies the calls (`denied`).", "Allow the calls in the service-intentions entry. `consul intention explain` tests one request.";
            InboundJwt "inbound.jwt" Broken | Warning | Unknown, Node/Faults, "The proxy rejects the JWT (`jwt-rejected`).", "Send a current JWT with the jwt-provider's issuer and audience. If it is valid, compare it with the claims and permissions of the service-intentions entry.";
            InboundExtension "inbound.extension" Broken | Warning | Unknown, Node/Faults, "An Envoy extension rejects the calls (`extension`).", "Check why the extension's server, script or module rejects the calls, or remove it from `EnvoyExtensions`.";
            InboundNoRoute "inbound.no-route" Broken | Warning | Unknown, Node/Faults, "The proxy has no route for the calls (`no-route`).", "Check the service's service-router, its export or link to the gateway, and `consul troubleshoot proxies`.";
            InboundNoEndpoint "inbound.no-endpoint" Broken | Warning | Unknown, Node/Faults, "The proxy has no healthy endpoint (`no-healthy-endpoint`).", "Check the instances' health, the service-resolver's subsets, that a registered host name resolves, and that the proxy's token has `service:read` and `node:read` for them.";
            InboundApplication "inbound.application" Broken | Warning | Unknown, Node/Faults, "The application responds with errors (`application`). The mesh delivered the call.", "The mesh is not at fault. See the application's log.";
            InboundFailed "inbound.failed" Broken | Warning | Unknown, Node/Faults, "A later hop sent an error status, and its report is not available (`error-response`); the trace asks a peer for it. Or the reason is not known (`other`).", "See the proxy's log. `AccessLogs` in proxy-defaults makes Envoy log each call.";
        }
        "Incomplete traces" {
            RequestNotSent "request.not-sent" Unknown, Node/Faults, "The upstream's listener is not a TCP port in the agent's network namespace, so the request of `-path` was not sent.", remedies::MAKE_CALL;
            TraceFailed "trace.failed" Unknown, Node/Faults, "A query failed, so the remaining hops were not checked.", "Check with `consul doctor` that this agent reaches a leader, and repeat the trace.";
            TraceTimeout "trace.timeout" Unknown, Node/Faults, "The trace took too long, so the remaining hops were not checked.", "Trace one of the source's nodes with `consul troubleshoot call -node`.";
            TraceStale "trace.stale" Warning, Node/Faults, "The cluster has no leader, so the trace may use outdated data.", remedies::RUN_DOCTOR;
        }
        "No longer reported" {
            UpstreamProtocol "upstream.protocol" Unknown, Calls/Warnings, "The upstream's protocol is not the destination's.", "If requests get status 503, remove `protocol` from the upstream's `config`.";
            UpstreamShortTimeout "upstream.short-timeout" Warning, Calls/Warnings, "A request timeout is under 100 ms.", "Raise `RequestTimeout` in the resolver or router.";
            UpstreamLowLimit "upstream.low-limit" Warning, Calls/Warnings, "A limit of the upstream is under 10.", "Raise the upstream's `Limits`.";
            GatewayPartial "gateway.partial" Unknown, Node/Faults, "A listener or a route of the API gateway fails.", remedies::FIX_ENTRIES;
        }
        "One upstream" {
            ListenerMissing "listener.missing" Broken, Node/Faults, "The proxy has no listener for the upstream.", "Add the upstream to the sidecar, or for a transparent proxy an intention. `consul troubleshoot upstreams` lists the identifiers that exist.";
            RouteMissing "route.missing" Broken, Node/Faults, "The proxy has no route for the upstream.", remedies::TRACE_TARGET;
            ClusterMissing "cluster.missing" Broken, Node/Faults, "The proxy has no cluster for the upstream.", remedies::TRACE_TARGET;
            EndpointsNone "endpoints.none" Broken, Node/Faults, "The proxy has no healthy endpoint for the upstream.", remedies::TRACE_TARGET;
            CertificateMissing "certificate.missing" Broken, Shared/Warnings, "The proxy has no certificate.", remedies::RENEW_LEAF;
            CertificateExpired "certificate.expired" Broken, Shared/Warnings, "A certificate of the proxy has expired.", remedies::RENEW_LEAF;
            RejectionsCounted "rejections.counted" Warning, Node/Faults, "Envoy has rejected a configuration.", "`consul troubleshoot proxies` and the agent's log give the reason.";
        }
        "Servers" {
            QuorumNoServers "quorum.no-servers" Broken, Node/Faults, "The agent reaches no working server. The finding has the error of its last join, connection or `auto_encrypt` request.", "Start a server, put its address in `retry_join`, and allow ports 8300 and 8301 to it.";
            QuorumNoLeader "quorum.no-leader" Broken, Node/Faults, "There is no leader.", "See [Outage recovery](../operations/recovery.md).";
            QuorumSplit "quorum.split" Broken, Node/Faults, "Two servers in the gossip pool lead separate clusters.", "Save a snapshot of each cluster, keep the one whose data is right, and [reset the other's servers](../operations/recovery.md).";
            QuorumNoTolerance "quorum.no-tolerance" Warning, Node/Faults, "There are several voters, and one more failure loses the quorum.", "Repair or replace the servers that do not count.";
            ServerUnreachable "server.unreachable" Broken | Unknown | Warning, Shared/Faults, "A server does not respond within 3 s. `consul doctor` only warns while there is a leader.", "Start the server if it has stopped, and otherwise allow TCP to its RPC port.";
            ServerLink "server.link" Warning, Shared/Faults, "A server cannot open an RPC connection to another. The failure tolerance counts only connections that work in both directions.", "Allow TCP on the RPC port in both directions.";
            ServerLagging "server.lagging" Warning, Shared/Faults, "A server responds, but autopilot has considered it unhealthy for 2 s.", "Check its disk latency, its CPU load, and ports 8300 and 8301 to the leader.";
            ServerNotInRaft "server.not-in-raft" Warning, Shared/Faults, "A running server is not in the Raft configuration.", "Allow TCP from the leader to its RPC port, and give it a node name and ID of its own.";
            ServerCannotWrite "server.cannot-write" Broken, Shared/Faults, "A write to a server's disk has failed, and the server rejects writes.", "Free space, or repair the disk.";
            ServerQuarantined "server.quarantined" Broken, Shared/Faults, "A server's state [differs from that of the majority](../operations/recovery.md#differing-state). It serves no reads and does not lead until it has repaired itself.", "Wait for the repair. If it keeps failing, check that server's disk and its connection to the leader, or reset it.";
            ServerStateDiffers "server.state-differs" Broken, Shared/Faults, "The servers' states [differ, and none has a majority](../operations/recovery.md#differing-state), so no server is repaired.", "Start any server that is down, and run `consul operator raft compare`. If there is still no majority, pick the server whose data is right, run `consul snapshot save -stale` on it, restore that snapshot, and compare again.";
            ServerHistoryDiffers "server.history-differs" Broken, Shared/Faults, "A server has [committed writes that the leader lacks](../operations/recovery.md#saved-states), as after another server returned with an old disk image. It keeps them, and does not follow that leader.", "Run `consul snapshot save -stale lost.snap` on that server, and then reset it as in docs/operations/recovery.md. `consul snapshot decode lost.snap` shows the data to write again. Restoring the file would undo the cluster's later writes.";
            ServerStateSaved "server.state-saved" Warning, Shared/Faults, "A server has [saved a state](../operations/recovery.md#saved-states) that differed from the cluster's.", "Read the snapshot file with `consul snapshot decode`, and write again what is missing. Restoring it would undo the cluster's later writes. It holds secrets. Delete these paths to end this warning.";
            ServerFilesDamaged "server.files-damaged" Warning, Shared/Faults, "A server has found [damage in its Raft files](../operations/recovery.md#damaged-files).", "Check that server's disk. Once all servers are healthy, delete these paths to end this warning.";
            ServerRepaired "server.repaired" Warning, Shared/Faults, "A server's state differed and was repaired. The server keeps a copy of its earlier state.", "Please report this with the tables and the server's log, because the cause is a bug or faulty hardware. The copy holds secrets, so do not attach it. Delete it to end this warning.";
            BackupBeforeUpgrade "backup.before-upgrade" Warning, Node/Warnings, "The leader could not save a [backup before the apply version rose](../operations/upgrade.md#roll-back). Ends after 24 hours, or when that server restarts.", "To keep a rollback possible, copy a snapshot or a scheduled backup from before the upgrade to a safe place.";
            BackupDamaged "backup.damaged" Warning, Node/Warnings, "A server cannot read back one of its retained backups.", "Check its disk, and the programs that write to backup.directory. Then delete or replace the damaged files.";
            BackupNotCopied "backup.not-copied" Warning, Node/Warnings, "The last run of [`backup.command`](../operations/backup.md#copy-backups-off-the-host) failed.", "Its output is in the file *-command.log in backup.directory. After a fix, `consul reload` retries at once.";
            BackupFailing "backup.failing" Warning, Node/Warnings, "A server's last attempt to save a [scheduled backup](../operations/backup.md#schedule-backups) failed.", "Free space in `backup.directory`, and let the agent's user write there.";
            BackupOverdue "backup.overdue" Warning, Node/Warnings, "A scheduled backup is late by one interval (5 s to 10 minutes), because the server has no leader or the disk is slow.", "See that server's log, and check its disk and network.";
            AdmissionWaiting "admission.waiting" Warning, Node/Faults, "A server without a credential [waits for approval](../operations/security.md#approve-a-server).", "Approve it if it is yours, and otherwise stop it.";
            AdmissionOff "admission.off" Warning, Node/Faults, "ACLs are on, but a member's release or settings let any server join.", "Run every server with release 0.4.0 or later and ACLs, and without `disable_server_admission` or `raft_max_apply_version`.";
            AdmissionGossipKey "admission.gossip-key" Warning, Node/Faults, "The gossip key, which client agents hold too, admits a server.", "[Set up TLS between agents](../operations/keys.md#set-up-tls-between-agents) with `verify_incoming` and `verify_server_hostname`.";
        }
        "Agents and gossip" {
            AgentDisconnected "agent.disconnected" Broken, Node/Warnings, "Another client agent reaches the servers through gossip, but not on port 8300.", "Allow TCP from that agent to the port, and check its TLS settings.";
            HealthStale "health.stale" Warning, Node/Faults, "An agent [cannot sync](../diagnosis/cluster.md#find-nodes-with-stale-health). `consul doctor` reports this if no other finding gives the cause.", "Run `consul doctor` on that node.";
            SyncBlocked "sync.blocked" Broken, Node/Faults, "The agent [cannot write a service or check](discovery.md#revoked-tokens) to the catalog, or its partition does not exist.", "Register it again with a valid token, or create the partition.";
            HostRemoved "host.removed" Warning, Node/Faults, "A [removed host](cluster.md#records-of-removed-hosts) is still a member, or still sends gossip.", "Give it no new credentials. Run `sudo consul cluster leave -force` on it, or stop it, and block it in the network.";
            HostUnverified "host.unverified" Warning, Node/Faults, "[`cluster init -restore`](cluster.md#init--restore) has kept the instances of a client host that has not joined again.", "On each such host, run `sudo consul cluster leave -force`, and join again. For one that is gone, run `consul cluster remove NAME`.";
            MemberFailed "member.failed" Warning, Node/Faults, "An agent does not respond to gossip.", "Start it, or remove it with `consul force-leave` if it is gone for good.";
            GossipUdpBlocked "gossip.udp-blocked" Warning, Pool/Warnings, "Three recent probes to or from an agent were acknowledged only over TCP.", "Allow UDP on the gossip port (ports.serf_lan, 8301) in both directions.";
            GossipKeyMissing "gossip.key-missing" Warning | Broken, Pool/Warnings, "Some members lack a gossip key. Broken if others encrypt with it.", "Find the key with `consul keyring -list`, then pass it to `consul keyring -install`, or to `consul keyring -remove` if it is obsolete.";
            GossipPrimaryKey "gossip.primary-key" Warning, Pool/Warnings, "The members encrypt with different keys.", "Finish the rotation: pass the new key to `consul keyring -use`.";
            GossipUndecryptable "gossip.undecryptable" Warning, Pool/Warnings, "Gossip with another key arrived in the last 90 s, for example from an agent that tries to join.", "Give the sender the cluster's key, or stop it.";
            VersionHeld "version.held" Warning, Node/Faults, "`raft_max_apply_version` [holds the apply version](../operations/upgrade.md#procedure) below that of the servers' release.", "When you no longer need a rollback, remove `raft_max_apply_version`, and restart one server at a time.";
            VersionSkew "version.skew" Warning, Node/Faults, "The agents run different releases, or the servers differ in `raft_max_apply_version`.", "Finish the upgrade.";
            VersionConsulServer "version.consul-server" Broken, Node/Faults, "A Consul server is alive in the gossip pool. It answers stale reads and DNS with outdated data, and accepts deleted tokens.", "Stop them now, unless `consul migrate status` says that they are needed.";
            VersionConsulClient "version.consul-client" Warning, Node/Faults, "A Consul client agent outside 1.14 to 1.22 is alive in the gossip pool.", "Run Proconsul, or Consul 1.14 to 1.22, on those nodes.";
            DiskLow "disk.low" Warning | Broken, Shared/Warnings, "The file system of `data_dir` has less free space than both 10% and 2 GiB, or than both 2% and 20 GiB, or has almost no inodes. Broken under 1 MiB.", "Free space on the file system of its data_dir, or enlarge it. Do not delete files in the raft directory.";
            DiskUnwritable "disk.unwritable" Broken, Shared/Warnings, "The agent may not write to `data_dir`, or its file system is read-only.", "Let the agent's user write there, or mount the file system read-write.";
            LimitsOpenFiles "limits.open-files" Warning | Broken, Shared/Warnings, "The agent uses 90% of its file descriptors. Broken at the limit. Checked on Linux only.", "At the limit, it accepts no connection and opens no file. Raise the limit (LimitNOFILE under systemd) and restart it, or stop the client that holds the connections.";
            LimitsRequestRate "limits.request-rate" Warning, Shared/Warnings, "`limits.request_limits` has rejected a request in the last 60 s.", "Raise read_rate or write_rate in limits.request_limits, and run `consul reload`. The metric rpc.rate_limit.exceeded names the operations.";
            ClockSkew "clock.skew" Warning | Broken, Node/Faults, "An agent's clock differs from the majority's by 10 s. Broken at 60 s, and if a TLS handshake fails because of a clock.", "Synchronize the clocks of both machines with NTP.";
        }
        "Certificates and CAs" {
            CertificateExpiring "certificate.expiring" Warning, Shared/Warnings, "A `cert_file`, a `ca_file` or `ca_path`, the mesh CA's root or a [stored certificate](../diagnosis/references.md#dates) is in its last 28 days, or the last 40% of a shorter lifetime. Without `auto_reload_config`, a file is always reported in its last 3 days. [Managed certificates](security.md#managed-certificates) cause no expiry warnings; see `failure.agent-ca` and `failure.auto-encrypt`.", remedies::REPLACE_CERTIFICATE;
            CertificateInvalid "certificate.invalid" Broken, Shared/Warnings, "A certificate that `certificate.expiring` covers has expired or is not valid yet, or a `cert_file` has a [wrong name, chain or key usage](security.md#certificate-checks).", remedies::REPLACE_CERTIFICATE;
            CertificateOtherCa "certificate.other-ca" Warning, Shared/Warnings, "The RPC certificate of a client agent or a single server is not from a CA in its own `ca_file`. It works only if the other agents trust its CA.", "Add that CA to `ca_file`, or replace the certificate.";
            AgentCaRotation "agent-ca.rotation" Warning | Broken | Ok, Shared/Warnings, "A rotation of the [agent CA](../operations/keys.md#rotate-the-agent-ca) has waited for a server for more than 5 s. The commands that rotate the CA also report their result with this code.", "Start that server, or remove it.";
            AgentCaMissing "agent-ca.missing" Warning, Shared/Warnings, "The servers set `agent_ca.enabled`, but their data has no CA.", "Restore a snapshot that has the agent CA, or give the agents certificate files and unset `agent_ca.enabled`.";
            CaCannotSign "ca.cannot-sign" Broken, Shared/Warnings, "Vault is sealed or unreachable, rejects the mesh CA's token, or cannot certify joined hosts. The finding says how long the leaf, peering and intermediate certificates last.", "Unseal or repair Vault, or give the CA a valid token.";
            CaAtRisk "ca.at-risk" Warning, Shared/Warnings, "The Vault CA signs, but a renewal fails, or its token cannot be renewed and has less than 7 days left. Also: the root mount has another default issuer, or the root has an unsupported key or only Vault's default lifetime.", "Give the CA a renewable Vault token and a valid root with `consul connect ca set-config`.";
            CaUnchecked "ca.unchecked" Unknown, Shared/Warnings, "A new leader has yet to check Vault.", "Run this again shortly.";
        }
        "Tokens and settings" {
            TokenExpiring "token.expiring" Warning, Node/Faults, "An ACL token that is not from a login expires within 7 days.", "An expiration time cannot be changed. Create a new token with `consul acl token create`, give it to the holder, and delete the old one.";
            AgentTokenExpiring "agent-token.expiring" Warning, Node/Faults, "One of an agent's `acl.tokens` expires within 7 days, and is not from a login.", remedies::SET_AGENT_TOKEN;
            AgentTokenRejected "agent-token.rejected" Broken, Node/Faults, "One of an agent's `acl.tokens` has expired or does not exist.", remedies::SET_AGENT_TOKEN;
            AgentTokenDenied "agent-token.denied" Broken, Node/Faults, "A client agent's token lacks `node:write` on its node.", remedies::SET_AGENT_TOKEN;
            AgentTokenDns "agent-token.dns" Warning, Node/Faults, "The agent has received DNS queries, but its DNS token can read no service or no node.", remedies::SET_AGENT_TOKEN;
            AclMismatch "acl.mismatch" Warning, Node/Faults, "The agents differ in `acl.enabled` or `acl.default_policy`.", "Set the same acl.enabled and acl.default_policy on all, and restart them.";
            SettingsApiExposed "settings.api-exposed" Warning, Node/Faults, "Other machines can use the HTTP API, and ACLs do not deny by default.", "Bind it to 127.0.0.1, or enable ACLs with default_policy = \"deny\".";
            SettingsXdsExposed "settings.xds-exposed" Warning, Node/Faults, "The machines in `xds.allowed_cidrs` get xDS, with the proxies' private keys, without any credential.", "Enable ACLs, or remove xds.allowed_cidrs.";
            SettingsRpcUnverified "settings.rpc-unverified" Warning, Node/Faults, "ACLs are on, but other machines reach port 8300 without verified TLS.", "[Set up TLS between agents](../operations/keys.md#set-up-tls-between-agents). Set verify_incoming, verify_outgoing and verify_server_hostname in tls.internal_rpc, or set bind_addr = \"127.0.0.1\" on a server that needs no other agents.";
            SettingsGossipUnencrypted "settings.gossip-unencrypted" Warning, Node/Faults, "The pool has several members, and the agent accepts plaintext gossip from other machines.", "Set encrypt to a key from `consul keygen` on all agents, with encrypt_verify_incoming.";
            SettingsRemoteScripts "settings.remote-scripts" Warning, Node/Faults, "`enable_script_checks` is set without default-deny ACLs or `allow_write_http_from`.", "Replace enable_script_checks with enable_local_script_checks.";
            SettingsNoGrpc "settings.no-grpc" Warning, Node/Faults, "A proxy has never connected, and its agent has no gRPC port, which Envoy needs.", "Set `ports.grpc`, and restart the agent.";
            SettingsOtherDatacenter "settings.other-datacenter" Warning, Node/Faults, "A server's data was written under another `datacenter`.", "Set `datacenter` back to the name in its data, and restart it.";
            SettingsAclsDisabled "settings.acls-disabled" Warning, Node/Faults, "A server's data has ACL tokens, but ACLs are disabled.", "Any client can read and change what they protected. Restore the acl block of its configuration, and restart it.";
        }
        "Catalog and mesh" {
            ReferencePeer "reference.peer" Warning, Node/Faults, "[Stored configuration](../diagnosis/references.md) names a peer that has no peering, or a peer group without members.", "Correct the name, or create the peering. For a group, add a member with `consul peering terms set -group`.";
            ReferenceTenancy "reference.tenancy" Warning, Node/Faults, "Stored configuration names a partition or namespace that does not exist.", "Correct the name, or create the partition or namespace.";
            ReferenceNewerPartition "reference.newer-partition" Warning, Node/Faults, "A partition was created [after the exports to its name](../diagnosis/references.md#reused-partition-names), which may be meant for a deleted one.", "Withdraw them with `consul services unexport -consumer-partitions`. To keep them, make any change to the exported-services entry, such as to its `Meta`.";
            ReferenceEntry "reference.entry" Warning, Node/Faults, "Stored configuration names a sameness group, JWT provider, certificate, API gateway, listener, subset or prepared query that does not exist.", "Correct the name, or write what is missing.";
            ReferenceImport "reference.import" Warning, Node/Faults, "Stored configuration names a service that a peer or a sameness group does not provide.", "Correct the name, or register the service in the peer and export it with `consul services export`. A suspension or an allow-list also removes imports; `consul peering doctor` names those.";
            ReferenceService "reference.service" Warning, Node/Faults, "Stored configuration names a service that is not registered.", "Correct the name, or deploy the service.";
            CatalogMixedSpelling "catalog.mixed-spelling" Warning, Node/Faults, "Registrations or config entries spell one service's name in [different letter case](../operations/acls.md#write-rules).", "DNS, exports and config entries treat them as one service. Use one spelling in all registrations and config entries, or rename one of the services.";
            CatalogUnverifiedGateway "catalog.unverified-gateway" Warning, Node/Faults, "A mesh gateway is not used, because it has shown no [`mesh` permission](peering.md#permissions-of-a-mesh-gateway).", "They were registered without mesh:write. Start each gateway's proxy with a token that has mesh:write, or deregister it.";
            PeeringFormerSharedCa "peering.former-shared-ca" Warning, Node/Faults, "A former peer has the key of a CA that is still trusted.", "Rotate that CA.";
            DataplaneFailing "dataplane.failing" Warning, Totals/Faults, "A [proxy without an agent](diagnosis.md#proxies-without-an-agent) passes its checks, but has a fault. Only the proxies that the token may read count.", remedies::LIST_PROXIES;
            DataplaneUnchecked "dataplane.unchecked" Unknown, Totals/Faults, "A proxy without an agent passes its checks, but has no status.", remedies::LIST_PROXIES;
            IntentionConsulAgent "intention.consul-agent" Warning, Node/Faults, "A Consul client agent enforces the named intentions [only if it denies by default](consul-agents.md#limits-of-the-mesh).", "The servers cannot read their settings. Check that acl.default_policy or default_intention_policy denies there, or replace them with Proconsul.";
            IntentionDefaultMismatch "intention.default-mismatch" Warning, Node/Faults, "A server denies the calls that match no intention, but the settings of the named agents allow them.", "Set default_intention_policy = \"deny\" on them, and restart them.";
        }
        "Checks that could not be made" {
            ReferenceNotChecked "reference.not-checked" Warning | Ok, Node/Faults, "[Stored configuration](../diagnosis/references.md) was not checked in full.", "Use a token with read access to `mesh`, `peering`, `acl` and all services, intentions and prepared queries.";
            QuorumNotChecked "quorum.not-checked" Unknown, Node/Faults, "No server described the quorum.", "`consul operator raft list-peers -stale` shows the Raft configuration.";
            ServerNotChecked "server.not-checked" Unknown, Shared/Faults, "A server was not checked.", "Run `consul doctor` on that server.";
            AgentNotChecked "agent.not-checked" Unknown | Warning, Node/Warnings, "A client agent was not checked.", "Run `consul doctor` on that node.";
            MemberNotChecked "member.not-checked" Unknown, Node/Faults, "The members of the gossip pool were not checked.", remedies::GRANT;
            MeshNotChecked "mesh.not-checked" Warning | Unknown | Ok, Node/Faults, "Proxies, peerings or calls were not checked. A warning if they are outside a team's part, or a proxy or server lacks support.", "Run `consul cluster login` and `consul doctor` on a server of the latest release, once there is a leader.";
            DoctorHidden "doctor.hidden" Warning | Unknown | Broken, Node/Faults, "There are findings that [a host's or a team's token](../diagnosis/cluster.md#run-it-with-acls) may not read.", "On a server, run `consul cluster login` and `consul doctor`.";
            GossipNotChecked "gossip.not-checked" Unknown | Ok | Warning, Pool/Warnings, "The gossip keys were not checked.", "Run `consul keyring -list` with a token that has `keyring:read`.";
            DiskNotChecked "disk.not-checked" Unknown, Shared/Warnings, "The free space of `data_dir` was not checked.", "Check that `data_dir` exists and that the agent's user may read it.";
            SettingsNotChecked "settings.not-checked" Unknown, Node/Faults, "An agent's settings were not checked.", remedies::GRANT;
            TokenNotChecked "token.not-checked" Unknown | Ok, Node/Faults, "The expiry of ACL tokens was not checked.", remedies::GRANT;
            AgentTokenNotChecked "agent-token.not-checked" Unknown, Node/Faults, "No server verified one of an agent's `acl.tokens`.", "Repeat the command when the agent reaches a server.";
            IntentionNotChecked "intention.not-checked" Unknown, Node/Faults, "The intentions on Consul's client agents were not checked.", "Repeat the command with a token that may read all intentions, once there is a leader.";
        }
        "Lasting failures" {
            FailureRepeated "failure.repeated" Warning, Pool/Summary, "Any message without another code. Ends when it stops.", "Run `consul monitor` on that agent to see the message's context.";
            FailureGossip "failure.gossip" Warning, Pool/Summary, "Errors on the gossip port. Ends when they stop.", "Allow TCP and UDP on the gossip port between all agents, and keep other programs off it.";
            FailureRpc "failure.rpc" Warning, Pool/Summary, "Rejected RPC connections. Ends when they stop.", "Correct or stop the agent or program at the address that the message names.";
            FailureSync "failure.sync" Warning, Pool/Summary, "Syncing has failed for 10 s. Ends at the next sync.", "Let the agent reach a leader on port 8300, with tokens that may write its node and services. It retries by itself.";
            FailureJoin "failure.join" Warning, Pool/Summary, "`retry_join` reaches no agent. Ends at a join.", "Allow TCP to the gossip port of those addresses, or correct retry_join and restart the agent.";
            JoinRefused "join.refused" Warning, Pool/Warnings, "A joining agent has a member's name or ID, or another datacenter. Ends when its address joins, or after 90 s.", "That agent is not a member, and its services are not in the catalog. Correct it and restart it, or stop it.";
            FailureMembership "failure.membership" Warning, Pool/Summary, "The leader cannot add a member to the catalog or to Raft. Ends when it is added, or after 90 s.", "Give the member a node name and ID of its own, and an address that the leader reaches. The servers retry by themselves.";
            FailureReload "failure.reload" Warning, Pool/Summary, "A reload failed. Ends at a successful reload.", "A restart may fail too. Correct the files, and run `consul reload` on that agent.";
            FailureDefinition "failure.definition" Warning, Pool/Summary, "A definition in a file failed. Ends at a successful reload.", "Correct the definition in its file, and run `consul reload` on that agent.";
            FailureRestartNeeded "failure.restart-needed" Warning, Pool/Summary, "A reload changed a setting that needs a restart. Ends at a restart, or when the change is undone.", "Restart that agent, or undo the change and run `consul reload`.";
            FailureStartup "failure.startup" Warning, Pool/Summary, "A port or a response header could not be used. Ends at a restart.", "Free the port or correct the header, and restart that agent.";
            FailureCheck "failure.check" Warning, Pool/Summary, "A check cannot run. Ends when it is replaced or removed.", "Correct the check or the agent's settings, and register the check again.";
            FailureRecursors "failure.recursors" Warning, Pool/Summary, "All DNS recursors failed. Ends at the next result, or after 90 s.", "Names outside Consul's domain fail. Correct recursors and run `consul reload`, or allow DNS traffic to them.";
            FailureWatch "failure.watch" Warning, Pool/Summary, "A watch failed. Ends at the next success or reload.", "Correct the watch or its token in watches, and run `consul reload` on that agent.";
            FailureWatchHandler "failure.watch-handler" Warning, Pool/Summary, "The handler of a watch failed. Ends at the next success or reload.", "Repair the program or endpoint, or correct it in watches. `consul reload` runs it again.";
            FailureAudit "failure.audit" Warning, Pool/Summary, "The audit log cannot be written. Ends at the next successful write.", "Free space or repair the disk at the path in audit.sink.";
            FailureTelemetry "failure.telemetry" Warning, Pool/Summary, "A metrics sink cannot be written. Ends at the next successful write.", "Start the collector, or correct its address in telemetry and restart the agent.";
            FailureStorage "failure.storage" Warning, Pool/Summary, "A file in `data_dir` cannot be written.", "Free space there, and let the agent's user write to it. The next successful write of that file ends this finding.";
            FailureLostFile "failure.lost-file" Warning, Pool/Summary, "A file that an agent needs at its next start was [deleted or replaced](files.md#files-that-change-under-a-running-agent), and is not rewritten. Ends when it is back.", "If the change is intended, restart that agent. Otherwise put the file back, or delete agent.lock in its data_dir, which has it rewrite all its own files.";
            FailureAgentCa "failure.agent-ca" Warning, Pool/Summary, "An agent cannot save its managed certificate files, and uses the new ones from memory; or a server's certificate is about to expire and its data lacks the CA. Ends at the renewal.", "Let the agent's user write its certificate files, or restore a snapshot that has the CA. The agent retries by itself.";
            FailureAutoEncrypt "failure.auto-encrypt" Warning, Pool/Summary, "A client agent cannot obtain or renew its certificate. Ends at the renewal.", "Before its certificate expires, let it reach a server on port 8300, with an agent token that has `node:write`.";
            FailureLeaf "failure.leaf" Warning, Pool/Summary, "A leaf certificate cannot be renewed. Ends at the renewal.", "Before they expire, repair the CA, or give the proxy a token with `service:write`; `consul troubleshoot proxies` shows the time left.";
            FailureTokenRotation "failure.token-rotation" Warning, Pool/Summary, "An agent cannot save its host's new ACL tokens, or an Envoy or a disconnected proxy may still need a previous one. Ends when the previous tokens are deleted.", "Let the agent's user write its token files, restart each Envoy with its new token, and start or deregister each stopped proxy. The agent retries by itself.";
            FailureConnections "failure.connections" Broken | Warning, Pool/Summary, "A client is at `http_max_conns_per_client`, so new connections from its address get 429. Agents up to 0.5.0 report a warning. Ends when it has closed half of its connections, or after 90 s.", "Fix that client, or raise limits.http_max_conns_per_client and run `consul reload`.";
            FailureAuthMethod "failure.auth-method" Warning, Pool/Summary, "The keys of an auth method cannot be refreshed. Ends at the next refresh, or after 90 s.", "Logins fail when the cached keys expire. Restore the provider, or correct the auth method.";
            FailureProxy "failure.proxy" Warning, Pool/Summary, "A proxy has no working configuration. Ends when it has one.", "`consul troubleshoot proxies` names the proxy and the remedy.";
            FailureProxyToken "failure.proxy-token" Warning, Pool/Summary, "An Envoy at a Consul agent [no longer follows intentions](consul-agents.md#deleted-tokens), because its token is rejected.", "Register the proxy again with a valid token and restart Envoy with it, or stop Envoy and deregister it. This finding ends 3 minutes after the last message.";
            FailurePeering "failure.peering" Warning, Totals/Summary, "A peering has an error. This needs `peering:read` instead. Ends with the error.", "Run `consul peering doctor`.";
        }
        "Conditions of a peering" {
            PeeringUnreachable "peering.unreachable" Broken | Warning, Node/Faults, "The peer's address does not resolve, has no route, or accepts no connection.", "Start the peer, allow TCP to its address, or correct the address.";
            PeeringProxyFailed "peering.proxy-failed" Broken, Node/Faults, "The forward proxy in `HTTPS_PROXY` opens no tunnel to the peer.", "Repair the proxy, or dial directly with `peering.use_https_proxy = false` on the servers.";
            PeeringClockSkew "peering.clock-skew" Broken, Node/Faults, "The peer's certificate is not valid at the local time.", "Correct the clocks, or renew the peer's certificate.";
            PeeringUntrusted "peering.untrusted" Broken, Node/Faults, "The server's certificate is not from the peer's CA.", "Exempt the peer's address from TLS inspection, or correct it. Only a rebuilt peer needs a new peering token.";
            PeeringPeerStarting "peering.peer-starting" Broken | Warning, Node/Faults, "The peer's server has no certificate yet.", "Wait for the next attempt.";
            PeeringUnsupported "peering.unsupported" Broken, Node/Faults, "The server does not implement the peering protocol.", "Correct the address, or enable peering there.";
            PeeringRejected "peering.rejected" Broken, Node/Faults, "The peer rejects the stream, has no record of the peering, or has given it to another cluster.", "Establish the peering again with a new token.";
            PeeringDisconnected "peering.disconnected" Broken | Warning, Node/Faults, "The stream is lost or silent, or the dialer has disconnected.", "Run `consul peering doctor` in the dialing cluster.";
            PeeringTokenUnused "peering.token-unused" Warning | Broken, Node/Faults, "The peering token has not been used.", "Use it in the other cluster.";
            PeeringAdvertisedAddresses "peering.advertised-addresses" Warning, Node/Faults, "This cluster's tokens advertise unusable addresses.", "Give the servers or mesh gateways addresses that the peer reaches, or pass them to `consul peering generate-token -server-external-addresses`.";
            PeeringGatewayBypassed "peering.gateway-bypassed" Warning, Node/Faults, "`PeerThroughMeshGateways` is set, but the stream uses no mesh gateway.", "Run a mesh gateway, and establish the peering again with a new token, or unset `PeerThroughMeshGateways`.";
            PeeringProxiesCritical "peering.proxies-critical" Warning, Node/Faults, "Some sidecars or gateways that carry the peer's calls are critical.", remedies::FIX_CHECKS;
            PeeringSharedSecret "peering.shared-secret" Warning, Node/Faults, "Several clusters use the stream's secret, or the dialer still uses the previous one.", "If a new token was used, restart the dialer's leader. Otherwise stop a restored copy, or restore it with `-omit-dialing-peerings`. Establishing the peering again in one cluster locks out the other.";
            PeeringSharedCa "peering.shared-ca" Warning, Node/Faults, "The peer shares its CA with another cluster.", "Rotate the CA of one of them. Callers are told apart by datacenter, but clusters with one CA key can impersonate each other.";
            PeeringQuotaNearlyFull "peering.quota-nearly-full" Warning, Node/Faults, "At least 80% of an import quota is used.", remedies::RAISE_QUOTA;
            PeeringUnrecognized "peering.unrecognized" Unknown, Node/Faults, "A server reports a condition that this release does not know.", "Run the command with the servers' release.";
            ExportUncallable "export.uncallable" Broken | Warning, Node/Faults, "An exported service is registered, but the peer cannot call it through the mesh.", "Repair the sidecar or gateway that the finding names. A router, splitter or redirect needs a mesh gateway.";
            ExportChainBypassed "export.chain-bypassed" Ok, Node/Faults, "The peer's calls bypass a router, splitter or redirect, because there is no mesh gateway.";
            EndpointsDegraded "endpoints.degraded" Warning, Node/Faults, "Calls work, but some endpoints receive none.", "Start the instances and proxies whose checks fail, or deregister them.";
            IntentionRestricted "intention.restricted" Warning, Node/Faults, "No intention of the peer allows the calls of an upstream that is idle.", "Allow the calls in the peer, or remove the upstream.";
        }
        "Terms and tunnels" {
            PeeringTokenExpired "peering.token-expired" Warning, Node/Faults, "The peering token expired before it was used.", "Generate a new token.";
            PeeringGroupEmpty "peering.group-empty" Warning, Node/Faults, "A peer group has no members.", "Correct its name, or add a peer with `consul peering terms set -group`.";
            PeeringGroupMeta "peering.group-meta" Warning, Node/Faults, "A peering's `Meta` key `proconsul-group` names a group that the peer is not in.", "Set the group with `consul peering terms set -group`. If the membership is right, correct the key where the peering is defined, because a replacement would join that group.";
            PeeringGroupUnused "peering.group-unused" Warning, Node/Faults, "No export, intention or terms name a peer's group.", "Correct its name with `consul peering terms set -group`, or give the group exports, intentions or terms.";
            TermsSuspended "terms.suspended" Broken | Warning, Node/Faults, "One of the clusters has suspended the peering, so nothing is exported or imported.", "In the cluster that suspended it, run `consul peering resume`.";
            TermsEnded "terms.ended" Broken | Warning, Node/Faults, "The peering has passed the end date in one cluster's terms, and is suspended.", "To continue it, the cluster that set the date runs `consul peering terms set -ends` with a later one, and `consul peering resume`.";
            TermsEnding "terms.ending" Warning, Node/Faults, "The peering ends within 14 days.", "Calls stop then. To continue, the cluster that set the date changes it with `consul peering terms set -ends`.";
            TermsOverdue "terms.overdue" Warning, Node/Faults, "The end date has passed, but the peering is not suspended yet, so calls still pass.", "The leader of the cluster that set the date suspends it. Run `consul doctor` there, and compare the clocks.";
            TermsNotAllowed "terms.not-allowed" Broken | Warning, Node/Faults, "The service is not on the importer's allow-list.", "Add it with `consul peering terms set -import-add`.";
            TermsNoGateway "terms.no-gateway" Broken, Node/Faults, "Nothing is exported, because hidden instances and limits need a mesh gateway.", "Run a mesh gateway, or remove those terms.";
            TermsHidden "terms.hidden-instances" Broken | Warning, Node/Faults, "The exporter hides the service's instances, so DNS has no address for it.", "Call it through the mesh, with a sidecar at both ends, or have the exporter stop hiding instances.";
            TunnelProxyUnreachable "tunnel.proxy-unreachable" Broken, Node/Faults, "An outbound-only gateway gets no response from its HTTP proxy.", "Check that the proxy runs, and `HTTPS_PROXY` in the gateway's environment.";
            TunnelProxyUnauthorized "tunnel.proxy-unauthorized" Broken, Node/Faults, "The HTTP proxy responds with status 401 or 407. A rejected password pauses dialing for minutes.", "Put the user and password in `HTTPS_PROXY`, and repeat `consul cluster init` or `join` with `-gateway outbound`, or restart a gateway that you started yourself. If the account was repaired instead, run `consul peering retry`. Only Basic authentication is supported.";
            TunnelProxyRefused "tunnel.proxy-refused" Broken, Node/Faults, "The HTTP proxy refuses `CONNECT`.", "Have the proxy permit `CONNECT` to the host and port of the peer's gateway.";
            TunnelHubUnreachable "tunnel.hub-unreachable" Broken, Node/Faults, "An outbound-only gateway, or its HTTP proxy, cannot connect to the peer's gateway.", "Run `consul doctor` in the peer, and check the firewalls on the way. If the peer has moved without announcing it, get a new peering token.";
            TunnelNotAccepted "tunnel.not-accepted" Broken, Node/Faults, "The tunnel's connection is closed during the TLS handshake.", "The peer needs a built-in mesh gateway at that address, and filters must permit TLS server names that end in `.consul`.";
            TunnelTlsIntercepted "tunnel.tls-intercepted" Broken, Node/Faults, "Something other than a mesh gateway answers the tunnel's TLS handshake.", "Exempt the peer's address from TLS inspection. Load balancers must pass TCP through.";
            TunnelIdentityRejected "tunnel.identity-rejected" Broken, Node/Faults, "One gateway rejects the other's certificate.", "Check the clocks, and that the peering's stream is up, because it delivers new CA roots. If a cluster was rebuilt, peer again with a new token.";
            TunnelMissing "tunnel.missing" Broken, Node/Faults, "No healthy mesh gateway holds a tunnel, so the outbound-only cluster cannot be called.", "Run `consul troubleshoot proxies`, and see the log of the outbound-only cluster's gateway.";
            TunnelUnsupported "tunnel.unsupported" Broken, Node/Faults, "The peer's servers, or this cluster's mesh gateways, do not support tunnels.", "Run Proconsul 0.5.0 or later in both clusters, with built-in mesh gateways.";
            TunnelDegraded "tunnel.degraded" Warning, Node/Faults, "Some gateways have no tunnel, or tunnels keep failing.", "See each gateway's last error. Proxies and load balancers must keep idle connections for more than 10 s.";
            TunnelLinkFull "tunnel.link-full" Warning, Node/Faults, "Transfers through the tunnels fill the link, so calls take longer.", "Add bandwidth, or run fewer large transfers. Upgrade a sending gateway of 0.5.0, whose calls wait behind its transfers.";
            TunnelOneWay "tunnel.one-way" Warning, Node/Faults, "Services are exported to a peer that was established with `-one-way`.", "Remove the exports, or establish the peering again without `-one-way`.";
            TunnelConsulAgent "tunnel.consul-agent" Broken, Node/Faults, "A sidecar on one of Consul's client agents has an upstream in an outbound-only cluster.", "Replace those agents with Proconsul.";
        }
        "Granting access" {
            PeeringOwnName "peering.own-name" Warning, Node/Faults, "The name that was given to the peer is also this cluster's.", "If this was the wrong host, delete the peering. `-name` names the other cluster.";
            ExportNoSidecar "export.no-sidecar" Warning, Node/Faults, "An exported service has no sidecar, so intentions do not apply to it.", "Register a sidecar, link the service to a terminating gateway, or delete the intention.";
            ExportRouted "export.routed" Warning, Node/Faults, "Calls to an exported service can be routed to other services.", "Add an intention for each service at which a call ends.";
            IntentionDefaultAllow "intention.default-allow" Warning, Node/Faults, "The default policy allows the peer's other services too.", "Set default_intention_policy = \"deny\".";
        }
        "Set-up" {
            Setup "setup" Ok, Node/Faults, "The host is a member and reaches its leader, or the cluster accepts its token.";
            SetupServersMissing "setup.servers-missing" Warning, Node/Faults, "Fewer servers have joined than the cluster expects.", "Join the remaining servers.";
            SetupTokenUnused "setup.token-unused" Warning, Node/Faults, "The host had already joined, so the new token's partition and services do not apply.", "To apply them, leave the cluster and join again.";
            HostTokenRotation "host.token-rotation" Warning | Broken | Ok, Node/Faults, "`consul cluster rotate-tokens` found a previous token that is still valid (broken), or a token that was not replaced (warning).", "Start that host's agent and proxies, and repeat `consul cluster rotate-tokens`.";
            SetupNotRemoved "setup.not-removed" Warning, Node/Faults, "`cluster leave -force` could not tell the cluster.", "Run `consul cluster remove` on a server.";
            SetupFilesKept "setup.files-kept" Warning, Node/Faults, "`cluster leave` has kept backups, a management token or files that it does not know.", "Delete them when you no longer need them.";
            SetupTokenKept "setup.token-kept" Warning, Node/Faults, "A token of the service, such as one that was created by hand, is not the host's. Neither `connect uninstall`, `cluster leave` nor a removal of the host deletes it.", "Delete it if nothing else uses it.";
            SetupServiceAbsent "setup.service-absent" Warning, Node/Faults, "`connect uninstall` names no service of the host. An earlier run may have removed it.", "Check the name with `consul connect list`.";
            SetupServiceDeleted "setup.service-deleted" Warning, Node/Faults, "`cluster leave` deletes a registration that no printed command recreates in full.", "After the next join, register it as before. For the host's mesh gateway, repeat `-gateway`.";
            SetupPeersLost "setup.peers-lost" Warning, Node/Faults, "`cluster leave -force` on the last server deletes the peerings without telling the peers.", "Restore a backup, or run `consul peering delete` in each peer.";
            SetupUpstreamAbsent "setup.upstream-absent" Warning, Node/Faults, "`-remove-upstream` names no upstream of the service. An earlier run may have removed it.", "Check the name.";
            SetupCheckHarmful "setup.check-harmful" Warning, Node/Faults, "The health check connects to port 3306. MySQL and MariaDB block a host, other than loopback, that keeps connecting without logging in.", "Repeat `consul connect install` or `run` with `-no-check` and `-replace`.";
            SetupGateway "setup.gateway" Warning, Node/Faults, "There is a problem with the host's mesh gateway. For example, one is still registered, but the command no longer starts it.", "Repeat `consul cluster init` or `join` with `-gateway`, or deregister the gateway.";
            SetupRestored "setup.restored" Ok, Node/Faults, "The cluster has the data of the backup.";
            SetupBackupEmpty "setup.backup-empty" Warning, Node/Faults, "The backup has no keys, services, config entries or peerings.", "Check that it is the right backup.";
            SetupRemoved "setup.removed" Broken, Node/Faults, "The host on which `consul doctor` runs was removed from its cluster.", "Run `consul cluster leave` on it, and join with a new token.";
            SetupInvalid "setup.invalid" Broken, Node/Faults, "This host's agent cannot start with its configuration.", "Correct the named setting, and repeat `consul cluster init` or `join`.";
            SetupAddressLost "setup.address-lost" Broken, Node/Faults, "This host no longer has its agent's `bind_addr`.", "Repeat `consul cluster init` or `join` with `-bind`.";
            SetupDamaged "setup.damaged" Broken, Node/Faults, "This server waits with [damaged Raft files](../operations/recovery.md#damaged-files).", "Start the other servers, so that they have a quorum.";
            SetupAgentDown "setup.agent-down" Unknown, Node/Faults, "This host's agent is stopped, or has not opened its HTTP port.", "Repeat `consul cluster init` or `join` to start it.";
            SetupNotChecked "setup.not-checked" Unknown, Node/Faults, "The final diagnosis could not be run, or ACLs may hide a registration from `connect uninstall`.", "Run `consul doctor`.";
            SetupNotReady "setup.not-ready" Broken, Node/Faults, "A host that is already a member did not become ready. Its agent keeps trying.", "Repeat the command to check it again.";
        }
        "Removal" {
            RemovalProxies "removal.proxies" Unknown | Ok, Node/Faults, "A proxy has not confirmed the removal. Ends on reconnection.", "A proxy that is not running admits no calls. Find the cause for the others with `consul troubleshoot proxies`.";
            RemovalPeers "removal.peers" Unknown | Ok, Node/Faults, "A peer has not confirmed the removal. A peer confirms that it stores it, not that its proxies enforce it. Ends on reconnection.", remedies::ASK_PEERS;
            RemovalDraining "removal.draining" Warning, Node/Faults, "Envoy still drains the host's connections.", "To close them now, restart those proxies.";
            RemovalOpenConnections "removal.open-connections" Warning, Node/Faults, "The host left, or was removed with `-keep-connections` or by its partition's administrator.", "Run a plain `remove` as an operator. Closing them also ends other callers' connections through Envoy.";
            RemovalOlderProxies "removal.older-proxies" Warning, Node/Faults, "Proxies of Consul, and of releases before 0.5.0, admit the host's certificates.", remedies::DENY_SERVICES;
            RemovalOlderPeers "removal.older-peers" Warning, Node/Faults, "Peers that run Consul, or a release before 0.5.0, admit the host's certificates.", remedies::ASK_PEERS;
            RemovalNative "removal.native" Warning, Node/Faults, "Native integrations admit the host's certificates.", remedies::DENY_SERVICES;
            RemovalOlderCertificates "removal.older-certificates" Warning, Node/Faults, "Certificates from before the upgrade name no host.", remedies::DENY_SERVICES;
            RemovalNotDenied "removal.not-denied" Warning, Node/Faults, "The node never joined with a token or ran proxies with tokens made by hand, the apply version is below 9, or 10,000 hosts are denied.", remedies::DENY_SERVICES;
            RemovalGossipKey "removal.gossip-key" Warning | Ok, Node/Faults, "The key is not replaced yet, or not on every agent.", "Start the agents that are down, and check with `consul keyring -list` that only the new key remains.";
            RemovalServers "removal.servers" Warning, Node/Faults, "A server is down or behind. Without a leader it serves its old data, also to the host.", "Start or repair them, or remove those that are gone for good.";
            RemovalJoinToken "removal.join-token" Warning, Node/Faults, "A join token that the host has used has uses left.", "Revoke it, or wait until it expires. Revoking it does not affect the other hosts that have used it.";
            RemovalLogin "removal.login" Warning, Node/Faults, "A token from `cluster login` on the removed server is still valid.", "To close it sooner, delete the token.";
            RemovalAutoConfig "removal.auto-config" Warning, Node/Faults, "The leader has `auto_config` enabled, and an intro token [may still admit the host](security.md#auto-config).", "Stop issuing them to it. To close it sooner, replace the issuer's key, or block the host in the network.";
            RemovalDefaultAllow "removal.default-allow" Warning, Node/Faults, "With `acl.default_policy = \"allow\"`, the host needs no token.", "Set acl.default_policy to deny on all agents, or block the host in the network.";
            RemovalGateway "removal.gateway" Warning, Node/Faults, "The host had `mesh:write`, so its config entries may control other proxies.", "If the host may be compromised, start with proxy-defaults and exported-services.";
            RemovalServer "removal.server" Warning, Node/Faults, "The host was a server, and has every secret.", "If it may be compromised, follow \"Remove a compromised host\" in the manual.";
            RemovalStrays "removal.strays" Warning, Node/Faults, "Instances of its services are registered on nodes without an agent.", "Check each, and delete a false one with PUT /v1/catalog/deregister.";
            RemovalUnknownHost "removal.unknown-host" Warning, Node/Faults, "The name is unknown.", "Check the name and the partition.";
            RemovalNotChecked "removal.not-checked" Unknown, Node/Faults, "The report could not be read.", "Repeat the command.";
            RemovalTokens "removal.tokens" Ok, Node/Faults, "No gap. It notes that tokens which were created by hand are not tracked, and which proxies and peers the command [cannot see](threat-model.md#a-removed-host).";
        }
        "Blockers" {
            MigrationFederated "migration.federated" Broken, Node/Faults, "The cluster is federated with other datacenters. So is one with another `primary_datacenter`.", "Make it independent, and connect them with cluster peering.";
            MigrationEvenVoters "migration.even-voters" Broken, Node/Faults, "The number of voters is even.", "Make the servers an odd number of healthy voters.";
            MigrationNonVoter "migration.non-voter" Broken, Node/Faults, "Some servers do not vote.", "Wait until they are promoted, or remove them.";
            MigrationUnhealthyServer "migration.unhealthy-server" Broken, Node/Faults, "Some servers are unhealthy, and the cutover tolerates no failure.", "Repair or remove them.";
            MigrationSingleServer "migration.single-server" Broken, Node/Faults, "The only server runs 1.14, which cannot stop accepting writes.", "Upgrade Consul first.";
            MigrationOldAgent "migration.old-agent" Broken, Node/Faults, "Some agents are older than Consul 1.14.", "Upgrade them.";
            MigrationEnterprise "migration.enterprise" Broken, Node/Faults, "Some agents run Consul Enterprise.", "Move them to the community edition first.";
            MigrationLeaveOnTerminate "migration.leave-on-terminate" Broken, Node/Faults, "A stopped server would leave, and so shrink Consul's quorum.", "Remove leave_on_terminate and restart it.";
            MigrationDevMode "migration.dev-mode" Broken, Node/Faults, "A server in -dev mode has no data directory.", "Restore its snapshot into a new cluster instead.";
            MigrationPeeringDisabled "migration.peering-disabled" Broken, Node/Faults, "The cluster has peerings, and Proconsul does not enable peering by default.", "Set peering { enabled = true } on every server.";
            MigrationConfigInvalid "migration.config-invalid" Broken, Node/Faults, "Proconsul would not start with these configuration files.", "Correct the files until Proconsul's `consul validate` accepts them.";
            MigrationSettingUnsupported "migration.setting-unsupported" Broken, Node/Faults, "The configuration uses features that Proconsul lacks. See [the unimplemented settings](compatibility.md#settings).", "Replace or remove these settings.";
            MigrationCertificate "migration.certificate" Broken | Unknown, Node/Faults, "Proconsul would reject these certificates or keys. See [its rules](go-behavior.md#certificates-and-keys). Unknown if the command cannot read them; then run it on the server, as a user who may.", "Replace them while Consul runs.";
            MigrationRaftMounted "migration.raft-mounted" Broken, Node/Faults, "The cutover renames the raft directory, which is on its own mount. Seen only if the command may read both.", "Mount that at data_dir instead.";
            MigrationDataLost "migration.data-lost" Broken, Node/Faults, "The import would lose data. It would [skip records or replace the CA](cluster.md#restore-warnings).", "Change or delete it in Consul first.";
            MigrationCaUnusable "migration.ca-unusable" Broken, Node/Faults, "The CA's root has expired, or has a key that Proconsul cannot use, such as P-224.", "Rotate it with `consul connect ca set-config`.";
            MigrationVaultFailed "migration.vault-failed" Broken, Node/Faults, "The CA could not sign with Vault. See [clusters that use Vault](../mesh/ca.md#migrate-a-cluster-that-uses-vault).", "Unseal Vault and give the CA a valid token, or run the check with the server's user, VAULT_* and proxy variables.";
            MigrationChainInvalid "migration.chain-invalid" Broken, Node/Faults, "Some discovery chains would not compile.", "Change their config entries.";
            MigrationPeerIntention "migration.peer-intention" Broken | Unknown, Node/Faults, "Proconsul denies calls from peers that match no intention. Consul allows those to an exported mesh service by an implicit default. Unknown if the default policy cannot be read, which needs `agent:read`.", "Add one that allows or denies each of these.";
            MigrationProxyUnsupported "migration.proxy-unsupported" Broken, Node/Faults, "Proxies that the servers configure would lose these settings, or close their listeners. These are Envoy JSON overrides and unsupported extensions, on server nodes or without an agent. Consul's client agents still apply them.", "Remove the settings.";
            MigrationRollbackRefused "migration.rollback-refused" Broken, Node/Faults, "A rollback would be refused.", "Change or delete this data first.";
        }
        "Unknown" {
            MigrationSettingsUnknown "migration.settings-unknown" Unknown, Node/Faults, "The settings of some servers were not read.", "Run the check there, or add -server-http-addr for each (needs agent:read).";
            MigrationFilesUnknown "migration.files-unknown" Unknown, Node/Faults, "No configuration files were checked.", "Run the check on a server with -config-dir.";
            MigrationVaultUnknown "migration.vault-unknown" Unknown, Node/Faults, "The CA's Vault was not tried.", "Run the check on a server with -config-dir.";
            MigrationVersionUnknown "migration.version-unknown" Unknown, Node/Faults, "The releases of some agents were not checked.", "Use a token with node:read on all nodes.";
            MigrationHealthUnknown "migration.health-unknown" Unknown, Node/Faults, "The health of the servers was not checked.", "Grant `node:read` and `operator:read`.";
        }
        "Warnings" {
            MigrationDataChanged "migration.data-changed" Warning, Node/Faults, "Some data will behave differently after the import. This is any other warning of a restore, such as a reference to another datacenter.", "Change or delete this data in Consul if you rely on its behaviour.";
            MigrationServerService "migration.server-service" Warning, Node/Faults, "Services on server nodes are unavailable or unchecked until the cutover.", "Move them to client agents.";
            MigrationServerSession "migration.server-session" Warning, Node/Faults, "Sessions on server nodes can end, and release their locks, when those restart.", "Move their holders to client agents.";
            MigrationVaultEnvironment "migration.vault-environment" Warning, Node/Faults, "Vault was reached with these variables.", "Keep those that Consul's servers have.";
            MigrationVaultRoot "migration.vault-root" Warning, Node/Faults, "The intermediate could not be renewed, because the default issuer at RootPKIPath in Vault is not the cluster's root.", "Restore it.";
            MigrationNodeLocality "migration.node-locality" Warning, Node/Faults, "Consul's snapshot omits the Locality of these external nodes.", "Register them again after the migration.";
            MigrationAliasCheck "migration.alias-check" Warning, Node/Faults, "Any of these alias checks that names another node turns critical once its agent runs Proconsul.", "Remove AliasNode first.";
            MigrationIntentionSpelling "migration.intention-spelling" Warning, Node/Faults, "Intentions will ignore letter case, so a rule for one of these spellings can decide the calls of the other. A source of an intention differs from another source, or from a service, only in letter case.", "Use one.";
            MigrationSessionTtl "migration.session-ttl" Warning, Node/Faults, "Some sessions have a TTL no longer than the pause, so their holders may give up their locks.", "Raise the TTL.";
            MigrationUntestedRelease "migration.untested-release" Warning | Unknown, Node/Faults, "Support for Consul 2.0 and 2.1 follows their source and was never run, and their new features are missing. See [newer releases](newer-consul.md). Unknown if an agent is newer than 2.1, which needs a newer Proconsul.", "Rehearse on a copy of the cluster.";
            MigrationValueLimit "migration.value-limit" Warning, Node/Faults, "A stored value, or the limit of an agent that the check asked, exceeds the servers' `limits.kv_max_value_size`.", "Raise the servers' limit.";
            MigrationSettingWarning "migration.setting-warning" Warning, Node/Faults, "Proconsul will warn about these settings. They are deprecated, or tuning that has no effect.", remedies::FIX_SETTING;
            MigrationUnprotected "migration.unprotected" Warning, Node/Faults, "Any host that reaches the gossip and RPC ports can pose as a server, obtain your token and take over the standbys.", "Set encrypt, or verify_incoming and verify_server_hostname, or restrict those ports.";
            MigrationAdmission "migration.admission" Warning, Node/Faults, "With ACLs, servers that share no gossip key, server certificate or initial management token must be approved when they join.", "Run `consul operator raft approve-peer` when a server waits.";
            MigrationPeerIntentionPartial "migration.peer-intention-partial" Warning, Node/Faults, "Calls from these peers will be denied unless an intention names the caller and matches the request. See [the restrictions](differences.md#restrictions).", "Add an intention for each caller and request that is wanted.";
            MigrationIntentionPrecedence "migration.intention-precedence" Warning, Node/Faults, "Consul's Envoy admits these calls, although a denial for the destination takes precedence.", "Add an intention for each that is wanted.";
            MigrationJwtEnforced "migration.jwt-enforced" Warning, Node/Faults, "Calls to these services will be denied wherever Consul ignores their JWT rules: under a default policy of allow, over TCP, and behind terminating gateways.", "Have the callers send a valid JWT over HTTP, or remove those rules.";
            MigrationGatewayPermission "migration.gateway-permission" Warning, Node/Faults, "A mesh gateway that registers again is used only if its token has a mesh permission.", "Make sure that these have mesh:write.";
            MigrationNameSpelling "migration.name-spelling" Warning, Node/Faults, "These services differ only in letter case, and a write will need permission on each spelling.", "Use one.";
            MigrationForwardedHeaders "migration.forwarded-headers" Warning, Node/Faults, "These gateways will append to x-forwarded-for and overwrite x-forwarded-proto. See [the client's address](../mesh/edge-gateways.md#tell-backends-the-clients-address).", "Behind a load balancer, set envoy_gateway_xff_num_trusted_hops.";
            MigrationOldEnvoy "migration.old-envoy" Warning, Node/Faults, "Proxies on these nodes may run an Envoy older than 1.26, which needs -envoy-version with `consul connect envoy -bootstrap` and lacks some features. Consul 1.18 and earlier accept such an [older Envoy](../mesh/envoy.md#older-envoys), and do not record its version.", "Check `envoy --version`, and see the manual's page on Envoy.";
            MigrationProxyNeedsConsul "migration.proxy-needs-consul" Warning, Node/Faults, "These proxy settings work only on Consul's client agents.", "Remove them before replacing those.";
            MigrationRollbackPartial "migration.rollback-partial" Warning, Node/Faults, "A rollback would need -omit-unsupported, and leave out this data.", "Save this data with `consul snapshot save` before a rollback.";
        }
    } };
}
