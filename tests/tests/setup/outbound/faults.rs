//! Faults of the gateways, of the forward proxy and of the certificates, and the recovery.

use std::net::TcpListener;
use std::time::Duration;

use product_tests::hosts::{self, Host, Network, TIMEOUT};
use product_tests::outbound::{HUB_ADDRESS, Outbound, PASSWORD};
use product_tests::poll;
use serde_json::{Value, json};

use super::services::*;

const GATEWAYS: [&str; 4] = ["hub-1", "hub-2", "plant-1", "plant-2"];

/// Starts two gateways on each side. Those of the hub share a load balancer.
fn redundant(network: &Network) -> Outbound {
    let outbound = peered(network, &[]);
    let variable = outbound.proxy_variable(PASSWORD);
    for (cluster, prefix, address) in
        [("hub", "", HUB_ADDRESS), ("plant", variable.as_str(), "outbound")]
    {
        let server = outbound.host(&format!("{cluster}-1"));
        let token = server.run("consul cluster token create -gateway").join_tokens().remove(0);
        let join = format!("{prefix} consul cluster join {token} -gateway {address}");
        outbound.host(&format!("{cluster}-2")).start(&join).wait_ready();
    }
    outbound.route_to(&["hub-1", "hub-2"]);
    connect_both_ways(&outbound);
    wait_for_all_tunnels(&outbound);
    outbound
}

/// Waits until each of the four gateways is in use, and has met both gateways of its peer.
#[track_caller]
fn wait_for_all_tunnels(outbound: &Outbound) {
    for (server, peer) in [("hub-1", "plant"), ("plant-1", "hub")] {
        wait_for(outbound.host(server), &format!("/v1/peering/{peer}?details"), |peering| {
            let is_complete = |gateway: &&Value| {
                gateway["IsUsed"] == true
                    && (peer == "plant" || gateway["Status"]["GatewaysMet"] == 2)
            };
            let gateways = peering["Tunnel"]["Gateways"].as_array().into_iter().flatten();
            gateways.filter(is_complete).count() == 2
        });
    }
}

#[test]
#[ignore = "release: repetitions"]
fn new_calls_succeed_while_each_gateway_restarts() {
    hosts::test(|network| {
        let outbound = redundant(network);
        let traffic = start_traffic(&outbound);
        for name in GATEWAYS {
            stop_gateway(outbound.host(name), "TERM");
            traffic.iter().for_each(|calls| calls.wait_for_calls(40));
            start_gateway(outbound.host(name));
            wait_for_all_tunnels(&outbound);
            for calls in &traffic {
                assert_eq!(calls.tally().failures, 0, "{name}: {:?}", calls.tally());
            }
        }
        assert_eq!(outbound.blocked_packets(), 0);
    });
}

#[test]
#[ignore = "release: repetitions"]
fn calls_into_the_site_avoid_a_killed_or_frozen_gateway() {
    hosts::test(|network| {
        let outbound = redundant(network);
        let hub = outbound.host("hub-1");
        for name in ["hub-2", "plant-2"] {
            let host = outbound.host(name);
            stop_gateway(host, "KILL");
            wait_for_calls(hub, 9100, 9001, 20);
            start_gateway(host);
            wait_for_all_tunnels(&outbound);

            signal_gateway(host, "STOP");
            wait_for_calls(hub, 9100, 9001, 20);
            signal_gateway(host, "CONT");
            wait_for_all_tunnels(&outbound);
        }

        // A frozen gateway still passes its TCP check, so only the tunnel can show the fault.
        for pair in GATEWAYS.chunks(2) {
            pair.iter().for_each(|name| signal_gateway(outbound.host(name), "STOP"));
            wait_for_check(hub, "api", true);
            assert_eq!(hub.run("consul peering doctor -name plant").code, Some(1));
            pair.iter().for_each(|name| signal_gateway(outbound.host(name), "CONT"));
            wait_for_check(hub, "api", false);
            wait_for_both_calls(&outbound);
        }
    });
}

#[test]
#[ignore = "release: repetitions"]
fn calls_continue_while_both_cas_rotate() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        connect_both_ways(&outbound);
        let traffic = start_traffic(&outbound);
        for name in ["plant-1", "hub-1"] {
            let server = outbound.host(name);
            let status = "/v1/agent/connect/proxy-status/mesh-gateway";
            let before = wait_for(server, status, |it| it["Leaf"].is_object())["Leaf"].clone();
            let config = json!({"Provider": "consul", "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": 384}});
            request(server, "PUT", "/v1/connect/ca/configuration", &config);
            wait_for(server, "/v1/agent/connect/ca/roots", |it| !it["Roots"][1].is_null());
            wait_for(server, status, |it| it["Leaf"].is_object() && it["Leaf"] != before);
            traffic.iter().for_each(|calls| calls.wait_for_calls(40));
        }
        traffic.into_iter().for_each(|calls| calls.assert_no_failures());
        // New tunnels need the new certificates.
        outbound.proxy.close_all();
        wait_for_both_calls(&outbound);
    });
}

/// Waits until the site's doctor fails with a finding of this code.
#[track_caller]
fn wait_for_finding(site: &Host, code: &str) -> String {
    let line =
        "set -o pipefail; consul peering doctor -name hub -format=json 2>&1 | tee -a reports";
    let report = site.wait_for_finding(line, 1, code, "");
    let all = site.ok("cat reports");
    assert!(!all.contains(&format!("user:{PASSWORD}")), "{all}");
    report
}

