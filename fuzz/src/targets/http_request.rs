//! Fuzzes complete HTTP requests against an in-memory agent (`http_api::HttpApi`). Covers every
//! endpoint that has no external side effects.
//!
//! The input resembles HTTP: a line with the method and path, then headers, a blank line and a
//! body.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use agent::Agent;
use bytes::Bytes;
use http::{Request, StatusCode};
use http_api::HttpApi;
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use product_tests::ports;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "GET /v1/",
    "PUT /v1/",
    "DELETE /v1/",
    "POST /v1/",
    "catalog/nodes",
    "catalog/services",
    "catalog/service/web",
    "catalog/register",
    "health/service/web",
    "health/state/any",
    "kv/a",
    "config/service-defaults/web",
    "config",
    "connect/intentions/exact?source=web&destination=db",
    "connect/intentions/check",
    "peering/token",
    "peerings",
    "agent/services",
    "agent/connect/authorize",
    "internal/ui/nodes",
    "partition",
    "namespace",
    "?filter=",
    "&peer=beta",
    "&passing",
    "&recurse",
    "&keys&separator=/",
    "&raw",
    "&cas=1",
    "&pretty",
    "&stale",
    "&cached",
    "&index=1",
    "&ns=a",
    "&partition=default",
    "&merge-central-config",
    " HTTP/1.1",
    "\nX-Consul-Namespace: a",
    "\n\n{",
    "Node==a",
];

/// Paths that are skipped because they would stop the agent, or make it connect to an address, run
/// a command or read a file named in the request.
const EXCLUDED_PATHS: &[&str] = &[
    "/v1/agent/leave",
    "/v1/agent/join/",
    "/v1/agent/force-leave/",
    "/v1/agent/reload",
    "/v1/agent/check/register",
    "/v1/agent/service/register",
    "/v1/peering/establish",
];

/// Number of requests after which the agent is replaced, to discard accumulated state.
const MAX_REQUESTS_PER_AGENT: u32 = 3_000;

/// Request timeout. Only a blocking query could take this long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks that every request completes in time, JSON bodies are valid, redirects are same-origin
/// and error lines are bounded.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    if let Some(request) = parse_request(data) {
        let mut dev_agent = DEV_AGENT.lock().unwrap_or_else(PoisonError::into_inner);
        if dev_agent
            .as_ref()
            .is_none_or(|dev_agent| dev_agent.requests_served >= MAX_REQUESTS_PER_AGENT)
        {
            if let Some(old) = dev_agent.take() {
                old.shutdown();
            }
            *dev_agent = Some(DevAgent::start(""));
        }
        if let Some(dev_agent) = dev_agent.as_mut() {
            dev_agent.check_response(request, data);
        }
    }
}

/// Parses the input into a request, or returns `None` if it is malformed or excluded.
fn parse_request(data: &[u8]) -> Option<Request<Full<Bytes>>> {
    let end = data.windows(2).position(|pair| pair == b"\n\n");
    let (head, body) = data.split_at(end.unwrap_or(data.len()));
    let body = body.get(2..).unwrap_or_default();
    let mut lines = invariant::as_utf8(head)?.split('\n');
    let mut request_line = lines.next()?.split(' ');
    let method = request_line.next()?;
    let target = request_line.next()?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    if EXCLUDED_PATHS.iter().any(|excluded| path.starts_with(excluded.trim_end_matches('/'))) {
        return None;
    }
    // Prepend `wait=1ms` so that no request blocks for long. The server uses the first `wait`
    // parameter.
    let mut request = Request::builder().method(method).uri(format!("{path}?wait=1ms&{query}"));
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        request = request.header(name, value.trim());
    }
    request.body(Full::from(body.to_vec())).ok()
}

static DEV_AGENT: Mutex<Option<DevAgent>> = Mutex::new(None);

/// A single dev-mode agent.
pub(super) struct DevAgent {
    pub(super) runtime: Runtime,
    pub(super) agent: Agent,
    api: HttpApi,
    requests_served: u32,
}

impl DevAgent {
    pub(super) fn start(extra_hcl: &str) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("the runtime starts");
        let hcl = format!(
            "bind_addr = \"127.0.0.1\" node_name = \"fuzz\" ports {{ http = -1 https = -1 dns = -1 grpc = {} grpc_tls = {} }} {extra_hcl}",
            ports::free_port(),
            ports::free_port(),
        );
        let args = config::parse_args(&["-dev", "-hcl", &hcl]).expect("flags");
        let (mut config, _) = agent::load(&args).expect("valid configuration");
        config.cluster.rpc_bind.set_port(0);
        config.cluster.serf_lan_bind.set_port(0);
        let (agent, _) = runtime.block_on(Agent::start(args, config)).expect("the agent starts");
        let api = HttpApi::new(agent.clone());
        let mut dev_agent = Self { runtime, agent, api, requests_served: 0 };
        let ready = |dev_agent: &mut Self| {
            let request =
                Request::put("/v1/kv/ready").body(Full::default()).expect("valid request");
            dev_agent.send(request).0 == StatusCode::OK
        };
        assert!((0..1_000_000).any(|_| ready(&mut dev_agent)), "the agent never became leader");
        dev_agent
    }

    pub(super) fn shutdown(self) {
        self.runtime.block_on(self.agent.shutdown());
    }

    /// Sends `request` to the agent and returns the response's status, content type, redirect
    /// location and body. The body is empty for streaming or compressed responses.
    fn send(&mut self, request: Request<Full<Bytes>>) -> (StatusCode, String, String, Bytes) {
        self.requests_served += 1;
        let response = self.runtime.block_on(async {
            tokio::time::timeout(REQUEST_TIMEOUT, async {
                let (parts, body) = self.api.respond(request).await.into_parts();
                let text = |name: &str| {
                    let value = parts.headers.get(name).map(|value| value.as_bytes());
                    String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
                };
                let compressed = parts.headers.contains_key("content-encoding");
                let is_complete = body.size_hint().exact().is_some() && !compressed;
                let bytes = if is_complete {
                    body.collect().await.expect("the body is readable").to_bytes()
                } else {
                    Bytes::new()
                };
                let content_type = if is_complete { text("content-type") } else { String::new() };
                (parts.status, content_type, text("location"), bytes)
            })
            .await
        });
        response.expect("the request timed out")
    }

    fn check_response(&mut self, request: Request<Full<Bytes>>, data: &[u8]) {
        let target = request.uri().to_string();
        let (status, content_type, location, body) = self.send(request);
        if content_type == "application/json" && !body.is_empty() {
            assert!(
                serde_json::from_slice::<Value>(&body).is_ok(),
                "{target}: invalid JSON: {body:?}"
            );
        }
        if status.is_redirection() {
            let is_same_origin = location.starts_with('/') && !location.starts_with("//");
            assert!(is_same_origin, "{target} redirects to {location}");
        }
        if status.is_client_error() || status.is_server_error() {
            let text = String::from_utf8_lossy(&body);
            // Config entry errors list one problem per line.
            for line in text.lines().filter(|line| !line.trim().is_empty()) {
                invariant::assert_one_line(line, data);
            }
            let input = String::from_utf8_lossy(data);
            for marker in ["panicked", "mismatch", "poisoned"] {
                assert!(
                    !text.contains(marker) || input.contains(marker),
                    "{target}: {status} {text}"
                );
            }
        }
    }
}
