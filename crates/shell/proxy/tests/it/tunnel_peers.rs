//! Tests of who gets a tunnel, what it reaches, and the status that its ends report.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use connector::forward::ProxySettings;
use mesh::plan::{
    Direction, Discovery, Endpoint, Endpoints, Health, Plan, RemovedHosts, Transport, Update,
};
use model::{
    join::{DeniedHost, HostId},
    peering::TrustBundle,
    tunnel::TunnelFailure::{self, IdentityRejected, RejectedByPeer},
};
use proxy::{Limits, PlanOnlyAuthority};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use tokio::net::TcpListener;

use crate::{
    cluster::{Cluster, Leaf, now},
    sidecar::{Sidecar, connect, free_port, listener, loopback, plain_cluster},
    tunnel_fixture::*,
    tunnel_streams::raise_file_limit,
    wait::{poll_until, with_timeout},
};

#[tokio::test]
async fn hub_admits_only_the_gateway_of_the_peering_that_is_named() {
    let [hub, site, other, forger] = ["hub", "site", "other", "site"].map(Cluster::new);
    let uri = gateway_uri(&site);
    for leaf in [
        gateway_leaf(&other),
        gateway_leaf(&hub),
        gateway_leaf(&forger),
        site.leaf("db"),
        site.issue_leaf(&uri.replace("dc1", "dc2"), now()),
        site.issue_leaf(&uri, now() - 7_200),
    ] {
        let gateway = HubGateway::start(&hub, &site, Limits::default()).await;
        // The other peer has a tunnelled peering too, and lists the site's root among its own.
        let root_pems = [&other, &site].map(|it| it.bundle("").root_pems.clone()).concat();
        let bundle =
            Arc::new(TrustBundle { root_pems, ..TrustBundle::clone(&other.bundle("other")) });
        let add_other = |plan: &mut Plan| {
            plan.trust.peers.insert("other".into(), bundle);
            tunnels(plan).sites.push(tunnel_peer(&other, "p2"));
        };
        gateway.proxy.update_plan(add_other).await;
        let proxy = ForwardProxy::start(gateway.public_port).await;
        let dialer = proxy.start_site(site_plan(&site, &hub, 1), leaf, Limits::default());
        wait_for_failure(&dialer, RejectedByPeer).await;
        wait_for_failure(&gateway.proxy, IdentityRejected).await;
        assert_eq!(*gateway.proxy.counters.connected_sites().borrow(), Some([].into()));
    }
}

#[tokio::test]
async fn site_serves_only_the_gateway_of_its_hub() {
    let [hub, site, forger] = ["hub", "site", "hub"].map(Cluster::new);
    for leaf in [gateway_leaf(&forger), gateway_leaf(&site), hub.leaf("web")] {
        let gateway = HubGateway::start(&hub, &site, Limits::default()).await;
        gateway.proxy.set_leaf(leaf).await;
        let proxy = ForwardProxy::start(gateway.public_port).await;
        let dialer =
            proxy.start_site(site_plan(&site, &hub, 1), gateway_leaf(&site), Limits::default());
        wait_for_failure(&dialer, IdentityRejected).await;
        assert!(!gateway.is_connected());
    }
}

#[tokio::test]
async fn tunnel_reaches_only_the_current_exports_to_its_hub() {
    let pair = Pair::start().await;
    let port = free_port().await;
    // The site forwards the name on its own port, and exports it to another hub.
    let add_secret = |plan: &mut Plan| {
        let mut own = listener("default", port, Direction::Unspecified);
        own.filter_chains.push(named_chain("secret", "db"));
        let mut second = tunnels(plan).hubs[0].clone();
        second.peer = tunnel_peer(&pair.hub_cluster, "p2");
        second.exports.filter_chains.clone_from(&own.filter_chains);
        tunnels(plan).hubs.push(second);
        plan.listeners.push(own);
    };
    pair.site.update_plan(add_secret).await;
    let is_refused =
        async |port, name| read_all(&mut send_client_hello(port, name).await.0).await == (0, true);
    assert!(is_refused(pair.hub.tunnel_port, "secret").await);
    assert!(is_refused(pair.hub.public_port, "db").await);
    assert_open(&mut pair.call().await).await;
    pair.site.update_plan(|plan| tunnels(plan).hubs[0].exports.filter_chains.clear()).await;
    assert!(is_refused(pair.hub.tunnel_port, "db").await);
    let counters = pair.site.counters.read();
    assert_eq!((counters.inbound_connections, counters.unmatched_connections), (1, 2));
}

