//! Measures a hub whose export, intention and terms name one group of 1,000 peers, or of `--size`
//! peers. Each peer is a partition of one other server, with its own connection and stream.

use std::ops::Range;
use std::time::{Duration, Instant, SystemTime};

use futures_util::{TryStreamExt, stream};
use model::Timestamp;
use serde_json::json;
use tokio::time::sleep;

use super::peering::export_services_to;
use super::peers::{CONCURRENT_PEERINGS, add_peer, wait_for_peers};
use super::{Measurements, median_micros};
use crate::fleet::Fleet;
use crate::harness::{Harness, Target};
use crate::server::Server;
use crate::tcp_relay::TcpRelay;
use crate::usage::{CpuTimer, anonymous_bytes};

pub(super) const PEERS: usize = 1_000;
pub(super) const GROUP: &str = "customers";
/// Number of consecutive additions whose median is reported.
const SAMPLES: usize = 5;
/// The additions around the tenth, counted from 0.
const EARLY: Range<usize> = 7..7 + SAMPLES;
/// A multiple of the intervals of heartbeats and keepalives, so that their phase does not matter.
const PERIOD: Duration = Duration::from_secs(30);
/// Time after a peer's import that still counts. It is short, because others' heartbeats count too.
const TRAILING_WORK: Duration = Duration::from_millis(25);

pub(super) struct Hub {
    pub(super) server: Server,
    pub(super) spokes: Server,
    /// Carries the streams of all peers whose addition is not measured.
    relay: TcpRelay,
    exported: Fleet,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let Some(mut hub) = Hub::start(harness, target).await? else { return Ok(Vec::new()) };
    let exported = hub.exported;
    let count = if harness.size() == 1 { PEERS } else { harness.size().max(EARLY.end + SAMPLES) };
    let period = if harness.is_smoke_test() { harness.window } else { PERIOD };
    let peers: Vec<String> = (0..count).map(|number| format!("peer-{number}")).collect();
    let (others, late) = peers.split_at(count - SAMPLES);

    hub.add_all(&others[..EARLY.start]).await?;
    let tenth = hub.measure_additions(&others[EARLY]).await?;
    hub.add_all(&others[EARLY.end..]).await?;
    // The first period of a stream is not typical: it contains the end of the initial sync.
    sleep(period).await;

    let began_at = SystemTime::UNIX_EPOCH.elapsed().map_err(|error| error.to_string())?;
    let began_at = Timestamp(began_at.as_nanos() as i64);
    let bytes_at_start = hub.relay.bytes();
    let (last, ()) = tokio::join!(hub.measure_additions(late), sleep(period));
    let last = last?;
    let bytes_after_adding = hub.relay.bytes();

    let timer = CpuTimer::start(hub.server.pid())?;
    sleep(period).await;
    let idle_cpu = timer.elapsed()?.div_duration_f64(period);
    let idle_bytes = hub.relay.bytes() - bytes_after_adding;
    let memory = anonymous_bytes(hub.server.pid())?;
    let updated = hub.updated_since(began_at).await?;
    if !late.iter().all(|name| updated.contains(name)) {
        return Err("the hub's LastSend does not show the updates to the new peers".to_owned());
    }

    // Imports outlast a stream, so only a new change proves that a peer has reconnected.
    harness.restart(&mut hub.server).await?;
    let restarted_at = Instant::now();
    exported.set_status(&mut hub.server.connect().await?, 0, "critical").await?;
    wait_for_peers(&hub.spokes, &peers, exported, "critical").await?;
    let relayed_peers = (others.len() - SAMPLES) as f64;
    Ok(vec![
        ("memory", memory as f64 / (1024.0 * 1024.0)),
        ("idle_cpu", idle_cpu * 100.0),
        ("tenth", tenth / 1e3),
        ("last", last / 1e3),
        ("growth", last / tenth),
        ("updated", (updated.len() - SAMPLES) as f64),
        ("bytes", (bytes_after_adding - bytes_at_start) as f64 / relayed_peers),
        ("idle_bytes", idle_bytes as f64 / relayed_peers),
        ("restart", restarted_at.elapsed().as_secs_f64()),
    ])
}

