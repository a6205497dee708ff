//! Endpoints that follow changes, from the store through a client agent to the built-in proxy.

use std::sync::Arc;

use mesh::{
    plan::{DeltaCodec, Endpoints, EndpointsQuery, Message, Update},
    planner,
};
use model::{Scope, Tenancy, acl::Authorizer};
use serde_json::{Value, json};
use state::{Envelope, FORMAT, Reader, RequestId, msgpack, query::Query};

use crate::{
    cluster::{Cluster, plan_query},
    sidecar::{WEB, authorizer, import, imported_db, sidecar, with_proxy},
};

/// The copies of one query's result.
#[derive(Default)]
struct Copies {
    server: Endpoints,
    agent: Endpoints,
    sender: DeltaCodec,
    receiver: DeltaCodec,
}

impl Copies {
    /// Updates each copy, and compares it with a full read. Returns the bytes of the two hops.
    fn sync(
        &mut self,
        cluster: &Cluster,
        query: &EndpointsQuery,
        acl: Option<&Authorizer>,
    ) -> [usize; 2] {
        let [incremental, full] = [(); 2].map(|()| match acl {
            Some(acl) => Reader::with_authorizer(&cluster.store, acl),
            None => cluster.reader(),
        });
        let new = query.read_since(&self.server, &incremental);
        let expected = query.read(&full);
        assert_eq!(new, expected, "{query:?}");
        assert_eq!(incremental.filtered_by_acls(), full.filtered_by_acls());
        assert_eq!(incremental.finish(), full.finish(), "{query:?}");

        let to_agent = if let Some(delta) = new.delta_since(&self.server) {
            let bytes = msgpack::write(Vec::new(), &delta).unwrap();
            self.agent = self.agent.patched(&msgpack::read(&bytes).unwrap()).unwrap();
            bytes.len()
        } else {
            let bytes = msgpack::write(Vec::new(), &new).unwrap();
            self.agent = msgpack::read(&bytes).unwrap();
            bytes.len()
        };
        self.server = new;

        let message = |found| {
            let endpoints = vec![(query.clone(), Arc::new(found))];
            Message::Update(Update { endpoints, ..Update::default() })
        };
        let line = self.sender.encode_with_keys(&message(self.agent.clone())).unwrap();
        assert_eq!(self.receiver.decode(&line), Ok(message(expected)));
        [to_agent, line.len()]
    }
}

fn connect(scope: Scope, filter: &str) -> EndpointsQuery {
    EndpointsQuery::Connect {
        scope,
        namespace: "default".into(),
        name: "db".into(),
        filter: filter.into(),
        only_passing: !filter.is_empty(),
    }
}

fn port_a(scope: Scope, through_gateways: bool) -> EndpointsQuery {
    let namespace = "default".into();
    EndpointsQuery::NamedPort {
        scope,
        namespace,
        name: "db".into(),
        port: "a".into(),
        through_gateways,
    }
}

fn east() -> Scope {
    Scope::peer("default", "east")
}

fn imported(node: u16, port: u16, status: &str) -> Value {
    let mut instance = imported_db("tcp", status);
    instance["Node"]["Node"] = json!(format!("far-{node}"));
    instance["Checks"][0]["Node"] = json!(format!("far-{node}"));
    instance["Service"]["TaggedAddresses"]["wan"]["Port"] = json!(port);
    instance["Service"]["Meta"] = json!({"proconsul-ports": if port == 2 { "b" } else { "a,b" }});
    instance
}

const GATEWAYS: [&str; 3] = ["mesh-gateway", "terminating-gateway", "ingress-gateway"];

/// Registers a gateway of each kind, named after it, that serves `db`.
fn add_gateways(cluster: &mut Cluster) {
    for kind in GATEWAYS {
        let gateway = json!({"ID": kind, "Service": kind, "Kind": kind, "Port": 8443});
        cluster.register("node-1", &gateway, "passing");
    }
    let [_, terminating, ingress] = GATEWAYS;
    let services = json!([{"Name": "db"}]);
    cluster.write_config_entry(
        &json!({"Kind": terminating, "Name": terminating, "Services": services}),
    );
    let listeners = json!([{"Port": 80, "Protocol": "tcp", "Services": services}]);
    cluster.write_config_entry(&json!({"Kind": ingress, "Name": ingress, "Listeners": listeners}));
    cluster.export_db_to("east");
}

