//! Test fixture: the sidecar of `web`, and ways to look into its plan.

use mesh::{
    plan::{
        Discovery, Endpoints, FilterChain, Forwarding, Health, Http, Plan, Route, UpstreamError,
        UpstreamTls,
    },
    planner::{self, Implementation, PlanError, PlanQuery},
};
use model::acl::{Authorizer, DefaultPolicy, Rules};
use serde_json::{Value, json};
use state::Reader;

use crate::cluster::{Cluster, plan_query};

pub(crate) const WEB: &str = "web-sidecar-proxy";
pub(crate) const DB: &str = "db.default.dc1.internal.home.consul";
pub(crate) const EAST_DB: &str = "db.default.east.external.east.consul";

/// Returns the registration of a sidecar for `service`.
pub(crate) fn sidecar(service: &str, port: u16) -> Value {
    let name = format!("{service}-sidecar-proxy");
    json!({
        "ID": name, "Service": name, "Kind": "connect-proxy", "Port": port,
        "Proxy": {"DestinationServiceName": service},
    })
}

/// Builds a cluster with a sidecar for `web` whose `Proxy` has these settings, and sidecars for
/// `db` on `node-2` (port 2, tag `primary`) and `node-3` (port 3, tag `replica`).
pub(crate) fn with_proxy(mut proxy: Value) -> Cluster {
    let mut cluster = Cluster::new();
    proxy["DestinationServiceName"] = json!("web");
    proxy["LocalServicePort"] = json!(8080);
    let mut web = sidecar("web", 21_000);
    web["Proxy"] = proxy;
    cluster.register("node-1", &web, "passing");
    register_db(&mut cluster, 2, "passing");
    register_db(&mut cluster, 3, "passing");
    cluster
}

/// Like [`with_proxy`], for one upstream on port 9191.
pub(crate) fn with_upstream(mut upstream: Value) -> Cluster {
    upstream["LocalBindPort"] = json!(9191);
    with_proxy(json!({"Upstreams": [upstream]}))
}

pub(crate) fn register_db(cluster: &mut Cluster, port: u16, status: &str) {
    let mut db = sidecar("db", port);
    db["Tags"] = json!([if port == 2 { "primary" } else { "replica" }]);
    db["Weights"] = json!({"Passing": 3, "Warning": 1});
    cluster.register(&format!("node-{port}"), &db, status);
}

/// Returns an instance of `db` as the peer `east` exports it, on port 9.
pub(crate) fn imported_db(protocol: &str, status: &str) -> Value {
    let mut service = sidecar("db", 8443);
    service["TaggedAddresses"] = json!({"wan": {"Address": "192.0.2.1", "Port": 9}});
    service["Connect"] = json!({"PeerMeta": {
        "SNI": ["DB.sni"], "SpiffeID": ["spiffe://east.consul/db"], "Protocol": protocol,
    }});
    json!({
        "Node": {"Node": "far", "Address": "10.9.9.9", "Datacenter": "dc2"}, "Service": service,
        "Checks": [{"Node": "far", "CheckID": "c", "ServiceID": service["ID"], "Status": status}],
    })
}

/// Replaces the instances of `db` that are imported from `east`.
pub(crate) fn import(cluster: &mut Cluster, epoch: u64, instances: &[Value]) {
    cluster.apply(&json!({"ReplaceImported": {"id": "east", "epoch": epoch, "services": [
        {"name": "db-sidecar-proxy", "instances": instances},
    ]}}));
}

pub(crate) fn set_global_protocol(cluster: &mut Cluster, protocol: &str) {
    cluster.write_config_entry(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": protocol}}),
    );
}

pub(crate) fn plan(cluster: &Cluster) -> Plan {
    let plan = planner::plan(&cluster.reader(), &plan_query(WEB)).unwrap();
    assert_consistent(&plan);
    plan
}

pub(crate) fn built_in_plan(cluster: &Cluster) -> Plan {
    let query = PlanQuery { implementation: Implementation::BuiltIn, ..plan_query(WEB) };
    let plan = planner::plan(&cluster.reader(), &query).unwrap();
    assert_consistent(&plan);
    plan
}

pub(crate) fn authorizer(rules: &[&str]) -> Authorizer {
    Authorizer::new(Rules::parse(&rules.join("\n")).unwrap(), DefaultPolicy::Deny)
}

