//! Tests with slow and stalled peers. The server must buffer only a bounded amount for such a peer
//! and keep serving other peers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use product_tests::peers::Cluster;
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{interval, timeout};
use tonic::Code;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::Payload;
use wire::type_url::{EXPORTED_SERVICE, TRUST_BUNDLE};

use crate::fake_acceptor::encode_token;
use crate::fake_dialer::connect_client;
use crate::guarded::GuardedCluster;
use crate::session::assert_status;

/// Time after which a blocked send counts as stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

fn bulk_service_names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("bulk-{number:03}")).collect()
}

/// Registers services of about 400 KiB each, with contents that depend on `round`.
fn register_bulk(cluster: &Cluster, names: &[String], round: usize) {
    for name in names {
        let service = json!({ "Service": name, "Tags": [round.to_string().repeat(400_000)] });
        let row = json!({ "Node": "far", "Address": "192.0.2.1", "Service": service });
        cluster.request_json("PUT", "/v1/catalog/register", &row.to_string());
    }
}

/// The server buffers at most one 1 MiB flow-control window for a peer that subscribes but never
/// reads, regardless of how much data changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_reading_peer_blocks_nothing_and_is_marked_failing() {
    let names = bulk_service_names(10);
    let guarded = GuardedCluster::start("unread");
    guarded.export(&["gamma"], &names);
    let mut acceptor = guarded.start_gamma_acceptor().await;
    let session = acceptor.next_stream().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    session.subscribe(TRUST_BUNDLE).await;
    guarded.wait_for_state("gamma", "ACTIVE");
    // Buffering all of these updates would take twice the memory that this test allows.
    for round in 0..50 {
        register_bulk(&guarded.alpha, &names, round % 10);
    }
    // A silent peer is marked failing after three missed heartbeats. On a slow machine the stream
    // has already closed and redials are failing.
    guarded.wait_for_state("gamma", "FAILING");
    assert!(guarded.memory_growth() <= 96, "memory grew by {} MiB", guarded.memory_growth());
    guarded.alpha.request_json("PUT", "/v1/catalog/deregister", r#"{"Node": "far"}"#);
    // The peering can still be deleted, and the agent shuts down promptly.
    guarded.delete_peering("gamma");
    guarded.assert_unaffected(96);
    drop(session);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_that_never_acks_is_limited_to_one_window() {
    let names = bulk_service_names(100);
    let guarded = GuardedCluster::start_with("unanswered", |alpha| {
        for name in &names {
            let row =
                json!({ "Node": "far", "Address": "192.0.2.1", "Service": { "Service": name } });
            alpha.request_json("PUT", "/v1/catalog/register", &row.to_string());
        }
    });
    guarded.export(&["mallory"], &names);
    let mut mallory = guarded.dial_as_mallory().await;
    mallory.subscribe(EXPORTED_SERVICE).await;
    let (mut nonces, mut received) = (Vec::new(), BTreeSet::new());
    // Read until the first heartbeat. The server sends a heartbeat after 15 seconds, and by then it
    // has sent every resource that its flow-control window allows.
    loop {
        match mallory.next_frame().await.unwrap() {
            Payload::Response(response) => {
                nonces.push(response.nonce);
                received.insert(response.resource_id);
            }
            Payload::Heartbeat(_) => break,
            _ => {}
        }
    }
    assert_eq!(nonces.len(), 32, "unacknowledged responses");
    // Acknowledging the received resources lets the server send the remaining resources.
    for nonce in nonces {
        mallory.acknowledge(EXPORTED_SERVICE, &nonce).await;
    }
    while let Some(missing) = names.iter().find(|name| !received.contains(*name)) {
        let response = timeout(WAIT_TIMEOUT, mallory.next_resource()).await;
        let response = response.unwrap_or_else(|_| panic!("{missing} was never received"));
        mallory.acknowledge(&response.resource_url, &response.nonce).await;
        received.insert(response.resource_id);
    }
    guarded.wait_for_state("mallory", "ACTIVE");
    guarded.assert_unaffected(64);
}

/// The server sends a NACK for every invalid frame. If the peer does not read the NACKs, the server
/// stops reading from the peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applies_backpressure_to_peer_that_never_reads() {
    const FRAME_COUNT: usize = 200_000;
    let guarded = GuardedCluster::start("deaf");
    let mut mallory = guarded.dial_as_mallory().await;
    let invalid_frame = |number: usize| {
        let response = wire::peerstream::replication_message::Response {
            nonce: format!("{number:08x}"),
            resource_url: EXPORTED_SERVICE.into(),
            resource_id: "x".repeat(200),
            ..Default::default()
        };
        Ok(ReplicationMessage { payload: Some(Payload::Response(response)) })
    };
    let mut sent = 0;
    while sent < FRAME_COUNT {
        match timeout(STALL_TIMEOUT, mallory.outbound.send(invalid_frame(sent))).await {
            Ok(result) => result.expect("the stream is closed"),
            Err(_) => break,
        }
        sent += 1;
    }
    assert!(sent < FRAME_COUNT, "the server read all {FRAME_COUNT} frames without backpressure");
    assert!(guarded.memory_growth() <= 64, "memory grew by {} MiB", guarded.memory_growth());
    // The stream resumes once the peer starts reading. The last 80 frames may still be in the send
    // queue.
    let last = format!("{:08x}", sent - 1);
    let rejection = mallory.wait_for_ack(&last).await.expect("refused");
    assert!(rejection.message.contains("unsupported operation"), "{rejection:?}");
    mallory.send_heartbeat().await;
    guarded.wait_for_peering_error("mallory", "ACTIVE", "unsupported operation");
    guarded.assert_unaffected(64);
}

