//! Faults on hosts from `init` and `join`, each repaired as its finding says.

mod cluster;
mod planned;
mod remedy;

use std::time::{SystemTime, UNIX_EPOCH};

use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::poll;
use serde_json::Value;

use cluster::{Cluster, call, wait_for_calls};
use remedy::Remedy;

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
        let (cluster, line) = (self.clusters[0], "consul doctor -format=json");
        let found = poll::until(TIMEOUT, || {
            if (self.attempt)().is_ok() {
                return Err("the fault has no effect".to_owned());
            }
            let output = match self.reader {
                Some(host) => host.run(line),
                None => cluster.server.run(&cluster.as_operator(line)),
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
    });
}

#[test]
fn printed_command_starts_a_stopped_gateway() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["api"]);
        let mut west = Cluster::create(network, "west", &["web"]);
        let edge = network.host("edge");
        let token = west.join_token("-gateway");
        edge.join(&format!("{token} -gateway {}", edge.address));
        west.clients.push(edge);
        let edge = network.host("east-edge");
        edge.join(&format!("{} -gateway {}", east.join_token("-gateway"), edge.address));
        let web = start_peered_services(&east, &west, "-export api -allow web");
        wait_for_calls(web, 9001);

        // Without systemd, `join` stops the agent together with the gateway.
        let edge = &west.clients[1];
        edge.kill();
        edge.start(&format!("consul agent -config-dir '{}'", edge.config_dir().display()));
        edge.eventually(&west.as_operator("consul catalog nodes"), "edge");
        Scenario { clusters: &[&west, &east], reader: None, attempt: &|| call(web) }
            .repair("connect proxy -gateway mesh");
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
