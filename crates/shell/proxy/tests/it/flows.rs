//! The calls that the proxy reports, where they depend on the order of events on a connection.

use std::time::Duration;

use mesh::{
    plan::{Forwarding, Plan},
    traffic::Batch,
};
use model::mesh::traffic::Reason;
use tokio::time::timeout;

use crate::{
    http_fixture::{HttpProxy, chain, deny_admin, require_intention, route},
    wait::poll_until,
};

async fn next_batch(proxy: &HttpProxy) -> Batch {
    poll_until("a call", || async { proxy.counters.take_calls()?.batches.pop() }).await
}

/// Waits for exactly one call, and returns the reason that it failed.
async fn next_call(proxy: &HttpProxy) -> Option<Reason> {
    let batch = next_batch(proxy).await;
    assert_eq!(batch.counts.calls, 1, "{batch:?}");
    batch.counts.main_reason()
}

fn use_tcp(plan: &mut Plan) {
    chain(plan).forwarding = Forwarding::Tcp { cluster: "app".into(), idle_timeout: None };
}

#[tokio::test]
async fn open_connection_counts_once_at_its_first_response() {
    let proxy = HttpProxy::start(use_tcp).await;
    let mut client = proxy.client().await;
    let mut server = proxy.server().await;
    server.send("hello\n").await;
    assert_eq!(next_call(&proxy).await, None);
    drop(server);
    client.rest().await;
    assert_eq!(proxy.counters.take_calls().unwrap().batches, []);

    // The flow is now known to have a greeting, so its absence is a failure.
    let mut client = proxy.client().await;
    let _hung = proxy.server().await;
    timeout(Duration::from_millis(300), client.has_data()).await.unwrap_err();
    drop(client);
    assert_eq!(next_call(&proxy).await, Some(Reason::Canceled));

    let mut client = proxy.client().await;
    client.send("query\n").await;
    client.half_close().await;
    proxy.server().await.rest().await;
    assert!(next_call(&proxy).await.is_some());
}

#[tokio::test]
async fn connection_without_response_is_classified_by_the_order_of_closing() {
    let proxy = HttpProxy::start(use_tcp).await;
    // Neither a health check nor a message that may need no response is counted.
    for message in ["", "event\n"] {
        let mut client = proxy.client().await;
        client.send(message).await;
        client.half_close().await;
        proxy.server().await.rest().await;
        client.rest().await;
    }
    assert_eq!(proxy.counters.take_calls().unwrap().batches, []);

    let mut client = proxy.client().await;
    client.send("query\n").await;
    proxy.server().await.read_until("\n").await;
    assert_eq!(next_call(&proxy).await, Some(Reason::Reset));

    let mut client = proxy.client().await;
    client.send("query\n").await;
    let _hung = proxy.server().await;
    timeout(Duration::from_millis(300), client.has_data()).await.unwrap_err();
    drop(client);
    assert_eq!(next_call(&proxy).await, Some(Reason::Canceled));
}

#[tokio::test]
async fn report_names_the_caller_and_omits_probes_and_the_request() {
    let proxy = HttpProxy::start(|plan| {
        require_intention(plan, true);
        deny_admin(plan, "web");
    })
    .await;
    let mut web = proxy.web().await;
    for agent in ["consul-troubleshoot", "secret"] {
        web.get("/admin/secret", &format!("user-agent: {agent}\n")).await;
        web.response().await;
    }
    web.get("/secret", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    server.respond(404, "secret").await;
    web.response().await;
    let batch = next_batch(&proxy).await;
    assert!(!format!("{batch:?}").contains("secret"));
    let Batch { key, counts, .. } = batch;
    assert_eq!((counts.calls, counts.failed_for(Reason::Denied), counts.client_errors), (2, 1, 1));
    assert_eq!(key.source.unwrap().to_string(), "web");

    let mut plain = proxy.client().await;
    plain.get("/", "").await;
    assert_eq!(next_call(&proxy).await, Some(Reason::CallerTls));
}

#[tokio::test]
async fn failure_after_the_head_of_the_response_replaces_the_success() {
    let mut proxy = HttpProxy::start(|_| {}).await;
    for (rest, expected) in [
        ("0\ngrpc-status: 0\n\n", None),
        ("0\ngrpc-status: 13\n\n", Some(Reason::Application)),
        ("no chunk\n", Some(Reason::Reset)),
        ("", Some(Reason::IdleTimeout)),
    ] {
        let limit = rest.is_empty().then_some(Duration::from_millis(300));
        proxy.update(|plan| route(plan).idle_timeout = limit).await;
        let mut client = proxy.client().await;
        client.get("/", "connection: close\n").await;
        let mut server = proxy.server().await;
        server.head().await;
        let head = "HTTP/1.1 200 OK\nconnection: close\ntransfer-encoding: chunked";
        server.send(&format!("{head}\n\n{rest}")).await;
        client.rest().await;
        assert_eq!(next_call(&proxy).await, expected, "{rest}");
    }
}

#[tokio::test]
async fn requests_that_pile_up_fail_but_one_long_request_does_not() {
    let proxy = HttpProxy::start(|_| {}).await;
    let mut waiting = Vec::new();
    for _ in 0..5 {
        assert!((0..10).all(|_| proxy.counters.take_calls().unwrap().batches.is_empty()));
        let mut client = proxy.client().await;
        client.get("/", "").await;
        waiting.push((client, proxy.server().await));
    }
    assert_eq!(next_call(&proxy).await, Some(Reason::Other));
    let (client, _server) = waiting.remove(0);
    drop(client);
    assert_eq!(next_call(&proxy).await, Some(Reason::Canceled));

    // A new request is counted on arrival with that reason, and not again when it ends.
    let mut client = proxy.client().await;
    client.get("/", "").await;
    let mut server = proxy.server().await;
    server.head().await;
    assert_eq!(next_call(&proxy).await, Some(Reason::Canceled));
    server.respond(200, "late").await;
    client.response().await;
    assert_eq!(proxy.counters.take_calls().unwrap().batches, []);

    let (mut client, mut server) = waiting.remove(0);
    server.head().await;
    server.respond(200, "late").await;
    client.response().await;
    assert_eq!(next_call(&proxy).await, None);
}
