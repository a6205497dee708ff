//! Outbound-only clusters: docs/peering/outbound.md as written, and the calls in both directions.

mod changes;
mod faults;
mod isolation;
mod services;

use std::os::unix::fs::PermissionsExt;

use product_tests::hosts;
use product_tests::mesh::Proxy;
use product_tests::outbound::{self, Outbound, PAGE, PASSWORD};
use product_tests::quick_start::{self, Step, steps};

use services::{Service, export, wait_for_call, wait_for_check};

#[test]
fn manual_needs_no_more_commands_than_the_quick_start() {
    // The quick start has two more servers.
    let mut quick_start = quick_start::main_steps();
    quick_start.retain(|step: &Step| !step.line.contains("SERVER_TOKEN"));
    assert_eq!(outbound::main_steps().len(), quick_start.len());
}

#[test]
fn site_behind_a_proxy_is_called_and_calls() {
    hosts::test(|network| {
        let mut outbound = Outbound::new(network, &[]);
        outbound.setup.run(&outbound::main_steps());
        let [hub, plant] = ["hub-1", "plant-1"].map(|name| outbound.host(name));
        for step in steps(PAGE, "Check the tunnel") {
            outbound.host(&step.host).eventually(&step.line, "");
        }

        Service::new("orders", 9002).http().start(hub);
        export(hub, "orders", "plant", "sync");
        Service::new("sync", 9003).upstream("hub", "orders", 9200).start(plant);
        wait_for_call(plant, 9200, 9002);

        // The hub follows the tunnel, which the site opens again by itself.
        outbound.proxy.set_forbidden(true);
        outbound.proxy.close_all();
        wait_for_check(hub, "api", true);
        assert!(outbound.host("hub-2").get(9100, "/").is_err());
        let trace = "consul troubleshoot call -format=json";
        hub.wait_for_finding(&format!("{trace} web peer:plant/api"), 1, "tunnel.missing", "");
        plant.wait_for_finding(&format!("{trace} peer:hub/web api"), 1, "tunnel.proxy-refused", "");
        outbound.proxy.set_forbidden(false);
        wait_for_check(hub, "api", false);
        outbound.host("hub-2").eventually("curl -sS http://127.0.0.1:9100/", "Directory listing");

        assert_eq!(outbound.blocked_packets(), 0);
        assert!(hub.connect(plant.address, 8443).is_err());
        let saved = plant.data_dir().join("gateway/https-proxy");
        assert_eq!(saved.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let holders = plant.ok(&format!("grep -rlF 'user:{PASSWORD}' \"$HOME\""));
        assert_eq!(holders.trim_end(), saved.to_str().unwrap());
        let reports: String = plant.jobs().iter().map(|job| job.output().text()).collect();
        assert!(reports.contains("through the proxy 10.0.0.5:3128"), "{reports}");
        assert!(!reports.contains(&format!("user:{PASSWORD}")), "{reports}");
    });
}

#[test]
#[ignore = "release: repetitions"]
fn every_kind_of_sidecar_calls_every_other_over_tcp_and_http() {
    const KINDS: [Proxy; 2] = [Proxy::BuiltIn, Proxy::Envoy];
    // Install Envoy while the test still has the machine's network.
    product_tests::mesh::envoy::binary();
    hosts::test(|network| {
        let outbound = services::peered(network, &[]);
        let mut calls = Vec::new();
        for (own, peer) in [("hub", "plant"), ("plant", "hub")] {
            let [exporter, importer] = [own, peer].map(|it| outbound.host(&format!("{it}-1")));
            let mut callers = KINDS.map(|kind| {
                let port = 9020 + u16::from(kind == Proxy::Envoy);
                Service::new(&format!("caller-{port}"), port).proxy(kind)
            });
            let destinations = KINDS.iter().flat_map(|kind| [(*kind, false), (*kind, true)]);
            for (port, (kind, is_http)) in (9010..).zip(destinations) {
                let name = format!("{own}-{port}");
                let service = Service::new(&name, port).proxy(kind);
                (if is_http { service.http() } else { service }).start(exporter);
                export(exporter, &name, peer, "*");
                callers = callers.map(|caller| {
                    let local = port + 100 * (caller.port - 9018);
                    calls.push((importer, local, port));
                    caller.upstream(own, &name, local)
                });
            }
            callers.iter().for_each(|caller| caller.start(importer));
        }
        assert_eq!(calls.len(), 16);
        for (host, local, port) in calls {
            wait_for_call(host, local, port);
        }

        // Intentions still apply to each request.
        let [hub, plant] = ["hub-1", "plant-1"].map(|name| outbound.host(name));
        for port in [9011, 9013] {
            plant.ok(&format!("consul intention create -deny peer:hub/caller-9020 plant-{port}"));
            hub.eventually(&format!("curl -si http://127.0.0.1:{}/", port + 200), " 403 ");
            wait_for_call(hub, port + 300, port);
        }
        assert_eq!(outbound.blocked_packets(), 0);
    });
}
