//! Named ports: a call reaches the port that it names, or fails.

use std::{io, sync::Arc};

use mesh::{
    ApplicationAddress, DefaultPolicy,
    plan::{
        ChainMatch, Direction, Discovery, FilterChain, Forwarding, Http, Plan, Protocol, Route,
    },
};
use model::mesh::traffic::Reason;
use rustls::ClientConfig;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client::TlsStream};

use crate::{
    backend::{Backend, assert_echo, round_trip},
    cluster::Cluster,
    http_fixture::{HttpProxy, Script, chain, require_intention, static_cluster},
    sidecar::{
        Sidecar, add_upstream, allow_all_plan, connect, empty_plan, endpoints, free_port, listener,
        loopback, plain_cluster, public_chain, tcp_chain,
    },
    wait::{poll_until, with_timeout},
};

const GRPC: &[&str] = &["consul~grpc", "consul~"];

fn forward_http(cluster: &str) -> Forwarding {
    let routes = vec![Route::to_cluster(cluster.into())];
    Forwarding::Http(Box::new(Http::new(Protocol::Http, "db".into(), "db".into(), routes)))
}

/// Adds a copy of the first chain, which forwards the port `grpc` to the port `application`.
fn add_port(plan: &mut Plan, application: u16) -> &mut FilterChain {
    let address = Discovery::Application(ApplicationAddress::Tcp(loopback(application)));
    plan.clusters.insert("grpc".into(), plain_cluster("grpc", address));
    plan.destinations.as_mut().unwrap().ports.insert("grpc".into(), "grpc".into());
    let FilterChain { stat_prefix, forwarding, .. } = tcp_chain("grpc");
    let port = Some("grpc".into());
    let chain = FilterChain { port, stat_prefix, forwarding, ..public_chain(plan).clone() };
    let chains = &mut plan.listeners[0].filter_chains;
    chains.push(chain);
    chains.last_mut().unwrap()
}

fn remove_port(plan: &mut Plan) {
    plan.listeners[0].filter_chains.retain(|chain| chain.port.is_none());
}

/// Connects to `db` as `web`, and offers `protocols`.
async fn offer(port: u16, home: &Cluster, protocols: &[&str]) -> io::Result<TlsStream<TcpStream>> {
    let config = home.identity("web").client_config(&home.bundle(""), &[home.uri("db").into()]);
    let mut config = ClientConfig::clone(&config.unwrap());
    config.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
    TlsConnector::from(Arc::new(config)).connect(pki::sni("db"), connect(port).await).await
}

/// Starts a sidecar whose upstream is the port `name` of `db` at `target`.
async fn caller(home: &Cluster, name: &str, target: u16, is_http: bool) -> (u16, Sidecar) {
    let local = free_port().await;
    let mut plan = empty_plan("web", home);
    add_upstream(&mut plan, "db", "", local, &home.uri("db"), &[target]).port = Some(name.into());
    if is_http {
        public_chain(&mut plan).forwarding = forward_http("db");
    }
    (local, Sidecar::start(plan, home.leaf("web")))
}

#[tokio::test]
async fn sidecar_serves_exactly_the_selected_port() {
    let home = Cluster::new("home");
    let decoy = Backend::start(" from default").await;
    let grpc = Backend::start(" from grpc").await;
    let public = free_port().await;
    let mut plan = allow_all_plan("db", &home, public, decoy.port);
    add_port(&mut plan, grpc.port);
    let db = Sidecar::start(plan, home.leaf("db"));
    let mut open = offer(public, &home, GRPC).await.unwrap();
    assert_eq!(open.get_ref().1.alpn_protocol(), Some(&b"consul~grpc"[..]));
    assert_echo(&mut open).await;
    let unknown: [&[&str]; 4] =
        [&["consul~admin", "consul~"], &["consul~"], &["h2", "consul~admin"], &["consul~a\nb"]];
    for protocols in unknown {
        assert!(pki::is_unknown_port(&offer(public, &home, protocols).await.unwrap_err()));
    }

    // The listener now has no port at all.
    db.update_plan(remove_port).await;
    assert!(with_timeout("the end", open.read_u8()).await.is_err());
    for protocols in unknown.into_iter().chain([GRPC]) {
        assert!(pki::is_unknown_port(&offer(public, &home, protocols).await.unwrap_err()));
    }
    assert_eq!((decoy.accepted_count(), grpc.accepted_count()), (0, 1));

    db.update_plan(|plan| _ = add_port(plan, grpc.port)).await;
    for (protocols, expected) in [(GRPC, " from grpc"), (&["h2"], " from default")] {
        let mut stream = offer(public, &home, protocols).await.unwrap();
        assert_eq!(round_trip(&mut stream, "").await.unwrap(), expected);
    }
}

#[tokio::test]
async fn port_has_its_own_limit_and_follows_its_intentions() {
    let home = Cluster::new("home");
    let backend = Backend::start("").await;
    let public = free_port().await;
    let mut plan = allow_all_plan("db", &home, public, backend.port);
    public_chain(&mut plan).max_connections = Some(1);
    add_port(&mut plan, backend.port);
    let db = Sidecar::start(plan, home.leaf("db"));
    let mut default = offer(public, &home, &[]).await.unwrap();
    let mut named = offer(public, &home, GRPC).await.unwrap();
    assert_echo(&mut default).await;
    assert_echo(&mut named).await;

    // A new version of the chain keeps its count.
    db.set_leaf(home.leaf("db")).await;
    assert!(round_trip(&mut offer(public, &home, GRPC).await.unwrap(), "x").await.is_err());

    db.update_plan(|plan| {
        let intentions = plan.listeners[0].filter_chains[1].authorization.as_mut().unwrap();
        intentions.default = DefaultPolicy::Explicit(false);
    })
    .await;
    assert!(with_timeout("the end", named.read_u8()).await.is_err());
    assert_echo(&mut default).await;
}

