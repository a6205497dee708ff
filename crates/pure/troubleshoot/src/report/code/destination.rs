//! The findings about a destination and about the calls that proxies have observed.

macro_rules! destination {
    ([$next:ident $($later:ident)*] $($earlier:tt)*) => { $next! { [$($later)*] $($earlier)*
        "Destination" {
            DestinationMissing "destination.missing" Broken, "The destination is not registered.", remedies::REGISTER;
            DestinationUnregistered "destination.unregistered" Broken | Warning | Unknown, "No instance is registered.", remedies::REGISTER;
            DestinationOtherName "destination.other-name" Unknown, "The destination is not registered, and the upstream has another name.", "Run the printed trace.";
            DestinationEmptySubset "destination.empty-subset" Broken, "A resolver, splitter or router leads to a subset without an instance.", remedies::FIX_TARGET;
            DestinationChain "destination.chain" Broken, "The discovery chain leads to no service in the mesh gateway's partition.", "Correct the resolver, splitter or router, or export the service from where it runs.";
            DestinationClosed "destination.closed" Broken | Unknown, "The destination closes the connection after the handshake.", "Check the intentions, and that the application listens on `local_service_port`.";
            DestinationCannotWrite "destination.cannot-write" Broken, "The peer's disk is full, so its failed instances still appear healthy.", "[Free space](../operations/recovery.md#full-disk) in the peer.";
            DestinationUnchecked "destination.unchecked" Unknown | Warning | Broken, "The state of the destination is unknown, or has a fault that this release does not know.", "Trace the call in the destination's cluster.";
            DestinationUnreadable "destination.unreadable" Unknown, "ACLs hide the state of the destination.", remedies::GRANT;
            SidecarMissing "sidecar.missing" Broken, "The destination's sidecar is not registered.", remedies::ADD_SIDECAR;
            SidecarDown "sidecar.down" Broken | Warning, "The destination's sidecar has stopped.", "Start it.";
            GatewayDown "gateway.down" Broken | Warning, "The destination's gateway has stopped.", remedies::START_GATEWAY;
            SidecarConfig "sidecar.config" Broken | Warning | Unknown, "The sidecar has no working configuration, or serves only a part of it.", remedies::FIX_PROXY;
            GatewayConfig "gateway.config" Broken | Warning | Unknown, "The gateway has no working configuration, or serves only a part of it.", remedies::FIX_PROXY;
            SidecarToken "sidecar.token" Broken | Warning, "The sidecar does not listen, because its token is unknown or belongs to another service.", remedies::NEW_TOKEN;
            GatewayToken "gateway.token" Broken | Warning, "The gateway does not listen, because its token is unknown, belongs to another service or has no `mesh` rule.", remedies::NEW_TOKEN;
            SidecarLeafExpired "sidecar.leaf-expired" Broken | Warning, "The certificate of a proxy at the destination was not renewed.", "Run `consul doctor` there.";
            SidecarUnreported "sidecar.unreported" Unknown | Warning | Broken, "A [sidecar without an agent](diagnosis.md#proxies-without-an-agent) gets calls, but no server reports its stream.", remedies::DATAPLANE_LOG;
            GatewayUnreported "gateway.unreported" Unknown | Warning | Broken, "A gateway without an agent gets calls, but no server reports its stream.", remedies::DATAPLANE_LOG;
            SidecarUnresponsive "sidecar.unresponsive" Broken | Warning, "A sidecar accepts connections, but does not respond.", remedies::RESTART_PROXY;
            GatewayUnresponsive "gateway.unresponsive" Broken | Warning, "A gateway accepts connections, but does not respond.", remedies::RESTART_PROXY;
            SidecarDisconnected "sidecar.disconnected" Unknown | Warning | Broken, "A sidecar gets calls, but is disconnected from its agent or the servers.", remedies::RESTART_PROXY;
            GatewayDisconnected "gateway.disconnected" Unknown | Warning | Broken, "A gateway gets calls, but is disconnected from its agent or the servers.", remedies::RESTART_PROXY;
            SidecarBindAddress "sidecar.bind-address" Unknown | Warning | Broken, "A sidecar listens on loopback, but is registered with another address.", remedies::REMOVE_BIND_ADDRESS;
            GatewayBindAddress "gateway.bind-address" Unknown | Warning | Broken, "A gateway listens on loopback, but is registered with another address.", remedies::REMOVE_BIND_ADDRESS;
            SidecarLoopback "sidecar.loopback" Broken | Warning, "A sidecar is exported with a loopback address.", remedies::ROUTABLE_ADDRESS;
            GatewayLoopback "gateway.loopback" Broken | Warning, "A gateway is exported with a loopback address.", remedies::ROUTABLE_ADDRESS;
            SidecarMaintenance "sidecar.maintenance" Broken | Warning, "A sidecar is in maintenance.", remedies::END_MAINTENANCE;
            GatewayMaintenance "gateway.maintenance" Broken | Warning, "A gateway is in maintenance.", remedies::END_MAINTENANCE;
            GatewayCannotReach "gateway.cannot-reach" Broken, "A mesh gateway cannot connect to a proxy that passes its checks.", "Allow connections from the gateway's node to that port, and check the proxy's registered address.";
            GatewayNoRoute "gateway.no-route" Broken, "No working route of the API gateway leads to the destination. A request without a route gets status 404.", remedies::FIX_ENTRIES;
            GatewayPartial "gateway.partial" Unknown, "A listener or a route of the API gateway fails.", remedies::FIX_ENTRIES;
            ApplicationDown "application.down" Broken | Warning, "The application fails its health check.", "Fix the cause that the check's output gives.";
            ApplicationRefused "application.refused" Broken | Warning, "Nothing listens where the destination's sidecar forwards.", remedies::START_APPLICATION;
            ApplicationPort "application.port" Broken | Warning, "The sidecar forwards to a closed port that is not the instance's.", remedies::START_APPLICATION;
            ApplicationUnchecked "application.unchecked" Unknown | Warning | Broken, "No health check covers the address to which the sidecar forwards.", "Add a health check, or trace the call on that node.";
            ApplicationMaintenance "application.maintenance" Broken | Warning, "The instance is in maintenance.", remedies::END_MAINTENANCE;
            NodeMaintenance "node.maintenance" Broken | Warning, "The instance's node is in maintenance.", remedies::END_MAINTENANCE;
            NodeDown "node.down" Broken | Warning, "A proxy gets no calls, because a check of its node fails.", "Fix the cause that the check gives.";
            InstancesUnhealthy "instances.unhealthy" Broken, "Every instance is critical or in maintenance.", remedies::FIX_CHECKS;
            InstancesHidden "instances.hidden" Unknown, "ACLs hide the instances.", remedies::GRANT;
        }
        "Authorization" {
            IntentionMissing "intention.missing" Broken, "The default policy denies the call. An intention may lack `Peer`, name another peer, or misspell the source.", "Run the printed `consul intention create`.";
            IntentionDenied "intention.denied" Broken | Warning, "An intention denies the call.", "If that is not intended, run the printed command.";
            IntentionL7 "intention.l7" Unknown | Warning, "An L7 intention decides each request.", remedies::ADD_PERMISSION;
            IntentionL7Denied "intention.l7-denied" Broken, "An L7 intention allows no request.", remedies::ADD_PERMISSION;
            IntentionJwt "intention.jwt" Unknown | Warning, "An intention requires a JWT.", remedies::SEND_JWT;
            GatewayJwt "gateway.jwt" Unknown, "The route of an API gateway requires a JWT.", remedies::SEND_JWT;
            IntentionUnchecked "intention.unchecked" Unknown, "The peer gave a verdict that this release does not know.", "Trace the call in the destination's cluster.";
            IntentionUnreadable "intention.unreadable" Unknown, "ACLs hide the intention.", remedies::GRANT;
            ExtensionInbound "extension.inbound" Unknown | Warning | Broken, "An `ext-authz`, Lua or Wasm extension decides each call at the destination.", remedies::EXTENSION_LOGS;
            ExtensionOutbound "extension.outbound" Unknown, "An `ext-authz`, Lua or Wasm extension decides each call at the caller.", remedies::EXTENSION_LOGS;
            ListenerClosed "listener.closed" Broken | Warning, "A JWT rule or a protective Envoy extension of the destination cannot be enforced.", remedies::FIX_SETTING;
        }
        "DNS" {
            DnsDisabled "dns.disabled" Broken | Warning, "`ports.dns` is `-1`.", "Set a port, and restart the agent.";
            DnsNoAnswer "dns.no-answer" Broken | Warning, "The DNS port is blocked.", "Allow traffic to the port.";
            DnsName "dns.name" Broken | Warning, "The service's name has a dot, or is too long.", "Register it under a name that is a valid DNS label.";
            DnsToken "dns.token" Broken | Warning, "DNS returns `NXDOMAIN` for a healthy service, because the agent has no [DNS token](../usage/dns.md#allow-lookups-with-acls) that may read the service and its nodes.", "Run the printed command.";
            DnsOnlyPassing "dns.only-passing" Broken | Warning, "`dns_config.only_passing` omits every instance.", remedies::FIX_CHECKS;
            DnsAlias "dns.alias" Warning, "The instance has a host name that no recursor resolves.", "Set `recursors`, or register an IP address.";
            DnsFailed "dns.failed" Broken | Warning, "The agent cannot read the catalog.", remedies::RUN_DOCTOR;
            DnsEmpty "dns.empty" Broken | Warning, "The agent finds no usable address.", "Correct the addresses of the instances.";
            DnsFailing "dns.failing" Broken, "In `consul doctor`, an agent has answered repeated lookups of a service without an address. The finding gives the cause.", remedies::FIX_CAUSE;
            DnsUnchecked "dns.unchecked" Unknown, "The DNS token could not be resolved.", remedies::RUN_DOCTOR;
        }
        "Observed calls" {
            Traffic "traffic" Ok | Warning | Broken | Unknown, "The state of a pair's recent calls. In a trace, they succeed.", "If they fail, run `consul troubleshoot call` for the pair.";
            TrafficIdle "traffic.idle" Ok, "No recent calls were seen.";
            TrafficUnreported "traffic.unreported" Warning, "The source's proxy does not report its calls.", "Unless it sets `report_traffic = false`, upgrade the agents and restart the proxy.";
            TrafficClientErrors "traffic.client-errors" Warning | Unknown, "Most requests get a 4xx status.", "Check their paths and credentials, and any route that rewrites them.";
            RequestFailed "request.failed" Broken, "The request of `-path` failed, and no proxy has reported a failure.", remedies::APPLICATION_LOG;
            RequestRefused "request.refused" Unknown, "The request of `-path` got a 4xx status.", "Check its path and credentials, and any route that rewrites it.";
        }
        "Failures at the source's proxy" {
            TrafficRequestTimeout "traffic.request-timeout" Broken | Warning | Unknown, "Requests reach their timeout.", "Raise `RequestTimeout`, or see why the application is slow.";
            TrafficIdleTimeout "traffic.idle-timeout" Broken | Warning | Unknown, "Calls reach their idle timeout.", "Raise `IdleTimeout`, or send data more often.";
            TrafficConnect "traffic.connect" Broken | Warning | Unknown, "The proxy cannot connect to an endpoint.", "Allow TCP to the endpoint, or raise `ConnectTimeout` or `connect_timeout_ms`.";
            TrafficLimit "traffic.limit" Broken | Warning | Unknown, "Calls exceed a limit.", "Raise the upstream's `Limits`, or make fewer calls at once.";
            TrafficNoEndpoint "traffic.no-endpoint" Broken | Warning | Unknown, "The proxy has no endpoint, or has ejected them all.", "Check `PassiveHealthCheck`, and run `consul troubleshoot upstreams`.";
            TrafficTls "traffic.tls" Broken | Warning | Unknown, "TLS handshakes fail.", "Check the TLS versions and cipher suites of the `mesh` entry, and the clocks.";
            TrafficProtocol "traffic.protocol" Broken | Warning | Unknown, "The proxy and an application speak different protocols.", "Correct `Protocol` of the destination and of the upstream.";
            TrafficNoRoute "traffic.no-route" Broken | Warning | Unknown, "Requests match no route.", "Compare the requests with the gateway's `Hosts` or `Hostnames`.";
            TrafficExtension "traffic.extension" Broken | Warning | Unknown, "An Envoy extension rejects the calls.", "Correct or remove it in `EnvoyExtensions`.";
            TrafficRejected "traffic.rejected" Broken | Warning | Unknown, "A gateway's JWT requirement rejects the calls.", remedies::SEND_JWT;
            TrafficCanceled "traffic.canceled" Broken | Warning | Unknown, "Callers give up before the response. The finding quotes the proxy's last error.", "See why the destination is slow, or raise the caller's own timeout.";
            TrafficApplication "traffic.application" Broken | Warning | Unknown, "The application responds with errors. The mesh delivers the calls.", remedies::APPLICATION_LOG;
            TrafficFailing "traffic.failing" Broken | Warning | Unknown, "Calls fail for another reason. The finding quotes the proxy's last error.", remedies::PROXY_LOG;
        }
        "Failures at the destination's proxy" {
            InboundTimeout "inbound.timeout" Broken | Warning | Unknown, "Calls reach a timeout (`request-timeout`, `idle-timeout`).", "Check `LocalRequestTimeoutMs`, `local_idle_timeout_ms`, and the timeouts of routers and resolvers.";
            InboundSlow "inbound.slow" Broken | Warning | Unknown, "Callers give up (`canceled`).", "Check the application's response time, and the caller's own timeout.";
            InboundProtocol "inbound.protocol" Broken | Warning | Unknown, "The next hop does not speak the proxy's protocol (`protocol`).", remedies::FIX_PROTOCOL;
            InboundInvalidRequest "inbound.invalid-request" Broken | Warning | Unknown, "The proxy rejects the requests as invalid (`invalid-request`).", remedies::FIX_PROTOCOL;
            InboundConnect "inbound.connect" Broken | Warning | Unknown, "The proxy cannot connect to the next hop (`connect-failed`, `connect-timeout`).", "Check `local_service_address`, `local_service_port` and firewalls.";
            InboundReset "inbound.reset" Broken | Warning | Unknown, "The next hop resets the calls (`reset`).", "Check the application's log, and `Protocol`.";
            InboundTls "inbound.tls" Broken | Warning | Unknown, "The handshake with the next hop fails (`tls`).", "Check a terminating gateway's `CAFile` and `SNI`.";
            InboundCallerTls "inbound.caller-tls" Broken | Warning | Unknown, "Callers fail their handshake (`caller-tls`).", "Check the `mesh` entry's TLS settings, clocks and CA roots.";
            InboundLimit "inbound.limit" Broken | Warning | Unknown, "The proxy is at a limit (`connection-limit`, `upstream-limit`).", "Check `MaxInboundConnections`, and an upstream's `Limits`.";
            InboundRateLimit "inbound.rate-limit" Broken | Warning | Unknown, "Requests exceed a rate limit (`rate-limited`).", "Check the Envoy extension or custom listener that limits the rate.";
            InboundDenied "inbound.denied" Broken | Warning | Unknown, "The proxy denies the calls (`denied`).", "Check the intentions.";
            InboundJwt "inbound.jwt" Broken | Warning | Unknown, "The proxy rejects the JWT (`jwt-rejected`).", "Check the request's JWT, and the provider's key set.";
            InboundExtension "inbound.extension" Broken | Warning | Unknown, "An Envoy extension rejects the calls (`extension`).", "Check `EnvoyExtensions`, and their servers and modules.";
            InboundNoRoute "inbound.no-route" Broken | Warning | Unknown, "The proxy has no route for the calls (`no-route`).", remedies::CHECK_ROUTES;
            InboundNoEndpoint "inbound.no-endpoint" Broken | Warning | Unknown, "The proxy has no healthy endpoint (`no-healthy-endpoint`).", remedies::CHECK_ROUTES;
            InboundApplication "inbound.application" Broken | Warning | Unknown, "The application responds with errors (`application`). The mesh delivered the call.", remedies::APPLICATION_LOG;
            InboundFailed "inbound.failed" Broken | Warning | Unknown, "A later hop sent an error status, and its report is not available (`error-response`); the trace asks a peer for it. Or the reason is not known (`other`).", remedies::PROXY_LOG;
        }
        "Incomplete traces" {
            RequestNotSent "request.not-sent" Unknown, "The upstream's listener is not a TCP port in the agent's network namespace, so the request of `-path` was not sent.", remedies::MAKE_CALL;
            TraceFailed "trace.failed" Unknown, "A query failed, so the remaining hops were not checked.", remedies::FIX_CAUSE;
            TraceTimeout "trace.timeout" Unknown, "The trace took too long, so the remaining hops were not checked.", remedies::FOLLOW_DETAILS;
            TraceStale "trace.stale" Warning, "The cluster has no leader, so the trace may use outdated data.", remedies::RUN_DOCTOR;
        }
        "One upstream" {
            ListenerMissing "listener.missing" Broken, "The proxy has no listener for the upstream.", "Add the upstream to the sidecar, or for a transparent proxy an intention. `consul troubleshoot upstreams` lists the identifiers that exist.";
            RouteMissing "route.missing" Broken, "The proxy has no route for the upstream.", remedies::TRACE_TARGET;
            ClusterMissing "cluster.missing" Broken, "The proxy has no cluster for the upstream.", remedies::TRACE_TARGET;
            EndpointsNone "endpoints.none" Broken, "The proxy has no healthy endpoint for the upstream.", remedies::TRACE_TARGET;
            CertificateMissing "certificate.missing" Broken, "The proxy has no certificate.", remedies::RENEW_LEAF;
            CertificateExpired "certificate.expired" Broken, "A certificate of the proxy has expired.", remedies::RENEW_LEAF;
            RejectionsCounted "rejections.counted" Warning, "Envoy has rejected a configuration.", "`consul troubleshoot proxies` and the agent's log give the reason.";
        }
    } };
}
