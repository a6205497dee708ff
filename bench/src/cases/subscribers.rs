//! Measures what one changed check costs a client agent that subscribes to the service, its DNS
//! clients and a built-in proxy, with 100 instances and with 10,000.

use std::time::Duration;

use product_tests::agent::consul_command;
use product_tests::ports;
use serde_json::json;
use tokio::time::sleep;

use super::Measurements;
use super::cost::measure_local_check;
use crate::fleet::{Fleet, alternating_status};
use crate::harness::{Harness, Target};
use crate::load::{DnsQuery, RecordType, query_once};
use crate::meter::{Cost, Meter, Traffic, wait_until};
use crate::server::Server;
use crate::tcp_relay::TcpRelay;

/// Makes Consul answer DNS from a subscription, as Proconsul does by default.
const CLIENT_SETTINGS: &str = "dns_config { use_cache = true }";
/// Traffic that shows that a change was sent. Keep-alive pings are smaller.
const MIN_CHANGE_BYTES: u64 = 200;
/// Time within which the agent coalesces changes of a proxy's endpoints.
const PROXY_PAUSE: Duration = Duration::from_millis(10);

struct Agents<'a> {
    harness: &'a Harness,
    server: Server,
    client: Server,
}

/// The results for one size of service. Plain numbers are CPU times, in microseconds.
struct Costs {
    check: Cost,
    other_check: f64,
    a: f64,
    srv: f64,
    check_and_query: f64,
    /// `None` for Consul, whose built-in proxy has no stream of endpoints.
    proxy: Option<Cost>,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let small = Box::pin(measure(harness, target, 100)).await?;
    let large = Box::pin(measure(harness, target, 10_000)).await?;
    let mut results = vec![
        ("sent", large.check.bytes),
        ("small_cpu", small.check.total_cpu()),
        ("cpu", large.check.total_cpu()),
        ("server", large.check.cpu[0] / small.check.cpu[0]),
        ("client", large.check.cpu[1] / small.check.cpu[1]),
        ("other", large.other_check / small.other_check),
        ("a", large.a / small.a),
        ("srv", large.srv / small.srv),
        ("fresh", large.check_and_query / small.check_and_query),
    ];
    if let Some((small, large)) = small.proxy.zip(large.proxy) {
        let growth = large.cpu.iter().zip(&small.cpu).map(|(large, small)| large / small);
        results.extend([("proxy_sent", large.bytes), ("proxy", growth.fold(0.0, f64::max))]);
    }
    Ok(results)
}

async fn measure(harness: &Harness, target: &Target, size: usize) -> Result<Costs, String> {
    let server = harness.start_empty(target, "").await?;
    let client = harness.start_client(target, &server, CLIENT_SETTINGS).await?;
    let fleet = Fleet { is_native: true, ..Fleet::new(harness, "web", size) };
    let other = Fleet::new(harness, "other", 1);
    fleet.register(&server).await?;
    other.register(&server).await?;
    let agents = Agents { harness, server, client };
    // Subscriptions outlast their phase, so the phase that counts the bytes of one comes first.
    // Each phase changes a different instance, which is therefore still passing.
    Ok(Costs {
        check: agents.measure_check(fleet, 0).await?,
        other_check: measure_local_check(harness, &agents.server, other, 0).await?,
        a: agents.measure_query(fleet, RecordType::A).await?,
        srv: agents.measure_query(fleet, RecordType::Srv).await?,
        check_and_query: agents.measure_check_and_query(fleet, 1).await?,
        proxy: agents.measure_proxy(fleet, 2).await?,
    })
}

