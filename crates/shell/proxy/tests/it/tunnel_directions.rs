//! Tests that a site's own calls have the guarantees of the hub's, and reach only its exports.

use std::{
    cell::Cell,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use futures_util::future::join_all;
use mesh::plan::{
    Direction, Discovery, Endpoint, Endpoints, EndpointsQuery, Health, Plan, RemovedHosts,
    Transport, Update,
};
use model::{
    Scope,
    join::{DeniedHost, HostId},
};
use proxy::Limits;
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
};

use crate::{
    backend::{Backend, round_trip},
    cluster::{Cluster, now},
    sidecar::{
        Sidecar, allow_all_plan, connect, connect_tls, endpoints, free_port, intentions, listener,
        plain_cluster, public_chain, trust_peer,
    },
    tunnel_fixture::*,
    wait::{poll_until, with_timeout},
};

const HOST: HostId = HostId(0xa2);
/// Server names that the hub knows, and does not export to the site.
const FORBIDDEN: [&str; 3] = ["for-another-peer", "db", "p1.tunnel.hub.consul"];

fn hub_endpoints() -> Arc<Endpoints> {
    let address = HUB_HOST.into();
    let endpoint =
        Endpoint { address, port: 443, weight: 1, health: Health::Healthy, locality: None };
    Arc::new(Endpoints::new([endpoint].into_iter().collect(), None))
}

/// A pair whose hub exports the application as `api`.
struct TwoWay {
    pair: Pair,
    /// The port of the site's gateway.
    port: u16,
}

impl TwoWay {
    async fn start() -> Self {
        let limits = Limits { drain_timeout: Duration::from_secs(600), ..Limits::default() };
        Box::pin(Self::start_with(limits, None, true)).await
    }

    async fn start_with(limits: Limits, idle_timeout: Option<Duration>, is_offered: bool) -> Self {
        let [hub_cluster, site_cluster] = ["hub", "site"].map(Cluster::new);
        let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let application_port = application.local_addr().unwrap().port();
        let hub = HubGateway::start(&hub_cluster, &site_cluster, limits).await;
        let export = |plan: &mut Plan| {
            let cluster = plain_cluster("api", Discovery::Static(endpoints(&[application_port])));
            plan.clusters.insert("api".into(), cluster);
            plan.listeners[0].filter_chains =
                vec![named_chain("api", "api"), named_chain(FORBIDDEN[0], "api")];
            if is_offered {
                tunnels(plan).site_exports.entry("p1".into()).or_default().insert("api".into());
            }
        };
        hub.proxy.update_plan(export).await;
        let proxy = ForwardProxy::start(hub.public_port).await;
        proxy.rules.lock().idle_timeout = idle_timeout;

        let query = EndpointsQuery::Connect {
            scope: Scope::peer("default", "hub"),
            namespace: "default".into(),
            name: "api".into(),
            filter: "".into(),
            only_passing: false,
        };
        let mut import = plain_cluster("api", Discovery::Query(query.clone()));
        import.transport = Transport::ForwardProxy;
        let port = free_port().await;
        let mut own = listener("default", port, Direction::Unspecified);
        own.filter_chains =
            FORBIDDEN.into_iter().chain(["api"]).map(|it| named_chain(it, "api")).collect();
        let mut plan = site_plan(&site_cluster, &hub_cluster, application_port);
        plan.clusters.insert("api".into(), import);
        plan.listeners.push(own);
        let leaf = site_cluster.issue_for_host(&gateway_uri(&site_cluster), now(), Some(HOST));
        let site = proxy.start_site(plan, leaf, limits);
        site.apply(Update { endpoints: vec![(query, hub_endpoints())], ..Update::default() }).await;
        drop(connect(port).await);
        let pair = Pair { hub_cluster, site_cluster, hub, site, proxy, application };
        pair.wait_for_tunnels(2).await;
        Self { pair, port }
    }

    async fn call_hub(&self) -> (TcpStream, TcpStream) {
        call_name(self.port, "api", &self.pair.application).await
    }

    async fn is_refused(&self, name: &str) -> bool {
        read_all(&mut send_client_hello(self.port, name).await.0).await.0 == 0
    }

    fn dials(&self) -> usize {
        self.pair.proxy.forwarded.load(SeqCst)
    }

