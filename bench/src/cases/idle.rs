//! Measures the memory and CPU usage of an idle server.

use super::Measurements;
use crate::harness::{Harness, Target};
use crate::usage;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    tokio::time::sleep(harness.window).await;
    let before = usage::precise_cpu_time(server.pid())?;
    tokio::time::sleep(harness.window).await;
    let cpu_used = usage::precise_cpu_time(server.pid())?.saturating_sub(before);
    let cpu_fraction = cpu_used.as_secs_f64() / harness.window.as_secs_f64();
    Ok(vec![("rss", server.resident_mb()?), ("cpu", cpu_fraction * 1e3)])
}
