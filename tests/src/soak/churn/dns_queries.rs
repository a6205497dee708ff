//! Workload that sends DNS queries over UDP and TCP for local, imported and nonexistent names.

use std::time::Duration;

use super::{StepContext, Workload, catalog};
use crate::dns::{query_tcp, query_udp};
use crate::random::Random;
use crate::soak::side::Side;
use crate::soak::tally::Counter;

/// Record types to query: A, AAAA, SRV, TXT and ANY.
const QUERY_TYPES: [u16; 5] = [1, 28, 33, 16, 255];

#[derive(Debug)]
pub(in crate::soak) struct DnsWorkload {
    side: Side,
    random: Random,
}

impl DnsWorkload {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        Self { side: side.clone(), random: Random::seeded(seed) }
    }

    fn name(&mut self) -> String {
        let (number, peer) = (self.random.below(catalog::SERVICE_COUNT), self.side.peer);
        match self.random.below(5) {
            0 => format!("flap-{number}.service.consul"),
            1 => format!("base-{}.service.{peer}.peer.consul", number % 20),
            2 => format!("flap-{number}.service.{peer}.peer.consul"),
            3 => format!("flap-node-{}.node.consul", number % 6),
            _ => format!("nobody-{}.service.consul", self.random.next_u64()),
        }
    }

    /// Builds an RFC 1035 query with recursion desired and an OPT record (RFC 6891).
    fn random_query(&mut self) -> Vec<u8> {
        let [high, low] = (self.random.next_u64() as u16).to_be_bytes();
        let mut packet = vec![high, low, 1, 0, 0, 1, 0, 0, 0, 0, 0, 1];
        for label in self.name().split('.') {
            packet.push(label.len() as u8);
            packet.extend_from_slice(label.as_bytes());
        }
        packet.push(0);
        packet.extend_from_slice(&QUERY_TYPES[self.random.below(5) as usize].to_be_bytes());
        packet.extend_from_slice(&[0, 1, 0, 0, 41, 0x10, 0, 0, 0, 0, 0, 0, 0]);
        packet
    }
}

impl Workload for DnsWorkload {
    fn name(&self) -> &'static str {
        "questions"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(30)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        let packet = self.random_query();
        let (transport, response) = match self.random.below(3) {
            0 => ("TCP", query_tcp(self.side.dns, &packet)),
            _ => ("UDP", query_udp(self.side.dns, &packet)),
        };
        let response = response.map_err(|e| format!("{transport}: {e}"))?;
        // The response must have the query's ID, and its QR (response) bit must be set.
        let header = (response.get(..2), response.get(2).map(|flags| flags & 0x80));
        if header != (packet.get(..2), Some(0x80)) {
            return Err(format!("{transport}: response does not match the query"));
        }
        context.count(Counter::Read);
        Ok(())
    }
}
