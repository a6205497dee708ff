//! The two peered clusters on which a withdrawal is tried.
//!
//! In `east`, the hosts `withdrawn` and `bystander` have equal credentials, and both run `web`. The
//! first server of each cluster runs the services that `web` may call.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;

use product_tests::hosts::{Host, Network};
use product_tests::mesh::envoy;
use serde_json::{Value, json};

use super::Scenario;
use super::clients::{Outcome, require};
use super::table::Withdrawal;

const APPLICATION_PORT: u16 = 9001;
const HCL: &str = r#"autopilot { server_stabilization_time = "200ms" }"#;

/// A listener at which a call of `web` arrives.
#[derive(Clone, Debug)]
pub(super) struct Callee {
    pub(super) label: String,
    pub(super) address: Ipv4Addr,
    pub(super) port: u16,
    pub(super) server_name: String,
    pub(super) is_http: bool,
}

pub(super) struct Clusters {
    pub(super) east: Host,
    /// The other servers of `east`, which remain in it.
    pub(super) followers: Vec<Host>,
    pub(super) withdrawn: Host,
    pub(super) bystander: Host,
    pub(super) west: Host,
    /// A host that belongs to neither cluster.
    pub(super) spare: Host,
    pub(super) callees: Vec<Callee>,
    pub(super) peer_callees: Vec<Callee>,
    /// Loopback ports of `east` that lead to `web`, by the kind of proxy.
    pub(super) upstreams: Vec<(&'static str, u16)>,
}

impl Clusters {
    pub(super) fn start(network: &Network, scenario: Scenario) -> Self {
        let [east, withdrawn, bystander, west, spare] =
            network.hosts(["east", "withdrawn", "bystander", "west", "spare"]);
        let names = ["second", "third"].into_iter().take(scenario.servers() - 1);
        let mut clusters = Self {
            east,
            followers: names.map(|name| network.host(name)).collect(),
            withdrawn,
            bystander,
            west,
            spare,
            callees: Vec::new(),
            peer_callees: Vec::new(),
            upstreams: Vec::new(),
        };
        clusters.join_hosts(scenario.withdrawal);
        if scenario.withdrawal != Withdrawal::RevokeJoinToken {
            clusters.peer(scenario.withdrawal == Withdrawal::EndSharedPeering);
            clusters.start_callees(scenario.has_envoy);
        }
        clusters
    }

    /// Returns the servers that remain in `east`.
    pub(super) fn servers(&self) -> impl Iterator<Item = &Host> {
        [&self.east].into_iter().chain(&self.followers)
    }

    fn join_hosts(&self, withdrawal: Withdrawal) {
        let east = &self.east;
        self.servers().for_each(|server| server.extra_hcl(HCL));
        east.init("-datacenter east");
        for follower in &self.followers {
            follower.join(&east.run("consul cluster token create -role server").join_tokens()[0]);
        }
        let is_server = withdrawal == Withdrawal::RemoveServer;
        let has_gateway = matches!(withdrawal, Withdrawal::RemoveGateway | Withdrawal::Rotate);
        for (host, is_server) in [(&self.withdrawn, is_server), (&self.bystander, false)] {
            let role = if is_server { "server" } else { "client" };
            let create = format!("-role {role} -uses 2 -service web -gateway={has_gateway}");
            let token = east.run(&format!("consul cluster token create {create}")).join_tokens();
            host.write("join.token", &token[0]);
            let gateway = if has_gateway { host.address.to_string() } else { "none".to_owned() };
            host.join(&format!("-gateway {gateway} -token-file join.token"));
            serve_name(host);
            host.start(&format!("consul connect install web -port {APPLICATION_PORT}"))
                .wait_ready();
        }
        if withdrawal == Withdrawal::Leave {
            // Leaves share one rotation of the gossip key in an hour, so use that one up.
            let node = json!({"Node": "earlier", "Address": "127.0.0.2"});
            request(east, "PUT", "/v1/catalog/register", &node).unwrap();
            east.ok("consul cluster remove earlier");
        }
        let voters = 1 + self.followers.len() + usize::from(is_server);
        east.eventually("consul operator raft list-peers | grep -cw true", &voters.to_string());
    }

    fn peer(&self, shares_ca: bool) {
        let Self { east, west, spare, .. } = self;
        west.init("-datacenter west");
        if shares_ca {
            east.ok("consul snapshot save shared.snap");
            let snapshot = east.home.join("shared.snap").display().to_string();
            west.ok(&format!("consul snapshot restore '{snapshot}'"));
            // A cluster that has the key and calls itself `east` stands in for a forger.
            spare.init(&format!("-restore '{snapshot}'"));
        }
        for (server, peer) in [(east, "west"), (west, "east")] {
            let services = json!([{"Name": "*", "Consumers": [{"Peer": peer}]}]);
            let entry =
                json!({"Kind": "exported-services", "Name": "default", "Services": services});
            request(server, "PUT", "/v1/config", &entry).unwrap();
        }
        let token = west.ok("consul peering generate-token -name east");
        let establish = "consul peering establish -name west -peering-token";
        east.eventually(&format!("{establish} {}", token.trim()), "Successfully");
    }