    /// Waits until the forward proxy has `count` open connections.
    async fn wait_for_connections(&self, count: usize) {
        let is_met =
            || async { (self.pair.proxy.interrupt.receiver_count() == count).then_some(()) };
        poll_until("the number of connections", is_met).await;
    }
}

#[tokio::test]
async fn calls_to_a_named_port_share_the_tunnel() {
    let both = TwoWay::start().await;
    let query = EndpointsQuery::NamedPort {
        scope: Scope::peer("default", "hub"),
        namespace: "default".into(),
        name: "api".into(),
        port: "grpc".into(),
        through_gateways: false,
    };
    let discovery = Discovery::Query(query.clone());
    let site = &both.pair.site;
    site.update_plan(|plan| plan.clusters.get_mut("api").unwrap().discovery = discovery).await;
    site.apply(Update { endpoints: vec![(query, hub_endpoints())], ..Update::default() }).await;
    assert_open(&mut both.call_hub().await).await;
    let dials = both.dials();
    for _ in 0..5 {
        assert_open(&mut both.call_hub().await).await;
    }
    assert!(both.dials() < dials + 5);
}

#[derive(Clone, Copy, Debug)]
enum Event {
    HalfClose,
    Reset,
    Cut,
    Idle,
}

/// Returns what the caller reads after `event`: the number of bytes, and `true` for a reset.
async fn outcome(event: Event, is_from_site: bool) -> (usize, bool) {
    let limits = Limits { ping_interval: Duration::from_secs(2), ..Limits::default() };
    let both = TwoWay::start_with(limits, Some(Duration::from_secs(5)), true).await;
    let mut call = if is_from_site { both.call_hub().await } else { both.pair.call().await };
    assert_open(&mut call).await;
    let (mut caller, mut callee) = call;
    match event {
        Event::HalfClose => {
            caller.shutdown().await.unwrap();
            assert_eq!(read_all(&mut callee).await, (0, false));
        }
        Event::Reset => callee.set_zero_linger().unwrap(),
        Event::Cut => {
            both.pair.proxy.interrupt.send_replace(false);
            assert_eq!(read_all(&mut callee).await, (0, true));
            return read_all(&mut caller).await;
        }
        Event::Idle => {
            // Wait until the proxy has closed a younger connection for its silence.
            let mut silent = connect(both.pair.proxy.port).await;
            let request = format!(
                "CONNECT {HUB_HOST}:443 HTTP/1.1\r\nProxy-Authorization: Basic dTpw\r\n\r\n"
            );
            let before = both.dials();
            silent.write_all(request.as_bytes()).await.unwrap();
            read_all(&mut silent).await;
            assert_eq!(both.dials(), before + 1);
        }
    }
    callee.set_nodelay(true).unwrap();
    callee.write_all(b"late").await.unwrap();
    drop(callee);
    read_all(&mut caller).await
}

#[tokio::test]
async fn calls_end_alike_in_both_directions() {
    let mut cases = Vec::new();
    for (event, expected) in [
        (Event::HalfClose, (4, false)),
        (Event::Reset, (4, true)),
        (Event::Cut, (0, true)),
        (Event::Idle, (4, false)),
    ] {
        for is_from_site in [false, true] {
            cases.push(async move {
                let found = Box::pin(outcome(event, is_from_site)).await;
                assert_eq!(found, expected, "{event:?}, from the site: {is_from_site}");
            });
        }
    }
    join_all(cases).await;
}

#[tokio::test]
async fn forward_tunnel_reaches_only_its_exports_within_their_limits() {
    let both = TwoWay::start().await;
    let hub = &both.pair.hub;
    // Simultaneous calls share one dial.
    assert_eq!(join_all(FORBIDDEN.map(|name| both.is_refused(name))).await, [true; 3]);
    assert_eq!(hub.proxy.counters.read().unmatched_connections, 3);

    hub.proxy
        .update_plan(|plan| plan.listeners[0].filter_chains[0].max_connections = Some(2))
        .await;
    let _ordinary = call_name(hub.public_port, "api", &both.pair.application).await;
    let mut tunnelled = both.call_hub().await;
    assert!(both.is_refused("api").await);
    assert_open(&mut tunnelled).await;
    assert_eq!(both.dials(), 3);
    assert_eq!(hub.proxy.counters.tunnels()[0].tunnels, 2);
}

