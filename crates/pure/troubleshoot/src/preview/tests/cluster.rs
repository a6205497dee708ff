//! A vendor's cluster, whose customers `acme` and `beta` call `updates`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use mesh::{
    DefaultPolicy,
    traffic::{PairUse, RecentPairs},
};
use model::{
    CheckServiceNode, ConfigEntry, FullName, Tenancy, Timestamp,
    acl::{self, Authorizer, Rules},
    mesh::traffic::{FlowEnd, Traffic},
    peering::{PeeringState, StoredPeering},
};
use serde_json::{Value, json};
use state::{APPLY_VERSION, Command, Envelope, FORMAT, Reply, RequestId, Store, query::LeaderView};

use crate::preview::{Object, Preview, Trial};

const NOW_MS: u64 = 1_797_609_480_000;

pub(super) struct Cluster {
    store: Store,
    pub(super) history: RecentPairs,
    /// The services whose sidecars report no calls.
    pub(super) silent: BTreeSet<&'static str>,
    authorizer: Option<Authorizer>,
}

impl LeaderView for Cluster {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(NOW_MS)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        let mut row = row.clone();
        if row.peering.state.is_live() {
            row.peering.state = PeeringState::Active;
        }
        row
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }

    fn proxy_traffic(&self, proxy: &CheckServiceNode) -> Option<Traffic> {
        let service: &str = &proxy.service.proxy.destination_service_name;
        (!self.silent.contains(service)).then(Traffic::default)
    }
}

pub(super) fn put(entry: &Value) -> Value {
    let mut entry = ConfigEntry::decode(entry).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    json!({"ConfigPut": {"tenancy": Tenancy::default(), "entry": entry}})
}

pub(super) fn delete(kind: &str, name: &str) -> Value {
    json!({"ConfigDelete": {"tenancy": Tenancy::default(), "kind": kind, "name": name}})
}

/// Each export is a service and its consumer.
pub(super) fn exports(services: &[(&str, &str)]) -> Value {
    let export = |(name, peer): &(&str, &str)| json!({"Name": name, "Consumers": [{"Peer": peer}]});
    let services: Vec<Value> = services.iter().map(export).collect();
    put(&json!({"Kind": "exported-services", "Name": "default", "Services": services}))
}

pub(super) fn intentions(destination: &str, sources: &Value) -> Value {
    put(&json!({"Kind": "service-intentions", "Name": destination, "Sources": sources}))
}

pub(super) fn terms(name: &str, mut terms: Value) -> Value {
    terms["Partition"] = json!("default");
    terms["Name"] = json!(name);
    json!({"PeeringTermsPut": {"terms": terms}})
}

pub(super) fn group(peer: &str, group: Option<&str>) -> Value {
    json!({"PeerGroupPut": {"partition": "default", "name": peer, "group": group}})
}

fn apply(store: &mut Store, command: &Value) -> Reply {
    let index = store.index() + 1;
    let command = serde_json::from_value(command.clone()).unwrap();
    let envelope =
        Envelope { format: FORMAT, now: NOW_MS, request_id: RequestId(index, 1), command };
    let reply = store.apply(index, &envelope).reply;
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    reply
}

fn object(command: &Value) -> Object {
    match serde_json::from_value(command.clone()).unwrap() {
        Command::ConfigPut { tenancy, entry, .. } => {
            Object::Entry { tenancy, kind: entry.kind().into(), name: entry.name().clone() }
        }
        Command::ConfigDelete { tenancy, kind, name, .. } => Object::Entry { tenancy, kind, name },
        Command::PeeringTermsPut { terms, .. } => {
            Object::Terms { partition: terms.partition, name: terms.name }
        }
        Command::PeeringDelete { partition, name }
        | Command::PeerGroupPut { partition, name, .. } => Object::Peering { partition, name },
        other => panic!("{other:?}"),
    }
}

/// Splits `NAME` or `NAME port PORT`.
fn split_port(text: &str) -> (&str, Option<&str>) {
    text.split_once(" port ").map_or((text, None), |(name, port)| (name, Some(port)))
}

fn sidecar(name: &str, upstreams: &[&str]) -> Value {
    let upstream = |(port, text): (u16, &&str)| {
        let (text, named) = split_port(text);
        let FullName { peer, name, .. } = FullName::parse(text).unwrap();
        json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": port,
            "DestinationPort": named.unwrap_or_default()})
    };
    let upstreams: Vec<Value> = (9_000..).zip(upstreams).map(upstream).collect();
    let id = format!("{name}-sidecar-proxy");
    json!({
        "Kind": "connect-proxy", "ID": id, "Service": id, "Port": 21000,
        "Proxy": {
            "DestinationServiceName": name, "DestinationServiceID": name, "LocalServicePort": 8080,
            "Upstreams": upstreams,
        },
    })
}

