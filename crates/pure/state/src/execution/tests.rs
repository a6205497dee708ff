//! Tests for the results of executing prepared queries.

use serde_json::{Value, json};

use super::*;
use crate::{Command, Envelope, FORMAT, RequestId, Store, table::visits};

fn apply(store: &mut Store, command: Value) {
    let command: Command = serde_json::from_value(command).unwrap();
    let index = store.index().max(1) + 1;
    let request_id = RequestId(index, 1);
    let applied = store.apply(index, &Envelope { format: FORMAT, now: 1, request_id, command });
    assert!(!matches!(applied.reply, crate::Reply::Rejected(_)), "{:?}", applied.reply);
}

/// Registers an instance of `web` on its own node, locally or for a peer.
fn register(store: &mut Store, node: &str, peer: &str, status: &str, extra: &Value) {
    let mut service = json!({"ID": "web", "Service": "web", "PeerName": peer});
    service.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    apply(
        store,
        json!({"Register": {
            "scope": {"partition": "default", "peer": peer},
            "node": {"Node": node, "Address": format!("10.0.0.{}", node.len()), "PeerName": peer, "Meta": {"name": node}},
            "skip_node_update": false, "service": service,
            "checks": [{"Node": node, "CheckID": "up", "ServiceID": "web", "Status": status, "PeerName": peer}],
        }}),
    );
}

fn put_query(store: &mut Store, name: &str, service: Value) {
    let id = format!("4f3e2d1c-0b9a-4887-9665-{:012}", store.index());
    let mut criteria = json!({"Service": "web"});
    criteria.as_object_mut().unwrap().extend(service.as_object().unwrap().clone());
    let query = json!({"ID": id, "Name": name, "Service": criteria, "DNS": {"TTL": "7s"}});
    apply(store, json!({"PreparedQueryPut": {"query": query, "create": true}}));
}

fn execution(name: &str) -> ExecuteRequest {
    ExecuteRequest {
        partition: "default".into(),
        query: name.into(),
        limit: 0,
        connect: false,
        near: "".into(),
        agent: "a".into(),
        address: None,
        seed: 1,
        tracks_all_targets: false,
        aliases: DatacenterAliases::default(),
    }
}

fn node_names(found: &Executed) -> Vec<&str> {
    found.nodes.iter().map(|instance| &*instance.node.node).collect()
}

/// Executes the query and returns the sorted node names of the resulting instances.
fn found(store: &Store, execution: &ExecuteRequest) -> Vec<String> {
    let executed = Reader::new(store).execute(execution, &|_| true).unwrap();
    let mut names: Vec<String> = node_names(&executed).into_iter().map(str::to_owned).collect();
    names.sort();
    names
}

#[test]
fn instances_are_chosen_by_health_tags_and_metadata() {
    let mut store = Store::default();
    register(&mut store, "a", "", "passing", &json!({"Tags": ["V1"], "Meta": {"x": "1"}}));
    register(&mut store, "b", "", "warning", &json!({"Tags": ["v1", "old"]}));
    register(&mut store, "c", "", "critical", &json!({}));
    for (number, (service, expected)) in [
        (json!({}), &["a", "b"][..]),
        (json!({"OnlyPassing": true}), &["a"]),
        (json!({"IgnoreCheckIDs": ["up"]}), &["a", "b", "c"]),
        (json!({"Tags": ["v1"]}), &["a", "b"]),
        (json!({"Tags": ["v1", "!OLD"]}), &["a"]),
        (json!({"NodeMeta": {"name": "b"}}), &["b"]),
        (json!({"ServiceMeta": {"x": "1"}}), &["a"]),
        (json!({"Connect": true}), &[]),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("q{number}");
        put_query(&mut store, &name, service.clone());
        assert_eq!(found(&store, &execution(&name)), expected, "{service}");
    }
    assert_eq!(found(&store, &ExecuteRequest { limit: 1, ..execution("q0") }).len(), 1);
    let unknown = Reader::new(&store).execute(&execution("nobody"), &|_| true);
    assert_eq!(unknown, Err(QueryLookupError::Unknown));
}

