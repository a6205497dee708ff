//! Incremental changes to the exported service list.

use crate::shop::{Shop, relisted};
use crate::world::World;

const LIST: &str = "exported-service-list";
/// Maximum number of responses in flight.
const WINDOW: usize = 32;

/// Returns a simulation in which the dialer has imported `count` services, each with its proxy.
fn synced(count: usize) -> World {
    let mut shop = Shop::new("west");
    for name in (0..count).map(|number| format!("old-{number}")) {
        shop.export(&name, 1);
        shop.mesh(&name);
    }
    shop.gateway("west-node", ("203.0.113.7", 8443));
    let mut world = World::new(Shop::new("east"), shop, 20);
    world.run_until(1_000);
    assert_eq!(world.dialer.services.len(), 2 * count);
    world
}

#[test]
fn new_export_does_not_reread_other_services() {
    let asked = |count: usize| {
        let mut world = synced(count);
        let before = world.acceptor.sent.len();
        world.acceptor.shop.asked_for_proxy.set(0);
        world.acceptor_exports(|shop| shop.export("new", 1));
        world.run_until(2_000);
        assert_eq!(world.acceptor.sent_ids(before), ["new", LIST]);
        assert_eq!(world.dialer.link.status().imported.texts().len(), count + 1);
        world.acceptor.shop.asked_for_proxy.get()
    };
    assert_eq!(asked(3), asked(100));
}

/// The list that removes the service equals the last one sent, but must be sent anyway.
#[test]
fn removes_service_added_and_dropped_between_lists() {
    let mut world = synced(1);
    world.acceptor_exports(|shop| shop.export("new", 1));
    world.run_until(1_001);
    world.acceptor_exports(|shop| shop.export("brief", 1));
    world.run_until(1_002);
    world.acceptor_exports(|shop| shop.unexport("brief"));
    world.run_until(2_000);
    assert!(world.acceptor.sent_ids(0).contains(&"brief".to_owned()));
    assert!(!world.dialer.services.contains_key("brief"));
    assert_eq!(world.dialer.end, None);
}

#[test]
fn retries_rejected_withdrawal_on_next_list_change() {
    let proxy = "old-0-sidecar-proxy";
    let mut world = synced(1);
    world.dialer.refuses = Some((proxy.into(), "not now".to_owned()));
    world.acceptor.shop.meshed.clear();
    world.acceptor_exports(|_| relisted("old-0"));
    world.run_until(2_000);
    assert!(world.dialer.services.contains_key(proxy));
    world.dialer.refuses = None;
    world.acceptor_exports(|shop| shop.export("new", 1));
    world.run_until(3_000);
    assert!(!world.dialer.services.contains_key(proxy));
    assert!(world.acceptor.link.status().sent_all);
}

#[test]
fn retried_withdrawal_keeps_proxy_of_later_case_variant() {
    let mut world = synced(1);
    world.dialer.refuses = Some(("old-0-sidecar-proxy".into(), "not now".to_owned()));
    world.acceptor_exports(|shop| shop.unexport("old-0"));
    world.run_until(2_000);
    let before = world.acceptor.sent.len();
    world.dialer.refuses = None;
    world.acceptor.shop.mesh("OLD-0");
    world.acceptor_exports(|shop| shop.export("OLD-0", 1));
    world.run_until(3_000);
    let sent = world.acceptor.sent_ids(before);
    assert_eq!(sent, ["old-0-sidecar-proxy", "OLD-0-sidecar-proxy", "OLD-0", LIST]);
    assert!(world.dialer.services.contains_key("OLD-0-sidecar-proxy"));
    assert!(world.acceptor.link.status().sent_all);
}

#[test]
fn respelled_proxy_is_sent_before_new_services() {
    let mut world = synced(1);
    let before = world.acceptor.sent.len();
    world.acceptor.shop.mesh("OLD-0");
    world.acceptor_exports(|shop| shop.unexport("old-0"));
    world.acceptor_exports(|shop| shop.export("OLD-0", 1));
    for number in 0..3 * WINDOW {
        world.acceptor_exports(|shop| shop.export(&format!("new-{number}"), 1));
    }
    world.run_until(3_000);
    let sent = world.acceptor.sent_ids(before);
    assert_eq!(sent[..2], ["old-0-sidecar-proxy", "OLD-0-sidecar-proxy"]);
    assert!(world.dialer.services.contains_key("OLD-0-sidecar-proxy"));
    assert!(world.acceptor.link.status().sent_all);
}

/// The list takes the last slot of the second window, and the proxy's withdrawal is queued behind
/// it.
#[test]
fn resends_proxy_removed_by_list_when_service_returns() {
    let mut world = synced(1);
    for number in 0..2 * WINDOW - 1 {
        world.acceptor_exports(|shop| shop.export(&format!("new-{number}"), 1));
    }
    world.run_until(1_001);
    world.acceptor_exports(|shop| shop.unexport("old-0"));
    // The second window arrives at 1,060 ms, and its ACKs at 1,080 ms.
    world.run_until(1_070);
    assert!(!world.dialer.services.contains_key("old-0-sidecar-proxy"));
    assert_eq!(world.acceptor.link.status().unsent, 1);
    world.acceptor_exports(|shop| shop.export("old-0", 2));
    world.run_until(2_000);
    assert!(world.dialer.services.contains_key("old-0-sidecar-proxy"));
    assert_eq!(world.dialer.end, None);
}

#[test]
fn queue_stays_bounded_under_churn_with_stalled_peer() {
    let mut world = synced(1);
    world.dialer.store_stands = true;
    for name in (0..10 * WINDOW).map(|number| format!("brief-{number}")) {
        world.acceptor_exports(|shop| shop.export(&name, 1));
        world.run_until(world.now + 1);
        world.acceptor_exports(|shop| shop.unexport(&name));
    }
    let unsent = world.acceptor.link.status().unsent;
    assert!(unsent < 5, "{unsent}");
}
