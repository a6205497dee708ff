//! Tests of a proxy that another process replaces.

use std::time::Duration;

use connector::forward::ProxySettings;
use mesh::{
    BindAddress, DefaultPolicy,
    plan::{Direction, Forwarding, Http, Plan, Protocol, Route, Update},
};
use proxy::{MAX_RETIREMENT, Stage};
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, UnixStream},
};

use crate::{
    backend::{Backend, assert_echo},
    cluster::Cluster,
    http_fixture::{Script, header, static_cluster},
    sidecar::{
        Sidecar, allow_all_plan, connect, connect_tls, empty_plan, free_port, intentions, listener,
        public_chain, tcp_chain,
    },
    tunnel_fixture::{Pair, assert_open, wait_for_status},
    wait::{poll_until, with_timeout},
};

/// Lets virtual time pass, during which no I/O may be awaited.
async fn skip(time: Duration) {
    tokio::time::pause();
    let _ = tokio::time::timeout(time, std::future::pending::<()>()).await;
    tokio::time::resume();
}

/// Retires `old`, and lets more time pass than a shutdown would take.
async fn reload(old: &Sidecar) -> Sidecar {
    let new = old.start_successor(ProxySettings::default()).await;
    new.handover.enter(Stage::Active);
    old.handover.enter(Stage::Retired);
    skip(Duration::from_secs(15)).await;
    assert!(old.handover.sockets().is_empty());
    new
}

fn caller_plan(home: &Cluster, port: u16, application: u16) -> Plan {
    let mut plan = empty_plan("web", home);
    plan.listeners.push(listener("db", port, Direction::Outbound));
    plan.listeners[0].filter_chains.push(tcp_chain("db"));
    plan.clusters.insert("db".into(), static_cluster(&[application]));
    plan
}

#[tokio::test]
async fn retired_proxy_keeps_a_connection_until_a_denial_a_suspension_a_stop_or_an_hour() {
    let home = Cluster::new("home");
    let web = home.identity("web");
    let backend = Backend::start("").await;
    for ending in ["denial", "suspension", "stop", "hour"] {
        let port = free_port().await;
        let mut plan = allow_all_plan("db", &home, port, backend.port);
        let old = Sidecar::start(plan.clone(), home.leaf("db"));
        let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
        assert_echo(&mut open).await;
        let _new = reload(&old).await;
        skip(MAX_RETIREMENT - Duration::from_secs(600)).await;
        assert_echo(&mut open).await;
        match ending {
            "denial" => {
                intentions(&mut plan).default = DefaultPolicy::Explicit(false);
                let update = Update { plan: Some(plan.into()), ..Update::default() };
                old.updates.send(update).await.unwrap();
            }
            "suspension" => _ = old.suspended.send_replace(true),
            "stop" => drop(old.stop),
            _ => skip(Duration::from_secs(600)).await,
        }
        skip(Duration::from_secs(11)).await;
        assert!(with_timeout(ending, open.read_u8()).await.is_err());
        with_timeout("the exit", old.task).await.unwrap();
        assert_echo(&mut connect_tls(port, &web, &home, "db").await.unwrap()).await;
    }
}

#[tokio::test]
async fn only_the_owner_removes_a_socket_file() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("db");
    let mut plan = caller_plan(&home, 0, backend.port);
    plan.listeners[0].address =
        BindAddress::Unix { path: path.to_str().unwrap().into(), mode: "".into() };
    let old = Sidecar::start(plan, home.leaf("web"));
    poll_until("the socket", || async { path.exists().then_some(()) }).await;

    let failed = old.start_successor(ProxySettings::default()).await;
    old.handover.enter(Stage::Yielding);
    drop(failed.stop);
    with_timeout("the failed process exits", failed.task).await.unwrap();
    let mut queued = UnixStream::connect(&path).await.unwrap();
    old.handover.enter(Stage::Active);
    assert_echo(&mut queued).await;
    drop(queued);

    let new = reload(&old).await;
    with_timeout("the old process exits", old.task).await.unwrap();
    assert_echo(&mut UnixStream::connect(&path).await.unwrap()).await;
    drop(new.stop);
    with_timeout("the new process exits", new.task).await.unwrap();
    assert!(!path.exists());
}

