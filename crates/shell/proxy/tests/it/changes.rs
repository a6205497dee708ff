//! Tests of settings updates while connections are open.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};

use mesh::{Decision, DefaultPolicy};
use proxy::{Authority, Limits, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    backend::{Backend, round_trip},
    cluster::Cluster,
    sidecar::{
        Sidecar, allow_all_plan, connect, connect_tls, empty_plan, free_port, send_hello,
        trust_peer, upstream,
    },
    wait::{poll_until, with_timeout},
};

/// A fake control plane that can allow, deny or hang.
#[derive(Clone, Default)]
struct FakeAuthority {
    requests: Arc<AtomicUsize>,
    allows: Arc<AtomicBool>,
    hangs: Arc<AtomicBool>,
}

impl Authority for FakeAuthority {
    async fn authorize(&self, _uri: &str) -> Option<Decision> {
        self.requests.fetch_add(1, SeqCst);
        if self.hangs.load(SeqCst) {
            std::future::pending::<()>().await;
        }
        Some(Decision { allowed: self.allows.load(SeqCst), reason: "control".into(), rule: None })
    }
}

#[tokio::test]
async fn falls_back_to_plan_when_authority_times_out() {
    let (home, backend, port) = (Cluster::new("home"), Backend::start("").await, free_port().await);
    let (authority, web) = (FakeAuthority::default(), home.identity("web"));
    let limits =
        Limits { authorize_timeout: std::time::Duration::from_millis(100), ..Limits::default() };
    let plan = allow_all_plan("db", &home, port, backend.port);
    let db = Sidecar::start_with(plan, home.identity("db"), authority.clone(), limits);
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!((backend.accepted_count(), authority.requests.load(SeqCst)), (0, 1));
    authority.allows.store(true, SeqCst);
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
    authority.hangs.store(true, SeqCst);
    authority.allows.store(false, SeqCst);
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
    // The proxy must keep using its last plan even after the settings sender is dropped.
    let Sidecar { settings, stop: _stop, .. } = db;
    drop(settings);
    assert_eq!(send_hello(port, &web, &home).await.unwrap(), "hello");
}

#[tokio::test]
async fn denial_applies_immediately_and_closes_connections() {
    let (home, backend, port) = (Cluster::new("home"), Backend::start("").await, free_port().await);
    let db = Sidecar::start(allow_all_plan("db", &home, port, backend.port), home.identity("db"));
    let web = home.identity("web");
    let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');

    db.update_plan(|plan| plan.inbound.as_mut().unwrap().default = DefaultPolicy::Explicit(false));
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted_count(), 1);
    db.update_plan(|plan| plan.inbound.as_mut().unwrap().default = DefaultPolicy::Explicit(true));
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
    let (home, east) = (Cluster::new("home"), Cluster::new("east"));
    let (backend, port) = (Backend::start("").await, free_port().await);
    let mut db_plan = allow_all_plan("db", &home, port, backend.port);
    db_plan.inbound.as_mut().unwrap().default = DefaultPolicy::Explicit(true);
    trust_peer(&mut db_plan, east.bundle("east"));
    let db = Sidecar::start(db_plan, home.identity("db"));
    let web = east.identity("web");
    let mut open = connect_tls(port, &web, &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');
    db.update_plan(|plan| plan.trust.callers.clear());
    assert!(with_timeout("the connection is reset", open.read_u8()).await.is_err());
    assert!(send_hello(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted_count(), 1);
}

#[tokio::test]
async fn new_certificates_and_listen_address_keep_connections() {
    let (home, backend) = (Cluster::new("home"), Backend::start("").await);
    let (public, local, next) = (free_port().await, free_port().await, free_port().await);
    let db = Sidecar::start(allow_all_plan("db", &home, public, backend.port), home.identity("db"));
    let mut web_plan = empty_plan("web", &home);
    web_plan.upstreams = vec![upstream("db", "", local, &home.uri("db"), &[public])];
    let web = Sidecar::start(web_plan, home.identity("web"));
    let mut open = connect(local).await;
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');

    for (sidecar, name) in [(&db, "db"), (&web, "web")] {
        sidecar.settings.send_modify(|settings| settings.identity = home.identity(name));
    }
    web.update_plan(|plan| {
        plan.upstreams[0].spec.listen = mesh::BindAddress::Tcp(crate::sidecar::loopback(next))
    });
    assert_eq!(round_trip(&mut connect(next).await, "hello").await.unwrap(), "hello");
    let connect_error =
        || async { tokio::net::TcpStream::connect(("127.0.0.1", local)).await.err() };
    poll_until("the old listener is gone", connect_error).await;
    assert_eq!(round_trip(&mut open, "still here").await.unwrap(), "still here");
}

#[tokio::test]
async fn root_rotation_on_both_sides_causes_no_failures() {
    let (mut home, mut east) = (Cluster::new("home"), Cluster::new("east"));
    let (backend, public, local) = (Backend::start("").await, free_port().await, free_port().await);
    let mut db_plan = allow_all_plan("db", &east, public, backend.port);
    db_plan.inbound.as_mut().unwrap().default = DefaultPolicy::Explicit(true);
    trust_peer(&mut db_plan, home.bundle("home"));
    let db = Sidecar::start(db_plan, east.identity("db"));
    let mut web_plan = empty_plan("web", &home);
    web_plan.trust.peers.insert("east".into(), east.bundle("east"));
    web_plan.upstreams = vec![upstream("db", "east", local, &east.uri("db"), &[public])];
    let web = Sidecar::start(web_plan, home.identity("web"));
    assert_eq!(round_trip(&mut connect(local).await, "hello").await.unwrap(), "hello");

    let (calls, is_done) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let traffic = tokio::spawn({
        let (calls, is_done) = (Arc::clone(&calls), Arc::clone(&is_done));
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
    let renew = |sidecar: &Sidecar, cluster: &Cluster, name: &str| {
        let identity = cluster.identity(name);
        sidecar.settings.send_modify(|settings| {
            let plan = Arc::make_mut(&mut settings.plan);
            plan.trust.local = cluster.bundle("");
            *settings = Settings { plan: Arc::clone(&settings.plan), identity };
        });
    };
    await_more_calls().await;
    // Each cluster's sidecar gets a certificate from the new root before the other cluster learns
    // of that root.
    east.rotate_root();
    renew(&db, &east, "db");
    await_more_calls().await;
    home.rotate_root();
    renew(&web, &home, "web");
    await_more_calls().await;
    web.update_plan(|plan| drop(plan.trust.peers.insert("east".into(), east.bundle("east"))));
    await_more_calls().await;
    db.update_plan(|plan| drop(plan.trust.peers.insert("home".into(), home.bundle("home"))));
    await_more_calls().await;
    is_done.store(true, SeqCst);
    traffic.await.unwrap();
    assert_eq!(db.counters.read().failed_handshakes + web.counters.read().failed_dials, 0);
}
