//! Compares the names in the output of planner and renderer with those that Consul gave Envoy in
//! the same situations. Dashboards and alerts parse them.

use std::collections::BTreeSet;

use mesh::{
    DefaultPolicy,
    planner::{self, PlanQuery, ProxyRef},
};
use model::Tenancy;
use serde_json::{Value, from_value, json};
use state::{APPLY_VERSION, Envelope, FORMAT, Reader, Reply, RequestId, Store};
use xds::{Renderer, ResourceType, proto};

use crate::fixture::{decode, render, root, unpack};

const RECORDING: &str = include_str!("names.txt");
/// The services that `east` exports to `west`, with their protocols.
const EXPORTS: [(&str, &str); 4] =
    [("db", "tcp"), ("api", "http"), ("rpc", "grpc"), ("feed", "http2")];

struct Cluster {
    store: Store,
    datacenter: &'static str,
}

impl Cluster {
    /// Creates `east` in `dc1` or `west` in `dc2`. Without `is_peered`, `west` is still dialing.
    fn new(name: &str, is_peered: bool) -> Self {
        let (datacenter, peer, services) = match name {
            "east" => ("dc1", "west", &["api", "db", "feed", "old", "rpc"][..]),
            _ => ("dc2", "east", &["kiosk", "stock", "web"][..]),
        };
        let mut cluster = Self { store: Store::default(), datacenter };
        cluster.apply(json!({"RaiseApplyVersion": {"version": APPLY_VERSION}}));
        let ca = json!({
            "ID": "1", "Name": "root", "SerialNumber": 1, "SigningKeyID": "aa", "RootCert": root(),
            "ExternalTrustDomain": name, "IntermediateCerts": null, "Active": true,
            "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z",
            "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        });
        cluster.apply(
            json!({"CaInitialise": {"cluster_id": name, "roots": [ca], "private_key": "k"}}),
        );
        for name in services {
            cluster.register(&sidecar(name, ("10.0.0.1", 21000), json!({})));
        }
        if is_peered {
            cluster.peer_with(peer);
        } else if peer == "east" {
            let name = "server.dc1.peering.east.consul";
            let route = json!({"ServerName": name, "Addresses": ["192.0.2.1:9443"]});
            cluster.apply(json!({"PeeringRoute": {"id": "exchange", "route": route}}));
        }
        cluster
    }

    fn peer_with(&mut self, peer: &str) {
        let name = format!("to-{peer}");
        let peering = json!({"ID": "p", "Name": name, "Partition": "default", "State": "PENDING"});
        self.apply(
            json!({"PeeringGenerate": {"peering": {"peering": peering}, "establishment": "s"}}),
        );
        let Reply::Index(epoch) = self.apply(json!({"ImportBegin": {"id": "p"}})) else { panic!() };
        self.apply(json!({"TrustBundlePut": {"id": "p", "epoch": epoch, "bundle": {
            "TrustDomain": format!("{peer}.consul"), "PeerName": name, "Partition": "default",
            "RootPEMs": [root()],
        }}}));
        let import = |(name, protocol)| {
            let mut service = sidecar(name, ("192.0.2.1", 9443), json!({}));
            service["Connect"] = json!({"PeerMeta": {
                "SNI": [format!("{name}.default.default.to-west.external.east.consul")],
                "SpiffeID": [format!("spiffe://east.consul/ns/default/dc/dc1/svc/{name}")],
                "Protocol": protocol,
            }});
            let node = json!({"Node": "far", "Address": "192.0.2.1", "Datacenter": "dc1"});
            let instance = json!({"Node": node, "Service": service, "Checks": []});
            json!({"name": service["ID"], "instances": [instance]})
        };
        if peer == "east" {
            let services = EXPORTS.map(import);
            self.apply(
                json!({"ReplaceImported": {"id": "p", "epoch": epoch, "services": services}}),
            );
        }
    }

    fn apply(&mut self, command: Value) -> Reply {
        let index = self.store.index() + 1;
        let command = from_value(command).unwrap();
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 7), command };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    fn register(&mut self, service: &Value) {
        self.apply(json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "node", "Address": "10.1.0.2", "Datacenter": self.datacenter},
            "skip_node_update": false, "service": service, "checks": [],
        }}));
    }

    fn write(&mut self, entry: &Value) {
        let mut entry = model::ConfigEntry::decode(entry).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        let tenancy = json!({"partition": "default", "namespace": "default"});
        self.apply(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    }

    fn render(&mut self, service: &Value) -> Renderer {
        self.register(service);
        let id = service["ID"].as_str().unwrap().into();
        let proxy = ProxyRef::Registered { tenancy: Tenancy::default(), node: "node".into(), id };
        let query = PlanQuery::new(proxy, self.datacenter.into(), DefaultPolicy::Implied(true));
        render(&planner::plan(&Reader::new(&self.store), &query).unwrap())
    }
}

fn sidecar(name: &str, (address, port): (&str, u16), mut proxy: Value) -> Value {
    let id = format!("{name}-sidecar-proxy");
    proxy["DestinationServiceName"] = name.into();
    proxy["LocalServicePort"] = 9.into();
    json!({
        "ID": id, "Service": id, "Kind": "connect-proxy", "Address": address, "Port": port,
        "Proxy": proxy,
    })
}

/// Returns upstreams on the ports from 7001, for names of the form `SERVICE[@PEER]`.
fn upstreams(names: &[&str], gateway_mode: &str) -> Value {
    let upstream = |(name, port): (&&str, u16)| {
        let (name, peer) = name.split_once('@').unwrap_or((name, ""));
        json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": port})
    };
    let upstreams: Value = names.iter().zip(7001..7010).map(upstream).collect();
    json!({"Upstreams": upstreams, "MeshGateway": {"Mode": gateway_mode}})
}

