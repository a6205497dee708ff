//! `peering.datacenter_aliases`.

use product_tests::{
    agent::{Agent, AgentSpec},
    binary::{self, Build},
    dig,
    peers::{self, Cluster},
    ports,
    scratch::Scratch,
};
use serde_json::json;

#[test]
fn an_alias_serves_discovery_from_the_peer_and_nothing_else() {
    let scratch = Scratch::new("aliases").unwrap();
    let binary = binary::path(Build::Plain).unwrap();
    let east = Cluster::start(&scratch, &binary, "east", "west");
    let dns_port = ports::free_port();
    let spec = AgentSpec {
        dns_port: Some(dns_port),
        extra_hcl: r#"peering { datacenter_aliases = { dc2 = "east" } }"#.to_owned(),
        ..AgentSpec::new(&binary, "west", "dc1")
    };
    let west = Cluster { agent: Agent::start(&scratch, spec).unwrap(), peer: "east" };
    peers::connect(&east, &west);
    east.register("web", 8080);
    east.export(&["web"]);
    west.wait_for_imported("web", "passing");

    let get = |path: &str| west.request_json("GET", path, "");
    for path in ["health/service/web", "catalog/service/web", "catalog/services", "catalog/nodes"] {
        assert_eq!(get(&format!("/v1/{path}?dc=DC2")), get(&format!("/v1/{path}?peer=east")));
    }
    for (method, path, status) in [
        ("GET", "/v1/health/service/web?dc=dc3", 500),
        ("GET", "/v1/health/service/web?dc=dc2&peer=north", 400),
        ("GET", "/v1/health/connect/web?dc=dc2", 500),
        ("GET", "/v1/kv/key?dc=dc2", 500),
        ("PUT", "/v1/kv/key?dc=dc2", 500),
        ("PUT", "/v1/session/create?dc=dc2", 500),
    ] {
        assert_eq!(west.agent.request(method, path, "").unwrap().status, status, "{method} {path}");
    }
    for (name, failover) in [
        ("named", json!({"Datacenters": ["dc3", "dc2"]})),
        ("nearest", json!({"NearestN": 1})),
        ("listed", json!({"Targets": [{"Datacenter": "dc2"}]})),
    ] {
        let query = json!({"Name": name, "Service": {"Service": "web", "Failover": failover}});
        west.request_json("POST", "/v1/query", &query.to_string());
        assert_eq!(get(&format!("/v1/query/{name}/execute"))["Nodes"][0]["Service"]["Port"], 8080);
        assert_eq!(get(&format!("/v1/query/{name}/execute?connect=true"))["Failovers"], 0);
    }
    for (name, count) in [
        ("web.service.dc2", 1),
        ("web.service.dc2.dc", 1),
        ("east.node.dc2", 1),
        ("named.query", 1),
        ("web.service.dc3", 0),
        ("web.connect.dc2", 0),
    ] {
        assert_eq!(
            dig::query(dns_port, &format!("{name}.consul")).unwrap().answer.len(),
            count,
            "{name}"
        );
    }
}
