//! Compares the cost of health reads with and without ACLs. 64 clients read one service's health,
//! cycling through 10,000 tokens. Each token has three of 2,000 generated policies, plus one policy
//! that grants read access.

use serde_json::json;

use super::health::{INSTANCES, SERVICE};
use super::{Measurements, measure_load};
use crate::catalog::{CONCURRENCY, expect_rows, register_instances};
use crate::harness::{Harness, Target};
use crate::load::{Connection, HttpResponse, Job, encode_request};
use crate::server::Server;

const CLIENTS: usize = 64;
const POLICIES: usize = 2_000;
const TOKENS: usize = 10_000;
/// Number of policies and of tokens in a smoke test.
const SMOKE_TEST_COUNT: usize = 100;
const PATH: &str = "/v1/health/service/web?passing";
/// ACL settings. The default token is the management token, so that the harness can prepare the
/// server.
pub(super) const ACL_SETTINGS: &str = r#"acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "0b6ad1ac-5a39-4b1c-9a38-5a1b4f0cf3a1", default = "0b6ad1ac-5a39-4b1c-9a38-5a1b4f0cf3a1" }
}"#;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let no_acls = harness.start_empty(target, "").await?;
    register_instances(&no_acls, SERVICE, INSTANCES).await?;
    let without_acls = measure_read_cpu(harness, &no_acls, vec![health_request(None)]).await?;
    drop(no_acls);
    let server = harness.start_empty(target, ACL_SETTINGS).await?;
    register_instances(&server, SERVICE, INSTANCES).await?;
    let cap = if harness.is_smoke_test() { SMOKE_TEST_COUNT } else { usize::MAX };
    put_policies(&server, POLICIES.min(cap)).await?;
    let queries =
        (0..TOKENS.min(cap)).map(|number| health_request(Some(&token_secret(number)))).collect();
    put_tokens(&server, TOKENS.min(cap), POLICIES.min(cap)).await?;
    let with_acls = measure_read_cpu(harness, &server, queries).await?;
    Ok(vec![("cpu", with_acls), ("share", with_acls / without_acls)])
}

/// Sends each request once to warm up the server, then runs the load. Returns the server's CPU time
/// per response, in microseconds.
async fn measure_read_cpu(
    harness: &Harness,
    server: &Server,
    queries: Vec<Vec<u8>>,
) -> Result<f64, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut length = 0;
    for health_request in &queries {
        let reply = connection.exchange_with_timeout(health_request).await?;
        reply.ensure_success()?;
        length = reply.body.len();
    }
    let response = server.request_json("GET", PATH, "").await?;
    expect_rows(PATH, &response.json, INSTANCES)?;
    if response.length != length {
        return Err(format!(
            "a request with a token returned {length} bytes, expected {}",
            response.length
        ));
    }
    server.wait_until_idle().await?;
    let client_queries =
        |client| queries.iter().skip(client % queries.len()).step_by(CLIENTS).cloned();
    let readers = (0..CLIENTS).map(|client| Reader::new(client_queries(client).collect(), length));
    let (_, _, cpu) = measure_load(server, readers.collect(), harness.window).await?;
    Ok(cpu)
}

fn health_request(token: Option<&str>) -> Vec<u8> {
    let token = token.map(|token| format!("X-Consul-Token: {token}\r\n")).unwrap_or_default();
    format!("GET {PATH} HTTP/1.1\r\nHost: 127.0.0.1\r\n{token}\r\n").into_bytes()
}

fn token_secret(number: usize) -> String {
    format!("5ec2e700-0000-4000-8000-{number:012}")
}

async fn put_policies(server: &Server, count: usize) -> Result<(), String> {
    let reader = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let reader = json!({ "Name": "reader", "Rules": reader }).to_string();
    server.request_with_retry("PUT", "/v1/acl/policy", &reader).await?;
    put_concurrently(server, "/v1/acl/policy", count, |number| {
        let rules = ["service", "key", "session"].map(|resource| {
            format!(r#"{resource}_prefix "team-{number}-" {{ policy = "write" }}"#)
        });
        json!({ "Name": policy_name(number), "Rules": rules.join("\n") }).to_string()
    })
    .await
}

fn policy_name(number: usize) -> String {
    format!("team-{number}")
}

async fn put_tokens(server: &Server, count: usize, policies: usize) -> Result<(), String> {
    put_concurrently(server, "/v1/acl/token", count, |number| {
        let mut names = vec!["reader".to_owned()];
        names.extend([0, 7, 13].map(|step| policy_name((number + step) % policies)));
        let links: Vec<_> = names.iter().map(|name| json!({ "Name": name })).collect();
        json!({ "SecretID": token_secret(number), "Policies": links }).to_string()
    })
    .await
}

/// Sends `count` PUT requests to `path` over several connections.
pub(super) async fn put_concurrently(
    server: &Server,
    path: &str,
    count: usize,
    body: impl Fn(usize) -> String,
) -> Result<(), String> {
    let run_client = |client: usize| {
        let body = &body;
        async move {
            let mut connection = Connection::open(server.ports.http).await?;
            for number in (client..count).step_by(CONCURRENCY) {
                let reply = connection
                    .exchange_with_timeout(&encode_request("PUT", path, &body(number)))
                    .await?;
                reply.ensure_success().map_err(|error| format!("PUT {path} {error}"))?;
            }
            Ok::<_, String>(())
        }
    };
    let outcomes = futures_util::future::join_all((0..CONCURRENCY).map(run_client)).await;
    outcomes.into_iter().collect()
}

struct Reader {
    requests: Vec<Vec<u8>>,
    next: usize,
    length: usize,
}

impl Reader {
    const fn new(queries: Vec<Vec<u8>>, length: usize) -> Self {
        Self { requests: queries, next: 0, length }
    }
}

impl Job for Reader {
    fn request(&mut self) -> &[u8] {
        self.next = (self.next + 1) % self.requests.len();
        &self.requests[self.next]
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        if reply.body.len() == self.length {
            Ok(())
        } else {
            Err(format!("received {} bytes, expected {}", reply.body.len(), self.length))
        }
    }
}