#[tokio::test]
async fn change_of_plan_resets_the_tunnels_that_it_no_longer_admits() {
    type Change = fn(&mut Plan);
    let changes: [(bool, Change); 5] = [
        (true, |plan| {
            drop(plan.trust.peers.insert("site".into(), Cluster::new("site").bundle("site")))
        }),
        (false, |plan| {
            drop(plan.trust.peers.insert("hub".into(), Cluster::new("hub").bundle("hub")))
        }),
        (true, |plan| {
            tunnels(plan).sites[0].spiffe_id = "spiffe://site.consul/gateway/mesh/dc/dc2".into()
        }),
        (true, |plan| tunnels(plan).sites.clear()),
        (false, |plan| plan.tunnels = None),
    ];
    for (is_at_hub, change) in changes {
        let pair = Pair::start().await;
        let mut call = pair.call().await;
        let changed = if is_at_hub { &pair.hub.proxy } else { &pair.site };
        changed.update_plan(change).await;
        assert!(changed.counters.tunnels().iter().all(|status| status.tunnels == 0));
        assert_eq!(read_all(&mut call.0).await, (0, true));
        assert_eq!(read_all(&mut call.1).await, (0, true));
        poll_until("the hub withdraws", || async { (!pair.hub.is_connected()).then_some(()) })
            .await;
    }
}

#[tokio::test]
async fn removed_host_loses_its_tunnels_and_gets_no_more() {
    const HOST: HostId = HostId(0xa2);
    let [hub, site] = ["hub", "site"].map(Cluster::new);
    let gateway = HubGateway::start(&hub, &site, Limits::default()).await;
    let proxy = ForwardProxy::start(gateway.public_port).await;
    let leaf = site.issue_for_host(&gateway_uri(&site), now(), Some(HOST));
    let dialer = proxy.start_site(site_plan(&site, &hub, 1), leaf, Limits::default());
    wait_for_status(&gateway.proxy, "a tunnel", |status| status.tunnels > 0).await;
    let hosts = vec![DeniedHost { host: HOST, services: Vec::new(), drains: false }];
    let removed = RemovedHosts { index: 1, by_peer: [("site".into(), Arc::new(hosts))].into() };
    gateway
        .proxy
        .apply(Update { removed_hosts: Some(Arc::new(removed)), ..Update::default() })
        .await;
    assert!(!gateway.is_connected());
    wait_for_failure(&dialer, RejectedByPeer).await;
}

/// Returns a certificate that expires in a few seconds. Handshakes use the system clock.
fn expiring_leaf(cluster: &Cluster) -> Leaf {
    let fresh = gateway_leaf(cluster);
    let chain = [CertificateDer::from_pem_slice(fresh.chain_pem.as_bytes()).unwrap()];
    let lifetime = pki::leaf_expiry(&chain).unwrap() - now();
    cluster.issue_leaf(&gateway_uri(cluster), now() + 7 - lifetime)
}

async fn assert_expiry_ends_only_new_calls(is_at_hub: bool) {
    let [hub, site] = ["hub", "site"].map(Cluster::new);
    let gateway = HubGateway::start(&hub, &site, Limits::default()).await;
    let proxy = ForwardProxy::start(gateway.public_port).await;
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let plan = site_plan(&site, &hub, application.local_addr().unwrap().port());
    let leaf = if is_at_hub {
        gateway.proxy.set_leaf(expiring_leaf(&hub)).await;
        gateway_leaf(&site)
    } else {
        expiring_leaf(&site)
    };
    let dialer = proxy.start_site(plan, leaf, Limits::default());
    let wait_for_tunnels = async |count: u32| {
        for end in [&gateway.proxy, &dialer] {
            wait_for_status(end, "the tunnels", |status| status.tunnels == count).await;
        }
    };
    wait_for_tunnels(2).await;
    let mut open = call(gateway.tunnel_port, &application).await;

    wait_for_tunnels(0).await;
    assert!(!gateway.is_connected());
    let (mut refused, _) = send_client_hello(gateway.tunnel_port, "db").await;
    assert_eq!(read_all(&mut refused).await, (0, true));
    assert_open(&mut open).await;

    let (renewed, cluster) = if is_at_hub { (&gateway.proxy, &hub) } else { (&dialer, &site) };
    renewed.set_leaf(gateway_leaf(cluster)).await;
    wait_for_tunnels(2).await;
    assert_open(&mut open).await;
    assert_open(&mut call(gateway.tunnel_port, &application).await).await;
}

