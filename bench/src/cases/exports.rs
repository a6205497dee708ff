//! Measures the CPU cost to both peers of adding or removing an exported service, with 200 exported
//! services per unit of `--size`. The peering protocol resends the whole list of service names on
//! each such change.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::cost::REPETITIONS;
use super::peering::{establish_peering, export_all_services};
use super::{Measurements, cpu_per_response, median_micros};
use crate::catalog::{expect_rows, register_all, registration_body, row_count};
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::server::Server;
use crate::usage::precise_cpu_time;

const SERVICES: usize = 200;
/// Number of reads to average over.
const READS: u64 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Two peered clusters, one of which exports all its services.
struct PeeredClusters {
    exporter: Server,
    importer: Server,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    if *target == Target::Baseline {
        return Ok(Vec::new());
    }
    let pair = PeeredClusters::start_synced(harness, target).await?;
    let register = |name: &str| registration_body(name, 0, "none");
    let [add_export, add_import] =
        pair.measure_change_cost("/v1/catalog/register", register, 1).await?;
    let deregister =
        |name: &str| json!({ "Node": "node-0000", "ServiceID": format!("{name}-0") }).to_string();
    let [remove_export, remove_import] =
        pair.measure_change_cost("/v1/catalog/deregister", deregister, 0).await?;
    Ok(vec![
        ("comes_out", add_export),
        ("comes_in", add_import),
        ("goes_out", remove_export),
        ("goes_in", remove_import),
        ("read", pair.measure_read_cost().await?),
    ])
}

impl PeeredClusters {
    async fn start_synced(harness: &Harness, target: &Target) -> Result<Self, String> {
        let exporter = harness.start_empty(target, "").await?;
        let importer = harness.start_empty(target, "").await?;
        let names: Vec<String> =
            (0..harness.size() * SERVICES).map(|number| format!("service-{number}")).collect();
        register_all(&exporter, &names, 1).await?;
        establish_peering(&exporter, &importer).await?;
        export_all_services(&exporter).await?;
        let pair = Self { exporter, importer };
        for name in &names {
            pair.wait_for_instances(name, 1).await?;
        }
        pair.wait_until_idle().await?;
        Ok(pair)
    }

    /// Measures a write that leaves the service with `instances` instances. Returns the median CPU
    /// time of the exporter and of the importer, in microseconds. Each measurement includes 250 ms
    /// of idle time.
    async fn measure_change_cost(
        &self,
        path: &str,
        body: impl Fn(&str) -> String,
        instances: usize,
    ) -> Result<[f64; 2], String> {
        let mut connection = Connection::open(self.exporter.ports.http).await?;
        let (mut exporter_costs, mut importer_costs) = (Vec::new(), Vec::new());
        for name in (0..REPETITIONS).map(|number| format!("service-{number}-new")) {
            let before = self.cpu_times()?;
            connection
                .exchange_with_timeout(&encode_request("PUT", path, &body(&name)))
                .await?
                .ensure_success()?;
            self.wait_until_idle().await?;
            let mut after = self.cpu_times()?;
            // A server blocked on disk I/O also appears idle. If the change has not reached the
            // importer yet, wait and read the CPU times again.
            if !self.wait_for_instances(&name, instances).await? {
                self.wait_until_idle().await?;
                after = self.cpu_times()?;
            }
            exporter_costs.push(after[0].saturating_sub(before[0]));
            importer_costs.push(after[1].saturating_sub(before[1]));
        }
        Ok([median_micros(&exporter_costs), median_micros(&importer_costs)])
    }

    /// Waits until the importer has `instances` instances of the service `name`. Returns `true` if
    /// no waiting was needed.
    async fn wait_for_instances(&self, name: &str, instances: usize) -> Result<bool, String> {
        let mut was_already_synced = true;
        while row_count(&self.importer.request_json("GET", &health_path(name), "").await?.json)
            != instances
        {
            was_already_synced = false;
            sleep(POLL_INTERVAL).await;
        }
        Ok(was_already_synced)
    }

    /// Returns the importer's CPU time per read of one service, in microseconds.
    async fn measure_read_cost(&self) -> Result<f64, String> {
        let path = health_path("service-0");
        let mut connection = Connection::open(self.importer.ports.http).await?;
        let before = precise_cpu_time(self.importer.pid())?;
        for _ in 0..READS {
            let reply = connection.exchange_with_timeout(&encode_request("GET", &path, "")).await?;
            expect_rows(&path, &serde_json::from_slice(reply.body).unwrap_or_default(), 1)?;
        }
        Ok(cpu_per_response(precise_cpu_time(self.importer.pid())?.saturating_sub(before), READS))
    }

    fn cpu_times(&self) -> Result<[Duration; 2], String> {
        Ok([precise_cpu_time(self.exporter.pid())?, precise_cpu_time(self.importer.pid())?])
    }

    async fn wait_until_idle(&self) -> Result<(), String> {
        tokio::try_join!(self.exporter.wait_until_idle(), self.importer.wait_until_idle()).map(drop)
    }
}

fn health_path(service: &str) -> String {
    format!("/v1/health/service/{service}?peer=exporting")
}
