//! Tests of the acceptor's admission control for peering RPCs, including resource limits for
//! unauthenticated callers.

use std::time::{Duration, Instant};

use model::PeeringToken;
use product_tests::peers::Cluster;
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;
use tonic::Code;
use wire::peerstream::replication_message::{Heartbeat, Open, Payload};
use wire::peerstream::{ExchangeSecretRequest, ReplicationMessage};
use wire::type_url::EXPORTED_SERVICE;

use crate::consul_binary;
use crate::fake_acceptor::STREAM_SECRET;
use crate::fake_dialer::{connect_client, dial, open_stream};
use crate::guarded::GuardedCluster;
use crate::session::assert_status;

const UNKNOWN_PEER_ID: &str = "7a8f9d6e-0000-4000-8000-000000000000";

/// Consul dialers act on the gRPC status code, so each rejection uses the same code as Consul.
/// Rejections are delayed because Consul dialers may retry without backoff. Covers peering/T-19,
/// peering/T-40 and peering/I-22 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejections_use_consul_status_codes_and_are_delayed() {
    let guarded = GuardedCluster::start("door");
    let token = guarded.generate_token("mallory");
    let _acceptor = guarded.start_gamma_acceptor().await;
    let gamma = guarded.alpha.request_json("GET", "/v1/peering/gamma", "");
    let id = token.peer_id.as_str();
    let started = Instant::now();
    let cases = [
        ("", "x", Code::InvalidArgument, "must specify a PeerID"),
        ("no uuid", "x", Code::Internal, "failed to find PeerID: no uuid"),
        (UNKNOWN_PEER_ID, "x", Code::InvalidArgument, "initial subscription for unknown PeerID"),
        (id, "wrong", Code::PermissionDenied, "invalid peering stream secret"),
        (id, "", Code::PermissionDenied, "invalid peering stream secret"),
        (
            gamma["ID"].as_str().unwrap(),
            STREAM_SECRET,
            Code::InvalidArgument,
            "the wrong end of peering is being dialed",
        ),
    ];
    let attempts = cases.len();
    for (id, secret, code, expected) in cases {
        assert_status(
            &open_stream(&token, id, secret).await.expect_err("the call should be rejected"),
            code,
            expected,
        );
    }
    let average_delay = started.elapsed() / u32::try_from(attempts).unwrap();
    assert!(average_delay >= Duration::from_millis(200), "{average_delay:?}");

    let heartbeat = ReplicationMessage { payload: Some(Payload::Heartbeat(Heartbeat::default())) };
    let frames = tokio_stream::once(heartbeat);
    let status = connect_client(&token).await.stream_resources(frames).await.unwrap_err();
    let expected = "first message when initiating a peering must be: Open";
    assert_status(&status, Code::InvalidArgument, expected);

    // If a peering was deleted while disconnected, any caller that presents its ID receives a
    // `Terminated` message and nothing else.
    guarded.delete_peering("mallory");
    let mut session =
        open_stream(&token, id, "x").await.expect("the tombstone should admit the stream");
    assert!(matches!(session.next_frame().await, Ok(Payload::Terminated(_))));
    assert!(session.next_frame().await.is_err());
    guarded.assert_unaffected(64);
}

/// Invalid credentials of any size get a short, delayed error that does not echo the credentials.
/// `agent::peering::invalid_secrets_never_reach_the_raft_log` checks that they are not written to
/// the Raft log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_secret_exchange_gets_short_delayed_error() {
    let guarded = GuardedCluster::start("strangers");
    let token = guarded.generate_token("mallory");
    let mut client = connect_client(&token).await;
    let huge = "x".repeat(30_000);
    for (id, secret) in [(token.peer_id.as_str(), &huge), (UNKNOWN_PEER_ID, &huge), (&huge, &huge)]
    {
        let request = ExchangeSecretRequest {
            peer_id: id.to_owned(),
            establishment_secret: secret.to_owned(),
        };
        let started = Instant::now();
        let status = client.exchange_secret(request).await.unwrap_err();
        assert!(started.elapsed() >= Duration::from_millis(200), "{:?}", started.elapsed());
        assert!(status.message().contains("peering establishment secret") || id == huge);
        assert!(status.message().len() < 1_000, "{} bytes", status.message().len());
    }
    // The token is still valid.
    drop(dial(&token).await);
    guarded.assert_unaffected(64);
}

