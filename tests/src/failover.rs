//! The scenario of `cargo xtask demo --cluster`: two clusters of three servers and a client agent
//! are peered through the client agents, and lose both leaders under `traffic`. Like
//! [`Datacenter`], the steps panic on failure.

mod traffic;

use std::io::Write;
use std::path::Path;
use std::time::Instant;

use serde_json::json;

use crate::agent::{Agent, Role, consul_command};
use crate::cluster::Datacenter;
use crate::process::Process;
use crate::scratch::Scratch;
use crate::{ports, serve_http};
use traffic::Traffic;

const EXPORTS: &str = r#"Kind = "exported-services"
Name = "default"
Services = [
  {
    Name      = "backend-service"
    Namespace = "default"
    Consumers = [{ PeerName = "cluster-02" }]
  }
]
"#;

const INTENTIONS: &str = r#"Kind = "service-intentions"
Name = "backend-service"
Sources = [{ Name = "frontend-service", Peer = "cluster-02", Action = "allow" }]
"#;

const IMPORTED_PATH: &str = "/v1/health/service/backend-service?peer=cluster-01";

/// Runs the scenario with `hcl` added to every agent's configuration, and narrates it to `out`.
/// Fails if a single request fails during the elections.
pub fn run(binary: &Path, hcl: &str, out: &mut dyn Write) -> Result<(), String> {
    let scratch = Scratch::new("failover").map_err(|e| format!("temporary directory: {e}"))?;
    let mut say = |line: &str| drop(writeln!(out, "{line}"));

    say("Starting two clusters of three servers and a client agent each …");
    let mut clusters = ["cluster-01", "cluster-02"].map(|name| launch(&scratch, binary, name, hcl));
    for cluster in &clusters {
        cluster.wait_for_voters(3);
        say(&format!("  {} is leader", cluster.leader().spec.node));
    }

    say("\nPeering them through the client agents:");
    peer(&scratch, &clusters, &mut say);
    let upstream = ports::free_port();
    let _proxies = start_services(&scratch, &clusters, upstream, &mut say);
    let [first, second] = &clusters;
    let reply = second.wait("a call passes the proxies", || traffic::call(upstream));
    say(&format!("\nfrontend-service calls backend-service through the proxies: {reply}"));
    let dns_port = client(second).spec.dns_port.ok_or("the client agent has no DNS port")?;
    second.wait("DNS resolves the imported service", || traffic::resolve(dns_port));

    let http_ports = [first, second].map(|cluster| client(cluster).spec.http_port);
    let traffic = Traffic::start(upstream, dns_port, http_ports);
    traffic.wait_for_more_requests()?;
    let leaders = clusters.each_ref().map(|cluster| cluster.leader().spec.node.clone());
    say(&format!("\nkill -9 {} {}, while calls, writes and DNS continue", leaders[0], leaders[1]));
    let killed_at = Instant::now();
    clusters.iter_mut().zip(&leaders).for_each(|(cluster, leader)| cluster.kill(leader));
    let [first, second] = &clusters;
    for cluster in &clusters {
        let leader = &cluster.leader().spec.node;
        say(&format!("  within {:.1?}: {leader} is leader", killed_at.elapsed()));
    }
    assert_change_is_imported(first, second);
    say(&format!("  within {:.1?}: cluster-02 has imported a new instance", killed_at.elapsed()));
    traffic.wait_for_more_requests()?;

    let tallies = traffic.stop();
    say(&format!("\n{:<32}{:>10}{:>8}{:>10}", "", "requests", "failed", "slowest"));
    tallies.iter().for_each(|tally| say(&tally.to_string()));
    if let Some(error) = tallies.iter().find_map(|tally| tally.first_error.as_ref()) {
        return Err(format!("a request failed: {error}"));
    }
    for (cluster, writes) in clusters.iter().zip(&tallies) {
        let keys = client(cluster).request_json("GET", "/v1/kv/demo/?keys&consistent", "")?;
        let stored = keys.as_array().map_or(0, Vec::len);
        if stored != writes.requests {
            return Err(format!("{}: {stored} of {} are stored", writes.name, writes.requests));
        }
    }
    say("\nEvery acknowledged write is stored. The new leaders also enforce changes:");

    let delete = "config delete -kind service-intentions -name backend-service";
    run_cli(client(first), delete, &mut say);
    first.wait("the call is denied", || match traffic::call(upstream) {
        Ok(reply) => Err(format!("it returns {reply}")),
        Err(_) => Ok(()),
    });
    say("  the call is denied");
    run_cli(client(first), "config write peering-intentions.hcl", &mut say);
    first.wait("the call is allowed again", || traffic::call(upstream));
    say("  the call is allowed again");
    Ok(())
}

