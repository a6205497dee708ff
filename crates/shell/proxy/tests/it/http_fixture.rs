//! An in-process HTTP proxy, and scripted ends of its connections.

use std::{sync::Arc, time::Duration};

use mesh::{
    BindAddress, DefaultPolicy, HostPort, Trust,
    plan::{
        self, Authorization, ChainMatch, Direction, Discovery, DownstreamTls, FilterChain,
        Forwarding, Http, Identity, Listener, Plan, Protocol, ProxyKind, Route, Update,
    },
};
use model::{config_entry::RequestNormalization, intention::Service};
use proxy::{Counters, PlanOnlyAuthority, Proxy};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
};
use tokio_rustls::client::TlsStream;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    cluster::{Cluster, now},
    sidecar::{connect, connect_tls, endpoints, free_port},
    wait::with_timeout,
};

/// A proxy for `db`, whose only listener forwards HTTP to the cluster `app`.
pub(crate) struct HttpProxy {
    pub(crate) port: u16,
    pub(crate) home: Cluster,
    pub(crate) app: TcpListener,
    pub(crate) stop: Option<DropGuard>,
    pub(crate) task: JoinHandle<()>,
    pub(crate) counters: Arc<Counters>,
    plan: Plan,
    updates: mpsc::Sender<Update>,
}

fn db_identity() -> Identity {
    Identity::Service(Service::in_default_tenancy("db"))
}

pub(crate) fn static_cluster(ports: &[u16]) -> plan::Cluster {
    let cluster = plan::Cluster::new("app".into(), Discovery::Static(endpoints(ports)));
    plan::Cluster { protocol: Protocol::Http, ..cluster }
}

pub(crate) fn chain(plan: &mut Plan) -> &mut FilterChain {
    &mut plan.listeners[0].filter_chains[0]
}

pub(crate) fn http(plan: &mut Plan) -> &mut Http {
    let Forwarding::Http(http) = &mut chain(plan).forwarding else { unreachable!() };
    http
}

pub(crate) fn route(plan: &mut Plan) -> &mut Route {
    &mut http(plan).virtual_hosts[0].routes[0]
}

pub(crate) fn app_cluster(plan: &mut Plan) -> &mut plan::Cluster {
    plan.clusters.get_mut("app").unwrap()
}

/// Makes the listener an inbound one, whose default policy allows or denies every caller.
pub(crate) fn require_intention(plan: &mut Plan, allows: bool) {
    let destination = Service::in_default_tenancy("db");
    let default = DefaultPolicy::Explicit(allows);
    http(plan).client_cert_header = plan::ClientCertHeader::AppendForward;
    let chain = chain(plan);
    chain.authorization =
        Some(Authorization { jwt_providers: Vec::new(), destination, rules: Vec::new(), default });
    chain.tls = Some(DownstreamTls::Mutual { identity: db_identity(), peers: [].into() });
}

/// Denies the paths under `/admin` to `source`.
pub(crate) fn deny_admin(plan: &mut Plan, source: &str) {
    let permissions = serde_json::json!([{"Action": "deny", "HTTP": {"PathPrefix": "/admin"}}]);
    let entry = serde_json::json!({
        "Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": source, "Permissions": permissions}],
    });
    let mut entry = model::ConfigEntry::decode(&entry).unwrap();
    entry.set_tenancy(&Default::default());
    entry.normalize().unwrap();
    let intentions = chain(plan).authorization.as_mut().unwrap();
    intentions.rules = mesh::rules([&entry], &intentions.destination);
}

impl HttpProxy {
    pub(crate) async fn start(configure: impl FnOnce(&mut Plan)) -> Self {
        let app = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = free_port().await;
        let home = Cluster::new("home");
        let routes = vec![Route::to_cluster("app".into())];
        let mut http = Http::new(Protocol::Http, "db".into(), "db".into(), routes);
        // Without a setting that needs requests, an idle client would cause an upstream connection.
        http.normalization =
            Some(RequestNormalization { merge_slashes: true, ..Default::default() });
        let chain = FilterChain {
            matching: ChainMatch::Any,
            tls: None,
            authorization: None,
            stat_prefix: "db".into(),
            max_connections: None,
            max_rate: None,
            required_names: Vec::new(),
            forwarding: Forwarding::Http(Box::new(http)),
            port: None,
        };
        let listener = Listener {
            name: "db".into(),
            address: BindAddress::Tcp(HostPort { address: "127.0.0.1".into(), port }),
            direction: Direction::Inbound,
            filter_chains: vec![chain],
            handshake_timeout: Duration::from_secs(60),
            balances_connections: false,
        };
        let plan = Plan {
            kind: ProxyKind::Sidecar,
            service: "db".into(),
            tenancy: Default::default(),
            datacenter: "dc1".into(),
            trust: Trust { local: home.bundle(""), ..Trust::default() },
            tls: Default::default(),
            listeners: vec![listener],
            clusters: [("app".into(), static_cluster(&[app.local_addr().unwrap().port()]))].into(),
            access_logs: Default::default(),
            extensions: Vec::new(),
            destinations: Some(Default::default()),
            tunnels: None,
            warnings: Vec::new(),
        };
        let (updates, receiver) = mpsc::channel(1);
        let stop = CancellationToken::new();
        let proxy = Proxy::new(receiver, PlanOnlyAuthority);
        let counters = proxy.counters();
        let task = tokio::spawn(proxy.run(stop.clone()));
        let mut proxy =
            Self { port, home, app, stop: Some(stop.drop_guard()), task, counters, plan, updates };
        proxy.update(configure).await;
        proxy
    }