#[tokio::test]
async fn gateway_passes_the_port_through_and_keeps_it_to_its_server_name() {
    let home = Cluster::new("home");
    let decoy = Backend::start("").await;
    let grpc = Backend::start(" from grpc").await;
    let public = free_port().await;
    let mut plan = allow_all_plan("db", &home, public, decoy.port);
    add_port(&mut plan, grpc.port);
    let db = Sidecar::start(plan, home.leaf("db"));
    drop(connect(public).await);

    let entrance = free_port().await;
    let mut plan = empty_plan("gateway", &home);
    plan.listeners.push(listener("default", entrance, Direction::Unspecified));
    let matching = ChainMatch::ServerNames(vec!["db".into()]);
    plan.listeners[0].filter_chains.push(FilterChain { matching, ..tcp_chain("db") });
    plan.clusters.insert("db".into(), plain_cluster("db", Discovery::Static(endpoints(&[public]))));
    let _gateway = Sidecar::start(plan, home.leaf("unused"));
    drop(connect(entrance).await);
    let (local, _web) = caller(&home, "grpc", entrance, false).await;
    assert_eq!(round_trip(&mut connect(local).await, "hi").await.unwrap(), "hi from grpc");
    let call = poll_until("a call", || async { db.counters.take_calls()?.batches.pop() }).await;
    assert_eq!(call.key.port.as_deref(), Some("grpc"));

    // The server name `db` gets a chain of its own, which lists no port.
    db.update_plan(|plan| {
        let matching = ChainMatch::ServerNames(vec!["db".into()]);
        let named = FilterChain { matching, ..public_chain(plan).clone() };
        plan.listeners[0].filter_chains.push(named);
    })
    .await;
    assert!(round_trip(&mut connect(local).await, "hi").await.is_err());
    assert_eq!((decoy.accepted_count(), grpc.accepted_count()), (0, 1));
}

#[tokio::test]
async fn caller_sends_nothing_unless_the_handshake_selects_its_port() {
    let home = Cluster::new("home");
    let config = home.identity("db").server_config(&[&home.bundle("")]).unwrap();
    let upgrade = "GET / HTTP/1.1\nhost: db\nconnection: upgrade\nupgrade: websocket\n\n";
    // The preface, empty `SETTINGS`, and the `HEADERS` of `GET http://d/`.
    let http2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\
        \0\0\x06\x01\x05\0\0\0\x01\x82\x86\x84\x01\x01d";
    let lines = |text: &str| text.replace('\n', "\r\n").into_bytes();
    let calls = [
        (false, lines("hello")),
        (true, lines("PING\n\n")),
        (true, lines("GET / HTTP/1.1\nhost: db\n\n")),
        (true, lines(upgrade)),
        (true, http2.to_vec()),
    ];
    // One server ignores ALPN, and the other selects the marker.
    for protocols in [vec![], vec![b"consul~".to_vec()]] {
        let mut config = rustls::ServerConfig::clone(&config);
        config.alpn_protocols = protocols;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        for (is_http, bytes) in &calls {
            let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let target = server.local_addr().unwrap().port();
            let (local, web) = caller(&home, "grpc", target, *is_http).await;
            let mut client = connect(local).await;
            client.write_all(bytes).await.unwrap();
            let serve = async {
                loop {
                    let (socket, _) = server.accept().await.unwrap();
                    if let Ok(mut stream) = acceptor.accept(socket).await {
                        assert!(stream.read_u8().await.is_err(), "{bytes:?}");
                    }
                }
            };
            let failure = poll_until("a failed call", || async {
                web.counters.take_calls()?.batches.pop()?.last_error
            });
            let error = tokio::select! {
                () = serve => unreachable!(),
                error = failure => error,
            };
            assert_eq!(error.reason, Reason::Tls, "{bytes:?}");
            assert!(error.detail.contains("does not offer the port \"grpc\""), "{error:?}");
        }
    }
}

#[tokio::test]
async fn pooled_http_connection_follows_its_port_and_never_reaches_the_default() {
    let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut db = HttpProxy::start(|plan| {
        require_intention(plan, true);
        let port = Some("grpc".into());
        let named = FilterChain { port, forwarding: forward_http("grpc"), ..chain(plan).clone() };
        plan.listeners[0].filter_chains.push(named);
    })
    .await;
    drop(connect(db.port).await);
    let (local, _web) = caller(&db.home, "grpc", db.port, true).await;
    let mut client = Script::new(connect(local).await);
    // The old connection stays open, so that a pool could still choose it.
    let mut servers = Vec::new();
    for application in [&first, &second] {
        let cluster = static_cluster(&[application.local_addr().unwrap().port()]);
        db.update(|plan| _ = plan.clusters.insert("grpc".into(), cluster)).await;
        client.get("/", "").await;
        let accepted = with_timeout("a connection", application.accept()).await.unwrap();
        let mut server = Script::new(accepted.0);
        server.head().await;
        server.respond(200, "ok").await;
        assert_eq!(client.response().await, "200 ok");
        servers.push(server);
    }

    db.update(remove_port).await;
    for _ in 0..3 {
        client.get("/", "").await;
        assert!(client.response().await.starts_with("503 "));
    }
    assert!(db.app.into_std().unwrap().accept().is_err(), "the default port was dialed");
}
