//! Cost to both peers of adding or removing a service, with 200 exported services per unit of
//! `--size`. The protocol resends the whole list of names each time.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::cost::REPETITIONS;
use super::peering::{establish, export_everything};
use super::{Measurements, cpu_per_response, median};
use crate::catalog::{expect_rows, instance, register_all, rows};
use crate::harness::{Harness, Target};
use crate::load::{Connection, request};
use crate::server::Server;
use crate::usage::precise_cpu;

const SERVICES: usize = 200;
/// Number of reads to average over.
const READS: u64 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Two peered clusters, one of which exports all its services.
struct Pair {
    exporting: Server,
    importing: Server,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Limit {
        return Ok(Vec::new());
    }
    let pair = Pair::start_synced(harness, target).await?;
    let register = |name: &str| instance(name, 0, "none");
    let [add_export, add_import] = pair.change_cost("/v1/catalog/register", register, 1).await?;
    let deregister =
        |name: &str| json!({ "Node": "node-0000", "ServiceID": format!("{name}-0") }).to_string();
    let [remove_export, remove_import] =
        pair.change_cost("/v1/catalog/deregister", deregister, 0).await?;
    Ok(vec![
        ("comes_out", add_export),
        ("comes_in", add_import),
        ("goes_out", remove_export),
        ("goes_in", remove_import),
        ("read", pair.read_cost().await?),
    ])
}

impl Pair {
    async fn start_synced(harness: &Harness, target: &Target) -> Result<Self, String> {
        let exporting = harness.start_empty(target, "").await?;
        let importing = harness.start_empty(target, "").await?;
        let names: Vec<String> =
            (0..harness.size() * SERVICES).map(|number| format!("service-{number}")).collect();
        register_all(&exporting, &names, 1).await?;
        establish(&exporting, &importing).await?;
        export_everything(&exporting).await?;
        let pair = Self { exporting, importing };
        for name in &names {
            pair.wait_for(name, 1).await?;
        }
        pair.wait_until_idle().await?;
        Ok(pair)
    }

    /// Returns the exporter's and importer's CPU time, in microseconds, for a write that leaves a
    /// service with `instances` instances. Includes 250 ms of idle time.
    async fn change_cost(
        &self,
        path: &str,
        body: impl Fn(&str) -> String,
        instances: usize,
    ) -> Result<[f64; 2], String> {
        let mut connection = Connection::open(self.exporting.ports.http).await?;
        let (mut exporter, mut importer) = (Vec::new(), Vec::new());
        for name in (0..REPETITIONS).map(|number| format!("service-{number}-new")) {
            let before = self.cpu()?;
            connection
                .exchange_with_timeout(&request("PUT", path, &body(&name)))
                .await?
                .succeeded()?;
            self.wait_until_idle().await?;
            let mut after = self.cpu()?;
            // A server that is waiting for its disk also looks idle, so measure again if the change
            // had not arrived yet.
            if !self.wait_for(&name, instances).await? {
                self.wait_until_idle().await?;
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
        let mut immediately = true;
        while rows(&self.importing.request_json("GET", &health_path(name), "").await?.json)
            != instances
        {
            immediately = false;
            sleep(POLL_INTERVAL).await;
        }
        Ok(immediately)
    }

    /// Returns the importer's CPU time per read of one service, in microseconds.
    async fn read_cost(&self) -> Result<f64, String> {
        let path = health_path("service-0");
        let mut connection = Connection::open(self.importing.ports.http).await?;
        let before = precise_cpu(self.importing.id())?;
        for _ in 0..READS {
            let reply = connection.exchange_with_timeout(&request("GET", &path, "")).await?;
            expect_rows(&path, &serde_json::from_slice(reply.body).unwrap_or_default(), 1)?;
        }
        Ok(cpu_per_response(precise_cpu(self.importing.id())?.saturating_sub(before), READS))
    }

    fn cpu(&self) -> Result<[Duration; 2], String> {
        Ok([precise_cpu(self.exporting.id())?, precise_cpu(self.importing.id())?])
    }

    async fn wait_until_idle(&self) -> Result<(), String> {
        tokio::try_join!(self.exporting.wait_until_idle(), self.importing.wait_until_idle())
            .map(drop)
    }
}

fn health_path(service: &str) -> String {
    format!("/v1/health/service/{service}?peer=exporting")
}
