//! 64 clients read one service's health, cycling through 10,000 tokens, compared with the same load
//! without ACLs. Each token has three of 2,000 policies plus one that grants read access.

use serde_json::json;

use super::health::{INSTANCES, SERVICE};
use super::{Numbers, measured};
use crate::bed::{Bed, Maker};
use crate::catalog::{TOGETHER, expect_rows, register};
use crate::load::{Connection, Job, Reply, request};
use crate::server::Server;

const CLIENTS: usize = 64;
const POLICIES: usize = 2_000;
const TOKENS: usize = 10_000;
/// Number of policies and of tokens in a smoke test.
const FEW: usize = 100;
const PATH: &str = "/v1/health/service/web?passing";
/// ACL settings. The default token is the management token, so that the harness can prepare the
/// server.
const SETTINGS: &str = r#"acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "0b6ad1ac-5a39-4b1c-9a38-5a1b4f0cf3a1", default = "0b6ad1ac-5a39-4b1c-9a38-5a1b4f0cf3a1" }
}"#;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let open = bed.start_empty(maker, "").await?;
    register(&open, SERVICE, INSTANCES).await?;
    let without = read(bed, &open, vec![question(None)]).await?;
    drop(open);
    let server = bed.start_empty(maker, SETTINGS).await?;
    register(&server, SERVICE, INSTANCES).await?;
    let few = if bed.is_short() { FEW } else { usize::MAX };
    put_policies(&server, POLICIES.min(few)).await?;
    let questions = (0..TOKENS.min(few)).map(|number| question(Some(&secret(number)))).collect();
    put_tokens(&server, TOKENS.min(few), POLICIES.min(few)).await?;
    let with = read(bed, &server, questions).await?;
    Ok(vec![("cpu", with), ("share", with / without)])
}

/// Returns the CPU time per response, after warming up with each request once.
async fn read(bed: &Bed, server: &Server, questions: Vec<Vec<u8>>) -> Result<f64, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut length = 0;
    for question in &questions {
        let reply = connection.ask(question).await?;
        reply.succeeded()?;
        length = reply.body.len();
    }
    let answer = server.ask("GET", PATH, "").await?;
    expect_rows(PATH, &answer.json, INSTANCES)?;
    if answer.length != length {
        return Err(format!("a token sees {length} bytes instead of {}", answer.length));
    }
    server.rest().await?;
    let own = |client| questions.iter().skip(client % questions.len()).step_by(CLIENTS).cloned();
    let readers = (0..CLIENTS).map(|client| Reader::new(own(client).collect(), length));
    let (_, _, cpu) = measured(server, readers.collect(), bed.window).await?;
    Ok(cpu)
}

fn question(token: Option<&str>) -> Vec<u8> {
    let token = token.map(|token| format!("X-Consul-Token: {token}\r\n")).unwrap_or_default();
    format!("GET {PATH} HTTP/1.1\r\nHost: 127.0.0.1\r\n{token}\r\n").into_bytes()
}

fn secret(number: usize) -> String {
    format!("5ec2e700-0000-4000-8000-{number:012}")
}

async fn put_policies(server: &Server, count: usize) -> Result<(), String> {
    let reader = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let reader = json!({ "Name": "reader", "Rules": reader }).to_string();
    server.ask_until_done("PUT", "/v1/acl/policy", &reader).await?;
    put(server, "/v1/acl/policy", count, |number| {
        let rules = ["service", "key", "session"]
            .map(|what| format!(r#"{what}_prefix "team-{number}-" {{ policy = "write" }}"#));
        json!({ "Name": policy(number), "Rules": rules.join("\n") }).to_string()
    })
    .await
}

fn policy(number: usize) -> String {
    format!("team-{number}")
}

async fn put_tokens(server: &Server, count: usize, policies: usize) -> Result<(), String> {
    put(server, "/v1/acl/token", count, |number| {
        let mut names = vec!["reader".to_owned()];
        names.extend([0, 7, 13].map(|step| policy((number + step) % policies)));
        let links: Vec<_> = names.iter().map(|name| json!({ "Name": name })).collect();
        json!({ "SecretID": secret(number), "Policies": links }).to_string()
    })
    .await
}

/// Sends `count` PUT requests to `path` over several connections.
async fn put(
    server: &Server,
    path: &str,
    count: usize,
    body: impl Fn(usize) -> String,
) -> Result<(), String> {
    let change = |client: usize| {
        let body = &body;
        async move {
            let mut connection = Connection::open(server.ports.http).await?;
            for number in (client..count).step_by(TOGETHER) {
                let reply = connection.ask(&request("PUT", path, &body(number))).await?;
                reply.succeeded().map_err(|why| format!("PUT {path} {why}"))?;
            }
            Ok::<_, String>(())
        }
    };
    let done = futures_util::future::join_all((0..TOGETHER).map(change)).await;
    done.into_iter().collect()
}

struct Reader {
    questions: Vec<Vec<u8>>,
    next: usize,
    length: usize,
}

impl Reader {
    const fn new(questions: Vec<Vec<u8>>, length: usize) -> Self {
        Self { questions, next: 0, length }
    }
}

impl Job for Reader {
    fn request(&mut self) -> &[u8] {
        self.next = (self.next + 1) % self.questions.len();
        &self.questions[self.next]
    }

    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        reply.succeeded()?;
        match reply.body.len() == self.length {
            true => Ok(()),
            false => Err(format!("{} bytes instead of {}", reply.body.len(), self.length)),
        }
    }
}
