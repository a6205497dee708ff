//! Exports of a real store through a link: discovery chains, gateways, health and sameness groups.

use std::{cell::Cell, collections::BTreeSet, sync::Arc, task::Poll};

use model::{
    CheckServiceNode, ConfigEntry, Namespace, Str, Tenancy,
    intention::{Service, iter_intentions},
    mesh::discovery_chain::{ChainNode, ServiceId},
};
use peering::{
    ClusterIdentity, Event, ExportSource, ExportsChanged, Link, MeshRoute, Resource, StoreExports,
};
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reader, Reply, RequestId, Store, exports::Affected, query};
use wire::{
    Message,
    peerstream::{
        ExportedService, ExportedServiceList, ReplicationMessage,
        replication_message::{Payload, Request},
    },
};

use crate::rules::acceptor_link;

/// An exporter, with the synthetic proxies that its peer `east` has received.
struct Cluster {
    store: Store,
    cache: Arc<peering::ExportCache>,
    link: Link,
    proxies: std::collections::BTreeMap<String, ExportedService>,
    /// The last exported service list.
    listed: Vec<String>,
    /// Number of synthetic proxies that the last change made the link read.
    reads: usize,
}

impl Cluster {
    fn new() -> Self {
        let (store, link) = (Store::default(), acceptor_link(0));
        let mut cluster = Self {
            store,
            cache: Default::default(),
            link,
            proxies: Default::default(),
            listed: Vec::new(),
            reads: 0,
        };
        cluster.request(Request::default());
        cluster.apply(&json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
        for peer in ["east", "west"] {
            let row = json!({"peering": {"ID": peer, "Name": peer, "State": "PENDING"}});
            cluster.apply(&json!({"PeeringGenerate": {"peering": row, "establishment": "t"}}));
        }
        cluster
    }

    fn request(&mut self, request: Request) {
        let resource_url = Resource::ExportedService.url().to_owned();
        let payload = Some(Payload::Request(Request { resource_url, ..request }));
        self.link.handle(Event::Frame(ReplicationMessage { payload }), 0);
    }

    fn try_apply(&mut self, command: Command) -> Result<(), String> {
        let index = self.store.index() + 1;
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
        let applied = self.store.apply(index, &envelope);
        if let Reply::Rejected(error) = applied.reply {
            return Err(error.to_string());
        }
        let affected = Affected::from_touched(&self.store, "default", &applied.touched);
        let change = ExportsChanged::from_affected("default", index, affected);
        self.link.handle(Event::ExportsChanged(change), 0);
        self.replicate();
        Ok(())
    }

    fn replicate(&mut self) {
        let datacenter = "dc1".into();
        let cache = Arc::clone(&self.cache);
        let exports = StoreExports {
            store: Arc::new(self.store.clone()),
            cache: &cache,
            datacenter: &datacenter,
            partition: "default",
            peer_name: "east",
            connect: true,
            suspended: false,
            server_addresses: |_| Vec::new(),
            former_gateways: &[],
        };
        let source = Counting(exports, Cell::new(0));
        while let Some(frame) = self.link.poll_transmit(0, &source) {
            let Some(Payload::Response(response)) = frame.payload else { continue };
            if let Some(name) = response.resource_id.strip_suffix("-sidecar-proxy") {
                let payload = ExportedService::decode(&*response.resource.unwrap().value);
                self.proxies.insert(name.to_owned(), payload.unwrap());
            } else if response.resource_url == Resource::ExportedServiceList.url() {
                let list = ExportedServiceList::decode(&*response.resource.unwrap().value);
                self.listed = list.unwrap().services;
            }
            self.request(Request { response_nonce: response.nonce, ..Request::default() });
        }
        self.reads = source.1.get();
    }

    fn apply(&mut self, command: &Value) {
        self.try_apply(serde_json::from_value(command.clone()).unwrap()).unwrap();
    }

    fn try_write(&mut self, entry: &Value) -> Result<(), String> {
        self.try_write_in(Tenancy::default(), entry)
    }

    fn try_write_in(&mut self, tenancy: Tenancy, entry: &Value) -> Result<(), String> {
        let mut entry = ConfigEntry::decode(entry).unwrap();
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        self.try_apply(Command::ConfigPut { tenancy, entry, cas: None })
    }

    fn write(&mut self, entry: &Value) {
        self.try_write(entry).unwrap();
    }

    fn delete(&mut self, kind: &str, name: &str) -> Result<(), String> {
        let (tenancy, kind, name) = (Tenancy::default(), kind.into(), name.into());
        self.try_apply(Command::ConfigDelete { tenancy, kind, name, cas: None })
    }

    fn export(&mut self, names: &[&str], consumer: &Value) {
        let services: Value =
            names.iter().map(|name| json!({"Name": name, "Consumers": [consumer]})).collect();
        self.write(&json!({"Kind": "exported-services", "Services": services}));
    }

    /// Registers an instance with one check. `fields` are added to the instance.
    fn register(&mut self, id: &str, name: &str, fields: &Value, check: (&str, &str)) {
        let mut service = json!({"ID": id, "Service": name, "Address": id, "Port": 1});
        service.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let (status, output) = check;
        self.apply(&json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "n", "Address": "10.0.0.1", "Datacenter": "dc1"},
            "service": service,
            "checks": [{
                "Node": "n", "CheckID": id, "ServiceID": id, "Status": status, "Output": output,
            }],
        }}));
    }

    fn deregister(&mut self, id: &str) {
        self.apply(&json!({"Deregister": {
            "scope": {"partition": "default", "peer": ""},
            "node": "n", "namespace": "default", "service_id": id,
        }}));
    }

    fn sidecar(&mut self, id: &str, service: &str, status: &str) {
        let proxy = json!({"DestinationServiceName": service});
        let fields = json!({"Kind": "connect-proxy", "Proxy": proxy, "Meta": {"id": id}});
        self.register(id, &format!("{service}-sidecar-proxy"), &fields, (status, ""));
    }

    fn gateway(&mut self, kind: &str, status: &str, output: &str) {
        let name = format!("{kind}-gateway");
        self.register(kind, &name, &json!({"Kind": name}), (status, output));
    }

    /// Returns each endpoint of an export as `ADDRESS STATUS PROTOCOL IDENTITY..`.
    fn endpoints(&self, name: &str) -> Vec<String> {
        let nodes = self.proxies.get(name).into_iter().flat_map(|proxy| &proxy.nodes);
        let describe = |row: &wire::service::CheckServiceNode| {
            let service = row.service.clone().unwrap();
            let meta = service.connect.unwrap().peer_meta.unwrap();
            let names = meta.spiffe_id.iter().filter_map(|id| Some(id.split_once("/svc/")?.1));
            let names = names.collect::<Vec<_>>().join(" ");
            format!("{} {} {} {names}", service.address, row.checks[0].status, meta.protocol)
        };
        nodes.map(describe).collect()
    }

    fn consumers(&self, name: &str) -> Vec<String> {
        let service = ServiceId { tenancy: Tenancy::default(), name: name.into() };
        Reader::new(&self.store).consumer_peers(&service).iter().map(ToString::to_string).collect()
    }

    /// Returns the IDs of the targets of a chain without routers and splitters, in order.
    fn targets(&self, name: &str) -> Vec<String> {
        let (reader, name) =
            (Reader::new(&self.store), model::QualifiedName::in_default_namespace(name));
        let chain = state::exports::export_chain(&reader, "default", &name, &"dc1".into()).unwrap();
        let ChainNode::Resolver { resolver, .. } = &chain.nodes[&chain.start_node] else {
            panic!("{chain:?}")
        };
        let failover = resolver.failover.iter().flat_map(|failover| &failover.targets);
        let ids = [&resolver.target].into_iter().chain(failover);
        ids.map(|id| chain.targets[id].id.replace(".default.default", "")).collect()
    }
}