/// An unauthenticated call with a 40 MB first message is rejected before the message is buffered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_oversized_first_message_without_reading_it() {
    let guarded = GuardedCluster::start("announced");
    let token = guarded.generate_token("mallory");
    let huge = "x".repeat(40_000_000);
    let expected = "the first message has 400000";
    for _ in 0..3 {
        let status = open_stream(&token, &token.peer_id, &huge)
            .await
            .expect_err("the call should be rejected");
        assert_status(&status, Code::OutOfRange, expected);
        let request = ExchangeSecretRequest {
            peer_id: token.peer_id.clone(),
            establishment_secret: huge.clone(),
        };
        let status = connect_client(&token).await.exchange_secret(request).await.unwrap_err();
        assert_status(&status, Code::OutOfRange, expected);
    }
    // The token is still valid.
    drop(dial(&token).await);
    guarded.assert_unaffected(32);
}

/// A peering read returns the index of the stored peering, so changes in stream status do not wake
/// blocking queries. Covers peering/I-38 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocking_peering_read_ignores_stream_status_changes() {
    let guarded = GuardedCluster::start("blocked");
    let read = |query: &str| {
        let path = format!("/v1/peering/mallory{query}");
        let response = guarded.alpha.agent.request("GET", &path, "").unwrap();
        (response.status, response.header("X-Consul-Index").map(|it| it.parse::<u64>().unwrap()))
    };
    let mallory = guarded.dial_as_mallory().await;
    mallory.send(Payload::Open(Open::default())).await;
    guarded.wait_for_state("mallory", "ACTIVE");
    let index = read("").1.unwrap();
    drop(mallory);
    guarded.wait_for_state("mallory", "FAILING");
    assert_eq!(read(""), (200, Some(index)));

    std::thread::scope(|scope| {
        // The wait exceeds the client's timeout, so a query that is not woken fails.
        let blocked = scope.spawn(|| read(&format!("?index={index}&wait=10m")));
        guarded.alpha.request_json("DELETE", "/v1/peering/mallory", "");
        let (status, next) = blocked.join().unwrap();
        // The deletion may be complete already. As in Consul, the 404 has no index.
        assert!(status == 404 || (status == 200 && next > Some(index)), "{status} {next:?}");
    });
    guarded.assert_unaffected(64);
}

/// Covers peering/I-33 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicates_change_to_fifty_peers() {
    let guarded = GuardedCluster::start("fifty");
    let names: Vec<String> = (0..50).map(|number| format!("peer-{number}")).collect();
    guarded.export(&names, &["late"]);
    let mut sessions = Vec::new();
    for name in &names {
        let session = dial(&guarded.generate_token(name)).await;
        session.subscribe(EXPORTED_SERVICE).await;
        sessions.push(session);
        // On a slow machine, connecting all peers can take minutes, so keep the earlier streams
        // alive.
        for session in &sessions {
            session.send_heartbeat().await;
        }
    }
    let instance = r#"{"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "late"}}"#;
    guarded.alpha.request_json("PUT", "/v1/catalog/register", instance);
    for session in &mut sessions {
        loop {
            let response = session.next_resource().await;
            session.acknowledge(EXPORTED_SERVICE, &response.nonce).await;
            let has_payload = response.resource.is_some_and(|payload| !payload.value.is_empty());
            if response.resource_id == "late" && has_payload {
                break;
            }
        }
    }
    guarded.alpha.request_json("PUT", "/v1/catalog/deregister", r#"{"Node": "far"}"#);
    guarded.assert_unaffected(128);
}

/// Neither an idle gRPC call nor an idle TCP connection delays shutdown. The idle call ends with an
/// error status.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_clients_do_not_block_shutdown() {
    let scratch = Scratch::new("hostile-silent").unwrap();
    let mut alpha = Cluster::start(&scratch, &consul_binary(), "alpha", "mallory");
    let token = PeeringToken::decode(&alpha.generate_token()).unwrap();
    let idle_connection = tokio::net::TcpStream::connect(&token.server_addresses[0]).await.unwrap();
    let client = connect_client(&token).await;
    let (polled_tx, polled_rx) = tokio::sync::oneshot::channel();
    let idle_body = futures_util::stream::once(async move {
        polled_tx.send(()).unwrap();
        std::future::pending().await
    });
    let mut idle_client = client.clone();
    let idle_call =
        tokio::spawn(async move { idle_client.stream_resources(idle_body).await.map(drop) });
    // The request body is first polled when the idle call is sent. A response to a later call on
    // the same connection then proves that the server has received the idle call.
    polled_rx.await.unwrap();
    let mut probe_client = client;
    probe_client.exchange_secret(ExchangeSecretRequest::default()).await.unwrap_err();
    alpha.agent.process.send_signal("INT").unwrap();
    alpha.agent.process.wait(WAIT_TIMEOUT).unwrap();
    let status = idle_call.await.unwrap().unwrap_err();
    assert_status(&status, Code::Unavailable, "this server is stopping");
    drop(idle_connection);
}
