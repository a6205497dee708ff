//! The inbound path: authenticates and authorizes each connection, then relays it to the local
//! application.

use std::{io::ErrorKind, net::SocketAddr, sync::Arc, time::Duration};

use mesh::{Decision, Inbound, Plan};
use pki::{ServiceIdentity, leaf_uri};
use rustls::ServerConfig;
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;

use crate::{
    authorizer::Authority,
    clients::{ClientLimiter, HandshakePermit},
    connection::{CloseReason, ConnectionContext, MeshStream},
    counters::increment,
    listener::Listener,
    log_throttle::ThrottledLog,
    read_ahead::ReadAhead,
    relay::ByteCounters,
    settings::Settings,
    socket::{LocalStream, ResetOnDrop},
};

/// The current TLS configuration and intention rules for inbound connections. It is replaced only
/// when the certificate, the inbound settings or the trust bundles change.
#[derive(Debug)]
struct InboundPolicy {
    plan: Arc<Plan>,
    identity: ServiceIdentity,
    tls: Arc<ServerConfig>,
}

/// Maximum delay before an intention change that the [`Authority`] already enforces appears in the
/// proxy's plan.
const MAX_PLAN_LAG: Duration = Duration::from_secs(90);

/// The reason for an inbound handshake failure.
#[derive(Debug)]
enum HandshakeFailure {
    /// The client disconnected before the handshake completed, as TCP health checks do.
    Disconnected,
    Rejected(String),
}

/// The inbound listener and its state.
#[derive(Debug)]
pub(crate) struct InboundProxy<A> {
    shared: Arc<InboundContext<A>>,
    policy: watch::Sender<Option<Arc<InboundPolicy>>>,
    listener: Option<(mesh::HostPort, Listener)>,
}

#[derive(Debug)]
struct InboundContext<A> {
    authority: A,
    connections: ConnectionContext,
    clients: Arc<ClientLimiter>,
    denials: ThrottledLog,
    failures: ThrottledLog,
}

impl<A: Authority> InboundProxy<A> {
    pub(crate) fn new(authority: A, connections: ConnectionContext) -> Self {
        let clients = ClientLimiter::new(&connections.limits);
        let (denials, failures) = Default::default();
        let shared =
            Arc::new(InboundContext { authority, connections, clients, denials, failures });
        Self { shared, policy: watch::Sender::new(None), listener: None }
    }

    /// Applies new settings to both future and established connections.
    pub(crate) async fn apply(&mut self, settings: &Settings) {
        let listen_addr = settings.plan.inbound.as_ref().map(|inbound| &inbound.listen);
        if self.listener.as_ref().map(|(addr, _)| addr) != listen_addr {
            self.close().await;
        }
        let Some(listen_addr) = listen_addr else {
            self.policy.send_replace(None);
            return;
        };
        self.update_policy(settings);
        if self.listener.is_none() {
            let description = format!("inbound connections to {}", settings.plan.service);
            let (shared, policy) = (Arc::clone(&self.shared), self.policy.subscribe());
            let on_accept =
                move |stream, from| InboundContext::accept(&shared, stream, from, policy.clone());
            let listener = Listener::start(
                &self.shared.connections,
                listen_addr.clone(),
                description,
                on_accept,
            );
            self.listener = Some((listen_addr.clone(), listener));
        }
    }

    /// Stops accepting connections. Established ones stay open.
    pub(crate) async fn close(&mut self) {
        if let Some((_, listener)) = self.listener.take() {
            listener.close().await;
        }
    }

    fn update_policy(&self, settings: &Settings) {
        let Settings { plan, identity } = settings;
        let is_same = |policy: &InboundPolicy| {
            policy.identity == *identity
                && policy.plan.inbound == plan.inbound
                && policy.plan.trust == plan.trust
        };
        if self.policy.borrow().as_deref().is_some_and(is_same) {
            return;
        }
        let client_bundles = plan.trust.inbound_bundles();
        match identity.server_config(&client_bundles.iter().collect::<Vec<_>>()) {
            Ok(tls) => {
                let policy =
                    InboundPolicy { plan: Arc::clone(plan), identity: identity.clone(), tls };
                self.policy.send_replace(Some(Arc::new(policy)));
            }
            Err(error) => tracing::error!(
                "cannot apply the new TLS settings; keeping the previous certificate and rules: \
                 {error}"
            ),
        }
    }
}

impl<A: Authority> InboundContext<A> {
    /// Spawns a task for an accepted connection, unless the client is over its limit.
    fn accept(
        this: &Arc<Self>,
        stream: TcpStream,
        from: SocketAddr,
        policy: watch::Receiver<Option<Arc<InboundPolicy>>>,
    ) {
        let Some(permit) = this.clients.begin_handshake(from.ip()) else {
            increment(&this.connections.counters.failed_handshakes);
            this.failures.warn(format_args!("{from} has too many connections"));
            return;
        };
        let shared = Arc::clone(this);
        let task = async move { shared.serve(stream, from, permit, policy).await };
        this.connections.tasks.spawn(task);
    }

