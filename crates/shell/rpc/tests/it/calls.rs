//! Calls, streams, cancellation and keep-alive.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use rpc::{Body, BodyError, CallError, Lane, Rejection, SILENCE_TIMEOUT};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::fixture::{ADDRESS, Server, assert_not_sent, call};

#[tokio::test(start_paused = true)]
async fn calls_of_a_lane_share_one_connection() {
    let (server, client) = Server::plaintext();
    for size in [0, 1, 70_000, 3 << 20] {
        let request: Bytes = (0..=250).cycle().take(size).collect();
        assert!(call(&client, "echo", request.clone()).await.unwrap() == request, "{size}");
    }
    assert_eq!(call(&client, "other", "").await, Err(Rejection::unknown_method("other").into()));
    assert!(matches!(call(&client, "panic", "").await, Err(CallError::Lost(_))));
    assert_eq!(call(&client, "role", "").await.unwrap(), "false false");
    assert_eq!(server.dials.load(SeqCst), 1);
    assert!(!client.is_connected(ADDRESS, Lane::Bulk));
    client.warm(ADDRESS, Lane::Bulk);
    sleep(Duration::from_secs(100)).await;
    assert!(client.is_connected(ADDRESS, Lane::Bulk));
    assert_eq!(server.dials.load(SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn thousands_of_blocked_calls_are_cancelled_by_dropping_them() {
    let (server, client) = Server::plaintext();
    let mut calls: JoinSet<_> = (0..10_000).map(|_| call(&client, "block", "x")).collect();
    server.wait_for_running(10_000).await;
    sleep(Duration::from_secs(60)).await;
    assert!(calls.try_join_next().is_none());
    calls.shutdown().await;
    server.wait_for_running(0).await;
    // These calls are cancelled before the server has seen them, or while it responds.
    for turns in (0..6).cycle().take(3_000) {
        let mut cancelled = call(&client, "echo", "x");
        let _ = futures_util::poll!(&mut cancelled);
        for _ in 0..turns {
            tokio::task::yield_now().await;
        }
    }
    assert_eq!(call(&client, "echo", "x").await.unwrap(), "x");
    assert_eq!(server.dials.load(SeqCst), 1);
}

/// Covers cluster/C-13.
#[tokio::test(start_paused = true)]
async fn silent_server_fails_calls_and_is_forgotten_by_both_ends() {
    let (server, client) = Server::plaintext();
    let blocked = tokio::spawn(call(&client, "block", ""));
    server.wait_for_running(1).await;
    server.silence.cancel();
    let result = timeout(SILENCE_TIMEOUT + Duration::from_millis(10), blocked).await;
    let expected = "lost the RPC connection with 127.0.0.1:8300: no response for 3s";
    assert_eq!(result.unwrap().unwrap(), Err(CallError::Lost(expected.to_owned())));
    assert_not_sent(call(&client, "echo", "").await, "no response for 3s");
    server.wait_for_running(0).await;
}

#[tokio::test(start_paused = true)]
async fn stopping_either_end_ends_calls() {
    for stops_server in [true, false] {
        let (server, client) = Server::plaintext();
        let blocked = tokio::spawn(call(&client, "block", ""));
        server.wait_for_running(1).await;
        if stops_server {
            server.stop.cancel()
        } else {
            client.shutdown().await
        }
        assert!(matches!(blocked.await.unwrap(), Err(CallError::Lost(_))));
        server.wait_for_running(0).await;
        assert_not_sent(call(&client, "echo", "").await, "failed to connect");
    }
}

#[tokio::test(start_paused = true)]
async fn disconnect_lets_calls_finish() {
    let (server, client) = Server::plaintext();
    let blocked = tokio::spawn(call(&client, "block", ""));
    server.wait_for_running(1).await;
    client.disconnect(ADDRESS);
    assert_eq!(call(&client, "echo", "x").await.unwrap(), "x");
    sleep(Duration::from_secs(10)).await;
    assert!(!blocked.is_finished() && server.dials.load(SeqCst) == 2);
}

#[tokio::test(start_paused = true)]
async fn unread_stream_is_bounded_and_does_not_stall_other_calls() {
    let (server, client) = Server::plaintext();
    let body = client.stream(ADDRESS, Lane::Request, "endless", Body::empty()).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!(server.methods.produced_bytes.load(SeqCst) < 2 << 20);
    assert_eq!(call(&client, "echo", "x").await.unwrap(), "x");
    assert_eq!(body.bytes_up_to(5 << 20).await, Err(BodyError::TooLarge { limit: 5 << 20 }));
    server.wait_for_running(0).await;
}

#[tokio::test(start_paused = true)]
async fn streams_flow_both_ways_and_carry_their_failure() {
    let (_, client) = Server::plaintext();
    let (sender, mut receiver) = tokio::sync::mpsc::channel::<Result<Bytes, &str>>(1);
    let request = Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context)));
    let mut response = client.stream(ADDRESS, Lane::Bulk, "relay", request).await.unwrap();
    for text in ["one", "two"] {
        sender.send(Ok(text.into())).await.unwrap();
        assert_eq!(response.chunk().await, Ok(Some(text.into())));
    }
    sender.send(Err("disk\nfull")).await.unwrap();
    assert_eq!(response.chunk().await, Err(BodyError::Aborted("disk full".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn interrupted_stream_does_not_look_complete() {
    let (server, client) = Server::plaintext();
    let request = stream::iter([Ok::<_, String>("part".into())]).chain(stream::pending());
    let call = client.stream(ADDRESS, Lane::Bulk, "relay", Body::from_stream(request));
    let mut response = call.await.unwrap();
    assert_eq!(response.chunk().await, Ok(Some("part".into())));
    server.stop.cancel();
    assert!(matches!(response.chunk().await, Err(BodyError::Lost(_))));
}
