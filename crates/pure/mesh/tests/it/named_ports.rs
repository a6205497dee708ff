//! Named ports in the plans of sidecars and mesh gateways, and what 0.6.0 gets instead.

use std::time::Duration;

use mesh::{
    plan::{Discovery, FilterChain, Forwarding, Plan, Protocol, UpstreamError},
    planner::{self, Implementation, PlanQuery, Protections, ProxyRef},
    released::ReleasedPlanQuery,
};
use model::Scope;
use serde_json::{Value, json};
use state::Reader;

use crate::{
    cluster::{Cluster, plan_query},
    gateway_fixture::{self, export, register_gateway, set_protocol, warns},
    sidecar::*,
};

const GRPC: &str = "db?port=grpc:";

/// Returns a list whose first port, 8080, is the default.
fn list(names: &[&str]) -> Value {
    let port =
        |(name, port): (&&str, u16)| json!({"Name": name, "Port": port, "Default": port == 8080});
    names.iter().zip(8080..).map(port).collect()
}

fn list_at_db(cluster: &mut Cluster, port: u16, names: &[&str], status: &str) {
    let mut db = sidecar("db", port);
    db["Proxy"]["LocalServicePort"] = json!(8080);
    db["Proxy"]["LocalServicePorts"] = list(names);
    cluster.register(&format!("node-{port}"), &db, status);
}

/// Returns a sidecar with two ports, which calls `db` at its port `grpc` and at its default port.
fn with_ports_and_upstreams() -> Cluster {
    with_proxy(json!({"LocalServicePorts": list(&["http", "admin"]), "Upstreams": [
        {"DestinationName": "db", "DestinationPort": "GRPC", "LocalBindPort": 1},
        {"DestinationName": "db", "LocalBindPort": 2},
    ]}))
}

/// Returns `query` as an agent of 0.6.0 sends it.
pub(crate) fn from_released_agent(query: &PlanQuery) -> PlanQuery {
    let mut query = json!(query);
    query.as_object_mut().unwrap().remove("SupportsNamedPorts").unwrap();
    serde_json::from_value(query).unwrap()
}

/// Returns the names of the listeners with a closed chain, without their addresses.
pub(crate) fn closed(plan: &Plan) -> Vec<&str> {
    let found =
        plan.listeners.iter().filter(|it| it.filter_chains.iter().any(FilterChain::is_closed));
    found.map(|it| it.name.split(':').next().unwrap()).collect()
}

pub(crate) fn registration(cluster: &Cluster) -> model::NodeService {
    let found = cluster.reader().node_with_service(&Scope::default(), "node-1", "default", WEB);
    (*found.unwrap().1).clone()
}

fn port_names(chains: &[FilterChain]) -> Vec<&str> {
    chains.iter().map(|chain| chain.port.as_deref().unwrap_or("")).collect()
}

#[test]
fn each_listed_port_has_the_protections_of_the_default_chain() {
    let mut cluster = with_proxy(json!({
        "LocalServicePorts": list(&["HTTP", "admin"]), "Config": {"max_inbound_connections": 7},
    }));
    cluster.add_peer("west", "west.consul");
    export(&mut cluster, &["web"], &["west"]);
    let terms = json!({"Partition": "default", "Name": "west", "MaxRate": 5});
    cluster.apply(&json!({"PeeringTermsPut": {"terms": terms, "cas": null}}));
    let found = plan(&cluster);
    let chains = &found.listeners[0].filter_chains;
    assert_eq!(port_names(chains), ["", "admin", "http"]);
    let default = &chains[0];
    assert!(!default.required_names.is_empty() && default.max_connections == Some(7));
    for (chain, number) in chains.iter().zip([8080, 8081, 8080]) {
        let FilterChain { port, stat_prefix, forwarding, .. } = chain.clone();
        assert_eq!(found.destinations.as_ref().unwrap().ports.get(&stat_prefix), port.as_ref());
        assert_eq!(*chain, FilterChain { port, stat_prefix, forwarding, ..default.clone() });
        let application = &found.clusters[cluster_names(chain)[0]];
        let Discovery::Application(address) = &application.discovery else { panic!() };
        assert_eq!(address.to_string(), format!("127.0.0.1:{number}"));
        assert_eq!(application.limits, found.clusters["local_app"].limits);
    }
    let encoded = json!(found.listeners[0]);
    let mut encoded = encoded["FilterChains"].as_array().unwrap().iter();
    assert!(encoded.all(|chain| chain["Forwarding"].get("Closed").is_some()), "as 0.6.0 reads it");
}