pub(crate) fn plan_as(cluster: &Cluster, acl: &Authorizer) -> Result<Plan, PlanError> {
    let plan = planner::plan(&Reader::with_authorizer(&cluster.store, acl), &plan_query(WEB))?;
    assert_consistent(&plan);
    Ok(plan)
}

/// Asserts the invariants on which the renderers rely.
fn assert_consistent(plan: &Plan) {
    assert_eq!(&serde_json::from_value::<Plan>(json!(plan)).unwrap(), plan);
    for chain in plan.listeners.iter().flat_map(|listener| &listener.filter_chains) {
        for name in cluster_names(chain) {
            assert!(plan.clusters.contains_key(name), "{name}");
        }
    }
    for (name, cluster) in &plan.clusters {
        if let Discovery::Failover(members) = &cluster.discovery {
            assert!(members.iter().all(|member| plan.clusters.contains_key(member)), "{name}");
        }
        if let Discovery::Query(_) = &cluster.discovery {
            let Some(UpstreamTls::Mutual { peer, spiffe_ids, .. }) = &cluster.tls else {
                panic!("{name} has no mutual TLS");
            };
            assert!(!spiffe_ids.is_empty() && plan.trust.upstream_bundle(peer).is_some(), "{name}");
        }
    }
}

/// Returns the first filter chain of the listener whose name starts with `prefix`.
#[track_caller]
pub(crate) fn chain<'p>(plan: &'p Plan, prefix: &str) -> &'p FilterChain {
    let names: Vec<_> = plan.listeners.iter().map(|listener| &listener.name).collect();
    let listener = plan.listeners.iter().find(|listener| listener.name.starts_with(prefix));
    &listener.unwrap_or_else(|| panic!("no {prefix} in {names:?}")).filter_chains[0]
}

#[track_caller]
pub(crate) fn http(chain: &FilterChain) -> &Http {
    match &chain.forwarding {
        Forwarding::Http(http) => http,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
pub(crate) fn routes(chain: &FilterChain) -> &[Route] {
    &http(chain).virtual_hosts[0].routes
}

pub(crate) fn cluster_names(chain: &FilterChain) -> Vec<&str> {
    match &chain.forwarding {
        Forwarding::Tcp { cluster, .. } => vec![cluster],
        Forwarding::Http(http) => {
            let routes = http.virtual_hosts.iter().flat_map(|host| &host.routes);
            routes.flat_map(|route| &route.clusters).map(|to| &*to.cluster).collect()
        }
        Forwarding::Closed { .. } => Vec::new(),
    }
}

/// Returns the peer, SNI and first SPIFFE ID of a cluster.
#[track_caller]
pub(crate) fn tls<'p>(plan: &'p Plan, name: &str) -> [&'p str; 3] {
    match &plan.clusters[name].tls {
        Some(UpstreamTls::Mutual { peer, sni, spiffe_ids, .. }) => [peer, sni, &spiffe_ids[0]],
        other => panic!("{other:?}"),
    }
}

#[track_caller]
pub(crate) fn endpoints(reader: &Reader<'_>, plan: &Plan, name: &str) -> Endpoints {
    let cluster = plan.clusters.get(name);
    match &cluster.unwrap_or_else(|| panic!("no {name} in {:?}", plan.clusters.keys())).discovery {
        Discovery::Query(query) => query.read(reader),
        Discovery::Static(endpoints) => endpoints.clone(),
        Discovery::Failover(members) => {
            let mut all = members.iter().map(|member| endpoints(reader, plan, member));
            all.clone().find(|found| found.error.is_none()).or_else(|| all.next()).unwrap()
        }
        other => panic!("{other:?}"),
    }
}

/// Returns the healthy ports that a call to the listener `prefix` can reach.
#[track_caller]
pub(crate) fn ports_as(
    reader: &Reader<'_>,
    plan: &Plan,
    prefix: &str,
) -> Result<Vec<u16>, UpstreamError> {
    let Endpoints { endpoints, error, .. } =
        endpoints(reader, plan, cluster_names(chain(plan, prefix))[0]);
    let healthy = endpoints.iter().filter(|endpoint| endpoint.health == Health::Healthy);
    let ports: Vec<u16> = healthy.map(|endpoint| endpoint.port).collect();
    assert_eq!(ports.is_empty(), error.is_some());
    error.map_or(Ok(ports), Err)
}

#[track_caller]
pub(crate) fn ports(cluster: &Cluster, prefix: &str) -> Result<Vec<u16>, UpstreamError> {
    ports_as(&cluster.reader(), &plan(cluster), prefix)
}