    async fn serve(
        &self,
        stream: TcpStream,
        from: SocketAddr,
        permit: HandshakePermit,
        mut policy: watch::Receiver<Option<Arc<InboundPolicy>>>,
    ) {
        let counters = &self.connections.counters;
        let Some(current) = policy.borrow_and_update().clone() else { return };
        let Some(inbound) = &current.plan.inbound else { return };
        let tls = match self
            .handshake(stream, &current.tls, inbound.handshake_timeout, &permit)
            .await
        {
            Ok(tls) => tls,
            Err(reason) => {
                increment(&counters.failed_handshakes);
                return match reason {
                    HandshakeFailure::Disconnected => {
                        tracing::debug!("{from} disconnected before completing the TLS handshake")
                    }
                    HandshakeFailure::Rejected(reason) => {
                        self.failures
                            .warn(format_args!("TLS handshake with {from} failed: {reason}"));
                    }
                };
            }
        };
        let uri = leaf_uri(tls.get_ref().1.peer_certificates().unwrap_or_default());
        let uri = uri.unwrap_or_default();
        let decision = self.authorize_client(&uri, &policy).await;
        if !decision.allowed {
            increment(&counters.denials);
            tls.get_ref().0.get_ref().enable_reset_on_drop();
            let reason = decision.reason;
            return self.denials.warn(format_args!("denied connection from {uri:?}: {reason}"));
        }
        let _permit = permit.into_connection_permit();
        let Some(application) = self.connect_to_application(inbound).await else {
            tls.get_ref().0.get_ref().enable_reset_on_drop();
            return;
        };
        increment(&counters.inbound_connections);
        let byte_counters = ByteCounters {
            encrypted: &counters.inbound_bytes_sent,
            decrypted: &counters.inbound_bytes_received,
        };
        let revoked = wait_for_revocation(&uri, policy);
        if let CloseReason::Revoked =
            self.connections.proxy_connection(application, tls, byte_counters, revoked).await
        {
            increment(&counters.revoked_connections);
            self.denials.warn(format_args!("closed connection from {uri:?}: no longer authorized"));
        }
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        tls: &Arc<ServerConfig>,
        limit: Duration,
        permit: &HandshakePermit,
    ) -> Result<MeshStream, HandshakeFailure> {
        let rejected = |reason: &str| Err(HandshakeFailure::Rejected(reason.to_owned()));
        let accept = TlsAcceptor::from(Arc::clone(tls)).accept(ReadAhead::new(stream));
        tokio::select! {
            result = timeout(limit, accept) => match result {
                Ok(Ok(stream)) => Ok(stream.into()),
                Ok(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => Err(HandshakeFailure::Disconnected),
                Ok(Err(error)) => rejected(&pki::describe_handshake_error(&error)),
                Err(_) => rejected(&format!("timed out after {limit:?}")),
            },
            () = permit.evicted.cancelled() => rejected("too many pending handshakes from this address"),
            () = self.connections.force_close.cancelled() => rejected("the proxy is shutting down"),
        }
    }

    /// Authorizes the client `uri` through the [`Authority`]. If the authority times out or makes
    /// no decision, the intentions in the plan decide. All clients are denied while the proxy is
    /// suspended.
    async fn authorize_client(
        &self,
        uri: &str,
        policy: &watch::Receiver<Option<Arc<InboundPolicy>>>,
    ) -> Decision {
        let decision =
            timeout(self.connections.limits.authorize_timeout, self.authority.authorize(uri)).await;
        // Check for suspension here too, because the handshake may have begun before the listener
        // was closed.
        if self.connections.suspension.is_active() {
            return Decision {
                allowed: false,
                reason: "The proxy is suspended".into(),
                rule: None,
            };
        }
        decision
            .ok()
            .flatten()
            .unwrap_or_else(|| authorize_by_plan(uri, policy.borrow().as_deref()))
    }

    async fn connect_to_application(&self, inbound: &Inbound) -> Option<LocalStream> {
        let Inbound { application, application_timeout: limit, .. } = inbound;
        let reason = match timeout(*limit, LocalStream::connect(application)).await {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {limit:?}"),
        };
        increment(&self.connections.counters.failed_local_connects);
        self.failures
            .warn(format_args!("cannot connect to the application at {application}: {reason}"));
        None
    }
}

fn authorize_by_plan(uri: &str, policy: Option<&InboundPolicy>) -> Decision {
    match policy {
        Some(policy) => policy.plan.authorize(uri),
        None => Decision {
            allowed: false,
            reason: "The proxy has no inbound listener".into(),
            rule: None,
        },
    }
}

/// Waits until the intentions in the plan no longer allow the client `uri`.
///
/// The [`Authority`] may have allowed the client because of an intention that has not reached the
/// plan yet. An initial denial by the plan therefore counts as a revocation only if it persists for
/// [`MAX_PLAN_LAG`].
async fn wait_for_revocation(uri: &str, mut policy: watch::Receiver<Option<Arc<InboundPolicy>>>) {
    let deadline = Instant::now() + MAX_PLAN_LAG;
    let mut was_allowed = false;
    loop {
        let is_allowed = authorize_by_plan(uri, policy.borrow_and_update().as_deref()).allowed;
        if was_allowed && !is_allowed {
            return;
        }
        was_allowed = is_allowed;
        let changed = if was_allowed {
            policy.changed().await
        } else {
            match timeout_at(deadline, policy.changed()).await {
                Ok(changed) => changed,
                Err(_) => return,
            }
        };
        // The policy sender has been dropped, so no further update can revoke this connection.
        if changed.is_err() {
            return std::future::pending().await;
        }
    }
}
