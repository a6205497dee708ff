//! The bytes of a request or response, held in memory or streamed under flow control.

use std::{
    fmt,
    future::poll_fn,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream::BoxStream};
use h2::{RecvStream, SendStream};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::{
    budget::{Budget, Reservation, UNAUTHORIZED_TIMEOUT},
    error::{self, BodyError},
};

/// Size limit that [`Body::bytes`] applies. Larger payloads must be streamed.
pub const MAX_REQUEST_BYTES: usize = 128 << 20;
/// Size limit for the response of [`crate::Client::call`].
pub const MAX_RESPONSE_BYTES: usize = 1 << 30;
/// Bytes reserved for the task and the stream of an unfinished request.
const CALL_OVERHEAD_BYTES: usize = 4 << 10;
/// Bytes that extend the deadline of a request by one second.
const MIN_BYTES_PER_SECOND: usize = 64 << 10;

/// A sequence of bytes. The boundaries between chunks are not preserved in transit.
pub struct Body(Source);

enum Source {
    /// Bytes in memory; empty once they have been read.
    Full(Bytes),
    Local(BoxStream<'static, Result<Bytes, BodyError>>),
    Remote(RecvStream, Arc<Origin>),
}

/// The connection on which bodies arrive.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) address: SocketAddr,
    /// The reason for which this end closed the connection. HTTP/2 reports only a broken pipe.
    pub(crate) close_reason: OnceLock<String>,
    /// The limits on incoming requests. `None` on a connection that receives responses, because
    /// this agent itself decides how many responses it asks for.
    allowance: Option<Allowance>,
}

/// The limits on a caller's unfinished requests.
#[derive(Debug)]
pub(crate) struct Allowance {
    pub(crate) budget: Budget,
    pub(crate) has_deadline: bool,
}

impl Origin {
    pub(crate) fn new(address: SocketAddr, allowance: Option<Allowance>) -> Arc<Self> {
        Arc::new(Self { address, close_reason: OnceLock::new(), allowance })
    }

    pub(crate) fn describe(&self, error: &h2::Error) -> String {
        let address = self.address;
        match self.close_reason.get() {
            Some(reason) => format!("lost the RPC connection with {address}: {reason}"),
            None if error.is_reset() => format!("the RPC with {address} was cancelled: {error}"),
            None => format!("lost the RPC connection with {address}: {error}"),
        }
    }
}

/// Reads the part of a request that is buffered before its sender is authorized. Until the meter is
/// dropped, those bytes count against the acceptor's budget.
#[derive(Debug, Default)]
pub struct Meter {
    received: usize,
    charge: Option<Charge>,
}

#[derive(Debug)]
struct Charge {
    reservation: Reservation,
    bytes: usize,
    revoked: CancellationToken,
    since: Instant,
}

impl Meter {
    /// Like [`Body::chunk`], but fails if the request's deadline passes, or if the memory budget
    /// revokes the request's reservation.
    pub async fn chunk(&mut self, body: &mut Body) -> Result<Option<Bytes>, BodyError> {
        // Fast path: most requests arrive whole, and then need neither the budget's lock nor a
        // timer.
        let ready = if self.received == 0 { body.chunk().now_or_never() } else { None };
        let chunk = match ready {
            Some(chunk) => chunk?,
            None => Box::pin(self.wait(body)).await?,
        };
        self.received += chunk.as_ref().map_or(0, Bytes::len);
        Ok(chunk)
    }

    async fn wait(&mut self, body: &mut Body) -> Result<Option<Bytes>, BodyError> {
        let Source::Remote(_, origin) = &body.0 else { return body.chunk().await };
        let Some(allowance) = &origin.allowance else { return body.chunk().await };
        let charge = self.charge.get_or_insert_with(|| {
            let revoked = CancellationToken::new();
            let reservation = allowance.budget.reserve(origin.address.ip(), revoked.clone());
            Charge { reservation, bytes: 0, revoked, since: Instant::now() }
        });
        let added = CALL_OVERHEAD_BYTES + self.received - charge.bytes;
        charge.reservation.grow(added).map_err(|_| BodyError::Overloaded)?;
        charge.bytes += added;
        let extension = Duration::from_secs((self.received / MIN_BYTES_PER_SECOND) as u64);
        let deadline = charge.since + UNAUTHORIZED_TIMEOUT + extension;
        let has_deadline = allowance.has_deadline;
        tokio::select! {
            biased;
            chunk = body.chunk() => chunk,
            () = charge.revoked.cancelled() => Err(BodyError::Overloaded),
            () = sleep_until(deadline), if has_deadline => Err(BodyError::TimedOut),
        }
    }
}

impl Body {
    pub fn empty() -> Self {
        Self(Source::Full(Bytes::new()))
    }

