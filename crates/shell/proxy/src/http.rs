//! HTTP/1.1, HTTP/2 and gRPC forwarding, for filter chains of any direction.
//!
//! ```text
//! serve ─► exchange (sanitize, normalize, authorize, route) ─► upstream (send, retry) ─► pool
//! ```
//!
//! Every request reads the current filter chain, so a new intention or route applies to the next
//! request of an open connection. The decisions themselves are made by [`mesh::request`].
//!
//! The proxy follows Envoy, except where that would break calls that work over TCP. A request has
//! no timeout unless its route sets one, and keeps its HTTP version if the server accepts it.
//! Upgrades are not limited to WebSocket. [`opaque`] relays other protocols if no intention or
//! route needs to inspect requests.

mod backlog;

mod client;
mod client_io;
mod deadline;
mod executor;
mod opaque;
mod reply;
mod request_body;
mod settings;

mod call;
mod server_io;

mod multiplexed;

mod pool;

mod response_body;
mod tunnel;
mod upstream;

mod logged;

mod exchange;

use std::{convert::Infallible, future::pending, net::IpAddr, pin::pin, sync::Arc, time::Duration};

use hyper::service::service_fn;
use hyper_util::{rt::TokioIo, server::conn::auto};
use mesh::request::{MAX_HEAD_BYTES, Opening};
use model::mesh::traffic::Reason;
use rustls::pki_types::CertificateDer;
use tokio::{sync::Notify, time::sleep};

use self::{
    backlog::{STREAM_WINDOW, Sweeper, WINDOW_MARGIN},
    client::Client,
    client_io::ClientIo,
    exchange::Session,
    executor::Executor,
    multiplexed::MAX_STREAM_ERRORS,
};
pub(crate) use self::{opaque::Undetected, pool::Pool};
use crate::{
    chain::ChainHandle,
    connection::{ConnectionContext, poll_when_woken},
    dialer::Dialer,
    flows::failure,
    logged_connection::Origin,
    removals::Remote,
    socket::ResetOnDrop,
    stream::Stream,
};

/// Time after which a client's connection without requests is closed. Equal to Envoy's default.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Time in which a newly denied client's requests may finish before its connection is closed.
const REVOCATION_GRACE: Duration = Duration::from_secs(1);
/// Idle time after which a shutdown closes an HTTP/1.1 connection. Closing a busier connection
/// could race with its next request, so the next response carries `Connection: close` instead.
const DRAIN_IDLE_TIME: Duration = Duration::from_millis(500);
/// Maximum number of concurrent requests on a client's HTTP/2 connection.
const MAX_STREAMS: u32 = 1_024;
/// Maximum size of the unforwarded request bodies of a client's HTTP/2 connection, in bytes.
const CONNECTION_WINDOW: u32 = 64 * STREAM_WINDOW;

/// An accepted connection's identity, and its access to the proxy.
#[derive(Debug)]
pub(crate) struct HttpContext {
    /// Empty without mutual TLS.
    pub(crate) client_certificates: Vec<CertificateDer<'static>>,
    pub(crate) client_uri: Option<String>,
    pub(crate) client_ip: Option<IpAddr>,
    /// Set if the client's certificate names its host.
    pub(crate) remote: Option<Arc<Remote>>,
    /// The URI in the certificate that the proxy presented.
    pub(crate) local_uri: Option<String>,
    pub(crate) chain: ChainHandle,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) connections: ConnectionContext,
}

impl HttpContext {
    fn into_session(self) -> Arc<Session> {
        let Self { client_certificates, client_uri, client_ip, local_uri, .. } = self;
        let client = Client::new(
            client_certificates,
            client_uri,
            client_ip,
            local_uri,
            self.remote,
            Arc::clone(&self.connections.counters),
        );
        Arc::new(Session::new(client, self.chain, self.dialer, self.pool, self.connections))
    }
}

/// Serves the requests of one connection, and then the protocol that it was upgraded to.
pub(crate) async fn serve(stream: Stream, context: HttpContext) {
    let session = context.into_session();
    Box::pin(serve_requests(stream, &session)).await;
    if let Some(tunnel) = session.take_tunnel() {
        Box::pin(tunnel.run(&session.client, session.chain.clone(), &session.connections)).await;
    }
}

