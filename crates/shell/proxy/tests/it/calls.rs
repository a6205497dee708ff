//! End-to-end tests of connections through a client-side and a server-side sidecar proxy.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    backend::{Backend, round_trip},
    cluster::Cluster,
    sidecar::{Sidecar, add_upstream, allow_all_plan, connect, empty_plan, free_port, intentions},
    wait::{poll_until, with_timeout},
};

#[tokio::test]
async fn bytes_pass_unchanged_in_both_directions() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let local = free_port().await;
    let db = Sidecar::start(allow_all_plan("db", &home, public, backend.port), home.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[public]);
    let web = Sidecar::start(web_plan, home.leaf("web"));

    // The payload is larger than all buffers on the path, so both directions must flow
    // concurrently.
    let sent: Vec<u8> =
        (0..20_000_000_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    let (mut reader, mut writer) = connect(local).await.into_split();
    let writing = async {
        writer.write_all(&sent).await.unwrap();
        writer.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let (_, read) = with_timeout("the transfer", async {
        tokio::join!(writing, reader.read_to_end(&mut received))
    })
    .await;
    read.unwrap();
    assert!(received == sent);
    assert_eq!(backend.accepted_count(), 1);

    poll_until("both proxies count the connection as closed", || async {
        (web.counters.read().open + db.counters.read().open == 0).then_some(())
    })
    .await;
    let web = web.counters.read();
    let db = db.counters.read();
    assert_eq!((web.outbound_bytes_sent, web.outbound_bytes_received), (20_000_000, 20_000_000));
    assert_eq!((db.inbound_bytes_sent, db.inbound_bytes_received), (20_000_000, 20_000_000));
    assert_eq!((db.inbound_connections, db.denials, web.failed_dials), (1, 0, 0));
}

#[tokio::test]
async fn half_closed_client_receives_response() {
    let home = Cluster::new("home");
    let backend = Backend::start(", and good bye").await;
    let public = free_port().await;
    let local = free_port().await;
    let _db = Sidecar::start(allow_all_plan("db", &home, public, backend.port), home.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[public]);
    let _web = Sidecar::start(web_plan, home.leaf("web"));
    assert_eq!(
        round_trip(&mut connect(local).await, "hello").await.unwrap(),
        "hello, and good bye"
    );
}

#[tokio::test]
async fn peer_upstream_is_verified_against_its_trust_domain() {
    let home = Cluster::new("home");
    let east = Cluster::new("east");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let local = free_port().await;
    let spoofed_local = free_port().await;
    let mut db_plan = allow_all_plan("db", &east, public, backend.port);
    intentions(&mut db_plan).default = mesh::DefaultPolicy::Explicit(true);
    crate::sidecar::trust_peer(&mut db_plan, home.bundle("home-as-east-calls-it"));
    let _db = Sidecar::start(db_plan, east.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    web_plan.trust.peers.insert("east".into(), east.bundle("east"));
    add_upstream(&mut web_plan, "db", "east", local, &east.uri("db"), &[public]);
    // In this upstream, the peer claims that its `db` service has the identity of the local `db`
    // service.
    add_upstream(&mut web_plan, "spoofed", "east", spoofed_local, &home.uri("db"), &[public]);
    let web = Sidecar::start(web_plan, home.leaf("web"));
    assert_eq!(round_trip(&mut connect(local).await, "hello").await.unwrap(), "hello");
    assert!(round_trip(&mut connect(spoofed_local).await, "hello").await.is_err());
    assert_eq!((backend.accepted_count(), web.counters.read().failed_upstream_connects), (1, 1));
}

#[tokio::test]
async fn fails_over_to_next_instance() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let unreachable = free_port().await;
    let local = free_port().await;
    let _db = Sidecar::start(allow_all_plan("db", &home, public, backend.port), home.leaf("db"));
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[unreachable, public]);
    let web = Sidecar::start(web_plan, home.leaf("web"));
    drop(connect(public).await);
    for _ in 0..20 {
        assert_eq!(round_trip(&mut connect(local).await, "hello").await.unwrap(), "hello");
    }
    assert!(
        web.counters.read().failed_dials <= 2,
        "an unreachable instance is temporarily ejected"
    );
    assert_eq!(web.counters.read().failed_upstream_connects, 0);
}

#[tokio::test]
async fn rejects_upstream_with_wrong_identity() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let local = free_port().await;
    let _impostor =
        Sidecar::start(allow_all_plan("spy", &home, public, backend.port), home.leaf("spy"));
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[public]);
    let _web = Sidecar::start(web_plan, home.leaf("web"));
    drop(connect(public).await);
    assert!(round_trip(&mut connect(local).await, "hello").await.is_err());
    assert_eq!(backend.accepted_count(), 0);
}
