//! HTTP/2 and gRPC forwarding.

use bytes::Bytes;
use h2::{Reason, RecvStream, client::SendRequest, server::SendResponse};
use http::{HeaderMap, Request, Response};
use mesh::plan::Protocol;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::mpsc,
};

use crate::{
    http_fixture::{HttpProxy, app_cluster, route},
    sidecar::connect,
    wait::with_timeout,
};

type Exchange = (Request<RecvStream>, SendResponse<Bytes>);

// Frame types with their flags. `HEADERS` is a whole request.
const HEADERS: [u8; 2] = [1, 5];
const OPEN_HEADERS: [u8; 2] = [1, 4];
const DATA: [u8; 2] = [0, 0];
const RST_STREAM: [u8; 2] = [3, 0];
const SETTINGS: [u8; 2] = [4, 0];

fn frame(kind: [u8; 2], stream: u32, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8][..], &kind, &stream.to_be_bytes(), payload].concat()
}

fn preface() -> Vec<u8> {
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, &[])].concat()
}

async fn client(proxy: &HttpProxy) -> SendRequest<Bytes> {
    let (sender, connection) = h2::client::handshake(connect(proxy.port).await).await.unwrap();
    tokio::spawn(connection);
    sender.ready().await.unwrap()
}

/// Accepts the proxy's next connection, and returns its requests.
async fn server(proxy: &HttpProxy) -> mpsc::Receiver<Exchange> {
    server_with_limit(proxy, u32::MAX).await
}

