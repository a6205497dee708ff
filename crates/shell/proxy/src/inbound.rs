//! The inbound path: authenticates and authorizes each connection, then relays it to the local
//! application.

use std::{io::ErrorKind, net::SocketAddr, sync::Arc, time::Duration};

use mesh::{Decision, Inbound, Plan};
use pki::{ServiceIdentity, service_uri_of};
use rustls::ServerConfig;
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;

use crate::{
    authorizer::Authority,
    clients::{Clients, Newcomer},
    connection::{Connections, Encrypted, End},
    counters::count,
    listener::Listener,
    log_throttle::Remark,
    read_ahead::ReadAhead,
    relay::Tally,
    settings::Settings,
    socket::{Abort, Local},
};

/// The current inbound TLS configuration and rules. Replaced only when these change, not on every
/// plan update.
#[derive(Debug)]
struct Gate {
    plan: Arc<Plan>,
    identity: ServiceIdentity,
    tls: Arc<ServerConfig>,
}

/// Maximum time that the plan may lag behind the authority.
const CATCH_UP: Duration = Duration::from_secs(90);

/// The reason why an inbound handshake failed.
#[derive(Debug)]
enum Unmet {
    /// The client disconnected, as TCP health checks do.
    HungUp,
    Refused(String),
}

/// The inbound listener and its state.
#[derive(Debug)]
pub(crate) struct Callers<A> {
    shared: Arc<Shared<A>>,
    gate: watch::Sender<Option<Arc<Gate>>>,
    listener: Option<(mesh::Listen, Listener)>,
}

#[derive(Debug)]
struct Shared<A> {
    authority: A,
    connections: Connections,
    clients: Arc<Clients>,
    denials: Remark,
    failures: Remark,
}

impl<A: Authority> Callers<A> {
    pub(crate) fn new(authority: A, connections: Connections) -> Self {
        let clients = Clients::new(&connections.limits);
        let (denials, failures) = Default::default();
        let shared = Arc::new(Shared { authority, connections, clients, denials, failures });
        Self { shared, gate: watch::Sender::new(None), listener: None }
    }

    /// Applies new settings to both future and established connections.
    pub(crate) async fn apply(&mut self, settings: &Settings) {
        let wanted = settings.plan.inbound.as_ref().map(|inbound| &inbound.listen);
        if self.listener.as_ref().map(|(at, _)| at) != wanted {
            self.close().await;
        }
        let Some(wanted) = wanted else {
            self.gate.send_replace(None);
            return;
        };
        self.change_gate(settings);
        if self.listener.is_none() {
            let what = format!("calls to {}", settings.plan.service);
            let (shared, gate) = (Arc::clone(&self.shared), self.gate.subscribe());
            let take = move |stream, from| Shared::take(&shared, stream, from, gate.clone());
            let listener = Listener::start(&self.shared.connections, wanted.clone(), what, take);
            self.listener = Some((wanted.clone(), listener));
        }
    }

    /// Stops accepting connections. Established ones stay open.
    pub(crate) async fn close(&mut self) {
        if let Some((_, listener)) = self.listener.take() {
            listener.close().await;
        }
    }

    fn change_gate(&self, settings: &Settings) {
        let Settings { plan, identity } = settings;
        let is_same = |gate: &Gate| {
            gate.identity == *identity
                && gate.plan.inbound == plan.inbound
                && gate.plan.trust == plan.trust
        };
        if self.gate.borrow().as_deref().is_some_and(is_same) {
            return;
        }
        let callers = plan.trust.of_callers();
        match identity.server_config(&callers.iter().collect::<Vec<_>>()) {
            Ok(tls) => {
                let gate = Gate { plan: Arc::clone(plan), identity: identity.clone(), tls };
                self.gate.send_replace(Some(Arc::new(gate)));
            }
            Err(error) => tracing::error!(
                "cannot apply the new TLS settings; keeping the previous certificate and rules: \
                 {error}"
            ),
        }
    }
}

impl<A: Authority> Shared<A> {
    /// Spawns a task for an accepted connection, unless the client is over its limit.
    fn take(
        this: &Arc<Self>,
        stream: TcpStream,
        from: SocketAddr,
        gate: watch::Receiver<Option<Arc<Gate>>>,
    ) {
        let Some(newcomer) = this.clients.enter(from.ip()) else {
            count(&this.connections.counters.failed_handshakes);
            this.failures.say(format_args!("{from} has too many connections"));
            return;
        };
        let shared = Arc::clone(this);
        let task = async move { shared.serve(stream, from, newcomer, gate).await };
        this.connections.tasks.spawn(task);
    }

