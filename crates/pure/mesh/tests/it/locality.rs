//! The localities of proxies and endpoints, and the order of failover targets.

use mesh::{
    plan::{Discovery, Plan},
    planner,
};
use model::catalog::{Locality, Proximity};
use serde_json::{Value, json};

use crate::cluster::{Cluster, plan_query};

/// Registers a sidecar of `name` that calls `db`, on a node in a zone of the region `eu`.
fn register(cluster: &mut Cluster, name: &str, node: u16, zone: &str, own: &Value) {
    let upstreams = json!([{"DestinationName": "db", "LocalBindPort": 9000}]);
    cluster.apply(&json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false, "checks": [],
        "node": {
            "Node": format!("node-{node}"), "Address": "10.0.0.1", "Datacenter": "dc1",
            "Locality": {"Region": "eu", "Zone": zone},
        },
        "service": {
            "Kind": "connect-proxy", "ID": name, "Service": format!("{name}-sidecar-proxy"),
            "Port": 21_000 + node, "Locality": own,
            "Proxy": {"DestinationServiceName": name, "LocalServicePort": 80, "Upstreams": upstreams},
        },
    }}));
}

fn with_caller() -> Cluster {
    let mut cluster = Cluster::new();
    register(&mut cluster, "web", 1, "a", &Value::Null);
    cluster
}

fn plan(cluster: &Cluster) -> Plan {
    planner::plan(&cluster.reader(), &plan_query("web")).unwrap()
}

#[test]
fn service_overrides_its_node_and_resolver_overrides_proxy_defaults() {
    let preferred = |cluster: &Cluster| {
        plan(cluster).clusters.into_values().find_map(|it| it.preferred_locality)
    };
    let entry = |kind: &str, name: &str, mode: &str| {
        json!({
            "Kind": kind, "Name": name, "PrioritizeByLocality": {"Mode": mode},
        })
    };
    let mut cluster = with_caller();
    assert_eq!(preferred(&cluster), None);
    cluster.write_config_entry(&entry("proxy-defaults", "global", "failover"));
    assert_eq!(preferred(&cluster), Locality::checked("eu", "a"));
    register(&mut cluster, "web", 1, "a", &json!({"Region": "us"}));
    assert_eq!(preferred(&cluster), Locality::checked("us", ""));
    cluster.write_config_entry(&entry("service-resolver", "db", "none"));
    assert_eq!(preferred(&cluster), None);
}

#[test]
fn moving_a_node_to_another_zone_is_a_delta_of_one_endpoint() {
    let mut cluster = with_caller();
    for node in 2..40 {
        register(&mut cluster, "db", node, "b", &Value::Null);
    }
    let query = plan(&cluster).endpoints_queries().pop_first().unwrap().clone();
    let old = query.read(&cluster.reader());
    register(&mut cluster, "db", 7, "a", &Value::Null);
    let new = query.read_since(&old, &cluster.reader());
    assert_eq!(new, query.read(&cluster.reader()));

    let delta = new.delta_since(&old).unwrap();
    assert_eq!(delta.row_count(), 1);
    let caller = Locality::checked("eu", "a").unwrap();
    assert_eq!(old.endpoints.nearest(&caller), Some(Proximity::Region));
    assert_eq!(old.patched(&delta).unwrap().endpoints.nearest(&caller), Some(Proximity::Zone));
}

#[test]
fn failover_tries_the_own_region_then_the_listed_ones_then_the_rest() {
    let mut cluster = with_caller();
    let peers = ["unknown", "ap", "us", "eu"];
    for name in peers {
        cluster.add_peer(name, &format!("{name}.consul"));
        cluster.apply(
            &json!({"PeeringExchange": {"id": name, "establishment": "none", "pending": "p"}}),
        );
        let locality = Locality::checked(name, "").filter(|_| name != "unknown");
        let remote = json!({"Datacenter": name, "Locality": locality});
        cluster.apply(&json!({"PeeringPromote": {"id": name, "pending": "p", "remote": remote}}));
    }
    let targets = peers.map(|peer| json!({"Peer": peer}));
    for (mode, regions, expected) in [
        ("sequential", json!(["us"]), "db unknown ap us eu"),
        ("order-by-locality", json!([]), "db eu unknown ap us"),
        ("order-by-locality", json!(["us", "ap"]), "db eu us ap unknown"),
        ("order-by-locality", json!(["us", "eu"]), "db us eu unknown ap"),
    ] {
        cluster.write_config_entry(&json!({
            "Kind": "service-resolver", "Name": "db",
            "Failover": {"*": {"Targets": targets, "Policy": {"Mode": mode, "Regions": regions}}},
        }));
        let plan = plan(&cluster);
        let members = plan.clusters.values().find_map(|it| match &it.discovery {
            Discovery::Failover(members) => Some(members),
            _ => None,
        });
        let names = members.unwrap().iter().map(|name| &*plan.clusters[name].description);
        assert_eq!(Vec::from_iter(names).join(" ").replace("db at peer ", ""), expected);
        let has_warning = plan.warnings.iter().any(|it| it.contains("peer unknown last"));
        assert_eq!(has_warning, mode != "sequential");
    }
}
