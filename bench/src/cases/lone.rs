//! One client writes small values sequentially, like a script, so that no batching can amortize a
//! write.

use super::kv::{Put, VALUE};
use super::{Numbers, measured};
use crate::bed::{Bed, Maker};

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start(maker).await?;
    let before = server.written()?;
    let (mut load, _, cpu) = measured(&server, vec![Put::new(0, VALUE)], bed.window).await?;
    let written = server.written()?.saturating_sub(before) as f64;
    let bytes = written / 1e3 / load.answers.max(1) as f64;
    Ok(vec![("p50", load.latency(50)), ("cpu", cpu), ("bytes", bytes)])
}
