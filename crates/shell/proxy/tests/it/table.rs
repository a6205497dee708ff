//! Runs the authorization test table of `mesh` against real connections.

use mesh::DefaultPolicy;
use model::{ConfigEntry, Tenancy, intention::Service};
use serde_json::Value;

use crate::{
    backend::Backend,
    cluster::{Cluster, now},
    patience::soon,
    sidecar::{Sidecar, call, free_port, let_peer_call, open_plan},
};

const TABLE: &str = include_str!("../../../../pure/mesh/tests/data/calls.json");

fn entry(typed: &Value) -> ConfigEntry {
    let mut entry = ConfigEntry::decode(typed).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalise().unwrap();
    entry
}

#[tokio::test]
async fn authorization_matches_mesh_test_table() {
    let clusters = ["home", "east", "west", "nowhere"].map(Cluster::new);
    let [home, east, ..] = &clusters;
    let table: Value = serde_json::from_str(TABLE).unwrap();
    for group in table["groups"].as_array().unwrap() {
        let (backend, public) = (Backend::start("").await, free_port().await);
        let mut plan = open_plan("db", home, public, backend.port);
        let_peer_call(&mut plan, east.bundle("east"));
        let entries: Vec<ConfigEntry> =
            group["entries"].as_array().unwrap().iter().map(entry).collect();
        let inbound = plan.inbound.as_mut().unwrap();
        inbound.rules = mesh::rules(&entries, &Service::plain("db"));
        if let Some(policy) = group["policy"].as_str() {
            inbound.default = DefaultPolicy::Set(policy == "allow");
        }
        let _db = Sidecar::start(plan, home.identity("db"));
        for case in group["calls"].as_array().unwrap() {
            let caller = case["caller"].as_str().unwrap();
            let is_from = |cluster: &&Cluster| caller.contains(&format!("{{{}}}", cluster.name));
            let cluster = clusters.iter().find(is_from).unwrap();
            let domain = format!("{}.consul", cluster.name);
            let uri = caller.replace(&format!("{{{}}}", cluster.name), &domain);
            let before = backend.accepted();
            let identity = cluster.leaf(&uri, now()).identity();
            let answer = soon("a response", call(public, &identity, home)).await;
            let about = format!("{}: {case}: {answer:?}", group["name"]);
            let allowed = case["allowed"].as_bool().unwrap();
            assert_eq!(answer.is_ok_and(|answer| answer == "hello"), allowed, "{about}");
            assert_eq!(backend.accepted() - before, usize::from(allowed), "{about}");
        }
    }
}
