//! An in-process proxy, with helpers to build its plan and connect to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use connector::forward::ProxySettings;
use mesh::{
    ApplicationAddress, BindAddress, DefaultPolicy, HostPort, Trust,
    plan::{
        self, Authorization, ChainMatch, Direction, Discovery, DownstreamTls, Endpoint, Endpoints,
        FilterChain, Forwarding, Health, Identity, Listener, Plan, ProxyKind, Update, UpstreamTls,
    },
};
use model::{PeerName, Tenancy, intention::Service, peering::TrustBundle};
use parking_lot::Mutex;
use pki::ServiceIdentity;
use proxy::{Authority, Counters, Handover, Limits, PlanOnlyAuthority, Proxy};
use tokio::{
    net::{TcpSocket, TcpStream},
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    backend::round_trip,
    cluster::{Cluster, Leaf},
    wait::poll_until,
};

pub(crate) const LOCAL_APP: &str = "local_app";

pub(crate) struct Sidecar {
    pub(crate) updates: mpsc::Sender<Update>,
    pub(crate) suspended: watch::Sender<bool>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) handover: Arc<Handover>,
    pub(crate) stop: DropGuard,
    pub(crate) task: JoinHandle<()>,
    /// The current plan, and the leaf certificate that serves all of its identities.
    state: Mutex<(Plan, Arc<plan::Leaf>)>,
}

impl Sidecar {
    pub(crate) fn start(plan: Plan, leaf: Leaf) -> Self {
        Self::start_with(plan, leaf, PlanOnlyAuthority, Limits::default())
    }

    pub(crate) fn start_with(
        plan: Plan,
        leaf: Leaf,
        authority: impl Authority,
        limits: Limits,
    ) -> Self {
        Self::start_behind(plan, leaf, authority, limits, ProxySettings::default())
    }

    pub(crate) fn start_behind(
        plan: Plan,
        leaf: Leaf,
        authority: impl Authority,
        limits: Limits,
        forward_proxy: ProxySettings,
    ) -> Self {
        Self::launch(
            (plan, leaf.into_plan_leaf()),
            authority,
            limits,
            forward_proxy,
            Arc::default(),
        )
    }

    /// Starts a proxy with the same configuration and sockets, and waits until it serves them.
    pub(crate) async fn start_successor(&self, forward_proxy: ProxySettings) -> Self {
        let sockets = self.handover.sockets().into_iter();
        let sockets = sockets.map(|(name, it)| (name, it.as_fd().try_clone_to_owned().unwrap()));
        let handover = Arc::new(Handover::starting(sockets.collect()));
        let state = self.state.lock().clone();
        let new =
            Self::launch(state, PlanOnlyAuthority, Limits::default(), forward_proxy, handover);
        let is_ready = || async { new.handover.obstacle(&new.counters).is_none().then_some(()) };
        poll_until("the successor is ready", is_ready).await;
        new
    }

    fn launch(
        state: (Plan, Arc<plan::Leaf>),
        authority: impl Authority,
        limits: Limits,
        forward_proxy: ProxySettings,
        handover: Arc<Handover>,
    ) -> Self {
        let (updates, receiver) = mpsc::channel(1);
        updates.try_send(full_update(&state)).unwrap();
        let stop = CancellationToken::new();
        let suspended = watch::Sender::new(false);
        let proxy = Proxy::new(receiver, authority)
            .with_limits(limits)
            .with_handover(Arc::clone(&handover))
            .with_forward_proxy(forward_proxy)
            .with_suspension(suspended.subscribe());
        let counters = proxy.counters();
        let task = tokio::spawn(proxy.run(stop.clone()));
        let stop = stop.drop_guard();
        let state = Mutex::new(state);
        Self { updates, suspended, counters, handover, stop, task, state }
    }

