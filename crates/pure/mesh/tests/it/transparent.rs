//! The outbound listener of a transparent proxy.

use mesh::plan::{ChainMatch, Discovery, FilterChain, Plan};
use serde_json::{Value, json};

use crate::{cluster::Cluster, sidecar::*};

fn outbound(plan: &Plan) -> &[FilterChain] {
    let name = "outbound_listener:127.0.0.1:15001";
    let listener = plan.listeners.iter().find(|listener| &*listener.name == name);
    listener.map_or(&[], |listener| &listener.filter_chains)
}

fn clusters(plan: &Plan) -> Vec<&str> {
    outbound(plan).iter().flat_map(cluster_names).collect()
}

fn addresses(chain: &FilterChain) -> Vec<String> {
    let ChainMatch::Destination { addresses, .. } = &chain.matching else { panic!("{chain:?}") };
    addresses.iter().map(ToString::to_string).collect()
}

fn set_intention(cluster: &mut Cluster, destination: &str, mut source: Value) {
    source["Name"] = json!("web");
    cluster.write_config_entry(
        &json!({"Kind": "service-intentions", "Name": destination, "Sources": [source]}),
    );
}

#[test]
fn upstreams_come_from_intentions_and_imports() {
    let mut cluster = with_proxy(json!({"Mode": "transparent"}));
    set_global_protocol(&mut cluster, "http");
    let limits = json!({"Defaults": {"Limits": {"MaxConnections": 4}}});
    cluster.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "web", "UpstreamConfig": limits}),
    );
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    let found = plan(&cluster);
    assert_eq!(clusters(&found), [DB, EAST_DB, "original-destination"]);
    let [local, imported, rest] = outbound(&found) else { panic!() };
    assert_eq!(
        (addresses(local), addresses(imported)),
        (vec!["240.0.0.2".into()], vec!["240.0.0.3".into()])
    );
    assert_eq!((&*http(local).route_name, &rest.matching), ("db", &ChainMatch::Any));
    assert_eq!(found.clusters[DB].limits.as_ref().unwrap().max_connections, Some(4));
    let unreadable = plan_as(&cluster, &authorizer(&[r#"service "web" { policy = "write" }"#]));
    assert_eq!(clusters(&unreadable.unwrap()), [EAST_DB, "original-destination"]);

    cluster.write_config_entry(
        &json!({"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": true}}),
    );
    set_intention(&mut cluster, "*", json!({"Action": "deny"}));
    assert_eq!(clusters(&plan(&cluster)), [EAST_DB]);
    let permissions = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/a"}}]);
    set_intention(&mut cluster, "db", json!({"Permissions": permissions}));
    assert_eq!(clusters(&plan(&cluster)), [DB, EAST_DB]);
}

#[test]
fn registered_upstream_needs_no_intention_and_no_port() {
    let upstreams = json!([{"DestinationName": "db"}]);
    let mut cluster = with_proxy(json!({"Mode": "transparent", "Upstreams": upstreams}));
    set_intention(&mut cluster, "*", json!({"Action": "deny"}));
    let plan = plan(&cluster);
    assert_eq!(clusters(&plan), [DB, "original-destination"]);
    assert_eq!(plan.warnings, [""; 0]);
}

#[test]
fn each_address_belongs_to_one_chain() {
    let mut cluster = with_proxy(json!({"Mode": "transparent"}));
    for (service, address) in [("a", "10.1.0.1"), ("b", "10.1.0.2"), ("c", "10.1.0.1")] {
        let mut instance = sidecar(service, 1);
        instance["Address"] = json!(address);
        instance["TaggedAddresses"] = json!({"virtual": {"Address": "10.96.0.1", "Port": 80}});
        instance["Proxy"]["TransparentProxy"] = json!({"DialedDirectly": true});
        cluster.register("node-2", &instance, "passing");
    }
    let plan = plan(&cluster);
    let [a, b, _, _, direct_b, direct_c, _] = outbound(&plan) else { panic!("{plan:?}") };
    assert_eq!((addresses(a).len(), addresses(b).len()), (2, 1));
    assert_eq!([addresses(direct_b), addresses(direct_c)], [["10.1.0.2"], ["10.1.0.1"]]);
    let name = "passthrough~c.default.dc1.internal.home.consul";
    assert_eq!(cluster_names(direct_c), [name], "the latest registration has the address");
    assert_eq!(plan.clusters[name].discovery, Discovery::OriginalDestination);
    assert_eq!(tls(&plan, name)[2], "spiffe://home.consul/ns/default/dc/dc1/svc/c");
}

#[test]
fn destinations_match_by_address_server_name_or_host() {
    let mut cluster = with_proxy(json!({"Mode": "transparent"}));
    for (name, protocol, addresses, port) in [
        ("bank", "tcp", json!(["192.0.2.5", "Bank.example"]), 443),
        ("copy", "tcp", json!(["192.0.2.5"]), 443),
        ("denied", "tcp", json!(["192.0.2.6"]), 443),
        ("maps", "http", json!(["maps.example"]), 80),
        ("news", "http", json!(["news.example"]), 80),
    ] {
        cluster.write_config_entry(&json!({
            "Kind": "service-defaults", "Name": name, "Protocol": protocol,
            "Destination": {"Addresses": addresses, "Port": port},
        }));
    }
    set_intention(&mut cluster, "denied", json!({"Action": "deny"}));
    let plan = plan(&cluster);
    let is_destination = |chain: &&FilterChain| chain.stat_prefix.contains(".destination.");
    let chains: Vec<_> = outbound(&plan).iter().filter(is_destination).collect();
    let [by_address, by_name, by_host] = chains[..] else { panic!("{chains:?}") };
    assert_eq!(addresses(by_address), ["192.0.2.5"]);
    let name = "destination.192-0-2-5.bank.default.dc1.internal.home.consul";
    assert_eq!(tls(&plan, name), ["", name, "spiffe://home.consul/ns/default/dc/dc1/svc/bank"]);
    let matching = ChainMatch::ServerNameAndPort { name: "bank.example".into(), port: 443 };
    assert_eq!(by_name.matching, matching);
    let hosts = &http(by_host).virtual_hosts;
    let domains: Vec<String> = hosts.iter().map(|host| host.domains.join(" ")).collect();
    assert_eq!(domains, ["maps.example maps.example:80", "news.example news.example:80"]);
    assert!(plan.warnings[0].contains("\"copy\" is ignored"), "{:?}", plan.warnings);
}