#[test]
fn extensions_cover_or_close_the_chains_of_ports() {
    let mut cluster = with_ports_and_upstreams();
    let mut extend = |extension: Value| {
        cluster.write_config_entry(&json!({
            "Kind": "service-defaults", "Name": "web", "Protocol": "http",
            "EnvoyExtensions": [extension],
        }));
        (plan(&cluster), built_in_plan(&cluster))
    };
    let patch = |filter: Value| {
        let is_route = filter["ResourceType"] == "route";
        let path = if is_route { "/internal_only_headers" } else { "/outlier_detection" };
        let patch = json!({"ResourceFilter": filter, "Op": "remove", "Path": path});
        let arguments = json!({"ProxyType": "connect-proxy", "Patches": [patch]});
        json!({"Name": "builtin/property-override", "Required": true, "Arguments": arguments})
    };
    let changed = |plan: &Plan| -> Vec<String> {
        plan.extensions.iter().flat_map(|it| &it.resources).map(ToString::to_string).collect()
    };
    let (envoy, built_in) =
        extend(patch(json!({"ResourceType": "route", "TrafficDirection": "inbound"})));
    assert_eq!(
        changed(&envoy),
        ["public_listener", "public_listener~admin", "public_listener~http"]
    );
    assert!(built_in.listeners[0].filter_chains.iter().all(FilterChain::is_closed));

    let (envoy, built_in) = extend(patch(json!({
        "ResourceType": "cluster", "TrafficDirection": "outbound", "Services": [{"Name": "db"}],
    })));
    assert_eq!(changed(&envoy), [DB.to_owned(), format!("grpc.{DB}")]);
    assert_eq!(closed(&built_in), ["db?port=grpc", "db"]);
}

#[test]
fn upstream_reaches_only_the_sidecars_that_list_its_port() {
    let mut cluster = with_ports_and_upstreams();
    let name = format!("grpc.{DB}");
    let before = plan(&cluster);
    assert_eq!(cluster_names(chain(&before, GRPC)), [&name]);
    assert_eq!(tls(&before, &name), tls(&before, DB));
    assert_eq!(before.clusters[&*name].port.as_deref(), Some("grpc"));
    assert_ne!(chain(&before, GRPC).stat_prefix, chain(&before, "db:").stat_prefix);
    assert_eq!(ports(&cluster, GRPC), Err(UpstreamError::UnknownPort));

    let index = |cluster: &Cluster| {
        let reader = cluster.reader();
        endpoints(&reader, &before, &name);
        reader.finish().0
    };
    let unlisted = index(&cluster);
    list_at_db(&mut cluster, 2, &["http", "Grpc"], "passing");
    assert!(index(&cluster) > unlisted);
    assert_eq!((ports(&cluster, GRPC), ports(&cluster, "db:")), (Ok(vec![2]), Ok(vec![2, 3])));
    assert_eq!(plan(&cluster), before);

    let acl = authorizer(&[
        r#"service "web" { policy = "write" }"#,
        r#"service_prefix "db" { policy = "read" }"#,
        r#"node "node-3" { policy = "read" }"#,
        r#"node "node-2" { policy = "deny" }"#,
    ]);
    let reader = Reader::with_authorizer(&cluster.store, &acl);
    assert_eq!(ports_as(&reader, &before, GRPC), Err(UpstreamError::FilteredByAcls));

    list_at_db(&mut cluster, 2, &["http", "grpc"], "critical");
    assert_eq!(ports(&cluster, GRPC), Err(UpstreamError::Unhealthy));
}

