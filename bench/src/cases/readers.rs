//! 2,000 blocking queries watch a service with 20 instances. After one more is registered, all must
//! return 21 rows at a higher index.

use std::time::Instant;

use serde_json::Value;
use tokio::task::JoinSet;

use super::health::{INSTANCES, SERVICE};
use super::{Measurements, cpu_per_response, milliseconds};
use crate::catalog::{expect_rows, instance, register};
use crate::harness::{Harness, Target};
use crate::limit;
use crate::load::{Connection, request};
use crate::server::Server;

/// Number of blocking queries. A smoke test uses [`SMOKE_TEST_READERS`].
const READERS: usize = 2_000;
const SMOKE_TEST_READERS: usize = 50;

/// Index and body of a response.
type IndexedBody = (Option<u64>, Vec<u8>);

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let count = if harness.is_smoke_test() { SMOKE_TEST_READERS } else { READERS };
    let server = harness.start(target).await?;
    let (query, index, change) = prepare(&server).await?;
    server.wait_until_idle().await?;
    let empty = server.resident_mb()?;
    let mut readers = JoinSet::new();
    for _ in 0..count {
        let mut connection = Connection::open(server.ports.http).await?;
        connection.send(&query).await?;
        readers.spawn(wait(connection));
    }
    tokio::task::yield_now().await;
    server.wait_until_idle().await?;
    if let Some(finished) = readers.try_join_next() {
        let error = finished.map_err(|e| e.to_string())?.err();
        return Err(
            server.with_log(&format!("a blocking query returned before any change ({error:?})"))
        );
    }
    let blocked = server.resident_mb()?;
    let (before, start) = (server.cpu()?, Instant::now());
    let mut writer = Connection::open(server.ports.http).await?;
    writer.exchange_with_timeout(&change).await?.succeeded()?;
    let mut responses: Vec<IndexedBody> = Vec::with_capacity(count);
    while let Some(finished) = readers.join_next().await {
        responses.push(finished.map_err(|e| format!("a reader task failed: {e}"))??);
    }
    let elapsed = start.elapsed();
    let used = server.cpu()?.saturating_sub(before);
    if !server.is_limit() {
        check(&responses, index)?;
    }
    Ok(vec![
        ("last_wake", milliseconds(elapsed)),
        ("memory", (blocked - empty) * 1e3 / count as f64),
        ("cpu", cpu_per_response(used, count as u64)),
    ])
}

/// Returns the blocking request, the index it blocks on and the request that wakes it.
async fn prepare(server: &Server) -> Result<(Vec<u8>, u64, Vec<u8>), String> {
    if server.is_limit() {
        return Ok((limit::blocking_request(limit::HEALTH_BYTES, 0), 0, limit::wake_request()));
    }
    register(server, SERVICE, INSTANCES).await?;
    let path = format!("/v1/health/service/{SERVICE}?passing");
    let response = server.request_json("GET", &path, "").await?;
    expect_rows(&path, &response.json, INSTANCES)?;
    let query = request("GET", &format!("{path}&index={}&wait=2m", response.index), "");
    let change = request("PUT", "/v1/catalog/register", &instance(SERVICE, INSTANCES, "none"));
    Ok((query, response.index, change))
}

async fn wait(mut connection: Connection) -> Result<IndexedBody, String> {
    let reply = connection.receive().await?;
    reply.succeeded()?;
    Ok((reply.index, reply.body.to_vec()))
}

/// Parses the first response and checks that the others have the same index and length.
fn check(responses: &[IndexedBody], index: u64) -> Result<(), String> {
    let (first_index, first) = responses.first().ok_or("no blocking query returned")?;
    let json: Value = serde_json::from_slice(first).map_err(|e| e.to_string())?;
    expect_rows("the blocking query's response", &json, INSTANCES + 1)?;
    if first_index.is_none_or(|first| first <= index) {
        return Err(format!("a query blocking on index {index} returned index {first_index:?}"));
    }
    match responses.iter().find(|(index, body)| (index, body.len()) != (first_index, first.len())) {
        Some((index, body)) => Err(format!("responses differ: one reader received {} bytes at index {index:?}", body.len())),
        None => Ok(()),
    }
}
