//! A server with default-deny ACLs whose handlers tests call directly.

use std::time::Duration;

use agent::Agent;
use bytes::Bytes;
use consul_format::{GoValue, Value};
use http_api::HttpApi;
use serde_json::{Value as Json, json};
use server::ReadOptions;

use super::METHODS;
use crate::call::{Call, caller};

pub(crate) const ROOT: &str = "root";
/// The secret of the token whose rules [`TestServer::grant`] sets.
pub(super) const USER: &str = "aaaaaaaa-0000-4000-8000-000000000001";
pub(super) const USER_ACCESSOR: &str = "aaaaaaaa-0000-4000-8000-000000000002";

pub(crate) struct TestServer(pub(crate) Agent);

impl TestServer {
    pub(crate) async fn start() -> Self {
        let hcl = r#"node_name = "server" bind_addr = "127.0.0.1"
            ports { http = -1 https = -1 dns = -1 grpc = -1 grpc_tls = -1 }
            acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
        let args = config::parse_args(&["-dev", "-hcl", hcl]).unwrap();
        let (mut config, _) = agent::load(&args).unwrap();
        config.cluster.rpc_bind.set_port(0);
        config.cluster.serf_lan_bind.set_port(0);
        let server = Self(Box::pin(Agent::start(args, config)).await.unwrap().0);
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        let started = ticks.tick().await;
        while server.0.cluster().identify(&caller(ROOT)).is_err() {
            assert!(ticks.tick().await - started < Duration::from_secs(60), "no management token");
        }
        let token = json!({"AccessorID": USER_ACCESSOR, "SecretID": USER});
        server.http("PUT", "/v1/acl/token", token).await;
        server
    }

    pub(super) async fn http(&self, method: &str, path: &str, body: Json) {
        let request = http::Request::builder().method(method).uri(path);
        let request = request.header("x-consul-token", ROOT).body(body.to_string()).unwrap();
        assert_eq!(HttpApi::new(self.0.clone()).respond(request).await.status(), 200, "{path}");
    }

    /// Replaces the permissions of [`USER`] with rules such as `key_prefix "a" read`.
    pub(super) async fn grant(&self, rules: &[&str]) {
        let rules = rules.iter().filter_map(|rule| rule.rsplit_once(' '));
        let rules: Vec<_> =
            rules.map(|(on, level)| format!("{on} {{ policy = {level:?} }}")).collect();
        let name = format!("p{}", rand::random::<u64>());
        self.http("PUT", "/v1/acl/policy", json!({"Name": name, "Rules": rules.join("\n")})).await;
        let path = format!("/v1/acl/token/{USER_ACCESSOR}");
        self.http("PUT", &path, json!({"Policies": [{"Name": name}]})).await;
    }

    pub(super) fn new_call(&self, token: &str, bytes: Vec<u8>) -> Call {
        Call {
            agent: self.0.clone(),
            remote: ([127, 0, 0, 1], 1).into(),
            caller: caller(token),
            options: ReadOptions::default(),
            bytes: Bytes::from(bytes),
        }
    }

    pub(super) async fn call_raw(
        &self,
        token: &str,
        name: &str,
        body: GoValue,
    ) -> Result<Vec<u8>, String> {
        let method = METHODS.iter().find(|method| method.name == name).unwrap();
        let call = self.new_call(token, body.to_bytes());
        let reply = (method.handler)(&call).await.map_err(|error| error.0)?;
        Ok([&reply.head[..], &reply.shared[..]].concat())
    }

    pub(super) async fn call(
        &self,
        token: &str,
        name: &str,
        body: impl Into<GoValue>,
    ) -> Result<Json, String> {
        let bytes = self.call_raw(token, name, body.into()).await?;
        Ok(Value::read(&mut &bytes[..]).unwrap().json().unwrap())
    }

    /// Registers a Connect-native instance of `web` whose ID is also its tag.
    pub(super) async fn register(&self, node: &str, id: &str, status: &str) {
        let body = json!({"Node": node, "Address": "192.0.2.1", "NodeMeta": {"name": node},
            "Service": {"ID": id, "Service": "web", "Tags": [id], "Port": 1, "Connect": {"Native": true}},
            "Check": {"CheckID": id, "ServiceID": id, "Status": status}});
        self.call(ROOT, "Catalog.Register", body).await.unwrap();
    }
}
