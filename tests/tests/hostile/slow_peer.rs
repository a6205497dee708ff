//! Peers that take their time for ever: what waits for them is bounded, and nobody else waits.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use product_tests::peers::Cluster;
use product_tests::poll::PATIENCE;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{interval, timeout};
use tonic::Code;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::Payload;
use wire::type_url::{EXPORTED_SERVICE, TRUST_BUNDLE};

use crate::fake_acceptor::token_for;
use crate::fake_dialer::client;
use crate::guarded::Guarded;
use crate::session::assert_status;

/// How long a step of the other side may take, on a connection that is not read or not spoken on.
const GIVEN: Duration = Duration::from_secs(10);

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("bulk-{number:03}")).collect()
}

/// Registers services of some 400 KiB each, which differ from round to round.
fn register_bulk(cluster: &Cluster, names: &[String], round: usize) {
    for name in names {
        let service = json!({ "Service": name, "Tags": [round.to_string().repeat(400_000)] });
        let row = json!({ "Node": "far", "Address": "192.0.2.1", "Service": service });
        cluster.ask("PUT", "/v1/catalog/register", &row.to_string());
    }
}

/// Accepts, subscribes, and reads nothing: what waits for it is a window of 1 MiB, whatever changes
/// here.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_never_reads_holds_up_nobody_and_is_called_failing() {
    let names = names(10);
    let guarded = Guarded::start("unread");
    guarded.export(&["gamma"], &names);
    let mut acceptor = guarded.gamma().await;
    let session = acceptor.opening().await.accept();
    session.subscribe(EXPORTED_SERVICE).await;
    session.subscribe(TRUST_BUNDLE).await;
    guarded.see_state("gamma", "ACTIVE");
    // Twice the bound, if all of it waited.
    for round in 0..50 {
        register_bulk(&guarded.alpha, &names, round % 10);
    }
    // A peer that says nothing either is called failing after three missed heartbeats. On a slow
    // machine its stream is over by now, and dialed again in vain.
    guarded.see_state("gamma", "FAILING");
    assert!(guarded.grown() <= 96, "{} MiB of memory taken", guarded.grown());
    guarded.alpha.ask("PUT", "/v1/catalog/deregister", r#"{"Node": "far"}"#);
    // It can be deleted all the same, and the agent ends in time.
    guarded.delete("gamma");
    guarded.assert_untouched(96);
    drop(session);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_never_answers_gets_a_window_and_no_more() {
    let names = names(100);
    let guarded = Guarded::start_with("unanswered", |alpha| {
        for name in &names {
            let row =
                json!({ "Node": "far", "Address": "192.0.2.1", "Service": { "Service": name } });
            alpha.ask("PUT", "/v1/catalog/register", &row.to_string());
        }
    });
    guarded.export(&["mallory"], &names);
    let mut mallory = guarded.mallory().await;
    mallory.subscribe(EXPORTED_SERVICE).await;
    let (mut nonces, mut came) = (Vec::new(), BTreeSet::new());
    // A heartbeat goes before all that waits, every 15 s: what could be sent was sent before the
    // first.
    loop {
        match mallory.next().await.unwrap() {
            Payload::Response(response) => {
                nonces.push(response.nonce);
                came.insert(response.resource_id);
            }
            Payload::Heartbeat(_) => break,
            _ => {}
        }
    }
    assert_eq!(nonces.len(), 32, "responses without an answer");
    // With answers the rest comes.
    for nonce in nonces {
        mallory.acknowledge(EXPORTED_SERVICE, &nonce).await;
    }
    while let Some(missing) = names.iter().find(|name| !came.contains(*name)) {
        let response = timeout(PATIENCE, mallory.resource()).await;
        let response = response.unwrap_or_else(|_| panic!("{missing} never came"));
        mallory.acknowledge(&response.resource_url, &response.nonce).await;
        came.insert(response.resource_id);
    }
    guarded.see_state("mallory", "ACTIVE");
    guarded.assert_untouched(64);
}

/// Each refusal of ours is an answer. A peer that does not take its answers is read no further.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_sends_and_never_reads_is_read_no_further() {
    const FRAMES: usize = 200_000;
    let guarded = Guarded::start("deaf");
    let mut mallory = guarded.mallory().await;
    let garbage = |number: usize| {
        let response = wire::peerstream::replication_message::Response {
            nonce: format!("{number:08x}"),
            resource_url: EXPORTED_SERVICE.into(),
            resource_id: "x".repeat(200),
            ..Default::default()
        };
        Ok(ReplicationMessage { payload: Some(Payload::Response(response)) })
    };
    let mut sent = 0;
    while sent < FRAMES {
        match timeout(GIVEN, mallory.outbound.send(garbage(sent))).await {
            Ok(taken) => taken.expect("the stream is over"),
            Err(_) => break,
        }
        sent += 1;
    }
    assert!(sent < FRAMES, "all of {FRAMES} frames were read, and their answers wait");
    assert!(guarded.grown() <= 64, "{} MiB of memory taken", guarded.grown());
    // When it reads, all goes on where it stood. (The last 80 frames may still wait to be sent.)
    let last = format!("{:08x}", sent - 1);
    let refusal = mallory.answer(&last).await.expect("refused");
    assert!(refusal.message.contains("unsupported operation"), "{refusal:?}");
    guarded.see_trouble("mallory", "ACTIVE", "unsupported operation");
    guarded.assert_untouched(64);
}

