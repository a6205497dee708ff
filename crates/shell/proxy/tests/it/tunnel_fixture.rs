//! The gateways of a hub and a site, with a forward proxy between them.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use connector::forward::ProxySettings;
use mesh::{
    HostPort,
    plan::{
        ChainMatch, Direction, Discovery, FilterChain, Hub, Listener, Plan, ProxyKind, Transport,
        TunnelPeer, Tunnels,
    },
};
use model::tunnel::{TunnelError, TunnelFailure, TunnelStatus};
use parking_lot::Mutex;
use proxy::{Limits, PlanOnlyAuthority};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::watch,
    task::JoinSet,
    time::timeout,
};

use crate::{
    cluster::{Cluster, Leaf, now},
    sidecar::{
        Sidecar, connect, empty_plan, endpoints, free_port, listener, plain_cluster, tcp_chain,
    },
    wait::{poll_until, with_timeout},
};

/// The hub's address, which only the forward proxy can resolve.
pub(crate) const HUB_HOST: &str = "hub.test";

pub(crate) fn gateway_uri(cluster: &Cluster) -> String {
    format!("spiffe://{}.consul/gateway/mesh/dc/dc1", cluster.name)
}

pub(crate) fn gateway_leaf(cluster: &Cluster) -> Leaf {
    cluster.issue_leaf(&gateway_uri(cluster), now())
}

/// Describes `other` as the other end of the peering `id`.
pub(crate) fn tunnel_peer(other: &Cluster, id: &str) -> TunnelPeer {
    TunnelPeer {
        name: other.name.into(),
        peering_id: id.into(),
        server_name: format!("{id}.tunnel.hub.consul").into(),
        spiffe_id: gateway_uri(other).into(),
    }
}

pub(crate) fn tunnels(plan: &mut Plan) -> &mut Tunnels {
    plan.tunnels.as_mut().unwrap()
}

fn gateway_plan(home: &Cluster, other: &Cluster, listeners: Vec<Listener>) -> Plan {
    let mut plan = Plan { kind: ProxyKind::MeshGateway, listeners, ..empty_plan("gateway", home) };
    plan.trust.peers.insert(other.name.into(), other.bundle(other.name));
    plan.tunnels = Some(Tunnels { gateway_count: 1, ..Tunnels::default() });
    plan
}

/// Returns a chain from the server name `name` to `cluster`.
pub(crate) fn named_chain(name: &str, cluster: &str) -> FilterChain {
    FilterChain { matching: ChainMatch::ServerNames(vec![name.into()]), ..tcp_chain(cluster) }
}

pub(crate) struct HubGateway {
    pub(crate) proxy: Sidecar,
    pub(crate) public_port: u16,
    /// The port for calls to the site, which forwards the names `db` and `secret`.
    pub(crate) tunnel_port: u16,
}

impl HubGateway {
    pub(crate) async fn start(hub: &Cluster, site: &Cluster, limits: Limits) -> Self {
        let public_port = free_port().await;
        let tunnel_port = free_port().await;
        let mut to_sites = listener("tunnel", tunnel_port, Direction::Unspecified);
        to_sites.filter_chains = vec![named_chain("db", "site"), named_chain("secret", "site")];
        let name = to_sites.name.clone();
        let public = listener("default", public_port, Direction::Unspecified);
        let mut plan = gateway_plan(hub, site, vec![public, to_sites]);
        let mut cluster = plain_cluster("the site", Discovery::Static(endpoints(&[])));
        cluster.transport = Transport::Tunnel("p1".into());
        plan.clusters.insert("site".into(), cluster);
        tunnels(&mut plan).sites.push(tunnel_peer(site, "p1"));
        tunnels(&mut plan).listener = Some(name);
        let proxy = Sidecar::start_with(plan, gateway_leaf(hub), PlanOnlyAuthority, limits);
        drop(connect(tunnel_port).await);
        drop(connect(public_port).await);
        Self { proxy, public_port, tunnel_port }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.proxy.counters.connected_sites().borrow().as_ref().unwrap().contains("p1")
    }
}

/// Returns the plan of a site that exports the port `application` as `db`.
pub(crate) fn site_plan(site: &Cluster, hub: &Cluster, application: u16) -> Plan {
    let mut plan = gateway_plan(site, hub, Vec::new());
    let cluster = plain_cluster("db", Discovery::Static(endpoints(&[application])));
    plan.clusters.insert("db".into(), cluster);
    let mut exports = listener("exports", 0, Direction::Unspecified);
    exports.filter_chains.push(named_chain("db", "db"));
    let addresses = vec![HostPort { address: HUB_HOST.into(), port: 443 }];
    tunnels(&mut plan).hubs.push(Hub { peer: tunnel_peer(hub, "p1"), addresses, exports });
    plan
}

