//! Test fixture: a single-agent cluster whose HTTP API is called in process.

use std::{collections::BTreeMap, path::Path, time::Duration};

use agent::Agent;
use bytes::Bytes;
use http::Request;
use http_api::HttpApi;
use http_body_util::{BodyExt, Full};
use model::acl::{AclSettings, DefaultPolicy};
use product_tests::{poll::WAIT_TIMEOUT, ports};
use serde_json::Value;
use tokio::time::{Instant, interval};

/// A buffered HTTP response.
#[derive(Clone, Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: u16,
    /// Headers keyed by lowercase name.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
}

impl TestResponse {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    pub(crate) fn index(&self) -> u64 {
        self.headers["x-consul-index"].parse().unwrap()
    }

    pub(crate) fn status_and_body(&self) -> (u16, &str) {
        (self.status, &self.body)
    }
}

/// A single-agent cluster. In responses, the agent's real ports are replaced by the ports used in
/// the Consul recordings.
pub(crate) struct Cluster {
    pub(crate) agent: Agent,
    pub(crate) api: HttpApi,
    ports: Vec<(u16, u16)>,
}

impl Cluster {
    /// Starts an agent with the same configuration as cluster `alpha` or `beta` in the fixtures
    /// recorded from Consul.
    pub(crate) async fn start_matching_fixtures(name: &str) -> Self {
        let (datacenter, digit) = if name == "alpha" { ("dc1", 1) } else { ("dc2", 2) };
        let id = "8-4-4-4-12"
            .split('-')
            .map(|length| digit.to_string().repeat(length.parse().unwrap()))
            .collect::<Vec<_>>()
            .join("-");
        let base = digit * 10_000 + 8_000;
        let identity = format!("node_name = \"{name}-node\" node_id = \"{id}\"");
        Self::start(datacenter, base, &identity).await
    }

    /// Starts an agent with additional HCL settings.
    pub(crate) async fn with_config(settings: &str) -> Self {
        Self::start("dc1", 18_000, settings).await
    }

    /// Starts a default-deny agent with `secret` as its initial management token.
    pub(crate) async fn with_token(datacenter: &str, secret: &str) -> Self {
        Self::with_token_and_config(datacenter, secret, "").await
    }

    pub(crate) async fn with_token_and_config(datacenter: &str, secret: &str, hcl: &str) -> Self {
        let settings = format!("node_name = \"own\" {hcl}");
        let mut acl = AclSettings { enabled: true, ..AclSettings::default() };
        acl.default_policy = DefaultPolicy::Deny;
        acl.initial_management = Some(model::Secret::new(secret.to_owned()));
        let cluster = Self::launch(datacenter, 18_000, &settings, Some(acl)).await;
        cluster
            .poll_until("/v1/connect/ca/roots", |response| response.body.contains("BEGIN"))
            .await;
        let self_path = format!("/v1/acl/token/self?token={secret}");
        cluster.poll_until(&self_path, |response| response.status == 200).await;
        cluster
    }

    /// Starts a default-deny agent whose ACLs are not yet bootstrapped.
    pub(crate) async fn with_acls() -> Self {
        let mut acl = AclSettings { enabled: true, ..AclSettings::default() };
        acl.default_policy = DefaultPolicy::Deny;
        let cluster = Self::launch("dc1", 18_000, "", Some(acl)).await;
        // Poll the CA roots to detect readiness. They are readable without a token, whereas ACLs
        // would filter node lists to empty.
        cluster
            .poll_until("/v1/connect/ca/roots", |response| response.body.contains("BEGIN"))
            .await;
        cluster
    }

    async fn start(datacenter: &str, base: u16, settings: &str) -> Self {
        let cluster = Self::launch(datacenter, base, settings, None).await;
        let nodes = "/v1/catalog/nodes?partition=default";
        cluster.poll_until(nodes, |response| response.body.contains("consul-version")).await;
        cluster
            .poll_until("/v1/connect/ca/roots", |response| response.body.contains("BEGIN"))
            .await;
        cluster
    }

