//! Calls through a pair of sidecars: 64 callers with small responses, then one with large
//! responses.

use super::{Numbers, each, milliseconds};
use crate::bed::{Bed, Maker};
use crate::limit;
use crate::load::{Job, Reply, drive};
use crate::sidecars::Sidecars;

const CALLERS: usize = 64;
const LONG: usize = 1 << 20;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let sidecars = Sidecars::start(bed, maker).await?;
    let before = sidecars.cpu()?;
    let callers = vec![Caller::new(limit::KEY_BYTES); CALLERS];
    let (mut short, _) = drive(sidecars.port, callers, bed.window).await?;
    let cpu = each(sidecars.cpu()?.saturating_sub(before), short.answers);
    let (long, _) = drive(sidecars.port, vec![Caller::new(LONG)], bed.window).await?;
    let mut numbers = vec![
        ("rate", short.rate()),
        ("p99", short.latency(99)),
        ("stream", long.rate() * LONG as f64 / 1e6),
    ];
    if *maker != Maker::Limit {
        numbers.extend([
            ("first", milliseconds(sidecars.first_call)),
            ("cpu", cpu),
            ("rss", sidecars.megabytes()?),
        ]);
    }
    Ok(numbers)
}

#[derive(Clone)]
struct Caller {
    request: Vec<u8>,
    length: usize,
}

impl Caller {
    fn new(length: usize) -> Self {
        Self { request: limit::fixed(length), length }
    }
}

impl Job for Caller {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        reply.succeeded()?;
        match reply.body.len() {
            length if length == self.length => Ok(()),
            length => Err(format!("received {length} bytes, expected {}", self.length)),
        }
    }
}
