//! Faults on hosts from `init` and `join`, each repaired as its finding says.

mod cluster;
mod membership;
mod peerings;
mod planned;
mod reading;
mod remedy;

use std::time::{SystemTime, UNIX_EPOCH};

use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::mesh::envoy;
use product_tests::poll;
use serde_json::Value;

use cluster::{Cluster, call, start_agent, wait_for_calls};
use remedy::Remedy;

const DOCTOR: &str = "consul doctor -format=json";
const API: &str = "consul connect run api -port 9001";
const WEB: &str = "consul connect run web -upstream api:9100";
const PEERED_WEB: &str = "consul connect run web -upstream peer:east/api:9100";

/// A call or lookup, and the means to diagnose and repair it.
#[derive(Clone, Copy)]
struct Scenario<'a> {
    /// The cluster that reports, and then its peers.
    clusters: &'a [&'a Cluster],
    /// The host that runs `doctor` with its saved tokens, or `None` for an operator on the server.
    reader: Option<&'a Host>,
    attempt: &'a dyn Fn() -> Result<String, String>,
}

impl Scenario<'_> {
    /// Waits until the attempt fails, and `field` of the first finding contains `text`.
    #[track_caller]
    fn diagnose(self, field: &str, text: &str) -> Value {
        let cluster = self.clusters[0];
        let found = poll::until(TIMEOUT, || {
            if (self.attempt)().is_ok() {
                return Err("the fault has no effect".to_owned());
            }
            let output = match self.reader {
                Some(host) => host.run(DOCTOR),
                None => cluster.server.run(&cluster.as_operator(DOCTOR)),
            };
            let first = output.json()["Findings"][0].clone();
            let is_expected = output.code == Some(1) && first[field].to_string().contains(text);
            if is_expected { Ok(first) } else { Err(output.text()) }
        });
        found.unwrap_or_else(|last| panic!("expected {text:?} in the first {field}: {last}"))
    }

    /// Runs the printed commands, which must include `command`.
    #[track_caller]
    fn repair(self, command: &str) {
        let remedy = Remedy::of(&self.diagnose("Commands", command));
        assert!((self.attempt)().is_err(), "the fault ended before {remedy:?}");
        remedy.run(self.clusters);
        let repaired = poll::until(TIMEOUT, self.attempt);
        repaired.unwrap_or_else(|error| panic!("{remedy:?} repairs nothing: {error}"));
    }

    /// Creates the token that `doctor` offers, and replaces the host's newest proxy. `start`
    /// must register it again, because the registration has the deleted token.
    #[track_caller]
    fn replace_token(self, host: &Host, command: &str, start: &str) {
        let printed = Remedy::offered(self.clusters[0], DOCTOR, command).run(self.clusters);
        let secret = printed.lines().find_map(|line| line.strip_prefix("SecretID:")).unwrap();
        host.write("new.token", secret.trim());
        host.jobs().pop().unwrap().interrupt();
        host.start(&format!("{start} -token-file new.token"));
        // Calls alone prove too little, because they can succeed without a local gateway.
        let proxies = self.clusters[0].as_operator("consul troubleshoot proxies -format=json");
        self.clusters[0].server.eventually(&proxies, &host.name);
        poll::until(TIMEOUT, self.attempt).unwrap();
    }
}

#[test]
fn printed_commands_repair_calls_within_a_cluster() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["web", "api"]);
        let (web, api) = (&east.clients[0], &east.clients[1]);
        api.serve(9001);
        let sidecars = [api.start(API), web.start(WEB)];
        for sidecar in &sidecars {
            sidecar.wait_ready();
        }
        let calls = Scenario { clusters: &[&east], reader: Some(web), attempt: &|| call(web) };
        calls.repair("intention create");

        for flag in ["", " -service api"] {
            api.ok(&format!("consul maint -enable{flag}"));
            calls.repair(&format!("maint -disable{flag}"));
        }

        for (sidecar, service) in sidecars.iter().zip(["api", "web"]) {
            sidecar.process().send_signal("KILL").unwrap();
            calls.repair(&format!("connect proxy -proxy-id {service}-sidecar-proxy"));
        }

        for dead_end in [
            r#"Redirect { Service = "gone" }"#,
            r#"DefaultSubset = "v2" Subsets { v2 { Filter = "Service.Meta.version == v2" } }"#,
        ] {
            east.write_config(&format!(r#"Kind = "service-resolver" Name = "api" {dead_end}"#));
            calls.repair("config write");
        }

        for (host, service, start) in [(api, "api", API), (web, "web", WEB)] {
            east.delete_tokens_of(service);
            calls.replace_token(host, &format!("-service-identity={service}"), start);
        }
    });
}

#[test]
fn printed_command_exports_to_a_partition() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        east.operate("consul partition create -name shop");
        let (api, web) = (&east.clients[0], &network.host("shop"));
        web.join(&east.join_token("-partition shop -service web"));
        api.serve(9001);
        api.start(API).wait_ready();
        east.operate("consul intention create -allow shop/default/web default/default/api");
        web.start("consul connect run web -upstream default/default/api:9100").wait_ready();
        Scenario { clusters: &[&east], reader: None, attempt: &|| call(web) }
            .repair("-consumer-partitions=shop");
    });
}

#[test]
fn printed_command_repairs_lookups() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["web"]);
        let web = &east.clients[0];
        east.operate("consul services register -name api -port 9001");
        let look_up = || {
            let answer = web.run("dig +short -p 8600 @127.0.0.1 api.service.consul").stdout;
            if answer.contains(&east.server.address.to_string()) { Ok(answer) } else { Err(answer) }
        };
        poll::until(TIMEOUT, look_up).unwrap();
        web.ok(&east.as_operator("consul acl set-agent-token dns ''"));
        Scenario { clusters: &[&east], reader: Some(web), attempt: &look_up }
            .repair("set-agent-token dns");
    });
}

