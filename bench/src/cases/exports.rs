//! Cost to both peers of adding or removing a service, with 200 exported services per unit of
//! `--size`. The protocol resends the whole list of names each time.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::cost::TIMES;
use super::peering::{establish, export_everything};
use super::{Numbers, each, median};
use crate::bed::{Bed, Maker};
use crate::catalog::{expect_rows, instance, register_all, rows};
use crate::load::{Connection, request};
use crate::server::Server;
use crate::usage::fine_cpu;

const SERVICES: usize = 200;
/// Number of reads to average over.
const READS: u64 = 200;
const LOOK: Duration = Duration::from_millis(100);

/// Two peered clusters, one of which exports all its services.
struct Pair {
    exporting: Server,
    importing: Server,
}

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let pair = Pair::synchronised(bed, maker).await?;
    let register = |name: &str| instance(name, 0, "none");
    let [comes_out, comes_in] = pair.changes("/v1/catalog/register", register, 1).await?;
    let deregister =
        |name: &str| json!({ "Node": "node-0000", "ServiceID": format!("{name}-0") }).to_string();
    let [goes_out, goes_in] = pair.changes("/v1/catalog/deregister", deregister, 0).await?;
    Ok(vec![
        ("comes_out", comes_out),
        ("comes_in", comes_in),
        ("goes_out", goes_out),
        ("goes_in", goes_in),
        ("read", pair.reads().await?),
    ])
}

impl Pair {
    async fn synchronised(bed: &Bed, maker: &Maker) -> Result<Self, String> {
        let exporting = bed.start_empty(maker, "").await?;
        let importing = bed.start_empty(maker, "").await?;
        let names: Vec<String> =
            (0..bed.size() * SERVICES).map(|number| format!("service-{number}")).collect();
        register_all(&exporting, &names, 1).await?;
        establish(&exporting, &importing).await?;
        export_everything(&exporting).await?;
        let pair = Self { exporting, importing };
        for name in &names {
            pair.wait_for(name, 1).await?;
        }
        pair.rest().await?;
        Ok(pair)
    }

    /// Returns the exporter's and importer's CPU time, in microseconds, for a write that leaves a
    /// service with `instances` instances. Includes 250 ms of idle time.
    async fn changes(
        &self,
        path: &str,
        body: impl Fn(&str) -> String,
        instances: usize,
    ) -> Result<[f64; 2], String> {
        let mut connection = Connection::open(self.exporting.ports.http).await?;
        let (mut exporter, mut importer) = (Vec::new(), Vec::new());
        for name in (0..TIMES).map(|number| format!("service-{number}-new")) {
            let before = self.cpu()?;
            connection.ask(&request("PUT", path, &body(&name))).await?.succeeded()?;
            self.rest().await?;
            let mut after = self.cpu()?;
            // A server that is waiting for its disk also looks idle.
            if !self.wait_for(&name, instances).await? {
                self.rest().await?;
                after = self.cpu()?;
            }
            exporter.push(after[0].saturating_sub(before[0]));
            importer.push(after[1].saturating_sub(before[1]));
        }
        Ok([median(&exporter), median(&importer)])
    }

    /// Waits until the importer has `instances` instances of a service. Returns `true` if it
    /// already had them.
    async fn wait_for(&self, name: &str, instances: usize) -> Result<bool, String> {
        let mut at_once = true;
        while rows(&self.importing.ask("GET", &health(name), "").await?.json) != instances {
            at_once = false;
            sleep(LOOK).await;
        }
        Ok(at_once)
    }

    /// Returns the importer's CPU time per read of one service, in microseconds.
    async fn reads(&self) -> Result<f64, String> {
        let path = health("service-0");
        let mut connection = Connection::open(self.importing.ports.http).await?;
        let before = fine_cpu(self.importing.id())?;
        for _ in 0..READS {
            let reply = connection.ask(&request("GET", &path, "")).await?;
            expect_rows(&path, &serde_json::from_slice(reply.body).unwrap_or_default(), 1)?;
        }
        Ok(each(fine_cpu(self.importing.id())?.saturating_sub(before), READS))
    }

    fn cpu(&self) -> Result<[Duration; 2], String> {
        Ok([fine_cpu(self.exporting.id())?, fine_cpu(self.importing.id())?])
    }

    async fn rest(&self) -> Result<(), String> {
        tokio::try_join!(self.exporting.rest(), self.importing.rest()).map(drop)
    }
}

fn health(service: &str) -> String {
    format!("/v1/health/service/{service}?peer=exporting")
}
