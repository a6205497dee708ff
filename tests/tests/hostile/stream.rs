//! Tests with an authenticated dialer that violates the protocol. The server must reject the
//! invalid frames or bound their cost, and report the error in the peering's status.

use tonic::Code;
use wire::peerstream::replication_message::{Open, Payload, Request, Response};
use wire::service::{CheckServiceNode, HealthCheck};
use wire::type_url::{EXPORTED_SERVICE, EXPORTED_SERVICE_LIST, SERVER_ADDRESSES, TRUST_BUNDLE};

use crate::fake_dialer::{connect_client, exchange_secret, open_stream};
use crate::guarded::GuardedCluster;
use crate::payload::{exported_service, single_instance_service, spoofed_instance};
use crate::session::assert_status;

/// Covers peering/I-30 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_and_reports_protocol_violations() {
    let guarded = GuardedCluster::start("rules");
    let mut mallory = guarded.dial_as_mallory().await;
    // The server ignores a second `Open` message and frames without a nonce, such as heartbeats.
    mallory.send(Payload::Open(Open::default())).await;
    mallory.send_heartbeat().await;
    mallory.upsert_raw("type.googleapis.com/no.Such", "1", "web", vec![0xff; 9]).await;
    assert_eq!(mallory.wait_for_ack("1").await.unwrap().code, 3);
    guarded.wait_for_peering_error("mallory", "ACTIVE", "unknown resource type");
    mallory.upsert_raw(EXPORTED_SERVICE, "2", "web", vec![0xff; 9]).await;
    assert!(mallory.wait_for_ack("2").await.unwrap().message.contains("cannot decode the payload"));
    let unsupported = Response {
        nonce: "3".into(),
        resource_url: EXPORTED_SERVICE.into(),
        resource_id: "web".into(),
        operation: 2,
        resource: None,
        unchanged: None,
        delta: None,
    };
    mallory.send(Payload::Response(unsupported)).await;
    assert!(mallory.wait_for_ack("3").await.unwrap().message.contains("unsupported operation"));
    let mut mismatched_check = spoofed_instance("n", "web", "web-1");
    mismatched_check.checks = vec![HealthCheck {
        node: "alpha".into(),
        check_id: "service:web-1".into(),
        ..HealthCheck::default()
    }];
    mallory.upsert(EXPORTED_SERVICE, "4", "web", &exported_service(vec![mismatched_check])).await;
    assert!(
        mallory.wait_for_ack("4").await.unwrap().message.contains("Nodes[0].Checks.Node must be")
    );
    guarded.wait_for_peering_error("mallory", "ACTIVE", "Checks.Node must be");
    assert_eq!(guarded.imported_instances("mallory", "web"), Vec::<String>::new());

    // Send a flood of NACKs for resources that the server never sent.
    for _ in 0..2_000 {
        let error = Some(wire::status::Status { code: 13, ..Default::default() });
        let (resource_url, response_nonce) = (TRUST_BUNDLE.to_owned(), String::new());
        mallory.subscribe(TRUST_BUNDLE).await;
        let rejection = Request { resource_url, response_nonce, error, ..Request::default() };
        mallory.send(Payload::Request(rejection)).await;
    }
    mallory.subscribe("type.googleapis.com/no.Such").await;
    assert_status(&mallory.wait_for_close().await, Code::InvalidArgument, "unknown resource URL");
    guarded.wait_for_peering_error("mallory", "FAILING", "unknown resource URL");
    guarded.assert_unaffected(64);
}

