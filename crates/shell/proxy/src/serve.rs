//! The path of an accepted connection: filter chain, TLS, authorization and forwarding.

mod failure;
mod intentions;

use std::{
    future::{Future, pending},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use connector::gateway_report::ReportRequest;
use mesh::{
    Decision,
    plan::{ChainMatch, Forwarding, HOST_WAS_REMOVED},
};
use model::mesh::traffic::Reason;
use rustls::{pki_types::CertificateDer, server::Acceptor};
use tokio::{
    io::AsyncWriteExt,
    sync::watch,
    time::{Instant, timeout},
};
use tokio_rustls::LazyConfigAcceptor;

use self::{
    failure::{SetupFailure, reject_port, unmatched_failure},
    intentions::{authorize_by_plan, tcp_destination, wait_for_revocation},
};
use crate::{
    authorizer::Authority,
    chain::{Chain, ChainHandle, ChainKey, ChainTable},
    client_hello::{ClientHello, PROBE_RESPONSE, selected_port},
    clients::{Client, ClientLimiter, HandshakePermit},
    connection::{CloseReason, ConnectionContext, poll_when_woken},
    dialer::{DialError, Dialer, Selection, Upstream},
    flows::{FlowSpec, failure},
    http::{self, HttpContext, Pool, Undetected},
    log_throttle::ThrottledLog,
    peer_servers,
    read_ahead::ReadAhead,
    relay::RelayError,
    reverse::{OnStream, Peering},
    socket::{ResetOnDrop, Socket},
    stats::ListenerStats,
    stream::Stream,
    tcp_call::TcpCall,
};

/// The state that the connections of all listeners share.
#[derive(Debug)]
pub(crate) struct Server {
    authority: Box<dyn Authority>,
    pub(crate) connections: ConnectionContext,
    pub(crate) dialer: Arc<Dialer>,
    pool: Arc<Pool>,
    clients: Arc<ClientLimiter>,
    early_closes: ThrottledLog,
    unrouted_peerings: ThrottledLog,
}

/// A connection that has just been accepted.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) socket: Socket,
    /// `None` on a Unix socket.
    pub(crate) from: Option<SocketAddr>,
    pub(crate) table: watch::Receiver<Arc<ChainTable>>,
    pub(crate) stats: Arc<ListenerStats>,
    /// Set for a stream of a forward tunnel, which reaches only the exports to this site.
    pub(crate) site: Option<Arc<Peering>>,
}

/// A connection whose filter chain is known, and whose handshake is complete.
struct Downstream {
    stream: Stream,
    chain: ChainHandle,
    certificates: Vec<CertificateDer<'static>>,
    uri: Option<String>,
    local_uri: Option<String>,
    /// The name in the TLS handshake that the proxy has terminated, or else empty.
    server_name: String,
    report: Option<ReportRequest>,
}

impl Server {
    pub(crate) fn new(authority: Box<dyn Authority>, connections: ConnectionContext) -> Arc<Self> {
        Arc::new(Self {
            authority,
            dialer: Arc::new(Dialer::new(connections.clone())),
            pool: Pool::new(connections.clone()),
            clients: ClientLimiter::new(&connections.limits),
            connections,
            early_closes: ThrottledLog::default(),
            unrouted_peerings: ThrottledLog::default(),
        })
    }

    /// Spawns a task for an accepted connection, unless the client is over its limit.
    pub(crate) fn accept(self: &Arc<Self>, incoming: Incoming) {
        incoming.stats.accepted.increment();
        let key = ChainKey { source: incoming.from.map(|from| from.ip()), ..ChainKey::default() };
        // The application's own connections have no handshake, and no limit per address.
        let has_handshake = {
            let table = incoming.table.borrow();
            table.needs_client_hello() || table.find(&key).is_some_and(|chain| chain.tls.is_some())
        };
        let permit = match incoming.from.filter(|_| has_handshake) {
            None => None,
            Some(from) => {
                let client = match &incoming.socket {
                    Socket::Tunnel(stream) => Client::Peering(stream.peering()),
                    _ => from.ip().into(),
                };
                let Some(permit) = self.clients.begin_handshake(client) else {
                    incoming.stats.failed_handshakes.increment();
                    self.connections.failures.warn(format_args!("{from} has too many connections"));
                    let flow = incoming.table.borrow().unmatched_flow.clone();
                    self.count_failure(flow, Reason::Other, "one address has too many connections");
                    return;
                };
                Some(permit)
            }
        };
        let server = Arc::clone(self);
        self.connections.spawn_accepted(async move { server.serve(incoming, key, permit).await });
    }

