//! Writes keys, renews a lock and competes for it, through each agent of a cluster in turn. No
//! request is retried.

use std::sync::{Arc, Mutex};

use product_tests::agent::Agent;
use product_tests::http;
use product_tests::mesh::{MANAGEMENT_TOKEN, MeshCluster, Traffic};
use serde_json::{Value, json};

pub(super) struct Writes {
    traffic: Traffic,
    /// Locked during each round of requests.
    writer: Arc<Mutex<Writer>>,
}

struct Writer {
    ports: Vec<u16>,
    /// HTTP port of an agent that is restarting.
    avoided: Option<u16>,
    /// Number of acknowledged keys, which are numbered from 0.
    written: usize,
    /// The session that holds the lock.
    holder: String,
    /// A session that must never get the lock.
    contender: String,
}

fn key(number: usize) -> String {
    format!("load/{number:08}")
}

impl Writer {
    fn run_round(&mut self) -> Result<(), String> {
        let mut ports = self.ports.iter().copied().cycle().skip(self.written % self.ports.len());
        let port = ports.find(|port| Some(*port) != self.avoided).unwrap();
        let expect = |method: &str, path: String, body: &str, expected: &str| {
            let reply =
                http::request_with_token(Some(MANAGEMENT_TOKEN), port, method, &path, body)?;
            if reply.status == 200 && reply.body.contains(expected) {
                return Ok(());
            }
            Err(format!("{method} {path} on port {port}: {} {}", reply.status, reply.body))
        };
        let key = key(self.written);
        // With `cas=0`, a write that is applied twice returns false.
        expect("PUT", format!("/v1/kv/{key}?cas=0"), &key, "true")?;
        self.written += 1;
        expect("GET", format!("/v1/kv/{key}?raw"), "", &key)?;
        expect("PUT", format!("/v1/session/renew/{}", self.holder), "", &self.holder)?;
        expect("PUT", format!("/v1/kv/lock?acquire={}", self.contender), "", "false")
    }
}

impl Writes {
    pub(super) fn start(cluster: &MeshCluster) -> Self {
        let [holder, contender] = [json!({"TTL": "60s"}), json!({})].map(|session| {
            // A session needs its node, which the leader registers after the agent has joined.
            let created = cluster.datacenter.wait("a session is created", || {
                cluster.agent().request_json("PUT", "/v1/session/create", &session.to_string())
            });
            created["ID"].as_str().unwrap().to_owned()
        });
        let acquire = format!("/v1/kv/lock?acquire={holder}");
        assert_eq!(cluster.request("PUT", &acquire, &Value::Null), true);
        let ports = cluster.datacenter.agents().map(|agent| agent.spec.http_port).collect();
        let writer = Writer { ports, avoided: None, written: 0, holder, contender };
        let writer = Arc::new(Mutex::new(writer));
        let shared = Arc::clone(&writer);
        Self { traffic: Traffic::start(move || shared.lock().unwrap().run_round()), writer }
    }

    /// Waits for the current round, and then sends no requests to `agent`.
    pub(super) fn avoid(&self, agent: Option<&Agent>) {
        self.writer.lock().unwrap().avoided = agent.map(|agent| agent.spec.http_port);
    }

    /// Asserts that no request has failed, and that every agent has the lock and all keys.
    pub(super) fn verify(&self, cluster: &MeshCluster) {
        self.traffic.wait_for_calls(cluster.datacenter.agents().count() + 1);
        assert_eq!(self.traffic.tally().first_error, None, "a write failed in {}", cluster.name);
        let written = self.writer.lock().unwrap().written;
        let holder = self.writer.lock().unwrap().holder.clone();
        let expected: Vec<Value> = (0..written).map(|number| key(number).into()).collect();
        for agent in cluster.datacenter.agents() {
            let node = &agent.spec.node;
            let keys = agent.request_json("GET", "/v1/kv/load/?keys", "").unwrap();
            assert!(keys.as_array().unwrap().starts_with(&expected), "{node} lacks a key");
            let lock = agent.request_json("GET", "/v1/kv/lock", "").unwrap();
            assert_eq!(lock[0]["Session"], holder, "{node}");
            assert_eq!(lock[0]["LockIndex"], 1, "{node}");
        }
    }
}
