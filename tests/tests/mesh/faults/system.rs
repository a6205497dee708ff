//! The system in which faults are planted: `web` in `west` calls `api`, under default-deny ACLs.
//!
//! Each change records its reversal, so that one system serves many faults.

use std::collections::BTreeMap;
use std::time::Duration;

use product_tests::agent::Agent;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec, Token,
};
use product_tests::scratch::Scratch;
use product_tests::{dns, poll};
use serde_json::{Value, json};

use super::disk;
use super::report::{self, Report, STEP_TIMEOUT};
use crate::backend::HttpBackend;
use crate::call;

/// An end of the call. Both are the same cluster if the call is local.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Caller,
    Destination,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Hop {
    Sidecar(Side),
    Gateway(Side),
}

/// Time after which a call counts as failed if the fault makes it hang.
const HANG_TIMEOUT: Duration = Duration::from_secs(1);

type Reversal = Box<dyn FnOnce(&mut System)>;

pub(super) struct System {
    /// The source and the port on which it takes the call, if it is not `web`.
    other_source: Option<(&'static str, u16)>,
    call_timeout: Duration,
    /// The destination as the operator types it.
    destination: String,
    /// Flags of `consul troubleshoot call`. With `-dns`, a call also resolves the destination.
    flags: String,
    pub(super) web: Service,
    pub(super) api: Service,
    kind: Proxy,
    reversals: Vec<Reversal>,
    proxies: BTreeMap<Hop, RunningProxy>,
    gateways: BTreeMap<Side, GatewaySpec>,
    application: Option<HttpBackend>,
    west: MeshCluster,
    east: Option<MeshCluster>,
}

impl System {
    /// Runs both services in `west`.
    pub(super) fn local(scratch: &Scratch, kind: Proxy) -> Self {
        Self::start(ClusterSpec::new("west").with_acls().start(scratch), None, kind)
    }

    /// Runs `api` in the peer `east`, whose server survives a file size limit.
    pub(super) fn peered(scratch: &Scratch, kind: Proxy) -> Self {
        let [west, mut east] =
            ["west", "east"].map(|name| ClusterSpec::new(name).with_acls().start(scratch));
        disk::prepare(&mut east, "east-s1");
        mesh::peer(&east, &west);
        Self::start(west, Some(east), kind)
    }

    fn start(west: MeshCluster, east: Option<MeshCluster>, kind: Proxy) -> Self {
        let application = HttpBackend::start("api");
        let api =
            east.as_ref().unwrap_or(&west).register(ServiceSpec::new("api", application.port));
        let destination = if east.is_some() { "peer:east/api" } else { "api" };
        let mut system = Self {
            other_source: None,
            call_timeout: call::CALL_TIMEOUT,
            destination: destination.to_owned(),
            flags: String::new(),
            web: west.register(web_spec(east.is_some())),
            api,
            kind,
            reversals: Vec::new(),
            proxies: BTreeMap::new(),
            gateways: BTreeMap::new(),
            application: Some(application),
            west,
            east,
        };
        grant_dns_token(&system.west);
        system.restore();
        for side in [Side::Destination, Side::Caller] {
            system.start_proxy(Hop::Sidecar(side));
        }
        system
    }

    /// Sends all later calls through a mesh gateway in each cluster.
    pub(super) fn add_gateways(&mut self) {
        for side in [Side::Destination, Side::Caller] {
            self.gateways.insert(side, GatewaySpec::mesh());
            self.start_proxy(Hop::Gateway(side));
        }
        let mode = json!({"Mode": "local"});
        self.west.write_config(
            &json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": mode}),
        );
    }

    /// Replaces every proxy with one of `kind`.
    pub(super) fn switch_to(&mut self, kind: Proxy) {
        self.kind = kind;
        for hop in self.proxies.keys().copied().collect::<Vec<_>>() {
            self.start_proxy(hop);
        }
    }

