//! Routes and clusters from routers, splitters and resolvers.

use std::time::Duration;

use mesh::plan::{Discovery, Protocol, UpstreamError};
use serde_json::{Value, json};

use crate::{cluster::Cluster, sidecar::*};

fn http_cluster() -> Cluster {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    set_global_protocol(&mut cluster, "http");
    cluster
}

fn write(cluster: &mut Cluster, kind: &str, name: &str, mut fields: Value) {
    fields["Kind"] = json!(kind);
    fields["Name"] = json!(name);
    cluster.write_config_entry(&fields);
}

#[test]
fn subsets_filter_instances() {
    let mut cluster = http_cluster();
    register_db(&mut cluster, 3, "warning");
    for (subset, expected) in [
        (json!({"Filter": "replica in Service.Tags"}), Ok(vec![3])),
        (json!({"Filter": "Node.Node == \"node-2\""}), Ok(vec![2])),
        (json!({"OnlyPassing": true}), Ok(vec![2])),
        (json!({"Filter": "Service.Meta.version == v9"}), Err(UpstreamError::NoInstance)),
        (json!({"Filter": "Service.Version == v9"}), Err(UpstreamError::InvalidFilter)),
    ] {
        let resolver = json!({"DefaultSubset": "s", "Subsets": {"s": subset}});
        write(&mut cluster, "service-resolver", "db", resolver);
        assert_eq!(ports(&cluster, "db:"), expected, "{subset}");
    }
    assert_eq!(cluster_names(chain(&plan(&cluster), "db:")), [format!("s.{DB}")]);
}

#[test]
fn router_and_splitter_become_routes() {
    let mut cluster = http_cluster();
    let resolver = json!({
        "Subsets": {"a": {}, "b": {}, "idle": {}}, "ConnectTimeout": "2s", "RequestTimeout": "40s",
        "LoadBalancer": {"Policy": "ring_hash", "HashPolicies": [{"SourceIP": true}]},
    });
    write(&mut cluster, "service-resolver", "db", resolver);
    let splits = json!([
        {"Weight": 89.99, "ServiceSubset": "a", "RequestHeaders": {"Set": {"x-split": "a"}}},
        {"Weight": 10.01, "ServiceSubset": "b"},
        {"Weight": 0, "ServiceSubset": "idle"},
    ]);
    write(&mut cluster, "service-splitter", "db", json!({"Splits": splits}));
    let admin = json!({
        "Service": "admin", "PrefixRewrite": "/", "RequestTimeout": "-1s", "IdleTimeout": "3s",
        "NumRetries": 2, "RetryOn": ["reset", "connect-failure"], "RetryOnConnectFailure": true,
        "RetryOnStatusCodes": [503], "ResponseHeaders": {"Remove": ["server"]},
    });
    let router = json!({"Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/admin"}}, "Destination": admin},
        {"Match": {"HTTP": {"PathRegex": "("}}},
    ]});
    write(&mut cluster, "service-router", "db", router);

    let plan = plan(&cluster);
    let db = chain(&plan, "db:");
    assert_eq!(&*http(db).route_name, "db");
    let [admin, _, rest] = routes(db) else { panic!("{db:?}") };
    assert_eq!((&*admin.matching.path_prefix, &*admin.prefix_rewrite), ("/admin", "/"));
    assert_eq!(&*admin.clusters[0].cluster, "admin.default.dc1.internal.home.consul");
    assert_eq!(admin.timeout, Some(Duration::ZERO));
    assert_eq!(admin.idle_timeout, Some(Duration::from_secs(3)));
    assert_eq!(admin.retry_on.join(","), "reset,connect-failure,retriable-status-codes");
    assert_eq!((admin.num_retries, &admin.retry_status_codes[..]), (2, &[503][..]));
    assert_eq!((admin.response_headers.remove.len(), admin.hash_policies.len()), (1, 0));
    assert!(plan.warnings[0].starts_with("Routes[1] of service-router \"db\""), "{plan:?}");

    let weights: Vec<_> =
        rest.clusters.iter().map(|to| (to.cluster.to_string(), to.weight)).collect();
    assert_eq!(weights, [(format!("a.{DB}"), 8999), (format!("b.{DB}"), 1001)]);
    assert_eq!(&*rest.clusters[0].request_headers.set["x-split"], "a");
    assert_eq!((rest.timeout, rest.hash_policies.len()), (Some(Duration::from_secs(40)), 1));
    let idle = &plan.clusters[&*format!("idle.{DB}")];
    assert_eq!((idle.connect_timeout.as_secs(), idle.protocol), (2, Protocol::Http));
    assert_eq!(&*idle.load_balancer.as_ref().unwrap().policy, "ring_hash");
}

