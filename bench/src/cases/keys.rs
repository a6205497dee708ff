//! Measures key listing cost, memory usage and restart time with many keys. Each unit of `--size`
//! adds 10,000 keys with 100-byte values under one prefix, and 1,000 individually deleted keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::cost::ExpectedBody::{self, Exactly};
use super::{Measurements, cost, to_millis};
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::server::Server;

const KEYS: usize = 10_000;
const DELETED_KEYS: usize = 1_000;
const VALUE_BYTES: usize = 100;
/// Number of keys in one transaction.
const KEYS_PER_TXN: usize = 50;

/// Queries to measure, as (metric ID, (request path, expected response body)).
const QUERIES: [(&str, (&str, ExpectedBody)); 2] = [
    ("deleted", ("/v1/kv/gone/?keys", Exactly(r#"["gone/but-one"]"#))),
    ("folders", ("/v1/kv/?keys&separator=/", Exactly(r#"["first","folder/","gone/"]"#))),
];

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let mut server = harness.start_empty(target, "").await?;
    let keys = harness.size() * KEYS;
    apply_to_keys(&server, "set", "folder", keys).await?;
    server.request_json("PUT", "/v1/kv/gone/but-one", "a value").await?;
    for verb in ["set", "delete"] {
        apply_to_keys(&server, verb, "gone", harness.size() * DELETED_KEYS).await?;
    }
    server.wait_until_idle().await?;

    let mut results = Vec::new();
    for (id, query) in QUERIES {
        let change = |text: &str| encode_request("PUT", "/v1/kv/folder/changed", text);
        results.push((id, cost::measure_query_cost(&server, query, change).await?));
    }
    results.push(("memory", server.resident_mb()?));
    results.push(("restart", to_millis(harness.restart(&mut server).await?)));
    server.wait_until_idle().await?;
    results.push(("memory_again", server.resident_mb()?));
    let last = server
        .request_json("GET", &format!("/v1/kv/{}?raw", key_name("folder", keys - 1)), "")
        .await?;
    match last.length {
        VALUE_BYTES => Ok(results),
        length => {
            Err(format!("after a restart the last key has {length} bytes, not {VALUE_BYTES}"))
        }
    }
}

/// Applies the transaction `verb` (set or delete) to `keys` keys under `prefix`.
async fn apply_to_keys(
    server: &Server,
    verb: &str,
    prefix: &str,
    keys: usize,
) -> Result<(), String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let value = STANDARD.encode([b'x'; VALUE_BYTES]);
    let operation =
        |number| json!({ "KV": { "Verb": verb, "Key": key_name(prefix, number), "Value": value } });
    for first in (0..keys).step_by(KEYS_PER_TXN) {
        let body: Value = (first..keys.min(first + KEYS_PER_TXN)).map(operation).collect();
        connection
            .exchange_with_timeout(&encode_request("PUT", "/v1/txn", &body.to_string()))
            .await?
            .ensure_success()?;
    }
    Ok(())
}

fn key_name(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:012}")
}
