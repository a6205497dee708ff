//! HTTP/1.1 forwarding, with every byte of both ends scripted.

use std::time::Duration;

use mesh::plan::ClientCertHeader;
use model::config_entry::UpstreamLimits;
use serde_json::json;
use tokio::net::TcpListener;

use crate::{
    http_fixture::{
        HttpProxy, Script, app_cluster, deny_admin, header, http, require_intention, route,
        static_cluster,
    },
    sidecar::free_port,
    wait::with_timeout,
};

const POST: &str = "POST / HTTP/1.1\nhost: db\ncontent-length: 4\n\nbody";
const EXPECTING: &str = "PUT / HTTP/1.1\nhost: db\nexpect: 100-Continue\ncontent-length: 4\n\n";
const CONTINUE: &str = "HTTP/1.1 100 Continue\n\n";
const UPGRADE: &str = "connection: Upgrade\nupgrade: websocket\n";

#[tokio::test]
async fn streams_bodies_and_trailers_without_hop_by_hop_headers() {
    let proxy = HttpProxy::start(|_| {}).await;
    let mut client = proxy.client().await;
    client
        .send(
            "GET /a?b HTTP/1.1\nhost: db:81\nconnection: x-hop\nx-hop: 1\nte: trailers\n\
             x-forwarded-client-cert: forged\ntrailer: x-sum\ntransfer-encoding: chunked\n\n3\none\n",
        )
        .await;
    let mut server = proxy.server().await;
    let head = server.head().await;
    assert!(head.starts_with("GET /a?b HTTP/1.1\n"), "{head}");
    let values =
        ["host", "x-hop", "connection", "x-forwarded-client-cert"].map(|n| header(&head, n));
    assert_eq!(values, [Some("db:81"), None, None, None]);
    assert_eq!(server.read_until("one\n").await, "3\none\n");
    server
        .send("HTTP/1.1 200 OK\nkeep-alive: 5\ntrailer: x-sum\ntransfer-encoding: chunked\n\n3\ntwo\n")
        .await;
    assert_eq!(header(&client.head().await, "keep-alive"), None);
    assert_eq!(client.read_until("two\n").await, "3\ntwo\n");
    client.send("0\nx-sum: 1\n\n").await;
    assert_eq!(server.head().await, "0\nx-sum: 1\n\n");
    server.send("0\nx-sum: 2\n\n").await;
    assert_eq!(client.head().await, "0\nx-sum: 2\n\n");

    client.get("/reused", "").await;
    assert!(server.head().await.starts_with("GET /reused "));
    server.send("HTTP/1.1 200 OK\ntransfer-encoding: chunked\n\n3\ncut\n").await;
    client.read_until("cut\n").await;
    drop(server);
    assert_eq!(client.rest().await, "", "a truncated body must not get a final chunk");
}

