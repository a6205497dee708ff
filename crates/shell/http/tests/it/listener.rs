//! Tests connection handling and shutdown over real sockets.

use std::net::SocketAddr;

use std::time::Duration;

use agent::Listener;
use product_tests::{poll::WAIT_TIMEOUT, ports};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Instant, timeout},
};

use crate::cluster::Cluster;

/// Starts a cluster that serves its API on a TCP socket.
async fn start_listening(settings: &str) -> (Cluster, SocketAddr) {
    let cluster = Cluster::with_config(settings).await;
    let address = serve(&cluster).await;
    (cluster, address)
}

/// Serves the cluster's API on a new TCP socket.
async fn serve(cluster: &Cluster) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", ports::free_port())).await.unwrap();
    let address = listener.local_addr().unwrap();
    cluster.agent.spawn(http_api::serve(Listener::Tcp(listener), cluster.agent.clone()));
    address
}

/// Sends `request` and reads the response until the server closes the connection.
async fn send_and_read_to_end(stream: &mut TcpStream, request: &[u8]) -> String {
    stream.write_all(request).await.unwrap();
    let mut response = Vec::new();
    // Ignore a read error, which only means that the connection was reset, and keep the bytes read
    // before it.
    let _ = timeout(WAIT_TIMEOUT, stream.read_to_end(&mut response))
        .await
        .expect("the server should close the connection");
    String::from_utf8_lossy(&response).into_owned()
}

const CLOSE_HEADERS: &str = "Host: x\r\nConnection: close\r\n\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn keeps_connections_alive_and_title_cases_headers() {
    let (cluster, address) = start_listening("").await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let two = format!(
        "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\nGET /v1/kv/a HTTP/1.1\r\n{CLOSE_HEADERS}"
    );
    let responses = send_and_read_to_end(&mut stream, two.as_bytes()).await;
    assert!(responses.starts_with("HTTP/1.1 200 OK\r\n"), "{responses}");
    assert!(responses.contains("HTTP/1.1 404 Not Found\r\n"), "{responses}");
    for header in
        ["X-Consul-Default-Acl-Policy: allow", "X-Consul-Knownleader: true", "X-Consul-Index: "]
    {
        assert!(responses.contains(header), "{header}: {responses}");
    }
    let mut stream = TcpStream::connect(address).await.unwrap();
    let response = send_and_read_to_end(&mut stream, b"no HTTP at all\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_unescaped_targets_and_validates_host() {
    let (cluster, address) = start_listening("").await;
    let service = r#"{"Name":"grün","Tags":["<1>"],"Port":80}"#;
    assert_eq!(cluster.put("/v1/agent/service/register", service).await.status, 200);
    let many = "X-Many: x\r\n".repeat(190);
    for (target, status) in [
        ("/v1/agent/services?filter=Service==\"grün\"", 200),
        ("/v1/catalog/service/grün?filter=\"<1>\"%20in%20ServiceTags", 200),
        ("/v1/cata%6Cog/service/gr%C3%BCn", 200),
        ("/v1/kv/a<b>#c?raw", 404),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {target} HTTP/1.1\r\n{many}{CLOSE_HEADERS}");
        let response = send_and_read_to_end(&mut stream, request.as_bytes()).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{target}: {response}");
        assert_eq!(response.contains("\"grün\""), status == 200, "{target}: {response}");
    }
    for hosts in ["", "Host: a\r\nHost: b\r\n"] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET /v1/status/leader HTTP/1.1\r\n{hosts}\r\n");
        let response = send_and_read_to_end(&mut stream, request.as_bytes()).await;
        assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    }
    let mut stream = TcpStream::connect(address).await.unwrap();
    let response =
        send_and_read_to_end(&mut stream, b"GET /v1/status/leader HTTP/1.0\r\n\r\n").await;
    assert!(
        response.starts_with("HTTP/1.0 200 "),
        "load balancers use HTTP/1.0 health checks: {response}"
    );
    cluster.agent.shutdown().await;
}

/// This test uses the single-threaded runtime so that it can pause time. Paused time advances
/// automatically to the next timer.
#[tokio::test]
async fn incomplete_head_times_out_after_two_minutes() {
    let (cluster, address) = start_listening("").await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nX-Ha").await.unwrap();
    tokio::time::pause();
    let started = Instant::now();
    let mut response = Vec::new();
    let _ = timeout(Duration::from_secs(3_600), stream.read_to_end(&mut response)).await;
    let waited = Instant::now() - started;
    tokio::time::resume();
    assert!(response.is_empty(), "{}", String::from_utf8_lossy(&response));
    assert!((115..600).contains(&waited.as_secs()), "{waited:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn enforces_per_client_connection_limit() {
    let (cluster, address) = start_listening("limits { http_max_conns_per_client = 1 }").await;
    let request = format!("GET /v1/status/leader HTTP/1.1\r\n{CLOSE_HEADERS}");
    let mut first = TcpStream::connect(address).await.unwrap();
    first.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    first.read_exact(&mut [0; 12]).await.unwrap();
    // The connection limit is shared by all HTTP listeners.
    for address in [address, serve(&cluster).await] {
        let mut second = TcpStream::connect(address).await.unwrap();
        let rejected = send_and_read_to_end(&mut second, b"").await;
        assert!(rejected.starts_with("HTTP/1.1 429 Too Many Requests\r\n"), "{rejected}");
        let (head, body) = rejected.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}", body.len())), "{rejected}");
    }
    assert!(send_and_read_to_end(&mut first, request.as_bytes()).await.contains("HTTP/1.1 200"));
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_ends_blocking_queries_and_idle_connections() {
    let (cluster, address) = start_listening("").await;
    let index = cluster.get("/v1/kv/a").await.index();
    let mut idle = TcpStream::connect(address).await.unwrap();
    idle.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    idle.read_exact(&mut [0; 12]).await.unwrap();
    let blocked = format!("/v1/kv/a?index={index}&wait=9m");
    let stopped = timeout(WAIT_TIMEOUT, async {
        tokio::join!(cluster.get(&blocked), cluster.agent.shutdown())
    });
    let (response, ()) = stopped.await.expect("the agent stops");
    assert_eq!(response.status_and_body(), (503, "the agent is shutting down"));
    send_and_read_to_end(&mut idle, b"").await;
    assert!(TcpStream::connect(address).await.is_err(), "the listener is closed");
}
