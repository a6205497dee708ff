//! Tests of gRPC clients that connect but never complete the HTTP/2 preface.

use product_tests::poll::WAIT_TIMEOUT;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::peering::{free_port, start_with_grpc};

/// Maximum number of connections without an HTTP/2 preface per address.
const MAX_SILENT_CONNECTIONS: usize = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_silent_connections_per_address() {
    let port = free_port();
    let agent = start_with_grpc("dc1", &port).await;
    let connect = || async { TcpStream::connect(format!("127.0.0.1:{port}")).await.unwrap() };
    let mut silent = Vec::new();
    for _ in 0..MAX_SILENT_CONNECTIONS {
        silent.push(connect().await);
    }
    // A partial preface still counts against the limit.
    silent[0].write_all(b"PRI").await.unwrap();
    let mut one_more = connect().await;
    let closed = timeout(WAIT_TIMEOUT, one_more.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "a connection over the limit was accepted");
    let (first, last) = (0, MAX_SILENT_CONNECTIONS - 1);
    // An accepted connection would be closed only by its timeout, after the earlier connections.
    // The earlier connections are still open, so the extra connection was rejected immediately.
    assert!(silent[last].try_read(&mut [0; 16]).is_err(), "an earlier connection was closed");

    for number in [first, last] {
        let mut received = Vec::new();
        let ended = silent[number].read_to_end(&mut received);
        assert!(timeout(WAIT_TIMEOUT, ended).await.is_ok(), "connection {number} did not time out");
    }
    drop(silent);
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}"));
    endpoint.unwrap().connect().await.unwrap();
    agent.shutdown().await;
}
