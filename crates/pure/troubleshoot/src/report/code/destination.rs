//! The findings about a destination and about the calls that proxies have observed.

macro_rules! destination {
    ([$next:ident $($later:ident)*] $($earlier:tt)*) => { $next! { [$($later)*] $($earlier)*
        "Destination" {
            DestinationMissing "destination.missing" Broken, "The destination is not registered.", remedies::REGISTER;
            DestinationUnregistered "destination.unregistered" Broken | Warning | Unknown, "No instance is registered.", remedies::REGISTER;
            DestinationOtherName "destination.other-name" Unknown, "The destination is not registered, and the upstream has another name.", "Run the printed trace.";
            DestinationEmptySubset "destination.empty-subset" Broken, "A resolver, splitter or router leads to a subset without an instance.", "Correct the subset's filter in the service-resolver, or the tags and metadata of the instances and their sidecars.";
            DestinationChain "destination.chain" Broken, "The discovery chain leads to no service in the mesh gateway's partition.", "Correct the resolver, splitter or router, or export the service from where it runs.";
            DestinationClosed "destination.closed" Broken | Unknown, "The destination closes the connection after the handshake.", "In its cluster, run `consul intention check SOURCE DESTINATION`, with `peer:PEER/SOURCE` for a peer's service. Check that the application listens on the sidecar's `local_service_port`.";
            DestinationCannotWrite "destination.cannot-write" Broken, "The peer's disk is full, so its failed instances still appear healthy.", "Their catalog is frozen, so failed instances still appear healthy. Free disk space or fix the disk; `consul doctor` names the server.";
            DestinationUnchecked "destination.unchecked" Unknown | Warning | Broken, "The state of the destination is unknown, or has a fault that this release does not know.", "Trace the call in the destination's cluster.";
            DestinationUnreadable "destination.unreadable" Unknown, "ACLs hide the state of the destination.", remedies::GRANT;
            SidecarMissing "sidecar.missing" Broken, "The destination's sidecar is not registered.", "Add `connect { sidecar_service {} }` to its registration and start the proxy, or link it to a terminating gateway.";
            SidecarDown "sidecar.down" Broken | Warning, "The destination's sidecar has stopped.", "Start it.";
            GatewayDown "gateway.down" Broken | Warning, "The destination's gateway has stopped.", "Start a gateway, or replace its token.";
            SidecarConfig "sidecar.config" Broken | Warning | Unknown, "The sidecar has no working configuration, or serves only a part of it.", remedies::FIX_PROXY;
            GatewayConfig "gateway.config" Broken | Warning | Unknown, "The gateway has no working configuration, or serves only a part of it.", remedies::FIX_PROXY;
            SidecarToken "sidecar.token" Broken | Warning, "The sidecar does not listen, because its token is unknown or belongs to another service.", remedies::NEW_TOKEN;
            GatewayToken "gateway.token" Broken | Warning, "The gateway does not listen, because its token is unknown, belongs to another service or has no `mesh` rule.", remedies::NEW_TOKEN;
            SidecarLeafExpired "sidecar.leaf-expired" Broken | Warning, "The certificate of a proxy at the destination was not renewed.", "Run `consul doctor` there, to see whether the CA can sign.";
            SidecarUnreported "sidecar.unreported" Unknown | Warning | Broken, "A [sidecar without an agent](diagnosis.md#proxies-without-an-agent) gets calls, but no server reports its stream.", remedies::DATAPLANE_LOG;
            GatewayUnreported "gateway.unreported" Unknown | Warning | Broken, "A gateway without an agent gets calls, but no server reports its stream.", remedies::DATAPLANE_LOG;
            SidecarUnresponsive "sidecar.unresponsive" Broken | Warning, "A sidecar accepts connections, but does not respond.", remedies::RESTART_FROZEN;
            GatewayUnresponsive "gateway.unresponsive" Broken | Warning, "A gateway accepts connections, but does not respond.", remedies::RESTART_FROZEN;
            SidecarDisconnected "sidecar.disconnected" Unknown | Warning | Broken, "A sidecar gets calls, but is disconnected from its agent or the servers.", remedies::RESTART_DISCONNECTED;
            GatewayDisconnected "gateway.disconnected" Unknown | Warning | Broken, "A gateway gets calls, but is disconnected from its agent or the servers.", remedies::RESTART_DISCONNECTED;
            SidecarBindAddress "sidecar.bind-address" Unknown | Warning | Broken, "A sidecar listens on loopback, but is registered with another address.", remedies::REMOVE_BIND_ADDRESS;
            GatewayBindAddress "gateway.bind-address" Unknown | Warning | Broken, "A gateway listens on loopback, but is registered with another address.", remedies::REMOVE_BIND_ADDRESS;
            SidecarLoopback "sidecar.loopback" Broken | Warning, "A sidecar is exported with a loopback address.", remedies::ROUTABLE_ADDRESS;
            GatewayLoopback "gateway.loopback" Broken | Warning, "A gateway is exported with a loopback address.", remedies::ROUTABLE_ADDRESS;
            SidecarMaintenance "sidecar.maintenance" Broken | Warning, "A sidecar is in maintenance.", remedies::END_MAINTENANCE;
            GatewayMaintenance "gateway.maintenance" Broken | Warning, "A gateway is in maintenance.", remedies::END_MAINTENANCE;
            GatewayCannotReach "gateway.cannot-reach" Broken, "A mesh gateway cannot connect to a proxy that passes its checks.", "The proxy passes its checks, so it still gets calls. Allow connections from the gateway's node to its port, and check that it listens at its registered address.";
            GatewayNoRoute "gateway.no-route" Broken, "No working route of the API gateway leads to the destination. A request without a route gets status 404.", remedies::FIX_ENTRIES;
            ApplicationDown "application.down" Broken | Warning, "The application fails its health check.", "Start the application, or fix the cause of the failing check.";
            ApplicationRefused "application.refused" Broken | Warning, "Nothing listens where the destination's sidecar forwards.", "Start the application, or correct the sidecar's `local_service_address`.";
            ApplicationPort "application.port" Broken | Warning, "The sidecar forwards to a closed port that is not the instance's.", "Correct `local_service_port`, and register the service again.";
            ApplicationTls "application.tls" Broken | Warning, "The application expects TLS, but its sidecar sends plaintext HTTP.", "Turn TLS off in the application, because the mesh encrypts the calls. Otherwise set its `Protocol` to `tcp`, and let the callers use TLS.";
            ApplicationUnchecked "application.unchecked" Unknown | Warning | Broken, "No health check covers the address to which the sidecar forwards.", "Add a health check of `local_service_address` and `local_service_port`, or trace the call on that node, which dials them.";
            ApplicationMaintenance "application.maintenance" Broken | Warning, "The instance is in maintenance.", remedies::END_MAINTENANCE;
            NodeMaintenance "node.maintenance" Broken | Warning, "The instance's node is in maintenance.", remedies::END_MAINTENANCE;
            NodeDown "node.down" Broken | Warning, "A proxy gets no calls, because a check of its node fails.", "Start the node's agent if it has stopped, or fix the cause of the failing check.";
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
            ListenerClosed "listener.closed" Broken | Warning, "A JWT rule or a protective Envoy extension of the destination cannot be enforced.", "A protective setting, such as an Envoy extension, cannot be enforced. Remove it, or correct it.";
        }
        "DNS" {
            DnsDisabled "dns.disabled" Broken | Warning, "`ports.dns` is `-1`.", "Set ports.dns to a port, such as 8600, and restart the agent.";
            DnsNoAnswer "dns.no-answer" Broken | Warning, "The DNS port is blocked.", "Allow traffic to the port.";
            DnsName "dns.name" Broken | Warning, "The service's name has a dot, or is too long.", "Register it under a name that is a valid DNS label.";
            DnsToken "dns.token" Broken | Warning, "DNS returns `NXDOMAIN` for a healthy service, because the agent has no [DNS token](../usage/dns.md#allow-lookups-with-acls) that may read the service and its nodes.", "Run the printed command.";
            DnsOnlyPassing "dns.only-passing" Broken | Warning, "`dns_config.only_passing` omits every instance.", "dns_config.only_passing omits instances with a warning. Fix the check, or unset it.";
            DnsAlias "dns.alias" Warning, "The instance has a host name that no recursor resolves.", "The instance has a host name, which the agent did not resolve. Set recursors, or register an IP address, unless the source's resolver follows the CNAME itself.";
            DnsFailed "dns.failed" Broken | Warning, "The agent cannot read the catalog.", "The agent cannot read the catalog as dns_config.allow_stale and max_stale require. Run `consul doctor`.";
            DnsEmpty "dns.empty" Broken | Warning, "The agent finds no usable address.", "Register an instance with a valid address, on a node that the DNS token may read.";
            DnsFailing "dns.failing" Broken, "In `consul doctor`, an agent has answered repeated lookups of a service without an address. The finding gives the cause.", remedies::FIX_CAUSE;
            DnsUnchecked "dns.unchecked" Unknown, "The DNS token could not be resolved.", remedies::RUN_DOCTOR;
        }
        "Observed calls" {
            Traffic "traffic" Ok | Warning | Broken | Unknown, "The state of a pair's recent calls. In a trace, they succeed.", "If they fail, run `consul troubleshoot call` for the pair.";
            TrafficIdle "traffic.idle" Ok, "No recent calls were seen.";
            TrafficUnreported "traffic.unreported" Warning, "The source's proxy does not report its calls.", "Calls may fail unnoticed. Unless it sets `report_traffic = false`, upgrade the agents and restart the proxy. Test a request with `-path`.";
            TrafficClientErrors "traffic.client-errors" Warning | Broken | Unknown, "Most requests get a 4xx status, or all do after earlier successes.", "The mesh delivers them, and the application's log has the status. For 429, raise its rate limit or call less often. Otherwise correct any route that rewrites them, check their paths and credentials, and check that `local_service_port` is the port of the right application.";
            TrafficStale "traffic.stale" Unknown, "A proxy that made the calls has stopped, or its agent has failed or lost the servers.", "Run `consul doctor` on that node, and check that the proxy runs.";
            TrafficFailedDials "traffic.failed-dials" Warning, "A proxy cannot reach some addresses, so calls are delayed until a retry succeeds.", "Allow TCP from the proxy to these addresses, and check that a proxy listens there. Otherwise take those instances out with `consul maint`.";
            TrafficSlow "traffic.slow" Warning, "Responses take much longer than before.", "See the load and the log of the destination's application, and the calls that it makes itself.";
            TrafficFileLimit "traffic.file-limit" Broken | Warning | Unknown, "A proxy has run out of file descriptors (`file-limit`).", "Raise its limit (`LimitNOFILE` or `ulimit -n`), and restart it.";
            TrafficKeySet "traffic.key-set" Broken | Warning | Unknown, "A proxy cannot fetch the key set of a JWT provider (`key-set`).", "Correct `JSONWebKeySet` in the jwt-provider, or make its server reachable from the proxy.";
            TrafficAuthorizationServer "traffic.authorization-server" Broken | Warning | Unknown, "The server of an `ext-authz` extension is unreachable or fails (`authorization-server`).", "Start or repair that server, or correct its `Target` in `EnvoyExtensions`.";
            TrafficWasm "traffic.wasm" Broken | Warning | Unknown, "A Wasm plugin did not download, load or keep running (`wasm`).", "Fix the module or its server, and then restart Envoy, which does not download it again.";
            RequestFailed "request.failed" Broken, "The request of `-path` failed, and no proxy has reported a failure.", "No proxy has reported a failure. See the application's log.";
            RequestRefused "request.refused" Unknown, "The request of `-path` got a 4xx status.", "Correct any route that rewrites it. Otherwise check that the application serves this path to a GET without credentials.";
        }
        "Failures at the source's proxy" {
            TrafficRequestTimeout "traffic.request-timeout" Broken | Warning | Unknown, "Requests reach their timeout.", "Raise `RequestTimeout` in the service-resolver or service-router (default 15s), or see why the application is slow.";
            TrafficIdleTimeout "traffic.idle-timeout" Broken | Warning | Unknown, "Calls reach their idle timeout.", "Raise `IdleTimeout` in the service-router, or send data more often.";
            TrafficConnect "traffic.connect" Broken | Warning | Unknown, "The proxy cannot connect to an endpoint.", "Allow TCP from the proxy's user and network namespace to the endpoint. If a connect timeout is set, raise it.";
            TrafficLimit "traffic.limit" Broken | Warning | Unknown, "Calls exceed a limit.", "Make fewer calls at once, or raise the limit: `config.limits` of the upstream in the sidecar's registration if it is set, because it takes precedence; otherwise `Limits` in `UpstreamConfig` of the source's service-defaults, or the limit in an ingress gateway's entry.";
            TrafficNoEndpoint "traffic.no-endpoint" Broken | Warning | Unknown, "The proxy has no endpoint, or has ejected them all.", "Correct the filter of an empty subset, or fix the errors for which `PassiveHealthCheck` ejects instances. `consul troubleshoot upstreams` shows the proxy's view.";
            TrafficTls "traffic.tls" Broken | Warning | Unknown, "TLS handshakes fail.", "Give both sides a common TLS version and cipher suite (in the `mesh` entries, for proxies), a current certificate and its CA. Clients of a TLS listener must use TLS.";
            TrafficProtocol "traffic.protocol" Broken | Warning | Unknown, "The proxy and an application speak different protocols.", "Give the upstream and the destination the `Protocol` that both applications speak: `tcp` for TLS or any other than HTTP.";
            TrafficNoRoute "traffic.no-route" Broken | Warning | Unknown, "Requests match no route.", "Correct the gateway's `Hosts`, `Hostnames` or paths, so that a route matches what its clients send.";
            TrafficExtension "traffic.extension" Broken | Warning | Unknown, "An Envoy extension rejects the calls.", "Correct or remove it in `EnvoyExtensions` of the source's service-defaults or of proxy-defaults.";
            TrafficRejected "traffic.rejected" Broken | Warning | Unknown, "A gateway's JWT requirement rejects the calls.", remedies::SEND_JWT;
            TrafficCanceled "traffic.canceled" Broken | Warning | Unknown, "Callers give up before the response. The finding quotes the proxy's last error.", "See why the destination is slow, or raise the caller's own timeout.";
            TrafficStalled "traffic.stalled" Broken | Warning | Unknown, "Responses begin, and then stop.", "If the application ends its responses, the network drops large packets: lower the MTU, or allow ICMP between the nodes.";
            TrafficUnanswered "traffic.unanswered" Broken | Warning | Unknown, "Requests or data on open connections get no response.", "If the destination responds, the network drops packets: check the MTU, and whether a firewall blocks the path or forgets idle connections.";
            TrafficApplication "traffic.application" Broken | Warning | Unknown, "The application responds with errors. The mesh delivers the calls.", "See the application's log.";
            TrafficFailing "traffic.failing" Broken | Warning | Unknown, "Calls fail for another reason. The finding quotes the proxy's last error.", "See the log of the source's proxy, and of the proxy at the endpoint in its last error.";
        }
        "Failures at the destination's proxy" {
            InboundTimeout "inbound.timeout" Broken | Warning | Unknown, "Calls reach a timeout (`request-timeout`, `idle-timeout`).", "Raise the timeout above the application's response time, or see why it is slow. A gateway's timeouts are in the service-router and service-resolver.";
            InboundSlow "inbound.slow" Broken | Warning | Unknown, "Callers give up (`canceled`).", "The application is slow or frozen. See its log, or raise the caller's timeout.";
            InboundStalled "inbound.stalled" Broken | Warning | Unknown, "The next hop does not answer, or does not end its responses (`unanswered`, `stalled`).", "The application is frozen, or waits for something else. See its log and the calls that it makes itself, or restart it.";
            InboundProtocol "inbound.protocol" Broken | Warning | Unknown, "The next hop does not speak the proxy's protocol (`protocol`).", "Set the `Protocol` that the application speaks: `http2`, `grpc`, or `tcp` for TLS and any other. If it is right, check that the application's responses are well-formed, and that no other program has its port.";
            InboundInvalidRequest "inbound.invalid-request" Broken | Warning | Unknown, "The proxy rejects the requests as invalid (`invalid-request`).", "Set the `Protocol` that the caller speaks on both sides. Otherwise check the size of its headers, and `RequestNormalization` in the `mesh` entry.";
            InboundConnect "inbound.connect" Broken | Warning | Unknown, "The proxy cannot connect to the next hop (`connect-failed`, `connect-timeout`).", "Start the application. If it runs, check `local_service_address`, `local_service_port`, the firewall and the connect timeout.";
            InboundReset "inbound.reset" Broken | Warning | Unknown, "The next hop resets the calls (`reset`).", "See the application's log: it may crash, truncate its response, expect TLS or speak another protocol. Check that no other program has its port.";
            InboundTls "inbound.tls" Broken | Warning | Unknown, "The handshake with the next hop fails (`tls`).", "If the service speaks plaintext, remove CAFile from the terminating-gateway entry. Otherwise check that the file on the gateway's machine has the service's CA, and check `SNI` and `CertFile`.";
            InboundCallerTls "inbound.caller-tls" Broken | Warning | Unknown, "Callers fail their handshake (`caller-tls`).", "Check the `mesh` entry's TLS settings, clocks and CA roots.";
            InboundLimit "inbound.limit" Broken | Warning | Unknown, "The proxy is at a limit (`connection-limit`, `upstream-limit`).", "Raise or remove the limit, add instances, or close the callers' idle connections.";
            InboundRateLimit "inbound.rate-limit" Broken | Warning | Unknown, "Requests exceed a rate limit (`rate-limited`).", "Raise the limit of the Envoy extension or custom listener, add instances, or call less often.";
            InboundDenied "inbound.denied" Broken | Warning | Unknown, "The proxy denies the calls (`denied`).", "Allow the calls in the service-intentions entry. `consul intention explain` tests one request.";
            InboundJwt "inbound.jwt" Broken | Warning | Unknown, "The proxy rejects the JWT (`jwt-rejected`).", "Send a current JWT with the jwt-provider's issuer and audience. If it is valid, compare it with the claims and permissions of the service-intentions entry.";
            InboundExtension "inbound.extension" Broken | Warning | Unknown, "An Envoy extension rejects the calls (`extension`).", "Check why the extension's server, script or module rejects the calls, or remove it from `EnvoyExtensions`.";
            InboundNoRoute "inbound.no-route" Broken | Warning | Unknown, "The proxy has no route for the calls (`no-route`).", "Check the service's service-router, its export or link to the gateway, and `consul troubleshoot proxies`.";
            InboundNoEndpoint "inbound.no-endpoint" Broken | Warning | Unknown, "The proxy has no healthy endpoint (`no-healthy-endpoint`).", "Check the instances' health, the service-resolver's subsets, that a registered host name resolves, and that the proxy's token has `service:read` and `node:read` for them.";
            InboundApplication "inbound.application" Broken | Warning | Unknown, "The application responds with errors (`application`). The mesh delivered the call.", "The mesh is not at fault. See the application's log.";
            InboundFailed "inbound.failed" Broken | Warning | Unknown, "A later hop sent an error status, and its report is not available (`error-response`); the trace asks a peer for it. Or the reason is not known (`other`).", "See the proxy's log. `AccessLogs` in proxy-defaults makes Envoy log each call.";
        }
        "Incomplete traces" {
            RequestNotSent "request.not-sent" Unknown, "The upstream's listener is not a TCP port in the agent's network namespace, so the request of `-path` was not sent.", remedies::MAKE_CALL;
            TraceFailed "trace.failed" Unknown, "A query failed, so the remaining hops were not checked.", remedies::FIX_CAUSE;
            TraceTimeout "trace.timeout" Unknown, "The trace took too long, so the remaining hops were not checked.", remedies::FOLLOW_DETAILS;
            TraceStale "trace.stale" Warning, "The cluster has no leader, so the trace may use outdated data.", remedies::RUN_DOCTOR;
        }
        "No longer reported" {
            UpstreamProtocol "upstream.protocol" Unknown, "The upstream's protocol is not the destination's.", "If requests get status 503, remove `protocol` from the upstream's `config`.";
            UpstreamShortTimeout "upstream.short-timeout" Warning, "A request timeout is under 100 ms.", "Raise `RequestTimeout` in the resolver or router.";
            UpstreamLowLimit "upstream.low-limit" Warning, "A limit of the upstream is under 10.", "Raise the upstream's `Limits`.";
            GatewayPartial "gateway.partial" Unknown, "A listener or a route of the API gateway fails.", remedies::FIX_ENTRIES;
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