#[tokio::test]
async fn resends_on_stale_connection_only_if_safe() {
    let proxy = HttpProxy::start(|_| {}).await;
    let mut client = proxy.client().await;
    client.get("/", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    server.respond(200, "first").await;
    assert_eq!(client.response().await, "200 first");

    client.get("/", "").await;
    server.head().await;
    drop(server);
    let mut server = proxy.server().await;
    server.head().await;
    server.respond(200, "second").await;
    assert_eq!(client.response().await, "200 second");

    client.send(POST).await;
    // On a slow machine, the pooled connection is too old for a POST request.
    let fresh = tokio::select! {
        fresh = proxy.server() => Some(fresh),
        true = server.has_data() => None,
    };
    fresh.unwrap_or(server).read_until("body").await;
    assert!(client.response().await.ends_with("reset reason: connection termination"));
}

#[tokio::test]
async fn retries_by_policy_while_body_is_buffered() {
    let proxy = HttpProxy::start(|plan| route(plan).retry_on = vec!["5xx".into()]).await;
    let mut client = proxy.client().await;
    client.send(POST).await;
    for status in [500, 502] {
        let mut server = proxy.server().await;
        server.read_until("\n\nbody").await;
        server
            .send(&format!("HTTP/1.1 {status} X\nconnection: close\ncontent-length: 0\n\n"))
            .await;
    }
    assert_eq!(client.response().await, "502 ", "one retry is the default");

    let body = format!("{}!", "x".repeat(1 << 20));
    let request = format!("POST / HTTP/1.1\nhost: db\ncontent-length: {}\n\n{body}", body.len());
    tokio::join!(client.send(&request), async {
        let mut server = proxy.server().await;
        assert!(server.read_until("!").await.ends_with(&body));
        server.respond(500, "not retried").await;
    });
    assert_eq!(client.response().await, "500 not retried");
}

#[tokio::test]
async fn answers_like_envoy_when_it_cannot_forward() {
    let mut proxy = HttpProxy::start(|plan| {
        route(plan).matching.path_prefix = "/api".into();
        route(plan).timeout = Some(Duration::from_millis(50));
    })
    .await;
    let mut client = proxy.client().await;
    let mut call = async |path: &str, headers: &str| {
        client.get(path, headers).await;
        client.response().await
    };
    assert_eq!(call("/api", "").await, "504 upstream request timeout");
    assert_eq!(call("/other", "").await, "404 ");
    assert!(call("/api", "host: second\n").await.starts_with("400 "));
    let closed = free_port().await;
    proxy
        .update(|plan| {
            route(plan).timeout = None;
            *app_cluster(plan) = static_cluster(&[closed]);
        })
        .await;
    assert!(call("/api", "").await.ends_with("reset reason: remote connection failure"));
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&[])).await;
    assert_eq!(call("/api", "").await, "503 no healthy upstream");
    assert_eq!(call("/api", &"x: y\n".repeat(100)).await, "431 ");
}

#[tokio::test]
async fn idle_timeout_ends_stalled_response() {
    let proxy =
        HttpProxy::start(|plan| route(plan).idle_timeout = Some(Duration::from_secs(1))).await;
    let mut client = proxy.client().await;
    client.get("/", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    server.send("HTTP/1.1 200 OK\ncontent-length: 9\n\nhalf").await;
    client.read_until("half").await;
    assert_eq!([client.rest().await, server.rest().await], ["", ""]);
}

#[tokio::test]
async fn applies_route_and_skips_unreachable_endpoint() {
    let mut proxy = HttpProxy::start(|plan| {
        let route = route(plan);
        (route.matching.path_prefix, route.prefix_rewrite) = ("/v1/".into(), "/".into());
        route.request_headers = serde_json::from_value(json!({"Set": {"x-in": "1"}})).unwrap();
        route.response_headers = serde_json::from_value(json!({"Add": {"x-out": "2"}})).unwrap();
    })
    .await;
    let ports = [free_port().await, proxy.app.local_addr().unwrap().port(), free_port().await];
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&ports)).await;
    let mut client = proxy.client().await;
    client.get("/v1/a?b", "x-in: 0\n").await;
    let mut server = proxy.server().await;
    let head = server.head().await;
    assert!(head.starts_with("GET /a?b ") && header(&head, "x-in") == Some("1"), "{head}");
    server.respond(200, "").await;
    assert_eq!(header(&client.head().await, "x-out"), Some("2"));
}

