//! TCP exchanges: one request and at most one response per connection.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use gossip::{
    Admission, Dial, PoolState, Rejection,
    codec::{DecodeError, Framer, Ping, PushPull, StreamMessage},
};
use model::member::tag;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, sleep, timeout},
};
use tracing::debug;

use crate::{
    error::JoinError,
    incoming::{Eviction, Incoming},
    requests,
    shared::Shared,
};

/// Time limit of an exchange.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent exchanges that the pool's timers start.
const MAX_OUTGOING: usize = 16;
const READ_CHUNK_LEN: usize = 16 << 10;
/// Bounds of the wait for a member whose name and node ID a joining agent claims.
const MIN_VERIFY_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_VERIFY_TIMEOUT: Duration = Duration::from_secs(4);
/// Pause after a failed `accept`, which usually means that file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
enum StreamError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// The bytes of a message, with their share of the buffer budget.
struct Frame {
    bytes: Vec<u8>,
    budget: Option<OwnedSemaphorePermit>,
}

/// A received message, which counts against the buffer budget until it is dropped.
pub(crate) struct Received {
    pub(crate) message: StreamMessage,
    _budget: Option<OwnedSemaphorePermit>,
}

pub(crate) async fn accept(shared: Arc<Shared>, listener: TcpListener) {
    let mut incoming = Incoming::new();
    loop {
        let (socket, source) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                shared.warnings.warn(format_args!("failed to accept a connection: {error}"));
                sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        if !shared.options.config.allows(source.ip()) {
            let reason = Rejection::AddressNotAllowed(source.ip().to_canonical());
            shared.warnings.warn(format_args!("closed a connection: {reason}"));
            continue;
        }
        shared.options.metrics.count("memberlist.tcp.accept");
        let (permit, eviction) = incoming.admit(source.ip().to_canonical()).await;
        let task_shared = shared.clone();
        shared.spawn(async move {
            let served =
                timeout(STREAM_TIMEOUT, serve(&task_shared, socket, source, eviction)).await;
            if let Err(error) = served.map_err(io::Error::from).flatten() {
                debug!("memberlist: the exchange with {source} failed: {error}");
            }
            drop(permit);
        });
    }
}

async fn serve(
    shared: &Shared,
    mut socket: TcpStream,
    source: SocketAddr,
    eviction: Eviction,
) -> io::Result<()> {
    let warn = |error: &dyn std::fmt::Display| {
        shared.warnings.warn(format_args!("rejected a request from {source}: {error}"));
    };
    let frame = tokio::select! {
        biased;
        frame = read_frame(shared, &mut socket) => frame,
        _ = eviction => return Err(io::Error::other("it was idle at the connection limit")),
    };
    let request = async { decode(shared, frame?, true).await };
    let request = match request.await {
        Ok(request) => request,
        Err(StreamError::Io(error)) => return Err(error),
        Err(StreamError::Decode(error)) => {
            shared.undecryptable.record(source.ip(), error, Instant::now());
            warn(&error);
            let response = StreamMessage::Error { text: error.to_string(), duplicate_id: false };
            return send(shared, &mut socket, response, false).await;
        }
    };
    let response = match request.message {
        StreamMessage::Ping(ping) if shared.read(|pool| pool.accepts_ping(&ping)) => {
            StreamMessage::Ack { sequence: ping.sequence }
        }
        StreamMessage::PushPull(remote) => match admit(shared, &remote).await {
            Ok(local) => StreamMessage::PushPull(local),
            Err(rejection) => {
                let is_sender = |name| remote.sender.as_ref().is_none_or(|sender| sender == name);
                let sender = remote.nodes.iter().find(|(alive, _)| is_sender(&alive.name));
                match sender.filter(|_| remote.join && rejection != Rejection::Stopped) {
                    Some((joiner, _)) => shared.warnings.refused_join(source, joiner, &rejection),
                    None => warn(&rejection),
                }
                error_response(shared, rejection)
            }
        },
        StreamMessage::User(body) => match shared.responder.get().zip(requests::payload(&body)) {
            Some((responder, payload)) => requests::wrap(&responder.respond(payload).await),
            None => {
                let handled = shared.update(|pool, now| pool.handle_stream_user(body, now));
                return handled.map_err(io::Error::other);
            }
        },
        _ => return Ok(()),
    };
    send(shared, &mut socket, response, false).await
}