    /// Returns a function that accepts the streams of a tunnel like the connections of a listener.
    pub(crate) fn stream_acceptor(
        self: &Arc<Self>,
        table: watch::Receiver<Arc<ChainTable>>,
        stats: Arc<ListenerStats>,
        site: Option<Arc<Peering>>,
    ) -> OnStream {
        let server = Arc::clone(self);
        Arc::new(move |socket, from| {
            let table = table.clone();
            let stats = Arc::clone(&stats);
            server.accept(Incoming { socket, from: Some(from), table, stats, site: site.clone() });
        })
    }

    /// Counts a connection that cannot be accepted, because no file descriptor is free.
    pub(crate) fn count_file_limit(&self, table: &ChainTable, error: &io::Error) {
        let chain = table.find(&ChainKey::default());
        let flow = chain.and_then(|it| it.flow.clone()).or_else(|| table.unmatched_flow.clone());
        if let Some(flow) = flow.and_then(|flow| self.connections.counters.flows.get(flow)) {
            let detail = format!("cannot accept connections: {error}");
            flow.record_accept_error(failure(Reason::FileLimit, detail));
        }
    }

    fn count_failure(&self, flow: Option<FlowSpec>, reason: Reason, detail: &str) {
        self.connections.counters.flows.fail(flow, failure(reason, detail));
    }

    async fn serve(
        self: &Arc<Self>,
        incoming: Incoming,
        key: ChainKey,
        permit: Option<HandshakePermit>,
    ) {
        let from = incoming.from;
        let stats = Arc::clone(&incoming.stats);
        let limit = incoming.table.borrow().handshake_timeout;
        // The box keeps the handshake's state out of the task of an established connection.
        let setup = Box::pin(async {
            let mut flow = None;
            let setup = self.set_up(incoming, key, &mut flow);
            let result = self.limit_setup(setup, limit, permit.as_ref()).await;
            result.map_err(|failure| self.report(failure, from, &stats, flow))
        });
        let Ok(mut downstream) = setup.await else { return };
        let chain = match self.admit(&downstream).await {
            Ok(chain) => chain,
            Err(reason) => {
                stats.count_denial();
                downstream.stream.enable_reset_on_drop();
                let uri = downstream.uri.unwrap_or_default();
                self.connections.record(&downstream.stream, &downstream.chain, &uri).set_denied();
                let flow = downstream.chain.flow_of(&uri);
                match downstream.chain.current() {
                    _ if reason == HOST_WAS_REMOVED => {
                        self.count_failure(flow, Reason::HostRemoved, "")
                    }
                    Some(_) => self.count_failure(flow, Reason::Denied, ""),
                    None => self.count_failure(flow, Reason::Other, &reason),
                }
                let denials = &self.connections.denials;
                return denials.warn(format_args!("denied connection from {uri:?}: {reason}"));
            }
        };

        // Only admitted connections count towards the client's and the chain's connection limits.
        let _permit = permit.map(HandshakePermit::into_connection_permit);
        let _open = match chain.open_connection() {
            Ok(open) => open,
            Err(reason) => return self.refuse(&downstream, &chain, reason),
        };
        match &chain.config.forwarding {
            Forwarding::Tcp { cluster, idle_timeout } => {
                let hello_bytes = downstream.stream.peeked().len() as u64;
                self.forward_tcp(&mut downstream, &chain, cluster, *idle_timeout).await;
                // A dial that loses to another of the same call sends only its ClientHello.
                if hello_bytes > 0 && downstream.stream.received <= hello_bytes {
                    chain.refund_token();
                }
            }
            Forwarding::Http(_) => Box::pin(self.forward_http(downstream, &stats)).await,
            Forwarding::Closed { .. } => downstream.stream.enable_reset_on_drop(),
        }
    }

    /// Resets a connection that exceeds a limit of its chain.
    fn refuse(&self, downstream: &Downstream, chain: &Chain, reason: Reason) {
        chain.stats.overflows.increment();
        let uri = downstream.uri.as_deref().unwrap_or_default();
        let limit = chain.limit_name(reason);
        let (flags, details, cause) = match reason {
            Reason::RateLimited => ("RL", "local_rate_limited", "they arrive too fast"),
            _ => ("UO", "connection_limit", "too many are open"),
        };
        let mut record = self.connections.record(&downstream.stream, &downstream.chain, uri);
        record.set_outcome(flags, details);
        self.count_failure(chain.flow_of(uri, None), reason, &format!("{limit} is reached"));
        downstream.stream.enable_reset_on_drop();
        let failures = &self.connections.failures;
        failures.warn(format_args!("refused a connection because {cause}: raise {limit}"));
    }

