//! Two clusters that are peered through a relay, so that the bytes of their stream can be counted.

use serde_json::json;

use super::peering::{establish_with_token_request, export_services_to};
use crate::fleet::{Fleet, wait_for_status};
use crate::harness::{Harness, Target};
use crate::meter::{Cost, Meter, Reading, Traffic, wait_until};
use crate::server::Server;
use crate::tcp_relay::TcpRelay;

/// Query string that selects the imported rows.
pub(super) const IMPORTED: &str = "peer=exporting";

pub(super) struct Pair {
    pub(super) exporter: Server,
    pub(super) importer: Server,
    pub(super) relay: TcpRelay,
}

impl Pair {
    pub(super) async fn start(
        harness: &Harness,
        target: &Target,
        bytes_per_second: Option<u32>,
    ) -> Result<Self, String> {
        let (exporter, importer) =
            tokio::try_join!(harness.start_empty(target, ""), harness.start_empty(target, ""))?;
        let relay = TcpRelay::start(exporter.agent_spec()?.grpc_tls_port, bytes_per_second).await?;
        let request =
            json!({ "PeerName": "importing", "ServerExternalAddresses": [relay.address()] });
        establish_with_token_request(&request, &exporter, &importer).await?;
        Ok(Self { exporter, importer, relay })
    }

    /// Returns a meter for the exporter, the importer, their stream and the importer's log.
    pub(super) fn meter(&self) -> Meter<'_> {
        Meter {
            pids: vec![self.exporter.pid(), self.importer.pid()],
            traffic: Traffic::Relayed(&self.relay),
            log: Some(&self.importer),
        }
    }

    pub(super) async fn export(&self, services: &[&str]) -> Result<(), String> {
        export_services_to(services, &["importing".to_owned()], &self.exporter).await
    }

    /// Registers a service, makes it the only export, and waits for its import.
    pub(super) async fn replicate(&self, fleet: Fleet) -> Result<(), String> {
        fleet.register(&self.exporter).await?;
        self.export(&[fleet.name]).await?;
        self.wait_for_status(fleet, fleet.size - 1, "passing").await?;
        self.importer.wait_until_idle().await
    }

    pub(super) async fn wait_for_status(
        &self,
        fleet: Fleet,
        number: usize,
        status: &str,
    ) -> Result<(), String> {
        let mut reader = self.importer.connect().await?;
        wait_for_status(&mut reader, &fleet.check_path(number, IMPORTED), status).await
    }

    /// Waits until both catalogs have the same instances. Returns the cost since `start`, without
    /// that of the final comparison.
    pub(super) async fn cost_until_equal(
        &self,
        fleet: Fleet,
        start: &Reading,
    ) -> Result<Cost, String> {
        let meter = self.meter();
        meter.wait_until_idle().await?;
        let mut cost = meter.cost_since(start, 1)?;
        let is_equal = async || {
            let is_equal = fleet.is_replicated(&self.exporter, &self.importer, IMPORTED).await?;
            if !is_equal {
                self.importer.wait_until_idle().await?;
                cost = meter.cost_since(start, 1)?;
            }
            Ok(is_equal)
        };
        wait_until("the catalogs are equal", is_equal).await?;
        Ok(cost)
    }
}
