//! Changes to the gateways of a hub and of a site that are already peered.

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts;
use product_tests::outbound::{HUB_ADDRESS, PAGE};
use product_tests::quick_start::steps;

use super::services::*;

#[test]
fn site_follows_a_hub_that_moves_by_the_manual() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        connect_both_ways(&outbound);
        let steps = steps(PAGE, "Move the hub");
        assert!(steps.iter().all(|step| step.host == "hub-1"));
        let [announce, check, switch] = &steps[..] else { panic!("{steps:?}") };
        let hub = outbound.host("hub-1");
        assert!(hub.fails(&check.line).contains("not confirmed by plant"));
        assert!(hub.run(&switch.line).text().contains("Announce a new address first"));

        hub.ok(&announce.line);
        hub.eventually(&check.line, "plant");
        wait_for_both_calls(&outbound);

        // The two addresses never work together, so only the announcement can help the site.
        outbound.proxy.set_target("hub.example.net:443");
        outbound.proxy.close_all();
        hub.ok(&switch.line);
        let only_new = r#""ConfirmedAddresses":["hub.example.net:443"]"#;
        hub.eventually("consul peering addresses -format=json", only_new);
        wait_for_both_calls(&outbound);
        assert_eq!(outbound.blocked_packets(), 0);
    });
}

#[test]
fn site_keeps_its_calls_beside_an_inbound_gateway_and_reports_its_stopped_one() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        connect_both_ways(&outbound);
        let [hub, plant, edge] = ["hub-1", "plant-1", "plant-2"].map(|name| outbound.host(name));
        let token = plant.run("consul cluster token create -gateway").join_tokens().remove(0);
        edge.join(&format!("{token} -gateway {}", edge.address));
        wait_for(plant, "/v1/health/service/mesh-gateway?passing", |it| it[1].is_object());
        wait_for_calls(hub, 9100, 9001, 20);
        wait_for_calls(plant, 9100, 9002, 20);

        let mut jobs = plant.jobs().into_iter();
        let init = jobs.find(|job| job.line().contains("cluster init") && job.is_running());
        stop_gateway(plant, "KILL");
        init.unwrap().wait_for("The gateway stopped");
        plant.wait_for_finding(DOCTOR, 1, "proxy.disconnected", "the saved token and HTTP proxy");
        plant.eventually_exits("consul peering doctor -name hub", 1, "BROKEN");
        start_gateway(plant);
        wait_for_both_calls(&outbound);

        outbound.proxy.set_password("changed");
        assert!(plant.fails("consul peering retry -name hub").contains("status 407"));
    });
}

#[test]
fn peer_with_fixed_addresses_fails_the_check_before_a_move() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        let [hub, plant] = ["hub-1", "plant-1"].map(|name| outbound.host(name));
        let check = format!("consul peering addresses -require {HUB_ADDRESS}");
        hub.eventually(&check, "plant");
        let fixed = format!("-server-external-addresses {HUB_ADDRESS}");
        let token = hub.ok(&format!("consul peering generate-token -name plant {fixed}"));
        plant.ok(&format!("consul peering establish -name hub -peering-token {token}"));
        hub.eventually("consul peering addresses", "may dial only");
        assert!(hub.fails(&check).contains("not confirmed by plant"));
    });
}