/// Returns a sidecar, the port of its HTTP upstream, and the listener of that upstream.
async fn start_http_caller() -> (Sidecar, u16, TcpListener) {
    let home = Cluster::new("home");
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = free_port().await;
    let mut plan = caller_plan(&home, port, application.local_addr().unwrap().port());
    let routes = vec![Route::to_cluster("db".into())];
    let mut http = Http::new(Protocol::Http, "db".into(), "db".into(), routes);
    // Without a setting that needs requests, an idle client would cause an upstream connection.
    http.normalization.get_or_insert_default().merge_slashes = true;
    public_chain(&mut plan).forwarding = Forwarding::Http(Box::new(http));
    (Sidecar::start(plan, home.leaf("web")), port, application)
}

#[tokio::test]
async fn idle_http_connection_of_a_retired_proxy_closes_with_its_next_response() {
    let (old, port, application) = start_http_caller().await;
    let mut unused = Script::new(connect(port).await);
    let mut used = Script::new(connect(port).await);
    let is_last_response = async |client: &mut Script<_>| {
        client.get("/", "").await;
        let accepted = with_timeout("the request", application.accept()).await;
        let mut server = Script::new(accepted.unwrap().0);
        server.head().await;
        server.send("HTTP/1.1 204 X\nconnection: close\n\n").await;
        let head = client.head().await;
        assert!(head.starts_with("HTTP/1.1 204"), "{head}");
        header(&head, "connection") == Some("close")
    };
    assert!(!is_last_response(&mut used).await);
    let _new = reload(&old).await;
    assert!(is_last_response(&mut used).await);
    assert!(is_last_response(&mut unused).await);
    drop((used, unused));
    with_timeout("the exit", old.task).await.unwrap();
}

#[tokio::test]
async fn request_accepted_during_a_shutdown_outlasts_the_drain_timeout() {
    let (web, port, application) = start_http_caller().await;
    let mut clients = Vec::new();
    let mut stop = Some(web.stop);
    for _ in 0..2 {
        let mut client = Script::new(connect(port).await);
        client.get("/", "").await;
        let mut server = Script::new(with_timeout("a call", application.accept()).await.unwrap().0);
        server.head().await;
        clients.push((client, server));
        drop(stop.take());
    }
    skip(Duration::from_millis(10_500)).await;
    let (client, server) = &mut clients[1];
    server.respond(200, "").await;
    assert!(client.head().await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn reload_of_either_gateway_loses_no_tunnelled_call() {
    let reload_gateway = async |is_hub: bool| {
        let pair = Pair::start().await;
        let mut calls = vec![pair.call().await];
        let old = if is_hub { &pair.hub.proxy } else { &pair.site };
        let new = old.start_successor(pair.proxy.settings("p")).await;
        calls.push(pair.call().await);
        old.handover.enter(Stage::Yielding);
        calls.push(pair.call().await);
        wait_for_status(&new, "a new tunnel", |status| status.tunnels > 0).await;
        calls.push(pair.call().await);
        new.handover.enter(Stage::Active);
        old.handover.enter(Stage::Retired);
        calls.push(pair.call().await);
        wait_for_status(old, "the old tunnels drain", |status| status.tunnels == 0).await;
        calls.push(pair.call().await);
        for mut call in calls {
            assert_open(&mut call).await;
        }
        poll_until("the exit", || async { old.task.is_finished().then_some(()) }).await;
        assert_open(&mut pair.call().await).await;
    };
    tokio::join!(Box::pin(reload_gateway(true)), Box::pin(reload_gateway(false)));
}
