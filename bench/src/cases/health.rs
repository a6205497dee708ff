//! Measures health reads: 64 clients read a service with 20 instances, first uncompressed and then
//! with gzip, as Go clients do. The first response and every 256th are parsed; the rest are checked
//! only by length and index.

use std::io::{Read, Write};

use flate2::read::GzDecoder;
use serde_json::Value;

use super::{Measurements, measure_load};
use crate::baseline;
use crate::catalog::{expect_rows, register_instances};
use crate::harness::{Harness, Target};
use crate::load::{Connection, HttpResponse, Job, encode_request, go_client_request};
use crate::server::Server;

pub(super) const CLIENTS: usize = 64;
pub(super) const INSTANCES: usize = 20;
pub(super) const SERVICE: &str = "web";
pub(super) const PATH: &str = "/v1/health/service/web?passing";
const FULL_CHECK_INTERVAL: u64 = 256;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let (plain, gzip) = if server.is_baseline() {
        (
            Reader::for_baseline(baseline::HEALTH_RESPONSE_BYTES),
            Reader::for_baseline(baseline::GZIPPED_HEALTH_RESPONSE_BYTES),
        )
    } else {
        register_instances(&server, SERVICE, INSTANCES).await?;
        let plain = Reader::from_initial_response(&server, encode_request("GET", PATH, "")).await?;
        (plain, Reader::from_initial_response(&server, go_client_request(PATH)).await?)
    };
    server.wait_until_idle().await?;
    let size = gzip.length as f64;
    let (mut load, _, cpu) = measure_load(&server, vec![plain; CLIENTS], harness.window).await?;
    let (gzip_load, _, gzip_cpu) =
        measure_load(&server, vec![gzip; CLIENTS], harness.window).await?;
    Ok(vec![
        ("rate", load.rate()),
        ("p99", load.latency_percentile(99)),
        ("cpu", cpu),
        ("go_rate", gzip_load.rate()),
        ("go_cpu", gzip_cpu),
        ("go_size", size),
    ])
}

#[derive(Clone)]
pub(super) struct Reader {
    request: Vec<u8>,
    length: usize,
    /// Expected `X-Consul-Index`, which does not change during the run. `None` for the baseline
    /// server.
    index: Option<u64>,
    reads: u64,
}

impl Reader {
    fn for_baseline(length: usize) -> Self {
        Self { request: baseline::fixed_request(length), length, index: None, reads: 0 }
    }

    /// Sends the request once and records the expected length and index.
    pub(super) async fn from_initial_response(
        server: &Server,
        request: Vec<u8>,
    ) -> Result<Self, String> {
        let mut connection = Connection::open(server.ports.http).await?;
        let reply = connection.exchange_with_timeout(&request).await?;
        reply.ensure_success()?;
        expect_instances(reply.body)?;
        let (length, index) = (reply.body.len(), reply.index);
        Ok(Self { request, length, index, reads: 0 })
    }
}

/// Parses a plain or gzipped response and checks the instance count.
fn expect_instances(body: &[u8]) -> Result<(), String> {
    let mut text = Vec::new();
    let read = if body.starts_with(&[0x1f, 0x8b]) {
        GzDecoder::new(body).read_to_end(&mut text)
    } else {
        text.write(body)
    };
    read.map_err(|e| format!("{PATH}: {e}"))?;
    let json: Value = serde_json::from_slice(&text).map_err(|e| e.to_string())?;
    expect_rows(PATH, &json, INSTANCES)
}

impl Job for Reader {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        if reply.body.len() != self.length || reply.index != self.index {
            let (length, index) = (reply.body.len(), reply.index);
            return Err(format!(
                "{length} bytes at index {index:?} instead of {} at {:?}",
                self.length, self.index
            ));
        }
        self.reads += 1;
        if self.index.is_some() && self.reads.is_multiple_of(FULL_CHECK_INTERVAL) {
            expect_instances(reply.body)?;
        }
        Ok(())
    }
}
