//! Queries to upstream recursors, for names outside the agent's domains and for external names that
//! appear in answers.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use config::RecursorStrategy;
use dns::{
    PendingAnswer, Record, Request, Resolved, Step, Transport, Zone,
    recurse::{self, RecursorQuery, ReplyKind},
};
use failures::Failure;
use futures_util::future::join_all;
use rand::seq::SliceRandom;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use super::framing::frame_message;

/// Timeout used when `recursor_timeout` is 0.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a UDP datagram, in bytes.
const MAX_PACKET_BYTES: usize = 65_535;

/// Builds the SERVFAIL reply for a request that cannot be completed, so that the client tries
/// another server. A reply that lacks a result is already a failure.
pub(super) fn failure_reply(step: &Step) -> Option<Vec<u8>> {
    match step {
        Step::Forward(request) => recurse::servfail(request),
        Step::Resolve(pending) => recurse::servfail(&pending.request),
        Step::Reply(reply) => Some(reply.clone()),
        Step::Ignore => None,
    }
}

/// Relays the first recursor answer, or returns SERVFAIL if all fail.
pub(super) async fn forward(
    zone: &Zone,
    request: &Request,
    packet: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    for recursor in ordered_recursors(zone) {
        let outgoing = RecursorQuery::forward(packet, request, rand::random());
        if let Some(reply) = query_recursor(zone, &outgoing, recursor, transport).await {
            return recurse::relay_reply(request, reply, transport);
        }
    }
    let recursors = &zone.config().recursors;
    failures::raise!(warn, Failure::Recursors, "", ?recursors, name = %request.name, "all recursors failed");
    recurse::servfail(request)
}

/// Resolves several names concurrently. Unresolvable names yield no records.
pub(super) async fn resolve(zone: &Zone, pending: &PendingAnswer) -> Resolved {
    let lookups = pending.names.iter().map(async |name| {
        let records: Vec<Record> = resolve_addresses(zone, name, pending.kind).await;
        (name.clone(), records)
    });
    join_all(lookups).await.into_iter().collect()
}

async fn resolve_addresses(
    zone: &Zone,
    name: &dns::DomainName,
    kind: dns::RecordType,
) -> Vec<Record> {
    for recursor in ordered_recursors(zone) {
        let outgoing = RecursorQuery::for_addresses(name, kind, rand::random());
        if let Some(reply) = query_recursor(zone, &outgoing, recursor, Transport::Udp).await {
            return recurse::records(&reply);
        }
    }
    let recursors = &zone.config().recursors;
    failures::raise!(warn, Failure::Recursors, "", ?recursors, %name, "all recursors failed");
    Vec::new()
}

/// Returns the recursors in the order given by the strategy.
fn ordered_recursors(zone: &Zone) -> Vec<SocketAddr> {
    let config = zone.config();
    let mut recursors = config.recursors.clone();
    if config.recursor_strategy == RecursorStrategy::Random {
        recursors.shuffle(&mut rand::rng());
    }
    recursors
}

/// Queries one recursor. Returns `None` on failure or timeout.
async fn query_recursor(
    zone: &Zone,
    outgoing: &RecursorQuery,
    recursor: SocketAddr,
    transport: Transport,
) -> Option<Vec<u8>> {
    let recursor_timeout = match zone.config().recursor_timeout {
        Duration::ZERO => DEFAULT_TIMEOUT,
        recursor_timeout => recursor_timeout,
    };
    let exchange = async {
        match transport {
            Transport::Udp => exchange_udp(outgoing, recursor).await,
            Transport::Tcp => exchange_tcp(outgoing, recursor).await,
        }
    };
    let error = match timeout(recursor_timeout, exchange).await {
        Ok(Ok(Some(reply))) => {
            Failure::Recursors.clear_all();
            return Some(reply);
        }
        Ok(Ok(None)) => io::Error::other("the recursor returned an error"),
        Ok(Err(error)) => error,
        Err(elapsed) => elapsed.into(),
    };
    tracing::debug!(%recursor, %error, "recursion failed");
    None
}

async fn exchange_udp(
    outgoing: &RecursorQuery,
    recursor: SocketAddr,
) -> io::Result<Option<Vec<u8>>> {
    let any: SocketAddr = match recursor {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    // A fresh port and a random ID per query make spoofing harder (RFC 5452).
    let socket = UdpSocket::bind(any).await?;
    socket.connect(recursor).await?;
    socket.send(outgoing.packet()).await?;
    let mut buffer = vec![0; MAX_PACKET_BYTES];
    loop {
        let length = socket.recv(&mut buffer).await?;
        let reply = buffer.get(..length).unwrap_or_default();
        match outgoing.classify(reply) {
            ReplyKind::Answer => return Ok(Some(reply.to_vec())),
            ReplyKind::Failed => return Ok(None),
            ReplyKind::Unrelated => {}
        }
    }
}

async fn exchange_tcp(
    outgoing: &RecursorQuery,
    recursor: SocketAddr,
) -> io::Result<Option<Vec<u8>>> {
    let mut stream = TcpStream::connect(recursor).await?;
    stream.write_all(&frame_message(outgoing.packet())?).await?;
    let mut reply = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut reply).await?;
    Ok((outgoing.classify(&reply) == ReplyKind::Answer).then_some(reply))
}