/// A forward proxy that requires credentials. It is also the hub's load balancer.
pub(crate) struct ForwardProxy {
    pub(crate) port: u16,
    pub(crate) rules: Arc<Mutex<Rules>>,
    /// Number of connections that it has forwarded.
    pub(crate) forwarded: Arc<AtomicUsize>,
    /// Sending `true` stops all forwarding, and sending `false` closes all connections.
    pub(crate) interrupt: watch::Sender<bool>,
    _task: JoinSet<()>,
}

pub(crate) struct Rules {
    /// The ports of the next connections. The last one is repeated.
    pub(crate) ports: Vec<u16>,
    pub(crate) status: u16,
    /// Number of connections after which it refuses further ones.
    pub(crate) max_forwarded: usize,
    /// If set, new connections end cleanly after this silence, a half-close or a reset.
    pub(crate) idle_timeout: Option<Duration>,
}

impl ForwardProxy {
    pub(crate) async fn start(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let rules =
            Rules { ports: vec![port], status: 200, max_forwarded: usize::MAX, idle_timeout: None };
        let rules = Arc::new(Mutex::new(rules));
        let forwarded = Arc::<AtomicUsize>::default();
        let interrupt = watch::Sender::new(false);
        let port = listener.local_addr().unwrap().port();
        let shared = (Arc::clone(&rules), Arc::clone(&forwarded), interrupt.clone());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (client, _) = listener.accept().await.unwrap();
                let (rules, forwarded, interrupt) = shared.clone();
                connections.spawn(async move {
                    forward(client, &rules, &forwarded, interrupt.subscribe()).await
                });
            }
        });
        Self { port, rules, forwarded, interrupt, _task: task }
    }

    pub(crate) fn settings(&self, password: &str) -> ProxySettings {
        ProxySettings::new(&format!("http://u:{password}@127.0.0.1:{}", self.port), "")
    }

    pub(crate) fn start_site(&self, plan: Plan, leaf: Leaf, limits: Limits) -> Sidecar {
        Sidecar::start_behind(plan, leaf, PlanOnlyAuthority, limits, self.settings("p"))
    }
}

async fn forward(
    mut client: TcpStream,
    rules: &Mutex<Rules>,
    forwarded: &AtomicUsize,
    mut interrupt: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(client.read_u8().await?.into());
    }
    let (status, port) = {
        let mut rules = rules.lock();
        let is_hub = request.starts_with(&format!("CONNECT {HUB_HOST}:443 "));
        if !request.contains("Proxy-Authorization: Basic dTpw\r\n") {
            (407, 0)
        } else if !is_hub || forwarded.load(SeqCst) >= rules.max_forwarded {
            (403, 0)
        } else {
            (
                rules.status,
                if rules.ports.len() > 1 { rules.ports.remove(0) } else { rules.ports[0] },
            )
        }
    };
    client.write_all(format!("HTTP/1.1 {status} x\r\n\r\n").as_bytes()).await?;
    if status != 200 {
        return Ok(());
    }
    forwarded.fetch_add(1, SeqCst);
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let idle_timeout = rules.lock().idle_timeout;
    if !*interrupt.borrow_and_update() {
        tokio::select! {
            result = copy(&mut client, &mut server, idle_timeout) => return result,
            _ = interrupt.changed() => {}
        }
    }
    drop(interrupt.wait_for(|is_frozen| !is_frozen).await);
    Ok(())
}

async fn copy(
    client: &mut TcpStream,
    server: &mut TcpStream,
    idle_timeout: Option<Duration>,
) -> io::Result<()> {
    let Some(limit) = idle_timeout else {
        return tokio::io::copy_bidirectional(client, server).await.map(drop);
    };
    let mut up = vec![0; 4096];
    let mut down = vec![0; 4096];
    loop {
        let (length, is_upload) = tokio::select! {
            read = timeout(limit, client.read(&mut up)) => (read??, true),
            read = server.read(&mut down) => (read?, false),
        };
        match length {
            0 => return Ok(()),
            _ if is_upload => server.write_all(&up[..length]).await?,
            _ => client.write_all(&down[..length]).await?,
        }
    }
}

/// A hub and a site that have a tunnel.
pub(crate) struct Pair {
    pub(crate) hub_cluster: Cluster,
    pub(crate) site_cluster: Cluster,
    pub(crate) hub: HubGateway,
    pub(crate) site: Sidecar,
    pub(crate) proxy: ForwardProxy,
    /// The service that the site exports.
    pub(crate) application: TcpListener,
}

impl Pair {
    pub(crate) async fn start() -> Self {
        Self::start_with(Limits::default(), usize::MAX).await
    }

