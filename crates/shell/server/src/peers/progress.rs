//! Makes the arrival of a large frame visible before it is complete.
//!
//! Heartbeats wait behind such a frame, so on a slow link the peer would appear silent. A
//! `Progress` frame is inserted while bytes arrive, and a follower relays it like any other.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use http_body_util::BodyExt;
use raft::rt;
use tonic::{Status, body::Body};
use wire::peerstream::{
    ReplicationMessage,
    replication_message::{Payload, Progress},
};

/// Minimum time between two `Progress` frames, and before the first.
const INTERVAL: Duration = Duration::from_secs(1);

/// A flag that is set whenever a body yields bytes. It travels in the message's extensions.
#[derive(Clone, Debug, Default)]
pub(super) struct Arrivals(Arc<AtomicBool>);

pub(crate) fn observe_request(mut request: http::Request<Body>) -> http::Request<Body> {
    let arrivals = request.extensions_mut().get_or_insert_default::<Arrivals>().clone();
    request.map(|body| arrivals.observe(body))
}

pub(super) fn observe_response(mut response: http::Response<Body>) -> http::Response<Body> {
    let arrivals = response.extensions_mut().get_or_insert_default::<Arrivals>().clone();
    response.map(|body| arrivals.observe(body))
}

impl Arrivals {
    pub(super) fn of(extensions: &http::Extensions) -> Self {
        extensions.get().cloned().unwrap_or_default()
    }

    fn observe(self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            self.0.fetch_or(frame.data_ref().is_some_and(|data| !data.is_empty()), Relaxed);
            frame
        }))
    }

    /// Inserts `Progress` among the frames that are decoded from the observed body.
    pub(super) fn report_in(
        self,
        mut frames: impl Stream<Item = Result<ReplicationMessage, Status>> + Send + Unpin + 'static,
    ) -> BoxStream<'static, Result<ReplicationMessage, Status>> {
        let mut due_at = None;
        Box::pin(stream::poll_fn(move |context| {
            let next = frames.poll_next_unpin(context);
            let has_bytes = self.0.swap(false, Relaxed);
            if next.is_ready() {
                due_at = None;
            } else if has_bytes && rt::now() >= *due_at.get_or_insert_with(|| rt::now() + INTERVAL)
            {
                due_at = Some(rt::now() + INTERVAL);
                let payload = Some(Payload::Progress(Progress {}));
                return Poll::Ready(Some(Ok(ReplicationMessage { payload })));
            }
            next
        }))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reports_progress_only_while_bytes_arrive() {
        let arrivals = Arrivals::default();
        let mut frames = arrivals.clone().report_in(stream::pending());
        for (seconds, chunk, is_reported) in
            [(9, "a", false), (1, "b", true), (0, "c", false), (9, "", false), (0, "d", true)]
        {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            arrivals.clone().observe(Body::new(chunk.to_owned())).collect().await.unwrap();
            assert_eq!(frames.next().now_or_never().is_some(), is_reported, "{chunk:?}");
        }
    }
}
