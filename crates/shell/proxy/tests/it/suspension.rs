//! Tests that a suspended proxy closes its listeners, and resets open connections after the drain
//! timeout.

use std::time::Duration;

use proxy::{Limits, PlanOnlyAuthority};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    backend::{Backend, round_trip},
    cluster::Cluster,
    sidecar::{Sidecar, add_upstream, allow_all_plan, connect, free_port},
    wait::{TEST_TIMEOUT, poll_until, with_timeout},
};

/// Starts a proxy whose upstream points to its own inbound listener, opens a connection through it,
/// and suspends the proxy. Returns the proxy, the upstream's local port and the connection.
async fn start_and_suspend(
    backend: &Backend,
    drain_timeout: Duration,
) -> (Sidecar, u16, TcpStream) {
    let home = Cluster::new("home");
    let public = free_port().await;
    let local = free_port().await;
    let mut plan = allow_all_plan("db", &home, public, backend.port);
    add_upstream(&mut plan, "db", "", local, &home.uri("db"), &[public]);
    let limits = Limits { drain_timeout, ..Limits::default() };
    let db = Sidecar::start_with(plan, home.leaf("db"), PlanOnlyAuthority, limits);
    drop(connect(public).await);
    let mut open = connect(local).await;
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');
    db.suspended.send_replace(true);
    for port in [public, local] {
        let refused = || async { TcpStream::connect(("127.0.0.1", port)).await.err() };
        poll_until("the listener is closed", refused).await;
    }
    (db, local, open)
}

#[tokio::test]
async fn a_short_suspension_closes_listeners_and_keeps_connections() {
    let backend = Backend::start("").await;
    let (db, local, mut open) = start_and_suspend(&backend, TEST_TIMEOUT).await;
    db.suspended.send_replace(false);
    let call = || async { round_trip(&mut connect(local).await, "new").await.ok() };
    assert_eq!(poll_until("calls work again", call).await, "new");
    assert_eq!(round_trip(&mut open, "old").await.unwrap(), "old");
}

#[tokio::test]
async fn a_long_suspension_resets_open_connections() {
    let backend = Backend::start("").await;
    let (_db, _, mut open) = start_and_suspend(&backend, Duration::from_millis(50)).await;
    let end = with_timeout("the connection is reset", open.read_u8()).await.unwrap_err();
    assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
}
