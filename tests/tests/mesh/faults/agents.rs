//! Faults of one agent or one connection, which `consul doctor` must name on the other agents.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use product_tests::agent::{Agent, Role};
use product_tests::binary::{self, Build};
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::diagnosis::assert_exit_code_matches;
use product_tests::mesh::{self, ClusterSpec, MeshCluster};
use product_tests::namespace::{self, shell};
use product_tests::scratch::Scratch;
use product_tests::{poll, ports};
use serde_json::{Value, json};

use super::report::STEP_TIMEOUT;
use super::system;

const ENCRYPT: &str = "encrypt = \"Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTEuPT09PT09PT0=\"\n";

/// Waits until the agent's report has exactly the `codes`, and all `texts`.
#[track_caller]
fn expect(agent: &Agent, codes: &[&str], texts: &[&str]) -> String {
    expect_with(agent, &[], codes, texts)
}

#[track_caller]
fn expect_with(agent: &Agent, flags: &[&str], codes: &[&str], texts: &[&str]) -> String {
    let found = poll::until(STEP_TIMEOUT, || {
        let output = agent.cli(&[&["doctor", "-format=json"], flags].concat())?;
        let report: Value =
            serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
        assert_exit_code_matches(output.status.code(), &report);
        let findings = report["Findings"].as_array().into_iter().flatten();
        let mut found: Vec<&str> = findings.filter_map(|it| it["Code"].as_str()).collect();
        found.retain(|code| *code != "disk.low" && !code.starts_with("admission."));
        found.sort_unstable();
        found.dedup();
        let text = report.to_string();
        let is_expected = found == codes && texts.iter().all(|part| text.contains(part));
        if is_expected { Ok(text) } else { Err(text) }
    });
    found.unwrap_or_else(|report| panic!("expected {codes:?} with {texts:?}: {report}"))
}

/// Waits until the only instance of `api` passes, with or without the mark for stale health.
#[track_caller]
fn expect_stale(agent: &Agent, query: &str, is_stale: bool) {
    mesh::wait_eq("the instance passes", (1, is_stale), || {
        let rows =
            agent.request_json("GET", &format!("/v1/health/service/api?passing{query}"), "")?;
        Ok((rows.as_array().map_or(0, Vec::len), rows.to_string().contains("Health is stale")))
    });
}

fn register_api(agent: &Agent) {
    let service = json!({"Name": "api", "Check": {"TTL": "1h", "Status": "passing"}});
    let reply = agent.request("PUT", "/v1/agent/service/register", &service.to_string());
    assert_eq!(reply.unwrap().status, 200);
}

/// Starts three servers and two client agents. Each has its HTTP port as its group ID, by which the
/// firewall tells their packets apart.
fn start_with_groups(scratch: &Scratch) -> Datacenter {
    let binary = binary::path(Build::Plain).unwrap();
    let mut dc = Datacenter::new(scratch, &binary, "dc", 3, &format!("{FAST_TIMERS}{ENCRYPT}"));
    dc.define("dc-c1", Role::Client);
    dc.define("dc-c2", Role::Client);
    for (node, spec) in &mut dc.specs {
        let flags = format!("--regid {} --clear-groups", spec.http_port);
        let script = format!("#!/bin/sh\nexec setpriv {flags} '{}' \"$@\"\n", binary.display());
        spec.binary = scratch.write(&format!("{node}.sh"), &script).unwrap();
        fs::set_permissions(&spec.binary, fs::Permissions::from_mode(0o755)).unwrap();
    }
    dc.launch_all();
    dc.wait_for_voters(3);
    dc
}

fn block_rpc(from: &Agent, to: &Agent) {
    shell(&format!(
        "iptables -A OUTPUT -p tcp --dport {} -m owner --gid-owner {} -j REJECT --reject-with tcp-reset",
        to.spec.server_port, from.spec.http_port
    ));
}