#[test]
fn named_port_keeps_protocol_and_timeouts_and_skips_routing_rules() {
    let mut cluster = with_ports_and_upstreams();
    set_global_protocol(&mut cluster, "grpc");
    let mut resolver = json!({
        "Kind": "service-resolver", "Name": "db", "RequestTimeout": "40s", "ConnectTimeout": "2s",
    });
    cluster.write_config_entry(&resolver);
    let query = PlanQuery { merges_central_config: false, ..plan_query(WEB) };
    let found = planner::plan(&cluster.reader(), &query).unwrap();
    let grpc = chain(&found, GRPC);
    let target = &found.clusters[cluster_names(grpc)[0]];
    assert_eq!((target.protocol, target.connect_timeout), (Protocol::Grpc, Duration::from_secs(2)));
    assert_eq!(routes(grpc)[0].timeout, Some(Duration::from_secs(40)));
    assert_eq!((&*http(grpc).route_name, found.warnings.len()), ("db?port=grpc", 0));

    resolver["Failover"] = json!({"*": {"Service": "other"}});
    cluster.write_config_entry(&resolver);
    let found = plan(&cluster);
    assert_eq!(found.clusters[cluster_names(chain(&found, GRPC))[0]], *target);
    assert!(warns(&found, "\"db?port=grpc\" is called without its router"));
}

#[test]
fn local_gateways_need_the_port_at_every_imported_instance() {
    let upstream = |mode: &str, port: u16| {
        json!({
            "DestinationName": "db", "DestinationPeer": "east", "DestinationPort": "grpc",
            "LocalBindPort": port, "MeshGateway": {"Mode": mode},
        })
    };
    let mut cluster =
        with_proxy(json!({"Upstreams": [upstream("remote", 1), upstream("local", 2)]}));
    register_gateway(&mut cluster, "mesh-gateway", &json!({}));
    let epoch = cluster.add_peer("east", "east.consul");
    let instance = |(names, port): (&&str, u16)| {
        let mut instance = imported_db("tcp", "passing");
        instance["Service"]["ID"] = json!(port.to_string());
        instance["Service"]["TaggedAddresses"]["wan"]["Port"] = json!(port);
        instance["Service"]["Meta"] = json!({"proconsul-ports": names});
        instance["Checks"] = json!([]);
        instance
    };
    let unknown = || Err(UpstreamError::UnknownPort);
    for (lists, expected) in [
        (["http", ""], [unknown(), unknown()]),
        (["http", "grpc,http"], [Ok(vec![2]), unknown()]),
        (["grpc", "grpc,http"], [Ok(vec![1, 2]), Ok(vec![8443])]),
    ] {
        import(&mut cluster, epoch, &Vec::from_iter(lists.iter().zip(1..).map(instance)));
        let found =
            [1, 2].map(|it| ports(&cluster, &format!("db?peer=east&port=grpc:127.0.0.1:{it}")));
        assert_eq!(found, expected, "{lists:?}");
    }
    assert_eq!(tls(&plan(&cluster), &format!("grpc.{EAST_DB}"))[..2], ["east", "db.sni"]);
}

#[test]
fn transparent_proxy_keeps_the_virtual_address_for_the_default_port() {
    let plan_with = |upstreams: Value| {
        let mut cluster = with_proxy(json!({"Mode": "transparent", "Upstreams": upstreams}));
        let overrides = json!([{"Name": "db", "Limits": {"MaxConnections": 4}}]);
        cluster.write_config_entry(&json!({
            "Kind": "service-defaults", "Name": "web", "UpstreamConfig": {"Overrides": overrides},
        }));
        plan(&cluster)
    };
    let expected = plan_with(json!([]));
    let config = json!({"protocol": "grpc"});
    let found = plan_with(json!([
        {"DestinationName": "db", "DestinationPort": "a", "Config": config},
        {"DestinationName": "db", "DestinationPort": "b", "Config": config, "LocalBindPort": 1},
    ]));
    assert_eq!(found.listeners.last(), expected.listeners.last());
    assert_eq!(found.clusters[DB], expected.clusters[DB]);
    assert!(warns(&found, "set local_bind_port"));
}