/// The TLS handshake and the first stream message each have a ten-second deadline. Sending bytes
/// slowly does not extend the deadline.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_out_trickled_handshake_and_missing_open() {
    let guarded = GuardedCluster::start("trickle");
    let token = guarded.generate_token("mallory");
    let trickle_handshake = async {
        let mut tcp = TcpStream::connect(&token.server_addresses[0]).await.unwrap();
        // The start of a ClientHello record with a declared length of 16 KiB.
        let mut hello =
            [0x16, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc, 3, 3].into_iter().chain(std::iter::repeat(7));
        let mut ticks = interval(Duration::from_millis(100));
        let started = Instant::now();
        let mut byte = [0];
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    if tcp.write_all(&[hello.next().unwrap()]).await.is_err() {
                        break;
                    }
                }
                read = tcp.read(&mut byte) => {
                    // The server may send a TLS alert before it closes the connection.
                    if read.is_err() || read.is_ok_and(|length| length == 0) {
                        break;
                    }
                }
            }
            assert!(started.elapsed() < WAIT_TIMEOUT, "the server did not close the connection");
        }
    };
    let send_no_first_message = async {
        let mut client = connect_client(&token).await;
        let idle_body = tokio_stream::pending();
        let status =
            timeout(WAIT_TIMEOUT, client.stream_resources(idle_body)).await.unwrap().unwrap_err();
        assert_status(
            &status,
            Code::DeadlineExceeded,
            "timed out after 10 s waiting for the first message",
        );
    };
    tokio::join!(trickle_handshake, send_no_first_message);
    guarded.assert_unaffected(64);
}

/// The acceptor accepts TCP connections but never responds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_out_on_silent_acceptor() {
    let guarded = GuardedCluster::start("black-hole");
    let black_hole = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = black_hole.local_addr().unwrap().to_string();
    // The first address may have used the secret, so the second does not get it.
    let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [address.clone(), second.local_addr().unwrap().to_string()];
    let token = encode_token(&addresses, Vec::new(), "");
    let message = guarded.establish("gamma", &token).expect_err("taken");
    assert!(
        message.contains("timed out; check that the address is reachable from this server"),
        "{message}"
    );
    assert!(message.starts_with("1 error") && message.contains("may have used"), "{message}");
    assert!(
        message.contains("ports.grpc_tls (8503") && message.contains("ports.grpc = 8502"),
        "{message}"
    );
    assert_eq!(guarded.peering_names(), ["beta"]);

    // The acceptor serves the secret exchange and one stream, then advertises the unresponsive
    // listener as its address. The redial times out too.
    let mut acceptor = guarded.start_gamma_acceptor().await;
    let mut session = acceptor.next_stream().await.accept();
    let new_addresses = wire::peering::PeeringServerAddresses { addresses: vec![address] };
    let url = wire::type_url::SERVER_ADDRESSES;
    session.upsert(url, "1", "server-addrs", &new_addresses).await;
    assert_eq!(session.wait_for_ack("1").await, None);
    session.send_heartbeat().await;
    drop((session, acceptor));
    guarded.wait_for_peering_error("gamma", "FAILING", "timed out");
    guarded.delete_peering("gamma");
    guarded.assert_unaffected(64);
}