    pub(super) const fn kind(&self) -> Proxy {
        self.kind
    }

    pub(super) const fn is_peered(&self) -> bool {
        self.east.is_some()
    }

    pub(super) fn cluster(&self, side: Side) -> &MeshCluster {
        self.east.as_ref().filter(|_| side == Side::Destination).unwrap_or(&self.west)
    }

    const fn service(&self, side: Side) -> &Service {
        match side {
            Side::Caller => &self.web,
            Side::Destination => &self.api,
        }
    }

    pub(super) fn proxy(&self, hop: Hop) -> &RunningProxy {
        &self.proxies[&hop]
    }

    /// Makes the call that the faults break.
    pub(super) fn call(&self) -> Result<(), String> {
        if self.flags.contains("-dns") {
            let domain = if self.is_peered() { "east.peer.consul" } else { "consul" };
            resolve(self.west.agent(), &format!("api.service.{domain}"))?;
        }
        let port = self.other_source.map_or_else(|| self.web.upstream("api"), |(_, port)| port);
        let name = call::http_within(self.call_timeout, port, "/orders")?;
        if name == "api" { Ok(()) } else { Err(format!("{name} replied")) }
    }

    pub(super) fn arguments(&self) -> String {
        let source = self.other_source.map_or("web", |(name, _)| name);
        format!("{} {source} {}", self.flags, self.destination)
    }

    pub(super) fn diagnose(&self) -> Result<Report, String> {
        Report::run(self.west.agent(), "troubleshoot call", &self.arguments())
    }

    /// Waits until the call and its trace succeed while no Envoy's configuration changes. One
    /// success is not enough, because the proxies may still run their previous configuration.
    pub(super) fn wait_until_settled(&self) -> Result<(), String> {
        let envoys = || self.proxies.values().filter(|it| it.proxy == Proxy::Envoy);
        let updates = || envoys().map(count_applied_updates).collect::<Result<Vec<_>, _>>();
        poll::until(STEP_TIMEOUT, || {
            self.call()?;
            let before = updates()?;
            self.diagnose()?.expect_repaired()?;
            self.call()?;
            if updates()? == before { Ok(()) } else { Err("Envoy still gets updates".to_owned()) }
        })
    }

    /// Reverses every change, including those of a remedy.
    pub(super) fn restore(&mut self) {
        while let Some(reversal) = self.reversals.pop() {
            reversal(self);
        }
        if let Some(east) = &self.east {
            east.export(&["api"], "west");
        }
        self.allow_web();
    }

    pub(super) fn allow_web(&self) {
        self.set_intentions(&json!([self.source("web", &json!({"Action": "allow"}))]));
    }

    pub(super) fn on_restore(&mut self, reversal: impl FnOnce(&mut Self) + 'static) {
        self.reversals.push(Box::new(reversal));
    }

    /// Returns an intention source in the caller's cluster, with the fields of `rule`.
    pub(super) fn source(&self, name: &str, rule: &Value) -> Value {
        let mut source = rule.clone();
        source["Name"] = json!(name);
        if self.is_peered() {
            source["Peer"] = json!("west");
        }
        source
    }

    pub(super) fn set_intentions(&self, sources: &Value) {
        self.cluster(Side::Destination).set_intentions("api", sources);
    }

    /// Writes a config entry that the healthy system does not have.
    pub(super) fn add_config(&mut self, side: Side, entry: Value) {
        self.cluster(side).write_config(&entry);
        self.on_restore(move |system| {
            let [kind, name] = ["Kind", "Name"].map(|field| entry[field].as_str().unwrap());
            system.cluster(side).delete_config(kind, name);
        });
    }

    /// Sets the protocol of services in the destination's cluster.
    pub(super) fn use_http(&mut self, services: &[&str]) {
        for name in services {
            let defaults = json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"});
            self.add_config(Side::Destination, defaults);
        }
    }

    pub(super) fn set_flags(&mut self, flags: String) {
        self.flags = flags;
        self.on_restore(|system| system.flags.clear());
    }

