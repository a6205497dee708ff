//! Accept loops that retry on errors until stopped.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use mesh::{BindAddress, HostPort};
use tokio::{
    net::{TcpListener, TcpSocket, lookup_host},
    task::JoinHandle,
    time::sleep,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    connection::ConnectionContext,
    flows::is_out_of_files,
    handover::Handover,
    socket::{Socket, configure_tcp},
    stats::ListenerStats,
    unix_listener::UnixSocketListener,
};

/// Delay before retrying when an address cannot be bound or file descriptors are exhausted.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay before retrying a port that is in use. A stopping proxy may hold it, and calls are refused
/// from its exit until the next attempt.
const PORT_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Listen backlog. The kernel caps it at `net.core.somaxconn`.
const BACKLOG: u32 = i32::MAX.cast_unsigned();

/// A handle to a running accept loop.
#[derive(Debug)]
pub(crate) struct Listener {
    /// Guard that stops the accept loop when dropped.
    stop: DropGuard,
    task: JoinHandle<Option<()>>,
}

/// An address to listen on.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) address: BindAddress,
    /// The traffic that the port is for, in messages.
    pub(crate) description: String,
    pub(crate) stats: Arc<ListenerStats>,
    pub(crate) handover: Arc<Handover>,
    /// `true` if the port's calls need the tunnels that sites have dialed.
    pub(crate) leads_to_sites: bool,
}

impl Listener {
    /// Spawns a loop that passes each connection to `on_accept`. Binding is retried until it
    /// succeeds.
    pub(crate) fn start(
        connections: &ConnectionContext,
        port: Port,
        on_accept: impl FnMut(Socket, Option<SocketAddr>) + Send + 'static,
        on_file_limit: impl Fn(&io::Error) + Send + Sync + 'static,
    ) -> Self {
        let stop = CancellationToken::new();
        let listening =
            stop.clone().run_until_cancelled_owned(port.listen(on_accept, on_file_limit));
        Self { stop: stop.drop_guard(), task: connections.tasks.spawn(listening) }
    }

    /// Stops listening and waits until the address is released. Established connections stay open.
    pub(crate) async fn close(self) {
        drop(self.stop);
        // An error means that the task panicked, which also dropped its socket.
        let _ = self.task.await;
    }
}

impl Port {
    async fn listen(
        self,
        mut on_accept: impl FnMut(Socket, Option<SocketAddr>),
        on_file_limit: impl Fn(&io::Error),
    ) {
        let name = || self.address.to_string();
        match &self.address {
            BindAddress::Tcp(address) => {
                let bind = || self.handover.listen_tcp(name(), bind_tcp(address));
                let listener = self.bind_with_retry(bind).await;
                loop {
                    match self.accept(|| listener.accept()).await {
                        Ok((stream, from)) => {
                            configure_tcp(&stream);
                            on_accept(Socket::Tcp(stream), Some(from));
                        }
                        Err(error) => self.handle_accept_error(&error, &on_file_limit).await,
                    }
                }
            }
            BindAddress::Unix { path, mode } => {
                let bind = || UnixSocketListener::open(&self.handover, name(), path, mode, BACKLOG);
                let file = self.bind_with_retry(bind).await;
                loop {
                    match self.accept(|| file.listener.accept()).await {
                        Ok((stream, _)) => on_accept(Socket::Unix(stream), None),
                        Err(error) => self.handle_accept_error(&error, &on_file_limit).await,
                    }
                }
            }
        }
    }

    /// Runs `accept`, except while the stage leaves this port's connections to another process.
    async fn accept<F: Future>(&self, accept: impl Fn() -> F) -> F::Output {
        loop {
            self.handover.wait_for(|stage| stage.accepts(self.leads_to_sites)).await;
            tokio::select! {
                biased;
                () = self.handover.wait_for(|stage| !stage.accepts(self.leads_to_sites)) => {}
                accepted = accept() => return accepted,
            }
        }
    }

    async fn handle_accept_error(&self, error: &io::Error, on_file_limit: &impl Fn(&io::Error)) {
        let Self { address, description, .. } = self;
        if is_out_of_files(error) {
            on_file_limit(error);
        }
        if !is_connection_error(error) {
            tracing::warn!("cannot accept connections for {description} on {address}: {error}");
            sleep(RETRY_DELAY).await;
        }
    }

    /// Calls `attempt` until it binds a listener. An error is logged only if it differs from the
    /// previous error, and stays in the proxy's status until then.
    async fn bind_with_retry<L, F>(&self, attempt: impl Fn() -> F) -> L
    where
        F: Future<Output = io::Result<L>>,
        L: Send,
    {
        let Self { address, description, stats, .. } = self;
        loop {
            let mut delay = RETRY_DELAY;
            let text = match attempt().await {
                Ok(listener) => {
                    *stats.bind_error.lock() = None;
                    stats.is_listening.send_replace(true);
                    tracing::info!("listening for {description} on {address}");
                    return listener;
                }
                Err(error) => {
                    if error.kind() == io::ErrorKind::AddrInUse
                        && matches!(address, BindAddress::Tcp(_))
                    {
                        delay = PORT_RETRY_DELAY;
                    }
                    format!(
                        "failed to listen for {description} on {address}: {error}; trying again"
                    )
                }
            };
            if stats.bind_error.lock().replace(text.clone()).as_ref() != Some(&text) {
                tracing::warn!("{text}");
            }
            sleep(delay).await;
        }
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

/// Returns `true` if an accept error affects only that connection, not the listener.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::TcpStream;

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