    /// Wraps a stream, which is polled only as fast as the receiver reads. An error ends the body,
    /// and the receiver gets its text as [`BodyError::Aborted`].
    pub fn from_stream<E: fmt::Display>(
        chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> Self {
        let chunks = chunks.map(|chunk| chunk.map_err(|e| BodyError::Aborted(e.to_string())));
        Self(Source::Local(chunks.fuse().boxed()))
    }

    pub(crate) fn remote(stream: RecvStream, origin: Arc<Origin>) -> Self {
        Self(Source::Remote(stream, origin))
    }

    /// Keeps `guard` alive for as long as the body.
    pub(crate) fn holding(mut self, guard: impl Send + 'static) -> Self {
        let chunks = futures_util::stream::poll_fn(move |context| {
            let _guard = &guard;
            self.poll_next_unpin(context)
        });
        Self(Source::Local(chunks.boxed()))
    }

    /// Returns the next chunk, or `None` at the end. It is safe to cancel.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, BodyError> {
        self.next().await.transpose()
    }

    /// Reads the whole body, up to [`MAX_REQUEST_BYTES`].
    pub async fn bytes(self) -> Result<Bytes, BodyError> {
        self.bytes_up_to(MAX_REQUEST_BYTES).await
    }

    /// Reads the whole body, up to `limit` bytes. A body of one chunk is not copied.
    pub async fn bytes_up_to(mut self, limit: usize) -> Result<Bytes, BodyError> {
        let mut meter = Meter::default();
        let Some(first) = meter.chunk(&mut self).await? else { return Ok(Bytes::new()) };
        if first.len() > limit {
            return Err(BodyError::TooLarge { limit });
        }
        match &self.0 {
            Source::Remote(stream, _) if stream.is_end_stream() => return Ok(first),
            Source::Full(_) => return Ok(first),
            Source::Remote(..) | Source::Local(_) => {}
        }
        let mut whole = Vec::from(first);
        loop {
            let Some(chunk) = meter.chunk(&mut self).await? else { return Ok(whole.into()) };
            if chunk.len() > limit - whole.len() {
                return Err(BodyError::TooLarge { limit });
            }
            whole.extend_from_slice(&chunk);
        }
    }

    /// Returns the bytes if they are in memory, and the body otherwise.
    pub(crate) fn into_full(self) -> Result<Bytes, Self> {
        match self.0 {
            Source::Full(bytes) => Ok(bytes),
            source => Err(Self(source)),
        }
    }

    /// Sends the body until it ends or the receiver resets the stream. A failure to send needs no
    /// report, because the receiving half of the call fails too.
    pub(crate) async fn send(mut self, mut stream: SendStream<Bytes>) {
        loop {
            let next = poll_fn(|context| match stream.poll_reset(context) {
                Poll::Ready(_) => Poll::Ready(None),
                Poll::Pending => self.poll_next_unpin(context).map(Some),
            });
            let mut chunk = match next.await {
                None => return,
                Some(Some(Ok(chunk))) => chunk,
                Some(Some(Err(error))) => {
                    let _ = stream.send_trailers(error::encode_message(&error.to_string()));
                    return;
                }
                Some(None) => {
                    let _ = stream.send_data(Bytes::new(), true);
                    return;
                }
            };
            while !chunk.is_empty() {
                stream.reserve_capacity(chunk.len());
                while stream.capacity() == 0 {
                    let Some(Ok(_)) = poll_fn(|context| stream.poll_capacity(context)).await else {
                        return;
                    };
                }
                let part = chunk.split_to(stream.capacity().min(chunk.len()));
                if stream.send_data(part, false).is_err() {
                    return;
                }
            }
        }
    }
}

impl Stream for Body {
    type Item = Result<Bytes, BodyError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match &mut self.get_mut().0 {
            Source::Full(bytes) if bytes.is_empty() => Poll::Ready(None),
            Source::Full(bytes) => Poll::Ready(Some(Ok(std::mem::take(bytes)))),
            Source::Local(chunks) => chunks.poll_next_unpin(context),
            Source::Remote(stream, origin) => {
                let lost = |error| Some(Err(BodyError::Lost(origin.describe(&error))));
                while let Some(chunk) = ready!(stream.poll_data(context)) {
                    match chunk {
                        Err(error) => return Poll::Ready(lost(error)),
                        Ok(chunk) if chunk.is_empty() => {}
                        Ok(chunk) => {
                            // It fails only if more is released than was received.
                            let _ = stream.flow_control().release_capacity(chunk.len());
                            return Poll::Ready(Some(Ok(chunk)));
                        }
                    }
                }
                Poll::Ready(match ready!(stream.poll_trailers(context)) {
                    Ok(None) => None,
                    Ok(Some(trailers)) => {
                        Some(Err(BodyError::Aborted(error::decode_message(&trailers))))
                    }
                    Err(error) => lost(error),
                })
            }
        }
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self(Source::Full(bytes))
    }
}

impl From<Vec<u8>> for Body {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Body").finish_non_exhaustive()
    }
}