#[test]
fn one_check_of_a_large_service_is_one_short_delta_and_wakes_no_plan() {
    let mut cluster = with_proxy(json!({"Mode": "transparent"}));
    let epoch = cluster.add_peer("east", "east.consul");
    // There are more instances than a query can watch one by one.
    let mut imports = Vec::new();
    for port in 2..1_200 {
        cluster.register(&format!("node-{port}"), &sidecar("db", port), "passing");
        imports.push(imported(port, port, "passing"));
    }
    import(&mut cluster, epoch, &imports);
    add_gateways(&mut cluster);
    let plans = GATEWAYS.into_iter().chain([WEB]).flat_map(|id| {
        let reader = cluster.reader();
        planner::plan(&reader, &plan_query(id)).unwrap();
        reader.finish().1
    });
    let plans: Vec<_> = plans.collect();

    let id = "db-sidecar-proxy";
    let local = json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": "node-7", "Address": "10.0.0.1", "Datacenter": "dc1"},
        "service": sidecar("db", 7),
        "checks": [{"Node": "node-7", "CheckID": id, "ServiceID": id, "Status": "critical"}],
    }});
    imports[5] = imported(7, 7, "critical");
    let services = json!([{"name": id, "instances": imports}]);
    let remote = json!({"ReplaceImported": {"id": "east", "epoch": epoch, "services": services}});
    for (scope, command) in [(Scope::default(), local), (east(), remote)] {
        let query = connect(scope, "");
        let mut copies = Copies::default();
        copies.sync(&cluster, &query, None);
        let old = [&copies.server, &copies.agent].map(|it| it.endpoints.clone());

        let index = cluster.store.index() + 1;
        let command = serde_json::from_value(command).unwrap();
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 8), command };
        for row in &cluster.store.apply(index, &envelope).touched {
            assert!(!plans.iter().any(|it| it.is_triggered_by(row)), "{row:?}");
        }
        let bytes = copies.sync(&cluster, &query, None);
        assert!(bytes[0] < 256 && bytes[1] < 512, "{bytes:?}");
        for (old, new) in old.iter().zip([&copies.server.endpoints, &copies.agent.endpoints]) {
            assert_eq!(new.healthy_count() + 1, old.healthy_count());
            let copied = old.iter().zip(new.iter()).filter(|(a, b)| !std::ptr::eq(*a, *b));
            assert!(copied.count() <= 64, "the list was built again");
        }
    }
}

