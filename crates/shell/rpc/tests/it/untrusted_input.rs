//! Malformed, oversized and slow input, and connection limits.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use proptest::prelude::*;
use rpc::{Body, CallError, Client, Hello, Lane, Limits, RejectionKind, Tls};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::fixture::{ADDRESS, Server, assert_not_sent, call, hello};

/// Sends `input`, and returns everything that the server sends until it closes the connection.
async fn exchange(server: &Server, input: &[u8], limit: Duration) -> Vec<u8> {
    let (mut io, mut output) = (server.open(), Vec::new());
    io.write_all(input).await.unwrap();
    timeout(limit, io.read_to_end(&mut output)).await.expect("still open").unwrap();
    output
}

fn greeting() -> Vec<u8> {
    #[derive(serde::Serialize)]
    struct Greeting {
        min_version: u16,
        max_version: u16,
        hello: Hello,
        added_later: bool,
    }
    let greeting =
        Greeting { min_version: 1, max_version: 7, hello: hello(false), added_later: true };
    let encoded = rmp_serde::to_vec_named(&greeting).unwrap();
    [&[0x40, 0, u8::try_from(encoded.len()).unwrap()], encoded.as_slice()].concat()
}

#[tokio::test(start_paused = true)]
async fn malformed_handshakes_are_closed_at_once() {
    let (server, client) = Server::plaintext();
    for input in [b"GET / HTTP/1.1\r\n".as_slice(), b"\x40\xff\xff", b"\x40\0\x02\xc1\xc1", b"\x03"]
    {
        assert_eq!(exchange(&server, input, Duration::from_secs(1)).await, b"");
    }
    let not_http2 = [greeting(), vec![b'x'; 100]].concat();
    let output = exchange(&server, &not_http2, Duration::from_secs(1)).await;
    assert!(String::from_utf8_lossy(&output).contains("Accepted"));
    assert_eq!(call(&client, "echo", "x").await.unwrap(), "x");
}

#[tokio::test(start_paused = true)]
async fn slow_handshake_times_out_as_a_whole() {
    let (server, _) = Server::plaintext();
    let limits = Limits { handshake_timeout: Duration::from_secs(2), ..Limits::default() };
    server.acceptor.set_limits(limits);
    for input in [&[], &greeting()[..9], &greeting()[..]] {
        exchange(&server, input, Duration::from_secs(3)).await;
    }
    let mut io = server.open();
    for byte in greeting() {
        let _ = io.write_all(&[byte]).await;
        sleep(Duration::from_secs(1)).await;
    }
    assert!(io.read_u8().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn other_datacenter_is_told_the_reason() {
    let hello = Hello { datacenter: "dc2".into(), ..hello(true) };
    let client = Client::new(hello, Server::new(Tls::disabled()), Tls::disabled());
    assert_not_sent(call(&client, "echo", "").await, r#""dc2" and the server in "dc1""#);
}

#[tokio::test(start_paused = true)]
async fn connection_limit_counts_open_connections() {
    let (server, first) = Server::plaintext();
    server.acceptor.set_limits(Limits { max_connections_per_client: 1, ..Limits::default() });
    let second = Client::new(hello(false), server, Tls::disabled());
    call(&first, "echo", "").await.unwrap();
    assert_not_sent(call(&second, "echo", "").await, "closed the connection");
    drop(first);
    sleep(Duration::from_secs(1)).await;
    call(&second, "echo", "").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn oversized_request_is_rejected() {
    let (_, client) = Server::plaintext();
    for size in [101, 5 << 20] {
        let result = call(&client, "small", vec![0; size]).await;
        let Err(CallError::Rejected(rejection)) = result else { panic!("{size}: {result:?}") };
        assert_eq!(rejection.kind, RejectionKind::TooLarge);
        assert_eq!(rejection.message, "RPC message exceeds the limit of 100 bytes");
    }
    assert_eq!(call(&client, "small", vec![0; 100]).await.unwrap().len(), 100);
}

#[tokio::test(start_paused = true)]
async fn unfinished_request_has_a_deadline_unless_a_server_sends_it() {
    let (server, _) = Server::plaintext();
    for is_server in [false, true] {
        let client = Client::new(hello(is_server), server.clone(), Tls::disabled());
        let body = Body::from_stream(stream::pending::<Result<Bytes, String>>());
        let call = client.stream(ADDRESS, Lane::Request, "echo", body);
        let ended = timeout(Duration::from_secs(60), call).await.ok();
        let error = ended.map(|result| result.unwrap_err().to_string());
        assert_eq!(error, (!is_server).then(|| rpc::BodyError::TimedOut.to_string()));
    }
}

#[tokio::test(start_paused = true)]
async fn unfinished_requests_share_a_memory_limit() {
    let (server, client) = Server::plaintext();
    let (chunk, mut calls) = (Bytes::from(vec![0; 1 << 20]), JoinSet::new());
    for _ in 0..3 {
        let chunks = stream::repeat(Ok::<_, String>(chunk.clone())).take(25);
        let client = Client::new(hello(false), server.clone(), Tls::disabled());
        let body = Body::from_stream(chunks.chain(stream::pending()));
        calls.spawn(async move { client.stream(ADDRESS, Lane::Request, "echo", body).await });
    }
    let result = timeout(Duration::from_secs(10), calls.join_next()).await;
    let Ok(Some(Ok(Err(CallError::Rejected(rejection))))) = result else { panic!("{result:?}") };
    assert_eq!(rejection.kind, RejectionKind::Unavailable);
    assert_eq!(call(&client, "echo", chunk.clone()).await.unwrap().len(), chunk.len());
}

#[tokio::test(start_paused = true)]
async fn consul_raft_connection_is_closed_at_once() {
    let (server, _) = Server::plaintext();
    assert_eq!(exchange(&server, &[0x01], Duration::from_secs(1)).await, b"");
}

proptest! {
    #[test]
    fn arbitrary_input_ends_the_connection_without_a_panic(prefix in 0..4_usize, rest: Vec<u8>) {
        let http2 = [greeting(), b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec()].concat();
        let input = [[vec![], vec![0x04], vec![0x40, 0], http2][prefix].clone(), rest].concat();
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap().block_on(async {
            let (server, (mut near, far)) = (Server::new(Tls::disabled()), tokio::io::duplex(4096));
            near.write_all(&input).await.unwrap();
            let serve = server.acceptor.serve(far, ADDRESS, server.stop.clone());
            timeout(Duration::from_secs(31), serve).await.unwrap();
        });
    }
}
