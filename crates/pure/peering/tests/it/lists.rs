//! Services that join the list or leave it, one at a time.

use crate::shop::{Shop, relisted};
use crate::world::World;

const LIST: &str = "exported-service-list";
/// Most responses that are on their way at a time.
const WINDOW: usize = 32;

/// The dialer holds so many services of the acceptor, each with its proxy.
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
fn a_new_service_costs_no_look_at_the_others() {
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

/// The list that removes it equals the last one that was sent, and has to be sent all the same.
#[test]
fn a_service_that_came_and_went_between_two_lists_is_removed() {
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
fn a_refused_withdrawal_is_repeated_when_another_service_comes() {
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
fn a_refused_withdrawal_does_not_take_the_proxy_of_a_later_spelling_along() {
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
fn a_proxy_in_another_spelling_does_not_wait_behind_new_services() {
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

/// The list takes the last place in the second window, and the proxy's withdrawal waits behind it.
#[test]
fn a_proxy_that_a_list_removed_comes_back_with_its_service() {
    let mut world = synced(1);
    for number in 0..2 * WINDOW - 1 {
        world.acceptor_exports(|shop| shop.export(&format!("new-{number}"), 1));
    }
    world.run_until(1_001);
    world.acceptor_exports(|shop| shop.unexport("old-0"));
    // The second window arrives at 1,060 ms, and its answers at 1,080.
    world.run_until(1_070);
    assert!(!world.dialer.services.contains_key("old-0-sidecar-proxy"));
    assert_eq!(world.acceptor.link.status().unsent, 1);
    world.acceptor_exports(|shop| shop.export("old-0", 2));
    world.run_until(2_000);
    assert!(world.dialer.services.contains_key("old-0-sidecar-proxy"));
    assert_eq!(world.dialer.end, None);
}

#[test]
fn services_that_come_and_go_do_not_pile_up_while_the_peer_answers_nothing() {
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
