//! The serving end: protocol selection, admission and dispatch for one connection.

use std::{
    collections::BTreeMap,
    fmt,
    future::poll_fn,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use h2::{RecvStream, server::SendResponse};
use http::{Request, Response};
use parking_lot::Mutex;
use pki::RpcRole;
use tokio::{io::AsyncReadExt, sync::watch, task::JoinSet, time::timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::{
    body::{Allowance, Body, MAX_REQUEST_BYTES, Origin},
    budget::Budget,
    connection,
    consul_agent::{self, ConsulConnection, ConsulHandler, ConsulProtocol},
    dial::Io,
    error::{Rejection, one_line},
    exclusion::{Excluded, Party},
    handler::{
        AUTO_CONFIG_METHOD, AUTO_ENCRYPT_METHOD, Handler, JOIN_METHOD, KEYRING_METHOD, Peer,
    },
    handshake::{self, Greeting, Hello, RPC_BYTE, Reply, Standing, TLS_BYTE},
    keep_alive::{KeepAlive, LastRead, Monitored},
    log_limiter::LogLimiter,
    proof::{Challenge, Evidence, Nonce},
    tls::{self, Tls},
    trust::Trust,
};

/// Lifetime of a connection without a certificate, which exists only to request one.
const ANONYMOUS_LIFETIME: Duration = Duration::from_secs(30);
/// Concurrent calls on a connection without a certificate.
const MAX_ANONYMOUS_STREAMS: u32 = 2;
/// Limit for the partly received requests of all other servers together.
const MAX_SERVER_BYTES: usize = 4 * MAX_REQUEST_BYTES;

fn certificate_required() -> String {
    format!(
        "the server {} with an agent certificate (verify_incoming); set verify_outgoing, ca_file, \
         cert_file and key_file in tls.internal_rpc on the agent, or use auto_encrypt",
        model::error_phrase::REQUIRES_TLS
    )
}

fn describe(excluded: Excluded) -> &'static str {
    match excluded {
        Excluded::Removed => {
            "the host was removed from the cluster; it needs a new join token and an empty data \
             directory"
        }
        Excluded::UnknownServer => {
            "a removed server has the key of this server's CA, and the cluster knows no server of \
             this name at this address; join with a token, or approve it as `consul doctor` shows"
        }
    }
}

/// Limits on incoming connections. Zero disables a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `limits.rpc_handshake_timeout`: time from the accept to the start of HTTP/2.
    pub handshake_timeout: Duration,
    /// `limits.rpc_max_conns_per_client`: concurrent connections from one IP address.
    pub max_connections_per_client: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { handshake_timeout: Duration::from_secs(5), max_connections_per_client: 100 }
    }
}

/// The server of incoming RPC connections. Clones share limits and connection counts.
#[derive(Clone)]
pub struct Acceptor(Arc<Shared>);

struct Shared {
    hello: Hello,
    tls: Tls,
    handler: Arc<dyn Handler>,
    consul_handler: watch::Sender<Option<Arc<dyn ConsulHandler>>>,
    limits: Mutex<Limits>,
    connections: Mutex<BTreeMap<IpAddr, usize>>,
    // Servers have their own budget, so that other callers cannot displace Raft's messages.
    server_budget: Budget,
    unauthorized_budget: Budget,
    // One limiter for each cause, so that a frequent cause does not hide the others.
    limit_warnings: LogLimiter,
    handshake_warnings: LogLimiter,
}

/// One connection in the count of its IP address.
struct Permit<'a>(&'a Shared, IpAddr);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut connections = self.0.connections.lock();
        match connections.get_mut(&self.1) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(connections.remove(&self.1)),
        }
    }
}

/// The outcome of a handshake.
enum Handshake {
    /// The connection has ended and needs no further report.
    Closed,
    Native(Box<Admitted>),
    Consul(Arc<dyn ConsulHandler>, ConsulConnection),
}

struct Admitted {
    connection: h2::server::Connection<Monitored, Bytes>,
    last_read: LastRead,
    peer: Arc<Peer>,
    role: RpcRole,
}

impl Acceptor {
    /// Creates an acceptor with the default [`Limits`].
    pub fn new(hello: Hello, tls: Tls, handler: Arc<dyn Handler>) -> Self {
        Self::with_budget(hello, tls, handler, Budget::default())
    }