/// Merges a request, after checking that any member whose identity it claims is gone.
async fn admit(shared: &Shared, remote: &PushPull) -> Result<PushPull, Rejection> {
    let wait = shared.options.config.timing.probe_interval;
    let wait = wait.clamp(MIN_VERIFY_TIMEOUT, MAX_VERIFY_TIMEOUT);
    let mut unreachable = Vec::new();
    loop {
        match shared.update(|pool, now| pool.merge_request(remote, &unreachable, now)) {
            Admission::Accepted(local) => return Ok(local),
            Admission::Rejected(rejection) => return Err(rejection),
            Admission::Verify { holder, ping, rejection } => {
                if is_acked(shared, holder.address, ping, wait).await {
                    return Err(rejection);
                }
                unreachable.push(holder);
            }
        }
    }
}

/// Words a rejection for the requester, to which this member is the one in the wrong datacenter.
fn error_response(shared: &Shared, mut rejection: Rejection) -> StreamMessage {
    let config = &shared.options.config;
    if let Rejection::WrongDatacenter { name, datacenter } = &mut rejection {
        *name = config.name.clone();
        *datacenter = config.tags.get(tag::DATACENTER).cloned().unwrap_or_default();
    }
    let duplicate_id = matches!(rejection, Rejection::IdInUse { .. });
    StreamMessage::Error { text: rejection.to_string(), duplicate_id }
}

/// Runs the exchanges that the pool's timers ask for.
pub(crate) async fn dial_requested(shared: Arc<Shared>, mut dials: mpsc::Receiver<Dial>) {
    let permits = Arc::new(Semaphore::new(MAX_OUTGOING));
    while let Ok(permit) = permits.clone().acquire_owned().await
        && let Some(dial) = dials.recv().await
    {
        let task_shared = shared.clone();
        shared.spawn(async move {
            run_dial(&task_shared, dial).await;
            drop(permit);
        });
    }
}

async fn run_dial(shared: &Shared, dial: Dial) {
    match dial {
        Dial::Ping { to, ping, timeout } => {
            let sequence = ping.sequence;
            if is_acked(shared, to, ping, timeout).await {
                shared.update(|pool, _| pool.handle_stream_ack(sequence));
            }
        }
        Dial::PushPull { to, join } => match push_pull(shared, to, join).await {
            Err(JoinError::Rejected(reason)) => {
                shared.warnings.warn(format_args!("failed to exchange state with {to}: {reason}"));
            }
            Err(error) => debug!("memberlist: failed to exchange state with {to}: {error}"),
            Ok(()) => {}
        },
    }
}

pub(crate) async fn join(shared: &Shared, address: SocketAddr) -> Result<(), JoinError> {
    if *shared.pool_state.borrow() != PoolState::Alive {
        return Err(JoinError::Stopped);
    }
    let joined = shared.stop.run_until_cancelled(push_pull(shared, address, true)).await;
    joined.unwrap_or(Err(JoinError::Stopped))
}

async fn push_pull(shared: &Shared, address: SocketAddr, join: bool) -> Result<(), JoinError> {
    let start = Instant::now();
    let request = || StreamMessage::PushPull(shared.read(|pool| pool.local_state(join)));
    let response = exchange(shared, address, request, STREAM_TIMEOUT).await?;
    let (text, duplicate_id) = match response.message {
        StreamMessage::PushPull(remote) => {
            let remote = PushPull { join, ..remote };
            match shared.update_and_publish(|pool, now| pool.merge_response(&remote, now)) {
                Ok(()) => {
                    shared.options.metrics.measure_since("memberlist.pushPullNode", start);
                    return Ok(());
                }
                Err(Rejection::Stopped) => return Err(JoinError::Stopped),
                Err(other) => (other.to_string(), matches!(other, Rejection::IdInUse { .. })),
            }
        }
        StreamMessage::Error { text, duplicate_id } => (text, duplicate_id),
        _ => return Err(DecodeError::Malformed.into()),
    };
    Err(JoinError::Rejected(match (duplicate_id, &shared.options.data_dir) {
        (true, Some(dir)) => format!("{text} Delete node-id in {} or set node_id", dir.display()),
        (true, None) => format!("{text} Set another node_id"),
        (false, _) => text,
    }))
}

