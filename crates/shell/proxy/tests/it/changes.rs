//! Tests of updates while connections are open.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};

use mesh::{Decision, DefaultPolicy};
use model::intention::Service;
use proxy::{Authority, Limits, PendingDecision};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    backend::{Backend, round_trip},
    cluster::Cluster,
    sidecar::{
        Sidecar, add_upstream, allow_all_plan, caller_peers, connect, connect_tls, empty_plan,
        free_port, intentions, loopback, send_hello, trust_peer,
    },
    wait::{poll_until, with_timeout},
};

/// A fake control plane that can allow, deny or hang.
#[derive(Clone, Debug, Default)]
struct FakeAuthority {
    requests: Arc<AtomicUsize>,
    allows: Arc<AtomicBool>,
    hangs: Arc<AtomicBool>,
}

impl Authority for FakeAuthority {
    fn authorize(&self, _: &Service, _: &str) -> PendingDecision<'_> {
        self.requests.fetch_add(1, SeqCst);
        if self.hangs.load(SeqCst) {
            return Box::pin(std::future::pending());
        }
        let allowed = self.allows.load(SeqCst);
        Box::pin(std::future::ready(Some(Decision {
            allowed,
            reason: "control".into(),
            rule: None,
        })))
    }
}

#[tokio::test]
async fn falls_back_to_plan_when_authority_times_out() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let authority = FakeAuthority::default();
    let web = home.identity("web");
    let limits =
        Limits { authorize_timeout: std::time::Duration::from_millis(100), ..Limits::default() };
    let plan = allow_all_plan("db", &home, port, backend.port);
    let db = Sidecar::start_with(plan, home.leaf("db"), authority.clone(), limits);
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!((backend.accepted_count(), authority.requests.load(SeqCst)), (0, 1));
    authority.allows.store(true, SeqCst);
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
    authority.hangs.store(true, SeqCst);
    authority.allows.store(false, SeqCst);
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
    // The proxy must keep using its last plan even after the sender of updates is dropped.
    let Sidecar { updates, stop: _stop, .. } = db;
    drop(updates);
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
}

/// Covers mesh/M-7.
#[tokio::test]
async fn denial_applies_immediately_and_closes_connections() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, port, backend.port), home.leaf("db"));
    let web = home.identity("web");
    let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');

    db.update_plan(|plan| intentions(plan).default = DefaultPolicy::Explicit(false)).await;
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted_count(), 1);
    db.update_plan(|plan| intentions(plan).default = DefaultPolicy::Explicit(true)).await;
    assert_eq!(
        poll_until("the client is allowed again", || async {
            send_hello(port, &web, &home).await.ok()
        })
        .await,
        "hello"
    );
    let counters = db.counters.read();
    assert_eq!(counters.revoked_connections, 1);
    assert!(counters.denials >= 1);
}

#[tokio::test]
async fn unexporting_service_disconnects_peer() {
    let home = Cluster::new("home");
    let east = Cluster::new("east");
    let backend = Backend::start("").await;
    let port = free_port().await;
    let mut db_plan = allow_all_plan("db", &home, port, backend.port);
    intentions(&mut db_plan).default = DefaultPolicy::Explicit(true);
    trust_peer(&mut db_plan, east.bundle("east"));
    let db = Sidecar::start(db_plan, home.leaf("db"));
    let web = east.identity("web");
    let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');
    db.update_plan(|plan| caller_peers(plan).clear()).await;
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted_count(), 1);
}

