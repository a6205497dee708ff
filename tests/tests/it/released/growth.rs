//! A single server with the data of an earlier release grows into a cluster while it runs.

use product_tests::agent::Role;
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::scratch::Scratch;

use super::fixed_ports::{PortLock, Side};
use super::{FORMAT_1, FORMAT_2, ReleaseSample};
use crate::consul_binary;

/// Paths whose responses do not depend on the number of servers.
const DATA_PATHS: &[&str] = &[
    "/v1/kv/?recurse",
    "/v1/kv/?keys",
    "/v1/catalog/service/web",
    "/v1/catalog/services?peer=cluster-02",
    "/v1/config/exported-services",
    "/v1/connect/ca/roots",
    "/v1/acl/tokens",
];

#[test]
fn released_servers_grow_into_clusters_that_outlive_them() {
    for release in [FORMAT_1, FORMAT_2] {
        let (port_lock, scratch) = (PortLock::acquire(), Scratch::new("growth").unwrap());
        let sample = ReleaseSample::read(release);
        port_lock.unpack(&scratch, &sample.dir, Side::A);
        let first = sample.start_cluster(&port_lock, &scratch, Side::A).agent;
        let read = |agent: &product_tests::agent::Agent| -> Vec<_> {
            let get = |path: &&str| agent.request("GET", path, "").unwrap();
            DATA_PATHS.iter().map(get).map(|response| (response.status, response.body)).collect()
        };
        let before = read(&first);
        assert!(before[..6].iter().all(|(status, _)| *status == 200), "{before:?}");
        // The stored configuration takes precedence over the settings of the new servers.
        let autopilot = r#"{"ServerStabilizationTime": "1s", "LastContactThreshold": "2s"}"#;
        first.request_json("PUT", "/v1/operator/autopilot/configuration", autopilot).unwrap();

        let mut hcl = format!("{FAST_TIMERS}{}", sample.settings(Side::A));
        if let Some(token) = &first.token {
            // With ACLs, a new server needs a credential to be admitted.
            hcl += &format!("\nacl {{ tokens {{ agent = {token:?} }} }}");
        }
        let mut datacenter = Datacenter::new(&scratch, &consul_binary(), "dc1", 0, &hcl);
        first.token.iter().for_each(|token| datacenter.set_token(token));
        datacenter.specs.insert(first.spec.node.clone(), first.spec.clone());
        datacenter.put_back(first);
        datacenter.define("second", Role::Server);
        datacenter.define("third", Role::Expect(3));
        datacenter.launch_all();
        datacenter.wait_for_voters(3);
        datacenter.wait("all servers have the last change of the configuration", || {
            datacenter.leader().request_json("GET", "/v1/operator/autopilot/health", "")
        });
        for server in datacenter.servers() {
            assert_eq!(read(server), before, "{release} at {}", server.spec.node);
        }
        datacenter.kill("a-node");
        datacenter.leader();
        for server in datacenter.servers() {
            // The first path is left out, because the dead node's locks are about to be released.
            assert_eq!(read(server)[1..], before[1..], "{release} at {}", server.spec.node);
        }
    }
}
