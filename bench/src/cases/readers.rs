//! Measures the wakeup of 2,000 blocking queries that watch a service with 20 instances. After
//! another instance is registered, every query must return 21 instances at a higher index.

use std::time::Instant;

use serde_json::Value;
use tokio::task::JoinSet;

use super::health::{INSTANCES, SERVICE};
use super::{Measurements, cpu_per_response, to_millis};
use crate::baseline;
use crate::catalog::{expect_rows, register_instances, registration_body};
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::server::Server;

/// Number of blocking queries. A smoke test uses [`SMOKE_TEST_READERS`].
const READERS: usize = 2_000;
const SMOKE_TEST_READERS: usize = 50;

/// Index and body of a response.
type IndexedBody = (Option<u64>, Vec<u8>);

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let count = if harness.is_smoke_test() { SMOKE_TEST_READERS } else { READERS };
    let server = harness.start(target).await?;
    let (query, index, change) = prepare_requests(&server).await?;
    server.wait_until_idle().await?;
    let memory_before = server.resident_mb()?;
    let mut readers = JoinSet::new();
    for _ in 0..count {
        let mut connection = Connection::open(server.ports.http).await?;
        connection.send(&query).await?;
        readers.spawn(receive_response(connection));
    }
    tokio::task::yield_now().await;
    server.wait_until_idle().await?;
    if let Some(finished) = readers.try_join_next() {
        let error = finished.map_err(|e| e.to_string())?.err();
        return Err(server
            .error_with_log(&format!("a blocking query returned before any change ({error:?})")));
    }
    let memory_while_blocked = server.resident_mb()?;
    let (before, start) = (server.cpu_time()?, Instant::now());
    let mut writer = Connection::open(server.ports.http).await?;
    writer.exchange_with_timeout(&change).await?.ensure_success()?;
    let mut responses: Vec<IndexedBody> = Vec::with_capacity(count);
    while let Some(finished) = readers.join_next().await {
        responses.push(finished.map_err(|e| format!("a reader task failed: {e}"))??);
    }
    let elapsed = start.elapsed();
    let cpu_used = server.cpu_time()?.saturating_sub(before);
    if !server.is_baseline() {
        verify_responses(&responses, index)?;
    }
    Ok(vec![
        ("last_wake", to_millis(elapsed)),
        ("memory", (memory_while_blocked - memory_before) * 1e3 / count as f64),
        ("cpu", cpu_per_response(cpu_used, count as u64)),
    ])
}

/// Returns the blocking query, the index on which it blocks, and the write request that wakes it.
async fn prepare_requests(server: &Server) -> Result<(Vec<u8>, u64, Vec<u8>), String> {
    if server.is_baseline() {
        return Ok((
            baseline::blocking_request(baseline::HEALTH_RESPONSE_BYTES, 0),
            0,
            baseline::wake_request(),
        ));
    }
    register_instances(server, SERVICE, INSTANCES).await?;
    let path = format!("/v1/health/service/{SERVICE}?passing");
    let response = server.request_json("GET", &path, "").await?;
    expect_rows(&path, &response.json, INSTANCES)?;
    let query = encode_request("GET", &format!("{path}&index={}&wait=2m", response.index), "");
    let change = encode_request(
        "PUT",
        "/v1/catalog/register",
        &registration_body(SERVICE, INSTANCES, "none"),
    );
    Ok((query, response.index, change))
}

async fn receive_response(mut connection: Connection) -> Result<IndexedBody, String> {
    let reply = connection.receive().await?;
    reply.ensure_success()?;
    Ok((reply.index, reply.body.to_vec()))
}

/// Checks that the first response contains the new instance at an index above `index`, and that all
/// other responses have the same index and length.
fn verify_responses(responses: &[IndexedBody], index: u64) -> Result<(), String> {
    let (first_index, first) = responses.first().ok_or("no blocking query returned")?;
    let json: Value = serde_json::from_slice(first).map_err(|e| e.to_string())?;
    expect_rows("the blocking query's response", &json, INSTANCES + 1)?;
    if first_index.is_none_or(|first| first <= index) {
        return Err(format!("a query blocking on index {index} returned index {first_index:?}"));
    }
    match responses.iter().find(|(index, body)| (index, body.len()) != (first_index, first.len())) {
        Some((index, body)) => Err(format!(
            "responses differ: one reader received {} bytes at index {index:?}",
            body.len()
        )),
        None => Ok(()),
    }
}