async fn serve_requests(stream: Stream, session: &Arc<Session>) {
    let connections = &session.connections;
    let _late = connections.stopping.is_cancelled().then(|| connections.late_http.token());
    let mut builder = auto::Builder::new(Executor::new(connections));
    // Reset an HTTP/1.0 connection that fails. A normal close marks the end of the body there, so a
    // truncated response would look complete.
    let is_http10 = Opening::is_http10(stream.peeked());
    if is_http10 {
        stream.enable_reset_on_drop();
    }
    builder.http1().max_buf_size(MAX_HEAD_BYTES).half_close(is_http10);
    // Raise h2's limits on reset streams. A connection from another proxy carries the calls of many
    // clients, and with the defaults one client that cancels its calls would end them all.
    builder
        .http2()
        .max_header_list_size(MAX_HEAD_BYTES as u32)
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_STREAMS as usize)
        .max_local_error_reset_streams(MAX_STREAM_ERRORS)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW + WINDOW_MARGIN);
    let handler = Arc::clone(session);
    let origin = Origin::new(&stream, &session.chain, &session.client.uri);
    let requested = &Notify::new();
    let service = service_fn(move |request| {
        requested.notify_one();
        let session = Arc::clone(&handler);
        let record = logged::begin(&session.connections.access_log, &origin, &request);
        async move { Ok::<_, Infallible>(session.respond(request, record).await) }
    });
    let sweeper = Sweeper::new(&session.backlogs, CONNECTION_WINDOW);
    let io = TokioIo::new(ClientIo::new(stream, sweeper));
    let mut connection = pin!(builder.serve_connection_with_upgrades(io, service));

    // Serve until the connection ends, the client loses access, or a graceful shutdown is due.
    let mut revoked = pin!(poll_when_woken(wait_for_revocation(session)));
    tokio::select! {
        biased;
        result = connection.as_mut() => return log_end(session, result),
        () = revoked.as_mut() => return,
        () = poll_when_woken(wait_for_closing(session, requested)) => {}
    }
    connection.as_mut().graceful_shutdown();
    // A client that stalls in a request's head, or ignores GOAWAY, would keep the connection open.
    tokio::select! {
        biased;
        result = connection => log_end(session, result),
        () = revoked => {}
        () = session.activity.wait_until_idle_for(connections.limits.drain_timeout) => {}
    }
}

/// Waits until the connection should accept no further request.
async fn wait_for_closing(session: &Session, requested: &Notify) {
    let ConnectionContext { stopping, handover, .. } = &session.connections;
    let idle_at_shutdown = async {
        stopping.cancelled().await;
        session.activity.wait_until_idle_for(DRAIN_IDLE_TIME).await;
    };
    // Closing an idle HTTP/1.1 connection, or one before its first request, could lose a request.
    // A retired process has the time to wait for the next one.
    let leaving = async {
        stopping.run_until_cancelled(handover.retired()).await;
        requested.notified().await;
        if session.close_after_next_response() {
            pending::<()>().await;
        }
    };
    let closing = async {
        session.closing.notified().await;
        if session.close_after_next_response() {
            session.activity.wait_until_idle_for(DRAIN_IDLE_TIME).await;
        }
    };
    tokio::select! {
        () = leaving => {}
        () = closing => {}
        () = idle_at_shutdown => {}
        () = session.activity.wait_until_idle_for(IDLE_TIMEOUT) => {}
    }
}

fn log_end(session: &Session, result: Result<(), Box<dyn std::error::Error + Send + Sync>>) {
    let Err(error) = result else { return };
    if !error.downcast_ref().is_some_and(hyper::Error::is_parse) {
        return tracing::debug!("an HTTP connection ended with an error: {error}");
    }
    let flow = session.chain.flow_of(&session.client.uri);
    session.connections.counters.flows.fail(flow, failure(Reason::InvalidRequest, &error));
    let client = Some(&*session.client.uri).filter(|uri| !uri.is_empty());
    session.connections.failures.warn(format_args!(
        "closed connection from {:?}: {error}; if the service does not speak HTTP, set its \
         protocol to tcp",
        client.unwrap_or("the application")
    ));
}

/// Waits until the client may send no request at all, but still has requests in progress, which
/// may be streams without an end. Asks the client to reconnect if the chain stops serving HTTP.
async fn wait_for_revocation(session: &Session) {
    let mut handle = session.chain.clone();
    let revoking = |handle: &ChainHandle| {
        let is_denied = |chain: &Arc<_>| session.client.is_denied_entirely(chain);
        handle.configured().filter(|chain| session.activity.is_busy() && is_denied(chain))
    };
    loop {
        handle.changed().await;
        if handle.configured().is_none_or(|chain| chain.http.is_none()) {
            session.closing.notify_one();
        }
        if revoking(&handle).is_none() {
            continue;
        }
        sleep(REVOCATION_GRACE).await;
        if let Some(chain) = revoking(&handle) {
            return session.client.report_revocation(&chain, &session.connections);
        }
    }
}
