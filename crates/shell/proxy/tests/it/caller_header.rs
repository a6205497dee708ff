//! `X-Consul-Caller`: the application sees the authorized identity, and never the caller's copy.

use bytes::Bytes;
use http::{HeaderMap, Request};
use mesh::{
    plan::{CallerHeader, Forwarding, Plan},
    request::ForwardedCert,
};

use crate::{
    cluster::{Cluster, now},
    http_fixture::{HttpProxy, Script, chain, header, http, require_intention, route},
    sidecar::{caller_peers, connect, connect_tls, trust_peer},
    wait::with_timeout,
};

const NAME: &str = "x-consul-caller";
const FORGED: &str = "X-Consul-Caller: forged\nx_consul_caller: forged\nX.Consul.Caller: forged\n";
const WEBSOCKET: &str = "connection: upgrade\nupgrade: websocket\n";
const SWITCH: &str = "HTTP/1.1 101 X\nconnection: upgrade\nupgrade: websocket\n\n";

fn set_header(plan: &mut Plan) {
    require_intention(plan, true);
    http(plan).normalization = None;
    http(plan).caller_header = CallerHeader::Set;
}

#[tokio::test]
async fn replaces_every_copy_in_the_head_the_trailers_and_the_route() {
    let proxy = HttpProxy::start(|plan| {
        set_header(plan);
        let edits = &mut route(plan).request_headers;
        edits.remove.push(NAME.into());
        edits.add.insert("x_consul_caller".into(), "forged".into());
    })
    .await;
    let mut client = proxy.web().await;
    client
        .send(&format!(
            "POST / HTTP/1.1\nhost: db\n{FORGED}connection: {NAME}\ntransfer-encoding: chunked\n\
             trailer: x-sum, {NAME}, x_consul_caller\n\n2\nhi\n0\n{FORGED}x-sum: 1\n\n"
        ))
        .await;
    let request = proxy.server().await.read_until("x-sum: 1\n\n").await;
    assert!(!request.contains("forged"), "{request}");
    assert_eq!([NAME, "trailer"].map(|it| header(&request, it)), [Some("web"), Some("x-sum")]);
}

