//! Calls beside a silent or failing endpoint. `mesh::endpoint_health` tests the timing.

use std::{
    convert::Infallible,
    future::pending,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use http::{Request, Response};
use hyper::{body::Incoming, client::conn::http1, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use mesh::plan::{Direction, Discovery, FilterChain, Forwarding, Http, Plan, Protocol, Route};
use model::{config_entry::UpstreamLimits, mesh::traffic::Reason};
use tokio::{
    io::{AsyncReadExt, copy_bidirectional},
    net::TcpListener,
    sync::watch,
    task::JoinSet,
    time::timeout,
};

use crate::{
    cluster::Cluster,
    sidecar::{
        Sidecar, add_upstream, allow_all_plan, connect, empty_plan, endpoints, free_port,
        intentions, listener, plain_cluster, public_chain, trust_peer,
    },
    tunnel_fixture::{named_chain, send_client_hello},
    wait::{poll_until, with_timeout},
};

static WEST: LazyLock<Cluster> = LazyLock::new(|| Cluster::new("west"));

const PROTOCOLS: [Protocol; 3] = [Protocol::Tcp, Protocol::Http, Protocol::Http2];

async fn serve<F: Future<Output = ()> + Send + 'static>(
    tasks: &mut JoinSet<()>,
    handle: impl Fn(tokio::net::TcpStream) -> F + Send + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            connections.spawn(handle(stream));
        }
    });
    port
}

#[derive(Default)]
struct Application {
    status: AtomicU16,
    connections: AtomicUsize,
    requests: AtomicUsize,
    /// The requests for `/poll` wait until this is `true`.
    ends_polls: watch::Sender<bool>,
}

/// An application, its TCP sidecar and a firewall.
struct Instance {
    port: u16,
    application: Arc<Application>,
    /// Any change silences the open connections, and `true` the new ones too.
    is_silent: watch::Sender<bool>,
    sidecar: Sidecar,
    _tasks: JoinSet<()>,
}

impl Instance {
    async fn start(home: &Cluster) -> Self {
        let mut tasks = JoinSet::new();
        let application = Arc::new(Application { status: 200.into(), ..Application::default() });
        let shared = Arc::clone(&application);
        let port = serve(&mut tasks, move |stream| Arc::clone(&shared).serve(stream)).await;
        let public = free_port().await;
        let mut plan = allow_all_plan("db", home, public, port);
        trust_peer(&mut plan, WEST.bundle("west"));
        intentions(&mut plan).default = mesh::DefaultPolicy::Explicit(true);
        let sidecar = Sidecar::start(plan, home.leaf("db"));
        let is_silent = watch::Sender::new(false);
        let state = is_silent.clone();
        let firewall = move |mut client| {
            let mut is_silent = state.subscribe();
            async move {
                let mut server = connect(public).await;
                server.set_nodelay(true).unwrap();
                if !*is_silent.borrow() {
                    tokio::select! {
                        biased;
                        _ = is_silent.changed() => {}
                        _ = copy_bidirectional(&mut client, &mut server) => return,
                    }
                }
                pending::<()>().await;
            }
        };
        let port = serve(&mut tasks, firewall).await;
        Self { port, application, is_silent, sidecar, _tasks: tasks }
    }

    fn requests(&self) -> usize {
        self.application.requests.load(SeqCst)
    }
}

impl Application {
    async fn serve(self: Arc<Self>, stream: tokio::net::TcpStream) {
        self.connections.fetch_add(1, SeqCst);
        let service = service_fn(move |request| Arc::clone(&self).respond(request));
        let builder = auto::Builder::new(TokioExecutor::new());
        drop(builder.serve_connection(TokioIo::new(stream), service).await);
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<String>, Infallible> {
        self.requests.fetch_add(1, SeqCst);
        if request.uri().path() == "/poll" {
            drop(self.ends_polls.subscribe().wait_for(|it| *it).await);
        }
        Ok(Response::builder().status(self.status.load(SeqCst)).body(String::new()).unwrap())
    }
}

struct Caller {
    port: u16,
    protocol: Protocol,
    sidecar: Sidecar,
}

impl Caller {
    async fn start(home: &Cluster, protocol: Protocol, peer: &str, ports: &[u16]) -> Self {
        let port = free_port().await;
        let own = if peer.is_empty() { home } else { &WEST };
        let mut plan = empty_plan("web", own);
        if !peer.is_empty() {
            plan.trust.peers.insert(peer.into(), home.bundle(peer));
        }
        add_upstream(&mut plan, "db", peer, port, &home.uri("db"), ports).protocol = protocol;
        if protocol.is_http() {
            let routes = vec![Route::to_cluster("db".into())];
            let mut http = Http::new(protocol, "db".into(), "db".into(), routes);
            http.normalization.get_or_insert_default().merge_slashes = true;
            public_chain(&mut plan).forwarding = Forwarding::Http(Box::new(http));
        }
        Self { port, protocol, sidecar: Sidecar::start(plan, own.leaf("web")) }
    }

