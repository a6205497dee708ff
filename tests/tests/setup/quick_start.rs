//! The quick start, as written, with direct routes and with gateways as the only route.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::quick_start::{PAGE, QuickStart, Step, main_steps, steps};
use product_tests::{log, poll};
use regex::Regex;

#[test]
fn readme_has_the_same_ten_commands_as_the_manual() {
    let steps = steps("README.md", "Quick start");
    assert_eq!(steps, main_steps());
    assert_eq!(steps.iter().filter(|step| step.line.starts_with("consul ")).count(), 10);
}

#[test]
fn quick_start_connects_two_secure_clusters() {
    hosts::test(|network| {
        let mut setup = QuickStart::new(network);
        setup.hosts.iter().for_each(allow_only_documented_ports);
        run_and_verify(&mut setup, &main_steps());
        verify_advice_on_wrong_hosts(&setup);
        verify_stopped_client_is_reported(&setup);
    });
}

#[test]
fn quick_start_works_with_gateways_as_the_only_route() {
    hosts::test(|network| {
        let mut commands = main_steps();
        for replacement in steps(PAGE, "Separate networks") {
            let first = commands.iter().position(|step| step.host == replacement.host).unwrap();
            commands[first] = replacement;
        }
        let mut setup = QuickStart::new(network);
        for (own, peer) in [("east", "west"), ("west", "east")] {
            let peer_gateway = setup.host(&format!("{peer}-1")).address;
            let gateway = setup.host(&format!("{own}-1"));
            for port in ["--dport 8443", "--sport 8443"] {
                gateway.iptables(&format!("-A INPUT -s {peer_gateway} -p tcp {port} -j ACCEPT"));
            }
            let members = |name| setup.hosts.iter().filter(move |h| h.name.starts_with(name));
            let peers: Vec<_> = members(peer).map(|host| host.address.to_string()).collect();
            for host in members(own) {
                host.iptables(&format!("-A INPUT -s {} -j DROP", peers.join(",")));
            }
        }
        run_and_verify(&mut setup, &commands);

        // Each port is open within its cluster, and closed to the peer.
        let direct_routes =
            [("west-2", "east-4", 21000), ("west-2", "east-1", 8443), ("west-1", "east-1", 8503)];
        for (from, to, port) in direct_routes {
            let address = setup.host(to).address;
            setup.host("east-2").connect(address, port).unwrap();
            assert!(setup.host(from).connect(address, port).is_err(), "{from} reaches {to}:{port}");
        }
    });
}

fn allow_only_documented_ports(host: &Host) {
    let for_peer = if host.name.starts_with("east") { &["8503", "21000:21255"][..] } else { &[] };
    for port in ["8300:8301"].iter().chain(for_peer) {
        host.iptables(&format!("-A INPUT -p tcp --dport {port} -j ACCEPT"));
    }
    host.iptables("-A INPUT -i eth0 -p tcp --syn -j DROP");
    host.iptables("-A INPUT -i eth0 -p udp ! --dport 8301 -j DROP");
}

fn run_and_verify(setup: &mut QuickStart, commands: &[Step]) {
    setup.run(commands);
    for host in ["east-1", "west-1", "west-2"] {
        verify_diagnosis(setup.host(host));
    }
    setup.host("east-1").eventually("consul operator raft list-peers | grep -cw true", "3");
    for step in steps(PAGE, "Check the result") {
        setup.host(&step.host).eventually(&step.line, "");
    }
    verify_no_warnings(setup);
    verify_trace(setup);
    verify_repetition(setup, commands);
    let absent = r#"{"Name": "absent", "Kind": "connect-proxy", "Port": 9, "Proxy":
        {"DestinationServiceName": "db"}, "Check": {"TCP": "127.0.0.1:9", "Interval": "1s"}}"#;
    let server = setup.host("west-1");
    server
        .api(Some(&management_token(server)), "PUT", "/v1/agent/service/register", absent)
        .unwrap();
    verify_other_caller_is_refused(setup);
    verify_denied_requests_are_not_ok(setup);
    verify_secrets(setup);
    // The warning about a proxy that never starts is only postponed.
    server.eventually("cat .local/state/consul/agent.log", "now critical: check=service:absent");
}

