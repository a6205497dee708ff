//! Helpers that populate the catalog and KV store for the cases.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::load::{Connection, RequestTemplate, encode_request};
use crate::server::Server;

/// Number of concurrent clients used to populate a server.
pub const CONCURRENCY: usize = 25;

/// Returns the catalog registration for instance `number` of `service`, on node `number` and with a
/// passing check. `change` is stored in the service metadata.
pub fn registration_body(service: &str, number: usize, change: &str) -> String {
    let address = format!("10.0.{}.{}", number / 250, number % 250 + 1);
    json!({
        "Node": format!("node-{number:04}"),
        "Address": address,
        "Service": {
            "ID": format!("{service}-{number}"),
            "Service": service,
            "Tags": ["v1", "primary"],
            "Address": address,
            "Port": instance_port(number),
            "Meta": { "version": "1.4.2", "change": change },
        },
        "Check": {
            "CheckID": format!("service:{service}-{number}"),
            "Name": "answers",
            "Status": "passing",
            "Output": "HTTP GET http://127.0.0.1:8080/: 200 OK",
            "ServiceID": format!("{service}-{number}"),
        },
    })
    .to_string()
}

pub fn instance_port(number: usize) -> u16 {
    8000 + number as u16
}

/// Registers `instances` instances of a service sequentially and returns the maximum latency.
pub async fn register_instances(
    server: &Server,
    service: &str,
    instances: usize,
) -> Result<Duration, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut max_latency = Duration::ZERO;
    for number in 0..instances {
        let request = encode_request(
            "PUT",
            "/v1/catalog/register",
            &registration_body(service, number, "none"),
        );
        let elapsed = timed_write(&mut connection, &request).await;
        max_latency =
            max_latency.max(elapsed.map_err(|error| format!("register {service} {error}"))?);
    }
    Ok(max_latency)
}

/// Registers `instances` instances of each service and returns the maximum latency. Services are
/// registered concurrently, because each write waits for the disk.
pub async fn register_all(
    server: &Server,
    services: &[String],
    instances: usize,
) -> Result<Duration, String> {
    let mut max_latency = Duration::ZERO;
    for batch in services.chunks(CONCURRENCY) {
        let work = batch.iter().map(|service| register_instances(server, service, instances));
        max_latency = max_latency.max(max_duration(join_all(work).await)?);
    }
    Ok(max_latency)
}

/// Concurrently writes the keys `PREFIX000000000000`, `PREFIX000000000001` and so on. Returns the
/// maximum latency.
pub async fn put_keys(
    server: &Server,
    prefix: &str,
    count: usize,
    value: &str,
) -> Result<Duration, String> {
    let per_client = count.div_ceil(CONCURRENCY);
    let path = format!("/v1/kv/{prefix}############");
    let template = RequestTemplate::new("PUT", &path, value);
    let put = |client: usize| {
        let mut template = template.clone();
        async move {
            let mut connection = Connection::open(server.ports.http).await?;
            let mut max_latency = Duration::ZERO;
            for number in client * per_client..count.min((client + 1) * per_client) {
                max_latency = max_latency
                    .max(timed_write(&mut connection, template.fill(number as u64)).await?);
            }
            Ok(max_latency)
        }
    };
    max_duration(join_all((0..CONCURRENCY).map(put)).await)
}

/// Sends a write request and returns its latency.
async fn timed_write(connection: &mut Connection, request: &[u8]) -> Result<Duration, String> {
    let start = Instant::now();
    connection.exchange_with_timeout(request).await?.ensure_success()?;
    Ok(start.elapsed())
}

fn max_duration(outcomes: Vec<Result<Duration, String>>) -> Result<Duration, String> {
    outcomes
        .into_iter()
        .try_fold(Duration::ZERO, |max_latency, elapsed| Ok(max_latency.max(elapsed?)))
}

/// Returns the length of a JSON array, or 0 for any other value.
pub fn row_count(json: &Value) -> usize {
    json.as_array().map_or(0, Vec::len)
}

/// Fails unless `json` has the expected number of rows.
pub fn expect_rows(description: &str, json: &Value, expected: usize) -> Result<(), String> {
    match row_count(json) {
        found if found == expected => Ok(()),
        found => Err(format!("{description} has {found} rows instead of {expected}")),
    }
}