    /// Runs `setup` until it times out, a newer handshake evicts it, or the proxy shuts down.
    async fn limit_setup(
        &self,
        setup: impl Future<Output = Result<Downstream, SetupFailure>>,
        limit: Duration,
        permit: Option<&HandshakePermit>,
    ) -> Result<Downstream, SetupFailure> {
        let evicted = async {
            match permit {
                Some(permit) => permit.evicted.cancelled().await,
                None => pending().await,
            }
        };
        let reason = tokio::select! {
            biased;
            result = timeout(limit, setup) => match result {
                Ok(result) => return result,
                Err(_) => format!("timed out after {limit:?}"),
            },
            () = evicted => "too many pending handshakes".to_owned(),
            () = self.connections.force_close.cancelled() => "the proxy is shutting down".into(),
        };
        Err(SetupFailure::Handshake(reason))
    }

    /// Chooses the filter chain, and completes the TLS handshake if the chain has one. Sets
    /// `flow` once the connection is known to be a call.
    async fn set_up(
        self: &Arc<Self>,
        incoming: Incoming,
        key: ChainKey,
        flow: &mut Option<FlowSpec>,
    ) -> Result<Downstream, SetupFailure> {
        let Incoming { mut socket, table, stats, from, site: caller } = incoming;
        let needs_hello = table.borrow().needs_client_hello();
        let hello = if needs_hello {
            ClientHello::read(&mut socket).await?
        } else {
            ClientHello::default()
        };
        let sites = &self.dialer.routes.sites;
        let site = hello.server_name.as_deref().and_then(|name| sites.by_server_name(name));
        if let Some((site, from)) = site.zip(from).filter(|_| caller.is_none()) {
            // The listener's own chains serve the streams, so a peer's limits count both ways in.
            let on_stream =
                self.stream_acceptor(table, Arc::clone(&stats), Some(Arc::clone(&site)));
            Box::pin(site.accept(socket, &hello.bytes, from, stats, on_stream)).await?;
            return Err(SetupFailure::NoCall);
        }
        let key = ChainKey { server_name: hello.server_name, port: hello.port, ..key };
        let is_in_reach = caller.is_none_or(|site| site.is_exported(key.server_name.as_deref()));
        let found = table.borrow().find(&key).filter(|_| is_in_reach).cloned();
        if hello.is_probe {
            if found.is_some_and(|chain| self.accepts_probe(&chain)) {
                socket.write_all(PROBE_RESPONSE).await?;
                socket.shutdown().await?;
            }
            return Err(SetupFailure::NoCall);
        }
        if let (None, Some(port)) = (&found, &key.port) {
            // The client is not yet authenticated, so its choice of a port must not create a flow.
            let default = table.borrow().find_default(&key).filter(|_| is_in_reach).cloned();
            if let Some(default) = default {
                flow.clone_from(&default.flow);
                return Err(reject_port(&mut socket, port).await);
            }
        }
        *flow = match &found {
            Some(chain) => chain.flow.clone(),
            None => table.borrow().unmatched_flow.clone().filter(|_| key.server_name.is_some()),
        };
        let chain = match found {
            Some(chain) if chain.closed.is_none() => chain,
            found => {
                socket.enable_reset_on_drop();
                let closed = found.and_then(|chain| chain.closed.clone());
                let unmatched = || unmatched_failure(&key, needs_hello);
                return Err(closed.map_or_else(unmatched, SetupFailure::Closed));
            }
        };
        let mut server_name = String::new();
        let (stream, certificates, uri) = match &chain.tls {
            None => (Stream::plain(socket, hello.bytes, &stats.traffic), Vec::new(), None),
            Some(tls) => {
                let config = tls.config().map_err(SetupFailure::Handshake)?;
                let transport = ReadAhead::new(socket, &hello.bytes);
                let mut start = LazyConfigAcceptor::new(Acceptor::default(), transport).await?;
                // A listener without ports has not read the ClientHello to choose its chain.
                let port = selected_port(&start.client_hello());
                if port != chain.config.port {
                    return Err(reject_port(&mut start.io, &port.unwrap_or_default()).await);
                }
                let stream = start.into_stream(config).await?;
                let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
                let certificates = certificates.to_vec();
                let uri = pki::leaf_uri(&certificates);
                server_name.push_str(stream.get_ref().1.server_name().unwrap_or_default());
                let issuers = || chain.trust.issuers_of(uri.as_deref().unwrap_or_default());
                let registration = self.connections.removals.register(&certificates, issuers);
                (Stream::tls(stream.into(), &stats.traffic, registration), certificates, uri)
            }
        };
        Ok(Downstream {
            stream,
            uri,
            certificates,
            server_name,
            report: hello.report.filter(|_| chain.tls.is_none()),
            local_uri: chain.tls.as_ref().and_then(|tls| tls.local_uri()).map(str::to_owned),
            chain: ChainHandle::new(table, key, chain, self.connections.suspension.clone()),
        })
    }

