//! Peering over slow, distant and lossy links, and tunnels to and from the last release.
//!
//! No test asserts a time. A call that waits behind other calls' data fails by the product's own
//! timeouts, and the benchmark `links` measures smaller delays.

mod ejections;
mod emulator;

use product_tests::binary;
use product_tests::hosts::{self, Host, Network};
use product_tests::link::ForwardProxy::{Buffering, Slow, Squid, Tinyproxy};
use product_tests::link::{self, Pair, Route, Shape};

use ejections::assert_no_ejection;

fn start_pair(network: &Network, shape: Shape, route: Route) -> Pair {
    let [hub, site] = network.hosts(["hub", "site"]);
    link::connect(&hub, &site, shape);
    Pair::start(hub, site, route)
}

/// Verifies, in each direction, that small calls and the peering stream work beside downloads that
/// have carried `bytes`, and that neither those nor an idle call are cut.
fn assert_calls_share_the_path(pair: &Pair, bytes: u64, max_failed_calls: usize) {
    for (caller, peer) in pair.directions() {
        let idle = Pair::wait_for_call(caller);
        let downloads = Pair::download(caller, 2);
        downloads.advance(bytes);
        idle.fetch(2).unwrap();
        let errors: Vec<_> = (0..4).filter_map(|_| Pair::call(caller).err()).collect();
        assert!(errors.len() <= max_failed_calls, "calls from {}: {errors:?}", caller.name);
        assert_new_export_arrives(peer, caller);
        downloads.advance(0);
    }
}

fn assert_new_export_arrives(exporter: &Host, importer: &Host) {
    exporter.ok("consul services register -name added -port 9002");
    exporter.ok(&format!("consul services export -name added -consumer-peers {}", importer.name));
    let header = r#""X-Consul-Token: $(cat .config/consul/tokens/management.token)""#;
    let url = format!("http://127.0.0.1:8500/v1/catalog/services?peer={}", exporter.name);
    importer.eventually(&format!("curl -fsS -H {header} '{url}'"), "added");
}

fn run(shape: Shape, route: Route) {
    hosts::test(|network| {
        let pair = start_pair(network, shape, route);
        if shape.loss_percent == 0 {
            // Five seconds of data, to leave TCP's slow start and fill the queues.
            let bytes = 5 * 125_000 * u64::from(shape.megabits_per_second);
            assert_no_ejection(&pair, || assert_calls_share_the_path(&pair, bytes, 0));
        } else {
            // Losses keep CUBIC far below the rate, and can make a handshake exceed its timeout.
            assert_no_ejection(&pair, || assert_calls_share_the_path(&pair, 200_000, 1));
        }
    });
}

#[test]
#[ignore = "release: links"]
fn gateways_work_on_a_slow_link() {
    run(Shape::SLOW, Route::Gateways);
}

#[test]
#[ignore = "release: links"]
fn gateways_work_on_a_distant_link() {
    run(Shape::DISTANT, Route::Gateways);
}

#[test]
#[ignore = "release: links"]
fn gateways_work_on_a_lossy_link() {
    run(Shape::LOSSY, Route::Gateways);
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_on_a_lossy_link() {
    run(Shape::LOSSY, Route::Tunnel);
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_through_a_buffering_proxy_on_a_slow_link() {
    run(Shape::SLOW, Route::TunnelThrough(Buffering));
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_through_a_buffering_proxy_on_a_distant_link() {
    run(Shape::DISTANT, Route::TunnelThrough(Buffering));
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_through_a_buffering_proxy_on_a_lossy_link() {
    run(Shape::LOSSY, Route::TunnelThrough(Buffering));
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_through_squid_on_a_slow_link() {
    run(Shape::SLOW, Route::TunnelThrough(Squid));
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_through_squid_on_a_distant_link() {
    run(Shape::DISTANT, Route::TunnelThrough(Squid));
}

#[test]
#[ignore = "release: links"]
fn tunnel_works_through_tinyproxy_on_a_slow_link() {
    run(Shape::SLOW, Route::TunnelThrough(Tinyproxy));
}

#[test]
#[ignore = "release: links"]
fn peering_works_through_a_slow_proxy_at_a_round_trip_of_a_second() {
    hosts::test(|network| {
        let shape = Shape::new(20, std::time::Duration::from_secs(1));
        let pair = start_pair(network, shape, Route::TunnelThrough(Slow));
        assert_no_ejection(&pair, || assert_new_export_arrives(&pair.hub, &pair.site));
    });
}

#[test]
#[ignore = "release: links"]
fn busy_tunnel_is_not_closed_as_silent() {
    hosts::test(|network| {
        let shape = Shape { megabits_per_second: 5, ..Shape::SLOW };
        let pair = start_pair(network, shape, Route::TunnelThrough(Tinyproxy));
        // At least 72 s at this rate, which exceeds the tunnel's and the proxy's timeouts.
        assert_no_ejection(&pair, || Pair::download(&pair.hub, 40).advance(45_000_000));
    });
}

fn run_with_last_release_on(name: &str) {
    let last_release = binary::last_release();
    hosts::test(|network| {
        let hosts = network.hosts(["hub", "site"]);
        hosts.iter().find(|host| host.name == name).unwrap().use_binary(&last_release);
        let [hub, site] = hosts;
        assert_ne!(hub.ok("consul version"), site.ok("consul version"));
        let pair = Pair::start(hub, site, Route::TunnelThrough(Buffering));
        // More than the flow-control windows, so that each release needs the other's updates.
        assert_calls_share_the_path(&pair, 64 << 20, 0);
    });
}

#[test]
#[ignore = "release: upgrade"]
fn tunnel_works_with_a_hub_of_the_last_release() {
    run_with_last_release_on("hub");
}

#[test]
#[ignore = "release: upgrade"]
fn tunnel_works_with_a_site_of_the_last_release() {
    run_with_last_release_on("site");
}