    pub(super) fn set_source(&mut self, name: &'static str, port: u16) {
        self.other_source = Some((name, port));
        self.on_restore(|system| system.other_source = None);
    }

    /// Shortens the wait for a call that gets no response.
    pub(super) fn expect_hanging_calls(&mut self) {
        self.call_timeout = HANG_TIMEOUT;
        self.on_restore(|system| system.call_timeout = call::CALL_TIMEOUT);
    }

    pub(super) fn freeze(&mut self, hop: Hop) {
        self.proxy(hop).process.send_signal("STOP").unwrap();
        self.on_restore(move |system| system.proxy(hop).process.send_signal("CONT").unwrap());
        self.expect_hanging_calls();
    }

    pub(super) fn set_destination(&mut self, destination: &str) {
        let original = std::mem::replace(&mut self.destination, destination.to_owned());
        self.on_restore(move |system| system.destination = original);
    }

    /// Runs `consul LINE`, which must succeed.
    #[track_caller]
    fn run(&self, side: Side, line: &str) {
        report::expect_output(self.cluster(side).agent(), line, Some(0), &[]).unwrap();
    }

    /// Changes the registration of a service, which includes its sidecar's.
    fn edit_service(&mut self, side: Side, edit: impl FnOnce(&mut Value)) {
        const PATH: &str = "/v1/agent/service/register?replace-existing-checks";
        let original = self.service(side).registration.clone();
        let mut registration = original.clone();
        edit(&mut registration);
        self.cluster(side).request("PUT", PATH, &registration);
        self.on_restore(move |system| drop(system.cluster(side).request("PUT", PATH, &original)));
    }

    pub(super) fn edit_sidecar(&mut self, side: Side, edit: impl FnOnce(&mut Value)) {
        self.edit_service(side, |service| edit(&mut service["Connect"]["SidecarService"]));
    }

    pub(super) fn edit_upstream(&mut self, edit: impl FnOnce(&mut Value)) {
        self.edit_sidecar(Side::Caller, |sidecar| edit(&mut sidecar["Proxy"]["Upstreams"][0]));
    }

    /// Stops a sidecar and removes it from its service's registration.
    pub(super) fn remove_sidecar(&mut self, side: Side) {
        self.stop(Hop::Sidecar(side));
        self.cluster(side).deregister(&self.service(side).proxy_id);
        self.edit_service(side, |service| service["Connect"] = json!({}));
    }

    /// Makes callers dial `port`, while the sidecar of `api` still listens and passes its checks.
    pub(super) fn misdirect(&mut self, port: u16) {
        self.edit_sidecar(Side::Destination, |sidecar| {
            sidecar["Proxy"]["Config"] = json!({"bind_port": sidecar["Port"]});
            sidecar["Port"] = json!(port);
        });
    }

    pub(super) fn deregister_destination(&mut self) {
        self.stop(Hop::Sidecar(Side::Destination));
        self.edit_service(Side::Destination, |_| {});
        self.cluster(Side::Destination).deregister("api");
    }

    /// Puts the node into maintenance, or the service that `flag` names.
    pub(super) fn start_maintenance(&mut self, side: Side, flag: &'static str) {
        self.run(side, &format!("maint -enable -reason=kernel-upgrade {flag}"));
        self.on_restore(move |system| system.run(side, &format!("maint -disable {flag}")));
    }

    pub(super) fn application_port(&self) -> u16 {
        u16::try_from(self.api.registration["Port"].as_u64().unwrap()).unwrap()
    }

    pub(super) fn stop_application(&mut self) {
        let port = self.application.take().unwrap().port;
        self.on_restore(move |system| {
            system.application = Some(HttpBackend::start_on("api", port))
        });
    }

    pub(super) fn stop(&mut self, hop: Hop) {
        self.proxies.remove(&hop);
        self.on_restore(move |system| system.start_proxy(hop));
    }

