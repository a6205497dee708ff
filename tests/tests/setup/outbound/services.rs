//! Services, gateways and observations for the tests of outbound-only clusters.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use product_tests::hosts::{Host, Network, TIMEOUT};
use product_tests::mesh::{Proxy, Traffic, envoy};
use product_tests::outbound::{HUB_ADDRESS, Outbound, PASSWORD};
use product_tests::{http, namespace, poll};
use serde_json::{Value, json};

const TOKEN_FILE: &str = ".config/consul/tokens/management.token";

/// Peers `plant` with `hub`. Only `hub-1` and `plant-1` run.
pub(super) fn peered(network: &Network, more_hosts: &[&str]) -> Outbound {
    let outbound = Outbound::new(network, more_hosts);
    outbound.host("hub-1").init(&format!("-datacenter hub -gateway {HUB_ADDRESS}"));
    add_site(&outbound, "plant");
    outbound
}

/// Creates a site of one host, and peers it with the hub.
pub(super) fn add_site(outbound: &Outbound, name: &str) {
    let site = outbound.host(&format!("{name}-1"));
    let variable = outbound.proxy_variable(PASSWORD);
    let init =
        site.start(&format!("{variable} consul cluster init -datacenter {name} -gateway outbound"));
    init.wait_ready();
    // Start again without the variable, as under systemd: the server then has no proxy, and the
    // gateway has the saved one.
    init.interrupt();
    site.init("");
    let token = outbound.host("hub-1").ok(&format!("consul peering generate-token -name {name}"));
    site.ok(&format!("consul peering establish -name hub -peering-token {}", token.trim()));
}

/// Starts `api` at the site and `orders` at the hub, which the other side calls at port 9100.
pub(super) fn connect_both_ways(outbound: &Outbound) {
    let [hub, plant] = ["hub-1", "plant-1"].map(|name| outbound.host(name));
    Service::new("api", 9001).upstream("hub", "orders", 9100).start(plant);
    Service::new("orders", 9002).upstream("plant", "api", 9100).start(hub);
    export(plant, "api", "hub", "orders");
    export(hub, "orders", "plant", "api");
    wait_for_both_calls(outbound);
}

#[track_caller]
pub(super) fn wait_for_both_calls(outbound: &Outbound) {
    wait_for_call(outbound.host("hub-1"), 9100, 9001);
    wait_for_call(outbound.host("plant-1"), 9100, 9002);
}

/// An application with its sidecar, on a cluster's first server.
pub(super) struct Service {
    name: String,
    pub(super) port: u16,
    proxy: Proxy,
    protocol: &'static str,
    upstreams: Vec<Value>,
}

impl Service {
    pub(super) fn new(name: &str, port: u16) -> Self {
        Self {
            name: name.to_owned(),
            port,
            proxy: Proxy::BuiltIn,
            protocol: "tcp",
            upstreams: Vec::new(),
        }
    }

    pub(super) fn http(self) -> Self {
        Self { protocol: "http", ..self }
    }

    pub(super) fn proxy(self, proxy: Proxy) -> Self {
        Self { proxy, ..self }
    }

    pub(super) fn upstream(mut self, peer: &str, name: &str, port: u16) -> Self {
        self.upstreams
            .push(json!({"DestinationPeer": peer, "DestinationName": name, "LocalBindPort": port}));
        self
    }

    pub(super) fn start(&self, host: &Host) {
        let Self { name, port, protocol, upstreams, .. } = self;
        host.serve(*port);
        let defaults = json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol});
        request(host, "PUT", "/v1/config", &defaults);
        let sidecar_port = port + 12_000;
        let check = json!({"TCP": format!("{}:{sidecar_port}", host.address), "Interval": "1s"});
        let sidecar =
            json!({"Port": sidecar_port, "Check": check, "Proxy": {"Upstreams": upstreams}});
        let service = json!({"Name": name, "Port": port, "Connect": {"SidecarService": sidecar}});
        request(host, "PUT", "/v1/agent/service/register", &service);
        let command = match self.proxy {
            Proxy::BuiltIn => "proxy".to_owned(),
            Proxy::Envoy => format!(
                "envoy -admin-bind 127.0.0.1:0 -envoy-binary '{}'",
                envoy::binary().display()
            ),
        };
        host.start(&format!(
            "consul connect {command} -sidecar-for {name} -token-file {TOKEN_FILE}"
        ));
    }
}

