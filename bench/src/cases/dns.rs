//! Measures A and SRV queries over UDP for a service with three instances.

use super::{Measurements, cpu_per_response};
use crate::catalog::{instance_port, register_instances};
use crate::harness::{Harness, Target};
use crate::load::{DnsQuery, RecordType, query_once, run_dns_load};
use crate::server::Server;

const CLIENTS: u16 = 32;
const INSTANCES: usize = 3;
const QUERY_NAME: &str = "web.service.consul";

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    if !server.is_baseline() {
        register_instances(&server, "web", INSTANCES).await?;
    }
    let mut results = Vec::new();
    for (kind, rate, cpu) in
        [(RecordType::A, "a_rate", "a_cpu"), (RecordType::Srv, "srv_rate", "srv_cpu")]
    {
        let mut query = DnsQuery::new(QUERY_NAME, kind, INSTANCES as u16);
        if !server.is_baseline() {
            verify_response(&server, kind, &mut query).await?;
        }
        server.wait_until_idle().await?;
        let before = server.cpu_time()?;
        let (port, echo) = (server.ports.dns, server.is_baseline());
        let load = run_dns_load(port, &query, CLIENTS, harness.window, echo).await;
        let load = load.map_err(|error| server.error_with_log(&error))?;
        let cpu_used = server.cpu_time()?.saturating_sub(before);
        results.extend([(rate, load.rate()), (cpu, cpu_per_response(cpu_used, load.responses))]);
    }
    Ok(results)
}

/// Sends one DNS query and verifies that the response contains the address or port of every
/// instance.
async fn verify_response(
    server: &Server,
    kind: RecordType,
    query: &mut DnsQuery,
) -> Result<(), String> {
    let response = query_once(server.ports.dns, query).await?;
    query.with_id(1);
    query.check_response(&response)?;
    let data: Vec<Vec<u8>> = (0..INSTANCES)
        .map(|number| match kind {
            RecordType::A => vec![10, 0, 0, number as u8 + 1],
            RecordType::Srv => instance_port(number).to_be_bytes().to_vec(),
        })
        .collect();
    DnsQuery::check_contains(&response, &data)
}