#[test]
fn printed_commands_repair_calls_between_peers() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        let west = Cluster::create(network, "west", &["web"]);
        let web = start_peered_services(&east, &west, "");
        let calls = Scenario { clusters: &[&west, &east], reader: None, attempt: &|| call(web) };
        east.operate("consul intention create -allow peer:west/web api");
        calls.repair("services export");

        east.operate("consul intention delete peer:west/web api");
        calls.repair("intention create");

        west.operate("consul peering suspend -name east");
        calls.repair("peering resume");

        west.operate("consul peering terms set -name east -import billing");
        calls.repair("-import-add api");
        let terms = west.operate("consul peering terms read -name east");
        assert!(terms.contains("billing"), "{terms}");

        end_peering_soon(&west);
        calls.repair("-ends");

        // A quota rejects only new instances, so the import has to start again.
        west.operate("consul peering suspend -name east");
        calls.diagnose("Commands", "peering resume");
        west.operate("consul peering quota set -name east -max-instances 0");
        west.operate("consul peering resume -name east");
        calls.repair("peering quota set");

        web.jobs().pop().unwrap().interrupt();
        web.start(&format!("{WEB} -replace")).wait_ready();
        calls.repair("-modify-index=0");
    });
}

#[test]
fn printed_command_starts_a_stopped_gateway() {
    hosts::test(|network| {
        let mut east = Cluster::create(network, "east", &["api"]);
        let mut west = Cluster::create(network, "west", &["web"]);
        west.add_gateway(network);
        east.add_gateway(network);
        let web = start_peered_services(&east, &west, "-export api -allow web");
        wait_for_calls(web, 9001);

        // Without systemd, `join` stops the agent together with the gateway.
        let edge = &west.clients[1];
        edge.kill();
        start_agent(edge);
        edge.eventually(&west.as_operator("consul catalog nodes"), "edge");
        let calls = Scenario { clusters: &[&west, &east], reader: None, attempt: &|| call(web) };
        calls.repair("connect proxy -gateway mesh");

        let flags = "-gateway mesh -register -address";
        let start = format!("consul connect proxy {flags} {}:8443", edge.address);
        // The second repair finds the policy of the first.
        for _ in 0..2 {
            west.delete_tokens_of("mesh-gateway");
            calls.replace_token(edge, "acl policy create", &start);
        }
    });
}

#[test]
fn printed_commands_start_stopped_envoys() {
    // Install Envoy while the test still has the machine's network.
    let envoy = envoy::binary();
    hosts::test(|network| {
        std::os::unix::fs::symlink(&envoy, network.scratch().path("bin/envoy")).unwrap();
        let mut east = Cluster::create(network, "east", &["api"]);
        let mut west = Cluster::create(network, "west", &["web"]);
        west.add_gateway(network);
        east.add_gateway(network);
        let web = start_peered_services(&east, &west, "-export api -allow web");
        let calls = Scenario { clusters: &[&west, &east], reader: None, attempt: &|| call(web) };

        let edge = &west.clients[1];
        for (host, flags) in
            [(web, "-proxy-id web-sidecar-proxy"), (edge, "-gateway mesh -proxy-id mesh-gateway")]
        {
            // Envoy takes over the registration and the saved token of the built-in proxy.
            host.kill();
            start_agent(host);
            host.eventually(&west.as_operator("consul catalog nodes"), &host.name);
            let command = format!("consul connect envoy {flags}");
            let proxy = host.start(&command);
            proxy.wait_for("starting workers");
            wait_for_calls(web, 9001);

            proxy.process().send_signal("KILL").unwrap();
            calls.repair(&command);
            host.jobs().pop().unwrap().wait_for("starting workers");
        }
    });
}

#[test]
fn quoted_command_changes_the_term_of_a_group() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        let west = Cluster::create(network, "west", &["web"]);
        let web = start_peered_services(&east, &west, "-export api -allow web");
        wait_for_calls(web, 9001);
        west.operate("consul peering terms set -name group:vendors -import billing");
        west.operate("consul peering terms set -name east -group vendors");

        let calls = Scenario { clusters: &[&west, &east], reader: None, attempt: &|| call(web) };
        let finding = calls.diagnose("Evidence", "peering terms set");
        assert!(finding.to_string().contains("-import-add"), "{finding}");
        Remedy::quoted(&finding, "-import-add api").run(calls.clusters);
        wait_for_calls(web, 9001);
        let terms = west.operate("consul peering terms read -name group:vendors");
        assert!(terms.contains("billing") && terms.contains("api"), "{terms}");
    });
}

/// Peers the clusters, starts `api` in `east` and `web` in `west`, and returns the host of `web`.
fn start_peered_services<'a>(east: &Cluster, west: &'a Cluster, access: &str) -> &'a Host {
    let (api, web) = (&east.clients[0], &west.clients[0]);
    api.serve(9001);
    api.start(API).wait_ready();
    east.accept(west, access);
    web.start(PEERED_WEB).wait_ready();
    web
}

/// Repeats the write, because the date must still be in the future when it is applied.
fn end_peering_soon(west: &Cluster) {
    let written = poll::until(TIMEOUT, || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let date = model::Timestamp::from_millis((now + 3) * 1_000);
        let line = format!("consul peering terms set -name east -ends {date}");
        let output = west.server.run(&west.as_operator(&line));
        if output.code == Some(0) { Ok(()) } else { Err(output.text()) }
    });
    written.unwrap();
}
