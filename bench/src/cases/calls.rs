//! Requests through a pair of sidecars: first 64 clients with small responses, then one client with
//! large responses.

use super::{Measurements, cpu_per_response, milliseconds};
use crate::harness::{Harness, Target};
use crate::limit;
use crate::load::{Job, Reply, drive};
use crate::sidecars::Sidecars;

const CALLERS: usize = 64;
const LARGE_RESPONSE_BYTES: usize = 1 << 20;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let sidecars = Sidecars::start(harness, target).await?;
    let before = sidecars.cpu()?;
    let callers = vec![Caller::new(limit::KEY_BYTES); CALLERS];
    let (mut short, _) = drive(sidecars.port, callers, harness.window).await?;
    let cpu = cpu_per_response(sidecars.cpu()?.saturating_sub(before), short.responses);
    let (long, _) =
        drive(sidecars.port, vec![Caller::new(LARGE_RESPONSE_BYTES)], harness.window).await?;
    let mut results = vec![
        ("rate", short.rate()),
        ("p99", short.latency(99)),
        ("stream", long.rate() * LARGE_RESPONSE_BYTES as f64 / 1e6),
    ];
    if *target != Target::Limit {
        results.extend([
            ("first", milliseconds(sidecars.first_call)),
            ("cpu", cpu),
            ("rss", sidecars.resident_mb()?),
        ]);
    }
    Ok(results)
}

#[derive(Clone)]
struct Caller {
    request: Vec<u8>,
    length: usize,
}

impl Caller {
    fn new(length: usize) -> Self {
        Self { request: limit::fixed_request(length), length }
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
