//! Settings updates while connections are open.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};

use mesh::{Decision, DefaultPolicy};
use proxy::{Authority, Limits, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    backend::{Backend, say},
    cluster::Cluster,
    patience::{soon, until},
    sidecar::{Sidecar, call, connect, free_port, knock, let_peer_call, open_plan, plan, upstream},
};

/// A fake control plane that can allow, deny or hang.
#[derive(Clone, Default)]
struct Control {
    asked: Arc<AtomicUsize>,
    allows: Arc<AtomicBool>,
    hangs: Arc<AtomicBool>,
}

impl Authority for Control {
    async fn ask(&self, _uri: &str) -> Option<Decision> {
        self.asked.fetch_add(1, SeqCst);
        if self.hangs.load(SeqCst) {
            std::future::pending::<()>().await;
        }
        Some(Decision { allowed: self.allows.load(SeqCst), reason: "control".into(), rule: None })
    }
}

#[tokio::test]
async fn falls_back_to_plan_when_authority_times_out() {
    let (home, backend, port) = (Cluster::new("home"), Backend::start("").await, free_port().await);
    let (control, web) = (Control::default(), home.identity("web"));
    let limits = Limits { authority: std::time::Duration::from_millis(100), ..Limits::default() };
    let plan = open_plan("db", &home, port, backend.port);
    let db = Sidecar::with(plan, home.identity("db"), control.clone(), limits);
    assert!(call(port, &web, &home).await.is_err());
    assert_eq!((backend.accepted(), control.asked.load(SeqCst)), (0, 1));
    control.allows.store(true, SeqCst);
    assert_eq!(call(port, &web, &home).await.unwrap(), "hello");
    control.hangs.store(true, SeqCst);
    control.allows.store(false, SeqCst);
    assert_eq!(call(port, &web, &home).await.unwrap(), "hello");
    // The settings sender is dropped as well.
    let Sidecar { settings, stop: _stop, .. } = db;
    drop(settings);
    assert_eq!(call(port, &web, &home).await.unwrap(), "hello");
}

#[tokio::test]
async fn denial_applies_immediately_and_closes_connections() {
    let (home, backend, port) = (Cluster::new("home"), Backend::start("").await, free_port().await);
    let db = Sidecar::start(open_plan("db", &home, port, backend.port), home.identity("db"));
    let web = home.identity("web");
    let mut open = knock(port, &web, &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');

    db.change(|plan| plan.inbound.as_mut().unwrap().default = DefaultPolicy::Set(false));
    assert!(soon("the connection is reset", open.read_u8()).await.is_err());
    assert!(call(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted(), 1);
    db.change(|plan| plan.inbound.as_mut().unwrap().default = DefaultPolicy::Set(true));
    assert_eq!(
        until("the client is allowed again", || async { call(port, &web, &home).await.ok() }).await,
        "hello"
    );
    let counted = db.counters.read();
    assert_eq!(counted.cut, 1);
    assert!(counted.denials >= 1);
}

#[tokio::test]
async fn unexporting_service_disconnects_peer() {
    let (home, east) = (Cluster::new("home"), Cluster::new("east"));
    let (backend, port) = (Backend::start("").await, free_port().await);
    let mut of_db = open_plan("db", &home, port, backend.port);
    of_db.inbound.as_mut().unwrap().default = DefaultPolicy::Set(true);
    let_peer_call(&mut of_db, east.bundle("east"));
    let db = Sidecar::start(of_db, home.identity("db"));
    let web = east.identity("web");
    let mut open = knock(port, &web, &home, "db").await.unwrap();
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');
    db.change(|plan| plan.trust.callers.clear());
    assert!(soon("the connection is reset", open.read_u8()).await.is_err());
    assert!(call(port, &web, &home).await.is_err());
    assert_eq!(backend.accepted(), 1);
}

#[tokio::test]
async fn new_certificates_and_listen_address_keep_connections() {
    let (home, backend) = (Cluster::new("home"), Backend::start("").await);
    let (public, local, next) = (free_port().await, free_port().await, free_port().await);
    let db = Sidecar::start(open_plan("db", &home, public, backend.port), home.identity("db"));
    let mut of_web = plan("web", &home);
    of_web.upstreams = vec![upstream("db", "", local, &home.uri("db"), &[public])];
    let web = Sidecar::start(of_web, home.identity("web"));
    let mut open = connect(local).await;
    open.write_all(b"x").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'x');

    for (sidecar, name) in [(&db, "db"), (&web, "web")] {
        sidecar.settings.send_modify(|settings| settings.identity = home.identity(name));
    }
    web.change(|plan| plan.upstreams[0].wanted.listen = mesh::Bind::Tcp(crate::sidecar::at(next)));
    assert_eq!(say(&mut connect(next).await, "hello").await.unwrap(), "hello");
    let is_gone = || async { tokio::net::TcpStream::connect(("127.0.0.1", local)).await.err() };
    until("the old listener is gone", is_gone).await;
    assert_eq!(say(&mut open, "still here").await.unwrap(), "still here");
}

#[tokio::test]
async fn root_rotation_on_both_sides_causes_no_failures() {
    let (mut home, mut east) = (Cluster::new("home"), Cluster::new("east"));
    let (backend, public, local) = (Backend::start("").await, free_port().await, free_port().await);
    let mut of_db = open_plan("db", &east, public, backend.port);
    of_db.inbound.as_mut().unwrap().default = DefaultPolicy::Set(true);
    let_peer_call(&mut of_db, home.bundle("home"));
    let db = Sidecar::start(of_db, east.identity("db"));
    let mut of_web = plan("web", &home);
    of_web.trust.peers.insert("east".into(), east.bundle("east"));
    of_web.upstreams = vec![upstream("db", "east", local, &east.uri("db"), &[public])];
    let web = Sidecar::start(of_web, home.identity("web"));
    assert_eq!(say(&mut connect(local).await, "hello").await.unwrap(), "hello");

    let (calls, is_over) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let traffic = tokio::spawn({
        let (calls, is_over) = (Arc::clone(&calls), Arc::clone(&is_over));
        async move {
            while !is_over.load(SeqCst) {
                let answer = say(&mut connect(local).await, "hello").await;
                assert_eq!(answer.unwrap(), "hello", "call {}", calls.load(SeqCst));
                calls.fetch_add(1, SeqCst);
            }
        }
    });
    let some_calls = || async {
        let target = calls.load(SeqCst) + 5;
        until("more calls succeed", || async {
            (calls.load(SeqCst) >= target || traffic.is_finished()).then_some(())
        })
        .await;
    };
    let renew = |sidecar: &Sidecar, cluster: &Cluster, name: &str| {
        let identity = cluster.identity(name);
        sidecar.settings.send_modify(|settings| {
            let plan = Arc::make_mut(&mut settings.plan);
            plan.trust.own = cluster.bundle("");
            *settings = Settings { plan: Arc::clone(&settings.plan), identity };
        });
    };
    some_calls().await;
    // Each side gets new certificates before the other learns of the new root.
    east.rotate();
    renew(&db, &east, "db");
    some_calls().await;
    home.rotate();
    renew(&web, &home, "web");
    some_calls().await;
    web.change(|plan| drop(plan.trust.peers.insert("east".into(), east.bundle("east"))));
    some_calls().await;
    db.change(|plan| drop(plan.trust.peers.insert("home".into(), home.bundle("home"))));
    some_calls().await;
    is_over.store(true, SeqCst);
    traffic.await.unwrap();
    assert_eq!(db.counters.read().failed_handshakes + web.counters.read().failed_dials, 0);
}
