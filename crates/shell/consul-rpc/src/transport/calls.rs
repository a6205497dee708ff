//! The loop of msgpack calls on one stream: a header and a body each way, one call at a time.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use consul_format::{Value, go};
use futures_util::{AsyncRead, AsyncWrite, AsyncWriteExt};
use rpc::budget::UNAUTHORIZED_TIMEOUT;
use tokio::time::timeout;

use super::{
    client::{Client, IDLE_TIMEOUT, WRITE_TIMEOUT},
    framing::Scanner,
};
use crate::{dispatch::Dispatcher, error::Error, reply::Reply};

const READ_BYTES: usize = 4 << 10;
/// Maximum size of a shared encoding that is copied, to send the response as one frame.
const MAX_COPIED_BYTES: usize = 8 << 10;
const MAX_HEADER_ITEMS: usize = 16;
/// Size that a request may have beyond the largest value. Consul encodes every field, even if it is
/// empty, so a request can be several times as large as its command.
const MAX_OVERHEAD_BYTES: usize = 4 << 20;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Serves calls until the stream ends. If `is_connection` is set, the stream is a whole connection
/// without yamux's pings, so an idle timeout detects a dead agent instead.
pub(super) async fn serve(
    dispatcher: &Dispatcher,
    client: &Client,
    stream: &mut dyn Stream,
    is_connection: bool,
) -> io::Result<()> {
    loop {
        let mut input = Vec::new();
        let idle = client.reserve_stream(0)?;
        let first = poll_fn(|context| poll_append(stream, &mut input, context));
        if is_connection {
            Box::pin(timeout(IDLE_TIMEOUT, first)).await??;
        } else {
            first.await?;
        }
        let mut scanner = Scanner::new(2);
        let limit = max_request_bytes(dispatcher);
        let length = match scanner.scan(&input)? {
            Some(length) => Some(length),
            None => Box::pin(read_up_to(client, stream, &mut input, &mut scanner, limit)).await?,
        };
        let Some(length) = length else {
            Box::pin(refuse(client, stream, input, scanner, limit)).await?;
            continue;
        };
        if length != input.len() {
            return Err(overlapping_call());
        }
        drop(idle);
        // A blocked query holds its request, so free the unused capacity.
        let input = Bytes::from(input.into_boxed_slice());
        let (method, sequence, body) = split_request(&input)?;
        let result = tokio::select! {
            biased;
            result = run(dispatcher, client, method, body, scanner.decoded_bytes()) => result?,
            error = poll_fn(|context| poll_interruption(stream, context)) => return Err(error),
        };
        // Boxed to keep the future of a blocked query small.
        Box::pin(respond(client, stream, method, sequence, result)).await?;
    }
}

/// Returns a size above which no request can become a Raft entry of an acceptable size.
fn max_request_bytes(dispatcher: &Dispatcher) -> usize {
    let value_bytes = dispatcher.agent.server().map_or(0, |it| it.options().max_value_bytes);
    value_bytes.saturating_add(MAX_OVERHEAD_BYTES)
}

/// Reads a request that is too large without storing it, and responds with an error. Closing the
/// stream instead would not tell the agent's client the reason.
async fn refuse(
    client: &Client,
    stream: &mut dyn Stream,
    input: Vec<u8>,
    mut scanner: Scanner,
    limit: usize,
) -> io::Result<()> {
    let start = Bytes::from(input);
    let (method, sequence, _) = split_request(&start)?;
    let _reserved = client.reserve(2 * start.len() + READ_BYTES)?;
    let mut input = start.to_vec();
    let skip = async {
        while scanner.scan(&input)?.is_none() {
            scanner.discard(&mut input);
            poll_fn(|context| poll_append(stream, &mut input, context)).await?;
        }
        io::Result::Ok(())
    };
    timeout(UNAUTHORIZED_TIMEOUT, skip).await??;
    let text = format!(
        "the request is too large: the limit is {limit} bytes; raise limits.kv_max_value_size or \
         limits.txn_max_req_len on the servers"
    );
    respond(client, stream, method, sequence, Err(text.into())).await
}

/// Runs a request's handler. The outer error ends the stream without a response.
async fn run(
    dispatcher: &Dispatcher,
    client: &Client,
    name: &str,
    body: Bytes,
    decoded_bytes: usize,
) -> io::Result<Result<Reply, Error>> {
    let unauthorized = client.reserve_call(body.len(), decoded_bytes)?;
    // Boxed to keep the future of a blocked query small.
    let (method, call) = match Box::pin(dispatcher.start(&client.origin, name, body)).await {
        Ok(started) => started,
        Err(error) => return Ok(Err(error)),
    };
    // Reserve again, because the call's token may have made the connection trusted.
    drop(unauthorized);
    let _reserved = client.reserve_call(call.bytes.len(), decoded_bytes)?;
    let is_blocking = call.options.min_index > 0;
    let _permit = match is_blocking.then(|| client.admit_blocking(dispatcher)).transpose() {
        Ok(permit) => permit,
        Err(error) => {
            let result = Box::pin(client.run_excess(dispatcher.run(method, &call))).await;
            return Ok(result.unwrap_or(Err(error)));
        }
    };
    Ok(dispatcher.run(method, &call).await)
}

