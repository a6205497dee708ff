//! The sockets of simulated processes, relayed over turmoil's TCP by one kernel per host.
//!
//! turmoil delays and drops segments, but never retransmits one. A partition that TCP survives is
//! therefore simulated here: the receiving kernel holds the bytes back until the link is released.
//! A host without a kernel connects directly, which is much cheaper and allows only resets.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    io::{
        AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex, split,
    },
    sync::{mpsc, oneshot, watch},
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use turmoil::net::{TcpListener, TcpStream};

pub(crate) const RPC_PORT: u16 = 8300;
pub(crate) const GRPC_TLS_PORT: u16 = 8503;
const SOCKET_BUFFER_BYTES: usize = 64 << 10;
const SEGMENT_BYTES: usize = 8 << 10;
const BACKLOG: usize = 1_024;

/// A sender and a receiver.
pub(crate) type Link = (IpAddr, IpAddr);
pub(crate) type Listener = mpsc::Receiver<(DuplexStream, SocketAddr)>;
type DialRequest = (SocketAddr, oneshot::Sender<io::Result<DuplexStream>>);

#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    sockets: Arc<Mutex<Sockets>>,
    /// Number of faults that hold each link.
    holds: watch::Sender<BTreeMap<Link, usize>>,
}

#[derive(Debug, Default)]
struct Sockets {
    kernels: BTreeMap<IpAddr, mpsc::Sender<DialRequest>>,
    listeners: BTreeMap<SocketAddr, mpsc::Sender<(DuplexStream, SocketAddr)>>,
    /// The signal that resets a host's current connections.
    resets: BTreeMap<IpAddr, CancellationToken>,
}

impl Network {
    pub(crate) fn hold(&self, links: &[Link]) {
        self.holds.send_modify(|holds| {
            links.iter().for_each(|link| *holds.entry(*link).or_default() += 1);
        });
    }

    pub(crate) fn release(&self, links: &[Link]) {
        self.holds.send_modify(|holds| {
            links.iter().for_each(|link| _ = holds.entry(*link).and_modify(|count| *count -= 1));
            holds.retain(|_, count| *count > 0);
        });
    }

    pub(crate) fn is_open(&self, link: Link) -> bool {
        !self.holds.borrow().contains_key(&link)
    }

    /// Closes all connections of a host, and discards the bytes that it has not passed on yet.
    pub(crate) fn reset(&self, ip: IpAddr) {
        if let Some(reset) = self.sockets.lock().resets.remove(&ip) {
            reset.cancel();
        }
    }

    pub(crate) fn listen(&self, address: SocketAddr) -> Listener {
        let (sender, listener) = mpsc::channel(BACKLOG);
        self.sockets.lock().listeners.insert(address, sender);
        listener
    }

    pub(crate) fn dialer(&self, ip: IpAddr) -> Arc<dyn rpc::Dial> {
        Arc::new(Dialer(self.clone(), ip))
    }

    /// Runs the software of a turmoil host.
    pub(crate) async fn run_kernel(self, ip: IpAddr) -> turmoil::Result {
        let (requests, mut dials) = mpsc::channel(BACKLOG);
        self.sockets.lock().kernels.insert(ip, requests);
        for port in [RPC_PORT, GRPC_TLS_PORT] {
            let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?;
            tokio::spawn(self.clone().accept(listener, SocketAddr::new(ip, port)));
        }
        while let Some((address, reply)) = dials.recv().await {
            tokio::spawn(self.clone().connect(ip, address, reply));
        }
        Ok(())
    }

    async fn accept(self, listener: TcpListener, local: SocketAddr) {
        while let Ok((tcp, remote)) = listener.accept().await {
            let socket = self.relay(tcp, local.ip(), remote.ip());
            if let Some(process) = self.sockets.lock().listeners.get(&local) {
                drop(process.try_send((socket, remote)));
            }
        }
    }

    async fn connect(
        self,
        local: IpAddr,
        remote: SocketAddr,
        reply: oneshot::Sender<io::Result<DuplexStream>>,
    ) {
        self.traverse((local, remote.ip())).await;
        self.traverse((remote.ip(), local)).await;
        let is_listening =
            self.sockets.lock().listeners.get(&remote).is_some_and(|it| !it.is_closed());
        if is_listening && !reply.is_closed() {
            let connected = TcpStream::connect(remote).await;
            drop(reply.send(connected.map(|tcp| self.relay(tcp, local, remote.ip()))));
        }
    }

    async fn traverse(&self, link: Link) {
        if !self.is_open(link) {
            drop(self.holds.subscribe().wait_for(|holds| !holds.contains_key(&link)).await);
        }
    }

    /// Starts to copy between `tcp` and the returned socket.
    fn relay(&self, mut tcp: TcpStream, local: IpAddr, remote: IpAddr) -> DuplexStream {
        let (socket, kernel_end) = duplex(SOCKET_BUFFER_BYTES);
        let reset = self.sockets.lock().resets.entry(local).or_default().clone();
        let network = self.clone();
        tokio::spawn(async move {
            let ((mut from_tcp, mut to_tcp), (mut from_process, mut to_process)) =
                (split(&mut tcp), split(kernel_end));
            let inbound = async {
                let mut buffer = vec![0; SEGMENT_BYTES];
                loop {
                    let read = from_tcp.read(&mut buffer).await;
                    network.traverse((remote, local)).await;
                    match read? {
                        0 => return to_process.shutdown().await,
                        length => to_process.write_all(&buffer[..length]).await?,
                    }
                }
            };
            let outbound = async {
                let copied = tokio::io::copy(&mut from_process, &mut to_tcp).await;
                if copied.is_err() {
                    // The other host's reset must cross the link too.
                    network.traverse((remote, local)).await;
                }
                copied.and(to_tcp.shutdown().await)
            };
            tokio::select! {
                biased;
                () = reset.cancelled() => {}
                _ = futures_util::future::try_join(inbound, outbound) => {}
            }
        });
        socket
    }
}

/// The dialer's end of a direct connection. It fails once either host is reset.
struct DirectSocket {
    stream: DuplexStream,
    resets: [Pin<Box<WaitForCancellationFutureOwned>>; 2],
}

impl AsyncRead for DirectSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.resets.iter_mut().any(|reset| reset.poll_unpin(context).is_ready()) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for DirectSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

struct Dialer(Network, IpAddr);

impl rpc::Dial for Dialer {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn rpc::Io>>> {
        let (reply, connected) = oneshot::channel();
        let mut sockets = self.0.sockets.lock();
        if let Some(kernel) = sockets.kernels.get(&self.1) {
            drop(kernel.try_send((address, reply)));
        } else if let Some(listener) = sockets.listeners.get(&address) {
            let (ours, theirs) = duplex(SOCKET_BUFFER_BYTES);
            if listener.try_send((theirs, SocketAddr::new(self.1, 0))).is_ok() {
                let resets = [self.1, address.ip()].map(|ip| {
                    Box::pin(sockets.resets.entry(ip).or_default().clone().cancelled_owned())
                });
                let socket: Box<dyn rpc::Io> = Box::new(DirectSocket { stream: ours, resets });
                return std::future::ready(Ok(socket)).boxed();
            }
        }
        async move {
            let socket = connected.await.map_err(|_| io::ErrorKind::ConnectionRefused)??;
            Ok(Box::new(socket) as Box<dyn rpc::Io>)
        }
        .boxed()
    }
}
