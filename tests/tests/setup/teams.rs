//! The manual's page on partitions, as written: two teams connect their services with their own
//! tokens, and with gateways as the only route.

mod decoys;

use std::collections::BTreeMap;

use product_tests::browser::{self, Browser};
use product_tests::hosts::{self, Host, Network, TIMEOUT};
use product_tests::mesh::envoy;
use product_tests::poll;
use product_tests::quick_start::{QuickStart, Step, steps};
use regex::Regex;

use decoys::Decoys;

const PAGE: &str = "docs/usage/partitions.md";
const PEERING: &str = "Peer, export and allow";
/// Headings of the sections on the sidecars and the gateways.
const BUILT_IN: [&str; 2] = ["Run services in a partition", "Check the gateway"];
const ENVOY: [&str; 2] = ["Use Envoy sidecars", "Use an Envoy gateway"];

/// Commands that change nothing, which are repeated until they succeed with this output.
const READS: [(&str, &str); 7] = [
    ("consul catalog nodes", "10.0.0."),
    ("consul kv get", "5\n"),
    ("dig", "10.0.0.3\n"),
    ("curl", "ok from port 9001"),
    ("consul troubleshoot call", " can call "),
    ("consul peering doctor", "1 service, 1 exported to it"),
    ("consul doctor", "Checked only the servers and partition"),
];

#[test]
fn teams_call_each_other_with_the_built_in_proxy() {
    hosts::test(|network| follow_page(network, BUILT_IN, None));
}

#[test]
fn teams_call_each_other_with_envoy() {
    // Install Envoy while the test still has the machine's network.
    let envoy = envoy::binary();
    hosts::test(|network| {
        std::os::unix::fs::symlink(&envoy, network.scratch().path("bin/envoy")).unwrap();
        follow_page(network, ENVOY, None);
    });
}

#[test]
fn teams_call_each_other_after_one_peers_in_a_browser() {
    let browser = browser::prepare().unwrap_or_else(|missing| project::skip(&missing));
    hosts::test(|network| follow_page(network, BUILT_IN, Some(&browser)));
}

fn follow_page(network: &Network, [sidecars, gateways]: [&str; 2], browser: Option<&Browser>) {
    let mut teams = Teams::new(network);
    let mut decoys = Decoys::default();
    teams.run(&steps(PAGE, "Create a partition"));
    decoys.fill_default_partition(teams.host("east-1"), "billing", "api", "retail");
    decoys.fill_default_partition(teams.host("west-1"), "shop", "web", "finance");
    let mut joins = steps(PAGE, "Add the team's hosts");
    if gateways == ENVOY[1] {
        for step in &mut joins {
            step.line.truncate(step.line.find(" -gateway ").unwrap_or(step.line.len()));
        }
    }
    teams.run(&joins);
    for (host, token, service) in
        [("finance-1", "FINANCE_ADMIN", "api"), ("retail-1", "RETAIL_ADMIN", "web")]
    {
        decoys.fill_namespaces(teams.host(host), &teams.setup.tokens[token], &["default"], service);
    }

    for heading in ["Create a namespace", "Give a team access", sidecars, "Resolve a service"] {
        teams.run(&team_steps(heading));
    }
    teams.run(&team_steps(gateways));
    match browser {
        Some(browser) => teams.peer_in_browser(browser),
        None => teams.run(&team_steps(PEERING)),
    }
    teams.run(&team_steps("Call and diagnose"));
    verify_callees(&teams);

    teams.run(&team_steps("Remove a host"));
    let caller = teams.host("retail-2");
    poll::until(TIMEOUT, || caller.get(9100, "/").err().ok_or("finance-2 is called")).unwrap();

    let deletions = steps(PAGE, "Delete a partition or namespace");
    let (by_operator, by_team) = deletions.split_last().unwrap();
    teams.run(by_team);
    teams.wait_until_unlisted("finance-1", "peering", "retail");
    teams.wait_until_unlisted("finance-1", "namespace", "billing");
    teams.setup.hosts.iter().for_each(|host| decoys.verify(host));
    teams.run(std::slice::from_ref(by_operator));
    teams.wait_until_unlisted("east-1", "partition", "finance");
    decoys.verify(teams.host("east-1"));
}

/// Returns a section's commands, of which none may run on a host with an operator's token.
fn team_steps(heading: &str) -> Vec<Step> {
    let steps = steps(PAGE, heading);
    assert!(steps.iter().all(|it| it.host != "east-1" && it.host != "west-1"), "{heading}");
    steps
}

/// Both applications send the same response, so this tells them apart by changing one's state.
fn verify_callees(teams: &Teams) {
    for (caller, callee) in [("finance-2", "retail-2"), ("retail-2", "finance-2")] {
        teams.host(caller).get(9100, "/fail").unwrap();
        assert_eq!(teams.host(callee).get(9001, "/").unwrap().status, 503);
        teams.host(callee).get(9001, "/ok").unwrap();
    }
}

