//! DNS over TCP: sequential, length-prefixed messages (RFC 7766).

use std::{
    io,
    net::{IpAddr, TcpListener as BoundListener},
    sync::Arc,
    time::Duration,
};

use dns::Transport;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{QueryOrigin, Shared, framing::frame_message};
use crate::Connections;

/// Maximum number of connections per listener. Further connections wait in the accept backlog.
const MAX_CONNECTIONS: usize = 1_024;
/// Maximum number of connections per client address.
const MAX_CONNECTIONS_PER_CLIENT: usize = 256;
/// Idle timeout between queries.
const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout for reading a message body or writing a response.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay after an accept error.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Spawns a task that accepts connections until `stopping` is cancelled.
pub(super) fn serve(
    shared: &Arc<Shared>,
    listener: BoundListener,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let shared = Arc::clone(shared);
    let stop = stopping.clone();
    let tracker = tasks.clone();
    tasks.spawn(async move {
        stop.run_until_cancelled(accept_loop(&shared, &listener, &tracker, &stop)).await;
    });
    Ok(())
}

async fn accept_loop(
    shared: &Arc<Shared>,
    listener: &TcpListener,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let connections = Connections::default();
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, client)) => {
                let Some(permit) = connections.try_acquire(client.ip(), MAX_CONNECTIONS_PER_CLIENT)
                else {
                    tracing::debug!(%client, "DNS connection dropped: per-client connection limit reached");
                    continue;
                };
                let shared = Arc::clone(shared);
                let stopping = stopping.clone();
                tasks.spawn(async move {
                    let served = stopping
                        .run_until_cancelled(serve_connection(&shared, stream, client.ip()))
                        .await;
                    if let Some(Err(error)) = served {
                        tracing::debug!(%error, %client, "DNS connection ended");
                    }
                    drop((slot, permit));
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a DNS connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn serve_connection(
    shared: &Shared,
    mut stream: TcpStream,
    address: IpAddr,
) -> io::Result<()> {
    let origin = QueryOrigin { transport: Transport::Tcp, address };
    stream.set_nodelay(true)?;
    loop {
        let length = match timeout(IDLE_TIMEOUT, stream.read_u16()).await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(_) => return Ok(()),
            Ok(length) => usize::from(length?),
        };
        let mut packet = vec![0; length];
        timeout(MESSAGE_TIMEOUT, stream.read_exact(&mut packet)).await??;
        let reply = shared.answer(&packet, origin).await;
        // The packet was not a query: close the connection without a response.
        let Some(reply) = reply else { return Ok(()) };
        timeout(MESSAGE_TIMEOUT, stream.write_all(&frame_message(&reply)?)).await??;
    }
}