    /// Sends an update and waits until the proxy has applied it.
    pub(crate) async fn apply(&self, update: Update) {
        self.updates.send(update).await.unwrap();
        // The proxy takes the empty update only after it has finished with the one before.
        self.updates.send(Update::default()).await.unwrap();
        drop(self.updates.reserve().await.unwrap());
    }

    pub(crate) async fn update_plan(&self, change: impl FnOnce(&mut Plan)) {
        let update = {
            let mut state = self.state.lock();
            change(&mut state.0);
            full_update(&state)
        };
        self.apply(update).await;
    }

    /// Replaces the leaf certificate in an update without a plan.
    pub(crate) async fn set_leaf(&self, leaf: Leaf) {
        let update = {
            let mut state = self.state.lock();
            state.1 = leaf.into_plan_leaf();
            Update { plan: None, ..full_update(&state) }
        };
        self.apply(update).await;
    }
}

fn full_update((plan, leaf): &(Plan, Arc<plan::Leaf>)) -> Update {
    let identities = plan.identities().into_iter();
    let leaves = identities.map(|identity| (identity.clone(), Some(Arc::clone(leaf)))).collect();
    Update { plan: Some(Arc::new(plan.clone())), leaves, ..Update::default() }
}

/// Returns a port that refuses connections until a proxy listens on it. A socket that is bound but
/// never listens keeps other tests from being given the same port.
pub(crate) async fn free_port() -> u16 {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();
    if cfg!(target_os = "linux") {
        std::mem::forget(socket);
    }
    port
}

pub(crate) fn loopback(port: u16) -> HostPort {
    HostPort { address: "127.0.0.1".into(), port }
}

/// Returns a plan with no listeners.
pub(crate) fn empty_plan(service: &str, cluster: &Cluster) -> Plan {
    Plan {
        kind: ProxyKind::Sidecar,
        service: service.into(),
        tenancy: Tenancy::default(),
        datacenter: "dc1".into(),
        trust: Trust { local: cluster.bundle(""), ..Trust::default() },
        tls: Default::default(),
        listeners: Vec::new(),
        clusters: BTreeMap::new(),
        access_logs: Default::default(),
        extensions: Vec::new(),
        destinations: Some(Default::default()),
        tunnels: None,
        warnings: Vec::new(),
    }
}

pub(crate) fn listener(role: &str, port: u16, direction: Direction) -> Listener {
    Listener {
        name: format!("{role}:127.0.0.1:{port}").into(),
        address: BindAddress::Tcp(loopback(port)),
        direction,
        filter_chains: Vec::new(),
        handshake_timeout: Duration::from_secs(60),
        balances_connections: false,
    }
}

/// Returns a chain that forwards every connection to `cluster` as it arrives.
pub(crate) fn tcp_chain(cluster: &str) -> FilterChain {
    FilterChain {
        matching: ChainMatch::Any,
        tls: None,
        authorization: None,
        stat_prefix: cluster.into(),
        max_connections: None,
        max_rate: None,
        required_names: Vec::new(),
        forwarding: Forwarding::Tcp { cluster: cluster.into(), idle_timeout: None },
        port: None,
    }
}

pub(crate) fn endpoints(ports: &[u16]) -> Endpoints {
    let endpoint = |port: &u16| Endpoint {
        address: "127.0.0.1".into(),
        port: *port,
        weight: 1,
        health: Health::Healthy,
        locality: None,
    };
    Endpoints::new(BTreeSet::from_iter(ports).into_iter().map(endpoint).collect(), None)
}

/// Returns a cluster without TLS.
pub(crate) fn plain_cluster(description: &str, discovery: Discovery) -> plan::Cluster {
    let connect_timeout = Duration::from_secs(60);
    plan::Cluster { connect_timeout, ..plan::Cluster::new(description.into(), discovery) }
}

fn own_identity(plan: &Plan) -> Identity {
    Identity::Service(Service::in_default_tenancy(&plan.service))
}