    fn start_callees(&mut self, has_envoy: bool) {
        let Self { east, west, .. } = &*self;
        serve_name(east);
        serve_name(west);
        east.ok("consul intention create -allow '*' web");
        let domain = trust_domain(west).unwrap();
        let mut callees = Vec::new();
        let mut peer_callees = Vec::new();
        let mut upstreams = Vec::new();
        start_sidecar(west, "built-in", true, 21_110, None);
        for (kind, offset) in
            [("built-in", 0), ("envoy", 1)].into_iter().take(1 + usize::from(has_envoy))
        {
            upstreams.push((kind, 9_100 + offset));
            callees.push(start_sidecar(east, kind, false, 21_100 + offset, Some(9_100 + offset)));
            callees.push(start_sidecar(east, kind, true, 21_110 + offset, None));
            peer_callees.push(start_sidecar(west, kind, false, 21_100 + offset, None));

            let port = 8_443 + offset;
            let address = format!("-address {}:{port}", west.address);
            start_proxy(west, kind, &format!("-gateway mesh -register -proxy-id {kind} {address}"));
            peer_callees.push(Callee {
                label: format!("the {kind} gateway of west"),
                address: west.address,
                port,
                server_name: format!("http-built-in.default.default.east.external.{domain}"),
                is_http: true,
            });
        }
        self.callees = callees;
        self.peer_callees = peer_callees;
        self.upstreams = upstreams;
    }
}

pub(super) fn management_token(server: &Host) -> String {
    let path = server.home.join(".config/consul/tokens/management.token");
    std::fs::read_to_string(path).unwrap().trim().to_owned()
}

/// Sends a request with the management token that `server` has saved.
pub(super) fn request(server: &Host, method: &str, path: &str, body: &Value) -> Outcome<Value> {
    request_as(server, &management_token(server), method, path, body)
}

pub(super) fn request_as(
    agent: &Host,
    token: &str,
    method: &str,
    path: &str,
    body: &Value,
) -> Outcome<Value> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let reply = agent.api(Some(token), method, path, &body)?;
    require(reply.status == 200, &format!("{method} {path}: {}", reply.body))?;
    Ok(serde_json::from_str(&reply.body).unwrap_or_default())
}

pub(super) fn trust_domain(server: &Host) -> Outcome<String> {
    let roots = request(server, "GET", "/v1/agent/connect/ca/roots", &Value::Null)?;
    Ok(roots["TrustDomain"].as_str().ok_or("there is no trust domain")?.to_owned())
}

/// Runs a service that admits the `web` of both clusters, and may call the local one at `upstream`.
fn start_sidecar(
    server: &Host,
    kind: &str,
    is_http: bool,
    port: u16,
    upstream: Option<u16>,
) -> Callee {
    let protocol = if is_http { "http" } else { "tcp" };
    let name = format!("{protocol}-{kind}");
    let peer = if server.name == "east" { "west" } else { "east" };
    let sources = ["", peer].map(|peer| json!({"Name": "web", "Peer": peer, "Action": "allow"}));
    let upstreams: Vec<Value> =
        upstream.iter().map(|it| json!({"DestinationName": "web", "LocalBindPort": it})).collect();
    let check = json!({"Name": "listening", "TTL": "1h", "Status": "passing"});
    let sidecar = json!({"Port": port, "Check": check, "Proxy": {"Upstreams": upstreams}});
    for (path, body) in [
        ("/v1/config", json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol})),
        ("/v1/config", json!({"Kind": "service-intentions", "Name": name, "Sources": sources})),
        (
            "/v1/agent/service/register",
            json!({"Name": name, "Port": APPLICATION_PORT, "Connect": {"SidecarService": sidecar}}),
        ),
    ] {
        request(server, "PUT", path, &body).unwrap();
    }
    start_proxy(server, kind, &format!("-sidecar-for {name}"));
    let label = format!("{name} in {}", server.name);
    Callee { label, address: server.address, port, server_name: name, is_http }
}

fn start_proxy(server: &Host, kind: &str, flags: &str) {
    let consul = format!("CONSUL_HTTP_TOKEN={} consul connect", management_token(server));
    server.start(&if kind == "envoy" {
        format!(
            "{consul} envoy -admin-bind 127.0.0.1:0 -envoy-binary '{}' {flags} -- \
             --concurrency 1 --disable-hot-restart --drain-time-s 2",
            envoy::binary().display()
        )
    } else {
        format!("{consul} proxy {flags}")
    });
}

/// Runs an application that responds with the host's name, and never closes a connection.
fn serve_name(host: &Host) {
    let listener = host.inside(|| TcpListener::bind((Ipv4Addr::LOCALHOST, APPLICATION_PORT)));
    let listener = listener.unwrap();
    let name = &host.name;
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{name}", name.len());
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let response = response.clone();
            thread::spawn(move || respond(&stream, &response));
        }
    });
}

fn respond(mut stream: &TcpStream, response: &str) -> std::io::Result<()> {
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            stream.write_all(response.as_bytes())?;
        }
    }
    Ok(())
}

/// Kills every process of a host, and returns the commands that were running, the agent's first.
pub(super) fn power_off(host: &Host) -> Vec<String> {
    let jobs = host.jobs();
    let running = jobs.iter().filter(|job| job.is_running());
    let lines: Vec<String> = running.map(|job| job.line().to_owned()).collect();
    host.kill();
    lines
}

/// Starts the agents together, because each server waits for a majority, and then the proxies.
pub(super) fn power_on(hosts: &[(&Host, Vec<String>)]) {
    let agents: Vec<_> = hosts.iter().map(|(host, lines)| host.start(&lines[0])).collect();
    for agent in agents {
        agent.wait_ready();
    }
    for (host, lines) in hosts {
        for line in &lines[1..] {
            host.start(line);
        }
    }
}

/// Drops all packets between a host and the network.
pub(super) fn disconnect(host: &Host) {
    host.iptables("-A INPUT -i eth0 -j DROP");
    host.iptables("-A OUTPUT -o eth0 -j DROP");
}
