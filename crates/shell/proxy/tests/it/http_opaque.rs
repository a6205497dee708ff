//! Other protocols on a listener that is declared as HTTP.

use mesh::plan::{ClientCertHeader, Forwarding, Plan};

use crate::http_fixture::{HttpProxy, chain, deny_admin, header, http, require_intention, route};

const CONNECT: &str = "CONNECT db:443 HTTP/1.1\nhost: db:443\n\n";
const PING: &str = "PING\n\n";
const FORGED: &str = "host: db\nx-forwarded-client-cert: forged\n\n";

fn outbound(plan: &mut Plan) {
    http(plan).normalization = None;
}

fn inbound(plan: &mut Plan) {
    http(plan).normalization = Some(Default::default());
    require_intention(plan, true);
}

/// Waits until the proxy has dialed the application for a client that has sent nothing.
macro_rules! silent {
    ($proxy:ident.$client:ident()) => {
        ($proxy.$client().await, $proxy.server().await)
    };
}

#[tokio::test]
async fn relays_other_protocols_unchanged() {
    let proxy = HttpProxy::start(inbound).await;
    for start in [PING, "\x16\x03\x01", "GET /key\n", "PING"] {
        let (mut client, mut server) = silent!(proxy.web());
        client.send(start).await;
        client.half_close().await;
        assert_eq!(server.rest().await, start.replace('\n', "\r\n"));
        server.send("reply").await;
        server.half_close().await;
        assert_eq!(client.rest().await, "reply");
    }
}

#[tokio::test]
async fn server_may_speak_first_but_slow_request_is_still_http() {
    let proxy = HttpProxy::start(outbound).await;
    let (mut client, mut server) = silent!(proxy.client());
    server.send("220 ready\n").await;
    assert_eq!(client.read_until("\n").await, "220 ready\n");
    client.send("QUIT\n").await;
    assert_eq!(server.read_until("\n").await, "QUIT\n");

    let (mut client, mut unused) = silent!(proxy.client());
    client.get("/", "x-forwarded-client-cert: forged\n").await;
    assert_eq!(unused.rest().await, "");
    assert_eq!(header(&proxy.server().await.head().await, "x-forwarded-client-cert"), None);
}

#[tokio::test]
async fn new_rule_closes_relayed_connections_and_admits_no_more() {
    let rules: [fn(&mut Plan); 5] = [
        |plan| deny_admin(plan, "web"),
        |plan| route(plan).matching.path_prefix = "/api".into(),
        |plan| route(plan).clusters.push(Default::default()),
        |plan| http(plan).client_cert_header = ClientCertHeader::Sanitize,
        |plan| http(plan).normalization.as_mut().unwrap().merge_slashes = true,
    ];
    for add_rule in rules {
        let mut proxy = HttpProxy::start(inbound).await;
        let (mut client, mut server) = silent!(proxy.web());
        let (mut undecided, mut unused) = silent!(proxy.web());
        proxy.update(|plan| deny_admin(plan, "other")).await;
        client.send(PING).await;
        assert_eq!(server.head().await, PING);

        proxy.update(add_rule).await;
        assert_eq!([client.rest().await, server.rest().await], ["", ""]);
        for client in [&mut undecided, &mut proxy.web().await] {
            client.send(CONNECT).await;
            assert_eq!(client.response().await, "404 ");
        }
        assert_eq!(unused.rest().await, "");
    }
}

#[tokio::test]
async fn denied_client_gets_403_for_http_and_a_reset_otherwise() {
    let mut proxy = HttpProxy::start(inbound).await;
    let (mut open, mut server) = silent!(proxy.web());
    open.send(PING).await;
    server.head().await;
    proxy.update(|plan| require_intention(plan, false)).await;
    assert_eq!([open.rest().await, server.rest().await], ["", ""]);

    let mut other = proxy.web().await;
    let mut client = proxy.web().await;
    other.send(PING).await;
    assert_eq!(other.rest().await, "");
    client.get("/", "").await;
    assert_eq!(client.response().await, "403 RBAC: access denied");
    assert!(proxy.app.into_std().unwrap().accept().is_err(), "the application was dialed");
}

#[tokio::test]
async fn relayed_connection_survives_change_to_tcp() {
    let mut proxy = HttpProxy::start(inbound).await;
    let (mut client, mut server) = silent!(proxy.web());
    client.send("one\n").await;
    server.read_until("one\n").await;
    let tcp = Forwarding::Tcp { cluster: "app".into(), idle_timeout: None };
    proxy.update(|plan| chain(plan).forwarding = tcp).await;
    client.send("two\n").await;
    server.read_until("two\n").await;
    let deny = mesh::DefaultPolicy::Explicit(false);
    proxy.update(|plan| chain(plan).authorization.as_mut().unwrap().default = deny).await;
    assert_eq!(server.rest().await, "");
}