    pub(super) fn delete_token(&mut self, hop: Hop) {
        let (Hop::Sidecar(side) | Hop::Gateway(side)) = hop;
        self.cluster(side).delete_token(self.proxy(hop).token.as_ref().unwrap());
        self.on_restore(move |system| system.start_proxy(hop));
    }

    /// Restarts a sidecar with another token.
    pub(super) fn restart_sidecar_with(&mut self, side: Side, token: Token) {
        self.stop(Hop::Sidecar(side));
        let Service { proxy_id, public_port, .. } = self.service(side);
        let flags = ["-proxy-id", proxy_id.as_str()];
        let proxy =
            self.cluster(side).start_proxy(proxy_id, *public_port, self.kind, &flags, Some(token));
        self.proxies.insert(Hop::Sidecar(side), proxy);
    }

    /// Restarts a registered mesh gateway with another token.
    pub(super) fn restart_gateway_with(&mut self, side: Side, token: Token) {
        self.stop(Hop::Gateway(side));
        let GatewaySpec { id, port, .. } = &self.gateways[&side];
        let flags = ["-gateway=mesh", "-proxy-id", id.as_str()];
        let proxy = self.cluster(side).start_proxy(id, *port, self.kind, &flags, Some(token));
        self.proxies.insert(Hop::Gateway(side), proxy);
    }

    /// Ends the pooled connections to `api`. After a change from TCP to HTTP, Envoy serves them
    /// with the TCP filter chain until they have drained.
    pub(super) fn end_pooled_connections(&mut self) {
        if self.kind == Proxy::Envoy {
            self.start_proxy(Hop::Sidecar(Side::Destination));
        }
    }

    pub(super) fn start_proxy(&mut self, hop: Hop) {
        // The running proxy must release its ports first.
        self.proxies.remove(&hop);
        let proxy = match hop {
            Hop::Sidecar(side) => self.cluster(side).start_sidecar(self.service(side), self.kind),
            Hop::Gateway(side) => {
                self.cluster(side).start_gateway(&self.gateways[&side], self.kind)
            }
        };
        self.proxies.insert(hop, proxy);
    }
}

/// Fails while a cluster or listener is warming.
fn count_applied_updates(envoy: &RunningProxy) -> Result<u64, String> {
    let stats = envoy.stats()?;
    for gauge in ["cluster_manager.warming_clusters", "listener_manager.total_listeners_warming"] {
        if stats.get(gauge) != Some(&0) {
            return Err(format!("{gauge} of {} is not 0", envoy.id));
        }
    }
    let updates = stats.iter().filter(|(name, _)| name.ends_with(".update_success"));
    Ok(updates.map(|(_, count)| count).sum())
}

pub(super) fn web_spec(is_peered: bool) -> ServiceSpec {
    let web = ServiceSpec::client("web");
    if is_peered { web.peer_upstream("api", "east") } else { web.upstream("api") }
}

pub(super) fn grant_dns_token(cluster: &MeshCluster) {
    let rules = r#"service_prefix "" { policy = "read" }  node_prefix "" { policy = "read" }"#;
    let token = json!({"Token": cluster.create_token(&[], rules).secret});
    cluster.request("PUT", "/v1/agent/token/dns", &token);
}

/// Succeeds if the agent's DNS server has an A record for `name`.
pub(super) fn resolve(agent: &Agent, name: &str) -> Result<(), String> {
    let mut query = vec![0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(u8::try_from(label.len()).unwrap());
        query.extend(label.bytes());
    }
    query.extend([0, 0, 1, 0, 1]);
    let port = agent.spec.dns_port.ok_or("DNS is disabled")?;
    let response = dns::query_udp(port, &query).map_err(|e| e.to_string())?;
    match (response[3] & 0x0f, response[7]) {
        (0, 1..) => Ok(()),
        (code, answers) => Err(format!("{name}: response code {code}, {answers} answers")),
    }
}
