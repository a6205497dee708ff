//! Two clusters with default-deny ACLs, between which the mesh gateways are the only route.
//!
//! ```text
//! east ── 10.1.0.0/24 ── east's gateway ── 10.9.0.0/24 ── west's gateway ── 10.2.0.0/24 ── west
//! ```
//!
//! Each of the four is a network namespace, and none forwards packets. The test and its backends
//! run in `east`, and call from `west` through upstreams on Unix sockets.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use product_tests::agent::consul_command;
use product_tests::binary::{self, Build};
use product_tests::cluster::FAST_TIMERS;
use product_tests::mesh::{self, MANAGEMENT_TOKEN, envoy};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use product_tests::{log, namespace, print_notice};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::marker;

/// A network namespace with the processes that run in it.
struct Host {
    name: &'static str,
    /// Process whose namespace this is.
    pid: u32,
    /// Address of the agent that commands on this host use.
    agent: &'static str,
    scratch: Scratch,
    processes: Vec<Process>,
}

impl Host {
    fn current(scratch: &Scratch, name: &'static str, agent: &'static str) -> Self {
        let (pid, scratch) = (std::process::id(), scratch.clone());
        Self { name, pid, agent, scratch, processes: Vec::new() }
    }

    fn create(scratch: &Scratch, name: &'static str, agent: &'static str) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "sleep", "infinity"]);
        let holder = scratch.spawn(&format!("{name}-namespace"), command).unwrap();
        let pid = holder.id();
        let namespace = |pid: u32| std::fs::read_link(format!("/proc/{pid}/ns/net")).ok();
        mesh::wait("the namespace exists", || {
            let own =
                namespace(pid).filter(|own| Some(own) != namespace(std::process::id()).as_ref());
            own.ok_or_else(|| holder.log())
        });
        let host = Self { name, pid, agent, scratch: scratch.clone(), processes: vec![holder] };
        host.shell("ip link set lo up; echo 0 > /proc/sys/net/ipv4/ip_forward");
        host
    }

    #[track_caller]
    fn shell(&self, script: &str) -> String {
        namespace::shell(&format!("nsenter --net --target {} sh -ec '{script}'", self.pid))
    }

    /// Connects two hosts, which get the addresses 1 and 2 in `network`.
    fn link(&self, other: &Self, network: &str) {
        let name = format!("net{}", network.replace('.', ""));
        self.shell(&format!("ip link add {name} type veth peer name {name} netns {}", other.pid));
        for (host, number) in [(self, 1), (other, 2)] {
            host.shell(&format!("ip address add {network}.{number}/24 dev {name}"));
            host.shell(&format!("ip link set {name} up"));
        }
    }

    fn command(&self, token: &str, line: &str) -> Command {
        let mut command = consul_command(Path::new("nsenter"));
        command.args(["--net", "--target", &self.pid.to_string()]);
        command.arg(binary::path(Build::Plain).unwrap()).args(line.split_whitespace());
        command.env("CONSUL_HTTP_ADDR", format!("{}:8500", self.agent));
        command.env("CONSUL_GRPC_ADDR", format!("{}:8502", self.agent));
        command.env("CONSUL_HTTP_TOKEN", token).current_dir(self.scratch.dir());
        command
    }

    /// Repeats a `consul` command until it succeeds, and returns its output.
    #[track_caller]
    fn run(&self, token: &str, line: &str) -> String {
        mesh::wait(&format!("`consul {line}` succeeds in {}", self.name), || {
            let output = self.command(token, line).output().map_err(|e| e.to_string())?;
            let output = log::unwrap_output(output);
            let [out, err] = [output.stdout, output.stderr].map(String::from_utf8);
            let (out, err) = (out.unwrap(), err.unwrap());
            if output.status.success() { Ok(out) } else { Err(out + &err) }
        })
    }

    fn spawn(&mut self, name: &str, token: &str, line: &str) {
        let name = format!("{}-{name}", self.name);
        self.processes.push(self.scratch.spawn(&name, self.command(token, line)).unwrap());
    }

    /// Writes a file that only this host uses, and returns its name.
    fn file(&self, name: &str, contents: &str) -> String {
        let name = format!("{}-{name}", self.name);
        self.scratch.write(&name, contents).unwrap();
        name
    }

    fn start_server(&mut self) {
        let Self { name, agent, .. } = *self;
        let agent = agent.trim_matches(['[', ']']);
        let config = format!(
            r#"{FAST_TIMERS}
            server = true
            bootstrap = true
            node_name = "{name}"
            datacenter = "{name}"
            data_dir = "{name}-data"
            bind_addr = "{agent}"
            client_addr = "{agent}"
            ports {{ grpc = 8502 }}
            connect {{ enabled = true }}
            peering {{ enabled = true }}
            acl {{
              enabled = true
              default_policy = "deny"
              tokens {{ initial_management = "{MANAGEMENT_TOKEN}" }}
            }}"#
        );
        self.spawn("agent", "", &format!("agent -config-file {}", self.file("agent.hcl", &config)));
        let token = self.create_token(&format!("-node-identity {name}:{name}"));
        self.run(MANAGEMENT_TOKEN, &format!("acl set-agent-token agent {token}"));
        self.write_config(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
    }

    fn create_token(&self, grants: &str) -> String {
        let token = self.run(MANAGEMENT_TOKEN, &format!("acl token create -format json {grants}"));
        serde_json::from_str::<Value>(&token).unwrap()["SecretID"].as_str().unwrap().to_owned()
    }

    fn create_policy(&self, name: &str, rules: &str) -> String {
        let file = self.file(&format!("{name}.policy"), rules);
        self.run(MANAGEMENT_TOKEN, &format!("acl policy create -name {name} -rules @{file}"));
        format!("-policy-name {name}")
    }

    fn write_config(&self, entry: &Value) {
        let file = self.file("entry.json", &entry.to_string());
        self.run(MANAGEMENT_TOKEN, &format!("config write {file}"));
    }

    /// `command` is `proxy` or `envoy`, with the flags that only it takes.
    fn start_gateway(&mut self, command: &str, lan: &str, wan: &str, trailer: &str) {
        let policy = self.create_policy("gateway", "mesh = \"write\"\npeering = \"read\"");
        let token = self.create_token(&format!("-service-identity mesh-gateway {policy}"));
        let flags = format!("-gateway mesh -register -address {lan}:8443 -wan-address {wan}:8444");
        self.spawn("gateway", &token, &format!("connect {command} {flags} {trailer}"));
    }

    /// Registers a service and starts its built-in sidecar, both with only its service identity.
    fn start_service(&mut self, name: &str, port: u16, upstreams: &Value) {
        let token = self.create_token(&format!("-service-identity {name}"));
        let public_port = 21_000 + self.processes.len();
        let check = json!({"tcp": format!("{}:{public_port}", self.agent), "interval": "500ms"});
        let sidecar =
            json!({"port": public_port, "check": check, "proxy": {"upstreams": upstreams}});
        let service = json!({"name": name, "port": port, "connect": {"sidecar_service": sidecar}});
        let file = self.file(&format!("{name}.json"), &json!({"service": service}).to_string());
        self.run(&token, &format!("services register {file}"));
        self.spawn(name, &token, &format!("connect proxy -sidecar-for {name}"));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        for process in self.processes.iter().filter(|_| std::thread::panicking()) {
            print_notice(&format!("--- {}:\n{}", process.name(), log::tail(&process.log(), 12)));
        }
    }
}