/// Counts the synthetic proxies that are read.
struct Counting<'s>(StoreExports<'s>, Cell<usize>);

impl ExportSource for Counting<'_> {
    fn services(&self) -> Vec<Str> {
        self.0.services()
    }

    fn services_among(&self, names: &BTreeSet<Str>) -> Vec<Str> {
        self.0.services_among(names)
    }

    fn is_proxied(&self, service: &str) -> bool {
        self.0.is_proxied(service)
    }

    fn lease(&self, service: &str) -> Option<peering::CacheLease> {
        self.0.lease(service)
    }

    fn instances(
        &self,
        service: &str,
        flatten: bool,
        min_index: Option<u64>,
    ) -> Poll<peering::EncodedService> {
        self.0.instances(service, flatten, min_index)
    }

    fn gateways(&self) -> Option<Vec<CheckServiceNode>> {
        self.0.gateways()
    }

    fn mesh_route(
        &self,
        service: &str,
        has_gateways: bool,
        min_index: Option<u64>,
    ) -> Poll<MeshRoute> {
        self.1.set(self.1.get() + 1);
        self.0.mesh_route(service, has_gateways, min_index)
    }

    fn identity(&self) -> ClusterIdentity {
        self.0.identity()
    }

    fn roots(&self) -> Vec<String> {
        self.0.roots()
    }

    fn server_addresses(&self) -> Vec<String> {
        self.0.server_addresses()
    }
}