    /// Like [`Self::new`]. The unfinished requests of all callers but servers draw on `budget`.
    pub fn with_budget(hello: Hello, tls: Tls, handler: Arc<dyn Handler>, budget: Budget) -> Self {
        Self(Arc::new(Shared {
            hello,
            tls,
            handler,
            consul_handler: watch::Sender::new(None),
            limits: Mutex::default(),
            connections: Mutex::default(),
            server_budget: Budget::new(MAX_SERVER_BYTES),
            unauthorized_budget: budget,
            limit_warnings: LogLimiter::default(),
            handshake_warnings: LogLimiter::default(),
        }))
    }

    /// Sets the handler for the connections of Consul's agents. While there is none, those
    /// connections wait until the handshake timeout.
    pub fn set_consul_handler(&self, handler: Option<Arc<dyn ConsulHandler>>) {
        self.0.consul_handler.send_replace(handler);
    }

    /// Replaces the limits for future connections.
    pub fn set_limits(&self, limits: Limits) {
        *self.0.limits.lock() = limits;
    }

    /// Serves one connection until it ends or `stop` is cancelled, then cancels and joins its
    /// calls. Failures are logged at a limited rate.
    pub fn serve(
        &self,
        io: impl Io,
        remote: SocketAddr,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        self.serve_boxed(Box::new(io), remote, stop)
    }

    // Not generic, so that the HTTP/2 server is compiled only in this crate.
    fn serve_boxed(
        &self,
        io: Box<dyn Io>,
        remote: SocketAddr,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let mut calls = JoinSet::new();
            // A token of its own spares each wake-up a lock that all connections share.
            let stop = stop.child_token();
            stop.run_until_cancelled(shared.serve(io, remote, &mut calls, &stop)).await;
            calls.shutdown().await;
        })
    }
}

impl Shared {
    async fn serve(
        &self,
        io: Box<dyn Io>,
        remote: SocketAddr,
        calls: &mut JoinSet<()>,
        stop: &CancellationToken,
    ) {
        let limits = *self.limits.lock();
        let Some(_permit) = self.acquire(remote.ip(), limits.max_connections_per_client) else {
            return self.limit_warnings.warn(format_args!(
                "rejected an RPC connection from {remote}: the address already has {} \
                 connections; raise limits.rpc_max_conns_per_client",
                limits.max_connections_per_client
            ));
        };
        let limit = Some(limits.handshake_timeout).filter(|limit| !limit.is_zero());
        let retired = Box::pin(self.tls.retired());
        let is_expected = self.tls.expected_failures();
        let mut party = Party::caller(remote);
        // Boxed, so that an established connection does not retain the memory of the handshake.
        let admit = Box::pin(self.admit(io, remote, &mut party));
        let handshake = timeout(limit.unwrap_or(Duration::MAX), admit).await;
        if matches!(handshake, Ok(Ok(Handshake::Native(_) | Handshake::Consul(..)))) {
            let trust = self.trust();
            let stop = stop.clone();
            // A task of its own, because polling the watch takes a lock that connections share.
            calls.spawn(async move {
                trust.excluded(&party).await;
                stop.cancel();
            });
        }
        let reason = match handshake {
            Ok(Ok(Handshake::Closed)) => return,
            Ok(Ok(Handshake::Consul(handler, connection))) => {
                if connection.protocol != ConsulProtocol::Enrollment {
                    return handler.serve(connection).await;
                }
                let _ = timeout(ANONYMOUS_LIFETIME, handler.serve(connection)).await;
                return;
            }
            Ok(Ok(Handshake::Native(admitted))) if admitted.role == RpcRole::Anonymous => {
                let dispatch = Box::pin(self.dispatch(admitted, retired, calls));
                let _ = timeout(ANONYMOUS_LIFETIME, dispatch).await;
                return;
            }
            Ok(Ok(Handshake::Native(admitted))) => {
                return Box::pin(self.dispatch(admitted, retired, calls)).await;
            }
            Ok(Err(error)) if is_expected(&error) => return,
            Ok(Err(error)) => tls::describe_setup_error(&error),
            Err(_) => format!(
                "no handshake within {:?} (limits.rpc_handshake_timeout)",
                limits.handshake_timeout
            ),
        };
        self.handshake_warnings
            .warn(format_args!("rejected an RPC connection from {remote}: {reason}"));
    }

