//! Measures the first sync of a service of 100,000 instances, and how long it delays the changes of
//! another service and the importer's own writes. Consul cannot send a service of that size.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::pair::{IMPORTED, Pair};
use super::{Measurements, to_millis};
use crate::fleet::{Fleet, alternating_status, has_status};
use crate::harness::{Harness, Target};
use crate::load::encode_request;
use crate::server::Server;

/// 1 Mbit/s.
pub(super) const SLOW_BYTES_PER_SECOND: u32 = 125_000;
/// Pause between the changes of the small service.
const CHANGE_INTERVAL: Duration = Duration::from_millis(200);
/// Pause between the importer's own writes. The measured pause can be too short by this much.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn run(
    harness: &Harness,
    target: &Target,
    bytes_per_second: Option<u32>,
) -> Result<Measurements, String> {
    let pair = Box::pin(Pair::start(harness, target, bytes_per_second)).await?;
    if !pair.exporter.is_proconsul() {
        return Ok(Vec::new());
    }
    let small = Fleet::new(harness, "small", 1);
    let large = Fleet::new(harness, "large", 100_000);
    pair.replicate(small).await?;
    large.register(&pair.exporter).await?;
    pair.exporter.wait_until_idle().await?;

    let start = pair.meter().start()?;
    pair.export(&[small.name, large.name]).await?;
    let is_imported = AtomicBool::new(false);
    let changing = Box::pin(async {
        let max_delay = change_until_imported(&pair, small, large).await;
        is_imported.store(true, Ordering::Relaxed);
        max_delay
    });
    let (max_delay, max_pause) =
        tokio::try_join!(changing, write_until(&pair.importer, &is_imported))?;
    // Read the memory first, because the comparison's responses inflate it.
    let mut results =
        vec![("out_rss", pair.exporter.resident_mb()?), ("in_rss", pair.importer.resident_mb()?)];
    let cost = pair.cost_until_equal(large, &start).await?;
    results.extend([
        ("time", cost.seconds),
        ("sent", cost.bytes / 1e6),
        ("cpu", cost.total_cpu() / 1e6),
        ("delay", to_millis(max_delay)),
        ("pause", to_millis(max_pause)),
    ]);
    Ok(results)
}

/// Changes `small` until `large` is imported, and returns the maximum time that a change took to
/// reach the importer.
async fn change_until_imported(
    pair: &Pair,
    small: Fleet,
    large: Fleet,
) -> Result<Duration, String> {
    let mut writer = pair.exporter.connect().await?;
    let mut reader = pair.importer.connect().await?;
    let mut max_delay = Duration::ZERO;
    for status in (0..).map(alternating_status) {
        let changed_at = Instant::now();
        small.set_status(&mut writer, 0, status).await?;
        pair.wait_for_status(small, 0, status).await?;
        max_delay = max_delay.max(changed_at.elapsed());
        if has_status(&mut reader, &large.check_path(large.size - 1, IMPORTED), "passing").await? {
            break;
        }
        sleep(CHANGE_INTERVAL).await;
    }
    Ok(max_delay)
}

/// Writes a key until `is_done` is set, and returns the maximum latency.
async fn write_until(server: &Server, is_done: &AtomicBool) -> Result<Duration, String> {
    let mut writer = server.connect().await?;
    let mut max_latency = Duration::ZERO;
    for number in 0_u64.. {
        let request = encode_request("PUT", "/v1/kv/pause", &number.to_string());
        let sent_at = Instant::now();
        writer.exchange_with_timeout(&request).await?.ensure_success()?;
        max_latency = max_latency.max(sent_at.elapsed());
        if is_done.load(Ordering::Relaxed) {
            break;
        }
        sleep(WRITE_INTERVAL).await;
    }
    Ok(max_latency)
}
