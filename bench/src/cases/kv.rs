//! 64 clients write keys and then read them. Every write has a distinct value. Afterwards each
//! client's last value must be stored, and the index must have grown by at least the number of
//! writes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{Measurements, measure_load};
use crate::catalog::expect_rows;
use crate::harness::{Harness, Target};
use crate::limit;
use crate::load::{Job, Reply, Template, request};
use crate::server::Server;

const CLIENTS: u64 = 64;
pub(super) const VALUE_BYTES: usize = 128;
/// Number of keys that each client cycles through.
const KEYS: u64 = 16;

/// Placeholder for the counter in a value.
const COUNTER_PLACEHOLDER: &str = "############";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let before = index(&server).await?;
    let puts: Vec<Put> = (0..CLIENTS).map(|client| Put::new(client, VALUE_BYTES)).collect();
    let (mut load, puts, put_cpu) = measure_load(&server, puts, harness.window).await?;
    if !server.is_limit() {
        check_writes(&server, &puts, before, load.responses).await?;
    }
    let mut results =
        vec![("put_rate", load.rate()), ("put_p99", load.latency(99)), ("put_cpu", put_cpu)];
    server.wait_until_idle().await?;
    let gets = puts.iter().map(|put| Get::new(put, server.is_limit())).collect();
    let (mut load, _, get_cpu) = measure_load(&server, gets, harness.window).await?;
    results.extend([
        ("get_rate", load.rate()),
        ("get_p99", load.latency(99)),
        ("get_cpu", get_cpu),
    ]);
    Ok(results)
}

async fn index(server: &Server) -> Result<u64, String> {
    match server.is_limit() {
        true => Ok(0),
        false => Ok(server.request_json("GET", "/v1/kv/first", "").await?.index),
    }
}

async fn check_writes(
    server: &Server,
    puts: &[Put],
    before: u64,
    writes: u64,
) -> Result<(), String> {
    let keys: u64 = puts.iter().map(|put| put.written.min(KEYS)).sum();
    let response = server.request_json("GET", "/v1/kv/bench/?keys", "").await?;
    expect_rows("the list of keys", &response.json, keys as usize)?;
    if response.index < before + writes {
        let index = response.index;
        return Err(format!("index is only {index} after {writes} writes starting at index {before}"));
    }
    for put in puts {
        let (path, value) = put.last();
        let response = server.request_json("GET", &path, "").await?;
        if response.json[0]["Value"].as_str() != Some(&STANDARD.encode(value)) {
            return Err(format!("{path} does not hold the last acknowledged value"));
        }
    }
    Ok(())
}

/// Builds a value of `bytes` bytes that starts with the client number and counter.
fn value(client: u64, counter: &str, bytes: usize) -> String {
    let prefix = format!("{client:04}-{counter}-");
    format!("{prefix:x<bytes$}")
}

fn path(client: u64, key: u64) -> String {
    format!("/v1/kv/bench/{client:02}/{key:02}")
}

/// A client that writes its keys round-robin.
pub(super) struct Put {
    client: u64,
    bytes: usize,
    templates: Vec<Template>,
    written: u64,
}

impl Put {
    /// Creates a client whose values are `bytes` bytes long.
    pub(super) fn new(client: u64, bytes: usize) -> Self {
        let body = value(client, COUNTER_PLACEHOLDER, bytes);
        let templates =
            (0..KEYS).map(|key| Template::new("PUT", &path(client, key), &body)).collect();
        Self { client, bytes, templates, written: 0 }
    }

    /// Returns the path and value of the last acknowledged write.
    fn last(&self) -> (String, String) {
        let counter = self.written.saturating_sub(1);
        let value = value(self.client, &format!("{counter:012}"), self.bytes);
        (path(self.client, counter % KEYS), value)
    }
}

impl Job for Put {
    fn request(&mut self) -> &[u8] {
        let key = (self.written % KEYS) as usize;
        self.templates[key].fill(self.written)
    }

    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        reply.succeeded()?;
        if !reply.body.starts_with(b"true") {
            return Err("a write did not return true".to_owned());
        }
        self.written += 1;
        Ok(())
    }
}

struct Get {
    request: Vec<u8>,
    /// Expected base64 value, or empty for the baseline, which stores nothing.
    wanted: Vec<u8>,
}

impl Get {
    fn new(put: &Put, is_baseline: bool) -> Self {
        let (path, value) = put.last();
        match is_baseline {
            true => Self { request: limit::fixed_request(limit::KEY_BYTES), wanted: Vec::new() },
            false => Self {
                request: request("GET", &path, ""),
                wanted: STANDARD.encode(value).into_bytes(),
            },
        }
    }
}

impl Job for Get {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        reply.succeeded()?;
        let expected = self.wanted.as_slice();
        if !expected.is_empty()
            && !reply.body.windows(expected.len()).any(|window| window == expected)
        {
            return Err("a read returned the wrong value".to_owned());
        }
        Ok(())
    }
}