    fn acquire(&self, address: IpAddr, limit: usize) -> Option<Permit<'_>> {
        let mut connections = self.connections.lock();
        let count = connections.entry(address).or_default();
        if limit != 0 && *count >= limit {
            return None;
        }
        *count += 1;
        Some(Permit(self, address))
    }

    fn trust(&self) -> Trust {
        self.handler.local_server().map(|local| local.trust).unwrap_or_default()
    }

    async fn admit(
        &self,
        mut io: Box<dyn Io>,
        remote: SocketAddr,
        party: &mut Party,
    ) -> io::Result<Handshake> {
        // TCP health checks connect and close without sending a byte.
        let Ok(mut first) = io.read_u8().await else { return Ok(Handshake::Closed) };
        let config = self.tls.current().map_err(io::Error::other)?;
        let mut role = config.as_ref().map_or(RpcRole::Unverified, |config| config.role(&[]));
        let mut may_be_anonymous = false;
        if first == TLS_BYTE || first == consul_agent::ENROLLMENT_BYTE {
            let Some((config, server)) = config.as_ref().and_then(|c| Some((c, c.server()?)))
            else {
                return Err(io::Error::other(
                    "the agent uses TLS, but this server has no certificate; set cert_file and \
                     key_file in tls.internal_rpc",
                ));
            };
            let stream = TlsAcceptor::from(server).accept(io).await?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            role = config.role(chain);
            party.set_certificates(chain, matches!(role, RpcRole::Server | RpcRole::Unverified));
            may_be_anonymous = config.allows_auto_encrypt();
            io = Box::new(stream);
            if first == TLS_BYTE {
                first = io.read_u8().await?;
            }
        }
        if let Some(protocol) = ConsulProtocol::from_byte(first) {
            self.trust().check_party(party).map_err(|it| io::Error::other(describe(it)))?;
            return self.admit_consul(protocol, io, remote, role).await;
        }
        // Close Consul's Raft connections without a warning. They are expected during a migration,
        // because Consul's leader keeps calling a server that has become a standby.
        if consul_agent::RAFT_BYTES.contains(&first) {
            return Ok(Handshake::Closed);
        }
        if first != RPC_BYTE {
            return Err(io::Error::other(format!(
                "unknown first byte {first:#04x}; this port serves only RPC between agents"
            )));
        }
        let greeting: Greeting = handshake::read(&mut io).await?;
        let Hello { node_id, node_name, is_server, .. } = &greeting.hello;
        party.set_node(node_id, node_name, *is_server);
        let excluded = self.trust().check_party(party).err();
        let is_removed = excluded == Some(Excluded::Removed);
        let decision = match role {
            _ if is_removed => Err(describe(Excluded::Removed).to_owned()),
            RpcRole::Anonymous if !may_be_anonymous => Err(certificate_required()),
            RpcRole::Anonymous | RpcRole::Client if greeting.hello.is_server => Err(format!(
                "the agent claims to be a server, but has no server certificate; issue one with \
                 `{}`",
                config.map(|it| it.issue_command()).unwrap_or_default()
            )),
            _ => match excluded {
                Some(excluded) => Err(describe(excluded).to_owned()),
                None => greeting.negotiate(&self.hello),
            },
        };
        let version = match decision {
            Ok(version) => version,
            Err(reason) => {
                let node = one_line(&greeting.hello.node_name);
                let error = io::Error::other(format!("node {node:?}: {reason}"));
                let reply = Reply::Rejected { reason, is_removed };
                let _ = handshake::write(&mut io, &[], &reply).await;
                return Err(error);
            }
        };
        let peer = Arc::new(self.accept(&mut io, remote, greeting, version, role).await?);
        let (io, last_read) = Monitored::new(io);
        let mut builder = connection::server_builder();
        if role == RpcRole::Anonymous {
            builder.max_concurrent_streams(MAX_ANONYMOUS_STREAMS);
        }
        let connection = builder.handshake(io).await.map_err(io::Error::other)?;
        Ok(Handshake::Native(Box::new(Admitted { connection, last_read, peer, role })))
    }

    async fn admit_consul(
        &self,
        protocol: ConsulProtocol,
        io: Box<dyn Io>,
        remote: SocketAddr,
        role: RpcRole,
    ) -> io::Result<Handshake> {
        if role == RpcRole::Anonymous && protocol != ConsulProtocol::Enrollment {
            return Err(io::Error::other(certificate_required()));
        }
        // Wait for the handler, because the port opens before the rest of the agent has started.
        let mut handlers = self.consul_handler.subscribe();
        let handler = handlers.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        let is_verified = matches!(role, RpcRole::Client | RpcRole::Server);
        let budget = self.unauthorized_budget.clone();
        let connection = ConsulConnection { protocol, io, remote, is_verified, budget };
        Ok(handler.map_or(Handshake::Closed, |handler| Handshake::Consul(handler, connection)))
    }

    /// Replies to an acceptable greeting, and completes the challenge if it starts one.
    async fn accept(
        &self,
        io: &mut impl Io,
        remote: SocketAddr,
        greeting: Greeting,
        version: u16,
        role: RpcRole,
    ) -> io::Result<Peer> {
        let local = self.handler.local_server();
        let trust = local.as_ref().map(|local| local.trust.clone()).unwrap_or_default();
        let mut challenge = None;
        let mut standing = None;
        if let Some(local) = local {
            let own =
                standing.insert(Standing { cluster: local.cluster, nonce: None, response: None });
            if let Some(theirs) = greeting.nonce {
                let ours = *own.nonce.insert(Nonce::random()?);
                let [dialer, acceptor] = Challenge::pair(local.address, theirs, ours);
                own.response = trust.secret().map(|secret| acceptor.respond(secret.expose()));
                challenge = Some(dialer);
            }
        }
        let reply = Reply::Accepted { version, hello: self.hello.clone(), standing };
        handshake::write(io, &[], &reply).await?;
        let response = match challenge {
            Some(challenge) => Some((challenge, handshake::read(io).await?)),
            None => None,
        };
        let has_server_certificate = role == RpcRole::Server;
        let evidence = Evidence { has_server_certificate, response, is_void: false };
        Ok(Peer { address: remote, hello: greeting.hello, evidence, trust })
    }

    async fn dispatch(
        &self,
        mut admitted: Box<Admitted>,
        mut retired: BoxFuture<'_, ()>,
        calls: &mut JoinSet<()>,
    ) {
        let Admitted { connection, last_read, peer, role } = &mut *admitted;
        let origin = |budget: &Budget, has_deadline| {
            Origin::new(peer.address, Some(Allowance { budget: budget.clone(), has_deadline }))
        };
        let server = origin(&self.server_budget, false);
        let unauthorized = origin(&self.unauthorized_budget, true);
        let keep_alive = KeepAlive::SERVER.run(connection.ping_pong(), last_read.clone());
        let accept = async {
            let mut is_draining = false;
            loop {
                let next = tokio::select! {
                    biased;
                    () = &mut retired, if *role == RpcRole::Server => {
                        if std::mem::replace(&mut is_draining, true) {
                            return;
                        }
                        // Drain the connection, so that the calling server opens a new one, whose
                        // handshake verifies its certificate against the current CAs.
                        connection.graceful_shutdown();
                        retired = Box::pin(tokio::time::sleep(tls::DRAIN_TIMEOUT));
                        continue;
                    }
                    next = connection.accept() => next,
                };
                let Some(Ok((request, mut respond))) = next else { return };
                // Reaping here instead of awaiting the set saves a wake-up for each call.
                while calls.try_join_next().is_some() {}
                if *role == RpcRole::Anonymous
                    && ![AUTO_ENCRYPT_METHOD, AUTO_CONFIG_METHOD, JOIN_METHOD, KEYRING_METHOD]
                        .contains(&method(&request))
                {
                    let rejection = Rejection::forbidden(certificate_required());
                    let _ = respond.send_response(rejection.to_response(), true);
                    continue;
                }
                let handler = Arc::clone(&self.handler);
                let origin = Arc::clone(if peer.is_server() { &server } else { &unauthorized });
                let (head, stream) = request.into_parts();
                let (uri, body) = (head.uri, Body::remote(stream, origin));
                calls.spawn(serve_call(handler, Arc::clone(peer), uri, body, respond));
            }
        };
        tokio::select! {
            biased;
            () = accept => {}
            _ = keep_alive => {}
        }
    }
}

fn method(request: &Request<RecvStream>) -> &str {
    request.uri().path().trim_start_matches('/')
}

async fn serve_call(
    handler: Arc<dyn Handler>,
    peer: Arc<Peer>,
    uri: http::Uri,
    request: Body,
    mut respond: SendResponse<Bytes>,
) {
    let call = handler.handle(peer, uri.path().trim_start_matches('/'), request);
    // The URI may share the connection's read buffer, which a blocked call must not retain.
    drop(uri);
    let result = tokio::select! {
        biased;
        result = call => result,
        _ = poll_fn(|context| respond.poll_reset(context)) => return,
    };
    // Sending fails only if the caller is gone.
    match result {
        Ok(body) => {
            let Ok(mut stream) = respond.send_response(Response::new(()), false) else { return };
            match body.into_full() {
                Ok(bytes) => drop(stream.send_data(bytes, true)),
                Err(body) => Box::pin(body.send(stream)).await,
            }
        }
        Err(rejection) => drop(respond.send_response(rejection.to_response(), true)),
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("hello", &self.0.hello).finish_non_exhaustive()
    }
}