    /// Changes the plan, and waits until the proxy has applied it.
    pub(crate) async fn update(&mut self, change: impl FnOnce(&mut Plan)) {
        change(&mut self.plan);
        let leaf = self.home.issue_leaf(&self.home.uri("db"), now());
        let leaf = Arc::new(plan::Leaf { chain_pem: leaf.chain_pem, key_pem: leaf.private_key });
        let plan = Some(Arc::new(self.plan.clone()));
        let leaves = vec![(db_identity(), Some(leaf))];
        // The channel holds one update, so the third is accepted only after the first was applied.
        for update in
            [Update { plan, leaves, ..Update::default() }, Update::default(), Update::default()]
        {
            self.updates.send(update).await.unwrap();
        }
    }

    /// Sums `envoy_cluster_upstream_rq_xx` for the statuses that start with the digit `class`.
    pub(crate) fn cluster_responses(&self, class: u8) -> u64 {
        let label = format!("envoy_response_code_class=\"{class}\"");
        let page = self.counters.prometheus();
        page.lines()
            .filter(|line| {
                line.starts_with("envoy_cluster_upstream_rq_xx") && line.contains(&label)
            })
            .map(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap())
            .sum()
    }

    pub(crate) async fn client(&self) -> Script<TcpStream> {
        Script::new(connect(self.port).await)
    }

    pub(crate) async fn web(&self) -> Script<TlsStream<TcpStream>> {
        self.tls_client(&self.home.uri("web")).await
    }

    pub(crate) async fn tls_client(&self, uri: &str) -> Script<TlsStream<TcpStream>> {
        let identity = self.home.issue_leaf(uri, now()).identity();
        Script::new(connect_tls(self.port, &identity, &self.home, "db").await.unwrap())
    }

    /// Accepts the proxy's next connection to the application.
    pub(crate) async fn server(&self) -> Script<TcpStream> {
        Script::new(with_timeout("a connection", self.app.accept()).await.unwrap().0)
    }
}

/// One end of an HTTP/1.1 connection. Its texts have `\n` where the wire has `\r\n`.
pub(crate) struct Script<S>(BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Script<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self(BufReader::new(stream))
    }

    pub(crate) async fn send(&mut self, text: &str) {
        self.0.write_all(text.replace('\n', "\r\n").as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub(crate) async fn half_close(&mut self) {
        self.0.shutdown().await.unwrap();
    }

    pub(crate) async fn get(&mut self, path: &str, headers: &str) {
        self.send(&format!("GET {path} HTTP/1.1\nhost: db\n{headers}\n")).await;
    }

    pub(crate) async fn respond(&mut self, status: u16, body: &str) {
        self.send(&format!("HTTP/1.1 {status} X\ncontent-length: {}\n\n{body}", body.len())).await;
    }

    /// Waits for data, and returns `false` if the other end closes the connection instead.
    pub(crate) async fn has_data(&mut self) -> bool {
        with_timeout("data", self.0.fill_buf()).await.is_ok_and(|bytes| !bytes.is_empty())
    }

    /// Waits for the end of the connection, and returns `true` unless it is a clean one.
    pub(crate) async fn is_reset(&mut self) -> bool {
        with_timeout("the end", self.0.read_to_end(&mut Vec::new())).await.is_err()
    }

    /// Reads up to and including `end`.
    pub(crate) async fn read_until(&mut self, end: &str) -> String {
        let end = end.replace('\n', "\r\n");
        let mut bytes = Vec::new();
        while !bytes.ends_with(end.as_bytes()) {
            let read = self.0.read_until(*end.as_bytes().last().unwrap(), &mut bytes);
            let length = with_timeout(&end, read).await.unwrap();
            assert_ne!(length, 0, "closed after {:?}", String::from_utf8_lossy(&bytes));
        }
        String::from_utf8(bytes).unwrap().replace("\r\n", "\n")
    }

    pub(crate) async fn head(&mut self) -> String {
        self.read_until("\n\n").await
    }

    /// Reads a response with a `Content-Length`, and returns its status and body.
    pub(crate) async fn response(&mut self) -> String {
        let head = self.head().await;
        let mut body = vec![0; header(&head, "content-length").unwrap().parse().unwrap()];
        with_timeout("a body", self.0.read_exact(&mut body)).await.unwrap();
        format!("{} {}", &head[9..12], String::from_utf8(body).unwrap())
    }

    /// Waits until the other end closes or resets the connection, and returns the unread text.
    pub(crate) async fn rest(&mut self) -> String {
        let mut rest = Vec::new();
        let _ = with_timeout("the end", self.0.read_to_end(&mut rest)).await;
        String::from_utf8(rest).unwrap()
    }
}

pub(crate) fn header<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}