    async fn serve(
        &self,
        stream: TcpStream,
        from: SocketAddr,
        newcomer: Newcomer,
        mut gate: watch::Receiver<Option<Arc<Gate>>>,
    ) {
        let counters = &self.connections.counters;
        let Some(now) = gate.borrow_and_update().clone() else { return };
        let Some(inbound) = &now.plan.inbound else { return };
        let tls = match self.handshake(stream, &now.tls, inbound.handshake_timeout, &newcomer).await
        {
            Ok(tls) => tls,
            Err(why) => {
                count(&counters.failed_handshakes);
                return match why {
                    Unmet::HungUp => {
                        tracing::debug!("{from} disconnected before completing the TLS handshake")
                    }
                    Unmet::Refused(why) => {
                        self.failures.say(format_args!("TLS handshake with {from} failed: {why}"));
                    }
                };
            }
        };
        let uri = service_uri_of(tls.get_ref().1.peer_certificates().unwrap_or_default());
        let uri = uri.unwrap_or_default();
        let decision = self.decide(&uri, &gate).await;
        if !decision.allowed {
            count(&counters.denials);
            tls.get_ref().0.get_ref().abort();
            let reason = decision.reason;
            return self.denials.say(format_args!("denied connection from {uri:?}: {reason}"));
        }
        let _guest = newcomer.let_in();
        let Some(application) = self.application(inbound).await else {
            tls.get_ref().0.get_ref().abort();
            return;
        };
        count(&counters.inbound_connections);
        let tally = Tally {
            encrypted: &counters.inbound_bytes_sent,
            decrypted: &counters.inbound_bytes_received,
        };
        let cut = no_longer_allowed(&uri, gate);
        if let End::Cut = self.connections.carry(application, tls, tally, cut).await {
            count(&counters.cut);
            self.denials.say(format_args!("closed connection from {uri:?}: no longer authorized"));
        }
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        tls: &Arc<ServerConfig>,
        limit: Duration,
        newcomer: &Newcomer,
    ) -> Result<Encrypted, Unmet> {
        let refused = |why: &str| Err(Unmet::Refused(why.to_owned()));
        let accept = TlsAcceptor::from(Arc::clone(tls)).accept(ReadAhead::new(stream));
        tokio::select! {
            result = timeout(limit, accept) => match result {
                Ok(Ok(stream)) => Ok(stream.into()),
                Ok(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => Err(Unmet::HungUp),
                Ok(Err(error)) => refused(&pki::why_refused(&error)),
                Err(_) => refused(&format!("timed out after {limit:?}")),
            },
            () = newcomer.evicted.cancelled() => refused("too many pending handshakes from this address"),
            () = self.connections.end.cancelled() => refused("the proxy is shutting down"),
        }
    }

    /// Authorizes through the authority, falling back to the plan if it is unavailable.
    async fn decide(&self, uri: &str, gate: &watch::Receiver<Option<Arc<Gate>>>) -> Decision {
        let answer = timeout(self.connections.limits.authority, self.authority.ask(uri)).await;
        // A handshake may have begun before the listener was closed.
        if self.connections.suspension.is_active() {
            return Decision {
                allowed: false,
                reason: "The proxy is suspended".into(),
                rule: None,
            };
        }
        answer.ok().flatten().unwrap_or_else(|| by_plan(uri, gate.borrow().as_deref()))
    }

    async fn application(&self, inbound: &Inbound) -> Option<Local> {
        let Inbound { application, application_timeout: limit, .. } = inbound;
        let why = match timeout(*limit, Local::connect(application)).await {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {limit:?}"),
        };
        count(&self.connections.counters.failed_applications);
        self.failures
            .say(format_args!("cannot connect to the application at {application}: {why}"));
        None
    }
}

fn by_plan(uri: &str, gate: Option<&Gate>) -> Decision {
    match gate {
        Some(gate) => gate.plan.authorize(uri),
        None => Decision {
            allowed: false,
            reason: "The proxy has no inbound listener".into(),
            rule: None,
        },
    }
}

/// Completes when the plan denies this client.
///
/// The authority may allow a client before the plan does. If the plan has not caught up within
/// [`CATCH_UP`], the permission is assumed to have been revoked in the meantime.
async fn no_longer_allowed(uri: &str, mut gate: watch::Receiver<Option<Arc<Gate>>>) {
    let deadline = Instant::now() + CATCH_UP;
    let mut was_allowed = false;
    loop {
        let is_allowed = by_plan(uri, gate.borrow_and_update().as_deref()).allowed;
        if was_allowed && !is_allowed {
            return;
        }
        was_allowed = is_allowed;
        let changed = if was_allowed {
            gate.changed().await
        } else {
            match timeout_at(deadline, gate.changed()).await {
                Ok(changed) => changed,
                Err(_) => return,
            }
        };
        // The sender is gone, so the last plan stays in effect.
        if changed.is_err() {
            return std::future::pending().await;
        }
    }
}
