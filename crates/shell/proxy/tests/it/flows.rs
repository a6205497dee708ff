//! The calls that the proxy reports, where they depend on the order of events on a connection.

use std::time::Duration;

use mesh::{
    plan::{Forwarding, Plan},
    traffic::Batch,
};
use model::mesh::traffic::{Counts, Reason};
use tokio::{net::TcpListener, time::timeout};

use crate::{
    http_fixture::{
        HttpProxy, app_cluster, chain, deny_admin, require_intention, route, static_cluster,
    },
    sidecar::free_port,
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
    assert_eq!(stalls(&proxy), Some((Reason::Unanswered, 5)));
    let (client, _server) = waiting.remove(0);
    drop(client);
    poll_until("the reason of the first failure", || async {
        stalls(&proxy).filter(|found| *found == (Reason::Canceled, 4))
    })
    .await;

    let (mut client, mut server) = waiting.remove(0);
    server.head().await;
    server.respond(200, "late").await;
    client.response().await;
    let Batch { counts, open, .. } = next_batch(&proxy).await;
    assert_eq!((counts.calls, counts.failed(), open), (1, 0, Some(Counts::default())));
}

/// Takes one report, which advances the clock of HTTP calls by a second.
fn stalls(proxy: &HttpProxy) -> Option<(Reason, u64)> {
    let open = proxy.counters.take_calls()?.batches.pop()?.open?;
    Some((open.main_reason()?, open.failed()))
}

#[tokio::test]
async fn single_request_stalls_in_a_flow_that_was_prompt_unless_it_is_open_ended() {
    let proxy = HttpProxy::start(|_| {}).await;
    for (headers, expected) in
        [("", Some((Reason::Unanswered, 1))), ("accept: text/event-stream\n", None)]
    {
        let mut client = proxy.client().await;
        for round in 0..21 {
            client.get("/", headers).await;
            let mut server = proxy.server().await;
            server.head().await;
            if round == 20 {
                let found: Vec<_> = (0..100).map(|_| stalls(&proxy)).collect();
                assert_eq!([found[5], found[12], found[99]], [None, expected, expected]);
            }
            server.send("HTTP/1.1 200 OK\nconnection: close\ncontent-length: 0\n\n").await;
            client.response().await;
        }
        assert_eq!(stalls(&proxy), None);
    }
}

#[tokio::test]
async fn body_succeeds_at_its_end_and_fails_while_it_is_stalled() {
    let proxy = HttpProxy::start(|_| {}).await;
    let begin = async |headers: &str| {
        let mut client = proxy.client().await;
        client.get("/", "").await;
        let mut server = proxy.server().await;
        server.head().await;
        server.send(&format!("HTTP/1.1 200 OK\nconnection: close\n{headers}\n\ndo")).await;
        client.read_until("do").await;
        (client, server)
    };
    let (mut client, mut server) = begin("content-length: 4").await;
    assert_eq!(proxy.counters.take_calls().unwrap().batches, []);
    let found = poll_until("a stall", || async { stalls(&proxy) }).await;
    assert_eq!(found, (Reason::Stalled, 1));
    server.send("ne").await;
    client.read_until("ne").await;
    assert_eq!(next_call(&proxy).await, None);

    for (headers, expected) in
        [("content-length: 4", Some(Reason::Stalled)), ("content-type: text/event-stream", None)]
    {
        let (mut client, mut server) = begin(headers).await;
        timeout(Duration::from_secs(1), client.read_until("ne")).await.unwrap_err();
        drop(client);
        server.rest().await;
        assert_eq!(next_call(&proxy).await, expected, "{headers}");
    }
}

#[tokio::test]
async fn response_to_a_caller_that_has_left_is_a_failure() {
    let proxy = HttpProxy::start(use_tcp).await;
    for (has_left, expected) in [(false, None), (true, Some(Reason::Canceled))] {
        let mut client = proxy.client().await;
        client.send("query\n").await;
        client.half_close().await;
        let mut server = proxy.server().await;
        server.rest().await;
        timeout(Duration::from_millis(300), client.has_data()).await.unwrap_err();
        let _waiting = (!has_left).then_some(client);
        server.send("late\n").await;
        assert_eq!(next_call(&proxy).await, expected);
    }
}

#[tokio::test]
async fn unreachable_endpoint_is_reported_until_it_is_back_although_calls_succeed() {
    let closed = free_port().await;
    let mut proxy = HttpProxy::start(use_tcp).await;
    let ports = [closed, proxy.app.local_addr().unwrap().port()];
    proxy.update(|plan| *app_cluster(plan) = static_cluster(&ports)).await;
    while proxy.counters.read().failed_dials == 0 {
        let mut client = proxy.client().await;
        proxy.server().await.send("hello\n").await;
        assert!(client.has_data().await);
    }
    let address = format!("127.0.0.1:{closed}");
    for count in [1, 0] {
        let Batch { counts, failed_dials, .. } = next_batch(&proxy).await;
        let found: Vec<_> = failed_dials.iter().map(|it| (&*it.endpoint, it.count)).collect();
        assert_eq!((found, counts.failed()), (vec![(&*address, count)], 0));
    }
    let _back = TcpListener::bind(&address).await.unwrap();
    let reached = poll_until("the repair", || async {
        proxy.counters.take_calls()?.batches.pop()?.reached.pop()
    });
    assert_eq!(*reached.await, *address);
    assert_eq!(proxy.counters.take_calls().unwrap().batches, []);
}

#[tokio::test]
async fn response_is_a_failure_if_only_one_end_speaks_tls() {
    let [hello, server_hello, alert] =
        ["\x16\x03\x01\0\x02\x01\n", "\x16\x03\x03\0\x02\x02\n", "\x15\x03\x03\0\x02\x02\n"];
    let proxy = HttpProxy::start(use_tcp).await;
    for (request, response, expected) in [
        (hello, "HTTP/1.1 400 Bad Request\n", Some(Reason::Protocol)),
        ("query\n", alert, Some(Reason::Protocol)),
        (hello, server_hello, None),
        ("query\n", "result\n", None),
    ] {
        let mut client = proxy.client().await;
        client.send(request).await;
        let mut server = proxy.server().await;
        server.read_until("\n").await;
        server.send(response).await;
        assert_eq!(next_call(&proxy).await, expected, "{request:?}, {response:?}");
    }
}