fn resolver(name: &str, field: &str, value: &Value) -> Value {
    json!({"Kind": "service-resolver", "Name": name, field: value})
}

fn group(members: &Value, is_default: bool) -> Value {
    json!({
        "Kind": "sameness-group", "Name": "shops", "Members": members,
        "DefaultForFailover": is_default,
    })
}

/// Covers mesh/M-4.
#[test]
fn health_is_the_worse_of_the_gateway_and_the_best_target() {
    let mut cluster = Cluster::new();
    cluster.write(&resolver(
        "db",
        "Failover",
        &json!({"*": {"Targets": [
            {"Service": "spare"}, {"Peer": "west"},
        ]}}),
    ));
    cluster.export(&["db"], &json!({"Peer": "east"}));
    cluster.gateway("mesh", "passing", "");
    assert_eq!(cluster.endpoints("db"), ["mesh critical tcp db spare"]);
    cluster.sidecar("s1", "Spare", "warning");
    assert_eq!(cluster.endpoints("db"), ["mesh warning tcp db Spare spare"]);
    cluster.sidecar("d1", "db", "critical");
    cluster.sidecar("d2", "db", "passing");
    assert_eq!(cluster.endpoints("db"), ["mesh passing tcp db Spare spare"]);
    cluster.gateway("mesh", "critical", "");
    assert_eq!(cluster.endpoints("db"), ["mesh critical tcp db Spare spare"]);
    cluster.gateway("mesh", "passing", "");

    let mut subsets =
        resolver("db", "Subsets", &json!({"old": {"Filter": "Service.Meta.id == d1"}}));
    subsets["DefaultSubset"] = "old".into();
    cluster.write(&subsets);
    assert_eq!(cluster.endpoints("db"), ["mesh critical tcp db"]);
    cluster.write(&json!({"Kind": "proxy-defaults", "Config": {"protocol": "http"}}));
    assert_eq!(cluster.endpoints("db"), ["mesh critical http db"]);
    cluster.write(&json!({"Kind": "service-defaults", "Name": "db", "Protocol": "grpc"}));
    assert_eq!(cluster.endpoints("db"), ["mesh critical grpc db"]);
}

#[test]
fn without_a_gateway_chains_neither_apply_nor_widen_access() {
    let mut cluster = Cluster::new();
    cluster.write(&json!({
        "Kind": "proxy-defaults", "Config": {"protocol": "http"}, "MeshGateway": {"Mode": "local"},
    }));
    cluster.sidecar("a1", "api", "passing");
    cluster.sidecar("b1", "beta", "warning");
    let routes = json!([{"Destination": {"Service": "beta"}}]);
    for name in ["api", "routed"] {
        cluster.write(&json!({"Kind": "service-router", "Name": name, "Routes": routes}));
    }
    cluster.write(&resolver("alias", "Redirect", &json!({"Service": "beta"})));
    cluster.export(&["api", "alias", "routed"], &json!({"Peer": "east"}));
    let assert_direct = |cluster: &Cluster| {
        assert_eq!(cluster.endpoints("api"), ["a1 passing http api"]);
        assert!(cluster.endpoints("routed").is_empty() && cluster.endpoints("alias").is_empty());
        assert_eq!(cluster.consumers("api"), ["east"]);
        assert!(cluster.consumers("beta").is_empty());
    };
    assert_direct(&cluster);

    cluster.gateway("mesh", "passing", "");
    assert_eq!(cluster.endpoints("alias"), ["mesh warning http alias"]);
    assert_eq!(cluster.endpoints("routed"), ["mesh warning http routed"]);
    assert_eq!((cluster.consumers("beta"), cluster.consumers("x")), (vec!["east".into()], vec![]));
    cluster.delete("service-router", "routed").unwrap();
    assert!(cluster.endpoints("routed").is_empty());
    cluster.deregister("mesh");
    assert_direct(&cluster);
}

