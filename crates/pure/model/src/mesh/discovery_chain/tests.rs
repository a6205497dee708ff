//! Tests that compile config entries and compare the chain with Consul's JSON.

use serde_json::{Value, json};

use super::*;
use crate::{
    ConfigEntry, Tenancy,
    config_entry::{Entries, EntryTenancy},
};

struct TestEntries(Vec<ConfigEntry>);

impl Entries for TestEntries {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        let is_match = |entry: &&ConfigEntry| {
            (entry.kind(), &**entry.name()) == (kind, name)
                && *entry.tenancy() == EntryTenancy::from_tenancy(tenancy)
        };
        self.0.iter().find(is_match)
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        self.0.iter().filter(|entry| entry.kind() == kind).collect()
    }
}

fn test_entries(entries: &[Value]) -> TestEntries {
    let read = |json: &Value| {
        let mut entry = ConfigEntry::decode(json).unwrap();
        entry.normalize().unwrap();
        entry
    };
    TestEntries(entries.iter().map(read).collect())
}

fn chain_request(service: &str) -> ChainRequest {
    ChainRequest {
        service: ServiceId { tenancy: Tenancy::default(), name: service.into() },
        datacenter: "dc1".into(),
        overrides: Overrides::default(),
    }
}

fn compile_to_json(entries: &[Value], request: &ChainRequest) -> Value {
    let chain = request.compile(&test_entries(entries), &"1.consul".into()).unwrap();
    let json = serde_json::to_value(&chain).unwrap();
    assert_eq!(
        serde_json::from_value::<Chain>(json.clone()).unwrap(),
        chain,
        "the chain round-trips through JSON"
    );
    json
}

fn compile_error(entries: &[Value], service: &str) -> String {
    chain_request(service)
        .compile(&test_entries(entries), &"1.consul".into())
        .unwrap_err()
        .to_string()
}

fn http_proxy_defaults() -> Value {
    json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}})
}

#[test]
fn service_without_entries_has_default_chain() {
    let id = "web.default.default.dc1";
    let sni = "web.default.dc1.internal.1.consul";
    assert_eq!(
        compile_to_json(&[], &chain_request("web")),
        json!({
            "ServiceName": "web", "Namespace": "default", "Partition": "default",
            "Datacenter": "dc1", "Default": true, "Protocol": "tcp",
            "StartNode": format!("resolver:{id}"),
            "Nodes": {format!("resolver:{id}"): {"Type": "resolver", "Name": id,
                "Resolver": {"ConnectTimeout": "5s", "Default": true, "Target": id}}},
            "Targets": {id: {"ConnectTimeout": "5s", "ID": id, "Service": "web",
                "Namespace": "default", "Partition": "default", "Datacenter": "dc1",
                "MeshGateway": {}, "Subset": {}, "TransparentProxy": {}, "SNI": sni, "Name": sni}},
            "AutoVirtualIPs": null, "ManualVirtualIPs": null,
        })
    );
}

#[test]
fn overrides_apply_and_set_customization_hash() {
    let resolver = json!({"Kind": "service-resolver", "Name": "web", "ConnectTimeout": "33s"});
    let overrides = Overrides {
        mesh_gateway: "local".into(),
        protocol: "grpc".into(),
        connect_timeout: 22_000_000_000,
    };
    let other = ChainRequest { datacenter: "dc2".into(), overrides, ..chain_request("web") };
    let chain = compile_to_json(&[resolver], &other);
    assert_eq!(chain["CustomizationHash"], "98809527");
    assert_eq!((&chain["Protocol"], chain.get("Default")), (&json!("grpc"), None));
    let target = &chain["Targets"]["web.default.default.dc2"];
    assert_eq!(target["MeshGateway"], json!({"Mode": "local"}));
    assert_eq!(target["ConnectTimeout"], "22s");
    assert_eq!(target["SNI"], "web.default.dc2.internal.1.consul");
    // An override equal to the configured value has no effect.
    let same = Overrides { protocol: "tcp".into(), ..Overrides::default() };
    let same = ChainRequest { overrides: same, ..chain_request("web") };
    let plain = chain_request("web");
    assert_eq!(
        same.compile(&test_entries(&[]), &"".into()),
        plain.compile(&test_entries(&[]), &"".into())
    );
}

