//! Detection and relaying of connections that do not carry HTTP, on filter chains whose intentions
//! and routes do not need to inspect requests.
//!
//! The protocol is detected from the bytes and never from a timeout, so a slow HTTP client is still
//! served as HTTP. While the client's bytes are inconclusive, they are copied to the upstream,
//! whose reply may reveal the protocol. Those bytes contain no header, and the upstream connection
//! is dropped if they turn out to start a request.

use std::{io, time::Duration};

use mesh::request::Opening;
use model::{Str, mesh::traffic::Reason};
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, sleep, timeout},
};

use crate::{
    chain::{Chain, ChainHandle},
    connection::{CloseReason, ConnectionContext},
    dialer::{DialError, Dialer, Selection, Upstream},
    flows::failure,
    socket::ResetOnDrop,
    stream::Stream,
    tcp_call::TcpCall,
};

/// Time after which the upstream is dialed for a silent client, in case the server speaks first.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_millis(20);
/// Time for which an incomplete request line is withheld from the upstream. It is also the time
/// that a client has to send a request after the upstream has proved unreachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Time that a denied client has to send a request. A silent one may be waiting for a greeting.
const DENIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// An accepted connection of an HTTP filter chain.
#[derive(Debug)]
pub(crate) struct Undetected<'c> {
    pub(crate) stream: &'c mut Stream,
    /// Empty without a client certificate.
    pub(crate) uri: &'c str,
    pub(crate) chain: ChainHandle,
    pub(crate) dialer: &'c Dialer,
    pub(crate) connections: &'c ConnectionContext,
}

enum Detected {
    Http,
    /// With the upstream connection, if it is already open.
    Other(Option<Box<Upstream>>),
    /// The upstream is unusable. Holds `None` if it accepted the connection and then failed.
    Unreachable(Option<DialError>),
}

impl Undetected<'_> {
    /// Relays or denies the connection and returns `true`, unless it has to be served as HTTP.
    pub(crate) async fn relay_unless_http(self) -> bool {
        let Self { stream, uri, chain: mut handle, dialer, connections } = self;
        let Some(cluster) = relay_cluster(&handle, uri) else {
            return deny_unless_http(stream, uri, &handle, connections).await;
        };
        let detected = tokio::select! {
            biased;
            detected = detect(stream, dialer, &cluster) => detected,
            () = connections.draining.cancelled() => return false,
            () = wait_for_other_cluster(handle.clone(), uri, &cluster) => return false,
        };
        let started_at = Instant::now();
        let upstream = match detected {
            Detected::Http => return false,
            Detected::Other(Some(upstream)) => Ok(*upstream),
            Detected::Other(None) => connect(dialer, &cluster).await.map_err(Some),
            Detected::Unreachable(error) => Err(error),
        };

        // Check again, because the configuration may have changed during detection.
        let Some(chain) = handle.current().filter(|chain| may_relay(chain, uri)) else {
            return false;
        };
        let flows = &connections.counters.flows;
        // Count a failed call only if the client has sent something. A silent client may be a
        // probe, or may have connected in advance.
        let has_sent = !stream.peeked().is_empty();
        let mut record = connections.record(stream, &handle, uri);
        let upstream = upstream.map_err(|error| {
            match &error {
                Some(error) => record.set_unreachable(error),
                None => record.set_outcome("UC", ""),
            }
            let error = error.map_or_else(|| failure(Reason::Reset, ""), |it| it.to_failure());
            flows.fail(chain.flow_of(uri, None).filter(|_| has_sent), error);
        });
        let Ok(Upstream { stream: mut upstream, permit: _permit, target }) = upstream else {
            chain.stats.failed_connects.increment();
            stream.enable_reset_on_drop();
            return true;
        };
        // As with TCP, removing an upstream does not end the application's own connections.
        let is_outbound = chain.config.tls.is_none();
        let revoked = async {
            while handle.configured().map_or(is_outbound, |chain| may_relay(&chain, uri)) {
                handle.changed().await;
            }
        };
        let flow = chain.flow_of(uri, None).and_then(|flow| flows.get(flow));
        let call = TcpCall::connected(flow, &target.address, started_at);
        let reason = connections.proxy_connection(stream, &mut upstream, None, revoked, call).await;
        record.set_relayed(stream, &target, &reason);
        if matches!(reason, CloseReason::Revoked) {
            chain.stats.revoked.increment();
            let client = if is_outbound { "the application" } else { uri };
            connections.denials.warn(format_args!(
                "closed connection from {client:?}: it does not carry HTTP, and is no longer \
                 authorized or an HTTP rule now applies to it"
            ));
        }
        true
    }
}

/// Resets the connection, as a TCP chain would, if the client is denied entirely and does not speak
/// HTTP. Returns `true` if it did.
async fn deny_unless_http(
    stream: &mut Stream,
    uri: &str,
    handle: &ChainHandle,
    connections: &ConnectionContext,
) -> bool {
    let denial = || {
        let chain = handle.current()?;
        let rules = chain.http.as_ref().filter(|rules| rules.opaque_cluster.is_some())?;
        let reason = rules.authorizer.as_ref()?.connection_denial(uri)?;
        Some((chain, reason))
    };
    if denial().is_none() {
        return false;
    }
    let first = timeout(DENIAL_TIMEOUT, stream.peek_more());
    let is_http = match connections.draining.run_until_cancelled(first).await {
        Some(Ok(read)) => classify(stream, read).await == Opening::Http,
        Some(Err(_)) | None => false,
    };
    let Some((chain, reason)) = denial().filter(|_| !is_http) else { return false };
    chain.stats.count_denial();
    connections.record(stream, handle, uri).set_denied();
    let flow = chain.flow_of(uri, None).filter(|_| !stream.peeked().is_empty());
    connections.counters.flows.fail(flow, failure(Reason::Denied, ""));
    stream.enable_reset_on_drop();
    connections.denials.warn(format_args!("denied connection from {uri:?}: {reason}"));
    true
}