fn launch(scratch: &Scratch, binary: &Path, name: &str, hcl: &str) -> Datacenter {
    let hcl = format!("{hcl}\ndefault_intention_policy = \"deny\"\n");
    let mut cluster = Datacenter::new(scratch, binary, name, 3, &hcl);
    cluster.define(&format!("{name}-client"), Role::Client).dns_port = Some(ports::free_port());
    cluster.launch_all();
    cluster
}

fn client(cluster: &Datacenter) -> &Agent {
    let client = cluster.agents().find(|agent| agent.spec.role == Role::Client);
    client.unwrap_or_else(|| panic!("the client agent is not running"))
}

fn peer(scratch: &Scratch, [first, second]: &[Datacenter; 2], say: &mut dyn FnMut(&str)) {
    say(r#"  cluster-01-client: POST /v1/peering/token {"PeerName":"cluster-02"}"#);
    // A token needs the CA, which the leader creates shortly after its election.
    let token = first.wait("a token is generated", || {
        client(first).request_json("POST", "/v1/peering/token", r#"{"PeerName":"cluster-02"}"#)
    });
    say(r#"  cluster-02-client: POST /v1/peering/establish {"PeerName":"cluster-01", …}"#);
    let body = json!({"PeerName": "cluster-01", "PeeringToken": token["PeeringToken"]});
    let established =
        client(second).request_json("POST", "/v1/peering/establish", &body.to_string());
    established.unwrap_or_else(|error| panic!("{error}"));
    for (file, text) in [("peering-config.hcl", EXPORTS), ("peering-intentions.hcl", INTENTIONS)] {
        scratch.write(file, text).unwrap_or_else(|error| panic!("{file}: {error}"));
        run_cli(client(first), &format!("config write {file}"), say);
    }
}

/// Registers both services on the client agents, and returns their sidecar proxies.
fn start_services(
    scratch: &Scratch,
    clusters: &[Datacenter; 2],
    upstream: u16,
    say: &mut dyn FnMut(&str),
) -> Vec<Process> {
    let backend = ports::free_port();
    // The backend serves until this process exits.
    std::thread::spawn(move || serve_http::run(backend));
    let upstreams = json!([{
        "DestinationName": "backend-service",
        "DestinationPeer": "cluster-01",
        "LocalBindPort": upstream,
    }]);
    let services = [
        ("backend-service", backend, json!([])),
        ("frontend-service", ports::free_port(), upstreams),
    ];
    let mut proxies = Vec::new();
    for (cluster, (name, port, upstreams)) in clusters.iter().zip(services) {
        let agent = client(cluster);
        let sidecar = json!({"Port": ports::free_port(), "Proxy": {"Upstreams": upstreams}});
        let service = json!({"Name": name, "Port": port, "Connect": {"SidecarService": sidecar}});
        let registered =
            agent.request_json("PUT", "/v1/agent/service/register", &service.to_string());
        registered.unwrap_or_else(|error| panic!("{error}"));
        say(&format!("  {}: consul connect proxy -sidecar-for {name}", agent.spec.node));
        let mut command = consul_command(&agent.spec.binary);
        command.args(["connect", "proxy", "-sidecar-for", name]);
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", agent.spec.http_port));
        proxies.push(scratch.spawn(name, command).unwrap_or_else(|e| panic!("{name}: {e}")));
    }
    proxies
}

/// Registers an instance without a sidecar, which therefore receives no calls.
fn assert_change_is_imported(exporter: &Datacenter, importer: &Datacenter) {
    let service = json!({"Name": "backend-service", "ID": "backend-2", "Port": ports::free_port()});
    let registered =
        client(exporter).request_json("PUT", "/v1/agent/service/register", &service.to_string());
    registered.unwrap_or_else(|error| panic!("{error}"));
    importer.wait("the new instance is imported", || {
        let rows = client(importer).request_json("GET", IMPORTED_PATH, "")?;
        let has_both = rows.as_array().is_some_and(|rows| rows.len() == 2);
        has_both.then_some(()).ok_or_else(|| format!("the instances are {rows}"))
    });
}

fn run_cli(agent: &Agent, line: &str, say: &mut dyn FnMut(&str)) {
    say(&format!("  {}: consul {line}", agent.spec.node));
    let output = agent.cli(&line.split(' ').collect::<Vec<_>>());
    let output = output.unwrap_or_else(|error| panic!("{error}"));
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}
