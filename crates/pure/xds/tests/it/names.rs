//! Compares the names in the output of planner and renderer with those that Consul 1.22 gave Envoy
//! in the same situations. Dashboards and alerts parse them.

use std::collections::BTreeSet;

use mesh::{
    DefaultPolicy,
    planner::{self, PlanQuery, ProxyRef},
};
use model::Tenancy;
use serde_json::{Value, from_value, json};
use state::{Envelope, FORMAT, Reader, Reply, RequestId, Store};
use xds::{ResourceType, proto};

use crate::fixture::{decode, render, root, unpack};

/// A cluster in `dc1` with the trust domain `home.consul`, which imports `api` and `db` from
/// `to-east`.
struct Cluster(Store);

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(Store::default());
        let ca = json!({
            "ID": "1", "Name": "root", "SerialNumber": 1, "SigningKeyID": "aa", "RootCert": root(),
            "ExternalTrustDomain": "home", "IntermediateCerts": null, "Active": true,
            "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z",
            "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        });
        cluster.apply(
            json!({"CaInitialise": {"cluster_id": "home", "roots": [ca], "private_key": "k"}}),
        );
        let peering =
            json!({"ID": "p", "Name": "to-east", "Partition": "default", "State": "PENDING"});
        cluster.apply(
            json!({"PeeringGenerate": {"peering": {"peering": peering}, "establishment": "s"}}),
        );
        let Reply::Index(epoch) = cluster.apply(json!({"ImportBegin": {"id": "p"}})) else {
            panic!()
        };
        cluster.apply(json!({"TrustBundlePut": {"id": "p", "epoch": epoch, "bundle": {
            "TrustDomain": "east.consul", "PeerName": "to-east", "Partition": "default",
            "RootPEMs": [root()],
        }}}));
        let services = [("api", "http"), ("db", "tcp")].map(|(name, protocol)| {
            let mut service = sidecar(name, json!({}));
            service["Connect"] = json!({"PeerMeta": {
                "SNI": [format!("{name}.default.default.to-west.external.east.consul")],
                "SpiffeID": [format!("spiffe://east.consul/ns/default/dc/dc2/svc/{name}")],
                "Protocol": protocol,
            }});
            let node = json!({"Node": "far", "Address": "192.0.2.1", "Datacenter": "dc2"});
            json!({"name": service["ID"], "instances": [{"Node": node, "Service": service, "Checks": []}]})
        });
        cluster
            .apply(json!({"ReplaceImported": {"id": "p", "epoch": epoch, "services": services}}));
        for name in ["api", "db", "stock"] {
            cluster.register(&sidecar(name, json!({})));
        }
        for name in ["api", "stock", "stock-far"] {
            cluster.write(json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"}));
        }
        let subsets = json!({"v1": {"Filter": "Service.Meta.v == 1"}, "v2": {"Filter": "Service.Meta.v == 2"}});
        cluster.write(json!({"Kind": "service-resolver", "Name": "api", "DefaultSubset": "v1", "Subsets": subsets}));
        let route = json!({"Match": {"HTTP": {"PathPrefix": "/new/"}}, "Destination": {"ServiceSubset": "v2"}});
        cluster.write(json!({"Kind": "service-router", "Name": "api", "Routes": [route]}));
        cluster
    }

    fn apply(&mut self, command: Value) -> Reply {
        let (index, command) = (self.0.index() + 1, from_value(command).unwrap());
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 7), command };
        let reply = self.0.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    fn register(&mut self, service: &Value) {
        self.apply(json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "node", "Address": "10.1.0.2", "Datacenter": "dc1"},
            "skip_node_update": false, "service": service, "checks": [],
        }}));
    }

    fn write(&mut self, entry: Value) {
        let mut entry = model::ConfigEntry::decode(&entry).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        let tenancy = json!({"partition": "default", "namespace": "default"});
        self.apply(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    }

    /// Registers a proxy, and returns its clusters, and its listeners with their statistics.
    fn names(&mut self, service: &Value) -> (Vec<String>, Vec<String>) {
        self.register(service);
        let id = service["ID"].as_str().unwrap().into();
        let proxy = ProxyRef::Registered { tenancy: Tenancy::default(), node: "node".into(), id };
        let query = PlanQuery::new(proxy, "dc1".into(), DefaultPolicy::Implied(true));
        let renderer = render(&planner::plan(&Reader::new(&self.0), &query).unwrap());
        let names = |kind| renderer.resources().of(kind).keys().map(ToString::to_string);
        let listeners = names(ResourceType::Listener).map(|name| {
            let listener: proto::Listener = decode(&renderer, ResourceType::Listener, &name);
            let last = listener.filter_chains.iter().filter_map(|chain| chain.filters.last());
            let prefixes: BTreeSet<String> = last.map(stat_prefix).collect();
            format!("{name} {}", Vec::from_iter(prefixes).join(" "))
        });
        (names(ResourceType::Cluster).collect(), listeners.collect())
    }
}

fn stat_prefix(filter: &proto::Filter) -> String {
    let config = filter.typed_config.as_ref();
    match &*filter.name {
        "envoy.filters.network.tcp_proxy" => unpack::<proto::TcpProxy>(config).stat_prefix,
        _ => unpack::<proto::HttpConnectionManager>(config).stat_prefix,
    }
}

fn sidecar(name: &str, mut proxy: Value) -> Value {
    let id = format!("{name}-sidecar-proxy");
    proxy["DestinationServiceName"] = name.into();
    proxy["LocalServicePort"] = 9.into();
    json!({"ID": id, "Service": id, "Kind": "connect-proxy", "Address": "10.1.0.2", "Port": 21000, "Proxy": proxy})
}

