//! Two peered clusters with ACLs, in which `web` in `west` calls `api` in `east` through a mesh
//! gateway in each.
//!
//! A JSON document describes each config entry, registration, token and process. Its current value
//! is the original with the active patches, so changes can be reversed in any order.

use std::collections::BTreeMap;

use product_tests::mesh::{
    self, ClusterSpec, MANAGEMENT_TOKEN, MeshCluster, Proxy, RunningProxy, Token, Traffic,
};
use product_tests::ports;
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use super::application;
use super::caller::Caller;
use super::change::{Change, Step, merge};
use super::diagnosis::{Diagnosis, Doctor};
use super::exception::Facts;
use super::prediction::Prediction;
use crate::preview::{KINDS, Write};

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) protocol: &'static str,
    /// The source's sidecar, the two gateways and the destination's sidecars.
    proxies: [Proxy; 4],
    instances: u64,
    has_client_agents: bool,
    is_pooled: bool,
}

impl Layout {
    /// Eight consecutive seeds combine both protocols with four mixes of proxies.
    pub(super) fn new(seed: u64, random: &mut Random) -> Self {
        let mix = [[0, 0, 0, 0], [1, 1, 1, 1], [0, 1, 0, 1], [1, 0, 1, 0]][(seed / 2 % 4) as usize];
        Self {
            protocol: ["http", "tcp"][(seed % 2) as usize],
            proxies: mix.map(|index: usize| Proxy::ALL[index]),
            instances: 1 + random.below(3) / 2,
            has_client_agents: random.below(2) == 0,
            is_pooled: !seed.is_multiple_of(3),
        }
    }
}

pub(super) struct Pair {
    pub(super) caller: Caller,
    pub(super) active: Vec<Change>,
    doctor: Doctor,
    // These three are indexed by target.
    originals: BTreeMap<String, Value>,
    proxies: BTreeMap<String, RunningProxy>,
    applications: BTreeMap<String, Traffic>,
    clusters: BTreeMap<&'static str, MeshCluster>,
}

impl Pair {
    pub(super) fn start(scratch: &Scratch, layout: &Layout) -> Self {
        let clusters = BTreeMap::from(["west", "east"].map(|name| {
            let spec = ClusterSpec::new(name).with_acls();
            let spec = if layout.has_client_agents { spec.with_client_agent() } else { spec };
            (name, spec.start(scratch))
        }));
        let port = ports::free_port();
        let mut pair = Self {
            caller: Caller::start(port, layout.is_pooled),
            doctor: Doctor::for_empty(&clusters["west"]),
            active: Vec::new(),
            originals: BTreeMap::new(),
            proxies: BTreeMap::new(),
            applications: BTreeMap::new(),
            clusters,
        };
        pair.add("west/peering/east", json!({}));
        pair.add("west/proxy-defaults/global", json!({"MeshGateway": {"Mode": "local"}}));
        pair.add("east/service-defaults/api", json!({"Protocol": layout.protocol}));
        // A name without instances, for routes that lead nowhere.
        pair.add("east/service-defaults/spare", json!({"Protocol": layout.protocol}));
        let source = json!({"Name": "web", "Peer": "west", "Action": "allow"});
        pair.add("east/service-intentions/api", json!({"Sources": [source]}));
        let export = json!({"Name": "api", "Consumers": [{"Peer": "west"}]});
        pair.add("east/exported-services/default", json!({"Services": [export]}));
        for number in 1..=layout.instances {
            let id = format!("api-{number}");
            let port = ports::free_port();
            pair.add(&format!("east/application/{id}"), json!({"Port": port}));
            let proxy = json!({"LocalServicePort": port});
            pair.add_instance("east", "api", &id, proxy, layout.proxies[3]);
        }
        for (side, kind) in [("east", layout.proxies[2]), ("west", layout.proxies[1])] {
            let gateway = json!({"Kind": "mesh-gateway", "Name": "gateway"});
            pair.add_proxy(side, "gateway", "gateway", gateway, kind);
        }
        let proxy = json!({"LocalServicePort": ports::free_port(), "Upstreams": [
            {"DestinationName": "api", "DestinationPeer": "east", "LocalBindPort": port},
        ]});
        pair.add_instance("west", "web", "web", proxy, layout.proxies[0]);
        pair
    }

