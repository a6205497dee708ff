//! A service that is large enough for deltas. Each of its changes must reach the client agents and
//! the built-in proxies of both clusters, whichever releases they and the servers run.

use product_tests::mesh::{MeshCluster, ServiceSpec};
use product_tests::ports;
use serde_json::{Value, json};

pub(super) const POOL: &str = "pool";
/// Successive states of the only instance that accepts calls. `None` removes it.
pub(super) const STATES: [Option<&str>; 4] =
    [Some("passing"), Some("critical"), Some("passing"), None];
const NODE: &str = "external";
const LIVE_ID: &str = "live";
const FAILED_INSTANCES: usize = 12;

pub(super) struct Pool {
    /// Port of the proxy that accepts the live instance's calls.
    port: u16,
}

impl Pool {
    pub(super) fn register(cluster: &MeshCluster) -> Self {
        for number in 0..FAILED_INSTANCES {
            register(cluster, &format!("failed-{number}"), ports::free_port(), "critical");
        }
        Self { port: ports::free_port() }
    }

    /// Describes the instance whose sidecar accepts the calls. The sidecar does not listen on its
    /// registered port, so its own endpoint stays critical.
    pub(super) fn backend(&self, app_port: u16) -> ServiceSpec {
        ServiceSpec::new(POOL, app_port).proxy("Config", json!({"bind_port": self.port}))
    }

    pub(super) fn set(&self, cluster: &MeshCluster, state: Option<&str>) {
        if let Some(status) = state {
            register(cluster, LIVE_ID, self.port, status);
        } else {
            let instance = json!({"Node": NODE, "ServiceID": LIVE_ID});
            cluster.request("PUT", "/v1/catalog/deregister", &instance);
        }
    }
}

/// Waits until the client agent's subscription shows `state`, and all other instances.
pub(super) fn wait_for_state(cluster: &MeshCluster, peer: &str, state: Option<&str>) {
    cluster.wait_for(&format!("/v1/health/service/{POOL}?cached&peer={peer}"), |rows| {
        let rows = rows.as_array().into_iter().flatten().filter(|row| row["Node"]["Node"] == NODE);
        let (live, failed): (Vec<&Value>, Vec<&Value>) =
            rows.partition(|row| row["Service"]["ID"] == LIVE_ID);
        live.into_iter().map(status).eq(state)
            && failed.into_iter().map(status).eq(["critical"; FAILED_INSTANCES])
    });
}

fn status(row: &Value) -> &str {
    row["Checks"][0]["Status"].as_str().unwrap_or_default()
}

fn register(cluster: &MeshCluster, id: &str, port: u16, status: &str) {
    let instance = json!({
        "Node": NODE, "Address": "127.0.0.1",
        "Service": {"ID": id, "Service": POOL, "Port": port, "Connect": {"Native": true}},
        "Check": {"CheckID": id, "Name": id, "ServiceID": id, "Status": status},
    });
    cluster.request("PUT", "/v1/catalog/register", &instance);
}
