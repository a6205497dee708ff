//! A server frozen with SIGSTOP keeps its connections open but silent. Its peer reports the
//! failure, keeps serving imported data, and recovers after SIGCONT.

use product_tests::http::Answer;
use product_tests::poll::{self, PATIENCE};

use super::{Maker, Pair};
use crate::peers::Cluster;

/// Maximum data age for a healthy peer, in milliseconds. Heartbeats arrive every 15 s.
const NEVER_WHILE_WELL: u64 = 20_000;

for_each_pair!(story);

/// Freezes the acceptor. peering/I-9
fn story(pair: Pair) {
    let Some(clusters) = pair.start("freeze") else { return };
    clusters.connect();
    let (frozen, watcher) = (&clusters.generator, &clusters.dialer);
    let watcher_is_ours = pair.dialer == Maker::Ours;
    frozen.register("web", 9001);
    frozen.export(&["web"]);
    watcher.see_imported("web", "passing");
    if watcher_is_ours {
        watcher.see_synced();
        let fresh = web(watcher);
        assert_eq!(fresh.header("X-Consul-Peer-State"), Some("ACTIVE"));
        let freshness = if pair == Pair::OURS { "verified" } else { "heard" };
        assert_eq!(fresh.header("X-Consul-Peer-Freshness"), Some(freshness));
        assert_eq!(fresh.header("X-Consul-Peer-Index").is_some(), pair == Pair::OURS);
    }

    frozen.agent.process.signal("STOP").unwrap();
    if pair == Pair::OURS {
        // Nothing has changed, but a frozen peer cannot prove it. Retry, because an earlier proof
        // may still be in flight.
        let fails = || {
            watcher.wait_synced("2s").err().ok_or("reported as synced although the peer is frozen")
        };
        let words = poll::until(PATIENCE, fails).unwrap();
        assert!(words.contains("Peering to-alpha is ACTIVE and not synced"), "{words}");
    }
    // Takes up to 45 s, or up to two minutes with Consul.
    watcher.see_state("FAILING");
    let old = web(watcher);
    assert_eq!(old.json()[0]["Service"]["Service"], "web");
    assert_eq!(old.json()[0]["Checks"][0]["Status"], "passing");
    if watcher_is_ours {
        assert_eq!(old.header("X-Consul-Peer-State"), Some("FAILING"));
        assert!(age(&old) > NEVER_WHILE_WELL, "{:?}", old.headers);
        let words = watcher.wait_synced("1s").unwrap_err();
        assert!(words.contains("Peering to-alpha is FAILING and not synced"), "{words}");
        let older = web(watcher);
        assert!(age(&older) > age(&old), "{:?} {:?}", old.headers, older.headers);
        crate::doctor::see(watcher, &["doctor"], 1, &["BROKEN  no response from", "nc -vz"]);
    }
    watcher.register("late", 9002);
    watcher.export(&["late"]);

    frozen.agent.process.signal("CONT").unwrap();
    watcher.see_state("ACTIVE");
    frozen.see_state("ACTIVE");
    frozen.see_imported("late", "passing");
    if watcher_is_ours {
        watcher.see_synced();
        let fresh = web(watcher);
        assert_eq!(fresh.header("X-Consul-Peer-State"), Some("ACTIVE"));
        assert!(age(&fresh) < NEVER_WHILE_WELL, "{:?}", fresh.headers);
    }
    frozen.set_check("web", "fail");
    watcher.see_imported("web", "critical");
    clusters.nobody_panicked();
}

fn web(watcher: &Cluster) -> Answer {
    let path = format!("/v1/health/service/web?peer={}", watcher.peer);
    watcher.agent.request("GET", &path, "").unwrap()
}

fn age(answer: &Answer) -> u64 {
    let age = answer.header("X-Consul-Peer-Age-Ms").and_then(|age| age.parse().ok());
    age.unwrap_or_else(|| panic!("no age: {:?}", answer.headers))
}
