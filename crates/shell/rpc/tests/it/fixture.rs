//! A server with a few test methods, and a dialer that connects to it in memory.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream};
use rpc::{
    AUTO_ENCRYPT_METHOD, Acceptor, Body, CallError, Client, Dial, Handler, Hello, Io, Lane,
    LocalServer, Peer, Rejection, Tls, Trust,
};
use tokio::{
    io::{DuplexStream, copy_bidirectional, duplex},
    sync::watch,
};
use tokio_util::sync::CancellationToken;

pub(crate) const ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 8300);

#[derive(Default)]
pub(crate) struct Methods {
    /// Calls of `block` and `endless` that have not been dropped.
    pub(crate) running: watch::Sender<usize>,
    pub(crate) produced_bytes: AtomicUsize,
    /// Once this is set, the handler describes a server.
    pub(crate) trust: OnceLock<Trust>,
}

struct Running(Arc<Methods>);

impl Running {
    fn new(methods: Arc<Methods>) -> Self {
        methods.running.send_modify(|count| *count += 1);
        Self(methods)
    }

    fn produce(&self) -> Result<Bytes, String> {
        self.0.produced_bytes.fetch_add(1 << 16, SeqCst);
        Ok(vec![0; 1 << 16].into())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.running.send_modify(|count| *count -= 1);
    }
}

impl Handler for Methods {
    fn handle(
        self: Arc<Self>,
        peer: Arc<Peer>,
        method: &str,
        request: Body,
    ) -> BoxFuture<'static, Result<Body, Rejection>> {
        let method = method.to_owned();
        Box::pin(async move {
            match method.as_str() {
                "echo" | AUTO_ENCRYPT_METHOD => Ok(request.bytes().await?.into()),
                "small" => Ok(request.bytes_up_to(100).await?.into()),
                "relay" => Ok(request),
                "role" => {
                    let role = format!("{} {}", peer.is_server(), peer.has_server_certificate());
                    Ok(role.into_bytes().into())
                }
                "block" => {
                    let _running = Running::new(self);
                    std::future::pending().await
                }
                "endless" => {
                    let running = Running::new(self);
                    Ok(Body::from_stream(stream::repeat(()).map(move |()| running.produce())))
                }
                "panic" => panic!("a bug in the handler"),
                other => Err(Rejection::unknown_method(other)),
            }
        })
    }

    fn local_server(&self) -> Option<LocalServer> {
        let trust = self.trust.get()?.clone();
        Some(LocalServer { address: ADDRESS, trust, cluster: Default::default() })
    }
}

pub(crate) struct Server {
    pub(crate) acceptor: Acceptor,
    pub(crate) methods: Arc<Methods>,
    pub(crate) dials: AtomicUsize,
    /// Stops all traffic without closing the connections.
    pub(crate) silence: CancellationToken,
    pub(crate) stop: CancellationToken,
}

pub(crate) fn hello(is_server: bool) -> Hello {
    Hello { datacenter: "dc1".into(), node_id: "id".into(), node_name: "n".into(), is_server }
}

impl Server {
    pub(crate) fn new(tls: Tls) -> Arc<Self> {
        let (methods, dials, silence, stop): (Arc<Methods>, _, _, _) = Default::default();
        let acceptor = Acceptor::new(hello(true), tls, methods.clone());
        Arc::new(Self { acceptor, methods, dials, silence, stop })
    }

    pub(crate) fn plaintext() -> (Arc<Self>, Client) {
        let server = Self::new(Tls::disabled());
        (server.clone(), Client::new(hello(false), server, Tls::disabled()))
    }

    pub(crate) fn open(&self) -> DuplexStream {
        let ((near, mut left), (mut right, far)) = (duplex(1 << 16), duplex(1 << 16));
        tokio::spawn(self.acceptor.serve(far, ADDRESS, self.stop.clone()));
        let silence = self.silence.clone();
        tokio::spawn(async move {
            if silence
                .run_until_cancelled(copy_bidirectional(&mut left, &mut right))
                .await
                .is_none()
            {
                std::future::pending::<()>().await;
            }
        });
        near
    }

    pub(crate) async fn wait_for_running(&self, count: usize) {
        let mut running = self.methods.running.subscribe();
        let reached = running.wait_for(|running| *running == count);
        tokio::time::timeout(std::time::Duration::from_secs(60), reached).await.unwrap().unwrap();
    }
}

impl Dial for Server {
    fn connect(&self, _: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        self.dials.fetch_add(1, SeqCst);
        Box::pin(std::future::ready(Ok(Box::new(self.open()) as Box<dyn Io>)))
    }
}

pub(crate) fn call(
    client: &Client,
    method: &'static str,
    request: impl Into<Bytes>,
) -> BoxFuture<'static, Result<Bytes, CallError>> {
    let (client, request) = (client.clone(), request.into());
    Box::pin(async move { client.call(ADDRESS, Lane::Request, method, request).await })
}

#[track_caller]
pub(crate) fn assert_not_sent(result: Result<Bytes, CallError>, expected: &str) {
    assert!(
        matches!(&result, Err(CallError::NotSent(text)) if text.contains(expected)),
        "{result:?}"
    );
}