#[test]
fn released_agent_and_proxy_get_closed_listeners_that_they_can_decode() {
    let mut cluster = with_ports_and_upstreams();
    list_at_db(&mut cluster, 2, &["grpc"], "passing");
    let found = planner::plan(&cluster.reader(), &from_released_agent(&plan_query(WEB))).unwrap();
    assert_eq!(closed(&found), ["public_listener", "db?port=grpc"]);
    assert_eq!(port_names(&found.listeners[0].filter_chains), [""]);
    let encoded = json!(found).to_string();
    assert!(!encoded.contains("NamedPort") && !encoded.contains("UnknownPort"), "{encoded}");

    let released = json!(ReleasedPlanQuery(plan_query(WEB)).read(&cluster.reader()).unwrap());
    let callees = [0, 1].map(|it| released["Upstreams"][it]["Callees"].as_array().unwrap().len());
    assert_eq!((&released["Inbound"], callees), (&Value::Null, [0, 1]));
    assert!(released["Warnings"].to_string().contains("cannot be called: versions up to 0.6"));
}

#[test]
fn listeners_close_if_an_older_server_drops_the_ports() {
    let cluster = with_ports_and_upstreams();
    let registered = registration(&cluster);
    let protections = Protections::of_registration(&registered);
    let mut current = plan(&cluster);
    protections.enforce(&mut current, "upgrade");
    assert_eq!(current, plan(&cluster));

    let mut dropped = registered;
    dropped.proxy.local_service_ports.clear();
    dropped.proxy.upstreams[0].destination_port = "".into();
    let reader = cluster.reader();
    let (node, _) = reader.node_with_service(&Scope::default(), "node-1", "default", WEB).unwrap();
    let query = PlanQuery { proxy: ProxyRef::local(&node, &dropped, Vec::new()), ..plan_query("") };
    let mut from_older_server = planner::plan(&reader, &query).unwrap();
    assert!(closed(&from_older_server).is_empty());
    protections.enforce(&mut from_older_server, "upgrade");
    assert_eq!(closed(&from_older_server), ["public_listener", "db"]);
    assert!(!from_older_server.listeners[2].filter_chains[0].is_closed());

    let mut released = ReleasedPlanQuery(query).read(&reader).unwrap();
    assert!(json!(released)["Inbound"].is_object());
    released.enforce(&protections);
    let released = json!(released);
    assert_eq!(
        (&released["Inbound"], &released["Upstreams"][0]["Callees"]),
        (&Value::Null, &json!([]))
    );
}

/// Returns a cluster with a gateway, which exports the HTTP service `db` to `west`.
fn exporter() -> Cluster {
    let mut cluster = gateway_fixture::cluster_with("mesh-gateway");
    set_global_protocol(&mut cluster, "http");
    list_at_db(&mut cluster, 2, &["http", "grpc"], "passing");
    cluster.add_peer("west", "west.consul");
    export(&mut cluster, &["db"], &["west"]);
    cluster
}

