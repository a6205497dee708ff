//! Measures a single client that writes small values sequentially, so that writes cannot be
//! batched.

use super::kv::{KvWriter, VALUE_BYTES};
use super::{Measurements, measure_load};
use crate::harness::{Harness, Target};

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let before = server.bytes_written()?;
    let (mut load, _, cpu) =
        measure_load(&server, vec![KvWriter::new(0, VALUE_BYTES)], harness.window).await?;
    let written = server.bytes_written()?.saturating_sub(before) as f64;
    let bytes = written / 1e3 / load.responses.max(1) as f64;
    Ok(vec![("p50", load.latency_percentile(50)), ("cpu", cpu), ("bytes", bytes)])
}
