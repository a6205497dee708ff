//! Services with the names and IDs of the workloads, wherever a lost tenancy would lead.
//!
//! The decoys are healthy, in the mesh and open to every local caller. A program that mistakes one
//! for a workload therefore changes, returns or calls it, or admits a call that it must deny.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};

use product_tests::mesh::{self, MeshCluster, Tenancy};
use product_tests::ports;
use serde_json::{Value, json};

use super::hosts::SERVER;

const NAMES: [&str; 3] = ["db", "web", "shop"];

pub(super) struct Decoys {
    /// The socket of every decoy. Its backlog records a call even if the caller has given up.
    listener: TcpListener,
    port: u16,
}

/// Returns the array of the values that `field` has in `rows`.
fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().into_iter().flatten().map(|row| row[field].clone()).collect()
}

impl Decoys {
    /// `register` adds a healthy mesh service with this name and port.
    pub(super) fn place(
        east: &mut MeshCluster,
        register: impl Fn(&MeshCluster, &str, u16),
    ) -> Self {
        let port = ports::free_port();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let sources = json!([{"Name": "*", "Namespace": "*", "Action": "allow"}]);
        for tenancy in east.tenancy.fallbacks() {
            east.within(tenancy, |cluster| {
                for name in NAMES {
                    register(cluster, name, port);
                    cluster.set_intentions(name, &sources);
                    cluster.wait_for_passing(name, 1);
                }
            });
        }
        Self { listener, port }
    }

    /// Asserts that no decoy is changed or returned, and that none has ever been called.
    pub(super) fn assert_unused(&self, east: &MeshCluster, west: &MeshCluster) {
        if east.tenancy.is_default() {
            return;
        }
        for tenancy in east.tenancy.fallbacks() {
            NAMES.into_iter().for_each(|name| self.assert_unchanged(east, tenancy, name));
        }
        // Only a decoy can match these lookups.
        for (cluster, lookup) in [(east, "shop"), (west, "db?peer=east"), (west, "web?peer=east")] {
            let rows = cluster.wait_for(&format!("/v1/health/service/{lookup}"), Value::is_array);
            assert_eq!(rows, json!([]), "{} returns a decoy for {lookup}", cluster.name);
        }
        let error = self.listener.accept().expect_err("a decoy was called");
        assert_eq!(error.kind(), ErrorKind::WouldBlock);
    }

    fn assert_unchanged(&self, east: &MeshCluster, tenancy: Tenancy, name: &str) {
        let server = east.datacenter.agent(SERVER);
        let read = |prefix: &str| {
            let path = tenancy.qualify(&format!("/v1/{prefix}/{name}"));
            mesh::wait(&format!("GET {path} succeeds"), || server.request_json("GET", &path, ""))
        };
        let found = [
            column(&read("catalog/service"), "ServicePort"),
            column(&read("health/checks"), "Status"),
            column(&read("config/service-intentions")["Sources"], "Name"),
        ];
        let expected = [json!([self.port]), json!(["passing"]), json!(["*"])];
        assert_eq!(found, expected, "the decoy {name} in {tenancy:?} has changed");
    }
}