#[tokio::test]
async fn requests_wait_for_connection_up_to_limit() {
    let limits = UpstreamLimits {
        max_connections: Some(1),
        max_pending_requests: Some(1),
        ..UpstreamLimits::default()
    };
    let proxy = HttpProxy::start(|plan| app_cluster(plan).limits = Some(limits)).await;
    let (mut first, mut a, mut b) =
        (proxy.client().await, proxy.client().await, proxy.client().await);
    first.get("/", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    tokio::join!(a.get("/", ""), b.get("/", ""));
    let (overflow, is_a) = tokio::select! {
        response = a.response() => (response, true),
        response = b.response() => (response, false),
    };
    assert!(overflow.ends_with("reset reason: overflow"), "{overflow}");
    server.respond(200, "first").await;
    if !server.has_data().await {
        server = proxy.server().await;
    }
    server.head().await;
    server.respond(200, "waited").await;
    assert_eq!(if is_a { b } else { a }.response().await, "200 waited");
}

#[tokio::test]
async fn writes_client_certificate_header_in_each_mode() {
    let mut proxy = HttpProxy::start(|plan| require_intention(plan, true)).await;
    let (db, web_uri) = (proxy.home.uri("db"), proxy.home.uri("web"));
    let mut client = proxy.web().await;
    for (mode, start) in [
        (ClientCertHeader::Sanitize, None),
        (ClientCertHeader::SanitizeSet, Some(format!("By={db};Hash="))),
        (ClientCertHeader::AppendForward, Some(format!("a,b,By={db};Hash="))),
    ] {
        proxy.update(|plan| http(plan).client_cert_header = mode).await;
        client.get("/", "x-forwarded-client-cert: a\nx-forwarded-client-cert: b\n").await;
        let mut server = proxy.server().await;
        let head = server.head().await;
        match (header(&head, "x-forwarded-client-cert"), start) {
            (Some(value), Some(start)) => {
                assert!(value.starts_with(&start) && value.ends_with(&web_uri), "{value}");
            }
            (value, start) => assert_eq!(value, start.as_deref()),
        }
        server.send("HTTP/1.1 200 OK\nconnection: close\ncontent-length: 0\n\n").await;
        assert_eq!(client.response().await, "200 ");
    }
}

#[tokio::test]
async fn denial_applies_to_open_connections_streams_and_upgrades() {
    let mut proxy = HttpProxy::start(|plan| require_intention(plan, true)).await;
    let (mut idle, mut stream, mut socket) =
        (proxy.web().await, proxy.web().await, proxy.web().await);
    socket.send(&format!("GET / HTTP/1.1\nhost: db\n{UPGRADE}\nan <early>")).await;
    let mut socket_server = proxy.server().await;
    assert_eq!(header(&socket_server.head().await, "upgrade"), Some("websocket"));
    socket_server.send(&format!("HTTP/1.1 101 Switching Protocols\n{UPGRADE}\nhello")).await;
    assert!(socket.read_until("\n\nhello").await.starts_with("HTTP/1.1 101 "));
    socket.send(" late").await;
    assert_eq!(socket_server.read_until("late").await, "an <early> late");

    stream.get("/events", "").await;
    let mut stream_server = proxy.server().await;
    stream_server.head().await;
    stream_server.send("HTTP/1.1 200 OK\ntransfer-encoding: chunked\n\n1\na\n").await;
    stream.read_until("\na\n").await;
    idle.get("/", "").await;
    let mut pooled = proxy.server().await;
    pooled.head().await;
    pooled.respond(200, "").await;
    assert_eq!(idle.response().await, "200 ");

    proxy.update(|plan| require_intention(plan, false)).await;
    idle.get("/", "").await;
    assert_eq!(idle.response().await, "403 RBAC: access denied");
    assert_eq!([socket.rest().await, stream.rest().await], ["", ""]);
    drop(proxy);
    assert_eq!(pooled.rest().await, "");
}

#[tokio::test]
async fn no_request_hides_behind_another() {
    const HIDDEN: &str = "GET /admin HTTP/1.1\nhost: db\n\n";
    let proxy = HttpProxy::start(|plan| {
        require_intention(plan, true);
        deny_admin(plan, "web");
    })
    .await;
    let start = "POST / HTTP/1.1\nhost: db\n";
    for framing in [
        "content-length: 0\ncontent-length: 33\n\n",
        "content-length: +33\n\n",
        "content-length : 33\n\n",
        "transfer-encoding: chunked, identity\n\n0\n\n",
        "transfer-encoding: identity\ntransfer-encoding: chunked\n\n0\n\n",
        "transfer-encoding: chunked\ntransfer-encoding: chunked\n\n0\n\n",
        "transfer-encoding:\n chunked\n\n0\n\n",
        "x-a: b\rcontent-length: 33\n\n",
    ] {
        let mut client = proxy.web().await;
        client.send(&format!("{start}{framing}{HIDDEN}")).await;
        assert!(client.head().await.starts_with("HTTP/1.1 400 "), "{framing:?}");
    }
    // The application's first connection belongs to the first of these, so none above reached it.
    for (framing, forwarded) in [
        ("content-length: 38\ntransfer-encoding: chunked\n\n0\n\n", "0\r\n\r\n"),
        ("connection: content-length\ncontent-length: 2\n\nab", "ab"),
        ("connection: transfer-encoding\ntransfer-encoding: chunked\n\n0\n\n", "0\r\n\r\n"),
        ("connection: upgrade\nupgrade: websocket\n\n", ""),
        ("connection: upgrade\nupgrade: h2c\n\n", ""),
    ] {
        let mut client = proxy.web().await;
        client.send(&format!("{start}{framing}{HIDDEN}")).await;
        let mut server = proxy.server().await;
        let head = server.head().await;
        let [length, coding] = ["content-length", "transfer-encoding"].map(|n| header(&head, n));
        assert_eq!(length.is_none(), coding.is_some(), "{head}");
        // The encoded certificate can contain any short text.
        let mut lines = head.lines().filter(|line| !line.starts_with("x-forwarded-client-cert:"));
        assert!(!lines.any(|line| line.contains("h2c")), "{head}");
        let body = server.read_until(&forwarded.replace('\r', "")).await;
        assert_eq!(body.len(), length.map_or(3, |length| length.parse().unwrap()), "{head}");
        server.send("HTTP/1.1 200 OK\nconnection: close\ncontent-length: 0\n\n").await;
        assert_eq!(client.response().await, "200 ");
        if client.has_data().await {
            assert_eq!(client.response().await, "403 RBAC: access denied");
        }
        assert_eq!(server.rest().await, "", "{framing:?}");
    }
}

#[tokio::test]
async fn pooled_connection_is_not_used_after_its_endpoint_is_removed() {
    let mut proxy = HttpProxy::start(|_| {}).await;
    let mut client = proxy.client().await;
    client.get("/", "").await;
    let mut old = proxy.server().await;
    old.head().await;
    old.respond(200, "old").await;
    assert_eq!(client.response().await, "200 old");

    let app = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [app.local_addr().unwrap().port()];
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&ports)).await;
    client.get("/", "").await;
    let mut new = Script::new(with_timeout("a connection", app.accept()).await.unwrap().0);
    new.head().await;
    new.respond(200, "new").await;
    assert_eq!(client.response().await, "200 new");

    proxy.update(|plan| *app_cluster(plan) = static_cluster(&[])).await;
    client.get("/", "").await;
    assert_eq!(client.response().await, "503 no healthy upstream");
    drop(proxy);
    assert_eq!([old.rest().await, new.rest().await], ["", ""]);
}