fn gateway(name: &str, kind: &str, address: &str, port: u16) -> Value {
    json!({"ID": name, "Service": name, "Kind": kind, "Address": address, "Port": port})
}

fn mesh_gateway(lan: &str, wan: &str) -> Value {
    let mut service = gateway("gateway", "mesh-gateway", lan, 8443);
    service["TaggedAddresses"] =
        json!({"lan": {"Address": lan, "Port": 8443}, "wan": {"Address": wan, "Port": 9443}});
    service["Proxy"] = json!({"Config": {
        "envoy_gateway_no_default_bind": true, "envoy_gateway_bind_tagged_addresses": true,
    }});
    service
}

fn registration(cluster: &str, name: &str) -> Value {
    let sidecar = |address, proxy| sidecar(name, address, proxy);
    match (cluster, name) {
        ("east", "api") => sidecar(("10.1.0.2", 21003), json!({"Config": {"protocol": "http"}})),
        ("east", "shop") => {
            sidecar(("10.1.0.2", 21005), upstreams(&["db", "api", "rpc", "billing", "old"], ""))
        }
        ("east", "gateway") => mesh_gateway("10.1.1.2", "192.0.2.1"),
        ("east", "ingress") => gateway(name, "ingress-gateway", "10.1.1.2", 8888),
        ("east", "egress") => gateway(name, "terminating-gateway", "10.1.0.2", 8444),
        ("west", "web") => {
            let names = ["db@to-east", "api@to-east", "rpc@to-east", "stock", "feed@to-east"];
            sidecar(("10.2.0.2", 21001), upstreams(&names, ""))
        }
        ("west", "kiosk") => {
            sidecar(("10.2.2.2", 21002), upstreams(&["db@to-east", "api@to-east"], "local"))
        }
        ("west", "pod") => sidecar(("10.2.3.2", 21003), json!({"Mode": "transparent"})),
        ("west", "gateway") => mesh_gateway("10.2.1.2", "192.0.2.2"),
        unknown => panic!("{unknown:?}"),
    }
}

/// Describes the resources in the syntax of the recording.
fn describe(renderer: &Renderer) -> BTreeSet<String> {
    let names = |kind| renderer.resources().of(kind).keys();
    let mut lines = BTreeSet::new();
    for name in names(ResourceType::Cluster) {
        let cluster: proto::Cluster = decode(renderer, ResourceType::Cluster, name);
        let sni = cluster.transport_socket.map(|socket| {
            format!(" {}", unpack::<proto::UpstreamTlsContext>(socket.typed_config.as_ref()).sni)
        });
        lines.insert(format!("cluster {name}{}", sni.unwrap_or_default()));
    }
    for name in names(ResourceType::Listener) {
        let listener: proto::Listener = decode(renderer, ResourceType::Listener, name);
        lines.insert(format!("listener {name} {}", listener.traffic_direction().as_str_name()));
        for chain in &listener.filter_chains {
            let Some(filter) = chain.filters.last() else { continue };
            let mut server_names = chain.filter_chain_match.iter().flat_map(|it| &it.server_names);
            let server_name = server_names.next().map_or("*", String::as_str);
            lines.insert(format!("chain {name} {server_name} {}", describe_filter(filter)));
        }
    }
    for name in names(ResourceType::Route) {
        let routes: proto::RouteConfiguration = decode(renderer, ResourceType::Route, name);
        for host in routes.virtual_hosts {
            lines.insert(format!("host {name} {} {}", host.name, host.domains.join(",")));
            for action in host.routes.into_iter().filter_map(|route| route.route) {
                let weighted = action.weighted_clusters.into_iter().flat_map(|all| all.clusters);
                let clusters = weighted.map(|cluster| cluster.name).chain(action.cluster);
                lines.extend(clusters.map(|cluster| format!("route {name} {cluster}")));
            }
        }
    }
    lines
}

fn describe_filter(filter: &proto::Filter) -> String {
    let config = filter.typed_config.as_ref();
    if filter.name == "envoy.filters.network.tcp_proxy" {
        let proxy: proto::TcpProxy = unpack(config);
        return format!("{} {}", proxy.stat_prefix, proxy.cluster());
    }
    let manager: proto::HttpConnectionManager = unpack(config);
    format!("{} {}", manager.stat_prefix, manager.rds.unwrap().route_config_name)
}

/// Covers mesh/E-16.
#[test]
fn clusters_listeners_routes_and_statistics_have_consuls_names() {
    let mut differences = Vec::new();
    let cases: Vec<&str> = RECORDING.split("\nproxy ").skip(1).collect();
    assert_eq!(cases.len(), 13);
    for case in cases {
        let mut lines = case.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let title = lines.next().unwrap();
        let [side, proxy, case] = title.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{title}")
        };
        let mut cluster = Cluster::new(side, case != "control-plane");
        let mut expected = BTreeSet::new();
        for line in lines.filter(|line| !line.starts_with('-')) {
            match line.strip_prefix("entry ") {
                Some(entry) => cluster.write(&serde_json::from_str(entry).unwrap()),
                None => _ = expected.insert(line.trim_start_matches('+').to_owned()),
            }
        }
        let found = describe(&cluster.render(&registration(side, proxy)));
        differences.extend(expected.difference(&found).map(|line| format!("{title}: -{line}")));
        differences.extend(found.difference(&expected).map(|line| format!("{title}: +{line}")));
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}