#[test]
fn fails_over_to_peers_by_resolver_or_sameness_group() {
    let targets = json!([{"Peer": "unknown"}, {"Peer": "east"}]);
    let resolver = json!({"Failover": {"*": {"Targets": targets}}});
    let group = json!({"DefaultForFailover": true, "IncludeLocal": true, "Members": targets});
    for (kind, name, entry) in
        [("service-resolver", "db", resolver), ("sameness-group", "g", group)]
    {
        let mut cluster = with_upstream(json!({"DestinationName": "db"}));
        let epoch = cluster.add_peer("east", "east.consul");
        import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
        write(&mut cluster, kind, name, entry);
        let before = plan(&cluster);
        let members: Vec<_> = (0..3).map(|i| format!("failover-target~{i}~{DB}").into()).collect();
        assert_eq!(before.clusters[DB].discovery, Discovery::Failover(members.clone()), "{kind}");
        assert!(before.warnings[0].starts_with("db at peer unknown cannot be called: there is no"));
        assert_eq!(tls(&before, &members[0])[..2], ["", DB]);
        assert_eq!(tls(&before, &members[2])[..2], ["east", "db.sni"]);
        assert_eq!(ports(&cluster, "db:"), Ok(vec![2, 3]));
        register_db(&mut cluster, 2, "critical");
        register_db(&mut cluster, 3, "critical");
        assert_eq!(ports(&cluster, "db:"), Ok(vec![9]));
        assert_eq!(plan(&cluster), before);
    }
}

#[test]
fn disconnected_peer_is_the_last_failover_target() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    assert!(!state::peering_outages::affect_lookups(&cluster.store));
    let targets = json!([{"Peer": "east"}, {"Service": "spare"}]);
    write(&mut cluster, "service-resolver", "db", json!({"Failover": {"*": {"Targets": targets}}}));
    assert!(state::peering_outages::affect_lookups(&cluster.store));
    cluster.register("node-4", &sidecar("spare", 4), "passing");
    register_db(&mut cluster, 2, "critical");
    register_db(&mut cluster, 3, "critical");
    let connected = plan(&cluster);
    assert_eq!(ports(&cluster, "db:"), Ok(vec![9]));

    cluster.apply(&json!({"PeeringOutages": {"ids": ["east"]}}));
    assert_eq!(ports(&cluster, "db:"), Ok(vec![4]));
    assert!(plan(&cluster).clusters[&*format!("failover-target~1~{DB}")].is_last_resort);
    cluster.register("node-4", &sidecar("spare", 4), "critical");
    assert_eq!(ports(&cluster, "db:"), Ok(vec![9]), "only the peering's stream may be down");

    cluster.apply(&json!({"PeeringOutages": {"ids": []}}));
    assert_eq!(plan(&cluster), connected);
}

#[test]
fn route_to_a_peer_has_no_timeout_unless_the_importer_sets_one() {
    let mut cluster = http_cluster();
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("http", "passing")]);
    let timeout = |cluster: &Cluster| routes(chain(&plan(cluster), "db:"))[0].timeout;
    assert_eq!(timeout(&cluster), None);

    let mut resolver = json!({"Failover": {"*": {"Targets": [{"Peer": "east"}]}}});
    write(&mut cluster, "service-resolver", "db", resolver.clone());
    assert_eq!(timeout(&cluster), Some(Duration::ZERO));
    resolver["RequestTimeout"] = json!("7s");
    write(&mut cluster, "service-resolver", "db", resolver);
    assert_eq!(timeout(&cluster), Some(Duration::from_secs(7)));
    write(&mut cluster, "service-resolver", "db", json!({}));

    let redirect = json!({"Redirect": {"Service": "db", "Peer": "east"}});
    write(&mut cluster, "service-resolver", "db-east", redirect);
    let splits = json!({"Splits": [{"Weight": 50}, {"Weight": 50, "Service": "db-east"}]});
    write(&mut cluster, "service-splitter", "db", splits);
    assert_eq!(cluster_names(chain(&plan(&cluster), "db:")), [DB, EAST_DB]);
    assert_eq!(timeout(&cluster), Some(Duration::ZERO));

    let routes = json!([{"Destination": {"Service": "db-east", "RequestTimeout": "3s"}}]);
    write(&mut cluster, "service-router", "db", json!({"Routes": routes}));
    assert_eq!(timeout(&cluster), Some(Duration::from_secs(3)));
}