/// Sends `request` to an upstream's socket, and reads until the response contains `expected`.
fn exchange(socket: &Path, request: &str, expected: &str) -> Result<(), String> {
    let mut stream = UnixStream::connect(socket).map_err(|e| e.to_string())?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).map_err(|e| e.to_string())?;
    stream.write_all(request.as_bytes()).map_err(|e| e.to_string())?;
    let (mut response, mut buffer) = (String::new(), [0; 1024]);
    while !response.contains(expected) {
        match stream.read(&mut buffer) {
            Ok(length @ 1..) => response += &String::from_utf8_lossy(&buffer[..length]),
            end => return Err(format!("{end:?} after {response:?}")),
        }
    }
    Ok(())
}

fn get(socket: &Path, path: &str, expected: &str) -> Result<(), String> {
    let request = format!("GET {path} HTTP/1.1\r\nhost: api\r\nconnection: close\r\n\r\n");
    exchange(socket, &request, expected)
}

/// Covers mesh/M-16, mesh/E-13.
#[test]
fn gateways_are_the_only_route_between_clusters_with_acls() {
    namespace::isolate_unprivileged(|| {
        let scratch = Scratch::new("mesh-namespaces").unwrap();
        let mut east = Host::current(&scratch, "east", "10.1.0.1");
        let mut east_edge = Host::create(&scratch, "east-edge", "10.1.0.1");
        let mut west_edge = Host::create(&scratch, "west-edge", "10.2.0.1");
        let mut west = Host::create(&scratch, "west", "10.2.0.1");
        east.link(&east_edge, "10.1.0");
        east_edge.link(&west_edge, "10.9.0");
        west.link(&west_edge, "10.2.0");
        assert_eq!(west.shell("ip route get 10.9.0.1 2>/dev/null || echo none").trim(), "none");
        let west_gateway: SocketAddr = "10.9.0.2:8444".parse().unwrap();
        let error = TcpStream::connect(west_gateway).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::NetworkUnreachable);

        east.start_server();
        west.start_server();
        let envoy = format!("envoy -envoy-binary {}", envoy::binary().display());
        east_edge.start_gateway(&envoy, "10.1.0.2", "10.9.0.1", "-- --concurrency 1");
        west_edge.start_gateway("proxy", "10.2.0.2", "10.9.0.2", "");
        let (db, api) = (TcpBackend::start("db"), HttpBackend::start("east-api"));
        east.write_config(&json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http"}));
        east.start_service("db", db.port, &json!([]));
        east.start_service("api", api.port, &json!([]));
        let [db_socket, api_socket] = ["db", "api"].map(|name| scratch.path(name));
        let upstream = |name: &str, socket: &Path| {
            json!({
                "destination_name": name, "destination_peer": "east",
                "local_bind_socket_path": socket, "mesh_gateway": {"mode": "local"},
            })
        };
        let upstreams = json!([upstream("db", &db_socket), upstream("api", &api_socket)]);
        west.start_service("web", 9_000, &upstreams);

        let [east_operator, west_operator] = [&east, &west]
            .map(|host| host.create_token(&host.create_policy("peering", "peering = \"write\"")));
        let token = east.run(&east_operator, "peering generate-token -name west");
        let file = west.file("peering-token", token.trim());
        west.run(&west_operator, &format!("peering establish -name east -peering-token @{file}"));
        let intention = |name: &str, rule: &str, value: Value| {
            let source = json!({"Name": "web", "Peer": "west", rule: value});
            json!({"Kind": "service-intentions", "Name": name, "Sources": [source]})
        };
        let permissions = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/open/"}}]);
        east.write_config(&intention("api", "Permissions", permissions));
        east.write_config(&intention("db", "Action", json!("allow")));
        for name in ["db", "api"] {
            east.run(
                MANAGEMENT_TOKEN,
                &format!("services export -name {name} -consumer-peers west"),
            );
        }

        let call_db =
            |line: &str| exchange(&db_socket, &format!("{line}\n"), &format!("db:{line}"));
        mesh::wait("web reaches db", || call_db(&marker()));
        let (open, closed) = (format!("/open/{}", marker()), format!("/closed/{}", marker()));
        mesh::wait("web reaches api", || get(&api_socket, &open, "east-api"));
        assert_eq!(get(&api_socket, &closed, "HTTP/1.1 403"), Ok(()));
        assert!(api.has_received(&open) && !api.has_received(&closed));

        // Without an intention, the default policy denies the caller.
        east.run(MANAGEMENT_TOKEN, "config delete -kind service-intentions -name db");
        mesh::wait("web is denied", || {
            let line = marker();
            let is_denied = call_db(&line).is_err() && !db.has_received(&line);
            is_denied.then_some(()).ok_or_else(|| "the call arrived".to_owned())
        });
        // The notice of the deletion has to pass through both gateways too.
        west.run(&west_operator, "peering delete -name east");
        mesh::wait_eq("east is notified", true, || {
            Ok(east.run(&east_operator, "peering read -name west").contains("TERMINATED"))
        });
    });
}