#[test]
fn gateway_selects_the_ports_of_an_http_export_within_the_limits_of_the_peer() {
    let mut cluster = exporter();
    list_at_db(&mut cluster, 3, &[], "passing");
    let terms = json!({"Partition": "default", "Name": "west", "MaxRate": 5});
    cluster.apply(&json!({"PeeringTermsPut": {"terms": terms, "cas": null}}));
    let found = gateway_fixture::plan(&cluster);
    let chains = &found.listeners[0].filter_chains;
    assert_eq!(port_names(chains), ["", "grpc", "http"]);
    let [default, grpc, _] = &chains[..] else { panic!() };
    assert_eq!(
        (&grpc.matching, &grpc.tls, grpc.max_rate),
        (&default.matching, &default.tls, Some(5))
    );
    assert_eq!(http(grpc).client_cert_header, http(default).client_cert_header);
    assert_ne!(http(grpc).route_name, http(default).route_name);
    let destinations = found.destinations.as_ref().unwrap();
    assert_eq!(destinations.chains[&grpc.stat_prefix], destinations.chains[&default.stat_prefix]);
    assert_eq!(&*destinations.ports[&grpc.stat_prefix], "grpc");
    let name = format!("exported~grpc.{DB}");
    assert_eq!(cluster_names(grpc), [&name]);
    assert_eq!(endpoints(&cluster.reader(), &found, &name).endpoints.len(), 1);

    let without_nodes = "mesh = \"write\"\nservice \"db\" { policy = \"read\" }";
    let restricted = gateway_fixture::plan_with_rules(&cluster, without_nodes);
    assert_eq!(port_names(&restricted.listeners[0].filter_chains), ["", "grpc", "http"]);

    set_protocol(&mut cluster, "db", "tcp");
    assert_eq!(port_names(&gateway_fixture::plan(&cluster).listeners[0].filter_chains), [""]);
}

#[test]
fn port_of_an_export_does_not_lead_around_its_routing_rules() {
    let router = |prefix: &str, destination: Value| {
        let route = json!({"Match": {"HTTP": {"PathPrefix": prefix}}, "Destination": destination});
        json!({"Kind": "service-router", "Routes": [route]})
    };
    let subsets = json!({"v1": {"Filter": "Service.Meta.v == 1"}});
    let kind = "service-resolver";
    for (mut entry, expected) in [
        (router("/slow", json!({"RequestTimeout": "1m"})), &[][..]),
        (json!({"Kind": kind, "Failover": {"*": {"Service": "other"}}}), &[]),
        (router("/admin", json!({"Service": "other"})), &["http"]),
        (router("/", json!({"RequestHeaders": {"Remove": ["x-role"]}})), &["http"]),
        (router("/", json!({"Service": "other"})), &["grpc", "http"]),
        (json!({"Kind": kind, "Redirect": {"Service": "other"}}), &["grpc", "http"]),
        (json!({"Kind": kind, "DefaultSubset": "v1", "Subsets": subsets}), &["grpc", "http"]),
    ] {
        let mut cluster = exporter();
        entry["Name"] = json!("db");
        cluster.write_config_entry(&entry);
        let found = gateway_fixture::plan(&cluster);
        let mut chains = found.listeners[0].filter_chains.clone();
        chains.retain(FilterChain::is_closed);
        assert_eq!(port_names(&chains), expected, "{entry}");
        assert_eq!(warns(&found, "would bypass"), !expected.is_empty());
    }
}

#[test]
fn released_gateway_serves_the_default_port_only_if_no_caller_of_another_gets_it() {
    let mut cluster = exporter();
    let is_open = |cluster: &Cluster, implementation| {
        let query = from_released_agent(&PlanQuery { implementation, ..plan_query("gw") });
        let found = planner::plan(&cluster.reader(), &query).unwrap();
        assert!(!json!(found).to_string().contains("NamedPort"));
        let [only] = &found.listeners[0].filter_chains[..] else { panic!("{found:?}") };
        let is_open = matches!(only.forwarding, Forwarding::Http(_));
        assert_eq!(
            json!(found.listeners[0])["FilterChains"][0]["Forwarding"]["Http"].is_object(),
            is_open
        );
        is_open
    };
    assert!(
        is_open(&cluster, Implementation::BuiltIn) && !is_open(&cluster, Implementation::Envoy)
    );

    // The catalog now shows an older agent at the gateway's node, so peers are offered no port.
    cluster.apply(&json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": "node-1", "Address": "10.0.0.1", "Datacenter": "dc1"},
        "checks": [{"Node": "node-1", "CheckID": "serfHealth", "Status": "passing"}],
    }}));
    assert!(is_open(&cluster, Implementation::Envoy));
}
