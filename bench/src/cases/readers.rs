//! 2,000 blocking queries watch a service with 20 instances. After one more is registered, all must
//! return 21 rows at a higher index.

use std::time::Instant;

use serde_json::Value;
use tokio::task::JoinSet;

use super::health::{INSTANCES, SERVICE};
use super::{Numbers, each, milliseconds};
use crate::bed::{Bed, Maker};
use crate::catalog::{expect_rows, instance, register};
use crate::limit;
use crate::load::{Connection, request};
use crate::server::Server;

/// Number of blocking queries. A smoke test uses [`FEW`].
const READERS: usize = 2_000;
const FEW: usize = 50;

/// Index and body of a response.
type Seen = (Option<u64>, Vec<u8>);

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let count = if bed.is_short() { FEW } else { READERS };
    let server = bed.start(maker).await?;
    let (question, index, change) = prepare(&server).await?;
    server.rest().await?;
    let empty = server.megabytes()?;
    let mut readers = JoinSet::new();
    for _ in 0..count {
        let mut connection = Connection::open(server.ports.http).await?;
        connection.send(&question).await?;
        readers.spawn(wait(connection));
    }
    tokio::task::yield_now().await;
    server.rest().await?;
    if let Some(ended) = readers.try_join_next() {
        let why = ended.map_err(|e| e.to_string())?.err();
        return Err(
            server.with_log(&format!("a blocking query returned before any change ({why:?})"))
        );
    }
    let blocked = server.megabytes()?;
    let (before, start) = (server.cpu()?, Instant::now());
    let mut writer = Connection::open(server.ports.http).await?;
    writer.ask(&change).await?.succeeded()?;
    let mut answers: Vec<Seen> = Vec::with_capacity(count);
    while let Some(ended) = readers.join_next().await {
        answers.push(ended.map_err(|e| format!("a reader ended early: {e}"))??);
    }
    let took = start.elapsed();
    let used = server.cpu()?.saturating_sub(before);
    if !server.is_limit() {
        check(&answers, index)?;
    }
    Ok(vec![
        ("last_wake", milliseconds(took)),
        ("memory", (blocked - empty) * 1e3 / count as f64),
        ("cpu", each(used, count as u64)),
    ])
}

/// Returns the blocking request, the index it blocks on and the request that wakes it.
async fn prepare(server: &Server) -> Result<(Vec<u8>, u64, Vec<u8>), String> {
    if server.is_limit() {
        return Ok((limit::waiting(limit::HEALTH_BYTES, 0), 0, limit::waking()));
    }
    register(server, SERVICE, INSTANCES).await?;
    let path = format!("/v1/health/service/{SERVICE}?passing");
    let answer = server.ask("GET", &path, "").await?;
    expect_rows(&path, &answer.json, INSTANCES)?;
    let question = request("GET", &format!("{path}&index={}&wait=2m", answer.index), "");
    let change = request("PUT", "/v1/catalog/register", &instance(SERVICE, INSTANCES, "none"));
    Ok((question, answer.index, change))
}

async fn wait(mut connection: Connection) -> Result<Seen, String> {
    let reply = connection.receive().await?;
    reply.succeeded()?;
    Ok((reply.index, reply.body.to_vec()))
}

/// Parses the first response and checks that the others have the same index and length.
fn check(answers: &[Seen], index: u64) -> Result<(), String> {
    let (first_index, first) = answers.first().ok_or("no blocking query returned")?;
    let json: Value = serde_json::from_slice(first).map_err(|e| e.to_string())?;
    expect_rows("the blocking query's response", &json, INSTANCES + 1)?;
    if first_index.is_none_or(|first| first <= index) {
        return Err(format!("a query blocking on index {index} returned index {first_index:?}"));
    }
    match answers.iter().find(|(index, body)| (index, body.len()) != (first_index, first.len())) {
        Some((index, body)) => Err(format!("a reader got {} bytes at {index:?}", body.len())),
        None => Ok(()),
    }
}