    /// Returns `true` if a dial of `chain` would succeed. A gateway responds to probes itself, so
    /// that they count against no limit.
    fn accepts_probe(&self, chain: &Chain) -> bool {
        match &chain.config.forwarding {
            _ if chain.closed.is_some() => false,
            Forwarding::Tcp { cluster, .. } if chain.tls.is_none() => {
                self.dialer.accepts_probe(cluster)
            }
            _ => true,
        }
    }

    fn report(
        &self,
        failure: SetupFailure,
        from: Option<SocketAddr>,
        stats: &ListenerStats,
        flow: Option<FlowSpec>,
    ) {
        let address = from;
        let from = from.map_or_else(|| "a local client".to_owned(), |from| from.to_string());
        let failures = &self.connections.failures;
        match &failure {
            SetupFailure::NoCall => {}
            SetupFailure::Disconnected => {
                tracing::debug!("{from} disconnected before completing the TLS handshake");
            }
            SetupFailure::Handshake(reason) => {
                self.count_failure(flow, Reason::CallerTls, reason);
                stats.failed_handshakes.increment();
                failures.warn(format_args!("TLS handshake with {from} failed: {reason}"));
            }
            SetupFailure::Unmatched(reason)
            | SetupFailure::UnroutedPeering(reason)
            | SetupFailure::Closed(reason) => {
                let is_closed = matches!(failure, SetupFailure::Closed(_));
                self.count_failure(
                    flow,
                    if is_closed { Reason::Other } else { Reason::NoRoute },
                    reason,
                );
                stats.unmatched.increment();
                self.connections.log_unmatched(address, reason);
                if matches!(failure, SetupFailure::UnroutedPeering(_)) {
                    self.unrouted_peerings
                        .info(format_args!("closed connection from {from}: {reason}"));
                } else {
                    failures.warn(format_args!("closed connection from {from}: {reason}"));
                }
            }
        }
    }

    /// Returns the chain that forwards the connection, or the reason for denying it.
    ///
    /// A TCP connection is authorized through the [`Authority`]. If the authority times out or
    /// makes no decision, the intentions in the plan decide. HTTP is authorized per request.
    async fn admit(&self, downstream: &Downstream) -> Result<Arc<Chain>, String> {
        if downstream.stream.is_remote_removed() {
            return Err(HOST_WAS_REMOVED.to_owned());
        }
        let uri = downstream.uri.as_deref().unwrap_or_default();
        let destination = downstream.chain.configured().and_then(|chain| tcp_destination(&chain));
        let mut decision = None;
        if let Some(destination) = &destination {
            let request = self.authority.authorize(destination, uri);
            let limit = self.connections.limits.authorize_timeout;
            decision = timeout(limit, request).await.ok().flatten();
        }
        // The handshake may have begun before a suspension or an update closed the listener.
        let Some(chain) = downstream.chain.current() else {
            return Err("The proxy is suspended, or its listener is closed".to_owned());
        };
        if chain.denies_name(uri, &downstream.server_name) {
            return Err("The peer has limits, and must use its own TLS server name".to_owned());
        }
        let Some(current) = tcp_destination(&chain) else { return Ok(chain) };

        // Discard the authority's decision if an update has changed the destination in the
        // meantime.
        let decision = decision.filter(|_| destination == Some(current));
        match decision.or_else(|| authorize_by_plan(&chain, uri)) {
            Some(Decision { allowed: false, reason, .. }) => Err(reason),
            _ => Ok(chain),
        }
    }

