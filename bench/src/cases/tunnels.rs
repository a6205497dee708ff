//! Compares TCP calls through a tunnel with the same calls between two gateways that dial each
//! other. Then measures one stream on a distant tunnel, and a hub gateway's memory for idle sites.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use product_tests::agent::consul_command;
use product_tests::ports::free_port;
use product_tests::process::Process;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Measurements;
use super::calls::{CLIENTS, Client, LARGE_RESPONSE_BYTES};
use super::gateways::{put, register, start_agent, start_proxy};
use super::peering::export_services_to;
use crate::harness::{Harness, Target};
use crate::load::run_warm_load;
use crate::server::Server;
use crate::sidecars::wait_for_first_call;
use crate::{baseline, usage};

const ROUND_TRIP: Duration = Duration::from_millis(50);
/// Size of the distant stream's responses, in bytes. Each also costs one idle round trip.
const DISTANT_RESPONSE_BYTES: usize = 16 << 20;
const SITES: usize = 1_000;
const SMOKE_TEST_SITES: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const MAX_ATTEMPTS: usize = 100;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Target::Consul(_, binary) = target else { return Ok(Vec::new()) };
    if !is_supported(binary)? {
        return Ok(Vec::new());
    }
    let service = harness.start(&Target::Baseline).await?;
    let start = |link| Box::pin(Pair::start(harness, target, service.ports.http, link));
    let direct = start(Link::Direct).await?.measure(harness).await?;
    let pair = start(Link::Tunnel).await?;
    let tunnel = pair.measure(harness).await?;
    let sites = if harness.is_smoke_test() { SMOKE_TEST_SITES } else { SITES };
    let memory = Box::pin(pair.measure_idle_sites(sites)).await?;
    drop(pair);
    let distant = start(Link::DistantTunnel).await?;
    let far_stream = distant.throughput(harness, DISTANT_RESPONSE_BYTES).await?;
    Ok(vec![
        ("rate", tunnel[0] / direct[0]),
        ("p99", tunnel[1] / direct[1]),
        ("stream", tunnel[2] / direct[2]),
        ("distant", far_stream),
        ("site", memory),
    ])
}

pub(super) fn is_supported(binary: &Path) -> Result<bool, String> {
    let help = consul_command(binary).args(["peering", "establish", "-help"]).output();
    let help = help.map_err(|error| format!("{}: {error}", binary.display()))?;
    Ok(String::from_utf8_lossy(&[help.stdout, help.stderr].concat()).contains("-one-way"))
}

