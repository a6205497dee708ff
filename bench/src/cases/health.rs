//! 64 clients read the health of a service with 20 instances, first uncompressed and then with gzip
//! like Go clients. The first response and every 256th are parsed; the rest are checked by length
//! and index.

use std::io::{Read, Write};

use flate2::read::GzDecoder;
use serde_json::Value;

use super::{Numbers, measured};
use crate::bed::{Bed, Maker};
use crate::catalog::{expect_rows, register};
use crate::limit;
use crate::load::{Connection, Job, Reply, request, request_of_go};
use crate::server::Server;

const CLIENTS: usize = 64;
pub(super) const INSTANCES: usize = 20;
pub(super) const SERVICE: &str = "web";
const PATH: &str = "/v1/health/service/web?passing";
const SAMPLE: u64 = 256;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start(maker).await?;
    let (plain, of_go) = if server.is_limit() {
        (Reader::of_limit(limit::HEALTH_BYTES), Reader::of_limit(limit::PACKED_HEALTH_BYTES))
    } else {
        register(&server, SERVICE, INSTANCES).await?;
        let plain = Reader::begin(&server, request("GET", PATH, "")).await?;
        (plain, Reader::begin(&server, request_of_go(PATH)).await?)
    };
    server.rest().await?;
    let size = of_go.length as f64;
    let (mut load, _, cpu) = measured(&server, vec![plain; CLIENTS], bed.window).await?;
    let (load_of_go, _, cpu_of_go) = measured(&server, vec![of_go; CLIENTS], bed.window).await?;
    Ok(vec![
        ("rate", load.rate()),
        ("p99", load.latency(99)),
        ("cpu", cpu),
        ("go_rate", load_of_go.rate()),
        ("go_cpu", cpu_of_go),
        ("go_size", size),
    ])
}

#[derive(Clone)]
struct Reader {
    request: Vec<u8>,
    length: usize,
    /// Expected index, which is constant during the run. `None` for the baseline.
    index: Option<u64>,
    read: u64,
}

impl Reader {
    fn of_limit(length: usize) -> Self {
        Self { request: limit::fixed(length), length, index: None, read: 0 }
    }

    /// Sends the request once and records the expected length and index.
    async fn begin(server: &Server, request: Vec<u8>) -> Result<Self, String> {
        let mut connection = Connection::open(server.ports.http).await?;
        let reply = connection.ask(&request).await?;
        reply.succeeded()?;
        expect_instances(reply.body)?;
        let (length, index) = (reply.body.len(), reply.index);
        Ok(Self { request, length, index, read: 0 })
    }
}

/// Parses a plain or gzipped response and checks the instance count.
fn expect_instances(body: &[u8]) -> Result<(), String> {
    let mut text = Vec::new();
    let read = match body.starts_with(&[0x1f, 0x8b]) {
        true => GzDecoder::new(body).read_to_end(&mut text),
        false => text.write(body),
    };
    read.map_err(|e| format!("{PATH}: {e}"))?;
    let json: Value = serde_json::from_slice(&text).map_err(|e| e.to_string())?;
    expect_rows(PATH, &json, INSTANCES)
}

impl Job for Reader {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        reply.succeeded()?;
        if reply.body.len() != self.length || reply.index != self.index {
            let (length, index) = (reply.body.len(), reply.index);
            return Err(format!(
                "{length} bytes at index {index:?} instead of {} at {:?}",
                self.length, self.index
            ));
        }
        self.read += 1;
        if self.index.is_some() && self.read.is_multiple_of(SAMPLE) {
            expect_instances(reply.body)?;
        }
        Ok(())
    }
}