#[test]
#[ignore = "release: repetitions"]
fn establish_with_a_wrong_password_leads_to_the_cause_and_keeps_the_token() {
    hosts::test(|network| {
        let outbound = Outbound::new(network, &[]);
        let [hub, plant] = ["hub-1", "plant-1"].map(|name| outbound.host(name));
        hub.init(&format!("-datacenter hub -gateway {HUB_ADDRESS}"));
        let variable = outbound.proxy_variable("wrong");
        plant.start(&format!("{variable} consul cluster init -gateway outbound")).wait_ready();
        let token = hub.ok("consul peering generate-token -name plant");
        let establish = format!("consul peering establish -name hub -peering-token {token}");
        let error = plant.fails(&establish);
        assert!(error.contains("status 407") && !error.contains("user:wrong"), "{error}");
        assert_eq!(outbound.proxy.wrong_passwords(), 1);
        let log = plant.ok("cat .local/state/consul/gateway.log");
        assert!(log.contains("407") && !log.contains("user:wrong"), "{log}");
        outbound.proxy.set_password("wrong");

        outbound.proxy.set_forbidden(true);
        assert!(plant.fails(&establish).contains("status 403"));
        assert_eq!(outbound.proxy.forbidden(), 1);
        outbound.proxy.set_forbidden(false);

        // A filter of server names closes the connection after the proxy has accepted it.
        let filter = outbound.proxy_host.inside(|| TcpListener::bind("127.0.0.1:0").unwrap());
        outbound.proxy.set_backends(vec![filter.local_addr().unwrap()]);
        std::thread::spawn(move || filter.incoming().for_each(drop));
        let error = plant.fails(&establish);
        assert!(error.contains("filters on the way must permit TLS server names"), "{error}");
        outbound.route_to(&["hub-1"]);
        plant.ok(&establish);
    });
}

#[test]
fn only_retry_ends_the_pause_after_a_rejected_password() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        let plant = outbound.host("plant-1");
        let proxy = &outbound.proxy;
        let retry = "consul peering retry -name hub";
        plant.eventually("consul peering doctor -name hub", "");
        proxy.set_password("changed");
        proxy.close_all();
        wait_for_finding(plant, "tunnel.proxy-unauthorized");
        // After this second rejection, the pause outlasts the test.
        let error = plant.fails(retry);
        let before = proxy.wrong_passwords();
        assert_eq!(plant.run("consul peering doctor -name hub").code, Some(1));
        assert!(error.contains("status 407"), "{error}");
        assert_eq!(proxy.wrong_passwords(), before);
        proxy.set_password(PASSWORD);
        plant.ok(retry);
    });
}

#[test]
#[ignore = "release: repetitions"]
fn stalled_handshake_behind_a_proxy_points_to_the_mtu() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        let plant = outbound.host("plant-1");
        plant.eventually("consul peering doctor -name hub", "");
        let silent = outbound.proxy_host.inside(|| TcpListener::bind("127.0.0.1:0").unwrap());
        outbound.proxy.set_backends(vec![silent.local_addr().unwrap()]);
        outbound.proxy.close_all();
        let report = wait_for_finding(plant, "tunnel.hub-unreachable");
        assert!(report.contains("MTU") && !report.contains("set HTTPS_PROXY"), "{report}");
    });
}

#[test]
#[ignore = "release: repetitions"]
fn each_fault_of_the_proxy_is_diagnosed_and_ends_by_itself() {
    hosts::test(|network| {
        let outbound = peered(network, &[]);
        connect_both_ways(&outbound);
        let Outbound { proxy, proxy_host, .. } = &outbound;
        let [hub, plant] = ["hub-1", "plant-1"].map(|name| outbound.host(name));
        let expect = |code: &str, repair: &dyn Fn()| {
            wait_for_finding(plant, code);
            wait_for_check(hub, "api", true);
            repair();
            wait_for_check(hub, "api", false);
            wait_for_both_calls(&outbound);
            plant.eventually("consul peering doctor -name hub", "");
        };

        proxy.set_forbidden(true);
        proxy.close_all();
        expect("tunnel.proxy-refused", &|| proxy.set_forbidden(false));

        // The proxy freezes: its connections stay open, and new ones hang.
        proxy_host.block_port(3128);
        expect("tunnel.proxy-unreachable", &|| proxy_host.unblock_all());

        proxy_host
            .ok("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=filter -keyout key -out cert");
        proxy_host.start("openssl s_server -accept 127.0.0.1:4443 -key key -cert cert -www");
        proxy.set_backends(vec![([127, 0, 0, 1], 4443).into()]);
        proxy.close_all();
        expect("tunnel.tls-intercepted", &|| outbound.route_to(&["hub-1"]));

        proxy.set_password("changed");
        proxy.close_all();
        expect("tunnel.proxy-unauthorized", &|| {
            let variable = outbound.proxy_variable("changed");
            let report = plant.run(&format!("{variable} consul cluster init -gateway outbound"));
            assert!(report.stdout.contains("earlier proxy settings"), "{}", report.text());
            assert!(report.stdout.contains("Press Ctrl-C where it runs"), "{}", report.text());
            stop_gateway(plant, "TERM");
            start_gateway(plant);
        });

        // This timeout is shorter than the interval of the tunnel's pings.
        proxy.set_idle_timeout(Some(Duration::from_secs(3)));
        proxy.close_all();
        let accepted = proxy.accepted();
        let has_redialed = || (proxy.accepted() >= accepted + 10).then_some(()).ok_or(());
        assert_eq!(poll::until(TIMEOUT, has_redialed), Ok(()));
        wait_for_both_calls(&outbound);

        assert_eq!(outbound.blocked_packets(), 0);
        assert!(!plant.log().contains("user:"), "{}", plant.log());
    });
}
