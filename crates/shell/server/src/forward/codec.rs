//! The bodies of RPC calls: msgpack with named fields, so that releases can add fields.
//!
//! A message's encoder and decoder are large, so they are never inlined. Call them only from
//! non-generic functions or boxed futures; otherwise each calling crate may compile its own copy.

use bytes::Bytes;
use model::error_phrase::UNDECODABLE_REQUEST;
use rpc::{Body, Rejection};
use serde::{Serialize, de::DeserializeOwned};
use state::msgpack;

use crate::RpcError;

/// Capacity that fits a small write or its reply, in bytes.
const INITIAL_CAPACITY: usize = 512;

#[inline(never)]
pub(crate) fn encode(message: &impl Serialize) -> Result<Bytes, RpcError> {
    let failed = |error| RpcError::Internal(format!("failed to encode an RPC message: {error}"));
    msgpack::write(Vec::with_capacity(INITIAL_CAPACITY), message).map(Bytes::from).map_err(failed)
}

/// Decodes an untrusted message. The error does not quote it, because it may hold secrets.
#[inline(never)]
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RpcError> {
    msgpack::read(bytes).map_err(|error| {
        RpcError::InvalidRequest(format!(
            "{UNDECODABLE_REQUEST}: {}; upgrade the servers before the client agents",
            msgpack::describe_error(&error)
        ))
    })
}

/// Serves a method with one request and one response, for [`super::Forwarder::call`].
pub(crate) async fn unary<Request, Response, F>(
    body: Body,
    serve: impl FnOnce(Request) -> F,
) -> Result<Body, Rejection>
where
    Request: DeserializeOwned,
    Response: Serialize,
    F: Future<Output = Result<Response, RpcError>>,
{
    unary_up_to(body, rpc::MAX_REQUEST_BYTES, serve).await
}

/// Like [`unary`], but rejects a request of more than `limit` bytes before decoding it.
pub(crate) async fn unary_up_to<Request, Response, F>(
    body: Body,
    limit: usize,
    serve: impl FnOnce(Request) -> F,
) -> Result<Body, Rejection>
where
    Request: DeserializeOwned,
    Response: Serialize,
    F: Future<Output = Result<Response, RpcError>>,
{
    let request = decode(&body.bytes_up_to(limit).await?).map_err(Rejection::invalid)?;
    encode(&serve(request).await).map(Body::from).map_err(Rejection::internal)
}
