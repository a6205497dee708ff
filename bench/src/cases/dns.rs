//! A and SRV queries over UDP for a service with three instances.

use super::{Measurements, cpu_per_response};
use crate::catalog::{port, register};
use crate::harness::{Harness, Target};
use crate::load::{DnsQuery, RecordType, drive_dns, query_once};
use crate::server::Server;

const CLIENTS: u16 = 32;
const INSTANCES: usize = 3;
const NAME: &str = "web.service.consul";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    if !server.is_limit() {
        register(&server, "web", INSTANCES).await?;
    }
    let mut results = Vec::new();
    for (kind, rate, cpu) in
        [(RecordType::A, "a_rate", "a_cpu"), (RecordType::Srv, "srv_rate", "srv_cpu")]
    {
        let mut query = DnsQuery::new(NAME, kind, INSTANCES as u16);
        if !server.is_limit() {
            check_once(&server, kind, &mut query).await?;
        }
        server.wait_until_idle().await?;
        let before = server.cpu()?;
        let (port, echo) = (server.ports.dns, server.is_limit());
        let load = drive_dns(port, &query, CLIENTS, harness.window, echo).await;
        let load = load.map_err(|error| server.with_log(&error))?;
        let used = server.cpu()?.saturating_sub(before);
        results.extend([(rate, load.rate()), (cpu, cpu_per_response(used, load.responses))]);
    }
    Ok(results)
}

/// Verifies that one response contains all addresses or ports.
async fn check_once(server: &Server, kind: RecordType, query: &mut DnsQuery) -> Result<(), String> {
    let response = query_once(server.ports.dns, query).await?;
    query.with_id(1);
    query.check_response(&response)?;
    let data: Vec<Vec<u8>> = (0..INSTANCES)
        .map(|number| match kind {
            RecordType::A => vec![10, 0, 0, number as u8 + 1],
            RecordType::Srv => port(number).to_be_bytes().to_vec(),
        })
        .collect();
    DnsQuery::check_contains(&response, &data)
}
