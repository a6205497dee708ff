//! Memory and CPU usage of an idle server.

use super::Numbers;
use crate::bed::{Bed, Maker};
use crate::usage;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start(maker).await?;
    tokio::time::sleep(bed.window).await;
    let before = usage::fine_cpu(server.id())?;
    tokio::time::sleep(bed.window).await;
    let used = usage::fine_cpu(server.id())?.saturating_sub(before);
    let share = used.as_secs_f64() / bed.window.as_secs_f64();
    Ok(vec![("rss", server.megabytes()?), ("cpu", share * 1e3)])
}