    /// Returns the status, or `None` if the connection fails.
    async fn post(&self, path: &str) -> Option<u16> {
        let stream = connect(self.port).await;
        let mut tasks = JoinSet::new();
        let status = if self.protocol == Protocol::Http2 {
            let (mut sender, connection) = h2::client::handshake(stream).await.ok()?;
            tasks.spawn(async { drop(connection.await) });
            let request = Request::post(format!("http://db{path}")).body(()).unwrap();
            sender.send_request(request, true).ok()?.0.await.ok()?.status()
        } else {
            let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
            tasks.spawn(async { drop(connection.await) });
            let request = Request::post(path).header("host", "db").body(String::new()).unwrap();
            sender.send_request(request).await.ok()?.status()
        };
        Some(status.as_u16())
    }

    async fn succeed(&self) {
        // Shorter than the connect timeout.
        let status = timeout(Duration::from_secs(30), self.post("/")).await;
        assert_eq!(status, Ok(Some(200)), "{:?}", self.protocol);
    }

    /// Makes calls that give up before a dial is late, until `count` in a row have succeeded.
    async fn wait_for_successes(&self, count: usize) {
        poll_until("calls succeed", || async {
            for _ in 0..count {
                let status = timeout(Duration::from_millis(240), self.post("/")).await;
                (status == Ok(Some(200))).then_some(())?;
            }
            Some(())
        })
        .await;
    }
}

async fn for_each_protocol(test: impl AsyncFn(&Cluster, Protocol)) {
    let home = Cluster::new("home");
    futures_util::future::join_all(PROTOCOLS.map(|protocol| test(&home, protocol))).await;
}

/// Starts a gateway that passes TLS for `db` through to `ports`.
async fn start_gateway(home: &Cluster, ports: &[u16], max_rate: Option<u32>) -> (u16, Sidecar) {
    let port = free_port().await;
    let mut plan = empty_plan("gateway", home);
    plan.listeners.push(listener("default", port, Direction::Unspecified));
    plan.listeners[0].filter_chains.push(FilterChain { max_rate, ..named_chain("db", "db") });
    plan.clusters.insert("db".into(), plain_cluster("db", Discovery::Static(endpoints(ports))));
    let gateway = Sidecar::start(plan, home.leaf("gateway"));
    drop(connect(port).await);
    (port, gateway)
}

#[tokio::test]
async fn late_dial_is_raced_within_one_permit_and_sends_nothing_twice() {
    for_each_protocol(async |home, protocol| {
        let (bad, good) = (Instance::start(home).await, Instance::start(home).await);
        bad.is_silent.send_replace(true);
        let web = Caller::start(home, protocol, "", &[bad.port, good.port]).await;
        let limit = |plan: &mut Plan| {
            let one = Some(1);
            plan.clusters.get_mut("db").unwrap().limits = Some(UpstreamLimits {
                max_connections: one,
                max_pending_requests: one,
                max_concurrent_requests: one,
            });
        };
        web.sidecar.update_plan(limit).await;
        let counters = || web.sidecar.counters.read();
        for _ in 0..12 {
            web.succeed().await;
            poll_until("the call ends", || async { (counters().open == 0).then_some(()) }).await;
        }
        assert_eq!((good.requests(), counters().overflows), (12, 0));
    })
    .await;
}

#[tokio::test]
async fn impatient_callers_leave_an_instance_that_falls_silent() {
    for_each_protocol(async |home, protocol| {
        let (bad, good) = (Instance::start(home).await, Instance::start(home).await);
        let web = Caller::start(home, protocol, "", &[bad.port, good.port]).await;
        while bad.requests() == 0 {
            web.succeed().await;
        }
        bad.is_silent.send_replace(true);
        web.wait_for_successes(20).await;
    })
    .await;
}

#[tokio::test]
async fn connection_that_a_firewall_forgets_is_replaced_without_an_ejection() {
    for_each_protocol(async |home, protocol| {
        let db = Instance::start(home).await;
        let web = Caller::start(home, protocol, "", &[db.port]).await;
        web.succeed().await;
        db.is_silent.send_replace(false);
        web.wait_for_successes(3).await;
        assert_eq!(web.sidecar.counters.read().ejections, 0);
    })
    .await;
}

#[tokio::test]
async fn gateway_that_passes_tls_through_avoids_a_frozen_sidecar() {
    for_each_protocol(async |home, protocol| {
        let (bad, good) = (Instance::start(home).await, Instance::start(home).await);
        bad.is_silent.send_replace(true);
        let (port, _gateway) = start_gateway(home, &[bad.port, good.port], None).await;
        for _ in 0..8 {
            Caller::start(home, protocol, "east", &[port]).await.succeed().await;
        }
        assert_eq!(good.requests(), 8);
    })
    .await;
}

#[tokio::test]
async fn silent_primary_fails_over() {
    for_each_protocol(async |home, protocol| {
        let (near, far) = (Instance::start(home).await, Instance::start(home).await);
        near.is_silent.send_replace(true);
        let web = Caller::start(home, protocol, "", &[near.port]).await;
        let add_failover = |plan: &mut Plan| {
            let members = Discovery::Failover(vec!["near".into(), "far".into()]);
            let near = plan.clusters.insert("db".into(), plain_cluster("db", members)).unwrap();
            let discovery = Discovery::Static(endpoints(&[far.port]));
            let far = mesh::plan::Cluster { discovery, ..near.clone() };
            plan.clusters.extend([("near".into(), near), ("far".into(), far)]);
        };
        web.sidecar.update_plan(add_failover).await;
        web.succeed().await;
    })
    .await;
}

#[tokio::test]
async fn long_poll_survives_and_its_probe_never_reaches_the_application() {
    for_each_protocol(async |home, protocol| {
        let db = Instance::start(home).await;
        let web = Caller::start(home, protocol, "", &[db.port]).await;
        let mut poll = Box::pin(web.post("/poll"));
        timeout(Duration::from_millis(2_300), &mut poll).await.unwrap_err();
        if protocol == Protocol::Http2 {
            web.succeed().await;
        }
        db.application.ends_polls.send_replace(true);
        assert_eq!(with_timeout("the response", poll).await, Some(200));
        assert_eq!(db.application.connections.load(SeqCst), 1, "{protocol:?}");
        assert_eq!(db.sidecar.counters.read().failed_handshakes, 0);
        assert_eq!(web.sidecar.counters.read().ejections, 0);
    })
    .await;
}

#[tokio::test]
async fn rate_limit_ejects_no_gateway_and_counts_no_probe() {
    let home = Cluster::new("home");
    let db = Instance::start(&home).await;
    let (first_port, first) = start_gateway(&home, &[db.port], Some(1)).await;
    let (second_port, second) = start_gateway(&home, &[db.port], Some(1)).await;
    let web = Caller::start(&home, Protocol::Tcp, "east", &[first_port, second_port]).await;
    poll_until("the buckets refill twice", || async {
        web.post("/").await;
        (db.requests() >= 6).then_some(())
    })
    .await;
    let overflows = first.counters.read().overflows + second.counters.read().overflows;
    let counters = web.sidecar.counters.read();
    assert_eq!((counters.ejections, counters.failed_dials), (0, overflows));
}

#[tokio::test]
async fn rate_limit_counts_no_losing_dial_but_still_bounds_handshakes() {
    let home = Cluster::new("home");
    let db = Instance::start(&home).await;
    let (port, gateway) = start_gateway(&home, &[db.port], Some(1)).await;
    let abandon_dial = || async {
        let (mut stream, _) = send_client_hello(port, "db").await;
        let is_admitted = with_timeout("the response", stream.read_u8()).await.is_ok();
        drop(stream);
        let is_idle = || async { (gateway.counters.read().open == 0).then_some(()) };
        poll_until("the dial ends", is_idle).await;
        is_admitted
    };
    assert!(abandon_dial().await && abandon_dial().await);
    poll_until("a dial is refused", || async { (!abandon_dial().await).then_some(()) }).await;
}

#[tokio::test]
async fn instance_that_responds_503_is_ejected_and_reported_across_a_renewal() {
    let home = Cluster::new("home");
    let (bad, good) = (Instance::start(&home).await, Instance::start(&home).await);
    bad.application.status.store(503, SeqCst);
    let web = Caller::start(&home, Protocol::Http, "", &[bad.port, good.port]).await;
    // A flow of an inbound listener needs no entry in the plan's destinations.
    web.sidecar.update_plan(|plan| plan.listeners[0].direction = Direction::Inbound).await;
    web.wait_for_successes(20).await;
    web.sidecar.set_leaf(home.leaf("web")).await;
    let dials = web.sidecar.counters.take_calls().unwrap().batches.remove(0).failed_dials;
    let found: Vec<_> = dials.iter().map(|it| (it.endpoint.to_string(), it.reason)).collect();
    assert_eq!(found, [(format!("127.0.0.1:{}", bad.port), Reason::ErrorResponse)]);
}
