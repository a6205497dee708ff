//! Tests cross-cluster service calls through both sidecars to a real backend. A denied call must
//! never reach the backend.

mod default_deny;
mod idle_connections;
mod killed;
mod new_roots;
mod permission;
mod pprof;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use product_tests::agent;
use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::ports;
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

/// An echo server that counts accepted connections.
struct Backend {
    port: u16,
    accepted_connections: Arc<AtomicUsize>,
}

impl Backend {
    fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let accepted_connections = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&accepted_connections);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                counter.fetch_add(1, Ordering::SeqCst);
                std::thread::spawn(move || {
                    let mut writer = stream.try_clone().unwrap();
                    drop(std::io::copy(&mut &stream, &mut writer));
                });
            }
        });
        Self { port, accepted_connections }
    }

    fn accepted_connections(&self) -> usize {
        self.accepted_connections.load(Ordering::SeqCst)
    }
}

/// Sends a payload and asserts that it is echoed.
fn check_echo(stream: &mut TcpStream, payload: &[u8]) -> std::io::Result<()> {
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    stream.write_all(payload)?;
    let mut response = vec![0; payload.len()];
    stream.read_exact(&mut response)?;
    assert_eq!(response, payload);
    Ok(())
}

fn call_upstream(port: u16) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    check_echo(&mut stream, b"is anybody there?")?;
    Ok(stream)
}

fn register_with_sidecar(
    cluster: &Cluster,
    service: &str,
    port: u16,
    public_port: u16,
    proxy: &Value,
) {
    let sidecar = json!({"Port": public_port, "Proxy": proxy});
    let service = json!({"Name": service, "Port": port, "Connect": {"SidecarService": sidecar}});
    cluster.request_json("PUT", "/v1/agent/service/register", &service.to_string());
}

fn start_sidecar(scratch: &Scratch, cluster: &Cluster, service: &str) -> Process {
    let mut command = agent::consul_command(&consul_binary());
    command.args(["connect", "proxy", "-sidecar-for", service]);
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", cluster.agent.spec.http_port));
    scratch.spawn(&format!("{service}-proxy"), command).unwrap()
}

/// Two peered clusters. The service `web` in cluster `beta` has the service `db` in cluster `alpha`
/// as an upstream. Initially, no intention allows `web` to call `db`.
struct MeshFixture {
    alpha: Cluster,
    beta: Cluster,
    backend: Backend,
    /// Local port on which `web`'s sidecar listens for its `db` upstream.
    upstream_port: u16,
    /// Public port of `db`'s sidecar.
    public_port: u16,
    /// The sidecars of `db` and `web`, in that order.
    proxies: [Process; 2],
    scratch: Scratch,
}

impl MeshFixture {
    fn start(purpose: &str) -> Self {
        let scratch = Scratch::new(purpose).unwrap();
        let alpha = Cluster::start(&scratch, &consul_binary(), "alpha", "west");
        let beta = Cluster::start(&scratch, &consul_binary(), "beta", "east");
        peers::connect(&alpha, &beta);
        let (backend, upstream_port, public_port) =
            (Backend::start(), ports::free_port(), ports::free_port());
        register_with_sidecar(&alpha, "db", backend.port, public_port, &json!({}));
        let upstream = json!({"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": upstream_port});
        register_with_sidecar(
            &beta,
            "web",
            ports::free_port(),
            ports::free_port(),
            &json!({"Upstreams": [upstream]}),
        );
        let proxies =
            [start_sidecar(&scratch, &alpha, "db"), start_sidecar(&scratch, &beta, "web")];
        alpha.export(&["db"]);
        let plan = "/v1/agent/connect/plan/web-sidecar-proxy";
        beta.wait_for(plan, "the upstream has endpoints", |plan| {
            plan["Upstreams"][0]["Callees"][0]["Endpoints"].is_array()
        });
        Self { alpha, beta, backend, upstream_port, public_port, proxies, scratch }
    }

    fn create_allow_intention(&self) {
        let entry = json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": "web", "Peer": "west", "Action": "allow"}]});
        self.alpha.request_json("PUT", "/v1/config", &entry.to_string());
    }

    /// Retries until a call succeeds and returns its connection.
    fn wait_for_successful_call(&self) -> TcpStream {
        poll::until(WAIT_TIMEOUT, || call_upstream(self.upstream_port))
            .unwrap_or_else(|error| panic!("{error}\n{}", self.logs()))
    }

    fn logs(&self) -> String {
        self.proxies.iter().map(Process::log).collect()
    }
}