impl Agents<'_> {
    fn meter<'a>(&self, traffic: Traffic<'a>) -> Meter<'a> {
        Meter { pids: vec![self.server.pid(), self.client.pid()], traffic, log: None }
    }

    /// Reading the subscription's result costs as much as the service is large. Each change is
    /// therefore observed on the connection, and the result is compared after the measurement.
    async fn measure_check(&self, fleet: Fleet, instance: usize) -> Result<Cost, String> {
        fleet.read_hashes(&self.client, "cached").await?;
        let meter = self.meter(Traffic::Rpc(&self.server));
        let mut writer = self.server.connect().await?;
        let change = async |number: usize| {
            let expected = meter.traffic.bytes()? + MIN_CHANGE_BYTES;
            // Never passing, so that the comparison fails if the agent has kept its first result.
            fleet.set_status(&mut writer, instance, ["critical", "warning"][number % 2]).await?;
            meter.wait_until_idle().await?;
            wait_until("the change is sent", async || Ok(meter.traffic.bytes()? >= expected)).await
        };
        let cost = meter.measure(self.harness, change).await?;
        if !fleet.is_replicated(&self.server, &self.client, "cached").await? {
            return Err(self.client.error_with_log("has an outdated result"));
        }
        Ok(cost)
    }

    async fn measure_query(&self, fleet: Fleet, kind: RecordType) -> Result<f64, String> {
        self.resolve(fleet, kind).await?;
        let query = async |_| self.resolve(fleet, kind).await;
        Ok(self.meter(Traffic::None).measure(self.harness, query).await?.total_cpu())
    }

    /// Returns the client agent's CPU time, which includes any work that it defers until a query.
    async fn measure_check_and_query(&self, fleet: Fleet, instance: usize) -> Result<f64, String> {
        let meter = self.meter(Traffic::None);
        let mut writer = self.server.connect().await?;
        let change = async |number| {
            fleet.set_status(&mut writer, instance, alternating_status(number)).await?;
            meter.wait_until_idle().await?;
            self.resolve(fleet, RecordType::A).await
        };
        Ok(meter.measure(self.harness, change).await?.cpu[1])
    }

    /// Sends a query without EDNS, whose answer has the same size for both services.
    async fn resolve(&self, fleet: Fleet, kind: RecordType) -> Result<(), String> {
        let name = format!("{}.service.consul", fleet.name);
        let mut query = DnsQuery::new(&name, kind, 0).without_edns();
        DnsQuery::check_not_empty(&query_once(self.client.ports.dns, &mut query).await?)
    }

    async fn measure_proxy(&self, fleet: Fleet, instance: usize) -> Result<Option<Cost>, String> {
        if !self.server.is_proconsul() {
            return Ok(None);
        }
        let upstream =
            json!({ "DestinationName": fleet.name, "LocalBindPort": ports::free_port() });
        let sidecar = json!({ "Port": ports::free_port(), "Proxy": { "Upstreams": [upstream] }, "Check": { "TTL": "1h" } });
        let caller = json!({ "Name": "caller", "Port": ports::free_port(), "Connect": { "SidecarService": sidecar } });
        self.client.request_json("PUT", "/v1/agent/service/register", &caller.to_string()).await?;
        let relay = TcpRelay::start(self.client.ports.http, None).await?;
        let spec = self.client.agent_spec()?;
        let mut command = consul_command(&spec.binary);
        command.args(["connect", "proxy", "-sidecar-for", "caller"]);
        command.env("CONSUL_HTTP_ADDR", relay.address());
        let proxy = self.harness.spawn(&format!("{}-proxy", spec.node), command)?;
        let is_current = async || {
            let path = "/v1/agent/connect/proxy-status/caller-sidecar-proxy";
            let status = self.client.request_json("GET", path, "").await;
            status.map(|status| status.json["State"] == "current")
        };
        wait_until("the proxy is configured", &is_current).await?;

        let mut meter = self.meter(Traffic::Relayed(&relay));
        meter.pids.push(proxy.id());
        let mut writer = self.server.connect().await?;
        let change = async |number| {
            let before = relay.bytes();
            fleet.set_status(&mut writer, instance, alternating_status(number)).await?;
            meter.wait_until_idle().await?;
            wait_until("the change is sent to the proxy", async || Ok(relay.bytes() > before))
                .await?;
            sleep(PROXY_PAUSE).await;
            Ok(())
        };
        let cost = meter.measure(self.harness, change).await?;
        // The proxy acknowledges once per second, too seldom to wait after each change.
        wait_until("the proxy acknowledges the changes", &is_current).await?;
        Ok(Some(cost))
    }
}