    fn add(&mut self, target: &str, document: Value) {
        self.originals.insert(target.to_owned(), document);
        self.write(target, &Value::Null).unwrap();
    }

    fn add_instance(&mut self, side: &str, name: &str, id: &str, mut proxy: Value, kind: Proxy) {
        let service = json!({"Name": name, "Port": proxy["LocalServicePort"]});
        self.add(&format!("{side}/service/{id}"), service);
        merge(&mut proxy, &json!({"DestinationServiceName": name, "DestinationServiceID": id}));
        let sidecar = json!({"Kind": "connect-proxy", "Name": format!("{name}-sidecar-proxy"), "Proxy": proxy});
        self.add_proxy(side, name, &format!("{id}-proxy"), sidecar, kind);
    }

    fn add_proxy(&mut self, side: &str, name: &str, id: &str, mut service: Value, kind: Proxy) {
        service["Port"] = json!(ports::free_port());
        self.add(&format!("{side}/service/{id}"), service);
        let cluster = &self.clusters[side];
        let rules = if id == "gateway" { "mesh = \"write\"\npeering = \"read\"" } else { "" };
        let accessor = cluster.create_token(&[name], rules).accessor;
        let token = cluster.get(&format!("/v1/acl/token/{accessor}"));
        let fields = ["AccessorID", "SecretID", "Policies", "ServiceIdentities"];
        let token = fields.into_iter().map(|field| (field, token[field].clone())).collect();
        self.originals.insert(format!("{side}/token/{id}"), token);
        self.add(&format!("{side}/proxy/{id}"), json!({"Envoy": kind == Proxy::Envoy}));
    }

    pub(super) fn trace(&self) -> Diagnosis {
        let line = ["troubleshoot", "call", "-format=json", "web", "peer:east/api"];
        Diagnosis::parse(&self.clusters["west"].agent().cli(&line).unwrap())
    }

    /// Asks the caller's cluster, which is the one that suffers.
    pub(super) fn doctor(&self) -> Diagnosis {
        self.doctor.run(&self.clusters["west"])
    }

    /// Returns the facts that follow from the layout and the changes in effect.
    pub(super) fn facts(&self) -> Facts {
        let rule = &self.document("east/service-intentions/api")["Sources"][0];
        let is_tcp = self.document("east/service-defaults/api")["Protocol"]
            .as_str()
            .is_none_or(|it| it == "tcp");
        Facts {
            has_several_tcp_instances: is_tcp && self.originals.contains_key("east/service/api-2"),
            is_caller_denied_by_name: rule["Name"] == "web"
                && rule["Peer"] == "west"
                && rule["Action"] == "deny",
            ..Facts::default()
        }
    }

    /// Fails without any effect if the step changes nothing or is rejected. Returns the step's
    /// preview, if it can have one.
    pub(super) fn apply(&mut self, step: &Step) -> Result<Option<Prediction>, String> {
        let (Step::Apply(change) | Step::Reverse(change)) = step;
        let previous = self.document(&change.target);
        let active = self.active.clone();
        match step {
            Step::Apply(_) => self.active.push(change.clone()),
            Step::Reverse(_) => self.active.retain(|other| other != change),
        }
        let result = if self.document(&change.target) == previous {
            Err("it changes nothing".to_owned())
        } else if let Some(write) = self.previewable_write(&change.target) {
            let [side, ..] = split(&change.target);
            Prediction::write(&self.clusters[side], &write, &self.caller).map(Some)
        } else {
            self.write(&change.target, &previous).map(|()| None)
        };
        let prediction = result.inspect_err(|_| self.active = active)?;
        if matches!(step, Step::Reverse(_)) {
            self.restart_exited_proxies();
        }
        Ok(prediction)
    }

