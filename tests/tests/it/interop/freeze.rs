//! Tests peering with a server suspended by SIGSTOP, which keeps its connections open but sends
//! nothing. Its peer must report the failure, keep serving imported data, and recover after
//! SIGCONT.

use product_tests::http::HttpReply;
use product_tests::poll::{self, WAIT_TIMEOUT};

use super::{Implementation, Pairing};
use crate::peers::Cluster;

/// Maximum age of the data imported from a healthy peer, in milliseconds. A healthy peer sends a
/// heartbeat every 15 seconds.
const MAX_HEALTHY_AGE_MS: u64 = 20_000;

for_each_pair!(scenario);

/// Suspends the acceptor with SIGSTOP and checks the dialer's behavior. Covers peering/I-9 in
/// `tests/inventory/peering.md`.
fn scenario(pair: Pairing) {
    let clusters = pair.start("freeze");
    clusters.connect();
    let (frozen, watcher) = (&clusters.acceptor, &clusters.dialer);
    let watcher_is_proconsul = pair.dialer == Implementation::Proconsul;
    frozen.register("web", 9001);
    frozen.export(&["web"]);
    watcher.wait_for_imported("web", "passing");
    if watcher_is_proconsul {
        watcher.assert_synced();
        let fresh = query_web(watcher);
        assert_eq!(fresh.header("X-Consul-Peer-State"), Some("ACTIVE"));
        let freshness = if pair == Pairing::BOTH_PROCONSUL { "verified" } else { "heard" };
        assert_eq!(fresh.header("X-Consul-Peer-Freshness"), Some(freshness));
        assert_eq!(fresh.header("X-Consul-Peer-Index").is_some(), pair == Pairing::BOTH_PROCONSUL);
    }

    frozen.agent.process.send_signal("STOP").unwrap();
    if pair == Pairing::BOTH_PROCONSUL {
        // The data is unchanged, but a suspended peer cannot confirm that it is current. Retry,
        // because a confirmation sent before SIGSTOP may still be in flight.
        let check_not_synced = || {
            watcher.wait_synced("2s").err().ok_or("reported as synced although the peer is frozen")
        };
        let message = poll::until(WAIT_TIMEOUT, check_not_synced).unwrap();
        assert!(message.contains("Peering to-alpha is ACTIVE and not synced"), "{message}");
    }
    // Detecting the failure takes up to 45 s, or up to two minutes with Consul.
    watcher.wait_for_state("FAILING");
    let old = query_web(watcher);
    assert_eq!(old.json()[0]["Service"]["Service"], "web");
    assert_eq!(old.json()[0]["Checks"][0]["Status"], "passing");
    if watcher_is_proconsul {
        assert_eq!(old.header("X-Consul-Peer-State"), Some("FAILING"));
        assert!(peer_age_ms(&old) > MAX_HEALTHY_AGE_MS, "{:?}", old.headers);
        let message = watcher.wait_synced("1s").unwrap_err();
        assert!(message.contains("Peering to-alpha is FAILING and not synced"), "{message}");
        let older = query_web(watcher);
        assert!(peer_age_ms(&older) > peer_age_ms(&old), "{:?} {:?}", old.headers, older.headers);
        crate::doctor::wait_for_output(
            watcher,
            &["doctor"],
            1,
            &["BROKEN  no response from", "nc -vz"],
        );
    }
    watcher.register("late", 9002);
    watcher.export(&["late"]);

    frozen.agent.process.send_signal("CONT").unwrap();
    watcher.wait_for_state("ACTIVE");
    frozen.wait_for_state("ACTIVE");
    frozen.wait_for_imported("late", "passing");
    if watcher_is_proconsul {
        watcher.assert_synced();
        let fresh = query_web(watcher);
        assert_eq!(fresh.header("X-Consul-Peer-State"), Some("ACTIVE"));
        assert!(peer_age_ms(&fresh) < MAX_HEALTHY_AGE_MS, "{:?}", fresh.headers);
    }
    frozen.set_check("web", "fail");
    watcher.wait_for_imported("web", "critical");
    clusters.assert_no_panics();
}

fn query_web(watcher: &Cluster) -> HttpReply {
    let path = format!("/v1/health/service/web?peer={}", watcher.peer);
    watcher.agent.request("GET", &path, "").unwrap()
}

fn peer_age_ms(response: &HttpReply) -> u64 {
    let age = response.header("X-Consul-Peer-Age-Ms").and_then(|age| age.parse().ok());
    age.unwrap_or_else(|| panic!("missing X-Consul-Peer-Age-Ms header: {:?}", response.headers))
}
