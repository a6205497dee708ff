//! Tests of the limit on a connection's blocking queries, and of their size.

use std::sync::Arc;

use bytes::Bytes;
use consul_format::{GoValue, Value};
use rpc::budget::Budget;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio_util::compat::TokioAsyncReadCompatExt;
use tonic::Status;

use super::{
    calls,
    client::{Client, MAX_BLOCKED},
    grpc,
};
use crate::{
    discovery::test_server::{ROOT, TestServer},
    dispatch::{Dispatcher, Origin, SUBSCRIBE},
};

/// Reads a key, and returns the error text of the response.
async fn read_key(
    dispatcher: &Dispatcher,
    client: &Client,
    min_index: u64,
    wait_ns: u64,
) -> String {
    let (mut near, far) = duplex(4_096);
    let header = json!({"ServiceMethod": "KVS.Get", "Seq": 1});
    let body = json!({
        "Key": "k", "Token": ROOT, "AllowStale": true,
        "MinQueryIndex": min_index, "MaxQueryTime": wait_ns,
    });
    let request = [header, body].map(|it| GoValue::from(it).to_bytes()).concat();
    near.write_all(&request).await.unwrap();
    let mut far = far.compat();
    let mut response: Vec<u8> = Vec::with_capacity(4_096);
    tokio::select! {
        ended = calls::serve(dispatcher, client, &mut far, false) => panic!("{ended:?}"),
        count = near.read_buf(&mut response) => assert!(count.unwrap() > 0),
    }
    Value::read(&mut &response[..]).unwrap().text("Error").to_owned()
}

/// Sends a subscription without a subject, and returns the error text of its trailers.
async fn subscribe(dispatcher: &Dispatcher, client: &Client) -> String {
    let (near, far) = duplex(4_096);
    let (mut sender, connection) = h2::client::handshake(near).await.unwrap();
    let request = http::Request::post(format!("http://server{SUBSCRIBE}")).body(()).unwrap();
    let (response, mut body) = sender.send_request(request, false).unwrap();
    body.send_data(Bytes::from_static(&[0; 5]), true).unwrap();
    let trailers = async { response.await.unwrap().into_body().trailers().await.unwrap().unwrap() };
    tokio::select! {
        ended = grpc::serve(dispatcher, client, Box::new(far)) => panic!("{ended:?}"),
        ended = connection => panic!("{ended:?}"),
        trailers = trailers => Status::from_header_map(&trailers).unwrap().message().to_owned(),
    }
}

#[tokio::test]
async fn only_blocking_queries_are_rejected_at_their_limit() {
    let server = TestServer::start().await;
    let standby = server.0.server().unwrap().standby().clone();
    let relay = Arc::clone(server.0.coordinator().unwrap().relay());
    let dispatcher = Dispatcher::new(server.0.clone(), standby, relay);
    let remote = ([127, 0, 0, 1], 1).into();
    let origin = Origin { remote, is_enrolling: false, is_trusted: true.into() };
    let client = Client::new(origin, Budget::default());
    let mut held: Vec<_> =
        (0..MAX_BLOCKED).map(|_| client.admit_blocking(&dispatcher).unwrap()).collect();
    let limit = "the limit of 65536 blocking queries";
    let index = server.0.server().unwrap().store().index();
    assert!(read_key(&dispatcher, &client, index, 60_000_000_000).await.contains(limit));
    assert_eq!(read_key(&dispatcher, &client, 1, 1).await, "", "a ready result is still sent");
    assert!(Box::pin(subscribe(&dispatcher, &client)).await.contains(limit));
    assert_eq!(read_key(&dispatcher, &client, 0, 1).await, "");

    // One free permit serves any number of queries in turn.
    drop(held.pop());
    for _ in 0..2 {
        assert_eq!(read_key(&dispatcher, &client, 1, 1).await, "");
        assert!(Box::pin(subscribe(&dispatcher, &client)).await.contains("a named service"));
    }
    server.0.shutdown().await;
}

#[tokio::test]
async fn a_timeout_stores_its_future_once() {
    let future = raft::rt::timeout_at(raft::rt::now(), std::future::ready([0_u8; 1_000]));
    assert!(size_of_val(&future) < 2_000);
}
