//! Cost of listing, memory and restart with many keys. Each unit of `--size` adds 10,000 keys of
//! 100 bytes under one prefix, and 1,000 individually deleted keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::cost::Wanted::{self, Exactly};
use super::{Numbers, cost, milliseconds};
use crate::bed::{Bed, Maker};
use crate::load::{Connection, request};
use crate::server::Server;

const KEYS: usize = 10_000;
const DELETED: usize = 1_000;
const VALUE: usize = 100;
/// Number of keys in one transaction.
const OPERATIONS: usize = 50;

/// Queries by metric ID.
const QUESTIONS: [(&str, (&str, Wanted)); 2] = [
    ("deleted", ("/v1/kv/gone/?keys", Exactly(r#"["gone/but-one"]"#))),
    ("folders", ("/v1/kv/?keys&separator=/", Exactly(r#"["first","folder/","gone/"]"#))),
];

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let mut server = bed.start_empty(maker, "").await?;
    let keys = bed.size() * KEYS;
    change_all(&server, "set", "folder", keys).await?;
    server.ask("PUT", "/v1/kv/gone/but-one", "a value").await?;
    for verb in ["set", "delete"] {
        change_all(&server, verb, "gone", bed.size() * DELETED).await?;
    }
    server.rest().await?;

    let mut numbers = Vec::new();
    for (id, question) in QUESTIONS {
        let change = |text: &str| request("PUT", "/v1/kv/folder/changed", text);
        numbers.push((id, cost::of_question(&server, question, change).await?));
    }
    numbers.push(("memory", server.megabytes()?));
    numbers.push(("restart", milliseconds(bed.restart(&mut server).await?)));
    server.rest().await?;
    numbers.push(("memory_again", server.megabytes()?));
    let last = server.ask("GET", &format!("/v1/kv/{}?raw", key("folder", keys - 1)), "").await?;
    match last.length {
        VALUE => Ok(numbers),
        length => Err(format!("after a restart the last key has {length} bytes, not {VALUE}")),
    }
}

/// Sets or deletes `keys` keys under a prefix.
async fn change_all(server: &Server, verb: &str, folder: &str, keys: usize) -> Result<(), String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let value = STANDARD.encode([b'x'; VALUE]);
    let operation =
        |number| json!({ "KV": { "Verb": verb, "Key": key(folder, number), "Value": value } });
    for first in (0..keys).step_by(OPERATIONS) {
        let body: Value = (first..keys.min(first + OPERATIONS)).map(operation).collect();
        connection.ask(&request("PUT", "/v1/txn", &body.to_string())).await?.succeeded()?;
    }
    Ok(())
}

fn key(folder: &str, number: usize) -> String {
    format!("{folder}/{number:012}")
}