#[test]
fn wildcard_reaches_another_namespace_only_through_a_gateway_and_in_this_datacenter() {
    let mut cluster = Cluster::new();
    let namespace = Namespace { name: "team".into(), ..Namespace::builtin("default") };
    cluster.try_apply(Command::NamespacePut { namespace, create: true }).unwrap();
    let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
    cluster.write(&json!({"Kind": "proxy-defaults", "Config": {"protocol": "http"}}));
    let routes = json!([{"Destination": {"Service": "alias", "Namespace": "team"}}]);
    cluster.write(&json!({"Kind": "service-router", "Name": "routed", "Routes": routes}));
    cluster.export(&["*"], &json!({"Peer": "east"}));
    let is_reached = |cluster: &mut Cluster, datacenter: &str| {
        let redirect = json!({"Service": "db", "Datacenter": datacenter});
        cluster.try_write_in(team.clone(), &resolver("alias", "Redirect", &redirect)).unwrap();
        let db = ServiceId { tenancy: team.clone(), name: "db".into() };
        !Reader::new(&cluster.store).consumer_peers(&db).is_empty()
    };
    assert!(!is_reached(&mut cluster, ""));
    cluster.gateway("mesh", "passing", "");
    assert_eq!(["", "dc1", "dc2"].map(|dc| is_reached(&mut cluster, dc)), [true, true, false]);
}

/// Covers `peering/T-12` in `tests/inventory/peering.md`.
/// Covers mesh/M-21.
#[test]
fn wildcard_exports_virtual_names_through_a_gateway_but_never_the_servers() {
    let mut cluster = Cluster::new();
    cluster.sidecar("d1", "db", "passing");
    cluster.write(&resolver("servers", "Redirect", &json!({"Service": "consul"})));
    cluster.write(&resolver("alias", "Redirect", &json!({"Service": "db"})));
    cluster.export(&["*"], &json!({"Peer": "east"}));
    assert!(cluster.listed.is_empty() && cluster.proxies.is_empty());

    cluster.gateway("mesh", "passing", "");
    assert_eq!(cluster.endpoints("alias"), ["mesh passing tcp alias db"]);
    assert!(cluster.endpoints("servers").is_empty() && cluster.consumers("consul").is_empty());
    let forwarded = Reader::new(&cluster.store).exports("default").in_mesh();
    assert_eq!(forwarded.iter().map(|it| &*it.service.name).collect::<Vec<_>>(), ["alias"]);
    // An importer removes the proxy of a name that a later list omits.
    cluster.register("w1", "web", &json!({}), ("passing", ""));
    cluster.write(&resolver("late", "ConnectTimeout", &json!("1s")));
    assert_eq!(cluster.listed, ["alias", "late", "servers", "web"]);
    assert_eq!(cluster.endpoints("alias"), ["mesh passing tcp alias db"]);

    cluster.deregister("mesh");
    assert_eq!(cluster.listed, ["web"]);
    assert!(cluster.endpoints("alias").is_empty());
}

/// Covers `peering/I-18` in `tests/inventory/peering.md`.
#[test]
fn proxy_has_one_instance_for_each_gateway_or_else_for_each_sidecar() {
    let mut cluster = Cluster::new();
    let add_gateway = |cluster: &mut Cluster, id, status| {
        cluster.register(id, "gateway", &json!({"Kind": "mesh-gateway"}), (status, ""));
    };
    cluster.sidecar("d1", "db", "passing");
    cluster.sidecar("d2", "db", "critical");
    cluster.export(&["db"], &json!({"Peer": "east"}));
    let direct = ["d1 passing tcp db", "d2 critical tcp db"];
    assert_eq!(cluster.endpoints("db"), direct);
    add_gateway(&mut cluster, "g1", "passing");
    assert_eq!(cluster.endpoints("db"), ["g1 passing tcp db"]);
    add_gateway(&mut cluster, "g2", "critical");
    add_gateway(&mut cluster, "g3", "passing");
    let three = ["g1 passing tcp db", "g2 critical tcp db", "g3 passing tcp db"];
    assert_eq!(cluster.endpoints("db"), three);
    cluster.deregister("g1");
    add_gateway(&mut cluster, "g4", "warning");
    assert_eq!(cluster.endpoints("db"), [three[1], three[2], "g4 warning tcp db"]);
    for id in ["g2", "g3", "g4"] {
        cluster.deregister(id);
    }
    assert_eq!(cluster.endpoints("db"), direct);
}

