//! Lock handover between two sessions: the time from one's release to the waiting session's
//! acquisition.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{Numbers, median};
use crate::bed::{Bed, Maker};
use crate::limit;
use crate::load::{Connection, request};

/// Number of handovers. The median is reported.
const TURNS: usize = 21;
/// Delay that lets the next holder's query block.
const BLOCKED: Duration = Duration::from_millis(20);
const KEY: &str = "/v1/kv/bench/lock";

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return limit(bed, maker).await;
    }
    let server = bed.start(maker).await?;
    let mut ids = Vec::new();
    for _ in 0..2 {
        let answer = server.ask_until_done("PUT", "/v1/session/create", "").await?;
        ids.push(answer.json["ID"].as_str().ok_or("a session without an ID")?.to_owned());
    }
    let port = server.ports.http;
    let (mut holder, mut next) = (Connection::open(port).await?, Connection::open(port).await?);
    put(&mut holder, "acquire", &ids[0]).await?;
    let mut spans = Vec::new();
    for _ in 0..TURNS {
        let index = holder.ask(&request("GET", KEY, "")).await?.index.unwrap_or_default();
        next.send(&request("GET", &format!("{KEY}?index={index}&wait=60s"), "")).await?;
        sleep(BLOCKED).await;
        let start = Instant::now();
        put(&mut holder, "release", &ids[0]).await?;
        next.receive().await?.succeeded()?;
        put(&mut next, "acquire", &ids[1]).await?;
        spans.push(start.elapsed());
        ids.swap(0, 1);
        std::mem::swap(&mut holder, &mut next);
    }
    Ok(vec![("hand_over", median(&spans) / 1e3)])
}

/// Baseline: two bare writes, with a reader in between that the first one wakes.
async fn limit(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start(maker).await?;
    let port = server.ports.http;
    let (mut holder, mut next) = (Connection::open(port).await?, Connection::open(port).await?);
    let mut spans = Vec::new();
    for turn in 0..TURNS {
        next.send(&limit::waiting(limit::KEY_BYTES, turn)).await?;
        sleep(BLOCKED).await;
        let start = Instant::now();
        holder.ask(&limit::waking_write("release")).await?.succeeded()?;
        next.receive().await?.succeeded()?;
        next.ask(&request("PUT", KEY, "acquire")).await?.succeeded()?;
        spans.push(start.elapsed());
    }
    Ok(vec![("hand_over", median(&spans) / 1e3)])
}

async fn put(connection: &mut Connection, verb: &str, id: &str) -> Result<(), String> {
    let reply = connection.ask(&request("PUT", &format!("{KEY}?{verb}={id}"), "")).await?;
    reply.succeeded()?;
    match reply.body.starts_with(b"true") {
        true => Ok(()),
        false => Err(format!("lock operation failed: {verb}")),
    }
}