#[tokio::test]
async fn rate_limit_counts_each_call_in_a_forward_tunnel() {
    let both = TwoWay::start().await;
    let hub = &both.pair.hub.proxy;
    hub.update_plan(|plan| public_chain(plan).max_rate = Some(1)).await;
    let mut admitted = both.call_hub().await;
    let _burst = join_all((0..20).map(|_| send_client_hello(both.port, "api"))).await;
    let is_limited = || async { (hub.counters.read().overflows >= 10).then_some(()) };
    poll_until("most calls are refused", is_limited).await;
    assert_open(&mut admitted).await;
    assert_eq!(both.dials(), 3);
}

#[tokio::test]
async fn calls_in_a_forward_tunnel_count_as_the_usage_of_the_site() {
    let both = TwoWay::start().await;
    let Pair { hub_cluster, site_cluster, hub, .. } = &both.pair;
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut plan = allow_all_plan("api", hub_cluster, port, backend.port);
    intentions(&mut plan).default = mesh::DefaultPolicy::Explicit(true);
    trust_peer(&mut plan, site_cluster.bundle("site"));
    let api = Sidecar::start(plan, hub_cluster.leaf("api"));
    drop(connect(port).await);
    let cluster = plain_cluster("api", Discovery::Static(endpoints(&[port])));
    hub.proxy.update_plan(|plan| drop(plan.clusters.insert("api".into(), cluster))).await;

    let web = site_cluster.identity("web");
    for _ in 0..2 {
        let mut call = connect_tls(both.port, &web, hub_cluster, "api").await.unwrap();
        assert_eq!(round_trip(&mut call, "hello").await.unwrap(), "hello");
    }
    assert_eq!(both.dials(), 3);
    let total = Cell::new((0_u64, 0_u64, 0_u64));
    let is_counted = || async {
        for batch in api.counters.take_calls()?.batches {
            assert!(batch.is_from_peer(), "{batch:?}");
            let (calls, received, sent) = total.get();
            total.set((
                calls + batch.counts.calls,
                received + batch.received_bytes,
                sent + batch.sent_bytes,
            ));
        }
        (total.get() == (2, 10, 10)).then_some(())
    };
    poll_until("the calls and their bytes", is_counted).await;
}

#[tokio::test]
async fn withdrawn_export_ends_its_calls_in_an_open_forward_tunnel() {
    let limits = Limits { drain_timeout: Duration::from_millis(100), ..Limits::default() };
    let both = Box::pin(TwoWay::start_with(limits, None, true)).await;
    let hub = &both.pair.hub.proxy;
    let mut call = both.call_hub().await;
    hub.update_plan(|plan| tunnels(plan).site_exports.get_mut("p1").unwrap().clear()).await;
    assert!(both.is_refused("api").await);
    hub.update_plan(|plan| plan.listeners[0].filter_chains.clear()).await;
    assert_eq!(read_all(&mut call.0).await, (0, true));
    assert_eq!(read_all(&mut call.1).await, (0, true));
    assert_eq!(both.dials(), 3);
}

#[tokio::test]
async fn calls_continue_when_the_hub_gets_its_plan_from_an_older_agent() {
    let both = TwoWay::start().await;
    let mut call = both.call_hub().await;
    both.pair.hub.proxy.update_plan(|plan| tunnels(plan).site_exports.clear()).await;
    assert_open(&mut call).await;
    drop(call);
    both.wait_for_connections(2).await;
    assert_open(&mut both.call_hub().await).await;
}

#[tokio::test]
async fn calls_fall_back_if_the_hub_offers_or_accepts_no_forward_tunnel() {
    let old = TwoWay::start_with(Limits::default(), None, false).await;
    // The balancer leads to a gateway that knows no tunnels, like Envoy.
    let mixed = TwoWay::start().await;
    let Pair { hub_cluster, site_cluster, application, proxy, .. } = &mixed.pair;
    let other = HubGateway::start(hub_cluster, site_cluster, Limits::default()).await;
    other.proxy.update_plan(|plan| tunnels(plan).sites.clear()).await;
    proxy.rules.lock().ports = vec![other.public_port, application.local_addr().unwrap().port()];
    for (both, dials) in [(&old, 4), (&mixed, 5)] {
        for _ in 0..2 {
            assert_open(&mut both.call_hub().await).await;
        }
        assert_eq!(both.dials(), dials);
        assert_eq!(both.pair.site.counters.tunnels()[0].last_error, None);
    }
}