#[test]
fn the_nearest_instances_come_first() {
    let mut store = Store::default();
    for (node, position) in [("a", 0.0), ("bb", 3.0), ("ccc", 1.0)] {
        register(&mut store, node, "", "passing", &json!({}));
        let coordinate = json!({"Vec": [position, 0, 0, 0, 0, 0, 0, 0], "Height": 0});
        apply(&mut store, json!({"CoordinatesPut": [{"Node": node, "Coord": coordinate}]}));
    }
    register(&mut store, "dddd", "", "passing", &json!({}));
    put_query(&mut store, "far", json!({"Near": "bb"}));
    put_query(&mut store, "own", json!({"Near": "_agent"}));
    put_query(&mut store, "client", json!({"Near": "_ip"}));
    let order = |execution: &ExecuteRequest| {
        let found = Reader::new(&store).execute(execution, &|_| true).unwrap();
        node_names(&found).join(" ")
    };
    for seed in 0..20 {
        let execution = |name: &str| ExecuteRequest { seed, ..execution(name) };
        assert_eq!(order(&execution("far")), "bb ccc a dddd");
        assert_eq!(order(&execution("own")), "a ccc bb dddd");
        assert_eq!(
            order(&ExecuteRequest { near: "ccc".into(), ..execution("own") }),
            "ccc a bb dddd"
        );
        let address = Some([10, 0, 0, 3].into());
        assert_eq!(order(&ExecuteRequest { address, ..execution("client") }), "ccc a bb dddd");
        // Node `dddd` has no coordinate, but the instances on that node still come first.
        let near = ExecuteRequest { near: "dddd".into(), ..execution("own") };
        assert!(order(&near).starts_with("dddd"));
    }
}

#[test]
fn execution_cost_scales_with_results() {
    let visited = |others: usize| {
        let mut store = Store::default();
        register(&mut store, "a", "", "passing", &json!({}));
        register(&mut store, "b", "", "passing", &json!({}));
        let template = json!({"Type": "name_prefix_match"});
        for number in 0..others {
            let node = format!("other-{number}");
            register(&mut store, &node, "", "passing", &json!({"Service": "db"}));
            apply(&mut store, json!({"CoordinatesPut": [{"Node": node, "Coord": {}}]}));
            let query = json!({"ID": node, "Name": node, "Service": {"Service": "db"}, "Template": template});
            apply(&mut store, json!({"PreparedQueryPut": {"query": query, "create": true}}));
        }
        let query =
            json!({"ID": "x", "Service": {"Service": "web", "Near": "a"}, "Template": template});
        apply(&mut store, json!({"PreparedQueryPut": {"query": query, "create": true}}));
        visits::count_during(|| assert_eq!(found(&store, &execution("shop")), ["a", "b"]))
    };
    // The unrelated coordinates, nodes and templates add 600 rows, which must not be visited.
    assert!(visited(200) < 200);
}

#[test]
fn fails_over_to_healthy_peers_first() {
    let mut store = Store::default();
    register(&mut store, "e", "east", "passing", &json!({}));
    register(&mut store, "w", "west", "passing", &json!({}));
    let targets = json!([{"Datacenter": "dc9"}, {"Peer": "east"}, {"Peer": "West"}]);
    put_query(&mut store, "web", json!({"Failover": {"Targets": targets}}));
    let execute = |store: &Store, is_healthy: &dyn Fn(&Scope) -> bool| {
        let found = Reader::new(store).execute(&execution("web"), is_healthy).unwrap();
        assert_eq!(found.ttl(), Some(Duration::from_secs(7)));
        (node_names(&found).join(" "), found.scope.peer.to_string(), found.failovers)
    };
    let outcome = |node: &str, peer: &str, failovers| (node.to_owned(), peer.to_owned(), failovers);
    assert_eq!(execute(&store, &|_| true), outcome("e", "east", 1));
    assert_eq!(execute(&store, &|scope| &*scope.peer != "east"), outcome("w", "west", 1));
    assert_eq!(
        execute(&store, &|_| false),
        outcome("e", "east", 1),
        "stale data is better than none"
    );
    register(&mut store, "a", "", "passing", &json!({}));
    assert_eq!(execute(&store, &|_| true), outcome("a", "", 0));
}

#[test]
fn results_are_filtered_by_acls() {
    use model::acl::{Authorizer, DefaultPolicy, Rules};
    let mut store = Store::default();
    register(&mut store, "a", "", "passing", &json!({}));
    put_query(&mut store, "web", json!({}));
    let execute = |rules: &str| {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let reader = Reader::with_authorizer(&store, &authorizer);
        let found = reader.execute(&execution("web"), &|_| true).unwrap();
        (found.nodes.len(), reader.filtered_by_acls())
    };
    assert_eq!(execute(""), (0, true));
    let read_rules = r#"service "web" { policy = "read" } node "a" { policy = "read" }"#;
    assert_eq!(execute(read_rules), (1, false));
}
