//! Measures one server that holds 20 blocking queries from each of 2,000 synthetic Consul agents.
//! An agent has one yamux connection and does not gossip. Half of its queries are for services of
//! ten instances, and half for keys.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::tokens::put_concurrently;
use super::{Measurements, cpu_per_response};
use crate::harness::{Harness, Target};
use crate::server::Server;

const AGENTS: usize = 2_000;
const QUERIES: usize = 20;
/// Number of services, and of keys.
const NAMES: usize = 200;
const INSTANCES: usize = 10;
const MAX_QUERY_NANOS: u64 = 600_000_000_000;

/// The first byte of a multiplexed connection.
const YAMUX: u8 = 4;
const DATA: u8 = 0;
const PING: u8 = 2;
const SYN: u8 = 1;
const ACK: u8 = 2;
const RST: u8 = 8;

type Failure = Box<dyn Error + Send + Sync>;

/// The fields that are checked in the header and in the body of a response.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Response {
    error: String,
    index: u64,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let (agents, names) = if harness.is_smoke_test() { (50, QUERIES) } else { (AGENTS, NAMES) };
    let server = harness.start_empty(target, "").await?;
    let index = write_all(&server, names, INSTANCES, 1).await?;
    server.wait_until_idle().await?;
    let before = server.resident_mb()?;
    let responses = Arc::new(AtomicUsize::new(0));
    let mut tasks = JoinSet::new();
    for agent in 0..agents {
        let stream = send_queries(&server, agent, names, index).await.map_err(|e| e.to_string())?;
        tasks.spawn(read_responses(stream, index, Arc::clone(&responses)));
    }
    tokio::time::sleep(harness.window).await;
    server.wait_until_idle().await?;
    let memory = server.resident_mb()?;
    let ended = tasks.try_join_next();
    if ended.is_some() || responses.load(Relaxed) > 0 {
        return Err(server.error_with_log(&format!("a query did not block: {ended:?}")));
    }

    // Waking every query proves that the server held them all.
    let cpu_before = server.cpu_time()?;
    write_all(&server, names, 1, 2).await?;
    for outcome in tasks.join_all().await {
        outcome.map_err(|error| server.error_with_log(&error.to_string()))?;
    }
    let cpu = server.cpu_time()?.saturating_sub(cpu_before);
    let queries = agents * QUERIES;
    Ok(vec![
        ("memory", memory),
        ("each", (memory - before) * 1e3 / queries as f64),
        ("wake_cpu", cpu_per_response(cpu, queries as u64)),
    ])
}

/// Writes `version` to every service and key, and returns the index of the last write.
async fn write_all(
    server: &Server,
    names: usize,
    instances: usize,
    version: u16,
) -> Result<u64, String> {
    put_concurrently(server, "/v1/catalog/register", names * instances, |number| {
        let service = json!({"Service": format!("web-{}", number % names), "Port": version});
        json!({"Node": format!("node-{number}"), "Address": "10.0.0.1", "Service": service})
            .to_string()
    })
    .await?;
    for name in 0..names {
        server.request_json("PUT", &format!("/v1/kv/web-{name}"), &version.to_string()).await?;
    }
    Ok(server.request_json("GET", "/v1/kv/web-?keys", "").await?.index)
}

fn frame_header(kind: u8, flags: u8, stream: u32, length: u32) -> Vec<u8> {
    [[0, kind, 0, flags], stream.to_be_bytes(), length.to_be_bytes()].concat()
}

async fn send_queries(
    server: &Server,
    agent: usize,
    names: usize,
    index: u64,
) -> Result<TcpStream, Failure> {
    let spec = server.agent_spec()?;
    let mut bytes = vec![YAMUX];
    for query in 0..QUERIES {
        let (method, field) =
            [("Health.ServiceNodes", "ServiceName"), ("KVS.Get", "Key")][query % 2];
        let header = json!({"ServiceMethod": method, "Seq": query});
        let body = json!({
            "Datacenter": spec.datacenter, field: format!("web-{}", (agent + query) % names),
            "MinQueryIndex": index, "MaxQueryTime": MAX_QUERY_NANOS,
        });
        let call = [rmp_serde::to_vec(&header)?, rmp_serde::to_vec(&body)?].concat();
        bytes.extend(frame_header(DATA, SYN, 2 * query as u32 + 1, call.len() as u32));
        bytes.extend(call);
    }
    let mut stream = TcpStream::connect(spec.server_address()).await?;
    stream.write_all(&bytes).await?;
    Ok(stream)
}

/// Answers pings until every query has returned a newer index. Returns the open connection, so that
/// the cost of closing it is not measured.
async fn read_responses(
    mut stream: TcpStream,
    index: u64,
    responses: Arc<AtomicUsize>,
) -> Result<TcpStream, Failure> {
    let mut partial = BTreeMap::<u32, Vec<u8>>::new();
    let mut remaining = QUERIES;
    while remaining > 0 {
        let [_, kind, _, flags] = stream.read_u32().await?.to_be_bytes();
        let id = stream.read_u32().await?;
        let length = stream.read_u32().await?;
        if flags & RST != 0 {
            return Err("the server reset a stream".into());
        } else if kind == PING {
            stream.write_all(&frame_header(PING, ACK, 0, length)).await?;
        } else if kind == DATA && length > 0 {
            let bytes = partial.entry(id).or_default();
            (&mut stream).take(length.into()).read_to_end(bytes).await?;
            let mut rest = bytes.as_slice();
            let parts = [(); 2].map(|()| rmp_serde::from_read::<_, Response>(&mut rest));
            let [Ok(header), Ok(body)] = parts else { continue };
            if !header.error.is_empty() || body.index <= index {
                return Err(format!("index {} after {index}: {}", body.index, header.error).into());
            }
            partial.remove(&id);
            responses.fetch_add(1, Relaxed);
            remaining -= 1;
        }
    }
    Ok(stream)
}