#[tokio::test]
async fn expiry_of_either_certificate_stops_new_calls_until_it_is_renewed() {
    let [at_hub, at_site] = [true, false].map(|it| Box::pin(assert_expiry_ends_only_new_calls(it)));
    tokio::join!(at_hub, at_site);
}

#[tokio::test]
async fn tunnel_beyond_64_is_refused_unless_it_can_displace_one_that_drains() {
    raise_file_limit();
    let limits = Limits { drain_timeout: Duration::from_secs(600), ..Limits::default() };
    let Pair { hub_cluster, site_cluster, hub, site, proxy, application } =
        Pair::start_with(limits, usize::MAX).await;
    let mut open = call(hub.tunnel_port, &application).await;
    let start_gateway = || {
        let plan = site_plan(&site_cluster, &hub_cluster, 1);
        proxy.start_site(plan, gateway_leaf(&site_cluster), Limits::default())
    };
    // Each of the site's gateways opens two tunnels.
    let _others: Vec<_> = (1..32).map(|_| start_gateway()).collect();
    wait_for_status(&hub.proxy, "the limit", |it| it.tunnels == 64).await;
    let excess = start_gateway();
    wait_for_failure(&excess, TunnelFailure::TooManyTunnels).await;
    assert_eq!(hub.proxy.counters.tunnels()[0].tunnels, 64);
    drop(excess.stop);
    with_timeout("shutdown", excess.task).await.unwrap();

    // The call keeps one tunnel of the first gateway draining, until its place is needed.
    drop(site.stop);
    wait_for_status(&hub.proxy, "two tunnels drain", |it| it.tunnels == 62).await;
    assert_open(&mut open).await;
    let _replacement = start_gateway();
    wait_for_status(&hub.proxy, "the replacements", |it| it.tunnels == 64).await;
    assert_eq!(read_all(&mut open.0).await, (0, true));
}

#[tokio::test]
async fn rotation_of_both_cas_replaces_the_tunnels_without_a_gap() {
    let mut pair = Pair::start().await;
    let mut call = pair.call().await;
    let connected = pair.hub.proxy.counters.connected_sites();
    pair.hub_cluster.rotate_root();
    pair.site_cluster.rotate_root();
    for (renewed, cluster, other) in [
        (&pair.hub.proxy, &pair.hub_cluster, &pair.site),
        (&pair.site, &pair.site_cluster, &pair.hub.proxy),
    ] {
        let before = pair.proxy.forwarded.load(SeqCst);
        let bundle = cluster.bundle(cluster.name);
        other.update_plan(|plan| drop(plan.trust.peers.insert(cluster.name.into(), bundle))).await;
        renewed.set_leaf(gateway_leaf(cluster)).await;
        let is_replaced =
            || async { (pair.proxy.forwarded.load(SeqCst) == before + 2).then_some(()) };
        poll_until("two new connections", is_replaced).await;
        pair.wait_for_tunnels(2).await;
        assert_open(&mut call).await;
        assert_open(&mut pair.call().await).await;
    }
    assert!(!connected.has_changed().unwrap());
    assert_eq!(pair.site.counters.tunnels()[0].last_error, None);
}

#[tokio::test]
async fn site_meets_a_new_gateway_behind_the_balancer_and_keeps_no_spare_tunnel() {
    let pair = Pair::start().await;
    let second = HubGateway::start(&pair.hub_cluster, &pair.site_cluster, Limits::default()).await;
    pair.proxy.rules.lock().ports = vec![pair.hub.public_port, second.public_port];
    for gateway in [&second, &pair.hub] {
        gateway.proxy.update_plan(|plan| tunnels(plan).gateway_count = 2).await;
    }
    let status = wait_for_status(&pair.site, "both gateways", |it| it.gateways_met == 2).await;
    assert_eq!((status.tunnels, status.gateway_count, status.last_error), (3, 2, None));
    assert!(status.round_trip_micros.is_some_and(|micros| micros > 0));
    assert_open(&mut call(second.tunnel_port, &pair.application).await).await;
    let first = pair.hub.proxy.counters.tunnels().remove(0);
    assert_eq!((first.tunnels, first.last_error), (2, None));
}