#[tokio::test]
async fn shutdown_finishes_requests_and_closes_idle_connections() {
    let mut proxy = HttpProxy::start(|_| {}).await;
    let (mut idle, mut busy) = (proxy.client().await, proxy.client().await);
    idle.get("/", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    server.send("HTTP/1.1 200 OK\nconnection: close\ncontent-length: 0\n\n").await;
    assert_eq!(idle.response().await, "200 ");
    busy.get("/", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    proxy.stop = None;
    assert_eq!(idle.rest().await, "");
    server.respond(200, "finished").await;
    assert_eq!(header(&busy.head().await, "connection"), Some("close"));
    assert_eq!(busy.rest().await, "finished");
    with_timeout("the proxy's exit", proxy.task).await.unwrap();
}

#[tokio::test]
async fn application_behind_two_proxies_asks_for_the_body_or_declines_it() {
    let last = HttpProxy::start(|_| {}).await;
    let first = HttpProxy::start(|plan| *app_cluster(plan) = static_cluster(&[last.port])).await;
    let mut client = first.client().await;
    client.send(EXPECTING).await;
    let mut server = last.server().await;
    let head = server.head().await;
    assert_eq!(header(&head, "expect"), Some("100-continue"));
    assert_eq!(header(&head, "connection"), Some("close"));
    server.send(CONTINUE).await;
    assert_eq!(client.head().await, CONTINUE);
    client.send("body").await;
    server.read_until("body").await;
    server.respond(201, "").await;
    assert_eq!(client.response().await, "201 ");
    assert_eq!(server.rest().await, "", "the connection must not return to the pool");

    client.send(EXPECTING).await;
    let mut server = last.server().await;
    server.head().await;
    server.send("HTTP/1.1 103 X\n\nHTTP/1.1 307 X\ncontent-length: 5\n\n").await;
    let head = client.head().await;
    assert_eq!((&head[9..12], header(&head, "connection")), ("307", Some("close")));
    client.send("body").await;
    server.send("moved").await;
    assert_eq!(client.rest().await, "moved");
    assert_eq!(server.rest().await, "", "a declined body could pass for another request");
}

#[tokio::test]
async fn application_that_ignores_the_expectation_gets_the_body() {
    let proxy = HttpProxy::start(|_| {}).await;
    for (start, status) in [
        ("", "100"),
        ("HTTP/1.1 200 X\ncontent-length: 1\n\n", "200"),
        ("HTTP/1.1 401 X\n\n", "401"),
    ] {
        let mut client = proxy.client().await;
        client.send(EXPECTING).await;
        let mut server = proxy.server().await;
        server.head().await;
        server.send(start).await;
        assert_eq!(&client.head().await[9..12], status);
        client.send("body").await;
        assert_eq!(server.read_until("body").await, "body");
    }
}

#[tokio::test]
async fn retry_repeats_the_expectation_until_the_body_was_requested() {
    let proxy = HttpProxy::start(|plan| {
        route(plan).retry_on = vec!["5xx".into()];
        route(plan).num_retries = 2;
    })
    .await;
    let mut client = proxy.client().await;
    client.send(&format!("{EXPECTING}body")).await;
    for interim in ["", CONTINUE] {
        let mut server = proxy.server().await;
        assert_eq!(header(&server.head().await, "expect"), Some("100-continue"));
        server.send(&format!("{interim}HTTP/1.1 503 X\nconnection: close\n\n")).await;
        server.rest().await;
    }
    let mut server = proxy.server().await;
    assert_eq!(header(&server.read_until("\n\nbody").await, "expect"), None);
    server.respond(201, "").await;
    assert_eq!(client.head().await, CONTINUE);
    assert_eq!(client.response().await, "201 ");
}

#[tokio::test]
async fn drops_other_interim_responses_and_trailers_that_were_not_agreed() {
    let proxy = HttpProxy::start(|_| {}).await;
    for (te, announced) in [("", "trailer: x-sum\n"), ("te: trailers\n", "")] {
        let mut client = proxy.client().await;
        client.get("/", te).await;
        let mut server = proxy.server().await;
        server.head().await;
        server
            .send("HTTP/1.1 102 X\n\nHTTP/1.1 103 X\n\nHTTP/1.1 200 X\nconnection: close\n")
            .await;
        server
            .send(&format!("{announced}transfer-encoding: chunked\n\n1\na\n0\nx-sum: 1\n\n"))
            .await;
        assert_eq!(&client.head().await[9..12], "200");
        assert_eq!(client.head().await, "1\na\n0\n\n", "{te}{announced}");
    }
}
