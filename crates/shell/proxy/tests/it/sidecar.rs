//! An in-process proxy, with helpers to build its plan and connect to it.

use std::{sync::Arc, time::Duration};

use mesh::{
    ApplicationAddress, DefaultPolicy, Endpoint, EndpointGroup, HostPort, Inbound, Plan, Trust,
    Upstream, UpstreamSpec,
};
use model::{Tenancy, peering::TrustBundle};
use pki::ServiceIdentity;
use proxy::{Authority, Counters, Limits, PlanOnlyAuthority, Proxy, Settings};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinHandle,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{backend::round_trip, cluster::Cluster, wait::poll_until};

pub(crate) struct Sidecar {
    pub(crate) settings: watch::Sender<Settings>,
    pub(crate) suspended: watch::Sender<bool>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) stop: DropGuard,
    pub(crate) task: JoinHandle<()>,
}

impl Sidecar {
    pub(crate) fn start(plan: Plan, identity: ServiceIdentity) -> Self {
        Self::start_with(plan, identity, PlanOnlyAuthority, Limits::default())
    }

    pub(crate) fn start_with(
        plan: Plan,
        identity: ServiceIdentity,
        authority: impl Authority,
        limits: Limits,
    ) -> Self {
        let (settings, receiver) = watch::channel(Settings { plan: Arc::new(plan), identity });
        let stop = CancellationToken::new();
        let suspended = watch::Sender::new(false);
        let proxy = Proxy::new(receiver, authority)
            .with_limits(limits)
            .with_suspension(suspended.subscribe());
        let counters = proxy.counters();
        let task = tokio::spawn(proxy.run(stop.clone()));
        Self { settings, suspended, counters, stop: stop.drop_guard(), task }
    }

    /// Modifies the plan of the running proxy.
    pub(crate) fn update_plan(&self, change: impl FnOnce(&mut Plan)) {
        self.settings.send_modify(|settings| change(Arc::make_mut(&mut settings.plan)));
    }
}

/// Returns an ephemeral port that is currently unused. The port is not reserved.
pub(crate) async fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().port()
}

pub(crate) fn loopback(port: u16) -> HostPort {
    HostPort { address: "127.0.0.1".into(), port }
}

/// Returns a plan with no listeners.
pub(crate) fn empty_plan(service: &str, cluster: &Cluster) -> Plan {
    Plan {
        service: service.into(),
        tenancy: Tenancy::default(),
        inbound: None,
        upstreams: Vec::new(),
        trust: Trust { local: cluster.bundle(""), ..Trust::default() },
        warnings: Vec::new(),
    }
}

/// Returns a plan whose inbound listener on `port` allows all services of the local cluster and
/// forwards their connections to the port `application`.
pub(crate) fn allow_all_plan(
    service: &str,
    cluster: &Cluster,
    port: u16,
    application: u16,
) -> Plan {
    let inbound = Inbound {
        listen: loopback(port),
        application: ApplicationAddress::Tcp(loopback(application)),
        application_timeout: Duration::from_secs(20),
        handshake_timeout: Duration::from_secs(60),
        rules: Vec::new(),
        default: DefaultPolicy::Implied(true),
    };
    Plan { inbound: Some(inbound), ..empty_plan(service, cluster) }
}

/// Returns an upstream that listens on the port `local`, expects the SPIFFE URI `id`, and has one
/// instance at each of `ports`.
pub(crate) fn upstream(name: &str, peer: &str, local: u16, id: &str, ports: &[u16]) -> Upstream {
    let endpoint = |port: &u16| Endpoint { address: "127.0.0.1".into(), port: *port, weight: 1 };
    let group = EndpointGroup {
        sni: format!("{name}.default.dc1.internal.x").into(),
        spiffe_ids: vec![id.into()],
        endpoints: ports.iter().map(endpoint).collect(),
    };
    let mut spec = UpstreamSpec::local(name, loopback(local));
    spec.peer = peer.into();
    Upstream { spec, endpoint_groups: vec![group], error: None }
}

/// Adds a peer's trust bundle to `plan`, and accepts that peer's certificates on inbound
/// connections.
pub(crate) fn trust_peer(plan: &mut Plan, bundle: Arc<TrustBundle>) {
    plan.trust.callers.insert(bundle.peer_name.clone());
    plan.trust.peers.insert(bundle.peer_name.clone(), bundle);
}

/// Connects to a port, retrying until it is listening.
pub(crate) async fn connect(port: u16) -> TcpStream {
    poll_until("connecting", || async { TcpStream::connect(("127.0.0.1", port)).await.ok() }).await
}

/// Opens a mutual TLS connection to `port`, presenting `identity`. The server must identify as
/// `service` in `server_cluster`.
pub(crate) async fn connect_tls(
    port: u16,
    identity: &ServiceIdentity,
    server_cluster: &Cluster,
    service: &str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let config = identity
        .client_config(&server_cluster.bundle(""), &[server_cluster.uri(service).into()])
        .unwrap();
    TlsConnector::from(config).connect(pki::sni("db"), connect(port).await).await
}

/// Sends "hello" to `db` over mutual TLS and returns the response.
pub(crate) async fn send_hello(
    port: u16,
    identity: &ServiceIdentity,
    server_cluster: &Cluster,
) -> std::io::Result<String> {
    round_trip(&mut connect_tls(port, identity, server_cluster, "db").await?, "hello").await
}
