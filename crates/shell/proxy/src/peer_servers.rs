//! The connections of an outbound-only gateway to a peer's servers, for a local server that asks
//! for the cause of a failure. See [`connector::gateway_report`].

use std::time::Duration;

use connector::{
    ATTEMPT_DELAY,
    gateway_report::{Report, ReportRequest},
    race,
};
use mesh::plan::Transport;
use model::mesh::traffic::Reason;
use tokio::{io::AsyncWriteExt, time::timeout};

use crate::{
    dialer::{DialError, Dialer, Dials, Permits, Selection, Target, Upstream},
    stream::Stream,
};

/// Timeout for the peer's response to the ClientHello.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns `true` if `cluster` leads from an outbound-only gateway to a peer. Other gateways have
/// public ports, and must not describe their network.
pub(crate) fn may_report(dialer: &Dialer, cluster: &str) -> bool {
    dialer.clusters().get(cluster).is_some_and(|it| it.config.transport == Transport::ForwardProxy)
}

/// Returns the first endpoint that responds to the ClientHello, or sends `client` the cause.
pub(crate) async fn connect(
    dialer: &Dialer,
    selection: Selection<'_>,
    client: &mut Stream,
    request: ReportRequest,
) -> Result<Upstream, DialError> {
    if request == ReportRequest::Retry {
        dialer.routes.forward_proxy.resume();
    }
    let hello = client.peeked().to_vec();
    client.consume_peeked(hello.len());
    let mut dials = Dials::default();
    let permits = Permits::default();
    let mut attempts = Vec::new();
    let mut next = dialer.select(&selection).ok();
    while let Some(target) = next {
        // List the addresses in the order in which they would be tried if each failed.
        dials.add(&target);
        dials.fail(&target, false);
        next = dialer.select_after(&selection, &dials);
        attempts.push(Box::pin(send_hello(dialer, target, &permits, &hello)));
    }
    let (report, error) = match race(attempts, ATTEMPT_DELAY).await {
        Some(Ok(upstream)) => return Ok(upstream),
        Some(Err(error)) => error,
        None => (Report::PeerUnreachable, DialError::Unavailable("no usable address".to_owned())),
    };
    // This fails only if the server has given up.
    drop(client.write_all(report.encode().as_bytes()).await);
    Err(error)
}

async fn send_hello(
    dialer: &Dialer,
    target: Target,
    permits: &Permits,
    hello: &[u8],
) -> Result<Upstream, (Report, DialError)> {
    let mut report = None;
    let dialed = dialer.connect_reporting(&target, permits, &mut report).await;
    let dialed = dialed.inspect_err(|error| dialer.count_overflow(&target, error));
    let mut upstream =
        dialed.map_err(|error| (report.unwrap_or(Report::PeerUnreachable), error))?;
    let exchange = async {
        upstream.stream.write_all(hello).await?;
        upstream.stream.peek_more().await
    };
    let has_responded = timeout(RESPONSE_TIMEOUT, exchange).await;
    let (report, reason) = match has_responded {
        Ok(Ok(true)) => return Ok(upstream),
        Ok(_) => (Report::Closed, Reason::Reset),
        Err(_) => (Report::Stalled, Reason::ConnectTimeout),
    };
    Err((report, DialError::failed(&target, reason, report)))
}
