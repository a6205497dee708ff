//! One more instance at a cluster that exports 2,000 services of 5 instances to several peers: one
//! peer for each step of the size.

use std::time::Instant;

use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::cost::{SETTLED, TIMES};
use super::peering::{establish_as, export_everything_to};
use super::{Numbers, median};
use crate::bed::{Bed, Maker};
use crate::catalog::{expect_rows, instance, register_all, rows};
use crate::load::{Connection, request};
use crate::server::Server;
use crate::usage::fine_cpu;

const SERVICES: usize = 2_000;
const FEW: usize = 10;
const INSTANCES: usize = 5;
/// The service that gets more instances, as peers read it.
const HEALTH: &str = "/v1/health/service/service-0?peer=exporting";

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let hub = bed.start_empty(maker, "").await?;
    let services = if bed.is_short() { FEW } else { SERVICES };
    let services: Vec<String> = (0..services).map(|number| format!("service-{number}")).collect();
    register_all(&hub, &services, INSTANCES).await?;
    let peers = synchronised_peers(bed, maker, &hub).await?;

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

async fn synchronised_peers(bed: &Bed, maker: &Maker, hub: &Server) -> Result<Vec<Server>, String> {
    let names: Vec<String> = (0..bed.size()).map(|number| format!("peer-{number}")).collect();
    let mut peers = Vec::new();
    for name in &names {
        let peer = bed.start_empty(maker, "").await?;
        establish_as(name, hub, &peer).await?;
        peers.push(peer);
    }
    export_everything_to(&names, hub).await?;
    // The hub's own service `consul` is never exported.
    let wanted = count_services(hub, "").await?.saturating_sub(1);
    for peer in &peers {
        while count_services(peer, "exporting").await? < wanted {
            sleep(10 * SETTLED).await;
        }
    }
    try_join_all(peers.iter().chain([hub]).map(Server::rest)).await?;
    Ok(peers)
}

async fn count_services(server: &Server, peer: &str) -> Result<usize, String> {
    let answer = server.ask("GET", &format!("/v1/catalog/services?peer={peer}"), "").await?;
    Ok(answer.json.as_object().map_or(0, serde_json::Map::len))
}

/// A connection on which a question waits for the next change after so many instances.
async fn blocked_reader(peer: &Server, instances: usize) -> Result<Connection, String> {
    let now = peer.ask("GET", HEALTH, "").await?;
    expect_rows(HEALTH, &now.json, instances)?;
    let mut reader = Connection::open(peer.ports.http).await?;
    reader.send(&waiting(now.index)).await?;
    Ok(reader)
}

/// Waits for an answer with so many instances.
async fn woken(mut reader: Connection, instances: usize) -> Result<(), String> {
    loop {
        let reply = reader.receive().await?;
        reply.succeeded()?;
        if rows(&serde_json::from_slice(reply.body).unwrap_or_default()) == instances {
            return Ok(());
        }
        let question = waiting(reply.index.unwrap_or(0));
        reader.send(&question).await?;
    }
}

fn waiting(index: u64) -> Vec<u8> {
    request("GET", &format!("{HEALTH}&index={index}"), "")
}