#[test]
fn compiles_router_with_nested_splitters() {
    let entries = [
        http_proxy_defaults(),
        json!({"Kind": "service-router", "Name": "web", "Routes": [
            {"Match": {"HTTP": {"PathPrefix": "/admin"}}, "Destination": {"Service": "admin"}}]}),
        json!({"Kind": "service-splitter", "Name": "web", "Splits": [
            {"Weight": 60, "ServiceSubset": "v1"}, {"Weight": 40, "Service": "next"}]}),
        json!({"Kind": "service-splitter", "Name": "next", "Splits": [
            {"Weight": 50, "RequestHeaders": {"Set": {"x": "next"}}},
            {"Weight": 50, "Service": "later"}]}),
        json!({"Kind": "service-resolver", "Name": "web", "RequestTimeout": "1s",
            "Subsets": {"v1": {"Filter": "Service.Meta.version == v1"}},
            "LoadBalancer": {"Policy": "maglev"}}),
    ];
    let compiled = compile_to_json(&entries, &chain_request("web"));
    assert_eq!(compiled["StartNode"], "router:web.default.default");
    let routes = &compiled["Nodes"]["router:web.default.default"]["Routes"];
    assert_eq!(routes[0]["NextNode"], "resolver:admin.default.default.dc1");
    assert_eq!(
        routes[1],
        json!({"Definition": {"Match": {"HTTP": {"PathPrefix": "/"}},
                "Destination": {"Service": "web", "Namespace": "default", "Partition": "default"}},
            "NextNode": "splitter:web.default.default"})
    );
    let splitter = &compiled["Nodes"]["splitter:web.default.default"];
    let split_at =
        |i: usize| (&splitter["Splits"][i]["Weight"], &splitter["Splits"][i]["NextNode"]);
    assert_eq!(split_at(0), (&json!(60), &json!("resolver:v1.web.default.default.dc1")));
    assert_eq!(split_at(1), (&json!(20), &json!("resolver:next.default.default.dc1")));
    assert_eq!(split_at(2), (&json!(20), &json!("resolver:later.default.default.dc1")));
    assert_eq!(splitter["LoadBalancer"]["Policy"], "maglev");
    assert!(
        compiled["Nodes"].get("splitter:next.default.default").is_none(),
        "the nested splitter is flattened"
    );
    let resolver = &compiled["Nodes"]["resolver:v1.web.default.default.dc1"]["Resolver"];
    assert_eq!(resolver["RequestTimeout"], 1_000_000_000);
    let target = &compiled["Targets"]["v1.web.default.default.dc1"];
    assert_eq!(target["Subset"]["Filter"], "Service.Meta.version == v1");
    assert_eq!(target["SNI"], "v1.web.default.dc1.internal.1.consul");

    // A non-HTTP protocol override bypasses routers and splitters.
    let overrides = Overrides { protocol: "tcp".into(), ..Overrides::default() };
    let plain = compile_to_json(&entries, &ChainRequest { overrides, ..chain_request("web") });
    assert_eq!(plain["StartNode"], "resolver:web.default.default.dc1");
    assert_eq!(plain["Protocol"], "tcp");
}

#[test]
fn compiles_failover_to_peer_and_datacenter() {
    let targets = json!([{"Service": "web", "Peer": "east"}, {"Datacenter": "dc2"}]);
    let resolver = json!({"Kind": "service-resolver", "Name": "web",
        "Failover": {"*": {"Targets": targets}}});
    let compiled = compile_to_json(&[resolver], &chain_request("web"));
    let resolver = &compiled["Nodes"]["resolver:web.default.default.dc1"]["Resolver"];
    let (peer, remote) = ("web.default.default.external.east", "web.default.default.dc2");
    assert_eq!(resolver["Failover"], json!({"Targets": [peer, remote]}));
    assert_eq!(
        compiled["Targets"][peer],
        json!({"ConnectTimeout": "5s", "ID": peer, "Service": "web", "Namespace": "default",
            "Partition": "default", "Peer": "east", "MeshGateway": {}, "Subset": {},
            "TransparentProxy": {}})
    );
}

