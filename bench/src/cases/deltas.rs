//! Measures what one change of an exported service costs, with 100 instances and with 10,000.

use super::Measurements;
use super::pair::{IMPORTED, Pair};
use crate::fleet::{Fleet, alternating_status, wait_for_status};
use crate::harness::{Harness, Target};
use crate::meter::Cost;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let pair = Box::pin(Pair::start(harness, target, None)).await?;
    // The large service is registered afterwards, so that a cost that grows with the whole catalog
    // also shows in the ratios.
    let small = measure_check(harness, &pair, Fleet::new(harness, "small", 100)).await?;
    let fleet = Fleet::new(harness, "large", 10_000);
    let large = measure_check(harness, &pair, fleet).await?;
    let replacement = measure_replacement(harness, &pair, fleet).await?;
    let reconnect = measure_reconnect(&pair, fleet).await?;
    let mut results = vec![
        ("small_cpu", small.total_cpu()),
        ("sent", large.bytes),
        ("out_cpu", large.cpu[0]),
        ("in_cpu", large.cpu[1]),
        ("out_growth", large.cpu[0] / small.cpu[0]),
        ("in_growth", large.cpu[1] / small.cpu[1]),
        ("replace_sent", replacement.bytes),
        ("reconnect_sent", reconnect.bytes),
    ];
    let costs =
        [("logged", large), ("replace_logged", replacement), ("reconnect_logged", reconnect)];
    results.extend(costs.into_iter().filter_map(|(id, cost)| Some((id, cost.logged?))));
    Ok(results)
}

async fn measure_check(harness: &Harness, pair: &Pair, fleet: Fleet) -> Result<Cost, String> {
    pair.replicate(fleet).await?;
    let meter = pair.meter();
    let mut writer = pair.exporter.connect().await?;
    let mut reader = pair.importer.connect().await?;
    let change = async |number| {
        let status = alternating_status(number);
        fleet.set_status(&mut writer, 0, status).await?;
        meter.wait_until_idle().await?;
        wait_for_status(&mut reader, &fleet.check_path(0, IMPORTED), status).await
    };
    meter.measure(harness, change).await
}

async fn measure_replacement(harness: &Harness, pair: &Pair, fleet: Fleet) -> Result<Cost, String> {
    let meter = pair.meter();
    let mut writer = pair.exporter.connect().await?;
    let change = async |number: usize| {
        fleet.replace(&mut writer, number..number + 1).await?;
        meter.wait_until_idle().await?;
        pair.wait_for_status(fleet, fleet.size + number, "passing").await
    };
    meter.measure(harness, change).await
}

/// Fails one check while the stream is down. The cost includes the new TLS handshake.
async fn measure_reconnect(pair: &Pair, fleet: Fleet) -> Result<Cost, String> {
    let last = fleet.size - 1;
    let mut writer = pair.exporter.connect().await?;
    let start = pair.meter().start()?;
    pair.relay.disconnect_during(fleet.set_status(&mut writer, last, "critical")).await?;
    pair.wait_for_status(fleet, last, "critical").await?;
    pair.importer.wait_until_idle().await?;
    pair.cost_until_equal(fleet, &start).await
}