fn gateway(kind: &str) -> Value {
    json!({"ID": "gw", "Service": "gw", "Kind": kind, "Address": "10.1.1.2", "Port": 8443})
}

#[test]
fn sidecar_with_local_peered_and_failover_upstreams() {
    let mut cluster = Cluster::new();
    let failover = json!({"*": {"Targets": [{"Service": "api", "Peer": "to-east"}]}});
    cluster.write(json!({"Kind": "service-resolver", "Name": "stock", "Failover": failover}));
    let upstreams = [("db", ""), ("api", ""), ("db", "to-east"), ("api", "to-east"), ("stock", "")];
    let upstream = |((name, peer), port)| json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": port});
    let upstreams: Value = upstreams.into_iter().zip(7001..7010).map(upstream).collect();
    let (clusters, listeners) = cluster.names(&sidecar("web", json!({"Upstreams": upstreams})));
    assert_eq!(
        clusters,
        [
            "api.default.to-east.external.east.consul",
            "db.default.dc1.internal.home.consul",
            "db.default.to-east.external.east.consul",
            "failover-target~0~stock.default.dc1.internal.home.consul",
            "failover-target~1~stock.default.dc1.internal.home.consul",
            "local_app",
            "stock.default.dc1.internal.home.consul",
            "v1.api.default.dc1.internal.home.consul",
            "v2.api.default.dc1.internal.home.consul",
        ]
    );
    assert_eq!(
        listeners,
        [
            "api:127.0.0.1:7002 upstream.api.default.default.dc1",
            "api?peer=to-east:127.0.0.1:7004 upstream_peered.api.default.to-east",
            "db:127.0.0.1:7001 upstream.db.default.default.dc1",
            "db?peer=to-east:127.0.0.1:7003 upstream_peered.db.default.to-east",
            "public_listener:10.1.0.2:21000 public_listener",
            "stock:127.0.0.1:7005 upstream.stock.default.default.dc1",
        ]
    );
}

#[test]
fn transparent_sidecar_with_a_split_to_a_peer() {
    let mut cluster = Cluster::new();
    let redirect = json!({"Service": "api", "Peer": "to-east"});
    cluster.write(json!({"Kind": "service-resolver", "Name": "stock-far", "Redirect": redirect}));
    let splits = json!([{"Weight": 50}, {"Weight": 50, "Service": "stock-far"}]);
    cluster.write(json!({"Kind": "service-splitter", "Name": "stock", "Splits": splits}));
    let (clusters, listeners) = cluster.names(&sidecar("pod", json!({"Mode": "transparent"})));
    for name in [
        "api.default.to-east.external.east.consul",
        "db.default.to-east.external.east.consul",
        "original-destination",
        "stock.default.dc1.internal.home.consul",
    ] {
        assert!(clusters.iter().any(|cluster| cluster == name), "{name}: {clusters:#?}");
    }
    for name in [
        "outbound_listener:127.0.0.1:15001",
        "upstream.original-destination",
        "upstream.stock.default.default.dc1",
        "upstream.stock-far.default.default.dc1",
        "upstream_peered.db.default.to-east",
    ] {
        assert!(listeners[0].split(' ').any(|word| word == name), "{name}: {listeners:#?}");
    }
}

/// Consul also has a cluster for every local service, and a chain `mesh_gateway_local.NAME` that
/// forwards to all clusters.
#[test]
fn mesh_gateway_with_exports_imports_and_peering_traffic() {
    let mut cluster = Cluster::new();
    let services =
        ["api", "db"].map(|name| json!({"Name": name, "Consumers": [{"Peer": "to-east"}]}));
    cluster.write(json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    cluster.write(json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
    let (clusters, listeners) = cluster.names(&gateway("mesh-gateway"));
    assert_eq!(
        clusters,
        [
            "api.default.default.to-west.external.east.consul",
            "db.default.default.to-west.external.east.consul",
            "exported~db.default.dc1.internal.home.consul",
            "exported~v1.api.default.dc1.internal.home.consul",
            "exported~v2.api.default.dc1.internal.home.consul",
            "server.dc1.peering.home.consul",
        ]
    );
    assert_eq!(
        listeners,
        ["default:10.1.1.2:8443 mesh_gateway_local.default \
         mesh_gateway_local_peered.api.default.default.dc1 \
         mesh_gateway_local_peered.db.default.default.dc1 \
         mesh_gateway_local_peering_server.default.dc1"]
    );
}

#[test]
fn ingress_and_terminating_gateways() {
    let mut cluster = Cluster::new();
    let listener = json!({"Port": 8080, "Protocol": "http", "Services": [{"Name": "api"}]});
    cluster.write(json!({"Kind": "ingress-gateway", "Name": "gw", "Listeners": [listener]}));
    let (clusters, listeners) = cluster.names(&gateway("ingress-gateway"));
    assert_eq!(
        clusters,
        ["v1", "v2"].map(|subset| format!("{subset}.api.default.dc1.internal.home.consul"))
    );
    assert_eq!(listeners, ["http:10.1.1.2:8080 ingress_upstream_8080"]);

    let mut cluster = Cluster::new();
    cluster.write(
        json!({"Kind": "terminating-gateway", "Name": "gw", "Services": [{"Name": "billing"}]}),
    );
    let (clusters, listeners) = cluster.names(&gateway("terminating-gateway"));
    assert_eq!(clusters, ["billing.default.dc1.internal.home.consul"]);
    assert_eq!(listeners, ["default:10.1.1.2:8443 upstream.billing.default.default.dc1"]);
}