/// Returns `true` if the client's bytes may be relayed without inspection, which includes a chain
/// that has changed to TCP. Returns `false` for a caller whose intention has L7 permissions, and
/// for a mesh gateway, because both are authorized per request.
pub(super) fn may_relay(chain: &Chain, uri: &str) -> bool {
    chain.http.as_ref().is_none_or(|rules| rules.opaque_cluster.is_some())
        && chain.config.authorization.as_ref().is_none_or(|intentions| {
            mesh::authorize(&intentions.rules, uri, &chain.trust, intentions.default).allowed
        })
}

fn relay_cluster(handle: &ChainHandle, uri: &str) -> Option<Str> {
    let chain = handle.current()?;
    chain.http.as_ref()?.opaque_cluster.clone().filter(|_| may_relay(&chain, uri))
}

async fn wait_for_other_cluster(mut handle: ChainHandle, uri: &str, cluster: &Str) {
    loop {
        handle.changed().await;
        if relay_cluster(&handle, uri).as_ref() != Some(cluster) {
            return;
        }
    }
}

async fn connect(dialer: &Dialer, cluster: &str) -> Result<Upstream, DialError> {
    Box::pin(dialer.connect(Selection { cluster, ..Selection::default() })).await
}

async fn detect(client: &mut Stream, dialer: &Dialer, cluster: &str) -> Detected {
    let mut upstream = None;

    // Wait for the client's first bytes, or for the greeting of a server that speaks first.
    let greeting = async {
        sleep(FIRST_BYTE_TIMEOUT).await;
        if let Ok(dialed) = connect(dialer, cluster).await {
            let server = &mut upstream.insert(Box::new(dialed)).stream;
            if has_more(server.peek_more().await).is_some() {
                return Some(Opening::of_server(server.peeked()));
            }
            upstream = None;
        }
        sleep(REQUEST_TIMEOUT).await;
        None
    };
    let opening = tokio::select! {
        biased;
        first = client.peek_more() => Some(classify(client, first).await),
        opening = greeting => opening,
    };
    match opening {
        None => Detected::Unreachable(None),
        Some(Opening::Http) => Detected::Http,
        Some(Opening::Other) => Detected::Other(upstream),
        Some(Opening::Incomplete) => {
            // The client may be waiting for a reply, so pass its bytes to the server.
            let mut error = None;
            if upstream.is_none() {
                let dialed = connect(dialer, cluster).await;
                upstream = dialed.map_err(|cause| error = Some(cause)).ok().map(Box::new);
            }
            let opening = match &mut upstream {
                Some(upstream) => probe(client, &mut upstream.stream).await,
                None => None,
            };
            match opening {
                Some(Opening::Other) => Detected::Other(upstream),
                None if !Opening::is_partial_request_line(client.peeked()) => {
                    Detected::Unreachable(error)
                }
                _ => Detected::Http,
            }
        }
    }
}

/// Copies the client's undecided bytes to the server until either side shows its protocol. They are
/// consumed only if it is not HTTP. Returns `None` if the server fails.
async fn probe(client: &mut Stream, server: &mut Stream) -> Option<Opening> {
    // Reset the connection if it is dropped, because after a clean close the server could mistake
    // the partial request line for a whole request.
    server.enable_reset_on_drop();
    let mut sent = 0;
    let mut opening = Opening::Incomplete;
    while opening == Opening::Incomplete {
        server.write_all(client.peeked().get(sent..)?).await.ok()?;
        server.flush().await.ok()?;
        sent = client.peeked().len();
        opening = tokio::select! {
            biased;
            read = server.peek_more() => {
                let has_closed = !has_more(read)?;
                if has_closed && Opening::is_partial_request_line(client.peeked()) {
                    return None;
                }
                Opening::of_server(server.peeked())
            }
            read = client.peek_more() => match has_more(read) {
                Some(true) => Opening::of_client(client.peeked()),
                Some(false) => Opening::Other,
                None => Opening::Http,
            },
        };
    }
    if opening == Opening::Other {
        client.consume_peeked(sent);
    }
    Some(opening)
}

/// Reads while the client seems to send a request line. A failed connection is left to hyper.
async fn classify(client: &mut Stream, mut read: io::Result<bool>) -> Opening {
    let complete = async {
        loop {
            match (has_more(read), Opening::of_client(client.peeked())) {
                (None, _) => return Opening::Http,
                (Some(true), Opening::Incomplete)
                    if Opening::is_partial_request_line(client.peeked()) =>
                {
                    read = client.peek_more().await;
                }
                (Some(false), Opening::Incomplete) => return Opening::Other,
                (Some(_), opening) => return opening,
            }
        }
    };
    timeout(REQUEST_TIMEOUT, complete).await.unwrap_or(Opening::Incomplete)
}

/// Returns `None` for a failed read. As in the relay, TLS may end without `close_notify`.
fn has_more(read: io::Result<bool>) -> Option<bool> {
    match read {
        Ok(has_more) => Some(has_more),
        Err(error) => (error.kind() == io::ErrorKind::UnexpectedEof).then_some(false),
    }
}