#[tokio::test]
async fn rejected_password_pauses_the_dials_of_forward_tunnels() {
    let both = TwoWay::start().await;
    for status in [407, 200] {
        both.pair.proxy.rules.lock().status = status;
        assert!(both.is_refused("api").await);
    }
    assert_eq!(both.dials(), 2);
}

#[tokio::test]
async fn forward_tunnel_closes_when_unused_and_the_next_call_opens_another() {
    let limits = Limits { ping_interval: Duration::from_millis(500), ..Limits::default() };
    let both = TwoWay::start_with(limits, None, true).await;
    for _ in 0..2 {
        both.wait_for_connections(2).await;
        let _call = both.call_hub().await;
        both.wait_for_connections(3).await;
    }
}

#[tokio::test]
async fn removal_of_the_peering_at_either_end_resets_the_calls_of_the_site() {
    for is_at_hub in [true, false] {
        let both = TwoWay::start().await;
        let mut call = both.call_hub().await;
        let changed = if is_at_hub { &both.pair.hub.proxy } else { &both.pair.site };
        changed.update_plan(|plan| plan.tunnels = None).await;
        assert_eq!(read_all(&mut call.0).await, (0, true));
        assert_eq!(read_all(&mut call.1).await, (0, true));
    }
}

#[tokio::test]
async fn removed_host_loses_its_forward_tunnel_and_does_not_fall_back() {
    let both = TwoWay::start().await;
    let mut call = both.call_hub().await;
    let hosts = vec![DeniedHost { host: HOST, services: Vec::new(), drains: true }];
    let removed = RemovedHosts { index: 1, by_peer: [("site".into(), Arc::new(hosts))].into() };
    let update = Update { removed_hosts: Some(Arc::new(removed)), ..Update::default() };
    both.pair.hub.proxy.apply(update).await;
    assert_eq!(read_all(&mut call.0).await, (0, true));
    assert!(both.is_refused("api").await);
}

#[tokio::test]
async fn renewal_at_either_end_replaces_the_forward_tunnel_without_a_gap() {
    for is_at_hub in [true, false] {
        let both = TwoWay::start().await;
        let Pair { hub_cluster, site_cluster, hub, site, .. } = &both.pair;
        let mut call = both.call_hub().await;
        let (renewed, cluster) =
            if is_at_hub { (&hub.proxy, hub_cluster) } else { (site, site_cluster) };
        renewed.set_leaf(gateway_leaf(cluster)).await;
        let is_replaced = || async {
            assert_open(&mut both.call_hub().await).await;
            (both.dials() >= 6).then_some(())
        };
        poll_until("three new connections", is_replaced).await;
        assert_open(&mut call).await;
        drop(call);
        both.wait_for_connections(3).await;
    }
}

#[tokio::test]
async fn suspension_and_shutdown_of_either_gateway_let_the_calls_of_the_site_finish() {
    for (is_at_hub, stops) in [(true, true), (true, false), (false, true), (false, false)] {
        let both = TwoWay::start().await;
        let mut call = both.call_hub().await;
        let Pair { hub, site, proxy, .. } = both.pair;
        let (changed, other) = if is_at_hub { (hub.proxy, site) } else { (site, hub.proxy) };
        if stops {
            drop(changed.stop);
        } else {
            changed.suspended.send_replace(true);
        }
        wait_for_status(&other, "the other end knows", |status| status.tunnels == 0).await;
        assert_open(&mut call).await;
        drop(call.1);
        assert_eq!(read_all(&mut call.0).await, (0, false));
        drop(call.0);
        let are_closed = || async { (proxy.interrupt.receiver_count() == 0).then_some(()) };
        poll_until("the tunnels close", are_closed).await;
        if stops {
            with_timeout("shutdown", changed.task).await.unwrap();
        }
    }
}