/// A handshake, and the first word after it, have ten seconds, however many bytes come in between.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_trickles_is_not_waited_for() {
    let guarded = Guarded::start("trickle");
    let token = guarded.token("mallory");
    let trickled = async {
        let mut tcp = TcpStream::connect(&token.server_addresses[0]).await.unwrap();
        // The beginning of a client's first record, which is to be 16 KiB long.
        let mut hello =
            [0x16, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc, 3, 3].into_iter().chain(std::iter::repeat(7));
        let mut ticks = interval(Duration::from_millis(100));
        let started = Instant::now();
        let mut word = [0];
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    if tcp.write_all(&[hello.next().unwrap()]).await.is_err() {
                        break;
                    }
                }
                read = tcp.read(&mut word) => {
                    // An alert may come first; the end comes then.
                    if read.is_err() || read.is_ok_and(|length| length == 0) {
                        break;
                    }
                }
            }
            assert!(started.elapsed() < PATIENCE, "still listened to");
        }
    };
    let silent = async {
        let mut client = client(&token).await;
        let nothing = tokio_stream::pending();
        let status =
            timeout(PATIENCE, client.stream_resources(nothing)).await.unwrap().unwrap_err();
        assert_status(&status, Code::DeadlineExceeded, "no message came within 10 s");
    };
    tokio::join!(trickled, silent);
    guarded.assert_untouched(64);
}

/// Takes connections, says nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acceptor_that_says_nothing_is_given_up() {
    let guarded = Guarded::start("black-hole");
    let hole = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = hole.local_addr().unwrap().to_string();
    let token = token_for(std::slice::from_ref(&address), Vec::new(), "");
    let said = guarded.establish("gamma", &token).expect_err("taken");
    assert!(said.contains("no answer in time; is the address reachable from here?"), "{said}");
    assert!(said.contains("ports.grpc_tls (8503") && said.contains("ports.grpc = 8502"), "{said}");
    assert_eq!(guarded.peerings(), ["beta"]);

    // It answers the exchange and one stream, and is silent from then on: the next dial is given
    // up, too.
    let mut acceptor = guarded.gamma().await;
    let mut session = acceptor.opening().await.accept();
    let moved = wire::peering::PeeringServerAddresses { addresses: vec![address] };
    let url = wire::type_url::SERVER_ADDRESSES;
    session.upsert(url, "1", "server-addrs", &moved).await;
    assert_eq!(session.answer("1").await, None);
    session.heartbeat().await;
    drop((session, acceptor));
    guarded.see_trouble("gamma", "FAILING", "no answer in time");
    guarded.delete("gamma");
    guarded.assert_untouched(64);
}