#[tokio::test]
async fn both_ends_notice_a_frozen_proxy_and_recover() {
    let limits = Limits { ping_interval: Duration::from_millis(500), ..Limits::default() };
    let pair = Pair::start_with(limits, usize::MAX).await;
    pair.proxy.interrupt.send_replace(true);
    let [at_hub, at_site] =
        [&pair.hub.proxy, &pair.site].map(|end| wait_for_failure(end, TunnelFailure::TimedOut));
    tokio::join!(at_hub, at_site);
    assert!(!pair.hub.is_connected());
    pair.proxy.interrupt.send_replace(false);
    pair.wait_for_tunnels(2).await;
}

#[tokio::test]
async fn hub_has_no_tunnel_while_it_is_suspended_or_cannot_listen_for_calls() {
    let pair = Pair::start().await;
    pair.hub.proxy.suspended.send_replace(true);
    pair.wait_for_tunnels(0).await;
    pair.hub.proxy.suspended.send_replace(false);
    pair.wait_for_tunnels(2).await;

    let occupant = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = mesh::BindAddress::Tcp(loopback(occupant.local_addr().unwrap().port()));
    pair.hub.proxy.update_plan(|plan| plan.listeners[1].address = address).await;
    wait_for_failure(&pair.hub.proxy, TunnelFailure::NotReady).await;
    wait_for_failure(&pair.site, TunnelFailure::NotAccepted).await;
    drop(occupant);
    pair.wait_for_tunnels(2).await;
}

