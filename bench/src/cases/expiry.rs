//! Measures the maximum write latency of eight clients while 10,000 sessions expire. Each session
//! holds a lock.

use futures_util::future::join_all;

use super::kv::{KvWriter, VALUE_BYTES};
use super::{Measurements, measure_load};
use crate::catalog::{CONCURRENCY, row_count};
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::server::Server;

const CLIENTS: u64 = 8;
const SESSIONS: usize = 10_000;
const SMOKE_TEST_SESSIONS: usize = 100;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let server = harness.start_empty(target, "session_ttl_min = \"1s\"").await?;
    // Choose a TTL long enough to create all sessions before the first one expires. A session
    // expires after twice its TTL.
    let (sessions, ttl) =
        if harness.is_smoke_test() { (SMOKE_TEST_SESSIONS, "1s") } else { (SESSIONS, "10s") };
    server
        .request_with_retry("PUT", "/v1/session/create", r#"{"Name":"first","TTL":"1s"}"#)
        .await?;
    let creators =
        (0..CONCURRENCY).map(|client| create_locked_sessions(&server, client, sessions, ttl));
    join_all(creators).await.into_iter().collect::<Result<(), String>>()?;
    let mut remaining = count_sessions(&server).await?;
    if remaining < sessions {
        return Err(format!("{} of {sessions} sessions expired too early", sessions - remaining));
    }
    let mut writers: Vec<KvWriter> =
        (0..CLIENTS).map(|client| KvWriter::new(client, VALUE_BYTES)).collect();
    let mut max_latency: f64 = 0.0;
    while remaining > 0 {
        let (mut load, finished_writers, _) =
            measure_load(&server, writers, harness.window).await?;
        writers = finished_writers;
        max_latency = max_latency.max(load.latency_percentile(100));
        remaining = count_sessions(&server).await?;
    }
    Ok(vec![("longest", max_latency)])
}

/// Creates this client's share of the sessions. Each session locks a key that is deleted when the
/// session expires.
async fn create_locked_sessions(
    server: &Server,
    client: usize,
    sessions: usize,
    ttl: &str,
) -> Result<(), String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let body = format!(r#"{{"Name":"bench","TTL":"{ttl}","Behavior":"delete"}}"#);
    for number in (client..sessions).step_by(CONCURRENCY) {
        let reply = connection
            .exchange_with_timeout(&encode_request("PUT", "/v1/session/create", &body))
            .await?;
        reply.ensure_success()?;
        let text = String::from_utf8_lossy(reply.body);
        let id = text.split('"').nth(3).ok_or("the response contains no session ID")?;
        let path = format!("/v1/kv/held/{number}?acquire={id}");
        connection
            .exchange_with_timeout(&encode_request("PUT", &path, "x"))
            .await?
            .ensure_success()?;
    }
    Ok(())
}

async fn count_sessions(server: &Server) -> Result<usize, String> {
    Ok(row_count(&server.request_json("GET", "/v1/session/list", "").await?.json))
}