    pub(super) fn reverse_all(&mut self) {
        // One entry can depend on another, so a rejected reversal is repeated after the others.
        mesh::wait("every change is reversed", || {
            let mut result = Ok(());
            for Change { target, .. } in self.active.clone().iter().rev() {
                let previous = self.document(target);
                let active = self.active.clone();
                self.active.retain(|change| change.target != *target);
                if self.document(target) != previous
                    && let Err(error) = self.write(target, &previous)
                {
                    self.active = active;
                    result = Err(error);
                }
            }
            result
        });
        self.restart_exited_proxies();
    }

    /// Acts as a supervisor: a proxy exits if it starts without a valid token or registration.
    fn restart_exited_proxies(&mut self) {
        let proxies = self.proxies.iter_mut();
        let exited =
            proxies.filter_map(|(target, it)| it.process.exit_status().map(|_| target.clone()));
        for target in exited.collect::<Vec<_>>() {
            self.write(&target, &Value::Null).unwrap();
        }
    }

    /// Returns `Null` for something that does not exist.
    fn document(&self, target: &str) -> Value {
        let mut document = self.originals.get(target).cloned().unwrap_or_default();
        for change in self.active.iter().filter(|change| change.target == target) {
            merge(&mut document, &change.patch);
        }
        if document["Deleted"] == true { Value::Null } else { document }
    }

    /// Returns the request that makes the target match its document, if the preview accepts it.
    fn previewable_write(&self, target: &str) -> Option<Write> {
        let [_, kind, name] = split(target);
        let mut document = self.document(target);
        let exists = !document.is_null();
        let terms = format!("/v1/operator/peering-terms/{name}");
        match kind {
            "peering" if !exists => Some(Write::delete(&format!("/v1/peering/{name}"))),
            "terms" if exists => Some(Write::new("PUT", &terms, document)),
            "terms" => Some(Write::delete(&terms)),
            _ if !KINDS.contains(&kind) => None,
            _ if exists => {
                document["Kind"] = json!(kind);
                if kind != "mesh" {
                    document["Name"] = json!(name);
                }
                Some(Write::config(document))
            }
            _ => Some(Write::delete(&format!("/v1/config/{kind}/{name}"))),
        }
    }

    /// Makes the target match its document.
    fn write(&mut self, target: &str, previous: &Value) -> Result<(), String> {
        let [side, kind, name] = split(target);
        let document = self.document(target);
        let exists = !document.is_null();
        let cluster = &self.clusters[side];
        if let Some(write) = self.previewable_write(target) {
            let reply = write.send(cluster, MANAGEMENT_TOKEN)?;
            return if reply.status == 200 { Ok(()) } else { Err(reply.body) };
        }
        let send = |method: &str, path: &str, body: &Value| {
            let body = if body.is_null() { String::new() } else { body.to_string() };
            cluster.agent().request_json(method, &format!("/v1/{path}"), &body).map(drop)
        };
        match kind {
            "agent" => self.write_agent(side, name, &document, previous),
            "proxy" => self.write_proxy(side, name, &document, previous),
            "application" => {
                self.applications.remove(target);
                if document["State"] != "killed" {
                    self.applications.insert(target.to_owned(), application::start(document));
                }
            }
            "service" if exists => {
                let path = "agent/service/register?replace-existing-checks";
                send("PUT", path, &registration(name, &document))?;
                if let Some(port) = document["Proxy"]["Upstreams"][0]["LocalBindPort"].as_u64() {
                    self.caller.set_port(u16::try_from(port).unwrap());
                }
            }
            "service" => send("PUT", &format!("agent/service/deregister/{name}"), &document)?,
            "maintenance" => {
                let path = format!("agent/service/maintenance/{name}");
                let path = if name == "node" { "agent/maintenance" } else { &path };
                send("PUT", &format!("{path}?enable={exists}"), &Value::Null)?;
            }
            "token" if previous.is_null() => send("PUT", "acl/token", &document)?,
            "token" => {
                let path = format!("acl/token/{}", previous["AccessorID"].as_str().unwrap());
                send(if exists { "PUT" } else { "DELETE" }, &path, &document)?;
            }
            "agent-token" => {
                let token = document["Token"].as_str().unwrap_or(MANAGEMENT_TOKEN);
                send("PUT", &format!("agent/token/{name}"), &json!({"Token": token}))?;
            }
            "ca" => {
                let bits = document["PrivateKeyBits"].as_u64().unwrap_or(256);
                let config = json!({"PrivateKeyType": "ec", "PrivateKeyBits": bits});
                send(
                    "PUT",
                    "connect/ca/configuration",
                    &json!({"Provider": name, "Config": config}),
                )?;
            }
            "peering" => mesh::peer(&self.clusters[name], cluster),
            _ => panic!("{target} has an unknown kind; add a config entry's to preview::KINDS"),
        }
        Ok(())
    }

