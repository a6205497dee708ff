//! The queue of frames to a peer, and their gRPC encoding.
//!
//! Tonic's encoder keeps a buffer of the largest frame until the stream ends, which on a hub would
//! be most of the memory per peer. Tonic therefore gets an empty stream, and the real body travels
//! past it in the extensions of the request or response.

use std::{future::ready, sync::Arc, task::Poll};

use bytes::{BufMut, Bytes};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use http::HeaderMap;
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use raft::rt::channel::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, body::Body};
use wire::{Message, peerstream::ReplicationMessage};

const QUEUE_CAPACITY: usize = 16;
/// Size up to which waiting frames are combined into one write, in bytes.
const CHUNK_BYTES: usize = 16 * 1024;
/// Size of gRPC's compression flag and message length, in bytes.
const PREFIX_BYTES: usize = 5;

type Frames = BoxStream<'static, Result<ReplicationMessage, Status>>;

/// Sender of frames to the peer. On the acceptor, sending an error ends the stream with that gRPC
/// status. Items are boxed, because even an empty channel holds dozens of slots.
pub(crate) type Outbound = mpsc::Sender<Box<Result<ReplicationMessage, Status>>>;

pub(super) fn queue() -> (Outbound, Frames) {
    let (sender, receiver): (Outbound, _) = mpsc::channel(QUEUE_CAPACITY);
    (sender, ReceiverStream::new(receiver).map(|frame| *frame).boxed())
}

/// The extension that carries a stream's body.
#[derive(Clone)]
pub(super) struct EncodedFrames(Arc<Mutex<Option<Body>>>);

impl EncodedFrames {
    /// Encodes a dialer's frames. A gRPC request has no status, so an error only ends it.
    pub(super) fn request(frames: Frames) -> Self {
        Self::new(
            encode(frames).filter_map(|chunk| ready(chunk.ok().map(Frame::data).map(Ok))).boxed(),
        )
    }

    pub(super) fn response(frames: Frames) -> Self {
        Self::new(encode(frames).map(|chunk| chunk.map(Frame::data).or_else(trailers)).boxed())
    }

    fn new(body: BoxStream<'static, Result<Frame<Bytes>, Status>>) -> Self {
        Self(Arc::new(Mutex::new(Some(Body::new(StreamBody::new(body))))))
    }

    fn take(extensions: &mut http::Extensions) -> Option<Body> {
        extensions.remove::<Self>()?.0.lock().take()
    }
}

pub(super) fn attach_to_request(mut request: http::Request<Body>) -> http::Request<Body> {
    let frames = EncodedFrames::take(request.extensions_mut());
    request.map(|body| frames.unwrap_or(body))
}

pub(super) fn attach_to_response(mut response: http::Response<Body>) -> http::Response<Body> {
    let frames = EncodedFrames::take(response.extensions_mut());
    response.map(|body| frames.unwrap_or(body))
}

fn trailers(status: Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

/// Returns chunks of encoded frames, followed by exactly one status.
fn encode(mut frames: Frames) -> BoxStream<'static, Result<Bytes, Status>> {
    let mut status = None;
    let mut has_ended = false;
    Box::pin(stream::poll_fn(move |context| {
        let mut chunk = Vec::new();
        while !has_ended && chunk.len() < CHUNK_BYTES {
            let Poll::Ready(next) = frames.poll_next_unpin(context) else { break };
            let next = next.unwrap_or_else(|| Err(Status::ok("")));
            status = next.and_then(|frame| append(&frame, &mut chunk)).err();
            has_ended = status.is_some();
        }
        if !chunk.is_empty() {
            Poll::Ready(Some(Ok(Bytes::from(chunk))))
        } else if has_ended {
            Poll::Ready(status.take().map(Err))
        } else {
            Poll::Pending
        }
    }))
}

fn append(frame: &ReplicationMessage, chunk: &mut Vec<u8>) -> Result<(), Status> {
    let bytes = frame.encoded_len();
    let length = u32::try_from(bytes).map_err(|error| Status::internal(error.to_string()))?;
    chunk.reserve(PREFIX_BYTES + bytes);
    chunk.put_u8(0);
    chunk.put_u32(length);
    frame.encode(chunk).map_err(|error| Status::internal(error.to_string()))
}

#[tokio::test]
async fn frames_precede_the_status_and_only_a_response_has_one() {
    use http_body_util::BodyExt;
    use wire::peerstream::replication_message::{Payload, Terminated};

    let frame = ReplicationMessage { payload: Some(Payload::Terminated(Terminated {})) };
    let encoded = [vec![0, 0, 0, 0, 2], frame.encode_to_vec()].concat();
    let complete = stream::iter([Ok(frame.clone())]).boxed();
    let failing =
        || stream::iter([Ok(frame.clone()), Err(Status::aborted("")), Ok(frame.clone())]).boxed();
    for (frames, code) in [
        (EncodedFrames::response(complete), Some("0")),
        (EncodedFrames::response(failing()), Some("10")),
        (EncodedFrames::request(failing()), None),
    ] {
        let body = frames.0.lock().take().unwrap();
        let body = BodyExt::collect(body).await.unwrap();
        assert_eq!(body.trailers().map(|trailers| trailers["grpc-status"].to_str().unwrap()), code);
        assert_eq!(body.to_bytes(), encoded);
    }
}