#[tokio::test]
async fn exposed_path_removes_copies_from_http2_trailers() {
    let proxy = HttpProxy::start(|plan| http(plan).caller_header = CallerHeader::Remove).await;
    let socket = connect(proxy.port).await;
    let (client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = Request::post("http://db/").header(NAME, "forged").body(()).unwrap();
    let (_response, mut upload) =
        client.ready().await.unwrap().send_request(request, false).unwrap();
    let fields = |names: &[&str]| -> HeaderMap {
        names.iter().map(|name| (name.parse().unwrap(), 1.into())).collect()
    };
    upload.send_data(Bytes::from("hi"), false).unwrap();
    upload.send_trailers(fields(&[NAME, "x_consul_caller", "x-sum"])).unwrap();

    let (socket, _) = with_timeout("a connection", proxy.app.accept()).await.unwrap();
    let mut server = h2::server::handshake(socket).await.unwrap();
    let (mut request, _responder) = server.accept().await.unwrap().unwrap();
    tokio::spawn(async move { server.accept().await.is_some() });
    assert!(!request.headers().contains_key(NAME));
    let body = request.body_mut();
    while with_timeout("data", body.data()).await.is_some() {}
    assert_eq!(body.trailers().await.unwrap(), Some(fields(&["x-sum"])));
}

#[tokio::test]
async fn peer_has_its_current_name_also_behind_a_gateway() {
    let east = Cluster::new("east");
    let mut proxy = HttpProxy::start(|plan| {
        set_header(plan);
        trust_peer(plan, east.bundle("acme"));
    })
    .await;
    let identity = east.issue_leaf(&east.uri("web"), now()).identity();
    let direct = Script::new(connect_tls(proxy.port, &identity, &proxy.home, "db").await.unwrap());
    let gateway = proxy.tls_client("spiffe://home.consul/gateway/mesh/dc/dc1").await;
    // Only a gateway's word counts, so the direct caller stays `web`.
    let element = ForwardedCert { uri: &east.uri("shop"), ..Default::default() }.to_element();
    let headers = format!("{FORGED}x-forwarded-client-cert: {element}\n");
    let mut clients = [(direct, "web"), (gateway, "shop")];
    for peers in [&["acme"][..], &["acme", "apex"], &["apex"]] {
        proxy
            .update(|plan| {
                caller_peers(plan).clear();
                peers.iter().for_each(|peer| trust_peer(plan, east.bundle(peer)));
            })
            .await;
        for (client, service) in &mut clients {
            client.get("/", &headers).await;
            let mut server = proxy.server().await;
            let head = server.head().await;
            let expected = (peers.len() == 1).then(|| format!("peer:{}/{service}", peers[0]));
            assert_eq!(header(&head, NAME), expected.as_deref());
            assert!(!head.contains("forged"), "{head}");
            server.send("HTTP/1.1 200 X\nconnection: close\ncontent-length: 0\n\n").await;
            assert_eq!(client.response().await, "200 ");
        }
    }
}

#[tokio::test]
async fn only_an_accepted_websocket_leaves_the_parser() {
    let proxy = HttpProxy::start(set_header).await;
    for (start, status) in [("PING\n\n", "400"), ("CONNECT db:1 HTTP/1.1\nhost: db:1\n\n", "404")] {
        let mut client = proxy.web().await;
        client.send(start).await;
        assert!(client.response().await.starts_with(status), "{start}");
    }
    for protocol in ["h2c", "SPDY/3.1"] {
        let mut client = proxy.web().await;
        client.get("/", &format!("connection: upgrade\nupgrade: {protocol}\n")).await;
        let mut server = proxy.server().await;
        assert_eq!(header(&server.head().await, "upgrade"), None);
        server.send(SWITCH).await;
        assert!(client.response().await.starts_with("502 "));
    }

    // The request after a refused upgrade is parsed like any other.
    let mut client = proxy.web().await;
    for is_accepted in [false, true] {
        client.get("/", &format!("{WEBSOCKET}{FORGED}")).await;
        let mut server = proxy.server().await;
        let head = server.head().await;
        assert!(header(&head, NAME) == Some("web") && !head.contains("forged"), "{head}");
        if is_accepted {
            server.send(SWITCH).await;
            client.head().await;
            client.send("frame\n").await;
            assert_eq!(server.read_until("\n").await, "frame\n");
        } else {
            server.respond(200, "").await;
            assert_eq!(client.response().await, "200 ");
        }
    }
}

#[tokio::test]
async fn turning_it_on_covers_or_closes_every_open_connection() {
    let mut proxy = HttpProxy::start(|plan| require_intention(plan, true)).await;
    let mut parsed = proxy.web().await;
    let mut upgraded = proxy.web().await;
    upgraded.get("/", &format!("{WEBSOCKET}{FORGED}")).await;
    let mut websocket = proxy.server().await;
    assert_eq!(header(&websocket.head().await, NAME), Some("forged"));
    websocket.send(SWITCH).await;
    upgraded.head().await;
    proxy.update(set_header).await;
    assert_eq!([upgraded.rest().await, websocket.rest().await], ["", ""]);
    parsed.get("/", FORGED).await;
    assert_eq!(header(&proxy.server().await.head().await, NAME), Some("web"));

    for is_tcp in [false, true] {
        let mut guarded = None;
        let mut proxy = HttpProxy::start(|plan| {
            set_header(plan);
            guarded = Some(chain(plan).clone());
            http(plan).caller_header = CallerHeader::Ignore;
            if is_tcp {
                chain(plan).forwarding =
                    Forwarding::Tcp { cluster: "app".into(), idle_timeout: None };
            }
        })
        .await;
        let mut client = proxy.web().await;
        let mut server = proxy.server().await;
        client.send("PING\n").await;
        server.read_until("PING\n").await;
        proxy.update(|plan| *chain(plan) = guarded.unwrap()).await;
        assert_eq!([client.rest().await, server.rest().await], ["", ""]);
    }
}