    fn write_proxy(&mut self, side: &str, id: &str, document: &Value, previous: &Value) {
        let target = format!("{side}/proxy/{id}");
        if let (Some(proxy), Some(signal)) = (self.proxies.get(&target), signal(document, previous))
        {
            proxy.process.send_signal(signal).unwrap();
            return;
        }
        self.proxies.remove(&target);
        if document["State"].is_null() {
            let original = &self.originals[&format!("{side}/token/{id}")];
            let [accessor, secret] = ["AccessorID", "SecretID"]
                .map(|field| original[field].as_str().unwrap().to_owned());
            let kind = if document["Envoy"] == true { Proxy::Envoy } else { Proxy::BuiltIn };
            let mut flags = vec!["-proxy-id", id];
            flags.extend((id == "gateway").then_some("-gateway=mesh"));
            let proxy = self.clusters[side].start_proxy(
                id,
                0,
                kind,
                &flags,
                Some(Token { accessor, secret }),
            );
            self.proxies.insert(target, proxy);
        }
    }

    /// `name` is `server`, or `local` for the agent that has the services, which may be the same.
    fn write_agent(&mut self, side: &str, name: &str, document: &Value, previous: &Value) {
        let cluster = self.clusters.get_mut(side).unwrap();
        let node = if name == "server" { format!("{side}-s1") } else { cluster.node.clone() };
        let datacenter = &mut cluster.datacenter;
        let killed = (document["State"] == "killed").then_some("KILL");
        if let Some(signal) = signal(document, previous).or(killed) {
            datacenter.agent(&node).process.send_signal(signal).unwrap();
        } else {
            datacenter.kill(&node);
            datacenter.launch(&node);
        }
        if document["State"].is_null() {
            cluster.wait_for("/v1/catalog/nodes?consistent", Value::is_array);
        }
    }
}

/// Returns the cluster, the kind and the name of a target.
fn split(target: &str) -> [&str; 3] {
    target.split('/').collect::<Vec<_>>().try_into().unwrap()
}

/// Returns the signal that stops or continues a process. Any other change restarts or kills it.
fn signal(document: &Value, previous: &Value) -> Option<&'static str> {
    match (previous["State"].as_str(), document["State"].as_str()) {
        (_, Some("stopped")) => Some("STOP"),
        (Some("stopped"), None) => Some("CONT"),
        _ => None,
    }
}

/// Adds a proxy's usual checks, for the port on which it listens. Applications have none.
fn registration(id: &str, document: &Value) -> Value {
    let mut service = json!({"ID": id, "Address": "127.0.0.1"});
    if document["Kind"].is_string() {
        let proxy = &document["Proxy"];
        let port = proxy["Config"].get("bind_port").unwrap_or_else(|| &document["Port"]);
        let tcp =
            json!({"Name": "Listening", "TCP": format!("127.0.0.1:{port}"), "Interval": "1s"});
        let alias = proxy
            .get("DestinationServiceID")
            .map(|id| json!({"Name": "Alias", "AliasService": id}));
        service["Checks"] = [tcp].into_iter().chain(alias).collect();
    }
    merge(&mut service, document);
    service
}