/// No proxy is given an address or a check, so that all defaults apply.
#[test]
fn hosts_with_only_ipv6_peer_and_call_directly_and_through_a_gateway() {
    namespace::isolate_unprivileged(|| {
        let scratch = Scratch::new("mesh-ipv6").unwrap();
        product_tests::prerequisite::ipv6();
        let mut east = Host::current(&scratch, "east", "[fd00::1]");
        let mut west = Host::create(&scratch, "west", "[fd00::2]");
        east.shell(&format!("ip link add six type veth peer name six netns {}", west.pid));
        for host in [&mut east, &mut west] {
            let ip = host.agent.trim_matches(['[', ']']);
            host.shell(&format!("ip address add {ip}/64 dev six nodad; ip link set six up"));
            host.start_server();
            host.run(MANAGEMENT_TOKEN, "config delete -kind mesh -name mesh");
        }
        let token = east.run(MANAGEMENT_TOKEN, "peering generate-token -name west");
        let file = west.file("peering-token", token.trim());
        west.run(MANAGEMENT_TOKEN, &format!("peering establish -name east -peering-token @{file}"));

        let db = TcpBackend::start("db");
        let service = json!({"name": "db", "port": db.port, "connect": {"sidecar_service": {}}});
        let file = east.file("db.json", &json!({"service": service}).to_string());
        east.run(MANAGEMENT_TOKEN, &format!("services register {file}"));
        let envoy = format!("connect envoy -envoy-binary {}", envoy::binary().display());
        east.spawn("db", MANAGEMENT_TOKEN, &format!("{envoy} -sidecar-for db -- --concurrency 1"));
        east.run(MANAGEMENT_TOKEN, "services export -name db -consumer-peers west");
        let source = json!({"Name": "web", "Peer": "west", "Action": "allow"});
        east.write_config(
            &json!({"Kind": "service-intentions", "Name": "db", "Sources": [source]}),
        );
        let socket = scratch.path("db");
        let upstream = json!({
            "destination_name": "db", "destination_peer": "east", "local_bind_socket_path": socket,
        });
        west.start_service("web", 9_000, &json!([upstream]));
        mesh::wait("web reaches db", || exchange(&socket, "direct\n", "db:direct"));

        let gateway = "connect proxy -gateway mesh -register -address :8443";
        east.spawn("gateway", MANAGEMENT_TOKEN, gateway);
        mesh::wait("a call works while the gateway is the only endpoint", || {
            let line = "troubleshoot call web peer:east/db";
            let trace = west.command(MANAGEMENT_TOKEN, line).output().map_err(|e| e.to_string())?;
            if !String::from_utf8_lossy(&trace.stdout).contains("[fd00::1]:8443") {
                return Err(format!("{trace:?}"));
            }
            exchange(&socket, "gateway\n", "db:gateway")?;
            if trace.status.success() { Ok(()) } else { Err(format!("{trace:?}")) }
        });
    });
}
