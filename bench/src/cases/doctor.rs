//! Measures `consul doctor` on a client agent in a pool of 1,000 more.
//!
//! Those agents are synthetic. Each acknowledges probes and gives a report on a gossip port of its
//! own, but keeps no list of members. Gossip is not encrypted, so no keys are queried. The case
//! reports nothing for Consul.
//!
//! The last measurement adds a sidecar for each agent, with five upstreams that have no instance,
//! so that 5,000 pairs must be grouped and the worst ones traced.

use std::cell::Cell;
use std::io;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant, SystemTime};

use futures_util::stream::{FuturesUnordered, StreamExt};
use gossip::codec::{Cipher, Envelope, Framer, Message, PushPull, StreamMessage};
use gossip::{Config, Pool};
use model::member::{CLIENT_ROLE, IMPLEMENTATION, tag};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::Measurements;
use super::tokens::put_concurrently;
use crate::cluster::Cluster;
use crate::harness::{Harness, Target};
use crate::server::Server;

const AGENTS: u32 = 1_000;
const SMOKE_TEST_AGENTS: u32 = 50;
const UPSTREAMS: usize = 5;
/// Time that an agent takes to report, which includes the round trips of a real network.
const REPORT_DELAY: Duration = Duration::from_millis(20);
const PLAIN: Envelope<NoCipher> = Envelope::new(None);

#[derive(Debug)]
enum NoCipher {}

