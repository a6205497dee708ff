//! Measures lock handover between two sessions: the time from the holder's release until the
//! waiting session acquires the lock.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{Measurements, median_micros};
use crate::baseline;
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};

/// Number of lock handovers to measure. The median is reported.
const HANDOVERS: usize = 21;
/// Delay that gives the waiting session's query time to start blocking.
const BLOCK_DELAY: Duration = Duration::from_millis(20);
const LOCK_PATH: &str = "/v1/kv/bench/lock";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return run_baseline(harness, target).await;
    }
    let server = harness.start(target).await?;
    let mut ids = Vec::new();
    for _ in 0..2 {
        let response = server.request_with_retry("PUT", "/v1/session/create", "").await?;
        ids.push(
            response.json["ID"].as_str().ok_or("the response contains no session ID")?.to_owned(),
        );
    }
    let port = server.ports.http;
    let (mut holder, mut waiter) = (Connection::open(port).await?, Connection::open(port).await?);
    send_lock_op(&mut holder, "acquire", &ids[0]).await?;
    let mut durations = Vec::new();
    for _ in 0..HANDOVERS {
        let index = holder
            .exchange_with_timeout(&encode_request("GET", LOCK_PATH, ""))
            .await?
            .index
            .unwrap_or_default();
        waiter
            .send(&encode_request("GET", &format!("{LOCK_PATH}?index={index}&wait=60s"), ""))
            .await?;
        sleep(BLOCK_DELAY).await;
        let start = Instant::now();
        send_lock_op(&mut holder, "release", &ids[0]).await?;
        waiter.receive().await?.ensure_success()?;
        send_lock_op(&mut waiter, "acquire", &ids[1]).await?;
        durations.push(start.elapsed());
        ids.swap(0, 1);
        std::mem::swap(&mut holder, &mut waiter);
    }
    Ok(vec![("hand_over", median_micros(&durations) / 1e3)])
}

/// Simulates a lock handover on the baseline server. One write wakes a blocked reader, and that
/// reader then sends a second write.
async fn run_baseline(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let port = server.ports.http;
    let (mut holder, mut waiter) = (Connection::open(port).await?, Connection::open(port).await?);
    let mut durations = Vec::new();
    for turn in 0..HANDOVERS {
        waiter.send(&baseline::blocking_request(baseline::KV_RESPONSE_BYTES, turn)).await?;
        sleep(BLOCK_DELAY).await;
        let start = Instant::now();
        holder
            .exchange_with_timeout(&baseline::write_and_wake_request("release"))
            .await?
            .ensure_success()?;
        waiter.receive().await?.ensure_success()?;
        waiter
            .exchange_with_timeout(&encode_request("PUT", LOCK_PATH, "acquire"))
            .await?
            .ensure_success()?;
        durations.push(start.elapsed());
    }
    Ok(vec![("hand_over", median_micros(&durations) / 1e3)])
}

async fn send_lock_op(connection: &mut Connection, verb: &str, id: &str) -> Result<(), String> {
    let reply = connection
        .exchange_with_timeout(&encode_request("PUT", &format!("{LOCK_PATH}?{verb}={id}"), ""))
        .await?;
    reply.ensure_success()?;
    if reply.body.starts_with(b"true") {
        Ok(())
    } else {
        Err(format!("lock operation failed: {verb}"))
    }
}