    /// The forward proxy permits `max_forwarded` connections in all.
    pub(crate) async fn start_with(limits: Limits, max_forwarded: usize) -> Self {
        let [hub_cluster, site_cluster] = ["hub", "site"].map(Cluster::new);
        let hub = HubGateway::start(&hub_cluster, &site_cluster, limits).await;
        let proxy = ForwardProxy::start(hub.public_port).await;
        proxy.rules.lock().max_forwarded = max_forwarded;
        let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let plan = site_plan(&site_cluster, &hub_cluster, application.local_addr().unwrap().port());
        let site = proxy.start_site(plan, gateway_leaf(&site_cluster), limits);
        let pair = Self { hub_cluster, site_cluster, hub, site, proxy, application };
        pair.wait_for_tunnels(max_forwarded.min(2) as u32).await;
        pair
    }

    pub(crate) async fn wait_for_tunnels(&self, count: u32) {
        for end in [&self.hub.proxy, &self.site] {
            wait_for_status(end, "the tunnels", |status| status.tunnels == count).await;
        }
    }

    /// Returns the caller's and the application's end of a new call.
    pub(crate) async fn call(&self) -> (TcpStream, TcpStream) {
        call(self.hub.tunnel_port, &self.application).await
    }
}

pub(crate) async fn call(port: u16, application: &TcpListener) -> (TcpStream, TcpStream) {
    call_name(port, "db", application).await
}

pub(crate) async fn call_name(
    port: u16,
    name: &str,
    application: &TcpListener,
) -> (TcpStream, TcpStream) {
    let (mut caller, hello) = send_client_hello(port, name).await;
    loop {
        let (mut callee, _) = with_timeout("the call arrives", application.accept()).await.unwrap();
        let mut received = vec![0; 5];
        callee.read_exact(&mut received).await.unwrap();
        received.resize(5 + usize::from(u16::from_be_bytes([received[3], received[4]])), 0);
        callee.read_exact(&mut received[5..]).await.unwrap();
        // Respond as a sidecar would. If that is late, the gateway sends a probe.
        let responded = callee.write_u8(0x16).await;
        if !String::from_utf8_lossy(&received).contains("consul-probe") {
            assert_eq!((received, responded.ok()), (hello, Some(())));
            assert_eq!(with_timeout("the response", caller.read_u8()).await.unwrap(), 0x16);
            return (caller, callee);
        }
    }
}

/// Starts a call with a small receive buffer. Gateways pass through whatever follows its hello.
pub(crate) async fn send_client_hello(port: u16, name: &str) -> (TcpStream, Vec<u8>) {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let mut hello = Vec::new();
    let mut tls = rustls::ClientConnection::new(Arc::new(config), pki::sni(name)).unwrap();
    tls.write_tls(&mut hello).unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 << 10).unwrap();
    let mut caller = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
    caller.write_all(&hello).await.unwrap();
    (caller, hello)
}

pub(crate) async fn assert_open((caller, callee): &mut (TcpStream, TcpStream)) {
    caller.write_u8(1).await.unwrap();
    assert_eq!(with_timeout("a request", callee.read_u8()).await.unwrap(), 1);
    callee.write_u8(2).await.unwrap();
    assert_eq!(with_timeout("a response", caller.read_u8()).await.unwrap(), 2);
}

/// Reads until the stream ends. Returns the number of bytes, and `true` if the end was a reset.
pub(crate) async fn read_all(stream: &mut TcpStream) -> (usize, bool) {
    let mut bytes = Vec::new();
    let end = with_timeout("the end of the stream", stream.read_to_end(&mut bytes)).await;
    (bytes.len(), end.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionReset))
}

/// Waits until the status of the gateway's first peering satisfies `is_met`.
pub(crate) async fn wait_for_status(
    gateway: &Sidecar,
    description: &str,
    is_met: impl Fn(&TunnelStatus) -> bool,
) -> TunnelStatus {
    let status = || async { gateway.counters.tunnels().into_iter().next().filter(&is_met) };
    poll_until(description, status).await
}

/// Waits until the gateway has no tunnel because of `cause`.
pub(crate) async fn wait_for_failure(gateway: &Sidecar, cause: TunnelFailure) -> TunnelError {
    let is_met = |status: &TunnelStatus| {
        status.tunnels == 0 && status.last_error.as_ref().is_some_and(|it| it.cause == cause)
    };
    let error = wait_for_status(gateway, cause.as_str(), is_met).await.last_error.unwrap();
    assert!(!error.is_resolved && error.detail.len() <= TunnelError::MAX_DETAIL_BYTES, "{error:?}");
    error
}
