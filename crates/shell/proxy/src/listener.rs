//! Accept loops that retry on errors until stopped.

use std::{fmt::Display, io, net::SocketAddr, time::Duration};

use mesh::{BindAddress, HostPort};
use tokio::{
    net::{TcpListener, TcpSocket, TcpStream, lookup_host},
    task::JoinHandle,
    time::sleep,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    connection::ConnectionContext,
    socket::{Socket, configure_tcp},
    unix_listener::UnixSocketListener,
};

/// Delay before retrying when the address is in use or file descriptors are exhausted.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Listen backlog. The kernel caps it at `net.core.somaxconn`.
const BACKLOG: u32 = i32::MAX.cast_unsigned();

/// A handle to a running accept loop.
#[derive(Debug)]
pub(crate) struct Listener {
    /// Guard that stops the accept loop when dropped.
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl Listener {
    /// Spawns a loop that passes each connection to `on_accept`. Binding is retried until it
    /// succeeds.
    pub(crate) fn start(
        connections: &ConnectionContext,
        addr: BindAddress,
        description: String,
        mut on_accept: impl FnMut(Socket, Option<SocketAddr>) + Send + 'static,
    ) -> Self {
        match addr {
            BindAddress::Tcp(addr) => Self::spawn(connections, async move {
                let on_accept = |stream, from| on_accept(Socket::Tcp(stream), Some(from));
                listen(&addr, &description, on_accept).await;
            }),
            BindAddress::Unix { path, mode } => Self::spawn(connections, async move {
                let file = bind_with_retry(&path, &description, || {
                    UnixSocketListener::bind(&path, &mode, BACKLOG)
                })
                .await;
                loop {
                    match file.listener.accept().await {
                        Ok((stream, _)) => on_accept(Socket::Unix(stream), None),
                        Err(error) => handle_accept_error(&error, &path, &description).await,
                    }
                }
            }),
        }
    }

    fn spawn(
        connections: &ConnectionContext,
        listen: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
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

async fn listen(
    addr: &HostPort,
    description: &str,
    mut on_accept: impl FnMut(TcpStream, SocketAddr),
) {
    let listener = bind_with_retry(addr, description, || bind_tcp(addr)).await;
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                configure_tcp(&stream);
                on_accept(stream, from);
            }
            Err(error) => handle_accept_error(&error, addr, description).await,
        }
    }
}

async fn handle_accept_error(error: &io::Error, addr: &impl Display, description: &str) {
    if !is_connection_error(error) {
        tracing::warn!("cannot accept connections for {description} on {addr}: {error}");
        sleep(RETRY_DELAY).await;
    }
}

/// Binds a TCP listener to the first usable address that the host name resolves to.
async fn bind_tcp(addr: &HostPort) -> io::Result<TcpListener> {
    let listen = |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    let mut result = Err(io::Error::other("the host name resolved to no addresses"));
    for address in lookup_host((&*addr.address, addr.port)).await? {
        result = result.or_else(|_| listen(address));
    }
    result
}

/// Calls `attempt` until it binds a listener. An error is logged only if it differs from the
/// previous error.
async fn bind_with_retry<L, F>(addr: &impl Display, description: &str, attempt: impl Fn() -> F) -> L
where
    F: Future<Output = io::Result<L>>,
    L: Send,
{
    let mut last_error = None;
    loop {
        match attempt().await {
            Ok(listener) => {
                tracing::info!("listening for {description} on {addr}");
                return listener;
            }
            Err(error) => {
                let text = error.to_string();
                if last_error.as_ref() != Some(&text) {
                    tracing::warn!(
                        "failed to listen for {description} on {addr}: {text}; trying again"
                    );
                    last_error = Some(text);
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Returns `true` if an accept error affects only that connection, not the listener.
fn is_connection_error(error: &io::Error) -> bool {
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
        let listener = bind_tcp(&HostPort { address: "127.0.0.1".into(), port: 0 }).await.unwrap();
        let address = listener.local_addr().unwrap();
        for number in 0..burst {
            // The test never calls `accept`, so a connection that does not fit in the backlog would
            // time out.
            let connected =
                tokio::time::timeout(Duration::from_secs(30), TcpStream::connect(address));
            connected
                .await
                .unwrap_or_else(|_| panic!("the backlog held only {number} connections"))
                .unwrap();
        }
    }
}