#[test]
fn doctor_names_each_blocked_port_from_any_agent() {
    namespace::isolate(|| {
        let scratch = Scratch::new("faults-ports").unwrap();
        let dc = start_with_groups(&scratch);
        let [client, other] = ["dc-c1", "dc-c2"].map(|node| dc.agent(node));
        register_api(client);
        expect_stale(other, "", false);
        expect(other, &[], &["\"FailureTolerance\":1"]);

        dc.servers().for_each(|server| block_rpc(client, server));
        client.request("PUT", "/v1/agent/check/fail/service:api", "").unwrap();
        expect_stale(other, "", true);
        let texts = ["dc-c1 cannot connect to any server", "8300) is blocked"];
        expect(dc.agent("dc-s1"), &["agent.disconnected"], &texts);
        expect(other, &["agent.disconnected"], &["dc-c1", "marked stale"]);
        let own = expect(client, &["quorum.no-servers"], &texts);
        assert!(!own.contains("Start the servers") && !own.contains("Restart"), "{own}");
        shell("iptables -F");
        client.request("PUT", "/v1/agent/check/pass/service:api", "").unwrap();
        expect_stale(other, "", false);

        let followers = dc.followers();
        block_rpc(followers[0], followers[1]);
        block_rpc(followers[1], followers[0]);
        let link =
            format!("{} cannot connect to {}", followers[0].spec.node, followers[1].spec.node);
        for agent in [dc.leader(), other] {
            let texts = [&link, "\"FailureTolerance\":0", "Restore the connections"];
            expect(agent, &["quorum.no-tolerance", "server.link"], &texts);
        }

        let port = client.spec.serf_lan_port;
        shell(&format!("iptables -F; iptables -A INPUT -p udp --dport {port} -j DROP"));
        expect(other, &["gossip.udp-blocked"], &["with dc-c1 works over TCP but not over UDP"]);
        shell("iptables -F");
        expect(other, &[], &["\"FailureTolerance\":1"]);
    });
}

fn start_secured(scratch: &Scratch) -> MeshCluster {
    ClusterSpec::new("dc").with_acls().with_client_agent().with_hcl(ENCRYPT).start(scratch)
}

#[test]
fn agent_with_another_nodes_token_is_named_and_marked_stale_for_peers() {
    let scratch = Scratch::new("faults-agent-token").unwrap();
    let cluster = start_secured(&scratch);
    let peer = ClusterSpec::new("peer").start(&scratch);
    mesh::peer(&cluster, &peer);
    cluster.export(&["api"], "peer");
    register_api(cluster.agent());
    expect_stale(peer.agent(), "&peer=dc", false);
    let server = cluster.datacenter.agent("dc-s1");
    let set_token = |node: &str| {
        let token = cluster.create_token(&[], &format!("node \"{node}\" {{ policy = \"write\" }}"));
        cluster.request("PUT", "/v1/agent/token/agent", &json!({"Token": token.secret}));
    };

    set_token("other");
    expect(server, &["agent-token.denied"], &["node identity dc-c1:dc", "marked stale"]);
    expect_stale(server, "", true);
    expect_stale(peer.agent(), "&peer=dc", true);
    system::resolve(peer.agent(), "api.service.dc.peer.consul").unwrap();

    let rules = "operator = \"read\"\nkeyring = \"read\"\nagent \"dc-s1\" { policy = \"read\" }\n";
    let flag = |more: &str| {
        format!("-token={}", cluster.create_token(&[], &[rules, more].concat()).secret)
    };
    let reads_nodes = flag("node_prefix \"\" { policy = \"read\" }");
    let codes = [
        "agent.not-checked",
        "health.stale",
        "mesh.not-checked",
        "reference.not-checked",
        "token.not-checked",
    ];
    let text = expect_with(server, &[&reads_nodes], &codes, &["dc-c1", "agent:read"]);
    assert!(!text.contains("node:write"), "{text}");
    let codes =
        ["member.not-checked", "mesh.not-checked", "reference.not-checked", "token.not-checked"];
    let text = expect_with(server, &[&flag("")], &codes, &[]);
    assert!(!text.contains("dc-c1"), "{text}");

    set_token("dc-c1");
    expect_stale(peer.agent(), "&peer=dc", false);
    expect(server, &[], &[]);
    drop(peer);
    expect(
        cluster.agent(),
        &["failure.peering", "peering.disconnected"],
        &["consul peering doctor"],
    );
}