impl Cluster {
    /// Only `acme/web` has made calls.
    pub(super) fn new() -> Self {
        let history = RecentPairs { is_complete: true, ..RecentPairs::default() };
        let mut this =
            Self { store: Store::default(), history, silent: BTreeSet::new(), authorizer: None };
        this.apply(&json!({"RaiseApplyVersion": {"version": APPLY_VERSION}}));
        for peer in ["acme", "beta"] {
            let row = json!({"ID": peer, "Name": peer, "State": "PENDING"});
            let generate = json!({"peering": {"peering": row}, "establishment": peer});
            this.apply(&json!({ "PeeringGenerate": generate }));
            let epoch = this.begin_import(peer);
            let domain = format!("{peer}.consul");
            let bundle = json!({"TrustDomain": domain, "PeerName": peer, "RootPEMs": [peer]});
            this.apply(&json!({"TrustBundlePut": {"id": peer, "epoch": epoch, "bundle": bundle}}));
            this.apply(&group(peer, Some("customers")));
        }
        this.run("updates", &[]);
        this.apply(&exports(&[("updates", "group:customers")]));
        let sources = json!([{"Name": "*", "Peer": "group:customers", "Action": "allow"}]);
        this.apply(&intentions("updates", &sources));
        this.observe("peer:acme/web", "updates");
        this
    }

    pub(super) fn apply(&mut self, command: &Value) -> Reply {
        apply(&mut self.store, command)
    }

    fn begin_import(&mut self, peer: &str) -> u64 {
        match self.apply(&json!({"ImportBegin": {"id": peer}})) {
            Reply::Index(epoch) => epoch,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn register(&mut self, service: &Value, status: &str) {
        let id = &service["ID"];
        let check = json!({"Node": "vm", "CheckID": id, "Status": status, "ServiceID": id});
        self.apply(&json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "vm", "Address": "10.9.0.1"}, "service": service, "checks": [check],
        }}));
    }

    pub(super) fn register_plain(&mut self, name: &str) {
        self.register(&json!({"ID": name, "Service": name, "Port": 8080}), "passing");
    }

    /// Registers a service with its sidecar.
    pub(super) fn run(&mut self, name: &str, upstreams: &[&str]) {
        self.register_plain(name);
        self.register(&sidecar(name, upstreams), "passing");
    }

    /// Gives a running service the ports `http` and `grpc`.
    pub(super) fn list_ports(&mut self, name: &str) {
        let mut sidecar = sidecar(name, &[]);
        sidecar["Proxy"]["LocalServicePorts"] = json!([
            {"Name": "http", "Port": 8080, "Default": true}, {"Name": "grpc", "Port": 9090},
        ]);
        self.register(&sidecar, "passing");
    }

    pub(super) fn fail(&mut self, name: &str) {
        self.register(&sidecar(name, &[]), "critical");
    }

    /// Imports `api` with a sidecar, and `files` without one, from `acme`.
    pub(super) fn import(&mut self) {
        let epoch = self.begin_import("acme");
        let imported = |service: Value| {
            let name = service["Service"].clone();
            let node = json!({"Node": "far", "Address": "10.8.0.1"});
            let instances = json!([{"Node": node, "Service": service, "Checks": []}]);
            json!({"namespace": "default", "name": name, "instances": instances})
        };
        let plain = |name: &str| json!({"ID": name, "Service": name, "Port": 1});
        let mut proxy = sidecar("api", &[]);
        let id = "spiffe://acme.consul/ns/default/dc/dc1/svc/api";
        proxy["Connect"] = json!({"PeerMeta": {"SNI": ["api"], "SpiffeID": [id]}});
        let services = [plain("api"), proxy, plain("files")].map(imported);
        self.apply(
            &json!({"ReplaceImported": {"id": "acme", "epoch": epoch, "services": services}}),
        );
    }

    pub(super) fn observe(&mut self, source: &str, destination: &str) {
        let end = |text: &str| {
            let FullName { peer, name, .. } = FullName::parse(text).unwrap();
            FlowEnd::new(&peer.into(), "default", "default", name)
        };
        let usage = PairUse { calls_per_second: 12.0, is_http: true, age: Duration::from_secs(90) };
        let (destination, port) = split_port(destination);
        self.history.pairs.insert((end(source), end(destination), port.map(Into::into)), usage);
    }

    pub(super) fn restrict(&mut self, rules: &str) {
        let rules = Rules::parse(rules).unwrap();
        self.authorizer = Some(Authorizer::new(rules, acl::DefaultPolicy::Deny));
    }

    pub(super) fn preview(&self, commands: &[Value]) -> Preview {
        let authorizer = self.authorizer.as_ref();
        let mut after = self.store.clone();
        let mut writes = Vec::new();
        for command in commands {
            let previous = after.clone();
            apply(&mut after, command);
            let object = object(command);
            let change = object.change(&previous, &after, authorizer);
            writes.push((object, change));
        }
        let trial = Trial {
            before: &self.store,
            after: &after,
            writes,
            history: &self.history,
            datacenter: &"dc1".into(),
            default: DefaultPolicy::Explicit(false),
            authorizer,
        };
        trial.evaluate(self)
    }
}
