//! gRPC framing for calls with one request message.
//!
//! Tonic's codec is compiled once for each method, and keeps an 8 KiB buffer for each open stream.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tonic::{Status, body::Body};
use wire::Message;

use crate::net::grpc::limits::CallPermit;

/// Maximum size of a request, in bytes. It is twice the size of the largest DNS packet.
const MAX_REQUEST_BYTES: usize = 128 << 10;
const PREFIX_BYTES: usize = 5;

/// Encoded response messages. An error ends the call.
pub(crate) type Messages = BoxStream<'static, Result<Vec<u8>, Status>>;

/// Reads the body and returns its only message.
pub(crate) async fn read_request(mut body: Body) -> Result<Vec<u8>, Status> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        if bytes.len() + data.len() > MAX_REQUEST_BYTES {
            let text = format!("the request exceeds the limit of {MAX_REQUEST_BYTES} bytes");
            return Err(Status::invalid_argument(text));
        }
        bytes.extend_from_slice(&data);
    }
    strip_prefix(&bytes).map(<[u8]>::to_vec)
}

pub(super) fn decode<M: Message + Default>(message: &[u8]) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Builds a response that holds `permit` until its last message has been sent.
pub(crate) fn respond(messages: Messages, permit: Arc<CallPermit>) -> http::Response<Body> {
    let frames = messages.map_ok(move |message| {
        permit.charge(message.len());
        add_prefix(&message)
    });
    respond_with_frames(frames.boxed())
}

/// Builds a response from messages that have their prefix. An error ends the call.
pub(crate) fn respond_with_frames(
    messages: BoxStream<'static, Result<Bytes, Status>>,
) -> http::Response<Body> {
    let frames = stream::unfold(Some(messages), |open| async move {
        let mut messages = open?;
        let status = match messages.next().await {
            Some(Ok(message)) => return Some((Ok(Frame::data(message)), Some(messages))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        let mut trailers = HeaderMap::new();
        Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
    });
    let mut response = http::Response::new(Body::new(StreamBody::new(frames.fuse())));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// Returns the compression flag and the length of a message, with the capacity for the message.
pub(crate) fn begin_frame(length: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.push(0);
    bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    bytes
}

fn add_prefix(message: &[u8]) -> Bytes {
    let mut bytes = begin_frame(message.len());
    bytes.extend_from_slice(message);
    bytes.into()
}

/// Returns the only message of a gRPC request body.
pub fn strip_prefix(bytes: &[u8]) -> Result<&[u8], Status> {
    match bytes.split_first_chunk::<PREFIX_BYTES>() {
        Some(([0, length @ ..], message))
            if u32::try_from(message.len()) == Ok(u32::from_be_bytes(*length)) =>
        {
            Ok(message)
        }
        Some(([1, ..], _)) => {
            Err(Status::unimplemented("the request is compressed; disable compression"))
        }
        _ => Err(Status::invalid_argument("the request must be exactly one gRPC message")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn accepts_exactly_one_whole_message(bytes in prop::collection::vec(0..3_u8, 0..12)) {
            let framed = add_prefix(&bytes);
            prop_assert_eq!(strip_prefix(&framed).unwrap(), &bytes[..]);
            prop_assert!(strip_prefix(&framed[..framed.len() - 1]).is_err());
            prop_assert!(strip_prefix(&framed.repeat(2)).is_err());
            if let Ok(message) = strip_prefix(&bytes) {
                prop_assert_eq!(add_prefix(message).to_vec(), bytes);
            }
        }
    }

    #[tokio::test]
    async fn oversized_request_names_the_limit() {
        let body = http_body_util::Full::new(add_prefix(&vec![0; MAX_REQUEST_BYTES]));
        let status = read_request(Body::new(body)).await.unwrap_err();
        assert_eq!(status.message(), "the request exceeds the limit of 131072 bytes");
    }
}
