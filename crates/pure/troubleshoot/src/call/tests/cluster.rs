//! Test fixture: a store with a CA, and the sidecar of `web` on `node-1`.

use std::sync::Arc;

use mesh::{
    DefaultPolicy,
    plan::{Discovery, Endpoints, Plan},
    planner::{self, PlanQuery, ProxyRef},
};
use model::{CheckServiceNode, ConfigEntry, Scope, Tenancy};
use serde_json::{Value, json};
use state::{
    Command, Envelope, FORMAT, Reader, Reply, RequestId, ServiceQuery, Store, query::ConfigEntryGet,
};

use crate::call::{
    CallRequest, Nearby, Target, Vantage,
    route::Member,
    upstream::{Found, UpstreamFacts},
};
use crate::report::Finding;

pub(super) struct Cluster {
    store: Store,
}

/// The agent of `node-1`.
pub(super) const HERE: Vantage<'static> = Vantage { node: "node-1", address: "10.0.0.1" };
pub(super) const ELSEWHERE: Vantage<'static> = Vantage { node: "node-2", address: "10.0.0.2" };

pub(super) fn request() -> CallRequest {
    CallRequest::new(target("", "web").service, target("east", "api"))
}

pub(super) fn codes(findings: &[Finding]) -> Vec<&str> {
    findings.iter().map(|finding| finding.code.as_str()).collect()
}

pub(super) fn target(peer: &str, name: &str) -> Target {
    Target::new(peer, Tenancy::default(), &name.into())
}

pub(super) fn nearby(local_names: &[&str], exporters: &[&str]) -> Nearby {
    Nearby {
        exporters: exporters.iter().map(|name| (*name).into()).collect(),
        local_names: local_names.iter().map(|name| (*name).into()).collect(),
        is_complete: true,
    }
}

impl Cluster {
    pub(super) fn with_upstreams(upstreams: &Value) -> Self {
        let mut cluster = Self { store: Store::default() };
        let root = json!({
            "ID": "root", "Name": "root", "SerialNumber": 8, "SigningKeyID": "cc:dd",
            "ExternalTrustDomain": "home", "NotBefore": "2026-01-02T03:04:05Z",
            "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "root", "IntermediateCerts": null,
            "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        });
        cluster.apply(json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
        cluster.apply(json!({"CaInitialise": {
            "cluster_id": "home", "roots": [root], "private_key": "none",
        }}));
        cluster.register_sidecar("web", upstreams, "passing");
        cluster
    }

    fn apply(&mut self, command: Value) {
        let index = self.store.index() + 1;
        let command: Command = serde_json::from_value(command).unwrap();
        let request_id = RequestId(index, 7);
        let envelope = Envelope { format: FORMAT, now: index, request_id, command };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    pub(super) fn register(&mut self, service: &Value, status: &str) {
        let id = &service["ID"];
        self.apply(json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "node-1", "Address": "10.0.0.1", "Datacenter": "dc1"},
            "skip_node_update": false, "service": service,
            "checks": [{
                "Node": "node-1", "CheckID": id, "Name": "alive", "ServiceID": id,
                "Status": status, "Notes": "kernel upgrade",
            }],
        }}));
    }

    pub(super) fn register_sidecar(&mut self, name: &str, upstreams: &Value, status: &str) {
        let id = format!("{name}-sidecar-proxy");
        let proxy = json!({
            "DestinationServiceName": name, "LocalServicePort": 8080, "Upstreams": upstreams,
        });
        let sidecar = json!({"Kind": "connect-proxy", "ID": id, "Service": id, "Port": 21000, "Proxy": proxy});
        self.register(&sidecar, status);
    }

    pub(super) fn register_ports(&mut self, name: &str, ports: &[&str]) {
        let port =
            |(at, name): (u16, &&str)| json!({"Name": name, "Port": 8080 + at, "Default": at == 0});
        let ports: Vec<Value> = (0..).zip(ports).map(port).collect();
        let id = format!("{name}-sidecar-proxy");
        let proxy = json!({
            "DestinationServiceName": name, "LocalServicePort": 8080, "LocalServicePorts": ports,
        });
        let sidecar = json!({
            "Kind": "connect-proxy", "ID": id, "Service": id, "Port": 21001, "Proxy": proxy,
        });
        self.register(&sidecar, "passing");
    }

    pub(super) fn write(&mut self, raw: &Value) {
        let mut entry = ConfigEntry::decode(raw).unwrap();
        entry.set_tenancy(&Tenancy::default());
        entry.normalize().unwrap();
        self.apply(json!({"ConfigPut": {"tenancy": Tenancy::default(), "entry": entry}}));
    }

    /// Returns the entries that route the calls of `api`.
    pub(super) fn entries(&self) -> Vec<Arc<ConfigEntry>> {
        let read = |kind: &str| {
            let tenancy = Tenancy::default();
            let kind = kind.into();
            let name = "api".into();
            Reader::new(&self.store).query(&ConfigEntryGet { tenancy, kind, name })
        };
        ["service-resolver", "service-splitter", "service-router"]
            .into_iter()
            .filter_map(read)
            .collect()
    }

    pub(super) fn instances(&self, name: &str, connect: bool) -> Vec<CheckServiceNode> {
        let scope = Scope::default();
        let namespace = "default".into();
        let name = name.into();
        Reader::new(&self.store).query(&ServiceQuery {
            scope,
            namespace,
            name,
            connect,
            tags: vec![],
        })
    }

    pub(super) fn plan(&self, id: &str) -> Plan {
        let node = "node-1".into();
        let id = id.into();
        let proxy = ProxyRef::Registered { tenancy: Tenancy::default(), node, id };
        let query = PlanQuery::new(proxy, "dc1".into(), DefaultPolicy::Implied(true));
        planner::plan(&Reader::new(&self.store), &query).unwrap()
    }

    /// Looks up the upstream for `known[0]`, or explains its absence.
    pub(super) fn upstream(
        &self,
        known: &[Target],
        nearby: &Nearby,
    ) -> Result<Found, Box<Finding>> {
        let sidecars = self.instances("web", true);
        let plan = self.plan("web-sidecar-proxy");
        let sidecar = &sidecars[0];
        let destination = &known[0];
        let facts = UpstreamFacts {
            sidecar,
            plan: &plan,
            destination,
            port: None,
            known,
            virtual_ip: None,
        };
        facts.find().ok_or_else(|| Box::new(facts.missing(nearby).finding().clone()))
    }

    pub(super) fn endpoints(&self, member: &Member) -> Endpoints {
        match &member.cluster.discovery {
            Discovery::Query(query) => query.read(&Reader::new(&self.store)),
            Discovery::Static(endpoints) => endpoints.clone(),
            other => panic!("{other:?}"),
        }
    }
}