/// The message size limit is 50 MiB. A message that declares a greater length is rejected without
/// being read. Covers peering/T-5 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_message_closes_only_its_stream() {
    let guarded = GuardedCluster::start("large");
    let mut mallory = guarded.dial_as_mallory().await;
    // This message exceeds tonic's default limit of 4 MiB and must still be accepted.
    let mut nodes: Vec<CheckServiceNode> =
        (0..200).map(|n| spoofed_instance("n", "web", &format!("web-{n}"))).collect();
    for node in &mut nodes {
        node.service.as_mut().unwrap().tags = vec!["x".repeat(30_000)];
    }
    mallory.upsert(EXPORTED_SERVICE, "0", "web", &exported_service(nodes)).await;
    assert_eq!(mallory.wait_for_ack("0").await, None);
    assert_eq!(guarded.imported_instances("mallory", "web").len(), 200);

    let value = vec![0; wire_grpc::MAX_MESSAGE_BYTES + 1];
    mallory.upsert_raw(EXPORTED_SERVICE, "1", "web", value).await;
    assert_status(&mallory.wait_for_close().await, Code::OutOfRange, "message length too large");
    guarded.wait_for_peering_error("mallory", "FAILING", "message length too large");
    guarded.assert_unaffected(160);
}

/// An empty instance, check or name takes two bytes on the wire, but hundreds of bytes in memory
/// once decoded. A message with millions of them must be rejected before it is fully decoded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_decoding_bomb_before_expanding_it() {
    const FIELD_COUNT: usize = 2 * 1024 * 1024;
    let guarded = GuardedCluster::start("bomb");
    let mut mallory = guarded.dial_as_mallory().await;
    let empty_fields = |field: u8| [field << 3 | 2, 0].repeat(FIELD_COUNT);
    let nested = |field: u8, inner: Vec<u8>| {
        let mut bytes = vec![field << 3 | 2];
        let mut length = inner.len();
        while length >= 0x80 {
            bytes.push((length & 0x7f) as u8 | 0x80);
            length >>= 7;
        }
        bytes.push(length as u8);
        bytes.extend(inner);
        bytes
    };
    for (nonce, url, value, expected) in [
        ("1", EXPORTED_SERVICE, empty_fields(1), "exceeds the limit of about"),
        // The next three payloads each contain one instance with a huge number of checks, service
        // tags or proxy upstreams, respectively.
        ("2", EXPORTED_SERVICE, nested(1, empty_fields(3)), "Nodes[0] is larger than"),
        ("3", EXPORTED_SERVICE, nested(1, nested(2, empty_fields(4))), "Nodes[0] is larger than"),
        (
            "4",
            EXPORTED_SERVICE,
            nested(1, nested(2, nested(11, empty_fields(6)))),
            "Nodes[0] is larger than",
        ),
        ("5", EXPORTED_SERVICE_LIST, empty_fields(1), "Services contains more than"),
        ("6", TRUST_BUNDLE, empty_fields(3), "the payload is larger than"),
        ("7", TRUST_BUNDLE, vec![0xff; 9], "cannot decode the payload"),
    ] {
        mallory.upsert_raw(url, nonce, "web", value).await;
        let rejection = mallory.wait_for_ack(nonce).await.expect("refused").message;
        assert!(
            guarded.memory_growth() <= 96,
            "{nonce}: memory grew by {} MiB",
            guarded.memory_growth()
        );
        assert!(rejection.contains(expected), "{nonce}: {rejection}");
        mallory.send_heartbeat().await;
        guarded.wait_for_peering_error("mallory", "ACTIVE", expected);
    }
    assert_eq!(guarded.imported_instances("mallory", "web"), Vec::<String>::new());
    guarded.assert_unaffected(96);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replayed_nonces_are_harmless() {
    let guarded = GuardedCluster::start("nonces");
    guarded.export(&["mallory"], &["web"]);
    let mut mallory = guarded.dial_as_mallory().await;
    // The peer reuses its own nonce: each upsert gets an ACK, and the last one wins.
    for id in ["web-1", "web-2", "web-3"] {
        let nodes = vec![spoofed_instance("n", "web", id)];
        mallory.upsert(EXPORTED_SERVICE, "00000001", "web", &exported_service(nodes)).await;
        assert_eq!(mallory.wait_for_ack("00000001").await, None);
    }
    assert_eq!(guarded.imported_instances("mallory", "web"), ["n 203.0.113.66 web-3"]);
    // The peer acknowledges the server's nonce repeatedly: the first ACK is accepted and the rest
    // are ignored.
    mallory.subscribe(EXPORTED_SERVICE).await;
    let nonce = mallory.next_resource().await.nonce;
    for _ in 0..1_000 {
        mallory.acknowledge(EXPORTED_SERVICE, &nonce).await;
    }
    mallory.upsert(EXPORTED_SERVICE, "2", "web", &exported_service(Vec::new())).await;
    assert_eq!(mallory.wait_for_ack("2").await, None);
    guarded.wait_for_state("mallory", "ACTIVE");
    // The first request for a type is a subscription and must not carry a nonce.
    mallory.acknowledge(TRUST_BUNDLE, &nonce).await;
    assert_status(
        &mallory.wait_for_close().await,
        Code::InvalidArgument,
        "must not contain a nonce",
    );
    guarded.wait_for_peering_error("mallory", "FAILING", "must not contain a nonce");
    guarded.assert_unaffected(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_subscriptions_send_each_resource_once() {
    let guarded = GuardedCluster::start("flood");
    guarded.export(&["mallory"], &["web"]);
    let mut mallory = guarded.dial_as_mallory().await;
    for _ in 0..5_000 {
        for url in [EXPORTED_SERVICE, EXPORTED_SERVICE_LIST, TRUST_BUNDLE, SERVER_ADDRESSES] {
            mallory.subscribe(url).await;
        }
    }
    // The ACK for this upsert arrives after all resources that the server sends in response to the
    // subscriptions.
    mallory.upsert(EXPORTED_SERVICE, "end", "x", &exported_service(Vec::new())).await;
    let mut sent = Vec::new();
    loop {
        match mallory.next_frame().await.unwrap() {
            Payload::Response(response) => sent.push(response.resource_id),
            Payload::Request(request) if request.response_nonce == "end" => break,
            _ => {}
        }
    }
    sent.sort();
    let resources = sent.len();
    sent.dedup();
    let expected_ids =
        ["exported-service-list", "roots", "server-addrs", "web", "web-sidecar-proxy"];
    assert!(sent.iter().all(|id| expected_ids.contains(&id.as_str())), "{sent:?}");
    assert!(resources <= expected_ids.len(), "{resources} resources: {sent:?}");
    guarded.wait_for_state("mallory", "ACTIVE");
    guarded.assert_unaffected(64);
}

/// Two streams are opened concurrently with the same pending secret. Both are accepted as the same
/// peer, and the secret is promoted to active only once. Covers peering/T-20 and peering/I-31 in
/// `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_streams_are_both_accepted_and_one_survives() {
    let guarded = GuardedCluster::start("two-streams");
    for round in 0..10 {
        let token = guarded.generate_token(&format!("racer-{round}"));
        let secret = exchange_secret(&token).await.unwrap();
        let open = || open_stream(&token, &token.peer_id, &secret);
        let (first, second) = tokio::join!(open(), open());
        let (mut first, mut second) = (
            first.expect("the stream should be accepted"),
            second.expect("the stream should be accepted"),
        );
        // One stream is closed and the other keeps working.
        let survivor = tokio::select! {
            _ = first.wait_for_close() => &mut second,
            _ = second.wait_for_close() => &mut first,
        };
        survivor.upsert(EXPORTED_SERVICE, "1", "web", &single_instance_service("web")).await;
        assert_eq!(survivor.wait_for_ack("1").await, None);
    }
    guarded.assert_unaffected(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returns_eof_when_stream_ends_before_open() {
    let guarded = GuardedCluster::start("no-open");
    let mut client = connect_client(&guarded.generate_token("mallory")).await;
    let status = client.stream_resources(tokio_stream::empty()).await.unwrap_err();
    assert_status(&status, Code::Unknown, "EOF");
    guarded.assert_unaffected(64);
}