#[test]
fn logged_failures_and_refused_joins_are_findings_until_they_end() {
    let scratch = Scratch::new("faults-logged").unwrap();
    let mut cluster = start_secured(&scratch);
    let dc = &mut cluster.datacenter;
    let sink = format!("127.0.0.1:{}", ports::free_port());
    let watch = r#"watches = [{ type = "nodes"  args = ["sh", "-c", "test -e ready", "hidden"] }]"#;
    let hcl =
        format!("log_level = \"error\"\ntelemetry {{ statsite_address = \"{sink}\" }}\n{watch}\n");
    dc.add_client("dc-c2", &hcl);
    let file = scratch.path("dc-c2.hcl");
    let valid = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{valid}\nno_such_key = 1")).unwrap();
    assert!(!dc.agent("dc-c2").cli(&["reload"]).unwrap().status.success());
    let codes = ["failure.reload", "failure.telemetry", "failure.watch-handler"];
    let text = expect(dc.agent("dc-c1"), &codes, &["dc-c2 could not reload", "no_such_key", &sink]);
    assert!(!text.contains("hidden"), "{text}");
    let _collector = TcpListener::bind(&sink).unwrap();
    fs::write(&file, valid).unwrap();
    scratch.write("ready", "").unwrap();
    assert!(dc.agent("dc-c2").cli(&["reload"]).unwrap().status.success());
    expect(dc.agent("dc-c1"), &[], &[]);

    // Only the client agent that they contact sees these joins.
    let contact = dc.specs["dc-c2"].serf_lan_port;
    let id = fs::read_to_string(dc.data_dir("dc-c1").join("node-id")).unwrap();
    let joiners = ["DC-C1", "same-id", "elsewhere"];
    for node in joiners {
        let spec = dc.define(node, Role::Client);
        spec.join_ports = vec![contact];
        match node {
            "same-id" => spec.extra_hcl += &format!("node_id = \"{}\"\n", id.trim()),
            "elsewhere" => "other".clone_into(&mut spec.datacenter),
            _ => {}
        }
    }
    dc.launch_all();
    let texts = ["dc-c2 refuses", "set another node_name", "Delete node-id", "datacenter 'other'"];
    expect(dc.agent("dc-s1"), &["join.refused"], &texts);
    let own = expect(dc.agent("DC-C1"), &["quorum.no-servers"], &["set another node_name"]);
    assert!(!own.contains("Start the servers"), "{own}");
    for node in joiners {
        dc.kill(node);
        let port = dc.specs.remove(node).unwrap().serf_lan_port;
        dc.define(&format!("fixed-{port}"), Role::Client).serf_lan_port = port;
    }
    dc.launch_all();
    expect(dc.agent("dc-s1"), &[], &[]);

    for line in ["tls ca create", "tls cert create -client -days 1"] {
        let mut command = product_tests::agent::consul_command(&dc.specs["dc-s1"].binary);
        assert!(
            command
                .args(line.split(' '))
                .current_dir(scratch.dir())
                .output()
                .unwrap()
                .status
                .success()
        );
    }
    let files =
        r#"cert_file = "dc1-client-consul-0.pem"  key_file = "dc1-client-consul-0-key.pem""#;
    dc.add_client("dc-c3", &format!("tls {{ grpc {{ {files} }} }}\nports {{ grpc_tls = -1 }}"));
    let sidecar = json!({"Name": "web", "Port": 1, "Connect": {"SidecarService": {}}}).to_string();
    dc.agent("dc-c3").request("PUT", "/v1/agent/service/register", &sidecar).unwrap();
    expect(
        dc.agent("dc-c1"),
        &["certificate.expiring", "proxy.never-connected", "settings.no-grpc"],
        &["`consul reload`", "Do this on dc-c3", "dc-c3 has no gRPC port"],
    );
    dc.agent("dc-c3").request("PUT", "/v1/agent/service/deregister/web", "").unwrap();

    let outsider = dc.define("other-key", Role::Client);
    outsider.join_ports = vec![contact];
    outsider.extra_hcl = ENCRYPT.replacen('Y', "Z", 1);
    dc.launch_all();
    expect(
        dc.agent("dc-s1"),
        &["certificate.expiring", "gossip.undecryptable"],
        &["dc-c2 could not decrypt"],
    );
}
