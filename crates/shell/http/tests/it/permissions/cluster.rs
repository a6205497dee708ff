//! Test fixture: a cluster with default-deny ACLs.

use std::{collections::BTreeMap, time::Duration};

use agent::Agent;
use bytes::Bytes;
use http::Request;
use http_api::{HttpApi, ReplyBody};
use http_body_util::{BodyExt, Full};
use product_tests::{poll::WAIT_TIMEOUT, ports};
use serde_json::{Value, json};
use tokio::time::{Instant, interval, timeout};

use super::table::TableRequest;
use crate::cluster::TestResponse;

/// Secret of the management token. Legacy secrets need not be UUIDs.
pub(super) const MANAGEMENT_TOKEN: &str = "root";

/// A single agent with ACLs enabled.
pub(super) struct DefaultDenyCluster {
    pub(super) agent: Agent,
    api: HttpApi,
    /// Token secrets, keyed by the token names used in the permission table.
    secrets: BTreeMap<String, Option<String>>,
}

impl DefaultDenyCluster {
    pub(super) async fn start() -> Self {
        Self::with_config(|_| ()).await
    }

    /// Starts the agent after applying `change` to its configuration.
    pub(super) async fn with_config(change: impl FnOnce(&mut config::AgentConfig)) -> Self {
        let (grpc, grpc_tls) = (ports::free_port(), ports::free_port());
        let hcl = format!(
            "node_name = \"alpha-node\" bind_addr = \"127.0.0.1\"
            ports {{ http = -1 https = -1 dns = -1 grpc = {grpc} grpc_tls = {grpc_tls} }}
            acl {{ enabled = true default_policy = \"deny\"
                tokens {{ initial_management = \"{MANAGEMENT_TOKEN}\" }} }}"
        );
        let args = config::parse_args(&["-dev", "-hcl", &hcl]).unwrap();
        let (mut config, _) = agent::load(&args).unwrap();
        ports::use_ephemeral([&mut config.cluster.rpc_bind, &mut config.cluster.serf_lan_bind]);
        change(&mut config);
        let (agent, _) = Agent::start(args, config).await.unwrap();
        let secrets =
            [("management", Some(MANAGEMENT_TOKEN)), ("nobody", None), ("unknown", Some("?"))];
        let secrets = secrets.map(|(name, secret)| (name.to_owned(), secret.map(str::to_owned)));
        let fixture = Self { api: HttpApi::new(agent.clone()), agent, secrets: secrets.into() };
        // With an initial management token configured, even an immediate bootstrap is rejected.
        let bootstrap = fixture.call("PUT", "/v1/acl/bootstrap", String::new(), None).await;
        assert_eq!(bootstrap.status, 403, "{bootstrap:?}");
        fixture.wait_for_body_containing("/v1/catalog/nodes", "consul-version").await;
        fixture.wait_for_body_containing("/v1/connect/ca/roots", "BEGIN").await;
        fixture
    }

    pub(super) fn token_names(&self) -> impl Iterator<Item = &str> {
        self.secrets.keys().map(String::as_str)
    }

    pub(super) fn secret(&self, name: &str) -> Option<&str> {
        self.secrets[name].as_deref()
    }

    /// Sends a request from the permission table, replacing the placeholder `NEW` with a unique
    /// name derived from `number`.
    pub(super) async fn send_table_request(
        &self,
        request: &TableRequest,
        number: usize,
        token: Option<&str>,
    ) -> TestResponse {
        let new = |text: &str| text.replace("NEW", &format!("new-{number}"));
        let response =
            self.call(request.method, &new(request.path), new(request.body), token).await;
        let body = response.body.replace(&format!("new-{number}"), "new");
        TestResponse { body, ..response }
    }

    pub(super) async fn call(
        &self,
        method: &str,
        path: &str,
        body: String,
        token: Option<&str>,
    ) -> TestResponse {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(token) = token {
            request = request.header("x-consul-token", token);
        }
        let request = request.body(Full::<Bytes>::from(body)).unwrap();
        let (parts, body) = self.api.respond(request).await.into_parts();
        let text = |value: &http::HeaderValue| value.to_str().unwrap().to_owned();
        let headers =
            parts.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect();
        // Limit the time spent reading the body, because the monitor endpoint streams forever.
        let bytes = timeout(Duration::from_millis(50), body.collect());
        let bytes = bytes.await.map_or_else(|_| Bytes::new(), |body| body.unwrap().to_bytes());
        let body = String::from_utf8_lossy(&bytes).into_owned();
        TestResponse { status: parts.status.as_u16(), headers, body }
    }

    /// Opens a streaming response.
    pub(super) async fn open_stream(&self, path: &str, token: &str) -> http::Response<ReplyBody> {
        let request = Request::get(path).header("x-consul-token", token);
        self.api.respond(request.body(Full::<Bytes>::default()).unwrap()).await
    }

    /// Returns the `/v1/acl/token/ACCESSOR` path of the token that has the given secret.
    pub(super) async fn token_path(&self, secret: &str) -> String {
        let self_token = self.call("GET", "/v1/acl/token/self", String::new(), Some(secret)).await;
        format!("/v1/acl/token/{}", self_token.json()["AccessorID"].as_str().unwrap())
    }

    async fn wait_for_body_containing(&self, path: &str, needle: &str) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut ticker = interval(Duration::from_millis(20));
        loop {
            ticker.tick().await;
            let response = self.call("GET", path, String::new(), Some(MANAGEMENT_TOKEN)).await;
            if response.body.contains(needle) {
                return;
            }
            assert!(Instant::now() < deadline, "timed out polling {path}: {response:?}");
        }
    }

    /// Creates a token and returns its secret. If `rules` is not empty, the token gets a new policy
    /// with those rules; otherwise `links` is used as the token's request body.
    pub(super) async fn create_token(&self, name: &str, rules: &str, links: Value) -> String {
        let mut token = links;
        if !rules.is_empty() {
            let name = name.replace([':', '+'], "-");
            let policy = json!({"Name": name, "Rules": rules}).to_string();
            let created = self.call("PUT", "/v1/acl/policy", policy, Some(MANAGEMENT_TOKEN)).await;
            assert_eq!(created.status, 200, "{created:?}");
            token = json!({"Policies": [{"Name": name}]});
        }
        let created =
            self.call("PUT", "/v1/acl/token", token.to_string(), Some(MANAGEMENT_TOKEN)).await;
        assert_eq!(created.status, 200, "{created:?}");
        created.json()["SecretID"].as_str().unwrap().to_owned()
    }

    /// Creates one token for each ACL resource and access level. Each token's rule applies to all
    /// names of that resource.
    pub(super) async fn create_tokens(&mut self) {
        let mut tokens: Vec<(String, String, Value)> = Vec::new();
        for level in ["read", "write"] {
            for resource in ["acl", "keyring", "mesh", "operator", "peering"] {
                let rules = format!("{resource} = \"{level}\"");
                tokens.push((format!("{resource}:{level}"), rules, json!({})));
            }
            for resource in ["agent", "event", "key", "node", "query", "service", "session"] {
                let rules = format!("{resource}_prefix \"\" {{ policy = \"{level}\" }}");
                tokens.push((format!("{resource}:{level}"), rules, json!({})));
            }
            let rules =
                format!("service_prefix \"\" {{ policy = \"deny\" intentions = \"{level}\" }}");
            tokens.push((format!("intentions:{level}"), rules, json!({})));
        }
        let both =
            "node_prefix \"\" { policy = \"read\" } service_prefix \"\" { policy = \"read\" }";
        tokens.push(("node+service:read".into(), both.into(), json!({})));
        for (name, links) in [
            ("read-only", json!({"Policies": [{"Name": "builtin/global-read-only"}]})),
            ("web-identity", json!({"ServiceIdentities": [{"ServiceName": "web"}]})),
            (
                "node-identity",
                json!({"NodeIdentities": [{"NodeName": "alpha-node", "Datacenter": "dc1"}]}),
            ),
        ] {
            tokens.push((name.to_owned(), String::new(), links));
        }
        for (name, rules, links) in tokens {
            let secret = self.create_token(&name, &rules, links).await;
            self.secrets.insert(name, Some(secret));
        }
        self.create_other_partition_tokens().await;
    }

    async fn create_other_partition_tokens(&mut self) {
        self.put("/v1/partition", json!({"Name": "other"}), MANAGEMENT_TOKEN).await;
        let path = "/v1/acl/policy/name/global-management";
        let all = self.call("GET", path, String::new(), Some(MANAGEMENT_TOKEN)).await.json();
        let all = all["Rules"].as_str().unwrap();
        let partition_rules = format!("partition \"other\" {{\n{all}\n}}");
        for (name, partition, rules) in
            [("inside", "other", all), ("about", "default", &*partition_rules)]
        {
            let policy = json!({"Name": name, "Rules": rules});
            self.put(&format!("/v1/acl/policy?partition={partition}"), policy, MANAGEMENT_TOKEN)
                .await;
            let links = json!({"Policies": [{"Name": name}]});
            let token = self
                .put(&format!("/v1/acl/token?partition={partition}"), links, MANAGEMENT_TOKEN)
                .await;
            let secret = token["SecretID"].as_str().unwrap();
            // The token works in its own partition.
            self.put("/v1/kv/own?partition=other", json!(1), secret).await;
            self.secrets.insert(format!("wrong-partition:{name}"), Some(secret.to_owned()));
        }
    }

    /// Sends a `PUT` and asserts that it succeeds.
    pub(super) async fn put(&self, path: &str, body: Value, token: &str) -> Value {
        let response = self.call("PUT", path, body.to_string(), Some(token)).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        if response.body.is_empty() { Value::Null } else { response.json() }
    }
}