    /// Starts an agent with a reloadable configuration file.
    pub(crate) async fn from_file(file: &Path) -> Self {
        let ports = (ports::free_port(), ports::free_port());
        let hcl = format!(
            "bind_addr = \"127.0.0.1\" ports {{ http = -1 dns = -1 grpc = {} grpc_tls = {} }}",
            ports.0, ports.1
        );
        let args = ["-dev", "-hcl", &hcl, "-config-file", file.to_str().unwrap()];
        let cluster = Self::from_args(&args, 18_000, ports, None).await;
        cluster
            .poll_until("/v1/connect/ca/roots", |response| response.body.contains("BEGIN"))
            .await;
        cluster
    }

    async fn launch(datacenter: &str, base: u16, settings: &str, acl: Option<AclSettings>) -> Self {
        let (grpc, grpc_tls) = (ports::free_port(), ports::free_port());
        let hcl = format!(
            "datacenter = \"{datacenter}\" bind_addr = \"127.0.0.1\" {settings}
            ports {{ http = -1 https = -1 dns = -1 grpc = {grpc} grpc_tls = {grpc_tls}
                server = {} serf_lan = {} serf_wan = {} }}",
            base + 300,
            base + 301,
            base + 302
        );
        Self::from_args(&["-dev", "-hcl", &hcl], base, (grpc, grpc_tls), acl).await
    }

    async fn from_args(
        args: &[&str],
        base: u16,
        (grpc, grpc_tls): (u16, u16),
        acl: Option<AclSettings>,
    ) -> Self {
        let args = config::parse_args(args).unwrap();
        let (mut config, _) = agent::load(&args).unwrap();
        ports::use_ephemeral([&mut config.cluster.rpc_bind, &mut config.cluster.serf_lan_bind]);
        // These agents share one WAN port. It is taken for all, so that none depends on a race.
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        config.cluster.serf_wan_bind =
            config.cluster.serf_wan_bind.and_then(|_| taken.local_addr().ok());
        if let Some(acl) = acl {
            config.acl = acl;
        }
        let (agent, _) = Agent::start(args, config).await.unwrap();
        let api = HttpApi::new(agent.clone());
        let ports = vec![(grpc, base + 502), (grpc_tls, base + 503)];
        Self { agent, api, ports }
    }

    /// Adds the port mappings of `other`, so that its ports are also replaced in this cluster's
    /// responses.
    pub(crate) fn add_port_mappings_from(&mut self, other: &Self) {
        self.ports.extend(other.ports.iter().copied());
    }

    /// Sends a single request.
    pub(crate) async fn call(&self, method: &str, path: &str, body: &str) -> TestResponse {
        let request = Request::builder().method(method).uri(path);
        self.send(request.body(Full::from(body.to_owned())).unwrap()).await
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.call("GET", path, "").await
    }

    pub(crate) async fn put(&self, path: &str, body: &str) -> TestResponse {
        self.call("PUT", path, body).await
    }

    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> TestResponse {
        let (parts, body) = self.api.respond(request).await.into_parts();
        let text = |value: &http::HeaderValue| value.to_str().unwrap().to_owned();
        let headers =
            parts.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect();
        let bytes = body.collect().await.unwrap().to_bytes();
        let body = String::from_utf8_lossy(&bytes).into_owned();
        TestResponse {
            status: parts.status.as_u16(),
            headers,
            body: self.map_to_recorded_ports(body),
        }
    }

    /// Polls `path` until the response satisfies the predicate.
    pub(crate) async fn poll_until(
        &self,
        path: &str,
        predicate: impl Fn(&TestResponse) -> bool,
    ) -> TestResponse {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut ticker = interval(Duration::from_millis(20));
        loop {
            ticker.tick().await;
            let response = self.get(path).await;
            if predicate(&response) {
                return response;
            }
            assert!(Instant::now() < deadline, "timed out polling {path}: {response:?}");
        }
    }

    fn map_to_recorded_ports(&self, mut text: String) -> String {
        for (real, recorded) in &self.ports {
            for (before, after) in [(":", "\""), ("\"", "\"")] {
                let port = |port: u16| format!("{before}{port}{after}");
                text = text.replace(&port(*real), &port(*recorded));
            }
        }
        text
    }
}
