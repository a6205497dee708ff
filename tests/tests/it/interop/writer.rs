//! Registers instances directly in the catalog, on nodes without an agent. These writes are visible
//! as soon as they are acknowledged and survive a SIGKILL of the server.

use product_tests::http;
use serde_json::{Value, json};

use crate::peers::Cluster;

/// A client that registers instances in one cluster's catalog. It addresses the server by port, so
/// it stays usable across server restarts.
#[derive(Debug, Clone)]
pub(super) struct CatalogWriter {
    node: String,
    port: u16,
}

impl CatalogWriter {
    pub(super) fn for_cluster(cluster: &Cluster) -> Self {
        let spec = &cluster.agent.spec;
        Self { node: spec.node.clone(), port: spec.http_port }
    }

    /// Registers instance number `instance` of `service` on the node with the same number. The
    /// instance has one passing check and one check with `status`.
    pub(super) fn register(
        &self,
        service: &str,
        instance: usize,
        status: &str,
    ) -> Result<(), String> {
        let id = format!("{service}-{instance}");
        let check = |name: &str, status: &str| json!({ "CheckID": format!("{id}-{name}"), "Name": name, "Status": status, "ServiceID": id });
        let body = json!({
            "Node": self.node_name(instance),
            "Address": format!("10.0.0.{instance}"),
            "NodeMeta": { "rack": format!("r{instance}") },
            "Service": {
                "ID": id,
                "Service": service,
                "Address": format!("10.1.0.{instance}"),
                "Port": 8000 + instance,
                "Tags": ["v1", format!("i{instance}")],
                "Meta": { "instance": instance.to_string() },
                "Weights": { "Passing": 10, "Warning": 2 },
            },
            "Checks": [check("alive", "passing"), check("ready", status)],
        });
        self.put("/v1/catalog/register", &body)
    }

    pub(super) fn deregister(&self, service: &str, instance: usize) -> Result<(), String> {
        let id = format!("{service}-{instance}");
        let body = json!({ "Node": self.node_name(instance), "ServiceID": id });
        self.put("/v1/catalog/deregister", &body)
    }

    fn node_name(&self, instance: usize) -> String {
        format!("{}-{instance}", self.node)
    }

    fn put(&self, path: &str, body: &Value) -> Result<(), String> {
        let response = http::request(self.port, "PUT", path, &body.to_string())?;
        match response.status {
            200 => Ok(()),
            status => Err(format!("{} {path}: {status} {}", self.node, response.body.trim())),
        }
    }
}

/// Calls `task` for each number in `0..count`, on several threads. Sequential writes would be slow,
/// because Consul takes milliseconds per write.
pub(super) fn run_in_parallel(count: usize, task: impl Fn(usize) + Sync) {
    const THREADS: usize = 8;
    std::thread::scope(|scope| {
        for first in 0..THREADS {
            let task = &task;
            scope.spawn(move || (first..count).step_by(THREADS).for_each(task));
        }
    });
}