#[test]
fn service_behind_a_terminating_gateway_needs_both_to_be_healthy() {
    for linked in ["mail", "*"] {
        let mut cluster = Cluster::new();
        cluster.export(&["mail"], &json!({"Peer": "east"}));
        cluster.register("m1", "mail", &json!({}), ("passing", ""));
        cluster.gateway("terminating", "passing", "");
        assert!(cluster.endpoints("mail").is_empty());
        cluster.write(&json!({
            "Kind": "terminating-gateway", "Name": "terminating-gateway",
            "Services": [{"Name": linked}],
        }));
        assert_eq!(cluster.endpoints("mail"), ["terminating passing tcp mail"]);
        cluster.gateway("mesh", "passing", "");
        cluster.gateway("terminating", "critical", "");
        assert_eq!(cluster.endpoints("mail"), ["mesh critical tcp mail"]);
        cluster.gateway("terminating", "passing", "");
        assert_eq!(cluster.endpoints("mail"), ["mesh passing tcp mail"]);
        cluster.register("m1", "mail", &json!({}), ("critical", ""));
        assert_eq!(cluster.endpoints("mail"), ["mesh critical tcp mail"]);
    }
}

#[test]
fn one_health_change_reads_only_the_exports_that_it_affects() {
    let mut cluster = Cluster::new();
    let names: Vec<String> = (0..2_000).map(|number| format!("s{number}")).collect();
    for name in &names {
        cluster.sidecar(name, name, "passing");
    }
    cluster.write(&resolver("alias", "Redirect", &json!({"Service": "s7"})));
    cluster.gateway("mesh", "passing", "");
    let names: Vec<&str> = names.iter().map(String::as_str).chain(["alias"]).collect();
    cluster.export(&names, &json!({"Peer": "east"}));
    assert_eq!(cluster.proxies.len(), 2_001);
    cluster.sidecar("s7", "s7", "critical");
    assert_eq!(cluster.reads, 2);
    assert_eq!(cluster.endpoints("alias"), ["mesh critical tcp alias s7"]);
    cluster.gateway("mesh", "passing", "only the output changes");
    assert_eq!(cluster.reads, 0);
}

#[test]
fn exports_and_intentions_follow_the_members_of_a_group() {
    let mut cluster = Cluster::new();
    cluster.sidecar("d1", "db", "passing");
    cluster.export(&["db"], &json!({"SamenessGroup": "shops"}));
    let intentions = json!({"Kind": "service-intentions", "Name": "db", "Sources": [
        {"Name": "web", "SamenessGroup": "shops", "Action": "allow"},
    ]});
    assert!(cluster.try_write(&intentions).unwrap_err().contains("\"shops\" does not exist"));
    assert!(cluster.endpoints("db").is_empty() && cluster.consumers("db").is_empty());
    let sources = |cluster: &Cluster| -> Vec<String> {
        let services = vec![Service::in_default_tenancy("db")];
        let entries = cluster.store.query(&query::IntentionsTo { services });
        let intentions = iter_intentions(entries.iter().map(|entry| &**entry));
        intentions.map(|it| format!("{}{}", it.source.peer, it.source.sameness_group)).collect()
    };

    cluster.write(&group(&json!([{"Peer": "east"}, {"Peer": "west"}]), false));
    cluster.write(&intentions);
    assert_eq!(cluster.endpoints("db"), ["d1 passing tcp db"]);
    assert_eq!(cluster.consumers("db"), ["east", "west"]);
    assert_eq!(sources(&cluster), ["east", "west"]);
    cluster.write(&group(&json!([{"Peer": "west"}]), false));
    assert!(cluster.endpoints("db").is_empty());
    assert_eq!(
        (cluster.consumers("db"), sources(&cluster)),
        (vec!["west".into()], vec!["west".into()])
    );

    let mut other = group(&json!([{"Peer": "west"}]), false);
    other["Name"] = "other".into();
    assert!(cluster.try_write(&other).unwrap_err().contains("already a member"));
    let error = cluster.delete("sameness-group", "shops").unwrap_err();
    assert!(error.contains("service-intentions \"db\" refers to it"), "{error}");
    cluster.delete("service-intentions", "db").unwrap();
    cluster.delete("sameness-group", "shops").unwrap();
    assert!(cluster.consumers("db").is_empty());
}

