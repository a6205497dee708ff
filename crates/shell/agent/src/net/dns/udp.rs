//! DNS over UDP. One thread per socket answers queries inline; only queries that wait for a
//! recursor or a server are spawned as tasks.

use std::{
    io,
    net::Shutdown,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread,
    time::Duration,
};

use dns::{Step, Transport};
use socket2::SockRef;
use tokio::runtime::Handle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    Attempt, QueryOrigin, Shared,
    datagrams::{Client, DatagramSocket},
};

/// Maximum size of a UDP datagram, in bytes.
const MAX_PACKET_BYTES: usize = 65_535;
/// Delay after a receive error, so that a persistent error does not cause a busy loop.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);

struct Worker {
    shared: Arc<Shared>,
    socket: Arc<DatagramSocket>,
    tasks: TaskTracker,
    runtime: Handle,
    stopping: CancellationToken,
}

/// Starts one thread for each socket. The threads exit when `stopping` is cancelled, and are
/// tracked by `tasks`.
pub(super) fn serve(
    shared: &Arc<Shared>,
    sockets: Vec<DatagramSocket>,
    tasks: &TaskTracker,
    stopping: &CancellationToken,
) -> io::Result<()> {
    let sockets: Vec<Arc<DatagramSocket>> = sockets.into_iter().map(Arc::new).collect();
    for (number, socket) in sockets.iter().enumerate() {
        let worker = Worker {
            shared: Arc::clone(shared),
            socket: Arc::clone(socket),
            tasks: tasks.clone(),
            runtime: Handle::current(),
            // A token per thread avoids contention when polling for cancellation.
            stopping: stopping.child_token(),
        };
        let task_token = tasks.token();
        thread::Builder::new().name(format!("dns-udp-{number}")).spawn(move || {
            worker.run();
            drop(task_token);
        })?;
    }
    let stopping = stopping.clone();
    tasks.spawn(async move {
        stopping.cancelled().await;
        for socket in sockets {
            // Shutting down the socket wakes the receiving thread, even though the call returns an
            // error for an unconnected socket.
            let _ = SockRef::from(socket.socket()).shutdown(Shutdown::Both);
        }
    });
    Ok(())
}

impl Worker {
    fn run(&self) {
        let mut buffer = vec![0; MAX_PACKET_BYTES];
        loop {
            let received = self.socket.receive(&mut buffer);
            if self.stopping.is_cancelled() {
                return;
            }
            match received {
                Ok((length, client)) => {
                    if let Some(packet) = buffer.get(..length) {
                        self.handle_packet(packet, &client);
                    }
                }
                Err(error) if is_timeout_or_interrupt(&error) => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to receive a DNS query");
                    // Blocking is fine here: the thread serves only this socket.
                    thread::park_timeout(ERROR_BACKOFF);
                }
            }
        }
    }

    fn handle_packet(&self, packet: &[u8], client: &Client) {
        // Packets are untrusted input and this thread serves many clients, so it must survive a
        // panic.
        let step = catch_unwind(AssertUnwindSafe(|| {
            self.shared.handle_packet(packet, query_origin(client))
        }));
        match step {
            Ok(Attempt { step: Step::Reply(reply), misses, .. }) if misses.is_empty() => {
                send(&self.socket, &reply, client);
            }
            Ok(Attempt { step: Step::Ignore, .. }) => {}
            Ok(attempt) => self.complete_later(attempt, packet.to_vec(), *client),
            Err(_) => {
                tracing::error!(%client, "panic while handling a DNS query; please report this bug")
            }
        }
    }

    fn complete_later(&self, attempt: Attempt, packet: Vec<u8>, client: Client) {
        let slot = match self.shared.admit(&attempt) {
            Ok(slot) => slot,
            Err(Some(reply)) => return send(&self.socket, &reply, &client),
            Err(None) => return,
        };
        let shared = Arc::clone(&self.shared);
        let socket = Arc::clone(&self.socket);
        let stopping = self.stopping.clone();
        let task = async move {
            let reply = shared.complete(attempt, &packet, query_origin(&client));
            if let Some(Some(reply)) = stopping.run_until_cancelled(reply).await {
                send(&socket, &reply, &client);
            }
            drop(slot);
        };
        self.tasks.spawn_on(task, &self.runtime);
    }
}

const fn query_origin(client: &Client) -> QueryOrigin {
    QueryOrigin { transport: Transport::Udp, address: client.address.ip() }
}

fn send(socket: &DatagramSocket, reply: &[u8], client: &Client) {
    if let Err(error) = socket.send(reply, client) {
        tracing::debug!(%error, %client, "failed to send a DNS response");
    }
}

/// Returns `true` if the receive timed out, would block or was interrupted, rather than failed.
fn is_timeout_or_interrupt(error: &io::Error) -> bool {
    use io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
    matches!(error.kind(), Interrupted | TimedOut | WouldBlock)
}
