//! Measures KV transactions: 16 clients each write 64 keys per transaction. Afterwards, all keys
//! must exist.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{Measurements, measure_load};
use crate::catalog::expect_rows;
use crate::harness::{Harness, Target};
use crate::load::{HttpResponse, Job, RequestTemplate};

const CLIENTS: usize = 16;
const KEYS_PER_TXN: usize = 64;
/// Placeholder in each key's flags that is replaced with a counter, so that every write changes the
/// key.
const COUNTER_PLACEHOLDER: &str = "############";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    let clients: Vec<Writer> = (0..CLIENTS).map(Writer::new).collect();
    let (mut load, _, cpu) = measure_load(&server, clients, harness.window).await?;
    if !server.is_baseline() {
        let response = server.request_json("GET", "/v1/kv/bench/?keys", "").await?;
        expect_rows("the list of keys", &response.json, CLIENTS * KEYS_PER_TXN)?;
    }
    Ok(vec![("rate", load.rate()), ("p99", load.latency_percentile(99)), ("cpu", cpu)])
}

struct Writer {
    template: RequestTemplate,
    written: u64,
}

impl Writer {
    fn new(client: usize) -> Self {
        let value = STANDARD.encode([b'x'; 64]);
        let operation = |key: usize| {
            let key = format!("bench/{client:02}/{key:02}");
            json!({"KV": {"Verb": "set", "Key": key, "Value": value, "Flags": 0}})
        };
        let body = Value::from((0..KEYS_PER_TXN).map(operation).collect::<Vec<_>>()).to_string();
        // Prefix the counter with 1, because a JSON number cannot have a leading zero.
        let body = body.replace("\"Flags\":0", &format!("\"Flags\":1{COUNTER_PLACEHOLDER}"));
        Self { template: RequestTemplate::new("PUT", "/v1/txn", &body), written: 0 }
    }
}

impl Job for Writer {
    fn request(&mut self) -> &[u8] {
        self.template.fill(self.written)
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        self.written += 1;
        Ok(())
    }
}