fn verify_advice_on_wrong_hosts(setup: &QuickStart) {
    for (host, command, advice) in [
        ("west-2", "peering list", "that ran `consul cluster init`"),
        ("east-2", "peering generate-token -name west", "that ran `consul cluster init`"),
        ("west-2", "connect run api -port 9001", "only for web"),
        ("east-1", "peering establish -name east -peering-token PEERING_TOKEN", "other cluster"),
        ("west-1", "peering generate-token -name west -export api", "peering delete -name west"),
        ("east-1", "peering generate-token -name west -export apj -allow web", "intention delete"),
    ] {
        let text = setup.host(host).run(&setup.expand(&format!("consul {command}"))).text();
        assert!(text.contains(advice), "{command} on {host}: {text}");
    }
    for (host, command, exit_code, advice) in [
        ("west-2", "doctor -http-addr 127.0.0.1:9", 2, "to check this host's agent"),
        ("west-2", "troubleshoot call web peer:east/api", 0, "through upstream"),
        ("east-1", "troubleshoot call web peer:east/api", 3, "this cluster is east itself"),
    ] {
        setup.host(host).eventually_exits(&format!("consul {command} 2>&1"), exit_code, advice);
    }
}

fn verify_stopped_client_is_reported(setup: &QuickStart) {
    let (server, client) = (setup.host("east-1"), setup.host("east-4"));
    let jobs = client.jobs();
    let agent = jobs.iter().find(|job| job.line().contains("cluster join")).unwrap();
    client.ok(&format!("consul leave -token {}", management_token(server)));
    agent.wait();
    server.eventually("consul doctor", "Agents that have left the cluster: east-4\n");

    server.ok(r#"consul acl policy create -name operator -rules 'operator = "read"'"#);
    let token = server.run("consul acl token create -policy-name operator -format json").json();
    let report = server.api(token["SecretID"].as_str(), "GET", "/v1/operator/doctor", "").unwrap();
    assert_eq!(report.json()["Left"], serde_json::json!([]), "the token lacks node:read");

    let agent = client.start(agent.line());
    agent.wait_ready();
    server.eventually("consul doctor -format=json", r#""Left":[]"#);
    agent.interrupt();
    // The only instance of an exported service was on that node. For two minutes its agent may be
    // restarting, which is a warning once no call has failed recently.
    server.wait_for_finding(DOCTOR, 0, "member.failed", "agent east-4 does not respond to gossip");
    server.wait_for_finding(DOCTOR, 0, "instances.unhealthy", "has no healthy instance");
}

fn verify_trace(setup: &QuickStart) {
    let caller = setup.host("west-2");
    caller.eventually("consul connect run web", "web can call peer:east/api");
    assert_eq!(caller.get(9100, "/").unwrap().status, 200);
    let trace = "consul troubleshoot call web peer:east/api";
    setup.host("west-1").eventually(trace, "web can call api at peer east");
}

/// An HTTP service completes the handshake of a caller that it denies.
fn verify_denied_requests_are_not_ok(setup: &QuickStart) {
    let entry = r#"{"Kind": "service-defaults", "Name": "api", "Protocol": "http"}"#;
    setup.host("east-1").ok(&format!("echo '{entry}' | consul config write -"));
    let caller = setup.host("west-1");
    caller.start("consul connect run audit -upstream peer:east/api:9101").wait_ready();
    caller.eventually_exits("consul connect run audit", 1, "BROKEN   no intention allows audit");
    assert_eq!(caller.get(9101, "/").unwrap().status, 403);
}

fn verify_diagnosis(server: &Host) {
    let outcome = poll::until(TIMEOUT, || {
        let output = server.run("consul doctor -format=json");
        let is_clean = output.json()["Findings"].as_array().unwrap().is_empty();
        if output.code == Some(0) && is_clean { Ok(()) } else { Err(output.text()) }
    });
    outcome.unwrap_or_else(|report| panic!("{}: {report}", server.name));
    assert_eq!(server.api(None, "PUT", "/v1/kv/key", "value").unwrap().status, 403);
    assert!(server.ok("curl --fail --location http://127.0.0.1:8500/ui/").contains("<html"));
}

fn verify_no_warnings(setup: &QuickStart) {
    let warning = Regex::new(r"\[(WARN|ERROR)\]|^(==> )?(?i:warning)|panicked").unwrap();
    let mut unexpected = Vec::new();
    for host in &setup.hosts {
        let log = host.log();
        assert!(log.contains("[INFO]"), "the log of {} was not found", host.name);
        let lines = log.lines().filter(|line| warning.is_match(line));
        unexpected.extend(lines.map(|line| format!("{}: {line}", host.name)));
    }
    assert!(unexpected.is_empty(), "{}", unexpected.join("\n"));
}

/// Runs every command again, while the processes of the first run are still there.
fn verify_repetition(setup: &mut QuickStart, commands: &[Step]) {
    let state = |setup: &QuickStart| {
        let files = setup.hosts.iter().flat_map(|host| read_files(&host.home.join(".config")));
        let tokens = ["east-1", "west-1"].map(|server| acl_secrets(setup.host(server)));
        (files.collect::<Vec<_>>(), tokens)
    };
    let before = state(setup);
    // The first command starts the application.
    setup.run(&commands[1..]);
    assert_eq!(state(setup), before);
    setup.host("west-1").eventually("consul peering read -name east", "ACTIVE");
}

fn verify_other_caller_is_refused(setup: &QuickStart) {
    let caller = setup.host("west-1");
    let job = caller.start("consul connect run billing -upstream peer:east/api:9100");
    let remedy = "consul intention create -replace peer:west/default/billing default/default/api";
    assert!(job.wait_ready().text().contains(remedy), "{}", job.output().text());
    poll::until(TIMEOUT, || caller.connect([127, 0, 0, 1].into(), 9100)).unwrap();
    assert!(caller.get(9100, "/").is_err());
    // The missing intention was the only obstacle.
    setup.host("east-1").ok("consul intention create -allow peer:west/billing api");
    assert_eq!(poll::until(TIMEOUT, || caller.get(9100, "/")).unwrap().status, 200);
    setup.host("east-1").ok("consul intention delete peer:west/billing api");
    poll::until(TIMEOUT, || caller.get(9100, "/").err().ok_or("billing is allowed")).unwrap();
    assert_eq!(setup.host("west-2").get(9100, "/").unwrap().status, 200);
}

fn management_token(server: &Host) -> String {
    server.ok("cat .config/consul/tokens/management.token").trim().to_owned()
}

fn acl_secrets(server: &Host) -> Vec<String> {
    let token = management_token(server);
    let tokens = server.api(Some(&token), "GET", "/v1/acl/tokens", "").unwrap().json();
    let secrets = tokens.as_array().unwrap().iter().map(|row| row["SecretID"].as_str().unwrap());
    let secrets: Vec<_> = secrets.filter(|id| *id != "anonymous").map(str::to_owned).collect();
    assert!(secrets.contains(&token));
    secrets
}

fn verify_secrets(setup: &QuickStart) {
    let mut secrets: Vec<String> = setup.tokens.values().cloned().collect();
    secrets.push("PRIVATE KEY".to_owned());
    for (server, client) in [("east-1", "east-4"), ("west-1", "west-2")] {
        let server = setup.host(server);
        let token = management_token(server);
        let keyrings = server.api(Some(&token), "GET", "/v1/operator/keyring", "").unwrap().json();
        secrets.extend(keyrings[0]["Keys"].as_object().unwrap().keys().cloned());
        secrets.extend(acl_secrets(server));
        for (path, text) in read_files(&setup.host(client).home) {
            assert!(!text.contains(&token), "{} has the management token", path.display());
        }
    }
    let patterns: Vec<_> = secrets.iter().map(|secret| regex::escape(secret)).collect();
    let secret = Regex::new(&patterns.join("|")).unwrap();
    for host in &setup.hosts {
        assert_eq!(host.log().lines().find(|line| secret.is_match(line)), None, "{}", host.name);
        let mut files = read_files(&host.home);
        // Backups are compressed, so the search cannot see their secrets.
        let backups = host.data_dir().join("backups");
        files.retain(|path, text| path.starts_with(&backups) || secret.is_match(text));
        assert!(!files.is_empty(), "no secret was found on {}", host.name);
        for path in files.keys() {
            let Ok(metadata) = path.metadata() else { continue };
            assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{}", path.display());
        }
    }
}

/// Returns the text of every regular file below `dir`.
fn read_files(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut files = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(read_files(&path));
        } else if path.is_file() {
            let text = log::read(&path);
            files.insert(path, text);
        }
    }
    files
}
