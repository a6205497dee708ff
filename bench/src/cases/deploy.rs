//! Measures a rolling deploy that replaces all 10,000 instances of an exported service, and their
//! nodes, as fast as the exporter accepts the transactions.

use super::Measurements;
use super::pair::Pair;
use crate::fleet::Fleet;
use crate::harness::{Harness, Target};

const INSTANCES_PER_STEP: usize = 25;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let pair = Box::pin(Pair::start(harness, target, None)).await?;
    let fleet = Fleet::new(harness, "large", 10_000);
    pair.replicate(fleet).await?;
    let mut writer = pair.exporter.connect().await?;
    let start = pair.meter().start()?;
    for step in fleet.batches(INSTANCES_PER_STEP) {
        fleet.replace(&mut writer, step).await?;
    }
    pair.wait_for_status(fleet, 2 * fleet.size - 1, "passing").await?;
    let cost = pair.cost_until_equal(fleet, &start).await?;
    let instances = fleet.size as f64;
    let mut results = vec![
        ("time", cost.seconds),
        ("out_cpu", cost.cpu[0] / 1e6),
        ("in_cpu", cost.cpu[1] / 1e6),
        ("sent", cost.bytes / instances),
    ];
    results.extend(cost.logged.map(|bytes| ("logged", bytes / instances)));
    Ok(results)
}
