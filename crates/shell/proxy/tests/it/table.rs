//! Runs the `mesh` crate's authorization test cases over real connections.

use mesh::DefaultPolicy;
use model::{ConfigEntry, Tenancy, intention::Service};
use serde_json::Value;

use crate::{
    backend::Backend,
    cluster::{Cluster, now},
    sidecar::{Sidecar, allow_all_plan, free_port, intentions, send_hello, trust_peer},
    wait::with_timeout,
};

const AUTHORIZATION_CASES: &str = include_str!("../../../../pure/mesh/tests/data/calls.json");

fn decode_entry(json: &Value) -> ConfigEntry {
    let mut entry = ConfigEntry::decode(json).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    entry
}

#[tokio::test]
async fn authorization_matches_mesh_test_table() {
    let clusters = ["home", "east", "west", "nowhere"].map(Cluster::new);
    let [home, east, ..] = &clusters;
    let table: Value = serde_json::from_str(AUTHORIZATION_CASES).unwrap();
    for group in table["groups"].as_array().unwrap() {
        let backend = Backend::start("").await;
        let public = free_port().await;
        let mut plan = allow_all_plan("db", home, public, backend.port);
        trust_peer(&mut plan, east.bundle("east"));
        let entries: Vec<ConfigEntry> =
            group["entries"].as_array().unwrap().iter().map(decode_entry).collect();
        let inbound = intentions(&mut plan);
        inbound.rules = mesh::rules(&entries, &Service::in_default_tenancy("db"));
        if let Some(policy) = group["policy"].as_str() {
            inbound.default = DefaultPolicy::Explicit(policy == "allow");
        }
        let _db = Sidecar::start(plan, home.leaf("db"));
        for case in group["calls"].as_array().unwrap() {
            let caller = case["caller"].as_str().unwrap();
            let is_from = |cluster: &&Cluster| caller.contains(&format!("{{{}}}", cluster.name));
            let cluster = clusters.iter().find(is_from).unwrap();
            let domain = format!("{}.consul", cluster.name);
            let uri = caller.replace(&format!("{{{}}}", cluster.name), &domain);
            let before = backend.accepted_count();
            let identity = cluster.issue_leaf(&uri, now()).identity();
            let response = with_timeout("a response", send_hello(public, &identity, home)).await;
            let context = format!("{}: {case}: {response:?}", group["name"]);
            let allowed = case["allowed"].as_bool().unwrap();
            assert_eq!(response.is_ok_and(|response| response == "hello"), allowed, "{context}");
            assert_eq!(backend.accepted_count() - before, usize::from(allowed), "{context}");
        }
    }
}
