//! The steps of `peering doctor`, from a peering's creation to its deletion.

use product_tests::hosts;

use super::cluster::{Cluster, start_agent};
use super::remedy::Remedy;

const DOCTOR: &str = "consul peering doctor -format=json";

#[test]
fn trace_has_the_peers_cause_only_for_the_hosts_own_service() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        let west = Cluster::create(network, "west", &["web", "job"]);
        east.clients[0].serve(9001);
        east.clients[0].start("consul connect run api -port 9001").wait_ready();
        east.accept(&west, "-export api -allow web");
        let web = &west.clients[0];
        web.start("consul connect run web -upstream peer:east/api:9100").wait_ready();
        east.clients[0].ok("consul maint -enable -service api");
        let trace =
            |flag: &str| format!("consul troubleshoot call -format=json {flag} web peer:east/api");
        web.wait_for_finding(&trace(""), 1, "application.maintenance", "");

        let create = west.as_operator("consul acl token create -service-identity web -format=json");
        let without_host = west.server.run(&create).json()["SecretID"].to_string();
        let of_job = west.clients[1].ok("cat .config/consul/tokens/service-job.token");
        for token in [without_host, of_job] {
            let text = web.run(&trace(&format!("-token {}", token.trim()))).text();
            assert!(
                text.contains("peering:read") && !text.contains("application.maintenance"),
                "{text}"
            );
        }
    });
}

#[test]
fn printed_steps_create_repair_and_delete_a_peering() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &[]);
        let west = Cluster::create(network, "west", &[]);
        let in_east = |command: &str| Remedy::offered(&east, DOCTOR, command).run(&[&east, &west]);
        let in_west = |command: &str| {
            Remedy::offered(&west, DOCTOR, command).with("NAME", "west").run(&[&west, &east])
        };
        let expect_import = |service: &str| {
            let line = west.as_operator("consul peering doctor -name east");
            west.server.eventually(&line, &format!("{service}.service."));
        };
        let register = |name: &str| east.operate(&format!("consul services register -name {name}"));
        let export = |name: &str| {
            east.operate(&format!("consul services export -name {name} -consumer-peers west"));
        };

        register("api");
        export("api");
        west.server.write("token", &in_east("peering generate-token"));
        in_east("peering establish");
        expect_import("api");

        register("billing");
        export("biling");
        in_east("services export");
        expect_import("billing");
        in_east("> exports.json");
        let mut entry = east.server.run("cat exports.json").json();
        entry["Services"].as_array_mut().unwrap().retain(|it| it["Name"] != "biling");
        east.server.write("exports.json", &entry.to_string());
        in_east("config write");
        east.server.eventually(&east.as_operator("consul peering doctor"), "2 services");

        for (service, limit) in [("cart", "-name east -max-bytes"), ("db", "-total -max-instances")]
        {
            west.operate(&format!("consul peering quota set {limit} 0"));
            register(service);
            export(service);
            in_west(limit);
            expect_import(service);
        }

        east.server.kill();
        let retry = Remedy::offered(&west, DOCTOR, "peering retry");
        start_agent(&east.server);
        east.server.eventually(&east.as_operator("consul peering list"), "west");
        retry.run(&[&west, &east]);
        expect_import("api");

        east.operate("consul peering delete -name west");
        in_west("> token");
        west.server.write("token", &east.server.ok("cat token"));
        in_west("peering establish");
        expect_import("api");

        east.operate("consul peering delete -name west");
        in_west("peering delete");
        west.server.eventually(&west.as_operator("consul peering list -format=json"), "[]");
    });
}

#[test]
fn printed_step_raises_the_rate_of_imports() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &[]);
        let west = Cluster::create(network, "west", &[]);
        east.accept(&west, "");
        west.operate("consul peering quota set -name east -max-bytes-per-second 64KiB");
        // At that rate, these 12 MiB take longer than the timeout of the last step.
        for index in 0..48 {
            east.register_large(&format!("bulk-{index}"));
        }
        east.operate("consul services export -name '*' -consumer-peers west");

        Remedy::offered(&west, DOCTOR, "-max-bytes-per-second").run(&[&west, &east]);
        let services = r#"curl -s -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" \
            '127.0.0.1:8500/v1/catalog/services?peer=east'"#;
        let count = format!("echo imported: $({services} | grep -o bulk- | wc -l)");
        west.server.eventually(&west.as_operator(&count), "imported: 48");
    });
}