pub(super) fn export(server: &Host, service: &str, peer: &str, caller: &str) {
    server.ok(&format!("consul services export -name {service} -consumer-peers {peer}"));
    server.ok(&format!("consul intention create -allow 'peer:{peer}/{caller}' {service}"));
}

/// Sends a request that must succeed to a cluster's first server.
#[track_caller]
pub(super) fn request(server: &Host, method: &str, path: &str, body: &Value) -> Value {
    let token = std::fs::read_to_string(server.home.join(TOKEN_FILE)).unwrap();
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let reply = server.api(Some(token.trim()), method, path, &body).unwrap();
    assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    serde_json::from_str(&reply.body).unwrap_or_default()
}

/// Waits until a document of the HTTP API satisfies `is_done`.
#[track_caller]
pub(super) fn wait_for(server: &Host, path: &str, is_done: impl Fn(&Value) -> bool) -> Value {
    let outcome = poll::until(TIMEOUT, || {
        let value = request(server, "GET", path, &Value::Null);
        if is_done(&value) { Ok(value) } else { Err(value) }
    });
    match outcome {
        Ok(value) => value,
        Err(value) => panic!("{path} on {}: {value:#}", server.name),
    }
}

/// Waits until the hub's instances of a service of `plant` have the check of a missing tunnel, or
/// no longer have it.
#[track_caller]
pub(super) fn wait_for_check(hub: &Host, service: &str, is_present: bool) {
    wait_for(hub, &format!("/v1/health/service/{service}?peer=plant"), |instances| {
        let checks = instances[0]["Checks"].as_array();
        let is_tunnel =
            |check: &Value| check["CheckID"] == "_peer_tunnel" && check["Status"] == "critical";
        checks.is_some_and(|checks| checks.iter().any(is_tunnel) == is_present)
    });
}

/// Calls a local port of the current network, and expects the application on `port` to respond.
fn call(local: u16, port: u16) -> Result<(), String> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, local));
    let reply = http::request_at(address, Duration::from_secs(10), None, "GET", "/", "")?;
    if reply.body == format!("ok from port {port}\n") {
        Ok(())
    } else {
        Err(format!("{} {}", reply.status, reply.body))
    }
}

#[track_caller]
pub(super) fn wait_for_call(host: &Host, local: u16, port: u16) {
    wait_for_calls(host, local, port, 1);
}

/// Waits until `count` calls in a row succeed.
#[track_caller]
pub(super) fn wait_for_calls(host: &Host, local: u16, port: u16, count: usize) {
    let calls = || (0..count).try_for_each(|_| call(local, port));
    let outcome = host.inside(|| poll::until(TIMEOUT, calls));
    assert_eq!(outcome, Ok(()), "port {local} on {}", host.name);
}

/// Keeps making the calls of [`connect_both_ways`].
pub(super) fn start_traffic(outbound: &Outbound) -> [Traffic; 2] {
    [("hub-1", 9001), ("plant-1", 9002)]
        .map(|(name, port)| outbound.host(name).inside(|| Traffic::start(move || call(9100, port))))
}

/// Returns the ID of the gateway that a command on `host` has started.
fn gateway_id(host: &Host) -> Option<u32> {
    let parents: Vec<_> = host.jobs().iter().map(|job| job.process().id()).collect();
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok()).find(|id| {
        let read = |name| std::fs::read_to_string(format!("/proc/{id}/{name}")).unwrap_or_default();
        let status = read("status");
        parents.iter().any(|parent| status.contains(&format!("\nPPid:\t{parent}\n")))
            && read("cmdline").contains("-gateway=mesh")
    })
}

/// Sends a signal, such as `STOP`, to the gateway on `host`.
pub(super) fn signal_gateway(host: &Host, signal: &str) {
    namespace::shell(&format!("kill -{signal} {}", gateway_id(host).unwrap()));
}

/// Ends the gateway on `host` with a signal, and waits until it has exited.
pub(super) fn stop_gateway(host: &Host, signal: &str) {
    signal_gateway(host, signal);
    let lock = "flock --nonblock .local/state/consul/gateway.lock echo free";
    host.eventually(lock, "free");
}

/// Starts a host's gateway again by repeating the command that set the host up.
pub(super) fn start_gateway(host: &Host) {
    if host.name.ends_with("-1") {
        host.init("")
    } else {
        host.join("")
    };
}
