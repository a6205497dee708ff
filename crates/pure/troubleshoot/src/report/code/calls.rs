//! The findings of a trace and of the proxy commands, up to the destination's address.

macro_rules! calls {
    ([$next:ident $($later:ident)*] $($earlier:tt)*) => { $next! { [$($later)*] $($earlier)*
        "Passed checks" {
            Source "source" Ok, "The source has a sidecar, or is a gateway.";
            Proxy "proxy" Ok, "The proxy has acknowledged its configuration. A change may be up to 3 s under way.";
            Upstream "upstream" Ok, "An upstream or a route leads to the destination.";
            Route "route" Ok, "The route to the destination exists.";
            Peering "peering" Ok, "The peering is up.";
            Import "import" Ok, "The service is imported, and has a healthy instance.";
            Endpoints "endpoints" Ok, "The destination has a healthy endpoint.";
            LocalGateway "local-gateway" Ok, "The service is imported through a healthy local mesh gateway.";
            Reach "reach" Ok, "The endpoints are reachable.";
            Certificate "certificate" Ok, "The certificates are valid.";
            Dns "dns" Ok, "DNS answers the destination's name, or the DNS token may read it.";
            Instances "instances" Ok, "An instance is healthy.";
            Export "export" Ok, "The service is exported, or is ready to be.";
            Gateway "gateway" Ok, "A gateway of the destination is healthy.";
            Sidecar "sidecar" Ok, "A sidecar of the destination is healthy.";
            Application "application" Ok, "The destination's application is up.";
            Intention "intention" Ok, "An intention or the default policy allows the call.";
            Request "request" Ok, "The request of `-path` got a status below 400.";
            Listener "listener" Ok, "The proxy has a listener for the upstream.";
            Cluster "cluster" Ok, "The proxy has a cluster for the upstream.";
            Connections "connections" Ok, "The number of connection failures that Envoy has counted.";
            Rejections "rejections" Ok, "Envoy has rejected no configuration, or has since accepted a complete one.";
        }
        "Proxies" {
            ProxyNoCertificate "proxy.no-certificate" Broken, "It runs, but the mesh CA has not signed its leaf certificate. The finding quotes the error.", "Repair the CA, for example by unsealing Vault. The proxy needs no restart.";
            ProxyNeverConnected "proxy.never-connected" Broken, "It has not received a configuration since its agent started.", "Start it, with a [token](../mesh/sidecars.md#give-a-sidecar-its-token) if ACLs are on. Without a token, ACLs hide its registration from it.";
            ProxyDisconnected "proxy.disconnected" Broken | Unknown, "It has stopped, or has lost its agent and runs without updates.", "Read its log, and start it as for `proxy.never-connected`.";
            ProxyTokenRejected "proxy.token-rejected" Broken | Unknown, "[Its token](proxies.md#when-the-token-is-rejected) was deleted, has expired, or lacks `service:write`, as the token of another service does.", "Restart it with the token that the printed command creates. If the rejected token also registered it, its agent removes it from the catalog: register it again.";
            ProxyTokenInsufficient "proxy.token-insufficient" Broken, "A mesh gateway opens no listener, because its token has no `mesh` rule.", remedies::NEW_TOKEN;
            ProxyUnresponsive "proxy.unresponsive" Broken, "It is frozen or overloaded, and sends no acknowledgements.", "It may be frozen or overloaded. See its log, or restart it.";
            ProxyFrozen "proxy.frozen" Broken, "The proxy accepts connections, but does not respond.", "Read the proxy's log, and restart it.";
            ProxyRejected "proxy.rejected" Broken | Warning | Unknown, "Envoy rejected a resource, or the built-in proxy cannot open a port. The details quote the reason.", "Correct the setting that the finding names, such as `AccessLogs.Path`, `CAFile` or `local_bind_address`.";
            ProxyClosed "proxy.closed" Broken | Warning | Unknown, "A listener closes its connections, for example because it cannot enforce a setting.", remedies::FIX_SETTING;
            ProxyLeafExpired "proxy.leaf-expired" Broken, "A leaf certificate was not renewed.", remedies::RENEW_LEAF;
            ProxyLeafExpiring "proxy.leaf-expiring" Warning, "A leaf certificate has less than 5% of its lifetime left.", remedies::RENEW_LEAF;
            ProxyUnsupported "proxy.unsupported" Warning | Unknown, "The listed settings have no effect in this proxy.", "Fix the cause that each line gives, or remove that setting.";
            ProxyUpstreamHidden "proxy.upstream-hidden" Warning, "Its token may not read an upstream, which therefore has no endpoints.", "Grant `service:read` on each upstream and its sidecar, and `node:read` on their nodes.";
            ProxyPending "proxy.pending" Unknown, "It has not applied a change yet, or its agent cannot reach the leader or read the configuration.", "If this lasts, see the logs of the proxy and of its agent.";
            ProxyUnconfirmed "proxy.unconfirmed" Unknown, "It is a built-in proxy that sends no acknowledgements, or `allow_write_http_from` or `block_endpoints` rejects them.", "Restart it with its agent's release, and let `http_config` admit its writes to `proxy-ack`.";
            ProxyUnmanaged "proxy.unmanaged" Unknown, "Its checks pass, but it is not connected to its node's agent: another agent configures it, or it is a built-in proxy of an earlier release.", "Another agent configures it, it is a built-in proxy of an earlier release, or another program has its port. Check which program listens there.";
            ProxyAgentFailed "proxy.agent-failed" Unknown | Broken, "Its agent has failed.", "Start the agent on that node.";
            ProxySilent "proxy.silent" Unknown, "Its agent has missed three reports.", "Check that the agent reaches the leader, and that its token has `node:write`.";
            ProxyUnreported "proxy.unreported" Unknown, "Its agent's token lacks `node:write`, or it has no agent and has not connected to a server.", "Only an agent on that node reports it, and its agent token needs `node:write`. After all servers have restarted, reports arrive within a minute.";
            ProxyUnverified "proxy.unverified" Unknown, "The trace did not see the source's proxy respond.", remedies::FOLLOW_DETAILS;
            ProxyMissing "proxy.missing" Broken, "No sidecar or gateway is registered for the service.", "Register one, or correct the name.";
            ProxyUnreadable "proxy.unreadable" Unknown, "ACLs may hide proxies or calls, or the agent could not confirm a configuration.", "Use a token with `service:read` on the services and proxies, and `node:read`.";
        }
        "Source, upstream and routes" {
            SourceMissing "source.missing" Broken | Unknown, "The caller is not registered.", "Register it, correct the name, or run the trace in its cluster.";
            SourceNoSidecar "source.no-sidecar" Broken | Unknown, "The caller is registered without a sidecar.", "Add `connect { sidecar_service {} }`, and start the proxy.";
            SourceNotASidecar "source.not-a-sidecar" Unknown, "The caller does not call through a sidecar, so its side is not checked.", "Make a call, and see the caller's log.";
            SourceAtPeer "source.at-peer" Unknown, "The caller is at a peer, so its side is not checked.", "Run `consul troubleshoot call` there, with the destination as peer:NAME/SERVICE.";
            SourceTooMany "source.too-many" Unknown, "The caller has more sidecars than one trace checks.", "Select the others with -node.";
            SourceHidden "source.hidden" Unknown, "ACLs may hide sidecars of the caller.", remedies::GRANT;
            UpstreamMissing "upstream.missing" Broken, "No upstream names the destination.", "Add the upstream that the finding prints.";
            UpstreamRejected "upstream.rejected" Broken | Unknown, "The sidecar rejected the upstream's listener. If another program has the port, it may answer in the sidecar's place.", "Correct the setting that the finding names, such as `local_bind_port` or `AccessLogs.Path`.";
            UpstreamPeerOmitted "upstream.peer-omitted" Broken, "The upstream lacks `destination_peer`.", remedies::FIX_UPSTREAM;
            UpstreamOtherTarget "upstream.other-target" Broken, "The upstream names another peer, namespace or partition.", remedies::FIX_UPSTREAM;
            UpstreamClosed "upstream.closed" Broken, "The sidecar closes the connections to the upstream.", remedies::FIX_SETTING;
            UpstreamNoListener "upstream.no-listener" Broken, "The upstream has no listener.", "Set a `local_bind_port` that no other upstream has.";
            UpstreamUnreachable "upstream.unreachable" Broken, "The proxy listens on the upstream's address, but connections to it fail.", "Remove the firewall rule on that node.";
            UpstreamNoSocket "upstream.no-socket" Unknown, "The upstream's socket does not exist.", "Restart the sidecar to create it again, unless it has a file system of its own.";
            UpstreamSharedPort "upstream.shared-port" Unknown, "Another process listens on the upstream's port, and gets some of the calls.", "Stop it, or give the upstream another `local_bind_port`.";
            UpstreamTransparent "upstream.transparent" Unknown, "A transparent proxy has a route to the destination, but the redirection cannot be checked.", "Check the rules of `consul connect redirect-traffic` on that node.";
            UpstreamNoRoute "upstream.no-route" Broken, "A transparent proxy has no route to the destination.", "Import the service, or give it a sidecar and an intention that allows the call.";
            UpstreamOutsideMesh "upstream.outside-mesh" Unknown, "The destination has no sidecar, so a transparent proxy's calls bypass the mesh.", "Trace them with `-dns`.";
            UpstreamUnknownQuery "upstream.unknown-query" Broken, "The upstream's prepared query does not exist.", "Create the query, or correct the upstream.";
            UpstreamEmptyQuery "upstream.empty-query" Broken, "The upstream's prepared query finds no instance.", "Compare the query's tags, metadata and `OnlyPassing` with the instances.";
            UpstreamUnplanned "upstream.unplanned" Unknown, "The proxy's configuration could not be computed.", remedies::FIX_CAUSE;
            UpstreamUnconfirmed "upstream.unconfirmed" Unknown, "It is unknown whether the proxy serves the upstream.", remedies::FOLLOW_DETAILS;
            UpstreamUnknown "upstream.unknown" Unknown, "A call to the upstream was not traced, or its requests may be denied.", "Run `consul troubleshoot call`.";
            UpstreamUnused "upstream.unused" Warning, "In `consul doctor`, an upstream without recent calls has no healthy endpoint. The finding gives the cause.", "Fix the cause, or remove the upstream.";
            UpstreamHidden "upstream.hidden" Unknown, "ACLs hide the path from the caller.", remedies::GRANT;
            TokenUpstreamHidden "token.upstream-hidden" Broken, "ACLs hide the destination from the sidecar's token.", remedies::NEW_TOKEN;
            RouteMissingTarget "route.missing-target" Broken, "A resolver, splitter or router leads to a service that is not registered.", remedies::FIX_TARGET;
            RouteEmptySubset "route.empty-subset" Broken, "A resolver, splitter or router leads to a subset without an instance.", remedies::FIX_TARGET;
            RouteInvalid "route.invalid" Broken, "The discovery chain does not compile.", remedies::FIX_CHAIN;
            RouteInvalidFilter "route.invalid-filter" Broken, "The filter of a subset is invalid.", remedies::FIX_CHAIN;
            RouteOtherDatacenter "route.other-datacenter" Broken, "The route leads to another datacenter.", remedies::FIX_CHAIN;
            RouteNotLocal "route.not-local" Broken, "The route leads to a target that must be local, but is not.", remedies::FIX_CHAIN;
            RouteFailedOver "route.failed-over" Warning, "Calls fail over, because the preferred target cannot be called.", remedies::TRACE_TARGET;
            RouteFailoverUnusable "route.failover-unusable" Warning, "Calls could not fail over to a standby target.", remedies::TRACE_TARGET;
            RouteLocality "route.locality" Warning, "Calls leave their zone or region, because no nearer instance is healthy.", "Start or repair a nearer instance.";
            RouteUnchecked "route.unchecked" Unknown, "The discovery chain was not followed.", "Trace each of the listed targets.";
            EndpointsMissing "endpoints.missing" Broken, "The destination has no instance with a sidecar.", "Register and start a sidecar for the service.";
            EndpointsUnhealthy "endpoints.unhealthy" Broken, "The destination has no healthy instance.", remedies::FIX_CHECKS;
            EndpointsUnlisted "endpoints.unlisted" Unknown, "The addresses of the endpoints are not known.", remedies::MAKE_CALL;
            EndpointsHidden "endpoints.hidden" Unknown, "ACLs hide the health of the endpoints.", remedies::GRANT;
        }
        "Peering and network" {
            ExportMissing "export.missing" Broken, "The service is not exported to this cluster.", "Run the printed `consul services export` in the peer.";
            ImportMissing "import.missing" Broken | Warning, "The service, or its sidecar, is not imported.", "In the peer, register and export it, and run its sidecar. A peer that runs Consul also needs a mesh gateway.";
            ImportLoopback "import.loopback" Broken | Warning, "The service is exported with a loopback address, so the caller dials its own machine. The proxy logs `UnknownIssuer`.", "A caller that dials this address reaches its own machine. Register the service with a routable address, or export it through a gateway.";
            PeeringMissing "peering.missing" Broken, "There is no peer with that name.", "Create the peering, or correct the name.";
            PeeringDegraded "peering.degraded" Warning, "The peering does not deliver every update, so imported addresses and health may be outdated.", remedies::REPAIR_PEERING;
            PeeringStale "peering.stale" Warning, "The peering is down, so imported addresses and health may be outdated.", remedies::REPAIR_PEERING;
            PeeringDown "peering.down" Broken, "The peering has imported nothing.", remedies::REPAIR_PEERING;
            PeeringEnded "peering.ended" Broken, "The peering was deleted.", "It was deleted. Peer the clusters again with a new peering token.";
            PeeringQuotaExceeded "peering.quota-exceeded" Broken | Warning, "An [import quota](../operations/sizing.md#import-quotas) rejects the instances.", remedies::RAISE_QUOTA;
            PeeringQuotaPartial "peering.quota-partial" Warning, "An import quota rejects some of the instances.", remedies::RAISE_QUOTA;
            PeeringQuotaUnknown "peering.quota-unknown" Unknown, "An import quota may reject the instances.", remedies::RAISE_QUOTA;
            PeeringThrottled "peering.throttled" Warning, "An import quota delays updates.", remedies::RAISE_QUOTA;
            PeeringHidden "peering.hidden" Unknown, "ACLs hide the peering.", remedies::GRANT;
            LocalGatewayUnhealthy "local-gateway.unhealthy" Broken, "No mesh gateway is healthy in this cluster.", "Start one with `consul connect envoy -gateway=mesh` or `consul connect proxy -gateway=mesh`, or set the mesh gateway mode to \"remote\".";
            LocalGatewayCannotReach "local-gateway.cannot-reach" Broken | Warning | Unknown, "The local mesh gateway cannot connect to the peer.", "Allow TCP from the gateway's node to that address. If the address is wrong, the peer must correct the `-wan-address` of its gateway.";
            LocalGatewayNotForwarded "local-gateway.not-forwarded" Broken | Warning | Unknown, "The local mesh gateway does not forward the calls.", "Give its token `service:read` on all services and `node:read` on all nodes.";
            ReachTimeout "reach.timeout" Broken | Unknown, "The port of the destination's sidecar or gateway does not respond.", remedies::OPEN_PORT;
            ReachFailed "reach.failed" Broken | Unknown, "The port of the destination's sidecar or gateway is unreachable.", remedies::OPEN_PORT;
            ReachNoHandshake "reach.no-handshake" Broken, "A proxy on the way is frozen, or a gateway cannot reach the next hop.", "See the logs of the destination's proxies: one is frozen, another program has its port, a gateway cannot reach the sidecar, or the application is down.";
            GatewayNotRelayed "gateway.not-relayed" Unknown, "A gateway did not relay the trace's request.", "Open the sidecar's port to the gateway, and see the logs of both and of the application. Check that it speaks the protocol in its service-defaults.";
            ReachOtherNode "reach.other-node" Unknown, "The source also runs on another machine, whose network the agent cannot test.", "Make a call and repeat the trace, or [run it on that node](../diagnosis/calls.md#trace-a-caller-that-runs-on-other-nodes).";
            ReachSkipped "reach.skipped" Unknown, "Some endpoints were not dialed.", "Make a call, or run `consul troubleshoot call` on a caller's machine.";
            CertificateUntrusted "certificate.untrusted" Broken, "The endpoint's certificate is rejected, as when another sidecar has the registered port.", "Correct the sidecar's address or port.";
            CertificateNotTls "certificate.not-tls" Broken, "Another program has the registered port.", "Another program may have the port. Stop it, or register another port.";
            CertificateRejected "certificate.rejected" Broken, "The destination rejects the caller's TLS handshake.", "Check that it has this cluster's CA roots, and compare the TLS settings of both `mesh` entries.";
            CertificateNoRoots "certificate.no-roots" Broken, "The peer's CA roots have not arrived.", remedies::REPAIR_PEERING;
            CertificateTrustDomain "certificate.trust-domain" Broken, "The peer's trust domain is also that of another cluster.", "Run `consul peering doctor`.";
            CertificateNoCa "certificate.no-ca" Broken, "The mesh CA is not initialized.", "Set `connect.enabled` on the servers.";
            CertificateUnchecked "certificate.unchecked" Unknown, "The endpoint's certificate was not checked.", remedies::FIX_CAUSE;
        }
    } };
}
