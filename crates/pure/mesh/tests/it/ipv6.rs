//! The listeners of proxies whose callers are given an IPv6 address.

use mesh::planner::{self, Implementation, PlanQuery, ProxyRef};
use serde_json::{Value, from_value, json};

use crate::{cluster::*, gateway_fixture::*};

fn listeners(lan: &str, wan: &str, service: &Value, implementation: Implementation) -> String {
    let node = json!({"Node": "n", "Address": lan, "TaggedAddresses": {"wan": wan}});
    let service = from_value(service.clone()).unwrap();
    let proxy = ProxyRef::local(&from_value(node).unwrap(), &service, Vec::new());
    let query = PlanQuery { proxy, implementation, ..plan_query("") };
    listener_names(&planner::plan(&Cluster::new().reader(), &query).unwrap()).join(" ")
}

#[test]
fn default_listeners_accept_the_family_that_callers_dial() {
    use Implementation::{BuiltIn, Envoy};
    const V4: &str = "10.0.0.1";
    const V6: &str = "fd00::1";
    const BOTH: &str = "public_listener:0.0.0.0:21000 public_listener::::21000";
    let mut web = sidecar("web");
    assert_eq!(listeners(V4, V4, &web, Envoy), "public_listener:0.0.0.0:21000");
    assert_eq!(listeners(V6, V6, &web, Envoy), BOTH);
    assert_eq!(listeners(V4, V6, &web, Envoy), BOTH);
    assert_eq!(listeners(V6, V6, &web, BuiltIn), "public_listener::::21000");
    web["Proxy"]["Config"] = json!({"bind_address": "0.0.0.0"});
    assert_eq!(listeners(V6, V6, &web, Envoy), "public_listener:0.0.0.0:21000");
    web["Proxy"]["Mode"] = json!("transparent");
    assert!(listeners(V6, V6, &web, Envoy).ends_with("outbound_listener:::1:15001"));
    for kind in ["mesh-gateway", "terminating-gateway"] {
        let gateway = json!({"ID": "gw", "Service": "gw", "Kind": kind, "Port": 1});
        assert_eq!(listeners(V6, V6, &gateway, Envoy), "default:0.0.0.0:1 default::::1");
    }
}
