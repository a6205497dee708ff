//! Cost of adding an instance on a cluster that exports 2,000 five-instance services to several
//! peers: one per unit of `--size`, up to 50.

use std::time::Instant;

use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::cost::{SETTLED, TIMES};
use super::peering::{establish_as, export_everything_to};
use super::{Numbers, median};
use crate::bed::{Bed, Maker};
use crate::catalog::{expect_rows, instance, register_all, rows};
use crate::load::{Connection, Reply, request};
use crate::server::Server;
use crate::usage::fine_cpu;

const SERVICES: usize = 2_000;
const FEW: usize = 10;
const INSTANCES: usize = 5;
/// Maximum number of peers. Each is a process that holds all instances.
const MOST_PEERS: usize = 50;
/// Path at which peers read the service that gains instances.
const HEALTH: &str = "/v1/health/service/service-0?peer=exporting";

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let hub = bed.start_empty(maker, "").await?;
    let services = if bed.is_short() { FEW } else { SERVICES };
    let services: Vec<String> = (0..services).map(|number| format!("service-{number}")).collect();
    register_all(&hub, &services, INSTANCES).await?;
    let peers = connect_peers(bed, maker, &hub).await?;
    try_join_all(peers.iter().map(|peer| imported(peer, &services))).await?;
    try_join_all(peers.iter().chain([&hub]).map(Server::rest)).await?;

    let mut writer = Connection::open(hub.ports.http).await?;
    let (mut costs, mut spans) = (Vec::new(), Vec::new());
    for before in (INSTANCES..).take(TIMES) {
        let readers = try_join_all(peers.iter().map(|peer| blocked_reader(peer, before))).await?;
        sleep(SETTLED).await;
        let write = request("PUT", "/v1/catalog/register", &instance("service-0", before, "none"));
        let (cpu, start) = (fine_cpu(hub.id())?, Instant::now());
        writer.ask(&write).await?.succeeded()?;
        try_join_all(readers.into_iter().map(|reader| woken(reader, before + 1))).await?;
        spans.push(start.elapsed());
        sleep(SETTLED).await;
        costs.push(fine_cpu(hub.id())?.saturating_sub(cpu));
    }
    Ok(vec![("cpu", median(&costs)), ("all", median(&spans) / 1e3)])
}

async fn connect_peers(bed: &Bed, maker: &Maker, hub: &Server) -> Result<Vec<Server>, String> {
    let count = bed.size().min(MOST_PEERS);
    let names: Vec<String> = (0..count).map(|number| format!("peer-{number}")).collect();
    let mut peers = Vec::new();
    for name in &names {
        let peer = bed.start_empty(maker, "").await?;
        establish_as(name, hub, &peer).await?;
        peers.push(peer);
    }
    export_everything_to(&names, hub).await?;
    Ok(peers)
}

/// Waits until a peer has all instances of these services.
async fn imported(peer: &Server, services: &[String]) -> Result<(), String> {
    let mut reader = Connection::open(peer.ports.http).await?;
    for service in services {
        let question = request("GET", &format!("/v1/health/service/{service}?peer=exporting"), "");
        while instances_in(&reader.ask(&question).await?)? != INSTANCES {
            sleep(SETTLED).await;
        }
    }
    Ok(())
}

fn instances_in(reply: &Reply<'_>) -> Result<usize, String> {
    reply.succeeded()?;
    Ok(rows(&serde_json::from_slice(reply.body).unwrap_or_default()))
}

/// Checks that the service has `instances` instances and starts a blocking query for the next
/// change.
async fn blocked_reader(peer: &Server, instances: usize) -> Result<Connection, String> {
    let now = peer.ask("GET", HEALTH, "").await?;
    expect_rows(HEALTH, &now.json, instances)?;
    let mut reader = Connection::open(peer.ports.http).await?;
    reader.send(&waiting(now.index)).await?;
    Ok(reader)
}

/// Keeps blocking until a response has `instances` instances.
async fn woken(mut reader: Connection, instances: usize) -> Result<(), String> {
    loop {
        let reply = reader.receive().await?;
        if instances_in(&reply)? == instances {
            return Ok(());
        }
        let question = waiting(reply.index.unwrap_or(0));
        reader.send(&question).await?;
    }
}

fn waiting(index: u64) -> Vec<u8> {
    request("GET", &format!("{HEALTH}&index={index}"), "")
}