async fn server_with_limit(proxy: &HttpProxy, max_streams: u32) -> mpsc::Receiver<Exchange> {
    let (stream, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    let mut connection = h2::server::Builder::new()
        .max_concurrent_streams(max_streams)
        .handshake(stream)
        .await
        .unwrap();
    let (sender, receiver) = mpsc::channel(8);
    tokio::spawn(async move {
        while let Some(Ok(exchange)) = connection.accept().await {
            let _ = sender.try_send(exchange);
        }
    });
    receiver
}

async fn next(requests: &mut mpsc::Receiver<Exchange>) -> Exchange {
    with_timeout("a request", requests.recv()).await.unwrap()
}

async fn data(body: &mut RecvStream) -> Bytes {
    with_timeout("data", body.data()).await.unwrap().unwrap()
}

fn grpc(path: &str) -> Request<()> {
    let request = Request::post(format!("http://db:81{path}")).header("te", "trailers");
    request.header("content-type", "application/grpc").body(()).unwrap()
}

#[tokio::test]
async fn grpc_streams_in_both_directions_even_if_service_declares_http() {
    let proxy = HttpProxy::start(|plan| route(plan).matching.path_prefix = "/db.".into()).await;
    let mut client = client(&proxy).await;
    let (response, mut upload) = client.send_request(grpc("/db.Db/Chat"), false).unwrap();
    let mut requests = server(&proxy).await;
    let (mut request, mut responder) = next(&mut requests).await;
    assert_eq!(request.uri(), "http://db:81/db.Db/Chat");
    assert_eq!(request.headers()["te"], "trailers");
    let mut download = responder.send_response(Response::new(()), false).unwrap();
    let mut response = with_timeout("a response", response).await.unwrap().into_body();
    for message in ["one", "two"] {
        upload.send_data(message.into(), false).unwrap();
        download.send_data(data(request.body_mut()).await, false).unwrap();
        assert_eq!(data(&mut response).await, message);
    }
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    download.send_trailers(trailers.clone()).unwrap();
    assert_eq!(with_timeout("trailers", response.trailers()).await.unwrap(), Some(trailers));

    let (response, mut upload) = client.send_request(grpc("/db.Db/Chat"), false).unwrap();
    let (_request, mut responder) = next(&mut requests).await;
    upload.send_reset(Reason::CANCEL);
    drop(response);
    let reset = std::future::poll_fn(|cx| responder.poll_reset(cx));
    assert_eq!(with_timeout("the cancellation", reset).await.unwrap(), Reason::CANCEL);

    let (response, _) = client.send_request(grpc("/other.Service/Call"), true).unwrap();
    let response = response.await.unwrap();
    assert!(response.status() == 200 && response.body().is_end_stream());
    assert_eq!(response.headers()["grpc-status"], "12");
}

#[tokio::test]
async fn keeps_version_of_client_whatever_service_declares() {
    let mut proxy = HttpProxy::start(|_| {}).await;
    let request = Request::get("http://db/a").header("cookie", "a=1").header("cookie", "b=2");
    let _call = client(&proxy).await.send_request(request.body(()).unwrap(), true).unwrap();
    let (request, _responder) = next(&mut server(&proxy).await).await;
    assert_eq!(request.headers()["cookie"], "a=1; b=2");

    proxy.update(|plan| app_cluster(plan).protocol = Protocol::Grpc).await;
    let mut client = proxy.client().await;
    client.get("/b", "").await;
    assert!(proxy.server().await.head().await.starts_with("GET /b HTTP/1.1\n"));
}

#[tokio::test]
async fn resends_refused_request_with_its_body() {
    let proxy = HttpProxy::start(|_| {}).await;
    let (response, mut upload) = client(&proxy).await.send_request(grpc("/a"), false).unwrap();
    upload.send_data("body".into(), true).unwrap();
    let (mut request, mut responder) = next(&mut server(&proxy).await).await;
    assert_eq!(data(request.body_mut()).await, "body");
    responder.send_reset(Reason::REFUSED_STREAM);
    let (mut request, mut responder) = next(&mut server(&proxy).await).await;
    assert_eq!(data(request.body_mut()).await, "body");
    responder.send_response(Response::new(()), true).unwrap();
    assert_eq!(with_timeout("a response", response).await.unwrap().status(), 200);
}

#[tokio::test]
async fn burst_of_cancelled_calls_spares_the_connection() {
    // HPACK's static entries for GET, http and /, and a literal authority.
    const HEAD: &[u8] = b"\x82\x86\x84\x01\x02db";
    let proxy = HttpProxy::start(|plan| route(plan).matching.path_prefix = "/last".into()).await;
    let mut bytes = preface();
    for stream in (1..200).step_by(2) {
        bytes.extend(frame(HEADERS, stream, HEAD));
        bytes.extend(frame(RST_STREAM, stream, &u32::from(Reason::CANCEL).to_be_bytes()));
    }
    bytes.extend(frame(HEADERS, 201, b"\x82\x86\x04\x05/last\x01\x02db"));
    let mut client = connect(proxy.port).await;
    client.write_all(&bytes).await.unwrap();
    assert_eq!(next(&mut server(&proxy).await).await.0.uri(), "http://db/last");
}

#[tokio::test]
async fn opens_another_connection_at_the_stream_limit_of_the_server() {
    let proxy = HttpProxy::start(|_| {}).await;
    let mut client = client(&proxy).await;
    let mut calls = Vec::new();
    for _ in 0..6 {
        client = client.ready().await.unwrap();
        calls.push(client.send_request(grpc("/a"), false).unwrap());
    }
    let mut held = Vec::new();
    for _ in 0..3 {
        let mut requests = server_with_limit(&proxy, 2).await;
        held.extend([next(&mut requests).await, next(&mut requests).await]);
    }
    for (_, responder) in &mut held {
        responder.send_response(Response::new(()), true).unwrap();
    }
    for (response, _upload) in calls {
        assert_eq!(with_timeout("a response", response).await.unwrap().status(), 200);
    }
}

#[tokio::test]
async fn application_that_rejects_http2_gets_http1() {
    let proxy = HttpProxy::start(|_| {}).await;
    // Only an answer is remembered, because a server that stops also closes.
    for rejection in [Some(""), Some("HTTP/1.1 505 X\n\n"), None] {
        let request = Request::post("http://db/a?b").body(()).unwrap();
        let (response, mut upload) = client(&proxy).await.send_request(request, false).unwrap();
        upload.send_data("body".into(), true).unwrap();
        if let Some(rejection) = rejection {
            let mut server = proxy.server().await;
            assert_eq!(server.head().await, "PRI * HTTP/2.0\n\n");
            server.send(rejection).await;
        }
        let mut server = proxy.server().await;
        let text = server.read_until("4\nbody\n0\n\n").await;
        assert!(
            text.starts_with("POST /a?b HTTP/1.1\n") && text.contains("\nhost: db\n"),
            "{text}"
        );
        server.send("HTTP/1.1 201 X\nconnection: close\ncontent-length: 0\n\n").await;
        assert_eq!(with_timeout("a response", response).await.unwrap().status(), 201);
    }
}

#[tokio::test]
async fn application_that_rejects_http1_gets_http2() {
    let proxy = HttpProxy::start(|plan| app_cluster(plan).protocol = Protocol::Http2).await;
    let mut client = proxy.client().await;
    client.send("POST /a?b>1 HTTP/1.1\nhost: db\ncontent-length: 4\n\nbody").await;
    let (stream, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    assert!(h2::server::handshake(stream).await.is_err());
    let (mut request, mut responder) = next(&mut server(&proxy).await).await;
    assert_eq!(data(request.body_mut()).await, "body");
    assert_eq!(request.uri(), "http://db/a?b%3E1");
    responder.send_response(Response::new(()), true).unwrap();
    assert_eq!(client.response().await, "200 ");
}

#[tokio::test]
async fn resets_only_the_stream_whose_target_h2_cannot_represent() {
    let proxy = HttpProxy::start(|_| {}).await;
    let mut client = connect(proxy.port).await;
    client.write_all(&preface()).await.unwrap();
    for (stream, head) in
        [(1, &b"\x82\x86\x04\x03/?<\x01\x02db"[..]), (3, b"\x82\x86\x84\x01\x05a%2Fb")]
    {
        client.write_all(&frame(HEADERS, stream, head)).await.unwrap();
        let reset = frame(RST_STREAM, stream, &u32::from(Reason::PROTOCOL_ERROR).to_be_bytes());
        let mut received = Vec::new();
        while !received.ends_with(&reset) {
            received.push(with_timeout("a reset", client.read_u8()).await.unwrap());
        }
    }
}

#[tokio::test]
async fn large_body_survives_a_late_rejection_of_http1() {
    let proxy = HttpProxy::start(|plan| app_cluster(plan).protocol = Protocol::Http2).await;
    let mut client = proxy.client().await;
    let body = "x".repeat(99_999);
    let request = format!("POST / HTTP/1.1\nhost: db\ncontent-length: 100000\n\n{body}!");
    tokio::join!(client.send(&request), async {
        let mut server = proxy.server().await;
        server.read_until("!").await;
        server.send(&String::from_utf8(frame(SETTINGS, 0, &[])).unwrap()).await;
    });
    let (mut request, _responder) = next(&mut server(&proxy).await).await;
    let mut received = Vec::new();
    while !received.ends_with(b"!") {
        let chunk = data(request.body_mut()).await;
        request.body_mut().flow_control().release_capacity(chunk.len()).unwrap();
        received.extend_from_slice(&chunk);
    }
    assert_eq!(received.len(), 100_000);
}

#[tokio::test]
async fn stalled_streams_of_small_messages_spare_the_stream_of_another_caller() {
    const STATUS_200: &[u8] = b"\x88";
    let proxy = HttpProxy::start(|_| {}).await;
    let mut builder = h2::client::Builder::new();
    let handshake = builder.initial_window_size(0).handshake::<_, Bytes>(connect(proxy.port).await);
    let (stalled, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let _calls = [(); 12].map(|()| stalled.clone().send_request(grpc("/a"), true).unwrap());
    let (mut server, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    server.write_all(&frame(SETTINGS, 0, &[])).await.unwrap();
    skip_to(&mut server, HEADERS, 23).await;
    let (response, _upload) = client(&proxy).await.send_request(grpc("/b"), true).unwrap();
    skip_to(&mut server, HEADERS, 25).await;
    // The acknowledgement of the proxy's settings puts its stream window into effect.
    let mut bytes = frame([4, 1], 0, &[]);
    for stream in (1..25).step_by(2) {
        bytes.extend(frame(OPEN_HEADERS, stream, STATUS_200));
        bytes.extend(frame(DATA, stream, &[7; 30]).repeat(21_000));
    }
    bytes.extend([frame(OPEN_HEADERS, 25, STATUS_200), frame(DATA, 25, b"alive")].concat());
    with_timeout("the messages", server.write_all(&bytes)).await.unwrap();
    let mut response = with_timeout("a response", response).await.unwrap().into_body();
    assert_eq!(data(&mut response).await, "alive");
}

/// Reads up to the end of the header of a frame.
async fn skip_to(connection: &mut TcpStream, kind: [u8; 2], stream: u32) {
    let mut received = Vec::new();
    while !received.ends_with(&frame(kind, stream, &[])[3..]) {
        received.push(with_timeout("a frame", connection.read_u8()).await.unwrap());
    }
}

/// Returns enough small frames to use over half of a connection's budget for their overhead.
fn small_frames(stream: u32) -> Vec<u8> {
    frame(DATA, stream, &[7]).repeat(115_000)
}

#[tokio::test]
async fn messages_that_cross_a_cancellation_retire_the_connection_to_the_server() {
    let proxy = HttpProxy::start(|_| {}).await;
    let client = client(&proxy).await;
    let (watch, _upload) = client.clone().send_request(grpc("/watch"), true).unwrap();
    let (mut first, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    first.write_all(&frame(SETTINGS, 0, &[])).await.unwrap();
    skip_to(&mut first, HEADERS, 1).await;
    let cancelled = client.clone().send_request(grpc("/feed"), true).unwrap();
    skip_to(&mut first, HEADERS, 3).await;
    drop(cancelled);
    skip_to(&mut first, RST_STREAM, 3).await;
    let bytes = [small_frames(3), frame(OPEN_HEADERS, 1, b"\x88")].concat();
    with_timeout("the messages", first.write_all(&bytes)).await.unwrap();
    let mut watch = with_timeout("a response", watch).await.unwrap().into_body();

    let _call = client.clone().send_request(grpc("/next"), true).unwrap();
    assert_eq!(next(&mut server(&proxy).await).await.0.uri().path(), "/next");
    first.write_all(&frame(DATA, 1, b"alive")).await.unwrap();
    assert_eq!(data(&mut watch).await, "alive");
}

#[tokio::test]
async fn unread_messages_retire_the_connection_of_the_client() {
    const GO_AWAY: [u8; 2] = [7, 0];
    const HEAD: &[u8] = b"\x83\x86\x84\x01\x02db";
    let proxy = HttpProxy::start(|_| {}).await;
    let mut client = connect(proxy.port).await;
    client.write_all(&preface()).await.unwrap();
    skip_to(&mut client, SETTINGS, 0).await;
    let start = [frame([4, 1], 0, &[]), frame(OPEN_HEADERS, 1, HEAD)].concat();
    let bytes = [start, small_frames(1), frame(HEADERS, 3, HEAD)].concat();
    with_timeout("the messages", client.write_all(&bytes)).await.unwrap();
    skip_to(&mut client, GO_AWAY, 0).await;
    let _last_stream = client.read_u32().await.unwrap();
    assert_eq!(Reason::from(client.read_u32().await.unwrap()), Reason::NO_ERROR);
}

#[tokio::test]
async fn requests_with_an_empty_data_frame_spare_the_connection() {
    let proxy = HttpProxy::start(|_| {}).await;
    let client = client(&proxy).await;
    let _first = client.clone().send_request(grpc("/a"), true).unwrap();
    let mut requests = server(&proxy).await;
    let _held = next(&mut requests).await;
    for _ in 0..3 {
        let mut uploads = Vec::new();
        for _ in 0..40 {
            let (response, upload) = client.clone().send_request(grpc("/a"), false).unwrap();
            uploads.push((response, upload, next(&mut requests).await));
        }
        for (_, upload, _) in &mut uploads {
            upload.send_data(Bytes::new(), false).unwrap();
            upload.send_data("body".into(), true).unwrap();
        }
        for (_, _, (request, responder)) in &mut uploads {
            assert_eq!(data(request.body_mut()).await, "body");
            responder.send_response(Response::new(()), true).unwrap();
        }
        for (response, ..) in uploads {
            assert_eq!(with_timeout("a response", response).await.unwrap().status(), 200);
        }
    }
}

#[tokio::test]
async fn only_a_grpc_stream_that_loses_its_server_between_messages_ends_with_unavailable() {
    // HPACK for status 200 with a content type, and for a content length.
    const GRPC: &[u8] = b"\x88\x0f\x10\x10application/grpc";
    const TEXT: &[u8] = b"\x88\x0f\x10\x0atext/plain";
    const MESSAGE: &[u8] = b"\0\0\0\0\x02hi";
    let sized = [GRPC, b"\x0f\x0d\x0299"].concat();
    let cancel = frame(RST_STREAM, 1, &u32::from(Reason::CANCEL).to_be_bytes());
    let go_away = frame([7, 0], 0, &[0, 0, 0, 1, 0, 0, 0, 2]);
    let reset = Err(Reason::INTERNAL_ERROR);
    for (has_te, head, body, last, expected) in [
        (true, GRPC, MESSAGE, &[][..], Ok("14")),
        (true, GRPC, MESSAGE, &go_away[..], Ok("14")),
        (true, GRPC, MESSAGE, &cancel[..], Err(Reason::CANCEL)),
        (true, GRPC, &MESSAGE[..6], &[][..], reset),
        (true, TEXT, MESSAGE, &[][..], reset),
        (true, &sized[..], MESSAGE, &[][..], reset),
        (false, GRPC, MESSAGE, &[][..], reset),
    ] {
        let proxy = HttpProxy::start(|_| {}).await;
        let mut request = grpc("/a");
        if !has_te {
            request.headers_mut().remove("te");
        }
        let (response, _upload) = client(&proxy).await.send_request(request, false).unwrap();
        let (mut server, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
        server.write_all(&frame(SETTINGS, 0, &[])).await.unwrap();
        skip_to(&mut server, OPEN_HEADERS, 1).await;
        let start = [frame(OPEN_HEADERS, 1, head), frame(DATA, 1, body)].concat();
        server.write_all(&start).await.unwrap();
        let mut response = with_timeout("a response", response).await.unwrap().into_body();
        assert_eq!(data(&mut response).await, body);
        server.write_all(last).await.unwrap();
        server.shutdown().await.unwrap();
        let end = with_timeout("the end", response.trailers()).await;
        let status = end.as_ref().map(|it| it.as_ref().unwrap()["grpc-status"].to_str().unwrap());
        assert_eq!(
            status.map_err(|it| it.reason().unwrap()),
            expected,
            "{head:?} {body:?} {last:?}"
        );
    }
}

#[tokio::test]
async fn proxy_answers_the_expectation_for_an_application_with_only_http2() {
    let proxy = HttpProxy::start(|plan| app_cluster(plan).protocol = Protocol::Http2).await;
    let mut client = proxy.client().await;
    client.send("POST / HTTP/1.1\nhost: db\nexpect: 100-continue\ncontent-length: 4\n\n").await;
    let (stream, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    assert!(h2::server::handshake(stream).await.is_err());
    let (mut request, _responder) = next(&mut server(&proxy).await).await;
    assert_eq!(request.headers().get("expect"), None);
    assert_eq!(client.head().await, "HTTP/1.1 100 Continue\n\n");
    client.send("body").await;
    assert_eq!(data(request.body_mut()).await, "body");
}
