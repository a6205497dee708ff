//! Printed commands that only read, each of which must show what its finding promises.

use std::net::TcpListener;

use product_tests::hosts;

use super::cluster::{Cluster, start_agent};
use super::remedy::Remedy;
use super::start_peered_services;

const PEERING_DOCTOR: &str = "consul peering doctor -format=json";
const TRACE: &str = "consul troubleshoot call -format=json web peer:east/api";

/// Runs the remedy with `command` that `report` offers in the first of `clusters`.
#[track_caller]
fn expect_output(clusters: &[&Cluster], report: &str, command: &str, texts: &[&str]) {
    let printed = Remedy::offered(clusters[0], report, command).run(clusters);
    assert!(texts.iter().all(|text| printed.contains(text)), "expected {texts:?}: {printed}");
}

#[test]
fn printed_commands_inspect_an_unreachable_peer() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        let west = Cluster::create(network, "west", &["web"]);
        start_peered_services(&east, &west, "-export api -allow web");
        let clusters = &[&west, &east];
        let sidecar = format!("reachable at {}:21000", east.clients[0].address);
        west.server.wait_for_finding(&west.as_operator(TRACE), 3, "reach", &sidecar);
        expect_output(clusters, TRACE, "call -node=west-0", &[&sidecar]);
        let _direct =
            east.clients[0].inside(|| TcpListener::bind((east.clients[0].address, 9001))).unwrap();
        let dns = TRACE.replace("call", "call -dns");
        expect_output(clusters, &dns, "call -dns", &["api.service.", "west-0"]);

        // The restart ends the open stream, which would otherwise have to time out.
        west.server.kill();
        east.server.iptables(&format!("-A INPUT -s {} -j DROP", west.server.address));
        start_agent(&west.server);
        for host in [&west.server, &west.clients[0]] {
            host.eventually(&west.as_operator("consul peering list"), "east");
        }
        let port_test = Remedy::offered(&west, PEERING_DOCTOR, "nc -vz");
        expect_output(clusters, PEERING_DOCTOR, "consul members", &["east-server"]);
        expect_output(clusters, TRACE, "peering doctor", &["no response from"]);
        expect_output(&[&east, &west], PEERING_DOCTOR, "peering doctor", &["no response from"]);
        west.server.eventually_exits(&west.as_operator(PEERING_DOCTOR), 1, "Until it reconnects");
        west.clients[0].eventually_inspecting(PEERING_DOCTOR, 1, "no response from", |report| {
            assert!(!report.contains("Until it reconnects"), "a host read the imports: {report}");
        });

        east.clients[0].ok("consul maint -enable -reason repairs");
        east.server.eventually(&east.as_operator("consul watch -type checks"), "repairs");
        let facts = ["FAILING", "Consumers", "\napi-sidecar-proxy\n", "repairs", "Sources"];
        expect_output(clusters, TRACE, "peering list", &facts);

        east.server.unblock_all();
        port_test.run(clusters);
    });
}

#[test]
fn printed_commands_inspect_a_failed_gateway_and_its_removal() {
    hosts::test(|network| {
        let mut east = Cluster::create(network, "east", &[]);
        let mut west = Cluster::create(network, "west", &["web"]);
        east.add_gateway(network);
        west.add_gateway(network);
        // This keeps the server from dialing the peer directly.
        east.clients[0].iptables(&format!("-A INPUT -s {} -j REJECT", west.server.address));
        east.accept(&west, "");
        west.server.eventually(&west.as_operator("consul peering list"), "ACTIVE");
        let stop_gateway = |cluster: &Cluster| {
            let edge = cluster.clients.last().unwrap();
            edge.kill();
            start_agent(edge);
            let critical = cluster.as_operator("consul watch -type checks -state critical");
            edge.eventually(&critical, "mesh-gateway");
        };

        stop_gateway(&west);
        expect_output(&[&west, &east], PEERING_DOCTOR, "consul doctor", &["on node west-edge"]);
        stop_gateway(&east);
        expect_output(&[&east], PEERING_DOCTOR, "troubleshoot proxies", &["east-edge"]);

        let removal = "consul cluster remove -format=json -wait 0s -force east-edge";
        expect_output(&[&east], removal, "config list", &["global"]);
    });
}

#[test]
fn printed_command_logs_the_attempts_of_a_failing_stream() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &[]);
        let west = Cluster::create(network, "west", &[]);
        // Each stream opens, and is reset before the service has arrived.
        east.server.iptables(
            "-A INPUT -i eth0 -p tcp -m connbytes --connbytes 32768: --connbytes-dir both \
             --connbytes-mode bytes -j REJECT --reject-with tcp-reset",
        );
        east.register_large("bulk");
        east.accept(&west, "-export bulk");
        expect_output(&[&west, &east], PEERING_DOCTOR, "consul monitor", &["peer_name=east"]);
    });
}