/// Writes the group's terms, export and intention. Returns `false` for a release without groups.
async fn define_group(server: &Server, exported: Fleet) -> Result<bool, String> {
    let group = format!("group:{GROUP}");
    // Limits need a registered gateway. No call is made, so it does not run.
    let service = json!({ "Kind": "mesh-gateway", "Service": "gateway", "Port": 8443 });
    let gateway = json!({ "Node": "gateway", "Address": "127.0.0.1", "Service": service });
    server.request_json("PUT", "/v1/catalog/register", &gateway.to_string()).await?;
    let terms = format!("/v1/operator/peering-terms/{group}");
    if server.request_json("DELETE", &terms, "").await.is_err() {
        return Ok(false);
    }
    server.request_json("PUT", &terms, r#"{"MaxRate": 100}"#).await?;
    let source = json!({ "Name": "*", "Peer": group, "Action": "allow" });
    let entry = json!({ "Kind": "service-intentions", "Name": exported.name, "Sources": [source] });
    server.request_json("PUT", "/v1/config", &entry.to_string()).await?;
    exported.register(server).await?;
    export_services_to(&[exported.name], &[group], server).await?;
    Ok(true)
}

impl Hub {
    /// Returns `None` for a binary without groups.
    pub(super) async fn start(harness: &Harness, target: &Target) -> Result<Option<Self>, String> {
        let server = harness.start_empty(target, "").await?;
        let exported = Fleet::new(harness, "updates", 3);
        if !server.is_proconsul() || !define_group(&server, exported).await? {
            return Ok(None);
        }
        let spokes = harness.start_empty(target, "").await?;
        let relay = TcpRelay::start(server.agent_spec()?.grpc_tls_port, None).await?;
        Ok(Some(Self { server, spokes, relay, exported }))
    }

    /// Adds a member that dials `addresses`, or the hub itself if there are none.
    async fn add(&self, name: &str, addresses: &[String]) -> Result<(), String> {
        let request =
            json!({ "PeerName": name, "Group": GROUP, "ServerExternalAddresses": addresses });
        add_peer(&self.server, &self.spokes, name, request).await
    }

    pub(super) async fn add_all(&self, names: &[String]) -> Result<(), String> {
        let addresses = [self.relay.address()];
        stream::iter(names.iter().map(Ok))
            .try_for_each_concurrent(CONCURRENT_PEERINGS, |name| self.add(name, &addresses))
            .await?;
        wait_for_peers(&self.spokes, names, self.exported, "passing").await
    }

    /// Returns the hub's median CPU time from a peer's token to its import, in microseconds.
    async fn measure_additions(&self, names: &[String]) -> Result<f64, String> {
        let mut costs = Vec::new();
        for name in names {
            self.server.wait_until_idle().await?;
            let timer = CpuTimer::start(self.server.pid())?;
            self.add(name, &[]).await?;
            let added = std::slice::from_ref(name);
            wait_for_peers(&self.spokes, added, self.exported, "passing").await?;
            sleep(TRAILING_WORK).await;
            costs.push(timer.elapsed()?);
        }
        Ok(median_micros(&costs))
    }

    /// Returns the peers that were sent a resource after `time`. All peerings must be active.
    async fn updated_since(&self, time: Timestamp) -> Result<Vec<String>, String> {
        let rows = self.server.request_json("GET", "/v1/peerings", "").await?.json;
        let mut updated = Vec::new();
        for row in rows.as_array().into_iter().flatten() {
            let name = row["Name"].as_str().unwrap_or_default();
            if row["State"] != "ACTIVE" {
                return Err(format!("the peering {name} is {}", row["State"]));
            }
            let sent_at: Timestamp =
                serde_json::from_value(row["StreamStatus"]["LastSend"].clone())
                    .map_err(|error| format!("LastSend of {name}: {error}"))?;
            if sent_at > time {
                updated.push(name.to_owned());
            }
        }
        Ok(updated)
    }
}