#[test]
fn unfiltered_result_is_shared_only_with_rules_that_read_all_of_its_inputs() {
    let mut cluster = Cluster::new();
    for port in 1..20 {
        cluster.register(&format!("node-{port}"), &sidecar("db", port), "passing");
    }
    cluster.add_peer("east", "east.consul");
    add_gateways(&mut cluster);
    let query = connect(Scope::default(), "");
    let old = query.read(&cluster.reader());
    let all = r#"service_prefix "" { policy = "read" }
        node_prefix "node-" { policy = "read" }"#;
    let acl = authorizer(&[all]);
    assert!(query.is_fully_visible(&old, &acl));
    for denied in [r#"service "db""#, r#"service "terminating-gateway""#, r#"node "node-7""#] {
        let acl = authorizer(&[all, &format!(r#"{denied} {{ policy = "deny" }}"#)]);
        assert!(!query.is_fully_visible(&old, &acl), "{denied}");
    }
    for service in [sidecar("db", 30), json!({"ID": "db", "Service": "db", "Port": 1})] {
        for (node, is_visible) in [("node-30", true), ("hidden", false)] {
            let old = query.read(&cluster.reader());
            cluster.register(node, &service, "passing");
            let new = query.read_since(&old, &cluster.reader());
            assert_eq!(new.adds_only_visible_rows(&old, &acl), is_visible, "{node}: {service}");
        }
    }
}

fn put_prepared_query(cluster: &mut Cluster, tag: &str, create: bool) {
    cluster.apply(&json!({"PreparedQueryPut": {"create": create, "query": {
        "ID": "8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "Name": "best",
        "Service": {"Service": "db", "Tags": [tag]},
    }}}));
}

/// Makes one change. Few ports are used, so that many instances share an endpoint.
fn change(
    cluster: &mut Cluster,
    epoch: u64,
    imports: &mut [Value],
    below: &mut impl FnMut(u16) -> u16,
) {
    let number = below(24);
    let node = format!("node-{}", number + 10);
    let port = below(12);
    let status = ["passing", "warning", "critical", "critical"][usize::from(below(4))];
    let tag = ["a", "b"][usize::from(below(2))];
    match below(16) {
        0 => put_prepared_query(cluster, tag, false),
        1 => {
            let scope = json!({"partition": "default", "peer": ""});
            cluster.apply(
                &json!({"Deregister": {"scope": scope, "node": node, "namespace": "default"}}),
            );
        }
        2..5 => {
            imports[usize::from(number / 2)] = imported(number / 2, port + 1, status);
            import(cluster, epoch, imports);
        }
        5..8 => {
            let plain = json!({"ID": "db", "Service": "db", "Port": port, "Tags": [tag]});
            cluster.register(&node, &plain, status);
        }
        kind => {
            let mut proxy = sidecar(if kind == 8 { "DB" } else { "db" }, port + 1);
            proxy["ID"] = json!("proxy");
            proxy["Tags"] = json!([tag]);
            proxy["Proxy"]["LocalServicePort"] = json!(80);
            proxy["Proxy"]["LocalServicePorts"] =
                json!([{"Name": tag, "Port": 80, "Default": true}]);
            proxy["Weights"] = json!({"Passing": 1 + below(2), "Warning": below(2)});
            cluster.register(&node, &proxy, status);
        }
    }
}

#[test]
fn patched_endpoints_equal_a_full_read_after_generated_changes() {
    let mut cluster = Cluster::new();
    let epoch = cluster.add_peer("east", "east.consul");
    add_gateways(&mut cluster);
    put_prepared_query(&mut cluster, "a", true);
    let queries = [
        connect(Scope::default(), ""),
        connect(Scope::default(), r#""a" in Service.Tags"#),
        connect(east(), ""),
        port_a(Scope::default(), false),
        port_a(east(), false),
        port_a(east(), true),
        EndpointsQuery::LocalGateways {
            scope: east(),
            namespace: "default".into(),
            name: "db".into(),
        },
        EndpointsQuery::Service {
            tenancy: Tenancy::default(),
            name: "db".into(),
            filter: "".into(),
            only_passing: false,
        },
        EndpointsQuery::Prepared {
            partition: "default".into(),
            query: "best".into(),
            scope: Scope::default(),
            namespace: "default".into(),
            name: "db".into(),
        },
    ];
    let acl = authorizer(&[
        r#"service_prefix "" { policy = "read" }"#,
        r#"node_prefix "node-1" { policy = "read" }"#,
    ]);
    let watches = queries.iter().flat_map(|query| [(query, None), (query, Some(&acl))]);
    let mut watches: Vec<_> = watches.map(|(query, acl)| (query, acl, Copies::default())).collect();
    let mut imports: Vec<Value> = (0..12).map(|node| imported(node, 1, "critical")).collect();
    let mut state = 1_u64;
    let mut below = |limit: u16| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 48) as u16 % limit
    };
    for _ in 0..400 {
        change(&mut cluster, epoch, &mut imports, &mut below);
        // A watch that skips some changes gets them together.
        for (query, acl, copies) in watches.iter_mut().filter(|_| below(3) == 0) {
            copies.sync(&cluster, query, *acl);
        }
    }
}
