//! Tests of connection teardown and proxy shutdown.

use std::time::Duration;

use proxy::{Limits, PlanOnlyAuthority};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::{
    backend::{Backend, assert_echo, round_trip},
    cluster::Cluster,
    sidecar::{Sidecar, add_upstream, allow_all_plan, connect, connect_tls, empty_plan, free_port},
    tunnel_fixture::read_all,
    wait::with_timeout,
};

#[tokio::test]
async fn shutdown_drains_open_connections() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, port, backend.port), home.leaf("db"));
    let mut open = connect_tls(port, &home.identity("web"), &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');
    drop(db.stop);
    let refused = || async { TcpStream::connect(("127.0.0.1", port)).await.err() };
    crate::wait::poll_until("the listener is closed", refused).await;
    assert_eq!(round_trip(&mut open, "last words").await.unwrap(), "last words");
    with_timeout("proxy shutdown", db.task).await.unwrap();
}

#[tokio::test]
async fn stopping_sidecar_serves_its_application_while_it_drains() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let [db_port, public, local] = [free_port().await, free_port().await, free_port().await];
    let _db = Sidecar::start(allow_all_plan("db", &home, db_port, backend.port), home.leaf("db"));
    let mut plan = allow_all_plan("web", &home, public, backend.port);
    add_upstream(&mut plan, "db", "", local, &home.uri("db"), &[db_port]);
    let limits = Limits { drain_timeout: Duration::from_secs(600), ..Limits::default() };
    let web = Sidecar::start_with(plan, home.leaf("web"), PlanOnlyAuthority, limits);
    drop((connect(db_port).await, connect(public).await));
    let mut idle = connect(local).await;
    assert_echo(&mut idle).await;
    drop(web.stop);
    let refused = || async { TcpStream::connect(("127.0.0.1", public)).await.err() };
    crate::wait::poll_until("the public port is closed", refused).await;
    let mut call = TcpStream::connect(("127.0.0.1", local)).await.unwrap();
    assert_eq!(round_trip(&mut call, "hello").await.unwrap(), "hello");
    drop(idle);
    with_timeout("proxy shutdown", web.task).await.unwrap();
}

#[tokio::test]
async fn shutdown_resets_connections_after_drain_timeout() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let plan = allow_all_plan("db", &home, port, backend.port);
    let limits = Limits { drain_timeout: Duration::from_millis(50), ..Limits::default() };
    let db = Sidecar::start_with(plan, home.leaf("db"), PlanOnlyAuthority, limits);
    let mut open = connect_tls(port, &home.identity("web"), &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');
    drop(db.stop);
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
    with_timeout("proxy shutdown", db.task).await.unwrap();
}

#[tokio::test]
async fn truncated_response_resets_client() {
    let home = Cluster::new("home");
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let public = free_port().await;
    let local = free_port().await;
    let app_port = application.local_addr().unwrap().port();
    let _db = Sidecar::start(allow_all_plan("db", &home, public, app_port), home.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[public]);
    let _web = Sidecar::start(web_plan, home.leaf("web"));
    let mut caller = connect(local).await;
    let (mut stream, _) =
        with_timeout("the application accepts a connection", application.accept()).await.unwrap();
    stream.write_all(b"half").await.unwrap();
    let mut half = [0; 4];
    caller.read_exact(&mut half).await.unwrap();
    stream.set_zero_linger().unwrap();
    drop(stream);
    assert!(
        with_timeout("the connection is reset", caller.read_u8())
            .await
            .is_err_and(|error| { error.kind() == std::io::ErrorKind::ConnectionReset })
    );
}

#[tokio::test]
async fn missing_close_notify_is_a_reset_only_if_the_cluster_requires_it() {
    let home = Cluster::new("home");
    let config = home.identity("db").server_config(&[&*home.bundle("")]).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(config);
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [server.local_addr().unwrap().port()];
    for (is_required, is_sent, is_reset) in
        [(true, false, true), (true, true, false), (false, false, false)]
    {
        let local = free_port().await;
        let mut plan = empty_plan("web", &home);
        add_upstream(&mut plan, "db", "", local, &home.uri("db"), &ports).requires_close_notify =
            is_required;
        let _web = Sidecar::start(plan, home.leaf("web"));
        let mut caller = connect(local).await;
        let (tcp, _) = with_timeout("the call arrives", server.accept()).await.unwrap();
        let mut tls = acceptor.accept(tcp).await.unwrap();
        tls.write_all(b"half").await.unwrap();
        tls.flush().await.unwrap();
        if is_sent {
            tls.shutdown().await.unwrap();
        }
        drop(tls);
        assert_eq!(read_all(&mut caller).await, (4, is_reset));
    }
}

#[tokio::test]
async fn unreachable_application_resets_client() {
    let home = Cluster::new("home");
    let port = free_port().await;
    let closed_port = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, port, closed_port), home.leaf("db"));
    let mut open = connect_tls(port, &home.identity("web"), &home, "db").await.unwrap();
    assert!(with_timeout("the connection is reset", round_trip(&mut open, "hello")).await.is_err());
    assert_eq!(db.counters.read().failed_local_connects, 1);
}

#[tokio::test]
async fn retries_bind_until_address_is_free() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let occupant = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = occupant.local_addr().unwrap().port();
    let plan = allow_all_plan("db", &home, port, backend.port);
    let db = Sidecar::start(plan, home.leaf("db"));
    let warning = || async { db.counters.status().warnings.pop() };
    let warning = crate::wait::poll_until("the status reports the failure", warning).await;
    assert!(
        warning.starts_with("failed to listen for inbound connections to db on 127."),
        "{warning}"
    );
    assert_eq!(db.counters.status().closed_listeners.len(), 1);
    drop(occupant);
    let web = home.identity("web");
    let response = crate::wait::poll_until("a response", || async {
        crate::sidecar::send_hello(port, &web, &home).await.ok()
    });
    assert_eq!(response.await, "hello");
    assert_eq!(db.counters.status(), proxy::Status::default());
}