impl Cipher for NoCipher {
    fn seal(&self, _: Vec<u8>, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn open(&self, _: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

#[derive(Default)]
struct Fleet {
    reports: Cell<u32>,
    /// Makes every tenth agent leave its requests unanswered.
    has_silent_agents: Cell<bool>,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let cluster = Cluster::start(harness, target).await?;
    let client = &cluster.client;
    let members = client.request_json("GET", "/v1/agent/members", "").await?.json;
    if members[0]["Tags"][tag::IMPLEMENTATION] != IMPLEMENTATION {
        return Ok(Vec::new());
    }
    let datacenter = members[0]["Tags"][tag::DATACENTER].as_str().unwrap_or_default();
    let count = if harness.is_smoke_test() { SMOKE_TEST_AGENTS } else { AGENTS };
    let fleet = Fleet::default();
    let mut agents = FuturesUnordered::new();
    let mut state =
        PushPull { join: false, sender: None, nodes: Vec::new(), serf_state: Vec::new() };
    for number in 0..count {
        let (tcp, udp) = bind().await.map_err(|e| e.to_string())?;
        let id = format!("00000000-0000-4000-8000-{number:012}");
        let tags = [
            (tag::ROLE, CLIENT_ROLE),
            (tag::IMPLEMENTATION, IMPLEMENTATION),
            (tag::DATACENTER, datacenter),
            (tag::NODE_ID, &id),
        ];
        let tags = tags.map(|(name, value)| (name.into(), value.into())).into();
        let address = tcp.local_addr().map_err(|e| e.to_string())?;
        let config = Config::new(format!("synthetic-{number}").into(), address, tags);
        let pool = Pool::new(config, 0, Duration::ZERO).map_err(|e| e.to_string())?;
        state.nodes.extend(pool.local_state(false).nodes);
        // The agents share one task, whose scheduling budget would starve some of them.
        agents.push(tokio::task::unconstrained(serve(&fleet, number, tcp, udp)));
    }
    let measure = async {
        for member in members.as_array().into_iter().flatten() {
            announce(&format!("127.0.0.1:{}", member["Port"]), &state)
                .await
                .map_err(|e| e.to_string())?;
        }
        // The registration of the new members would compete with the diagnosis.
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let nodes = client.request_json("GET", "/v1/catalog/nodes", "").await?.json;
            if nodes.as_array().is_some_and(|nodes| nodes.len() > state.nodes.len()) {
                break;
            }
        }
        let mut measured = Vec::new();
        for (name, expected) in [("all", count), ("silent", count - count / 10)] {
            fleet.has_silent_agents.set(expected < count);
            let start = Instant::now();
            let report = client.request_json("GET", "/v1/operator/doctor", "").await?.json;
            measured.push((name, Instant::now().duration_since(start).as_secs_f64()));
            let has_unchecked = report.to_string().contains("agent.not-checked");
            if fleet.reports.take() != expected || has_unchecked != (expected < count) {
                return Err(format!("the diagnosis did not cover {expected} agents: {report}"));
            }
        }
        fleet.has_silent_agents.set(false);
        measured.push(("pairs", Box::pin(measure_pairs(client, count as usize)).await?));
        Ok(measured)
    };
    tokio::select! {
        measured = measure => measured,
        Some(Err(error)) = agents.next() => Err(format!("a synthetic agent failed: {error}")),
    }
}

async fn measure_pairs(client: &Server, sidecars: usize) -> Result<f64, String> {
    put_concurrently(client, "/v1/catalog/register", sidecars, |number| {
        let upstream = |offset: usize| {
            let name = format!("db-{}", (number + offset) % sidecars);
            json!({"DestinationName": name, "LocalBindPort": 9_000 + offset})
        };
        let upstreams: Vec<_> = (0..UPSTREAMS).map(upstream).collect();
        let service = json!({
            "Kind": "connect-proxy", "Service": format!("web-{number}-sidecar-proxy"), "Port": 1,
            "Proxy": {"DestinationServiceName": format!("web-{number}"), "Upstreams": upstreams},
        });
        let node = format!("host-{number}");
        json!({"Node": node, "Address": "127.0.0.1", "Service": service}).to_string()
    })
    .await?;
    let start = Instant::now();
    let report = client.request_json("GET", "/v1/operator/doctor", "").await?.json;
    let seconds = Instant::now().duration_since(start).as_secs_f64();
    match report["Calls"].as_array().map(Vec::len) {
        Some(pairs) if pairs == sidecars * UPSTREAMS => Ok(seconds),
        pairs => Err(format!("the diagnosis has {pairs:?} pairs: {}", report["Findings"][0])),
    }
}

async fn bind() -> io::Result<(TcpListener, UdpSocket)> {
    loop {
        let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        match UdpSocket::bind(tcp.local_addr()?).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            udp => return Ok((tcp, udp?)),
        }
    }
}

async fn announce(address: &str, state: &PushPull) -> io::Result<()> {
    let mut socket = TcpStream::connect(address).await?;
    socket.write_all(&StreamMessage::PushPull(state.clone()).encode()).await?;
    socket.read_to_end(&mut Vec::new()).await.map(drop)
}

async fn serve(fleet: &Fleet, number: u32, tcp: TcpListener, udp: UdpSocket) -> io::Result<()> {
    let mut packet = vec![0; 2_048];
    let mut unanswered = Vec::new();
    loop {
        tokio::select! {
            received = udp.recv_from(&mut packet) => {
                let (len, source) = received?;
                let payload = PLAIN.open_packet(&packet[..len]).unwrap_or_default();
                for part in Message::split(&payload).unwrap_or_default() {
                    if let Ok(Message::Ping(ping)) = Message::decode(part) {
                        let ack = Message::Ack { sequence: ping.sequence, payload: Vec::new() };
                        udp.send_to(&ack.encode(), source).await?;
                    }
                }
            }
            accepted = tcp.accept() => {
                let (socket, _) = accepted?;
                if fleet.has_silent_agents.get() && number.is_multiple_of(10) {
                    unanswered.push(socket);
                } else {
                    report(fleet, socket).await;
                }
            }
        }
    }
}

/// Responds to a request for a report, and ignores any other exchange.
async fn report(fleet: &Fleet, mut socket: TcpStream) -> Option<()> {
    let mut bytes = Vec::new();
    let mut framer = Framer::default();
    while !framer.is_complete(&bytes).ok()? {
        socket.read_buf(&mut bytes).await.ok().filter(|len| *len > 0)?;
    }
    let StreamMessage::User(request) = PLAIN.open_stream(&bytes, true).ok()? else { return None };
    tokio::time::sleep(REPORT_DELAY).await;
    let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?;
    let report = json!({"Ok": {"release": "synthetic", "clock_ms": clock.as_millis()}}).to_string();
    let response = StreamMessage::User([request.get(..1)?, report.as_bytes()].concat());
    fleet.reports.set(fleet.reports.get() + 1);
    socket.write_all(&response.encode()).await.ok()
}