#[tokio::test]
async fn site_names_each_obstacle_on_the_way_to_the_hub() {
    let [hub, site] = ["hub", "site"].map(Cluster::new);
    let gateway = HubGateway::start(&hub, &site, Limits::default()).await;
    gateway.proxy.update_plan(|plan| tunnels(plan).sites.clear()).await;
    let proxy = ForwardProxy::start(gateway.public_port).await;
    let expect = async |settings: ProxySettings, cause: TunnelFailure| {
        let plan = site_plan(&site, &hub, 1);
        let dialer = Sidecar::start_behind(
            plan,
            gateway_leaf(&site),
            PlanOnlyAuthority,
            Limits::default(),
            settings,
        );
        let error = wait_for_failure(&dialer, cause).await;
        assert!(!error.detail.contains("hunter2"), "{error:?}");
        assert!(dialer.counters.status().unavailable[0].starts_with("no tunnel to peer hub: "));
    };
    let closed = ProxySettings::new(&format!("http://127.0.0.1:{}", free_port().await), "");
    expect(closed, TunnelFailure::ProxyUnreachable).await;
    expect(proxy.settings("hunter2"), TunnelFailure::ProxyUnauthorized).await;
    for (status, cause) in [
        (401, TunnelFailure::ProxyUnauthorized),
        (403, TunnelFailure::ProxyRefused),
        (500, TunnelFailure::HubUnreachable),
        (503, TunnelFailure::HubUnreachable),
        (200, TunnelFailure::NotAccepted),
    ] {
        proxy.rules.lock().status = status;
        expect(proxy.settings("p"), cause).await;
    }

    let own =
        pki::new_https_certificate(&["hub.test"], &[], Duration::from_secs(3_600), now()).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(own.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(own.private_key.expose().as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = config.with_no_client_auth().with_single_cert(chain, key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let inspector = TcpListener::bind("127.0.0.1:0").await.unwrap();
    proxy.rules.lock().ports = vec![inspector.local_addr().unwrap().port()];
    let inspect = async {
        while let Ok((stream, _)) = inspector.accept().await {
            assert!(acceptor.accept(stream).await.is_err());
        }
    };
    tokio::select! {
        () = expect(proxy.settings("p"), TunnelFailure::TlsIntercepted) => {}
        () = inspect => panic!("cannot accept connections"),
    }
}

#[tokio::test]
async fn cluster_that_leads_to_a_peer_uses_the_forward_proxy() {
    let [hub, site] = ["hub", "site"].map(Cluster::new);
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let application_port = application.local_addr().unwrap().port();
    let proxy = ForwardProxy::start(application_port).await;
    let port = free_port().await;
    let mut plan = site_plan(&site, &hub, application_port);
    let address = tunnels(&mut plan).hubs.remove(0).addresses.remove(0).address;
    plan.listeners.push(listener("default", port, Direction::Unspecified));
    plan.listeners[0].filter_chains.push(named_chain("db", "db"));
    let gateway = proxy.start_site(plan, gateway_leaf(&site), Limits::default());
    drop(connect(port).await);
    assert_open(&mut call(port, &application).await).await;
    assert_eq!(proxy.forwarded.load(SeqCst), 0);

    let endpoint =
        Endpoint { address, port: 443, weight: 1, health: Health::Healthy, locality: None };
    let mut import = plain_cluster(
        "db",
        Discovery::Static(Endpoints::new([endpoint].into_iter().collect(), None)),
    );
    import.transport = Transport::ForwardProxy;
    gateway.update_plan(|plan| drop(plan.clusters.insert("db".into(), import))).await;
    assert_open(&mut call(port, &application).await).await;
    assert_eq!(proxy.forwarded.load(SeqCst), 1);
}

/// The hub runs in the test's process, and the sites in a child process that runs the same test.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "release: repetitions"]
async fn thousand_idle_sites_take_at_most_150_kb_each() {
    const NAME: &str = "tunnel_peers::thousand_idle_sites_take_at_most_150_kb_each";
    const VARIABLE: &str = "PROXY_TEST_IDLE_SITES";
    const SITES: usize = 1_000;
    raise_file_limit();
    let ids: Vec<String> = (0..SITES).map(|number| format!("s{number}")).collect();
    if let Ok(settings) = std::env::var(VARIABLE) {
        return Box::pin(run_idle_sites(&ids, &settings)).await;
    }
    let resident_kb = || {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<usize>().unwrap() * 1_024 / 1_000
    };
    let [hub, site] = ["hub", "site"].map(Cluster::new);
    let gateway = HubGateway::start(&hub, &site, Limits::default()).await;
    let leaf = gateway_leaf(&site);
    let roots = hub.bundle("hub").root_pems.clone();
    let settings = (gateway.public_port, roots, &leaf.chain_pem, leaf.private_key.expose());
    let before = resident_kb();
    let sites = ids.iter().map(|id| tunnel_peer(&site, id));
    gateway.proxy.update_plan(|plan| tunnels(plan).sites.extend(sites)).await;
    let mut child = tokio::process::Command::new(std::env::current_exe().unwrap())
        .args([NAME, "--exact", "--ignored", "--nocapture"])
        .env(VARIABLE, serde_json::to_string(&settings).unwrap())
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::null())
        .spawn()
        .unwrap();
    for count in (100..=SITES).step_by(100) {
        wait_for_idle_sites(&gateway.proxy, count).await;
    }
    let each = (resident_kb() - before) / SITES;
    // Waiting closes the child's input, upon which it exits.
    assert!(with_timeout("the sites stop", child.wait()).await.unwrap().success());
    assert!(each <= 150, "{each} kB at the hub");
}

#[cfg(target_os = "linux")]
async fn wait_for_idle_sites(gateway: &Sidecar, count: usize) {
    let are_open = || async {
        let open = gateway.counters.tunnels().iter().filter(|it| it.tunnels == 2).count();
        (open >= count).then_some(())
    };
    poll_until("the tunnels are open", are_open).await;
}

/// Keeps tunnels open for each of the peerings `ids`, until the standard input ends.
#[cfg(target_os = "linux")]
async fn run_idle_sites(ids: &[String], settings: &str) {
    let (port, root_pems, chain_pem, key): (u16, Vec<String>, String, String) =
        serde_json::from_str(settings).unwrap();
    let [hub, site] = ["hub", "site"].map(Cluster::new);
    let mut plan = site_plan(&site, &hub, 1);
    let bundle = TrustBundle { root_pems, ..TrustBundle::clone(&hub.bundle("hub")) };
    plan.trust.peers.insert("hub".into(), Arc::new(bundle));
    let mut template = tunnels(&mut plan).hubs.remove(0);
    template.addresses = vec![loopback(port)];
    let gateway = Sidecar::start(plan, Leaf { chain_pem, private_key: model::Secret::new(key) });
    // Add the sites in batches, because simultaneous handshakes would leave their buffers behind.
    let mut count = 0;
    for batch in ids.chunks(100) {
        let hubs = batch
            .iter()
            .map(|id| mesh::plan::Hub { peer: tunnel_peer(&hub, id), ..template.clone() });
        gateway.update_plan(|plan| tunnels(plan).hubs.extend(hubs)).await;
        count += batch.len();
        wait_for_idle_sites(&gateway, count).await;
    }
    let read = || std::io::read_to_string(std::io::stdin());
    tokio::task::spawn_blocking(read).await.unwrap().unwrap();
}