pub(crate) async fn is_acked(
    shared: &Shared,
    address: SocketAddr,
    ping: Ping,
    limit: Duration,
) -> bool {
    let expected = StreamMessage::Ack { sequence: ping.sequence };
    let response = exchange(shared, address, || StreamMessage::Ping(ping), limit).await;
    response.is_ok_and(|response| response.message == expected)
}

pub(crate) async fn exchange(
    shared: &Shared,
    address: SocketAddr,
    request: impl FnOnce() -> StreamMessage,
    limit: Duration,
) -> Result<Received, JoinError> {
    if !shared.options.config.allows(address.ip()) {
        return Err(JoinError::Rejected(Rejection::AddressNotAllowed(address.ip()).to_string()));
    }
    let mut operation = "dial";
    let steps = async {
        let mut socket = connect(shared, address).await?;
        shared.options.metrics.count("memberlist.tcp.connect");
        operation = "write";
        send(shared, &mut socket, request(), true).await?;
        operation = "read";
        decode(shared, read_frame(shared, &mut socket).await?, false).await
    };
    match timeout(limit, steps).await.unwrap_or_else(|late| Err(StreamError::Io(late.into()))) {
        Ok(response) => Ok(response),
        Err(StreamError::Io(source)) => Err(JoinError::Unreachable { operation, address, source }),
        Err(StreamError::Decode(error)) => {
            shared.undecryptable.record(address.ip(), error, Instant::now());
            Err(error.into())
        }
    }
}

async fn connect(shared: &Shared, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // The other side checks the source against its allowed networks, as it does for packets.
    let is_usable =
        |ip: &std::net::IpAddr| !ip.is_unspecified() && ip.is_ipv4() == address.is_ipv4();
    let is_restricted = !shared.options.config.allowed_networks.is_empty();
    if let Some(ip) = shared.local_ip.filter(|ip| is_restricted && is_usable(ip)) {
        socket.bind(SocketAddr::new(ip, 0))?;
    }
    socket.connect(address).await
}

async fn send(
    shared: &Shared,
    socket: &mut TcpStream,
    message: StreamMessage,
    is_request: bool,
) -> io::Result<()> {
    let is_large = matches!(&message, StreamMessage::PushPull(state) if state.nodes.len() > 64);
    let envelope = shared.envelope();
    let sealed = run_codec(shared, is_large, move || envelope.seal_stream(&message, is_request));
    let bytes = sealed.await?.ok_or_else(|| io::Error::other("failed to encrypt the message"))?;
    socket.write_all(&bytes).await?;
    shared.options.metrics.add("memberlist.tcp.sent", bytes.len() as f64);
    Ok(())
}

async fn read_frame(shared: &Shared, socket: &mut TcpStream) -> Result<Frame, StreamError> {
    let mut bytes = Vec::new();
    let mut framer = Framer::default();
    let mut budget: Option<OwnedSemaphorePermit> = None;
    while !framer.is_complete(&bytes)? {
        // The first chunk is free, so that pings get through when large states use up the budget.
        let len = (&mut *socket).take(READ_CHUNK_LEN as u64).read_buf(&mut bytes).await?;
        if len == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        if bytes.len() > READ_CHUNK_LEN {
            let permit = shared.buffer_budget.clone().try_acquire_many_owned(len as u32);
            let permit = permit.map_err(|_| io::Error::other("too many large state exchanges"))?;
            match &mut budget {
                Some(budget) => budget.merge(permit),
                None => budget = Some(permit),
            }
        }
    }
    Ok(Frame { bytes, budget })
}

async fn decode(shared: &Shared, frame: Frame, is_request: bool) -> Result<Received, StreamError> {
    let Frame { bytes, budget } = frame;
    let envelope = shared.envelope();
    let is_large = bytes.len() > 2_048;
    let message = run_codec(shared, is_large, move || envelope.open_stream(&bytes, is_request));
    Ok(Received { message: message.await??, _budget: budget })
}

/// Keeps the compression of large states, which takes milliseconds, off the runtime's threads.
async fn run_codec<T: Send + 'static>(
    shared: &Shared,
    is_large: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if !is_large {
        return Ok(work());
    }
    let permit = shared.codec_permit.clone().acquire_owned().await;
    let task = shared.tasks.spawn_blocking(move || (work(), permit).0);
    task.await.map_err(io::Error::other)
}