/// Covers mesh/E-7.
#[tokio::test]
async fn new_certificates_and_listen_address_keep_connections() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let local = free_port().await;
    let next = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, public, backend.port), home.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[public]);
    let web = Sidecar::start(web_plan, home.leaf("web"));
    let mut open = connect(local).await;
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');

    for (sidecar, name) in [(&db, "db"), (&web, "web")] {
        sidecar.set_leaf(home.leaf(name)).await;
    }
    web.update_plan(|plan| plan.listeners[0].address = mesh::BindAddress::Tcp(loopback(next)))
        .await;
    assert_eq!(round_trip(&mut connect(next).await, "hello").await.unwrap(), "hello");
    let connect_error =
        || async { tokio::net::TcpStream::connect(("127.0.0.1", local)).await.err() };
    poll_until("the old listener is gone", connect_error).await;
    assert_eq!(round_trip(&mut open, "still here").await.unwrap(), "still here");
}

#[tokio::test]
async fn root_rotation_on_both_sides_causes_no_failures() {
    let mut home = Cluster::new("home");
    let mut east = Cluster::new("east");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let local = free_port().await;
    let mut db_plan = allow_all_plan("db", &east, public, backend.port);
    intentions(&mut db_plan).default = DefaultPolicy::Explicit(true);
    trust_peer(&mut db_plan, home.bundle("home"));
    let db = Sidecar::start(db_plan, east.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    web_plan.trust.peers.insert("east".into(), east.bundle("east"));
    add_upstream(&mut web_plan, "db", "east", local, &east.uri("db"), &[public]);
    let web = Sidecar::start(web_plan, home.leaf("web"));
    assert_eq!(round_trip(&mut connect(local).await, "hello").await.unwrap(), "hello");

    let calls = Arc::new(AtomicUsize::new(0));
    let is_done = Arc::new(AtomicBool::new(false));
    let traffic = tokio::spawn({
        let calls = Arc::clone(&calls);
        let is_done = Arc::clone(&is_done);
        async move {
            while !is_done.load(SeqCst) {
                let response = round_trip(&mut connect(local).await, "hello").await;
                assert_eq!(response.unwrap(), "hello", "call {}", calls.load(SeqCst));
                calls.fetch_add(1, SeqCst);
            }
        }
    });
    let await_more_calls = || async {
        let target = calls.load(SeqCst) + 5;
        poll_until("more calls succeed", || async {
            (calls.load(SeqCst) >= target || traffic.is_finished()).then_some(())
        })
        .await;
    };
    let renew = async |sidecar: &Sidecar, cluster: &Cluster, name: &str| {
        sidecar.update_plan(|plan| plan.trust.local = cluster.bundle("")).await;
        sidecar.set_leaf(cluster.leaf(name)).await;
    };
    await_more_calls().await;
    // Each cluster's sidecar gets a certificate from the new root before the other cluster learns
    // of that root.
    east.rotate_root();
    renew(&db, &east, "db").await;
    await_more_calls().await;
    home.rotate_root();
    renew(&web, &home, "web").await;
    await_more_calls().await;
    web.update_plan(|plan| drop(plan.trust.peers.insert("east".into(), east.bundle("east")))).await;
    await_more_calls().await;
    db.update_plan(|plan| drop(plan.trust.peers.insert("home".into(), home.bundle("home")))).await;
    await_more_calls().await;
    is_done.store(true, SeqCst);
    traffic.await.unwrap();
    assert_eq!(db.counters.read().failed_handshakes + web.counters.read().failed_dials, 0);
}

#[tokio::test]
async fn connections_follow_the_intentions_of_a_moved_public_listener() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let old = free_port().await;
    let new = free_port().await;
    let web = home.identity("web");
    let db = Sidecar::start(allow_all_plan("db", &home, old, backend.port), home.leaf("db"));
    let mut open = connect_tls(old, &web, &home, "db").await.unwrap();
    crate::backend::assert_echo(&mut open).await;
    db.update_plan(|plan| *plan = allow_all_plan("db", &home, new, backend.port)).await;
    assert_eq!(send_hello(new, &web, &home).await.unwrap(), "hello");
    crate::backend::assert_echo(&mut open).await;
    db.update_plan(|plan| intentions(plan).default = DefaultPolicy::Explicit(false)).await;
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
}
