//! Selects the metric name under which a DNS query is timed.

use dns::Step;
use metrics::Metrics;

/// Size of a message's header, in bytes.
const HEADER_LEN: usize = 12;
/// DNS response code returned for a name outside the agent's domains when no recursors are
/// configured.
const REFUSED: u8 = 5;
const DOMAIN_QUERY: &str = "dns.domain_query";

/// Returns `true` if the agent has received a query for its own domains since it started.
pub fn has_served_dns(metrics: &Metrics) -> bool {
    metrics.read().1.iter().any(|reading| reading.series.name == DOMAIN_QUERY)
}

/// Returns the metric name for a query, as in Consul: `dns.ptr_query` for names under `arpa.`,
/// `dns.domain_query` for the agent's domains, and `None` for anything else.
pub(super) fn query_metric(packet: &[u8], step: &Step) -> Option<&'static str> {
    let is_authoritative = match step {
        Step::Ignore => return None,
        Step::Forward(_) => false,
        Step::Resolve(_) => true,
        Step::Reply(reply) => reply.get(3)? & 0x0f != REFUSED,
    };
    if last_label(packet)?.eq_ignore_ascii_case(b"arpa") {
        Some("dns.ptr_query")
    } else {
        is_authoritative.then_some(DOMAIN_QUERY)
    }
}

/// Returns the top-level label of the first question's name.
fn last_label(packet: &[u8]) -> Option<&[u8]> {
    let mut rest = packet.get(HEADER_LEN..)?;
    let mut last = None;
    while let (length @ 1..64, after) = rest.split_first()? {
        let (label, after) = after.split_at_checked(usize::from(*length))?;
        (rest, last) = (after, Some(label));
    }
    last
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn selects_metric_by_domain() {
        let name = |name: &[u8], code: u8| {
            query_metric(&[&[0; HEADER_LEN], name].concat(), &Step::Reply(vec![0, 0, 0x80, code]))
        };
        assert_eq!(name(b"\x03web\x06consul\0", 0), Some("dns.domain_query"));
        assert_eq!(name(b"\x04arpa\x06consul\0", 3), Some("dns.domain_query"));
        assert_eq!(name(b"\x07in-addr\x04ARPA\0", 0), Some("dns.ptr_query"));
        assert_eq!(name(b"\x03org\0", REFUSED), None);
    }

    proptest! {
        #[test]
        fn arbitrary_packets_never_panic(packet in prop::collection::vec(0..70_u8, 0..100)) {
            let _ = query_metric(&packet, &Step::Reply(packet.clone()));
        }
    }
}