/// Drops the packets of `peers`, except those between corresponding gateways.
fn allow_only_gateways(hosts: &[Host], peers: &[Host]) {
    for (gateway, peer) in hosts.iter().zip(peers).take(2) {
        for port in ["--dport 8443", "--sport 8443"] {
            gateway.iptables(&format!("-A INPUT -s {} -p tcp {port} -j ACCEPT", peer.address));
        }
    }
    let addresses: Vec<_> = peers.iter().map(|peer| peer.address.to_string()).collect();
    for host in hosts {
        host.iptables(&format!("-A INPUT -s {} -j DROP", addresses.join(",")));
    }
}

struct Teams {
    setup: QuickStart,
    /// The variable that each host's terminal has exported, as `NAME=VALUE`.
    exported: BTreeMap<String, String>,
}

impl Teams {
    fn new(network: &Network) -> Self {
        let hosts =
            network.hosts(["east-1", "finance-1", "finance-2", "west-1", "retail-1", "retail-2"]);
        let (east, west) = hosts.split_at(3);
        allow_only_gateways(east, west);
        allow_only_gateways(west, east);
        let page = std::fs::read_to_string(project::path(PAGE)).unwrap();
        let files = Regex::new(r"\*\*`(\S+)`\*\*\n\n```hcl\n([^`]+)").unwrap();
        for file in files.captures_iter(&page) {
            for host in &hosts {
                host.write(&file[1], &file[2]);
            }
        }
        let setup = QuickStart { hosts: hosts.into(), tokens: BTreeMap::new() };
        setup.host("finance-2").serve(9001);
        setup.host("retail-2").serve(9001);
        Self { setup, exported: BTreeMap::new() }
    }

    fn host(&self, name: &str) -> &Host {
        self.setup.host(name)
    }

    fn with_environment(&self, host: &str, line: &str) -> String {
        let variable = self.exported.get(host).map_or("", String::as_str);
        self.setup.expand(&format!("{variable} {line}"))
    }

    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            let line = self.with_environment(&step.host, &step.line);
            if let Some(variable) = step.line.strip_prefix("export ") {
                self.exported.insert(step.host.clone(), variable.to_owned());
            } else if let Some((_, output)) = READS.iter().find(|it| step.line.starts_with(it.0)) {
                let printed = self.read(&step.host, &line, output);
                // Neither a decoy's pending peering nor its address may be returned.
                assert!(!printed.contains("has not used its token"), "{printed}");
                assert!(!step.line.starts_with("dig") || printed == *output, "{printed}");
            } else if step.line.contains("connect envoy") {
                self.host(&step.host).start(&line).wait_for("starting main dispatch loop");
            } else {
                self.setup.run(&[Step { line, ..step.clone() }]);
                self.record_secret(step);
            }
        }
    }

    fn read(&self, host: &str, line: &str, expected: &str) -> String {
        let outcome = poll::until(TIMEOUT, || {
            // Behind a firewall, only recent calls show a diagnosis that the route works.
            if line.contains(" doctor") || line.contains(" troubleshoot ") {
                for caller in ["finance-2", "retail-2"] {
                    self.host(caller).get(9100, "/")?;
                }
            }
            let output = self.host(host).run(line);
            let is_ok = output.code == Some(0) && output.stdout.contains(expected);
            if is_ok { Ok(output.stdout) } else { Err(output.text()) }
        });
        outcome.unwrap_or_else(|last| panic!("`{line}` on {host}:\n{last}"))
    }

    fn record_secret(&mut self, step: &Step) {
        let output = self.host(&step.host).jobs().last().unwrap().output();
        let Some(secret) = output.stdout.lines().find_map(|it| it.strip_prefix("SecretID:")) else {
            return;
        };
        let name = match step.line.strip_prefix("consul partition bootstrap ") {
            Some(partition) => format!("{}_ADMIN", partition.to_uppercase()),
            None => "SECRET_ID".to_owned(),
        };
        self.setup.tokens.insert(name, secret.trim().to_owned());
    }

    /// Replaces the peering commands of `finance` with the web UI of its agent.
    fn peer_in_browser(&mut self, browser: &Browser) {
        let token = self.setup.tokens["FINANCE_ADMIN"].clone();
        let script = format!("CONSUL_HTTP_TOKEN={token} {}", browser.shell_line("partitions.js"));
        let printed = self.host("finance-1").ok(&format!("{script} generate"));
        self.setup.tokens.insert("PEERING_TOKEN".to_owned(), printed.trim().to_owned());
        let mut steps = team_steps(PEERING);
        steps.retain(|step| step.host == "retail-1");
        self.run(&steps);
        self.host("finance-1").ok(&format!("{script} export"));
    }

    fn wait_until_unlisted(&self, host: &str, kind: &str, name: &str) {
        let line = self.with_environment(host, &format!("consul {kind} list"));
        let outcome = poll::until(TIMEOUT, || {
            let list = self.host(host).ok(&line);
            if list.contains(name) { Err(list) } else { Ok(()) }
        });
        outcome.unwrap();
    }
}
