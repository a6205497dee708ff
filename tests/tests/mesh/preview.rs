//! Previews of writes, and the check that a preview stores nothing. `generated` compares their
//! predictions with real calls.

mod dry_run;
mod route;

use product_tests::http::{self, HttpReply};
use product_tests::mesh::{self, MeshCluster};
use serde_json::{Value, json};

/// The header with the index of the write that would be rejected.
pub(crate) const REJECTED_REQUEST: &str = "X-Consul-Preview-Request";

/// The kinds of config entry that the tests preview.
pub(crate) const KINDS: [&str; 8] = [
    "exported-services",
    "mesh",
    "proxy-defaults",
    "service-defaults",
    "service-intentions",
    "service-resolver",
    "service-router",
    "service-splitter",
];

/// An HTTP request that changes the store.
#[derive(Debug, Clone)]
pub(crate) struct Write {
    method: &'static str,
    path: String,
    /// `Null` for none.
    body: Value,
}

impl Write {
    pub(crate) fn new(method: &'static str, path: &str, body: Value) -> Self {
        Self { method, path: path.to_owned(), body }
    }

    pub(crate) fn config(entry: Value) -> Self {
        Self::new("PUT", "/v1/config", entry)
    }

    pub(crate) fn delete(path: &str) -> Self {
        Self::new("DELETE", path, Value::Null)
    }

    pub(crate) fn send(&self, cluster: &MeshCluster, token: &str) -> Result<HttpReply, String> {
        let body = if self.body.is_null() { String::new() } else { self.body.to_string() };
        let port = cluster.agent().spec.http_port;
        http::request_with_token(Some(token), port, self.method, &self.path, &body)
    }

    fn to_json(&self) -> Value {
        let mut request = json!({"Method": self.method, "Path": self.path});
        if !self.body.is_null() {
            request["Body"] = self.body.clone();
        }
        request
    }
}

/// Previews `writes`, and panics if that changes the state.
pub(crate) fn preview(cluster: &MeshCluster, token: &str, writes: &[Write]) -> HttpReply {
    let requests: Value = writes.iter().map(Write::to_json).collect();
    let write = Write::new("POST", "/v1/preview", json!({"Requests": requests}));
    without_effect(cluster, || write.send(cluster, token).unwrap())
}

/// Runs `action`, and panics if it changes an object or appends to the Raft log.
///
/// Health checks also append to the log, so `action` is repeated until the log has not grown.
fn without_effect<T>(cluster: &MeshCluster, mut action: impl FnMut() -> T) -> T {
    let before = stored_objects(cluster);
    mesh::wait("the action leaves the Raft log alone", || {
        let first = last_log_index(cluster);
        let result = action();
        let last = last_log_index(cluster);
        assert_eq!(stored_objects(cluster), before, "the action has changed the state");
        if first == last { Ok(result) } else { Err(format!("it grew from {first} to {last}")) }
    })
}

fn last_log_index(cluster: &MeshCluster) -> u64 {
    let description = cluster.datacenter.leader().request_json("GET", "/v1/agent/self", "");
    description.unwrap()["Stats"]["raft"]["last_log_index"].as_str().unwrap().parse().unwrap()
}

/// Returns the leader's config entries, terms and peerings, without the state of their streams.
fn stored_objects(cluster: &MeshCluster) -> Vec<Value> {
    let leader = cluster.datacenter.leader();
    let read = |path: &str| {
        mesh::wait(path, || match leader.request("GET", path, "")? {
            reply if reply.status == 200 => Ok(reply.json()),
            // Consul has no terms.
            reply if reply.status == 404 && path.ends_with("terms") => Ok(Value::Null),
            reply => Err(reply.body),
        })
    };
    let mut objects = KINDS.map(|kind| read(&format!("/v1/config/{kind}"))).to_vec();
    objects.push(read("/v1/operator/peering-terms"));
    // A deleted peering disappears in the background.
    let peerings = read("/v1/peerings");
    let live = peerings.as_array().unwrap().iter().filter(|it| it["State"] != "DELETING");
    objects.extend(live.map(|it| json!([it["ID"], it["Name"], it["Group"], it["Meta"]])));
    objects
}