/// Returns a tunnel's request rate, and the MB per second of one stream on a distant tunnel.
pub(super) async fn measure_fast_link(
    harness: &Harness,
    target: &Target,
) -> Result<[f64; 2], String> {
    let service = harness.start(&Target::Baseline).await?;
    let start = |link| Box::pin(Pair::start(harness, target, service.ports.http, link));
    let [rate, ..] = start(Link::Tunnel).await?.measure(harness).await?;
    let distant = start(Link::DistantTunnel).await?;
    Ok([rate, distant.throughput(harness, DISTANT_RESPONSE_BYTES).await?])
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Link {
    Direct,
    Tunnel,
    DistantTunnel,
}

/// A hub whose `web` calls a site's `db` through the gateways of both.
struct Pair {
    port: u16,
    /// The hub's gateway is the first.
    proxies: Vec<Process>,
    hub: Server,
    site: Server,
    _relay: JoinSet<()>,
}

impl Pair {
    async fn start(
        harness: &Harness,
        target: &Target,
        service_port: u16,
        link: Link,
    ) -> Result<Self, String> {
        let hub = start_agent(harness, target).await?;
        let site = start_agent(harness, target).await?;
        let hub_port = free_port();
        let mut relay = JoinSet::new();
        let mut public_port = hub_port;
        if link == Link::DistantTunnel {
            public_port = free_port();
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, public_port)).await;
            relay.spawn(relay_with_delay(listener.map_err(|error| error.to_string())?, hub_port));
        }
        let mut hub_gateway = gateway(hub_port, json!({"tunnel_port": free_port()}));
        hub_gateway["TaggedAddresses"] =
            json!({"wan": {"Address": "127.0.0.1", "Port": public_port}});
        let site_gateway = gateway(free_port(), json!({"outbound_only": link != Link::Direct}));
        let mut proxies = Vec::new();
        for (agent, gateway) in [(&hub, hub_gateway), (&site, site_gateway)] {
            let mesh = json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}});
            put(agent, "/v1/config", mesh).await?;
            put(agent, "/v1/agent/service/register", gateway).await?;
            proxies.push(start_proxy(harness, agent, &["-gateway=mesh"], None)?);
        }
        let mut pair = Self { port: free_port(), proxies, hub, site, _relay: relay };
        pair.establish("peer").await?;

        let source = json!({"Name": "web", "Peer": "peer", "Action": "allow"});
        let intentions = json!({"Kind": "service-intentions", "Name": "db", "Sources": [source]});
        put(&pair.site, "/v1/config", intentions).await?;
        register(&pair.site, "db", service_port, json!([])).await?;
        export_services_to(&["db"], &["peer".to_owned()], &pair.site).await?;
        let upstream = json!({"DestinationName": "db", "DestinationPeer": "peer",
            "LocalBindPort": pair.port, "MeshGateway": {"Mode": "local"}});
        register(&pair.hub, "web", free_port(), json!([upstream])).await?;
        pair.proxies.push(start_proxy(harness, &pair.site, &["-sidecar-for=db"], None)?);
        pair.proxies.push(start_proxy(harness, &pair.hub, &["-sidecar-for=web"], None)?);
        wait_for_first_call(pair.port, &pair.proxies).await?;
        Ok(pair)
    }

    /// Adds a peering that both sides call `name`. It retries while the gateways start.
    async fn establish(&self, name: &str) -> Result<(), String> {
        let mut error = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let mut body = json!({"PeerName": name});
            let token =
                self.hub.request_with_retry("POST", "/v1/peering/token", &body.to_string()).await?;
            body["PeeringToken"] = token.json["PeeringToken"].clone();
            match self.site.request_json("POST", "/v1/peering/establish", &body.to_string()).await {
                Ok(_) => return Ok(()),
                Err(last) => error = last,
            }
            sleep(RETRY_INTERVAL).await;
        }
        Err(error)
    }

    /// Returns the request rate, its p99 and the throughput of one connection.
    async fn measure(&self, harness: &Harness) -> Result<[f64; 3], String> {
        let callers = vec![Client::new(baseline::KV_RESPONSE_BYTES); CLIENTS];
        let mut small = run_warm_load(self.port, callers, harness.window).await?;
        let throughput = self.throughput(harness, LARGE_RESPONSE_BYTES).await?;
        Ok([small.rate(), small.latency_percentile(99), throughput])
    }

    /// Returns the throughput of one connection, in MB per second.
    async fn throughput(&self, harness: &Harness, response_bytes: usize) -> Result<f64, String> {
        let load = run_warm_load(self.port, vec![Client::new(response_bytes)], harness.window);
        Ok(load.await?.rate() * response_bytes as f64 / 1e6)
    }

    /// Returns the growth of the hub's gateway for each further site, in kB. Peerings of the one
    /// site stand in for sites, since each has its own tunnels and peering stream.
    async fn measure_idle_sites(&self, count: usize) -> Result<f64, String> {
        let memory = || usage::resident_bytes(self.proxies[0].id());
        let before = memory()?;
        let names: Vec<String> = (0..count).map(|number| format!("site-{number}")).collect();
        for name in &names {
            self.establish(name).await?;
        }
        for name in &names {
            let path = format!("/v1/peering/{name}?details");
            loop {
                let tunnel = self.hub.request_json("GET", &path, "").await?.json["Tunnel"].take();
                if tunnel.is_object() && tunnel["Problem"].is_null() {
                    break;
                }
                sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(memory()?.saturating_sub(before) as f64 / 1e3 / count as f64)
    }
}

fn gateway(port: u16, config: Value) -> Value {
    json!({"Kind": "mesh-gateway", "Name": "mesh-gateway", "Address": "127.0.0.1", "Port": port,
        "Proxy": {"Config": config}})
}

/// Relays each connection to `port`, as a link with a round trip of [`ROUND_TRIP`] would.
async fn relay_with_delay(listener: TcpListener, port: u16) {
    let mut connections: JoinSet<io::Result<()>> = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        connections.spawn(async move {
            let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            client.set_nodelay(true)?;
            server.set_nodelay(true)?;
            let (from_client, to_client) = client.split();
            let (from_server, to_server) = server.split();
            tokio::try_join!(delay(from_client, to_server), delay(from_server, to_client)).map(drop)
        });
    }
}

async fn delay(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let (sender, mut in_flight) = mpsc::channel(4_096);
    let read = async move {
        let mut buffer = vec![0; 64 << 10];
        loop {
            let length = from.read(&mut buffer).await?;
            let chunk = (Instant::now() + ROUND_TRIP / 2, buffer[..length].to_vec());
            if length == 0 || sender.send(chunk).await.is_err() {
                return io::Result::Ok(());
            }
        }
    };
    let write = async {
        while let Some((due, chunk)) = in_flight.recv().await {
            sleep_until(due).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}
