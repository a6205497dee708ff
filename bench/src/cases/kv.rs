//! Measures KV writes and reads: 64 clients write distinct values and then read them. Afterwards,
//! each client's last value must be stored, and the index must have grown by at least the number of
//! writes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{Measurements, measure_load};
use crate::baseline;
use crate::catalog::expect_rows;
use crate::harness::{Harness, Target};
use crate::load::{HttpResponse, Job, RequestTemplate, encode_request};
use crate::server::Server;

pub(super) const CLIENTS: u64 = 64;
pub(super) const VALUE_BYTES: usize = 128;
/// Number of keys that each client cycles through.
const KEYS_PER_CLIENT: u64 = 16;

/// Placeholder in a KV value that is replaced with the write counter.
const COUNTER_PLACEHOLDER: &str = "############";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let before = current_index(&server).await?;
    let writers: Vec<KvWriter> =
        (0..CLIENTS).map(|client| KvWriter::new(client, VALUE_BYTES)).collect();
    let (mut load, writers, put_cpu) = measure_load(&server, writers, harness.window).await?;
    if !server.is_baseline() {
        check_writes(&server, &writers, before, load.responses).await?;
    }
    let mut results = vec![
        ("put_rate", load.rate()),
        ("put_p99", load.latency_percentile(99)),
        ("put_cpu", put_cpu),
    ];
    server.wait_until_idle().await?;
    let readers =
        writers.iter().map(|writer| KvReader::new(writer, server.is_baseline())).collect();
    let (mut load, _, get_cpu) = measure_load(&server, readers, harness.window).await?;
    results.extend([
        ("get_rate", load.rate()),
        ("get_p99", load.latency_percentile(99)),
        ("get_cpu", get_cpu),
    ]);
    Ok(results)
}

pub(super) async fn current_index(server: &Server) -> Result<u64, String> {
    if server.is_baseline() {
        Ok(0)
    } else {
        Ok(server.request_json("GET", "/v1/kv/first", "").await?.index)
    }
}

pub(super) async fn check_writes(
    server: &Server,
    writers: &[KvWriter],
    before: u64,
    writes: u64,
) -> Result<(), String> {
    let keys: u64 = writers.iter().map(|writer| writer.written.min(KEYS_PER_CLIENT)).sum();
    let response = server.request_json("GET", "/v1/kv/bench/?keys", "").await?;
    expect_rows("the list of keys", &response.json, keys as usize)?;
    if response.index < before + writes {
        let index = response.index;
        return Err(format!(
            "index is only {index} after {writes} writes starting at index {before}"
        ));
    }
    for writer in writers {
        let (path, value) = writer.last_write();
        let response = server.request_json("GET", &path, "").await?;
        if response.json[0]["Value"].as_str() != Some(&STANDARD.encode(value)) {
            return Err(format!("{path} does not hold the last acknowledged value"));
        }
    }
    Ok(())
}

/// Builds a KV value of `bytes` bytes that starts with the client number and the write counter.
fn make_value(client: u64, counter: &str, bytes: usize) -> String {
    let prefix = format!("{client:04}-{counter}-");
    format!("{prefix:x<bytes$}")
}

fn key_path(client: u64, key: u64) -> String {
    format!("/v1/kv/bench/{client:02}/{key:02}")
}

/// A client that writes its keys round-robin.
pub(super) struct KvWriter {
    client: u64,
    value_len: usize,
    templates: Vec<RequestTemplate>,
    written: u64,
}

impl KvWriter {
    /// Creates a client whose values are `value_len` bytes long.
    pub(super) fn new(client: u64, value_len: usize) -> Self {
        let body = make_value(client, COUNTER_PLACEHOLDER, value_len);
        let templates = (0..KEYS_PER_CLIENT)
            .map(|key| RequestTemplate::new("PUT", &key_path(client, key), &body))
            .collect();
        Self { client, value_len, templates, written: 0 }
    }

    /// Returns the path and value of the last acknowledged write.
    fn last_write(&self) -> (String, String) {
        let counter = self.written.saturating_sub(1);
        let value = make_value(self.client, &format!("{counter:012}"), self.value_len);
        (key_path(self.client, counter % KEYS_PER_CLIENT), value)
    }
}

impl Job for KvWriter {
    fn request(&mut self) -> &[u8] {
        let key = (self.written % KEYS_PER_CLIENT) as usize;
        self.templates[key].fill(self.written)
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        if !reply.body.starts_with(b"true") {
            return Err("a write did not return true".to_owned());
        }
        self.written += 1;
        Ok(())
    }
}

pub(super) struct KvReader {
    request: Vec<u8>,
    /// Expected base64 value, or empty for the baseline, which stores nothing.
    expected_value: Vec<u8>,
}

impl KvReader {
    pub(super) fn new(writer: &KvWriter, is_baseline: bool) -> Self {
        let (path, value) = writer.last_write();
        if is_baseline {
            Self {
                request: baseline::fixed_request(baseline::KV_RESPONSE_BYTES),
                expected_value: Vec::new(),
            }
        } else {
            Self {
                request: encode_request("GET", &path, ""),
                expected_value: STANDARD.encode(value).into_bytes(),
            }
        }
    }
}

impl Job for KvReader {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        let expected = self.expected_value.as_slice();
        if !expected.is_empty()
            && !reply.body.windows(expected.len()).any(|window| window == expected)
        {
            return Err("a read returned the wrong value".to_owned());
        }
        Ok(())
    }
}