#[test]
fn chains_try_the_members_of_a_group_in_order() {
    let mut cluster = Cluster::new();
    let members = json!([{"Peer": "west"}, {"Partition": "default"}, {"Peer": "east"}]);
    let to_group = json!({"SamenessGroup": "shops"});
    assert!(cluster.try_write(&resolver("a", "Redirect", &to_group)).is_err());
    cluster.write(&group(&members, false));
    cluster.write(&resolver("a", "Redirect", &to_group));
    let mut with_subset = resolver("b", "Failover", &json!({"*": to_group}));
    with_subset["Subsets"] = json!({"v1": {}});
    with_subset["DefaultSubset"] = "v1".into();
    cluster.write(&with_subset);
    cluster.write(&resolver("c", "ConnectTimeout", &json!("1s")));
    assert_eq!(cluster.targets("a"), ["a.external.west", "a.dc1", "a.external.east"]);
    assert_eq!(cluster.targets("b"), ["v1.b.dc1", "b.external.west", "b.external.east"]);
    assert_eq!(cluster.targets("d"), ["d.dc1"]);

    cluster.write(&group(&members, true));
    assert_eq!(cluster.targets("c"), ["c.dc1"]);
    assert_eq!(cluster.targets("d"), ["d.dc1", "d.external.west", "d.external.east"]);
    cluster.write(&group(&json!([{"Peer": "east"}]), false));
    assert_eq!(cluster.targets("a"), ["a.external.east"]);
    assert!(cluster.delete("sameness-group", "shops").is_err());
}

#[test]
fn prepared_query_tries_only_the_members_of_its_group() {
    let mut cluster = Cluster::new();
    let query = json!({
        "ID": "5c9c1d2e-3f40-4a51-8b62-7c8d9e0f1a2b", "Name": "q",
        "Service": {"Service": "db", "SamenessGroup": "shops"},
    });
    cluster.apply(&json!({"PreparedQueryPut": {"query": query, "create": true}}));
    let peers = |cluster: &Cluster| -> Vec<String> {
        let targets = Reader::new(&cluster.store).prepared_query_targets("default", "q").unwrap();
        targets.iter().map(|target| target.scope.peer.to_string()).collect()
    };
    assert_eq!(peers(&cluster), [""]);
    cluster.write(&group(&json!([{"Peer": "west"}, {"Peer": "east"}]), false));
    assert_eq!(peers(&cluster), ["west", "east"]);
}

#[test]
fn groups_and_routes_wait_for_every_server_to_support_them() {
    let since = |entry: &Value| {
        let entry = ConfigEntry::decode(entry).unwrap();
        Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }.since()
    };
    let intentions = |field: &str| json!({"Kind": "service-intentions", "Sources": [{"Name": "web", field: "shops"}]});
    let entries = [intentions("Peer"), intentions("SamenessGroup"), group(&json!([]), false)];
    assert_eq!(entries.each_ref().map(since), [1, 6, 6]);
    assert_eq!(Command::PeeringRoute { id: "e".into(), route: None }.since(), 6);
}

#[test]
fn gateways_route_to_pending_established_and_deleted_peers() {
    const NAME: &str = "server.dc2.peering.far.consul";
    let mut cluster = Cluster::new();
    let routes = |cluster: &Cluster| -> Vec<String> {
        let routes = Reader::new(&cluster.store).peer_routes();
        routes.iter().map(|route| route.addresses.join(",")).collect()
    };
    let row = json!({"peering": {
        "ID": "f", "Name": "far", "PeerID": "x", "PeerServerName": NAME, "PeerCAPems": ["pem"],
        "PeerServerAddresses": ["old:1"],
    }});
    cluster.apply(&json!({"PeeringEstablish": {"peering": row, "active": "s"}}));
    assert!(routes(&cluster).is_empty());
    cluster.write(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
    assert_eq!(routes(&cluster), ["old:1"]);
    let route = json!({"ServerName": NAME, "Addresses": ["new:1"]});
    cluster.apply(&json!({"PeeringRoute": {"id": "e", "route": route}}));
    assert_eq!(routes(&cluster), ["new:1"]);
    cluster.apply(&json!({"PeeringRoute": {"id": "e", "route": null}}));
    cluster.apply(&json!({"PeeringDelete": {"partition": "default", "name": "far"}}));
    assert_eq!(routes(&cluster), ["old:1"]);
    cluster.apply(&json!({"PeeringTerminate": {"id": "f"}}));
    assert!(routes(&cluster).is_empty());
}
