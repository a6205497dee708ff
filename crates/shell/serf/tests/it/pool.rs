//! Joining, leaving and hostile input over real sockets.

use metrics::definitions::GROUPS;
use model::member::MemberStatus::{Alive, Failed, Left};
use serf::{JoinError, PoolState, SerfOptions};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use crate::member::{DEADLINE, TestMember, bind, encrypted};

#[tokio::test]
async fn members_join_exchange_events_leave_and_fail() {
    let a = TestMember::start("a", encrypted(1)).await;
    let b = TestMember::start("b", encrypted(1)).await;
    let c = TestMember::start("c", encrypted(1)).await;
    b.join(&a).await;
    c.join(&b).await;
    assert_eq!(c.serf.members().borrow().len(), 3);
    a.wait_for("c", Alive).await;

    let mut events = c.serf.events();
    a.serf.user_event("deploy", b"v2").unwrap();
    assert_eq!(timeout(DEADLINE, events.recv()).await.unwrap().unwrap().payload, b"v2");

    b.serf.leave().await;
    assert_eq!(*b.serf.state().borrow(), PoolState::Left);
    assert!(matches!(b.serf.join(a.address).await, Err(JoinError::Stopped)));
    b.serf.shutdown().await;
    a.wait_for("b", Left).await;
    c.serf.shutdown().await;
    a.wait_for("c", Failed).await;
    assert_eq!(a.serf.known_members().iter().map(|m| &*m.name).collect::<Vec<_>>(), ["c"]);
    a.serf.force_leave("c", true).unwrap();
    assert!(!a.serf.members().borrow().contains_key("c"));

    let defined = GROUPS.iter().filter(|group| group.title == "Gossip").flat_map(|g| g.metrics);
    let defined: Vec<&str> = defined.map(|definition| definition.name).collect();
    let (_, readings) = a.metrics.read();
    assert!(readings.iter().all(|reading| defined.contains(&reading.series.name)));
    assert_eq!(["serf.member.left", "serf.member.failed"].map(|name| a.count(name)), [1, 1]);
    a.serf.shutdown().await;
}

#[tokio::test]
async fn force_leave_is_refused_only_if_the_member_answers() {
    let a = TestMember::start("a", |_| ()).await;
    let b = TestMember::start("b", |_| ()).await;
    a.join(&b).await;
    for name in ["a", "b"] {
        let error = a.serf.probe_and_force_leave(name, false).await.unwrap_err();
        assert!(error.to_string().contains("is alive"), "{error}");
    }
    b.serf.shutdown().await;
    a.serf.probe_and_force_leave("b", false).await.unwrap();
    a.wait_for("b", Left).await;
    a.serf.shutdown().await;
}

#[tokio::test]
async fn rejected_joins_explain_the_cause_and_leave_no_trace() {
    let plain = TestMember::start("p", |_| ()).await;
    let secure = TestMember::start("s", encrypted(1)).await;
    let tag = |name: &'static str, value: &'static str| {
        move |options: &mut SerfOptions| {
            options.config.tags.insert(name.into(), value.into());
            options.data_dir = Some("/data".into());
        }
    };
    let cases = [
        (
            TestMember::start("x", tag("dc", "dc2")).await,
            &plain,
            "Member 'p' part of wrong datacenter 'dc1'",
        ),
        (
            TestMember::start("x", encrypted(2)).await,
            &secure,
            "No installed keys could decrypt the message",
        ),
        (
            TestMember::start("x", |_| ()).await,
            &secure,
            "Remote state is encrypted and encryption is not configured",
        ),
        (
            TestMember::start("x", encrypted(1)).await,
            &plain,
            "Encryption is configured but remote state is not encrypted",
        ),
        (
            TestMember::start("p", tag("id", "other")).await,
            &plain,
            "node name \"p\" is in use at 127.0.0.1:",
        ),
        (
            TestMember::start("x", tag("id", "id-p")).await,
            &plain,
            "node ID id-p is in use by \"p\" at 127.0.0.1: was its data directory copied? Delete \
             node-id in /data or set node_id",
        ),
    ];
    for (joiner, target, expected) in cases {
        let error = joiner.serf.join(target.address).await.unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
        assert_eq!((joiner.serf.stats().members, target.serf.stats().members), (1, 1));
    }
    let closed = bind().await.1.local_addr().unwrap();
    let error = plain.serf.join(closed).await.unwrap_err().to_string();
    assert_eq!(error, format!("dial tcp {closed}: connect: connection refused"));
}

#[tokio::test]
async fn restarted_member_rejoins_at_a_new_address_but_a_copy_does_not() {
    // The old address cannot be declared failed within the test.
    let slow = |options: &mut SerfOptions| options.config.timing.suspicion_mult = 1_000;
    let a = TestMember::start("a", slow).await;
    let b = TestMember::start("b", slow).await;
    b.join(&a).await;
    a.wait_for("b", Alive).await;
    let copy = TestMember::start("b", slow).await;
    let error = copy.serf.join(a.address).await.unwrap_err().to_string();
    assert!(error.starts_with("node ID id-b is in use"), "{error}");

    b.serf.shutdown().await;
    let restarted = TestMember::start("b", |options| options.rejoin = b.serf.known_members()).await;
    a.wait(|members| members["b"].address == restarted.address).await;
    restarted.wait_for("a", Alive).await;
}

#[tokio::test]
async fn connections_from_outside_the_allowed_networks_are_closed() {
    let ip = std::net::IpAddr::from([127, 0, 0, 2]);
    let guarded = TestMember::start("a", |options| {
        options.config.address.set_ip(ip);
        options.config.allowed_networks = vec![ip.into()];
    })
    .await;
    // The advertised address is allowed, but the connection's source is not.
    let outsider = TestMember::start("b", |options| options.config.address.set_ip(ip)).await;
    assert!(matches!(
        outsider.serf.join(guarded.address).await,
        Err(JoinError::Unreachable { .. })
    ));
    assert!(matches!(guarded.serf.join(outsider.address).await, Err(JoinError::Rejected(_))));
    assert_eq!(guarded.serf.stats().members, 1);
}

#[tokio::test]
async fn garbage_and_idle_connections_do_not_block_a_join() {
    let a = TestMember::start("a", |_| ()).await;
    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for packet in [&[][..], &[4, 0xdf, 0xff], &[7; 300], &[9; 60_000]] {
        udp.send_to(packet, a.address).await.unwrap();
    }
    let mut idle = Vec::new();
    // More than the listener serves at once.
    for _ in 0..200 {
        idle.push(TcpStream::connect(a.address).await.unwrap());
    }
    let mut oversized = idle.pop().unwrap();
    let mut response = Vec::new();
    oversized.write_all(&[10, 0xff, 0xff, 0xff, 0xff]).await.unwrap();
    oversized.read_to_end(&mut response).await.unwrap();
    assert!(String::from_utf8_lossy(&response).contains("exceeds a size limit"));
    TestMember::start("b", |_| ()).await.join(&a).await;
    a.wait_for("b", Alive).await;
    a.serf.shutdown().await;
}