    async fn forward_tcp(
        &self,
        downstream: &mut Downstream,
        chain: &Chain,
        cluster: &str,
        idle_timeout: Option<Duration>,
    ) {
        let stats = &chain.stats;
        downstream.certificates = Vec::new();
        let uri = downstream.uri.as_deref().unwrap_or_default();
        let flows = &self.connections.counters.flows;
        let started_at = Instant::now();
        let mut record = self.connections.record(&downstream.stream, &downstream.chain, uri);
        let flow = chain.flow_of(uri, None).and_then(|flow| flows.get(flow));
        let count = |error: DialError| {
            record.set_unreachable(&error);
            if let Some(flow) = &flow {
                flow.record_failure(error.to_failure());
            }
        };
        let dialer = &self.dialer;
        let is_named = matches!(chain.config.matching, ChainMatch::ServerNames(_));
        let passthrough_name =
            downstream.chain.server_name().filter(|_| is_named && chain.config.tls.is_none());
        let report = downstream.report.filter(|_| peer_servers::may_report(dialer, cluster));
        let client = &mut downstream.stream;
        let dial = async {
            let flow = flow.as_deref();
            let selection = Selection { cluster, passthrough_name, flow, ..Selection::default() };
            match report {
                Some(request) => {
                    Box::pin(peer_servers::connect(dialer, selection, client, request)).await
                }
                None => dialer.connect(selection).await,
            }
        };
        let Ok(Upstream { stream: mut upstream, target, permit: _permit }) =
            Box::pin(dial).await.map_err(count)
        else {
            stats.failed_connects.increment();
            // Reset the connection, so that the client does not mistake the close for an empty
            // response. A reset could discard a report.
            if report.is_none() {
                downstream.stream.enable_reset_on_drop();
            }
            return;
        };
        stats.forwarded.increment();
        let _open = stats.open.acquire(None);
        let handle = downstream.chain.clone();
        let mut call = TcpCall::connected(flow, &target.address, started_at);
        if passthrough_name.is_some() {
            call.pass_tls_through();
        }
        let server_name = downstream.server_name.as_str();
        let revoked = async {
            if chain.config.authorization.is_some() {
                wait_for_revocation(uri, server_name, handle).await;
            } else if is_named {
                // A gateway that passes TLS through cannot identify the caller. It closes the
                // connection only when the export is removed.
                handle.wait_until_gone_for(self.connections.limits.drain_timeout, |_| true).await;
            } else {
                pending::<()>().await;
            }
        };
        let connections = &self.connections;
        let client = &mut downstream.stream;
        let reason =
            connections.proxy_connection(client, &mut upstream, idle_timeout, revoked, call).await;
        record.set_relayed(client, &target, &reason);
        match reason {
            CloseReason::Revoked => {
                stats.revoked.increment();
                match uri {
                    "" => connections.denials.warn(format_args!(
                        "closed connection to {target}: it is no longer forwarded"
                    )),
                    _ => connections
                        .denials
                        .warn(format_args!("closed connection from {uri:?}: no longer authorized")),
                }
            }
            // The upstream verifies and authorizes this proxy only after the client side of the TLS
            // handshake has completed. A denial therefore appears as an early close, and the
            // application cannot see its cause.
            CloseReason::Failed(RelayError { error, received_data: false })
                if target.cluster.tls.is_some() =>
            {
                self.early_closes.warn(format_args!(
                    "{} closed the connection without responding ({}): see `consul intention check`",
                    target.config().description,
                    pki::describe_handshake_error(&error)
                ));
            }
            _ => {}
        }
    }

    async fn forward_http(&self, downstream: Downstream, stats: &ListenerStats) {
        let Downstream { mut stream, chain, certificates, uri, local_uri, .. } = downstream;
        stats.forwarded.increment();
        let _open = stats.open.acquire(None);
        let undetected = Undetected {
            stream: &mut stream,
            uri: uri.as_deref().unwrap_or_default(),
            chain: chain.clone(),
            dialer: &self.dialer,
            connections: &self.connections,
        };
        if Box::pin(undetected.relay_unless_http()).await {
            return;
        }
        let is_http = |chain: &Chain| matches!(chain.config.forwarding, Forwarding::Http(_));
        // Requests in flight may finish; the handle already refuses new ones.
        let gone =
            chain.clone().wait_until_gone_for(self.connections.limits.drain_timeout, is_http);
        let context = HttpContext {
            client_certificates: certificates,
            client_uri: uri,
            remote: stream.remote().cloned(),
            client_ip: chain.client_ip(),
            local_uri,
            chain,
            dialer: Arc::clone(&self.dialer),
            pool: Arc::clone(&self.pool),
            connections: self.connections.clone(),
        };
        tokio::select! {
            () = http::serve(stream, context) => {}
            () = poll_when_woken(gone) => stats.revoked.increment(),
            () = poll_when_woken(self.connections.drain_expired()) => {}
        }
    }
}
