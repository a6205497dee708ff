//! Tests that readers share cached results, but never see one that is older than an acknowledged
//! write.

use std::sync::Arc;

use model::{Caller, NodeService, Scope, catalog::Registration};
use product_tests::poll::WAIT_TIMEOUT;
use server::{ReadOptions, Server};
use state::{Command, ServiceQuery};
use tokio::task::JoinSet;

use crate::peering::{external_node, start};

fn query() -> ServiceQuery {
    ServiceQuery {
        scope: Scope::default(),
        namespace: "default".into(),
        name: "web".into(),
        connect: false,
        tags: Vec::new(),
    }
}

async fn register(server: &Server, id: &str, port: u16) {
    let registration = Registration {
        scope: Scope::default(),
        node: external_node(server),
        skip_node_update: false,
        service: Some(NodeService { port, ..NodeService::new(id.into(), "web".into()) }),
        checks: Vec::new(),
    };
    server.cluster().command(&Caller::Server, Command::Register(registration)).await.unwrap();
}

fn ports(rows: &[model::CheckServiceNode]) -> Vec<u16> {
    rows.iter().map(|row| row.service.port).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_read_includes_acknowledged_write() {
    let agent = start("dc1").await;
    let server = agent.server().unwrap();
    // A concurrent reader keeps the cache populated with a result that could go stale.
    let reader = {
        let (server, request) = (server.clone(), query());
        tokio::spawn(async move {
            loop {
                server.cached_result(&request).unwrap();
                tokio::task::yield_now().await;
            }
        })
    };
    for port in 1..300 {
        register(server, "web-1", port).await;
        assert_eq!(ports(server.cached_result(&query()).unwrap().value()), [port]);
        let stale = server.cluster().query_stale(&Caller::ANONYMOUS, &query()).unwrap();
        assert_eq!(ports(&stale), [port]);
    }
    reader.abort();
    agent.shutdown().await;
}

/// Each new instance adds rows that the previous result did not watch. A result computed
/// concurrently with such a write must still notice later changes to those rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_result_is_not_cached_with_stale_dependencies() {
    let agent = start("dc1").await;
    let server = agent.server().unwrap();
    // The background reader runs while this `Arc` is alive, so it also stops if the test panics.
    let running = Arc::new(());
    let reader = {
        let (server, running) = (server.clone(), Arc::downgrade(&running));
        tokio::task::spawn_blocking(move || {
            while running.strong_count() > 0 {
                server.cached_result(&query()).unwrap();
            }
        })
    };
    let mut missed = Vec::new();
    for number in 0..100 {
        let id = format!("web-{number:03}");
        // The first write makes the background reader recompute its result, so that the following
        // writes can race with that computation.
        for (id, port) in [("web-000", number), (&*id, 1), (&*id, 2)] {
            register(server, id, port).await;
        }
        if ports(server.cached_result(&query()).unwrap().value()).last() != Some(&2) {
            missed.push(id);
        }
    }
    drop(running);
    reader.await.unwrap();
    assert_eq!(missed, [] as [String; 0]);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn result_is_computed_and_encoded_once_per_query() {
    let agent = start("dc1").await;
    let server = agent.server().unwrap();
    register(server, "web-1", 1).await;
    let (first, second) =
        (server.cached_result(&query()).unwrap(), server.cached_result(&query()).unwrap());
    assert!(Arc::ptr_eq(&first, &second));
    let mut encodings = 0;
    for shared in [&first, &second, &first] {
        let bytes = shared.encoded("ports", |response| {
            encodings += 1;
            Ok::<_, ()>(format!("{:?}", ports(response)).into_bytes())
        });
        assert_eq!(bytes.unwrap(), "[1]");
    }
    assert_eq!(encodings, 1);
    let other = first.encoded("none", |_| Ok::<_, ()>(Vec::new()));
    assert!(other.unwrap().is_empty(), "each encoding is cached separately");

    let index = first.index();
    drop((first, second));
    let watched = server.watched_keys();
    let mut readers = JoinSet::new();
    for _ in 0..200 {
        let (server, request) = (server.clone(), query());
        let options =
            ReadOptions { min_index: index, wait: WAIT_TIMEOUT, ..ReadOptions::default() };
        readers.spawn(async move {
            server.cluster().query(&Caller::Server, &request, options).await.unwrap()
        });
    }
    for _ in 0..1_000 {
        // Let most of the readers start waiting.
        tokio::task::yield_now().await;
    }
    assert!(server.watched_keys() <= watched, "readers of one query share one registration");
    register(server, "web-2", 2).await;
    let mut responses = Vec::new();
    while let Some(read) = readers.join_next().await {
        responses.push(read.unwrap().result);
    }
    assert!(responses.iter().all(|shared| ports(shared.value()) == [1, 2]));
    assert!(responses.windows(2).all(|pair| Arc::ptr_eq(&pair[0], &pair[1])));
    agent.shutdown().await;
}
