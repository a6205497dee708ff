//! Finds out which loads a host carries, without the product's own counters.
//!
//! An application names its host in the response. For a gateway, each load asks for responses of
//! another length, and the host's packet filter counts the packets of those lengths. Probes, pings
//! and the calls from before the observation are shorter.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use product_tests::hosts::{Host, TIMEOUT};
use product_tests::poll;

use super::fault;
use super::topology::{Hop, Mesh, Topology};
use crate::workload::{Call, Load, Protocol};

/// Length of the responses of each of `Mesh::loads`, in bytes. All exceed a TLS handshake's
/// messages, and cross a veth as one packet. TCP has the largest ones, with a gap, because its
/// response may share a packet with the end of the handshake.
const LENGTHS: [usize; 6] = [4_600, 3_000, 3_400, 6_400, 3_800, 4_200];
/// Maximum length of the headers around a response.
const MAX_OVERHEAD: usize = 399;
const MAX_IDLE_CALLS: usize = 100;

/// Waits until `host` has carried a call of every load that is balanced over `hop`. Returns, for
/// each load, the time from `since` to its first call there.
pub(super) fn wait_for_calls(
    mesh: &Mesh,
    hop: Hop,
    host: &Host,
    since: Instant,
) -> Result<Vec<Option<Duration>>, String> {
    if hop.is_gateway() {
        return watch_gateway(mesh, hop, host, since);
    }
    mesh.loads.iter().map(|load| wait_for_response(load, host, since).map(Some)).collect()
}

/// Returns the time from `since` to the start of the first call that `host` serves with success.
pub(super) fn wait_for_response(
    load: &Load,
    host: &Host,
    since: Instant,
) -> Result<Duration, String> {
    let is_served = |call: &Call| call.is_ok() && call.was_answered_by(host);
    let goal = format!("a response from {}", host.name);
    let calls = load.wait(&goal, since, |calls| calls.iter().any(is_served))?;
    Ok(calls.into_iter().find(is_served).unwrap().start - since)
}

fn watch_gateway(
    mesh: &Mesh,
    hop: Hop,
    host: &Host,
    since: Instant,
) -> Result<Vec<Option<Duration>>, String> {
    let ranges = LENGTHS.map(|length| format!("{length}:{}", length + MAX_OVERHEAD));
    let count = |range| fault::proxy_rules().map(|it| format!("{it} -m length --length {range}"));
    host.replace_filter(&ranges.iter().flat_map(count).collect::<Vec<_>>());
    mesh.loads.iter().zip(LENGTHS).for_each(|(load, length)| load.set_response_length(length));
    let start = Instant::now();
    let mut times = vec![None; mesh.loads.len()];
    // The hub takes the tunnel with the fewest streams, which for short calls can always be the
    // same one. A growing number of open calls gives each tunnel its turn.
    let fills_tunnels = mesh.topology == Topology::Tunnels && hop == Hop::SiteGateway;
    let mut idle_calls = Vec::new();
    let outcome = poll::until(TIMEOUT, || {
        let wanted = (mesh.loads[0].calls(start).len() / 2).min(MAX_IDLE_CALLS);
        if fills_tunnels && idle_calls.len() < wanted {
            let port = Protocol::Tcp.upstream_port();
            idle_calls.push(mesh.hub.server.connect(Ipv4Addr::LOCALHOST, port).unwrap());
        }
        let rules = host.iptables("-L -n -v -x");
        let mut missing = Vec::new();
        for ((load, range), time) in mesh.loads.iter().zip(&ranges).zip(&mut times) {
            if fault::has_matched(&rules, range) {
                time.get_or_insert_with(|| since.elapsed());
            } else if mesh.balances(load, hop) || load.calls(start).len() < 10 {
                missing.push(load.to_string());
            }
        }
        if missing.is_empty() { Ok(()) } else { Err(missing.join(", ")) }
    });
    mesh.loads.iter().for_each(|load| load.set_response_length(0));
    host.unblock_all();
    outcome.map(|()| times).map_err(|loads| format!("{} carries no {loads}", host.name))
}
