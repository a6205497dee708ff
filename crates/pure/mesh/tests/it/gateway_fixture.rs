//! Test fixture: a registered gateway, and views of its plan.

use mesh::{
    DefaultPolicy,
    plan::{ChainMatch, FilterChain, Forwarding, Http, Listener, Plan},
    planner::{self, PlanQuery, ProxyRef},
};
use model::{
    Tenancy,
    acl::{self, Authorizer, Rules},
};
use serde_json::{Value, json};
use state::Reader;

use crate::cluster::Cluster;

/// Returns a cluster with the gateway `gw` of `kind`.
pub(crate) fn cluster_with(kind: &str) -> Cluster {
    let mut cluster = Cluster::new();
    register_gateway(&mut cluster, kind, &json!({}));
    cluster
}

/// Registers `gw` at `10.0.0.5:8443`, with further `fields`.
pub(crate) fn register_gateway(cluster: &mut Cluster, kind: &str, fields: &Value) {
    let mut service =
        json!({"ID": "gw", "Service": "gw", "Kind": kind, "Address": "10.0.0.5", "Port": 8443});
    service.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    cluster.register("node-1", &service, "passing");
}

pub(crate) fn sidecar(service: &str) -> Value {
    let id = format!("{service}-sidecar-proxy");
    json!({
        "ID": id, "Service": id, "Kind": "connect-proxy", "Port": 21000,
        "Proxy": {"DestinationServiceName": service},
    })
}

pub(crate) fn set_protocol(cluster: &mut Cluster, service: &str, protocol: &str) {
    let entry = json!({"Kind": "service-defaults", "Name": service, "Protocol": protocol});
    cluster.write_config_entry(&entry);
}

pub(crate) fn export(cluster: &mut Cluster, services: &[&str], peers: &[&str]) {
    let consumers: Value = peers.iter().map(|peer| json!({"Peer": peer})).collect();
    let row = |name: &&str| json!({"Name": name, "Consumers": consumers});
    let services: Value = services.iter().map(row).collect();
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
    cluster.write_config_entry(&entry);
}

pub(crate) fn read_plan(reader: &Reader<'_>) -> Plan {
    let proxy = ProxyRef::Registered {
        tenancy: Tenancy::default(),
        node: "node-1".into(),
        id: "gw".into(),
    };
    let query = PlanQuery::new(proxy, "dc1".into(), DefaultPolicy::Implied(true));
    planner::plan(reader, &query).unwrap()
}

pub(crate) fn plan(cluster: &Cluster) -> Plan {
    read_plan(&cluster.reader())
}

/// Returns the plan for a token with `service:write` on the gateway, and `rules`.
pub(crate) fn plan_with_rules(cluster: &Cluster, rules: &str) -> Plan {
    let rules = Rules::parse(&format!("service \"gw\" {{ policy = \"write\" }}\n{rules}")).unwrap();
    let authorizer = Authorizer::new(rules, acl::DefaultPolicy::Deny);
    read_plan(&Reader::with_authorizer(&cluster.store, &authorizer))
}

pub(crate) fn listener_names(plan: &Plan) -> Vec<&str> {
    plan.listeners.iter().map(|listener| &*listener.name).collect()
}

/// Returns a listener's server names. Panics if a filter chain matches anything else.
pub(crate) fn server_names(listener: &Listener) -> Vec<&str> {
    let names = listener.filter_chains.iter().flat_map(|chain| match &chain.matching {
        ChainMatch::ServerNames(names) => names,
        other => panic!("{other:?}"),
    });
    names.map(|name| &**name).collect()
}

/// Returns the first listener's filter chain for a server name.
pub(crate) fn chain<'p>(plan: &'p Plan, server_name: &str) -> &'p FilterChain {
    let matching = ChainMatch::ServerNames(vec![server_name.into()]);
    let found = plan.listeners[0].filter_chains.iter().find(|chain| chain.matching == matching);
    found.unwrap_or_else(|| panic!("no {server_name} in {:#?}", plan.listeners[0]))
}

pub(crate) fn http(chain: &FilterChain) -> &Http {
    let Forwarding::Http(http) = &chain.forwarding else { panic!("{chain:?}") };
    http
}

/// Returns the clusters of a filter chain, in the order of its routes.
pub(crate) fn clusters(chain: &FilterChain) -> Vec<&str> {
    if let Forwarding::Tcp { cluster, .. } = &chain.forwarding {
        return vec![cluster];
    }
    let routes = http(chain).virtual_hosts.iter().flat_map(|host| &host.routes);
    routes.flat_map(|route| &route.clusters).map(|weighted| &*weighted.cluster).collect()
}

pub(crate) fn warns(plan: &Plan, text: &str) -> bool {
    plan.warnings.iter().any(|warning| warning.contains(text))
}