/// Returns the method, the sequence number and the body.
fn split_request(input: &Bytes) -> io::Result<(&str, u64, Bytes)> {
    let mut rest = &input[..];
    let header = Value::read_bounded(&mut rest, MAX_HEADER_ITEMS)
        .map_err(|_| io::Error::other("the request's header is malformed"))?;
    Ok((header.text("ServiceMethod"), header.unsigned("Seq"), input.slice_ref(rest)))
}

/// Reads until `scanner` has found the end of a request, and returns the request's length in bytes.
/// The memory budget and the timeout for unauthorized requests apply.
pub(super) async fn read_rest(
    client: &Client,
    stream: &mut dyn Stream,
    input: &mut Vec<u8>,
    scanner: &mut Scanner,
) -> io::Result<usize> {
    let length = read_up_to(client, stream, input, scanner, MAX_OVERHEAD_BYTES).await?;
    length.ok_or_else(|| io::Error::other("the request is too large"))
}

/// Like [`read_rest`], but returns `None` as soon as the request is known to exceed `limit`.
async fn read_up_to(
    client: &Client,
    stream: &mut dyn Stream,
    input: &mut Vec<u8>,
    scanner: &mut Scanner,
    limit: usize,
) -> io::Result<Option<usize>> {
    let reservation = client.reserve(READ_BYTES + input.len())?;
    let read = async {
        while scanner.min_length() <= limit {
            let count = poll_fn(|context| poll_append(stream, input, context)).await?;
            reservation.grow(count).map_err(io::Error::other)?;
            if let Some(length) = scanner.scan(input)? {
                return Ok(Some(length));
            }
        }
        Ok(None)
    };
    timeout(UNAUTHORIZED_TIMEOUT, read).await?
}

/// Reads through a buffer on the stack, so that a waiting stream holds none.
fn poll_append(
    stream: &mut dyn Stream,
    input: &mut Vec<u8>,
    context: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    let mut buffer = [0; READ_BYTES];
    let count = ready!(Pin::new(stream).poll_read(context, &mut buffer))?;
    input.extend_from_slice(&buffer[..count]);
    Poll::Ready(if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(count) })
}

/// Returns an error once the agent abandons the running call. Further input during a call is an
/// error too, because it would otherwise accumulate in yamux's buffers, outside the memory budget.
fn poll_interruption(stream: &mut dyn Stream, context: &mut Context<'_>) -> Poll<io::Error> {
    Pin::new(stream).poll_read(context, &mut [0]).map(|read| match read {
        Ok(0) => io::ErrorKind::UnexpectedEof.into(),
        Ok(_) => overlapping_call(),
        Err(error) => error,
    })
}

fn overlapping_call() -> io::Error {
    io::Error::other("a request arrived before the previous one on its stream was answered")
}

async fn respond(
    client: &Client,
    stream: &mut dyn Stream,
    method: &str,
    sequence: u64,
    result: Result<Reply, Error>,
) -> io::Result<()> {
    let (error, Reply { head, mut shared }) = match result {
        Ok(reply) => (String::new(), reply),
        // Never send an empty error text, which the agent would read as success.
        Err(Error(text)) if text.is_empty() => ("unknown error".to_owned(), Reply::empty()),
        // Send an empty body, because an agent reads one after an error too.
        Err(Error(text)) => (text, Reply::empty()),
    };
    let mut output = go! { "ServiceMethod": method, "Seq": sequence, "Error": error }.to_bytes();
    output.extend(head);
    if shared.len() <= MAX_COPIED_BYTES {
        output.extend_from_slice(&std::mem::take(&mut shared));
    }
    let _reserved = client.reserve_stream(output.len() + shared.len())?;
    for mut rest in [&output[..], &shared[..]] {
        while !rest.is_empty() {
            let write = poll_fn(|context| match Pin::new(&mut *stream).poll_write(context, rest) {
                Poll::Ready(Ok(0)) => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(written) => Poll::Ready(written),
                Poll::Pending => poll_interruption(stream, context).map(Err),
            });
            let written = timeout(WRITE_TIMEOUT, write).await??;
            rest = &rest[written..];
        }
    }
    timeout(WRITE_TIMEOUT, stream.flush()).await?
}
