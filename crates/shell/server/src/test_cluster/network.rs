//! An in-memory network whose links can be cut in either direction.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use raft::rt::{self, channel::watch};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split};
use tokio_util::sync::CancellationToken;

const BUFFER_BYTES: usize = 64 << 10;
/// One-way delay. Without it, a busy exchange would keep virtual time from advancing.
const LATENCY: Duration = Duration::from_millis(1);

#[derive(Clone, Default)]
pub(crate) struct Network {
    listeners: Arc<Mutex<BTreeMap<SocketAddr, (rpc::Acceptor, CancellationToken)>>>,
    /// Pairs of sender and receiver between which no bytes flow.
    cuts: watch::Sender<BTreeSet<(IpAddr, IpAddr)>>,
    /// Bytes that each host has sent and received.
    traffic: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
}

/// The dialer of one host.
pub(crate) struct Host(pub(crate) Network, pub(crate) IpAddr);

impl Network {
    pub(crate) fn listen(&self, address: SocketAddr, acceptor: rpc::Acceptor) {
        self.listeners.lock().insert(address, (acceptor, CancellationToken::new()));
    }

    /// Closes the listener's connections and refuses new ones.
    pub(crate) fn close(&self, address: SocketAddr) {
        if let Some((_, stop)) = self.listeners.lock().remove(&address) {
            stop.cancel();
        }
    }

    /// Holds back the bytes from one host to another without closing their connections.
    pub(crate) fn cut(&self, from: IpAddr, to: IpAddr) {
        self.cuts.send_modify(|cuts| _ = cuts.insert((from, to)));
    }

    /// Restores all links. Bytes that were held back are delivered.
    pub(crate) fn heal(&self) {
        self.cuts.send_modify(BTreeSet::clear);
    }

    /// Returns the bytes that a host has sent and received since the previous call.
    pub(crate) fn take_traffic(&self, host: IpAddr) -> usize {
        self.traffic.lock().remove(&host).unwrap_or(0)
    }

    async fn traverse(&self, link: (IpAddr, IpAddr)) {
        rt::sleep(LATENCY).await;
        self.cuts.subscribe().wait_for(|cuts| !cuts.contains(&link)).await.unwrap();
    }

    async fn carry(
        self,
        link: (IpAddr, IpAddr),
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            self.traverse(link).await;
            for host in [link.0, link.1] {
                *self.traffic.lock().entry(host).or_default() += length;
            }
            match length {
                0 => return to.shutdown().await,
                _ => to.write_all(&buffer[..length]).await?,
            }
        }
    }
}

impl rpc::Dial for Host {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn rpc::Io>>> {
        let (network, from, to) = (self.0.clone(), self.1, address.ip());
        async move {
            network.traverse((from, to)).await;
            let listener = network.listeners.lock().get(&address).cloned();
            let (acceptor, stop) = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
            let ((client, near), (far, server)) = (duplex(BUFFER_BYTES), duplex(BUFFER_BYTES));
            let ((near_read, near_write), (far_read, far_write)) = (split(near), split(far));
            rt::spawn(network.clone().carry((from, to), near_read, far_write));
            rt::spawn(network.carry((to, from), far_read, near_write));
            rt::spawn(acceptor.serve(server, SocketAddr::new(from, 50_000), stop));
            Ok(Box::new(client) as Box<dyn rpc::Io>)
        }
        .boxed()
    }
}
