//! Accept loops that retry on errors until stopped.

use std::{fmt::Display, io, net::SocketAddr, time::Duration};

use mesh::{Bind, Listen};
use tokio::{
    net::{TcpListener, TcpSocket, TcpStream, lookup_host},
    task::JoinHandle,
    time::sleep,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    connection::Connections,
    socket::{Local, prepare},
    unix_listener::SocketFile,
};

/// Delay before retrying when the address is in use or file descriptors are exhausted.
const PAUSE: Duration = Duration::from_secs(1);
/// The kernel lowers this to its maximum (`net.core.somaxconn`).
const BACKLOG: u32 = i32::MAX.cast_unsigned();

/// A handle to a running accept loop.
#[derive(Debug)]
pub(crate) struct Listener {
    /// Stops the task on drop.
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl Listener {
    /// Spawns a loop that passes each connection to `take`. Binding is retried until it succeeds.
    pub(crate) fn start(
        connections: &Connections,
        at: Listen,
        what: String,
        take: impl FnMut(TcpStream, SocketAddr) + Send + 'static,
    ) -> Self {
        Self::spawn(connections, async move { listen(&at, &what, take).await })
    }

    /// Like [`Self::start`], for an upstream listener, which may also be a Unix socket.
    pub(crate) fn start_local(
        connections: &Connections,
        at: Bind,
        what: String,
        mut take: impl FnMut(Local) + Send + 'static,
    ) -> Self {
        match at {
            Bind::Tcp(at) => {
                Self::start(connections, at, what, move |stream, _| take(Local::Tcp(stream)))
            }
            Bind::Unix { path, mode } => Self::spawn(connections, async move {
                let file = bind(&path, &what, || SocketFile::bind(&path, &mode, BACKLOG)).await;
                loop {
                    match file.listener.accept().await {
                        Ok((stream, _)) => take(Local::Unix(stream)),
                        Err(error) => pause_after(&error, &path, &what).await,
                    }
                }
            }),
        }
    }

    fn spawn(connections: &Connections, listen: impl Future<Output = ()> + Send + 'static) -> Self {
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let task = connections.tasks.spawn(async move {
            tokio::select! {
                () = stopped => {}
                () = listen => {}
            }
        });
        Self { stop: stop.drop_guard(), task }
    }

    /// Stops listening and waits until the address is released. Established connections stay open.
    pub(crate) async fn close(self) {
        drop(self.stop);
        // An error means that the task panicked, which also dropped its socket.
        let _ = self.task.await;
    }
}

async fn listen(at: &Listen, what: &str, mut take: impl FnMut(TcpStream, SocketAddr)) {
    let listener = bind(at, what, || bind_tcp(at)).await;
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                prepare(&stream);
                take(stream, from);
            }
            Err(error) => pause_after(&error, at, what).await,
        }
    }
}

async fn pause_after(error: &io::Error, at: &impl Display, what: &str) {
    if !is_of_one_connection(error) {
        tracing::warn!("cannot accept connections for {what} on {at}: {error}");
        sleep(PAUSE).await;
    }
}

/// Binds the first usable address that the host resolves to.
async fn bind_tcp(at: &Listen) -> io::Result<TcpListener> {
    let listen = |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    let mut result = Err(io::Error::other("the host has no address"));
    for address in lookup_host((&*at.address, at.port)).await? {
        result = result.or_else(|_| listen(address));
    }
    result
}

/// Repeats `attempt` until it yields a listener.
async fn bind<L, F>(at: &impl Display, what: &str, attempt: impl Fn() -> F) -> L
where
    F: Future<Output = io::Result<L>>,
    L: Send,
{
    let mut said = None;
    loop {
        match attempt().await {
            Ok(listener) => {
                tracing::info!("listening for {what} on {at}");
                return listener;
            }
            Err(error) => {
                let text = error.to_string();
                if said.as_ref() != Some(&text) {
                    tracing::warn!("failed to listen for {what} on {at}: {text}; trying again");
                    said = Some(text);
                }
                sleep(PAUSE).await;
            }
        }
    }
}

/// Returns `true` if an accept error affects only that connection, not the listener.
fn is_of_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn backlog_holds_more_than_128_connections() {
        let maximum = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let burst = maximum.trim().parse::<usize>().unwrap().min(300);
        let listener = bind_tcp(&Listen { address: "127.0.0.1".into(), port: 0 }).await.unwrap();
        let address = listener.local_addr().unwrap();
        for number in 0..burst {
            // Nothing is accepted, so a connection beyond the backlog never completes.
            let connected =
                tokio::time::timeout(Duration::from_secs(30), TcpStream::connect(address));
            connected.await.unwrap_or_else(|_| panic!("the backlog is {number}")).unwrap();
        }
    }
}
