//! Memory and CPU usage of an idle server.

use super::Measurements;
use crate::harness::{Harness, Target};
use crate::usage;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    tokio::time::sleep(harness.window).await;
    let before = usage::precise_cpu_time(server.pid())?;
    tokio::time::sleep(harness.window).await;
    let used = usage::precise_cpu_time(server.pid())?.saturating_sub(before);
    let share = used.as_secs_f64() / harness.window.as_secs_f64();
    Ok(vec![("rss", server.resident_mb()?), ("cpu", share * 1e3)])
}
