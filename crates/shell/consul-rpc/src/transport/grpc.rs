//! gRPC calls with one request message, directly on `h2`. Tonic's server would add a task and an
//! 8 KiB buffer to each open subscription.

use std::{future::poll_fn, io};

use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use h2::{Ping, RecvStream, SendStream, server::SendResponse};
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use rpc::{
    Io,
    budget::{REQUEST_OVERHEAD_BYTES, UNAUTHORIZED_TIMEOUT},
};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::client::{Client, IDLE_TIMEOUT, MAX_STREAMS, WRITE_TIMEOUT};
use crate::{
    dispatch::{Dispatcher, SUBSCRIBE},
    reply::{GrpcReply, Meta},
};

const MAX_HEADER_BYTES: u32 = 8 << 10;
const MAX_REQUEST_BYTES: usize = 512 << 10;

pub(super) async fn serve(
    dispatcher: &Dispatcher,
    client: &Client,
    io: Box<dyn Io>,
) -> io::Result<()> {
    let handshake = h2::server::Builder::new()
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES)
        // Tolerate many resets, because an agent cancels all subscriptions of a proxy at once.
        .max_pending_accept_reset_streams(1_024)
        .handshake::<_, Bytes>(io);
    let handshake = Box::pin(timeout(UNAUTHORIZED_TIMEOUT, handshake));
    let mut connection = handshake.await?.map_err(io::Error::other)?;
    let mut pings = connection.ping_pong().ok_or(io::ErrorKind::Unsupported)?;
    let mut silence = std::pin::pin!(async {
        while matches!(timeout(IDLE_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_))) {
            sleep(IDLE_TIMEOUT).await;
        }
    });
    let mut calls = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = connection.accept() => {
                let Some(accepted) = accepted else { return Ok(()) };
                let (request, respond) = accepted.map_err(io::Error::other)?;
                calls.push(serve_call(dispatcher, client, Box::new(request), respond));
            }
            Some(_) = calls.next() => {}
            () = &mut silence => return Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Returns `None` if the stream has failed.
async fn serve_call(
    dispatcher: &Dispatcher,
    client: &Client,
    request: Box<Request<RecvStream>>,
    mut respond: SendResponse<Bytes>,
) -> Option<()> {
    let start = Box::pin(async move {
        let (head, body) = request.into_parts();
        let message = timeout(UNAUTHORIZED_TIMEOUT, read_message(client, body)).await;
        let message = message.map_err(|_| Status::deadline_exceeded("unfinished request"))??;
        let size = message.len();
        let unauthorized = client.reserve_call(size, size)?;
        let is_blocking = head.uri.path() == SUBSCRIBE
            || head.headers.get("min-query-index").is_some_and(|index| index != "0");
        let handler = dispatcher.start_grpc(&client.origin, head, message).await?;
        // Reserve again, because the call's token may have made the connection trusted.
        drop(unauthorized);
        let reserved = client.reserve_call(size, size)?;
        let permit = match is_blocking.then(|| client.admit_blocking(dispatcher)).transpose() {
            Ok(permit) => permit,
            Err(error) => return Ok((GrpcReply::failed(error.into()), reserved, None)),
        };
        Ok::<_, Status>((handler.await?, reserved, permit))
    });
    let started = tokio::select! {
        biased;
        started = start => started,
        _ = poll_fn(|context| respond.poll_reset(context)) => return None,
    };
    let (GrpcReply { meta, mut messages }, _reserved, _permit) = match started {
        Ok(started) => started,
        Err(status) => return respond.send_response(status.into_http(), true).ok().map(drop),
    };
    let mut stream = respond.send_response(response(meta), false).ok()?;
    let status = loop {
        let next = tokio::select! {
            biased;
            _ = poll_fn(|context| stream.poll_reset(context)) => return None,
            next = messages.next() => next,
        };
        match next {
            Some(Ok(message)) => Box::pin(send(client, &mut stream, message)).await?,
            Some(Err(status)) => break status,
            None => break Status::ok(""),
        }
    };
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).ok()?;
    stream.send_trailers(trailers).ok()
}

async fn read_message(client: &Client, mut body: RecvStream) -> Result<Bytes, Status> {
    let reservation = client.reserve(REQUEST_OVERHEAD_BYTES)?;
    let mut bytes = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.map_err(io::Error::other)?;
        if bytes.len() + data.len() > MAX_REQUEST_BYTES {
            let text = format!("the request exceeds the limit of {MAX_REQUEST_BYTES} bytes");
            return Err(Status::invalid_argument(text));
        }
        reservation.grow(data.len()).map_err(io::Error::other)?;
        body.flow_control().release_capacity(data.len()).map_err(io::Error::other)?;
        bytes.extend_from_slice(&data);
    }
    agent::strip_grpc_prefix(&bytes).map(Bytes::copy_from_slice)
}

fn response(meta: Option<Meta>) -> Response<()> {
    let mut response = Response::new(());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    if let Some(meta) = meta {
        let flag = |is_set| HeaderValue::from_static(if is_set { "true" } else { "false" });
        headers.insert("index", meta.index.max(1).into());
        headers.insert("knownleader", flag(meta.known_leader));
        headers.insert("resultsfilteredbyacls", flag(meta.filtered_by_acls));
        if let Ok(age) = format!("{}ms", meta.last_contact.as_millis()).parse() {
            headers.insert("lastcontact", age);
        }
    }
    response
}

/// Sends a message as the agent's window permits, so that a slow agent causes no buffering.
async fn send(client: &Client, stream: &mut SendStream<Bytes>, mut message: Bytes) -> Option<()> {
    let _reserved = client.reserve_stream(message.len()).ok()?;
    let [a, b, c, d] = u32::try_from(message.len()).ok()?.to_be_bytes();
    stream.send_data(Bytes::copy_from_slice(&[0, a, b, c, d]), false).ok()?;
    while !message.is_empty() {
        stream.reserve_capacity(message.len());
        while stream.capacity() == 0 {
            let granted = poll_fn(|context| stream.poll_capacity(context));
            timeout(WRITE_TIMEOUT, granted).await.ok()??.ok()?;
        }
        let part = message.split_to(stream.capacity().min(message.len()));
        stream.send_data(part, false).ok()?;
    }
    Some(())
}