#[test]
fn defaults_configure_targets() {
    let entries = [
        json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "remote"},
            "TransparentProxy": {"DialedDirectly": true}}),
        json!({"Kind": "service-defaults", "Name": "web", "Meta": {"team": "a"},
            "MeshGateway": {"Mode": "local"}}),
        json!({"Kind": "service-defaults", "Name": "far", "ExternalSNI": "far.example"}),
    ];
    let compiled = compile_to_json(&entries, &chain_request("web"));
    let target = &compiled["Targets"]["web.default.default.dc1"];
    assert_eq!(target["MeshGateway"], json!({"Mode": "local"}));
    assert_eq!(target["TransparentProxy"], json!({"DialedDirectly": true}));
    assert_eq!(compiled["ServiceMeta"], json!({"team": "a"}));
    let compiled = compile_to_json(&entries, &chain_request("far"));
    let target = &compiled["Targets"]["far.default.default.dc1"];
    assert_eq!((&target["SNI"], &target["External"]), (&json!("far.example"), &json!(true)));
    assert_eq!(target["Name"], "far.default.dc1.internal.1.consul");
    assert_eq!(target["MeshGateway"], json!({}));
}

#[test]
fn rejects_circular_splitters() {
    let split = |name: &str, to: &str| json!({"Kind": "service-splitter", "Name": name, "Splits": [{"Weight": 100, "Service": to}]});
    assert_eq!(
        compile_error(&[http_proxy_defaults(), split("a", "b"), split("b", "a")], "a"),
        "failed to compile discovery chain: detected circular reference: \
         [splitter:a.default.default -> splitter:b.default.default -> splitter:a.default.default]"
    );
}

#[test]
fn limits_the_size_of_flattened_splitters() {
    let mut entries = vec![http_proxy_defaults()];
    for level in 0..40 {
        for side in ["a", "b"] {
            let to = |side: &str| json!({"Weight": 50, "Service": format!("{side}{}", level + 1)});
            entries.push(json!({"Kind": "service-splitter", "Name": format!("{side}{level}"),
                "Splits": [to("a"), to("b")]}));
        }
    }
    // Each nested split repeats the outer split's header modifiers.
    let headers: Value = (0..200).map(|number| (format!("x-{number}"), "1")).collect();
    let split = json!({"Weight": 100, "Service": "many", "RequestHeaders": {"Set": headers}});
    let splits = (0..100).map(|number| json!({"Weight": 1, "Service": format!("s{number}")}));
    let splits: Vec<Value> = splits.collect();
    entries.extend([
        json!({"Kind": "service-splitter", "Name": "headers", "Splits": [split]}),
        json!({"Kind": "service-splitter", "Name": "many", "Splits": splits}),
    ]);
    for service in ["a0", "headers"] {
        let error = compile_error(&entries, service);
        assert!(error.ends_with("than 10000 nested splits and header modifiers"), "{error}");
    }
}

#[test]
fn deep_splitter_nesting_does_not_overflow_the_stack() {
    let mut entries = vec![http_proxy_defaults()];
    for level in 0..3_000 {
        let to = format!("s{}", level + 1);
        entries.push(json!({"Kind": "service-splitter", "Name": format!("s{level}"),
            "Splits": [{"Weight": 100, "Service": to}]}));
    }
    let compiled = compile_to_json(&entries, &chain_request("s0"));
    let splitter = &compiled["Nodes"]["splitter:s0.default.default"];
    assert_eq!(splitter["Splits"][0]["NextNode"], "resolver:s3000.default.default.dc1");
}
