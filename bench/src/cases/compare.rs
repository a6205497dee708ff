//! Measures the maximum latency of one writer while three servers compare their state, and for as
//! long without a comparison. `--size=100` loads 100,000 instances and 500 MB of KV values.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join;

use super::{Measurements, to_millis};
use crate::catalog::{put_keys, register_all};
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};
use crate::load::encode_request;
use crate::server::Server;

const PATH: &str = "/v1/operator/raft/compare";
/// Numbers of services and keys per unit of `--size`.
const SERVICES: usize = 50;
const KEYS: usize = 500;
const INSTANCES: usize = 20;
const VALUE_BYTES: usize = 10_000;
const COMPARISONS: u32 = 3;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let cluster = Cluster::start(harness, target).await?;
    let leader = &cluster.leader;
    // Consul's servers make no comparison.
    if !leader.is_proconsul() {
        return Ok(Vec::new());
    }
    // An equal result postpones the scheduled comparison beyond the measurement.
    compare(leader).await?;
    let services: Vec<String> =
        (0..SERVICES * harness.size()).map(|number| format!("web-{number}")).collect();
    register_all(leader, &services, INSTANCES).await?;
    put_keys(leader, "other/", KEYS * harness.size(), &"x".repeat(VALUE_BYTES)).await?;
    cluster.wait_until_idle().await?;
    harness.flush_disk();

    let is_done = Cell::new(false);
    let comparisons = async {
        let outcome = time_comparisons(leader).await;
        is_done.set(true);
        outcome
    };
    let write = |number: u64| encode_request("PUT", "/v1/kv/bench/compare", &number.to_string());
    let (elapsed, longest) =
        join(comparisons, longest_write(leader, write, || is_done.get())).await;
    let elapsed = elapsed?;
    let end = Instant::now() + elapsed;
    let undisturbed = longest_write(leader, write, || Instant::now() >= end).await?;
    Ok(vec![
        ("longest", to_millis(longest?)),
        ("undisturbed", to_millis(undisturbed)),
        ("duration", to_millis(elapsed / COMPARISONS)),
    ])
}

async fn compare(leader: &Server) -> Result<(), String> {
    let result = leader.request_json("PUT", PATH, "").await?.json;
    if result["Status"] == "equal" { Ok(()) } else { Err(format!("the comparison found {result}")) }
}

async fn time_comparisons(leader: &Server) -> Result<Duration, String> {
    let start = Instant::now();
    for _ in 0..COMPARISONS {
        compare(leader).await?;
    }
    Ok(start.elapsed())
}

/// Sends one write at a time, at least once, until `is_done`. Returns the maximum latency.
pub(super) async fn longest_write(
    server: &Server,
    write: impl Fn(u64) -> Vec<u8>,
    is_done: impl Fn() -> bool,
) -> Result<Duration, String> {
    let mut connection = server.connect().await?;
    let mut longest = Duration::ZERO;
    for number in 0_u64.. {
        let request = write(number);
        let start = Instant::now();
        connection.exchange_with_timeout(&request).await?.ensure_success()?;
        longest = longest.max(start.elapsed());
        if is_done() {
            break;
        }
    }
    Ok(longest)
}