#[test]
fn redirect_to_a_peer_ignores_the_resolver_of_the_local_namesake() {
    let mut cluster = with_upstream(json!({"DestinationName": "db-east"}));
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    let redirect = json!({"Redirect": {"Service": "db", "Peer": "east"}});
    write(&mut cluster, "service-resolver", "db-east", redirect);
    for namesake in [
        json!({"DefaultSubset": "v1", "Subsets": {"v1": {}}}),
        json!({"Redirect": {"Service": "vault"}}),
    ] {
        write(&mut cluster, "service-resolver", "db", namesake);
        assert_eq!(cluster_names(chain(&plan(&cluster), "db-east:")), [EAST_DB]);
    }
}

#[test]
fn upstreams_with_one_target_keep_their_own_limits() {
    let check = json!({"interval": "3s", "max_failures": 4});
    let mut cluster = with_proxy(json!({"Upstreams": [
        {"DestinationName": "db", "LocalBindPort": 1, "Config": {"passive_health_check": check}},
        {"DestinationName": "alias", "LocalBindPort": 2},
        {"DestinationName": "slow", "LocalBindPort": 3, "Config": {"connect_timeout_ms": 9000}},
    ]}));
    write(&mut cluster, "service-resolver", "alias", json!({"Redirect": {"Service": "db"}}));
    let overrides = json!([{"Name": "alias", "Limits": {"MaxConnections": 5}}]);
    write(
        &mut cluster,
        "service-defaults",
        "web",
        json!({"UpstreamConfig": {"Overrides": overrides}}),
    );
    let plan = plan(&cluster);
    let [db, alias, slow] = ["db:", "alias:", "slow:"].map(|it| cluster_names(chain(&plan, it))[0]);
    assert_eq!([db, alias], [DB, &format!("2~{DB}")]);
    assert_eq!(plan.clusters[db].limits, None);
    assert_eq!(plan.clusters[db].passive_health_check.as_ref().unwrap().max_failures, 4);
    assert_eq!(plan.clusters[alias].limits.as_ref().unwrap().max_connections, Some(5));
    assert_eq!(plan.clusters[slow].connect_timeout.as_secs(), 9);
    let (hash, name) = slow.split_once('~').unwrap();
    assert_eq!((hash.len(), name), (8, tls(&plan, slow)[1]), "an override changes only the name");
}

/// Covers mesh/M-13.
#[test]
fn targets_keep_their_tenancy_and_external_sni() {
    let mut cluster = with_proxy(json!({"Upstreams": [
        {"DestinationName": "db", "LocalBindPort": 1},
        {"DestinationName": "a.b", "DestinationNamespace": "n", "DestinationPartition": "p", "LocalBindPort": 2},
        {"DestinationName": "far", "LocalBindPort": 3},
    ]}));
    write(&mut cluster, "service-defaults", "db", json!({"ExternalSNI": "DB.example.com"}));
    write(&mut cluster, "service-resolver", "far", json!({"Redirect": {"Datacenter": "dc2"}}));
    let plan = plan(&cluster);
    assert_eq!(tls(&plan, DB)[1], "db.example.com");
    let name = "a.b.n.p.dc1.internal-v1.home.consul";
    assert_eq!(cluster_names(chain(&plan, "p/n/a.b:127.0.0.1:2")), [name]);
    assert_eq!(tls(&plan, name), ["", name, "spiffe://home.consul/ap/p/ns/n/dc/dc1/svc/a.b"]);
    assert_eq!(ports(&cluster, "far:"), Err(UpstreamError::OtherDatacenter));
    assert!(plan.warnings[0].starts_with("calls to \"far\" cannot reach datacenter \"dc2\""));
}
