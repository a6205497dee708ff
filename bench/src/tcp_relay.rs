//! A loopback TCP relay that counts bytes, and can limit their rate or drop its connections.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

const CHUNK_BYTES: usize = 16 * 1024;
/// Receive buffer of a slow link. The kernel's default would queue many seconds of data.
const SLOW_LINK_BUFFER_BYTES: u32 = 64 * 1024;

/// A running relay. Dropping it closes its connections.
#[derive(Debug)]
pub(crate) struct TcpRelay {
    port: u16,
    link: Arc<Link>,
    connections: Arc<Mutex<JoinSet<io::Result<()>>>>,
    _acceptor: JoinSet<()>,
}

#[derive(Debug)]
struct Link {
    target_port: u16,
    /// Limit for each direction of each connection.
    bytes_per_second: Option<u32>,
    bytes: AtomicU64,
}

impl TcpRelay {
    pub(crate) async fn start(
        target_port: u16,
        bytes_per_second: Option<u32>,
    ) -> Result<Self, String> {
        let describe = |error: io::Error| format!("cannot start a relay: {error}");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(describe)?;
        let port = listener.local_addr().map_err(describe)?.port();
        let link = Arc::new(Link { target_port, bytes_per_second, bytes: AtomicU64::new(0) });
        let connections = Arc::new(Mutex::new(JoinSet::new()));
        let mut acceptor = JoinSet::new();
        acceptor.spawn({
            let link = Arc::clone(&link);
            let connections = Arc::clone(&connections);
            async move {
                while let Ok((client, _)) = listener.accept().await {
                    connections.lock().await.spawn(Arc::clone(&link).relay(client));
                }
            }
        });
        Ok(Self { port, link, connections, _acceptor: acceptor })
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Returns the bytes relayed so far, in both directions.
    pub(crate) fn bytes(&self) -> u64 {
        self.link.bytes.load(Ordering::Relaxed)
    }

    /// Closes all connections, and holds back new ones until `work` has finished.
    pub(crate) async fn disconnect_during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut connections = self.connections.lock().await;
        connections.shutdown().await;
        work.await
    }
}

impl Link {
    async fn relay(self: Arc<Self>, mut client: TcpStream) -> io::Result<()> {
        let socket = TcpSocket::new_v4()?;
        if self.bytes_per_second.is_some() {
            socket.set_recv_buffer_size(SLOW_LINK_BUFFER_BYTES)?;
        }
        let mut target = socket.connect((Ipv4Addr::LOCALHOST, self.target_port).into()).await?;
        client.set_nodelay(true)?;
        target.set_nodelay(true)?;
        let (from_client, to_client) = client.split();
        let (from_target, to_target) = target.split();
        tokio::try_join!(self.copy(from_client, to_target), self.copy(from_target, to_client))?;
        Ok(())
    }

    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 {
                return to.shutdown().await;
            }
            if let Some(rate) = self.bytes_per_second {
                sleep(Duration::from_secs(length as u64) / rate).await;
            }
            self.bytes.fetch_add(length as u64, Ordering::Relaxed);
            to.write_all(&buffer[..length]).await?;
        }
    }
}