/// Covers mesh/M-8.
#[tokio::test]
async fn relays_neither_for_nor_as_a_mesh_gateway() {
    let mut proxy = HttpProxy::start(inbound).await;
    let mut gateway = proxy.tls_client("spiffe://home.consul/gateway/mesh/dc/dc1").await;
    gateway.send(CONNECT).await;
    assert_eq!(gateway.response().await, "404 ");

    proxy
        .update(|plan| {
            http(plan).client_cert_header = ClientCertHeader::SanitizeSet;
            chain(plan).authorization = None;
        })
        .await;
    let mut client = proxy.web().await;
    client.send("GET / HTTP/1.0\nx-forwarded-client-cert: forged-id\n\n").await;
    let head = proxy.server().await.head().await;
    assert!(head.starts_with("GET / HTTP/1.1\n") && !head.contains("forged-id"), "{head}");
}

#[tokio::test]
async fn every_form_of_request_names_the_real_caller() {
    let proxy = HttpProxy::start(inbound).await;
    for (line, forwarded) in [
        ("GET / HTTP/1.0", Some("GET /")),
        ("\nGET / HTTP/1.1", Some("GET /")),
        ("get / HTTP/1.1", Some("get /")),
        ("GET http://db/a HTTP/1.1", Some("GET http://db/a")),
        ("OPTIONS * HTTP/1.1", Some("OPTIONS *")),
        ("CONNECT db:443 HTTP/1.1", Some("CONNECT db:443")),
        ("GET\t/\tHTTP/1.1", None),
        ("GET / HTTP/1.2", None),
        ("GET /", None),
    ] {
        let (mut client, mut unused) = silent!(proxy.web());
        client.send(&format!("{line}\n{FORGED}")).await;
        assert_eq!(unused.rest().await, "", "{line}");
        let Some(forwarded) = forwarded else {
            assert_eq!(client.response().await, "400 ", "{line}");
            continue;
        };
        let mut server = proxy.server().await;
        let head = server.head().await;
        assert!(head.starts_with(&format!("{forwarded} HTTP/1.1\n")), "{head}");
        assert!(header(&head, "x-forwarded-client-cert").unwrap().ends_with("/svc/web"), "{head}");
        server.send("HTTP/1.1 418 X\nconnection: close\ncontent-length: 2\n\nok").await;
        assert_eq!(client.response().await, "418 ok");
    }
}

#[tokio::test]
async fn pause_in_the_first_line_decides_nothing() {
    let proxy = HttpProxy::start(inbound).await;
    let (mut client, mut probed) = silent!(proxy.web());
    client.send("GET /a").await;
    probed.read_until("GET /a").await;
    client.send(&format!("b HTTP/1.1\n{FORGED}")).await;
    assert!(probed.is_reset().await);
    let head = proxy.server().await.head().await;
    assert!(head.starts_with("GET /ab ") && head.contains("/svc/web\n"), "{head}");

    let (mut client, mut server) = silent!(proxy.web());
    for message in ["hello", " / HTTP/1.1\n"] {
        client.send(message).await;
        assert_eq!(server.read_until(message).await, message);
        server.send("reply").await;
        assert_eq!(client.read_until("reply").await, "reply");
    }
}

#[tokio::test]
async fn http10_client_may_half_close_and_notices_a_truncated_body() {
    let proxy = HttpProxy::start(outbound).await;
    for (end, is_truncated) in [("0\n\n", false), ("", true)] {
        let (mut client, _unused) = silent!(proxy.client());
        client.send("GET / HTTP/1.0\n\n").await;
        client.half_close().await;
        let mut server = proxy.server().await;
        server.head().await;
        server
            .send("HTTP/1.1 200 OK\nconnection: close\ntransfer-encoding: chunked\n\n2\nok\n")
            .await;
        client.read_until("\n\nok").await;
        server.send(end).await;
        drop(server);
        assert_eq!(client.is_reset().await, is_truncated);
    }
}

#[tokio::test]
async fn connect_opens_a_tunnel_until_a_rule_needs_requests() {
    for request in [CONNECT, "CONNECT /_goRPC_ HTTP/1.0\n\n"] {
        let mut proxy = HttpProxy::start(inbound).await;
        let (mut client, _unused) = silent!(proxy.web());
        client.send(request).await;
        let mut server = proxy.server().await;
        assert_eq!(header(&server.head().await, "connection"), Some("close"));
        server.send("HTTP/1.0 200 Connected\n\nhello").await;
        assert!(client.read_until("\n\nhello").await.contains(" 200 Connected\n"));
        client.send(PING).await;
        assert_eq!(server.head().await, PING);
        proxy.update(|plan| deny_admin(plan, "web")).await;
        assert_eq!([client.rest().await, server.rest().await], ["", ""]);
    }
}

#[tokio::test]
async fn ordinary_response_to_connect_opens_no_tunnel() {
    let proxy = HttpProxy::start(inbound).await;
    let (mut client, _unused) = silent!(proxy.web());
    client.send(CONNECT).await;
    let mut server = proxy.server().await;
    server.head().await;
    server.respond(200, "").await;
    assert!(client.response().await.starts_with("502 "));
    assert_eq!(server.rest().await, "");
}