/// Returns a plan whose inbound listener on `port` allows all services of the local cluster and
/// forwards their connections to the port `application`.
pub(crate) fn allow_all_plan(
    service: &str,
    cluster: &Cluster,
    port: u16,
    application: u16,
) -> Plan {
    let mut plan = empty_plan(service, cluster);
    let mut public = listener("public_listener", port, Direction::Inbound);
    public.filter_chains.push(FilterChain {
        tls: Some(DownstreamTls::Mutual { identity: own_identity(&plan), peers: BTreeSet::new() }),
        authorization: Some(Authorization {
            jwt_providers: Vec::new(),
            destination: Service::in_default_tenancy(service),
            rules: Vec::new(),
            default: DefaultPolicy::Implied(true),
        }),
        ..tcp_chain(LOCAL_APP)
    });
    plan.listeners.push(public);
    let application = Discovery::Application(ApplicationAddress::Tcp(loopback(application)));
    plan.clusters.insert(LOCAL_APP.into(), plain_cluster("the application", application));
    plan
}

/// Returns the first filter chain of the first listener.
pub(crate) fn public_chain(plan: &mut Plan) -> &mut FilterChain {
    &mut plan.listeners[0].filter_chains[0]
}

pub(crate) fn intentions(plan: &mut Plan) -> &mut Authorization {
    public_chain(plan).authorization.as_mut().unwrap()
}

pub(crate) fn caller_peers(plan: &mut Plan) -> &mut BTreeSet<PeerName> {
    let Some(DownstreamTls::Mutual { peers, .. }) = &mut public_chain(plan).tls else { panic!() };
    peers
}

/// Adds a listener on the port `local` for the cluster `name`, which expects the SPIFFE URI `id`
/// and has one instance at each of `ports`. The server name is `name`. Returns the cluster.
pub(crate) fn add_upstream<'p>(
    plan: &'p mut Plan,
    name: &str,
    peer: &str,
    local: u16,
    id: &str,
    ports: &[u16],
) -> &'p mut plan::Cluster {
    let mut upstream = listener(name, local, Direction::Outbound);
    upstream.filter_chains.push(tcp_chain(name));
    plan.listeners.push(upstream);
    let tls = UpstreamTls::Mutual {
        identity: own_identity(plan),
        peer: peer.into(),
        sni: name.into(),
        spiffe_ids: vec![id.into()],
    };
    let cluster = plain_cluster(name, Discovery::Static(endpoints(ports)));
    plan.clusters.entry(name.into()).or_insert(plan::Cluster { tls: Some(tls), ..cluster })
}

/// Adds a peer's trust bundle to `plan`, and accepts that peer's certificates on inbound
/// connections.
pub(crate) fn trust_peer(plan: &mut Plan, bundle: Arc<TrustBundle>) {
    caller_peers(plan).insert(bundle.peer_name.clone());
    plan.trust.peers.insert(bundle.peer_name.clone(), bundle);
}

/// Connects to a port, retrying until it is listening.
pub(crate) async fn connect(port: u16) -> TcpStream {
    poll_until("connecting", || async { TcpStream::connect(("127.0.0.1", port)).await.ok() }).await
}

/// Opens a mutual TLS connection to `port`, presenting `identity`. The server must identify as
/// `service` in `server_cluster`, and `service` is also the server name.
pub(crate) async fn connect_tls(
    port: u16,
    identity: &ServiceIdentity,
    server_cluster: &Cluster,
    service: &str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let config = identity
        .client_config(&server_cluster.bundle(""), &[server_cluster.uri(service).into()])
        .unwrap();
    TlsConnector::from(config).connect(pki::sni(service), connect(port).await).await
}

/// Sends "hello" to `db` over mutual TLS and returns the response.
pub(crate) async fn send_hello(
    port: u16,
    identity: &ServiceIdentity,
    server_cluster: &Cluster,
) -> std::io::Result<String> {
    round_trip(&mut connect_tls(port, identity, server_cluster, "db").await?, "hello").await
}
