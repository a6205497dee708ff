//! Measures requests through a pair of sidecars: first 64 clients with small responses, then one
//! client with large responses.

use super::{Measurements, cpu_per_response, to_millis};
use crate::baseline;
use crate::harness::{Harness, Target};
use crate::load::{HttpResponse, Job, run_load};
use crate::sidecars::Sidecars;

pub(super) const CLIENTS: usize = 64;
pub(super) const LARGE_RESPONSE_BYTES: usize = 1 << 20;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let sidecars = Sidecars::start(harness, target).await?;
    let before = sidecars.cpu_time()?;
    let callers = vec![Client::new(baseline::KV_RESPONSE_BYTES); CLIENTS];
    let (mut small_load, _) = run_load(sidecars.port, callers, harness.window).await?;
    let cpu = cpu_per_response(sidecars.cpu_time()?.saturating_sub(before), small_load.responses);
    let (large_load, _) =
        run_load(sidecars.port, vec![Client::new(LARGE_RESPONSE_BYTES)], harness.window).await?;
    let mut results = vec![
        ("rate", small_load.rate()),
        ("p99", small_load.latency_percentile(99)),
        ("stream", large_load.rate() * LARGE_RESPONSE_BYTES as f64 / 1e6),
    ];
    if *target != Target::Baseline {
        results.extend([
            ("first", to_millis(sidecars.time_to_first_call)),
            ("cpu", cpu),
            ("rss", sidecars.resident_mb()?),
        ]);
    }
    Ok(results)
}

#[derive(Clone)]
pub(super) struct Client {
    request: Vec<u8>,
    response_len: usize,
}

impl Client {
    pub(super) fn new(response_len: usize) -> Self {
        Self { request: baseline::fixed_request(response_len), response_len }
    }
}

impl Job for Client {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        match reply.body.len() {
            response_len if response_len == self.response_len => Ok(()),
            response_len => {
                Err(format!("received {response_len} bytes, expected {}", self.response_len))
            }
        }
    }
}
