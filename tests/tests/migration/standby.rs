//! Standby servers, imports and rollbacks, without Consul.

use std::{fs, path::Path, process::Output};

use product_tests::{
    agent::{Agent, Role, consul_command},
    binary::{self, Build},
    cluster::{Datacenter, FAST_TIMERS},
    dns, http,
    peers::Cluster,
    ports, project,
    scratch::Scratch,
};
use serde_json::{Value, json};

const TOKEN: &str = "aaaaaaaa-0000-4000-8000-00000000000a";
const ROLLBACK: &str = "/v1/operator/migration/rollback";
const SERVERS: [&str; 3] = ["amber-s1", "amber-s2", "amber-s3"];
/// An acceptor's snapshot at index 151, so the cluster dials no peer.
const RECORDED: &str = "crates/pure/state/tests/archives/1.22-accepts.snap";

fn define(scratch: &Scratch, servers: usize, has_acls: bool) -> Datacenter {
    let hcl = format!(
        "{FAST_TIMERS}acl {{ enabled = {has_acls} default_policy = \"deny\"
         tokens {{ initial_management = \"{TOKEN}\" }} }}"
    );
    let binary = binary::path(Build::Plain).unwrap();
    let mut cluster = Datacenter::new(scratch, &binary, "amber", servers, &hcl);
    cluster.set_token(TOKEN);
    cluster
}

fn plant_consul_data(cluster: &Datacenter) {
    for node in cluster.specs.keys() {
        let raft = cluster.data_dir(node).join("raft");
        fs::create_dir_all(&raft).unwrap();
        for name in ["peers.info", "raft.db"] {
            fs::write(raft.join(name), "Consul's").unwrap();
        }
    }
}

fn is_consuls(directory: &Path) -> bool {
    fs::read(directory.join("raft.db")).is_ok_and(|bytes| bytes == b"Consul's")
        && fs::read_dir(directory).is_ok_and(|files| files.count() == 2)
}

/// Waits until `node` sees `count` servers in `phase`.
fn wait_for_phase(cluster: &Datacenter, node: &str, phase: &str, count: usize) {
    wait_for_reports(cluster, node, count, |report| report["Phase"] == phase);
}

fn wait_for_reports(cluster: &Datacenter, node: &str, count: usize, test: impl Fn(&Value) -> bool) {
    cluster.wait("the servers give the expected reports", || {
        let status = cluster.agent(node).request_json("GET", ROLLBACK, "")?;
        let found = status["Servers"].as_array().unwrap().iter().filter(|it| test(it)).count();
        (found == count).then_some(()).ok_or_else(|| status.to_string())
    });
}

#[track_caller]
fn expect(agent: &Agent, request: &str, status: u16, text: &str) {
    let (method, path) = request.split_once(' ').unwrap();
    let reply = agent.request(method, path, "").unwrap();
    assert!(reply.status == status && reply.body.contains(text), "{request}: {reply:?}");
}

#[track_caller]
fn expect_exit(output: Output, code: i32, text: &str) {
    let has_text = String::from_utf8_lossy(&output.stderr).contains(text);
    assert!(output.status.code() == Some(code) && has_text, "{output:?}");
}

fn restore(agent: &Agent) -> Output {
    agent.cli(&["snapshot", "restore", project::path(RECORDED).to_str().unwrap()]).unwrap()
}

fn import(cluster: &Datacenter, node: &str, file: &Path) -> Output {
    let mut command = consul_command(&cluster.specs[node].binary);
    command.args(["migrate", "import", "-data-dir"]).arg(cluster.data_dir(node));
    command.arg(file).output().unwrap()
}

#[test]
fn standby_serves_nothing_until_a_restore_with_the_management_token() {
    let scratch = Scratch::new("standby").unwrap();
    let mut cluster = define(&scratch, 1, true);
    let (node, dns_port) = (SERVERS[0], ports::free_port());
    let spec = cluster.specs.get_mut(node).unwrap();
    (spec.role, spec.join_ports, spec.dns_port) = (Role::Bootstrap, Vec::new(), Some(dns_port));
    plant_consul_data(&cluster);
    let data = cluster.data_dir(node);
    for (directory, phase) in [("raft", "Standby"), ("raft.consul", "Joining")] {
        fs::rename(data.join("raft"), data.join(directory)).unwrap();
        cluster.launch(node);
        wait_for_phase(&cluster, node, phase, 1);
        let agent = cluster.agent(node);
        for (method, path) in [
            ("GET", "/v1/kv/key?stale"),
            ("PUT", "/v1/kv/key"),
            ("PUT", "/v1/acl/bootstrap"),
            ("GET", "/v1/health/service/web?stale"),
            ("GET", "/v1/connect/ca/roots"),
            ("GET", "/v1/snapshot?stale"),
        ] {
            for token in [None, Some("another"), Some(TOKEN)] {
                let reply = http::request_with_token(token, agent.spec.http_port, method, path, "");
                let reply = reply.unwrap();
                assert_eq!((reply.status, reply.body.trim()), (500, "No cluster leader"), "{path}");
            }
        }
        expect(agent, "GET /v1/status/leader", 200, r#""""#);
        let question = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x01\0\x01";
        assert_eq!(dns::query_udp(dns_port, question).unwrap()[3] & 15, 2, "SERVFAIL");
        let mut agent = cluster.take(node);
        agent.token = None;
        expect_exit(restore(&agent), 1, "consul migrate import");
        assert!(is_consuls(&data.join(directory)));
    }
    cluster.launch(node);
    wait_for_phase(&cluster, node, "Joining", 1);
    expect_exit(restore(cluster.agent(node)), 0, "");
    expect(cluster.agent(node), "PUT /v1/kv/since", 200, "true");
    cluster.kill(node);
    expect_exit(import(&cluster, node, &project::path(RECORDED)), 1, "snapshot restore");
    // A file that was left behind must not replace later writes.
    fs::copy(project::path(RECORDED), data.join("import.snap")).unwrap();
    cluster.launch(node);
    let entries = cluster.leader().request_json("GET", "/v1/kv/since", "").unwrap();
    assert!(entries[0]["CreateIndex"].as_u64() > Some(151), "{entries}");
    expect(cluster.leader(), "GET /v1/peering/basalt", 200, "basalt");
}

#[test]
fn import_file_of_a_single_server_is_used_only_with_its_fence() {
    let scratch = Scratch::new("lifted-fence").unwrap();
    let mut cluster = define(&scratch, 1, true);
    let node = SERVERS[0];
    let spec = cluster.specs.get_mut(node).unwrap();
    (spec.role, spec.join_ports) = (Role::Bootstrap, Vec::new());
    plant_consul_data(&cluster);
    expect_exit(import(&cluster, node, &project::path(RECORDED)), 0, "");
    let (fence, data) = (scratch.path("fence"), cluster.data_dir(node));
    std::os::unix::fs::symlink(&fence, data.join("import.fence")).unwrap();
    cluster.launch(node);
    wait_for_reports(&cluster, node, 1, |it| it["Problem"].to_string().contains("may lack writes"));
    assert!(is_consuls(&data.join("raft")));
    fs::write(fence, "").unwrap();
    wait_for_phase(&cluster, node, "Active", 1);
    let report = http::request_with_token(None, cluster.specs[node].http_port, "GET", ROLLBACK, "");
    assert_eq!(report.unwrap().status, 403);
    // Agents that kept running may have seen indexes far above that of the snapshot.
    expect(cluster.leader(), "PUT /v1/kv/since", 200, "true");
    let entries = cluster.leader().request_json("GET", "/v1/kv/since", "").unwrap();
    assert!(entries[0]["CreateIndex"].as_u64() > Some(36_000_000), "{entries}");
}

#[test]
fn failed_attempt_puts_consuls_data_back_and_import_files_form_one_cluster() {
    let scratch = Scratch::new("import").unwrap();
    let mut cluster = define(&scratch, 3, false);
    plant_consul_data(&cluster);
    let [first, second, third] = SERVERS;
    cluster.launch(first);
    wait_for_phase(&cluster, first, "Standby", 1);
    expect_exit(restore(cluster.agent(first)), 1, "1 of 3 servers");
    cluster.launch_all();
    wait_for_phase(&cluster, first, "Standby", 3);
    fs::create_dir(cluster.data_dir(third).join("raft.standby/pledge.json.new")).unwrap();
    expect_exit(restore(cluster.agent(first)), 1, third);
    cluster.wait("Consul's data is in place", || {
        let moved = SERVERS.iter().find(|node| !is_consuls(&cluster.data_dir(node).join("raft")));
        moved.map_or(Ok(()), |node| Err(node.to_string()))
    });

    SERVERS.iter().for_each(|node| cluster.kill(node));
    expect_exit(import(&cluster, first, &project::path("Cargo.toml")), 1, "not a snapshot");
    for node in [first, second] {
        expect_exit(import(&cluster, node, &project::path(RECORDED)), 0, "");
    }
    cluster.launch_all();
    cluster.wait_for_voters(3);
    for node in SERVERS {
        expect(cluster.agent(node), "GET /v1/peering/basalt?stale", 200, "basalt");
        assert!(is_consuls(&cluster.data_dir(node).join("raft.consul")));
    }
    cluster.assert_equal_state();
}

#[test]
fn rollback_is_cancelled_resumed_after_a_crash_and_followed_by_another_import() {
    let scratch = Scratch::new("rollback").unwrap();
    let mut cluster = define(&scratch, 3, true);
    cluster.launch_all();
    cluster.wait_for_voters(3);
    let (begin, cancel) = (&format!("PUT {ROLLBACK}"), &format!("DELETE {ROLLBACK}"));
    let leader = &cluster.leader().spec.node.clone();
    let [blocked, crashed] = &[0, 1].map(|number| cluster.followers()[number].spec.node.clone());
    let session = json!({"TTL": "1h", "NodeChecks": []}).to_string();
    let session = cluster.leader().request_json("PUT", "/v1/session/create", &session).unwrap();
    let session = session["ID"].as_str().unwrap();
    let acquire = &format!("PUT /v1/kv/lock?acquire={session}");
    // A file in the place of the staging directory fails that server's export.
    let obstacle = cluster.data_dir(blocked).join("raft.export");
    fs::write(&obstacle, "").unwrap();
    expect(cluster.agent(crashed), begin, 200, "Warnings");
    expect(cluster.leader(), acquire, 500, "writes are frozen");
    expect(cluster.leader(), &format!("PUT /v1/session/renew/{session}"), 200, session);
    wait_for_reports(&cluster, leader, 1, |report| report["Problem"].is_string());
    expect(cluster.leader(), cancel, 200, "");
    expect(cluster.leader(), acquire, 200, "true");
    wait_for_phase(&cluster, leader, "Active", 3);

    expect(cluster.leader(), begin, 200, "Warnings");
    wait_for_reports(&cluster, leader, 2, |report| report["Export"].is_string());
    let save = ["snapshot", "save", "-format=consul", "frozen.snap"];
    expect_exit(cluster.leader().cli(&save).unwrap(), 0, "");
    SERVERS.iter().for_each(|node| cluster.kill(node));
    fs::remove_file(obstacle).unwrap();
    let before_seal = scratch.path("before-seal");
    let mut copy = std::process::Command::new("cp");
    assert!(
        copy.arg("-a").arg(cluster.data_dir(crashed)).arg(&before_seal).status().unwrap().success()
    );
    cluster.launch_all();
    wait_for_phase(&cluster, leader, "Exported", 3);
    // A server that missed the seal finds no leader, and learns of it from the other servers.
    cluster.kill(crashed);
    fs::remove_dir_all(cluster.data_dir(crashed)).unwrap();
    fs::rename(before_seal, cluster.data_dir(crashed)).unwrap();
    cluster.launch(crashed);
    wait_for_phase(&cluster, crashed, "Exported", 3);
    expect(cluster.agent(leader), cancel, 409, "cannot be cancelled");
    let mut consul = crate::rpc::client::Session::new(cluster.agent(leader));
    let request = json!({"Datacenter": "amber"});
    assert_eq!(consul.call("Status.Peers", &request).unwrap().as_array().map(Vec::len), Some(3));
    assert!(consul.call("Status.Leader", &request).unwrap_err().contains("No cluster leader"));
    expect(cluster.agent(leader), "GET /v1/kv/lock", 500, "No cluster leader");
    let exports = SERVERS.map(|node| {
        let mut snapshots = fs::read_dir(cluster.data_dir(node).join("raft/snapshots")).unwrap();
        let snapshot = snapshots.next().unwrap().unwrap().path();
        ["meta.json", "state.bin"].map(|name| fs::read(snapshot.join(name)).unwrap())
    });
    assert!(exports.iter().all(|export| *export == exports[0]), "the exports differ");
    migrate_again(cluster, &scratch.path("frozen.snap"), session);
}

#[test]
fn rollback_names_foreign_settings_and_keeps_stale_reads_on_the_last_server() {
    let scratch = Scratch::new("rollback-reads").unwrap();
    let mut cluster = define(&scratch, 3, true);
    let [last, other, third] = SERVERS;
    let portable = cluster.specs[third].extra_hcl.clone();
    cluster.specs.get_mut(third).unwrap().extra_hcl +=
        "\nxds { allowed_cidrs = [\"10.0.0.0/8\"] }\ndefault_intention_policy = \"deny\"\n";
    cluster.launch_all();
    cluster.wait_for_voters(3);
    let dry_run = &format!("GET {ROLLBACK}?dry-run");
    let (begin, older) = (&format!("PUT {ROLLBACK}"), &format!("{dry_run}&consul-version=1.17"));
    expect(cluster.agent(last), dry_run, 409, "with xds.allowed_cidrs on");
    expect(
        cluster.agent(last),
        older,
        409,
        "with default_intention_policy and xds.allowed_cidrs on",
    );
    expect(cluster.agent(last), begin, 409, third);
    cluster.kill(third);
    cluster.specs.get_mut(third).unwrap().extra_hcl = portable;
    cluster.launch(third);
    let dry_run = format!("{ROLLBACK}?dry-run");
    cluster.wait("the dry run passes", || cluster.agent(last).request_json("GET", &dry_run, ""));
    let anonymous = |path: &str| {
        http::request_with_token(None, cluster.specs[last].http_port, "GET", path, "").unwrap()
    };
    assert_eq!(anonymous(&dry_run).status, 403);
    cluster.wait("writes continue", || cluster.agent(last).request_json("PUT", "/v1/kv/key", "1"));

    cluster.wait("the rollback begins", || cluster.agent(last).request_json("PUT", ROLLBACK, ""));
    wait_for_phase(&cluster, last, "Exported", 3);
    expect(cluster.agent(last), "GET /v1/kv/key?stale&raw", 200, "1");
    assert_eq!(anonymous("/v1/kv/key?stale").status, 403);
    let read = |cluster: &Datacenter, node: &str| {
        let request =
            json!({"Datacenter": "amber", "Key": "key", "Token": TOKEN, "AllowStale": true});
        crate::rpc::client::Session::new(cluster.agent(node)).call("KVS.Get", &request)
    };
    assert_eq!(read(&cluster, last).unwrap()["Entries"][0]["Value"], "1");
    cluster.wait("the other servers send Consul's agents away", || match read(&cluster, other) {
        Err(error) if error.contains("No cluster leader") => Ok(()),
        outcome => Err(format!("{outcome:?}")),
    });
    cluster.kill(last);
    cluster.wait("they serve again without the last server", || read(&cluster, other));
}

/// Forms the cluster from a majority. The last server has no credential, so it needs approval.
fn migrate_again(mut cluster: Datacenter, snapshot: &Path, session: &str) {
    SERVERS.iter().for_each(|node| cluster.kill(node));
    cluster.specs.values_mut().for_each(|spec| spec.role = Role::Server);
    let [first, second, last] = SERVERS;
    expect_exit(import(&cluster, first, snapshot), 0, "");
    cluster.launch(first);
    cluster.launch(second);
    cluster.wait_for_voters(2);
    let spec = cluster.specs.get_mut(last).unwrap();
    spec.extra_hcl = format!("{FAST_TIMERS}acl {{ enabled = true }}");
    let approve = format!("POST /v1/operator/raft/approve-peer?address={}", spec.server_address());
    cluster.launch(last);
    cluster.wait_for_log(last, "is not admitted", 1);
    expect(cluster.agent(last), "GET /v1/kv/lock?stale", 500, "No cluster leader");
    expect(cluster.agent(first), &approve, 200, "");
    cluster.wait_for_voters(3);
    expect(cluster.agent(last), "GET /v1/kv/lock", 200, session);
    cluster.assert_equal_state();
    cluster.kill(last);
    expect(cluster.leader(), &format!("PUT {ROLLBACK}"), 409, last);
    expect(cluster.leader(), "PUT /v1/kv/after", 200, "true");
    let id = fs::read_to_string(cluster.data_dir(last).join("node-id")).unwrap();
    let response = cluster.wait("the rollback begins without the last server", || {
        cluster.leader().request("PUT", &format!("/v1/agent/force-leave/{last}"), "")?;
        cluster.leader().request_json("PUT", ROLLBACK, "")
    });
    assert!(response["Warnings"].to_string().contains(id.trim()), "{response}");
}

#[test]
fn grpc_port_is_announced_only_to_its_users_and_withdrawn_by_a_rollback() {
    let scratch = Scratch::new("rollback-peers").unwrap();
    let mut cluster = define(&scratch, 3, true);
    for spec in cluster.specs.values_mut() {
        spec.grpc_port = Some(ports::free_port());
        spec.extra_hcl += "\naddresses { grpc = \"0.0.0.0\" }\n";
    }
    cluster.launch_all();
    cluster.wait_for_voters(3);
    // The leader must learn the port from the server that relays the stream.
    let follower = cluster.followers()[0];
    let generate = |name: &str, port: u16| {
        let body =
            json!({"PeerName": name, "ServerExternalAddresses": [format!("127.0.0.1:{port}")]});
        let request = || follower.request_json("POST", "/v1/peering/token", &body.to_string());
        cluster.wait("a token is generated", request)["PeeringToken"].as_str().unwrap().to_owned()
    };
    let connect = |name: &'static str, port: u16| {
        let peer = Cluster::start(&scratch, &follower.spec.binary, name, "amber");
        peer.establish(&generate(name, port));
        peer.assert_synced();
        peer
    };
    let wait_for_ports = |peer: &Cluster, ports: &[u16]| {
        peer.wait_for("/v1/peering/amber", &format!("the peer holds {ports:?}"), |row| {
            let held = row["PeerServerAddresses"].as_array().unwrap();
            held.len() == ports.len()
                && ports.iter().all(|port| held.contains(&json!(format!("127.0.0.1:{port}"))))
        });
    };
    let tls: Vec<u16> = cluster.specs.values().map(|spec| spec.grpc_tls_port).collect();
    let mut all = tls.clone();
    all.extend(cluster.specs.values().filter_map(|spec| spec.grpc_port));
    let usual = connect("usual", follower.spec.grpc_tls_port);
    let firewalled = connect("firewalled", follower.spec.grpc_port.unwrap());
    generate("absent", follower.spec.grpc_tls_port);
    wait_for_ports(&usual, &tls);
    wait_for_ports(&firewalled, &all);

    let dry_run = format!("{ROLLBACK}?dry-run");
    for server in cluster.servers() {
        cluster.wait("the dry run names the peers that hold the port", || {
            let text = server.request_json("GET", &dry_run, "")?.to_string();
            let expected = ["peer firewalled may depend", "peer absent is not", "peer usual"];
            (expected.map(|it| text.contains(it)) == [true, true, false]).then_some(()).ok_or(text)
        });
    }
    expect(follower, &format!("PUT {ROLLBACK}"), 200, "peer firewalled may depend");
    wait_for_phase(&cluster, &follower.spec.node, "Exported", 3);
    wait_for_ports(&firewalled, &tls);
}

#[test]
fn force_leave_at_a_client_removes_a_node_that_the_server_never_saw_alive() {
    let scratch = Scratch::new("force-leave-unknown").unwrap();
    let binary = binary::path(Build::Plain).unwrap();
    let mut cluster = Datacenter::start(&scratch, &binary, "amber", 1, "");
    cluster.add_client("witness", "");
    cluster.add_client("dead", "");
    let wait_for_list = |cluster: &Datacenter, path: &str, test: fn(&[Value]) -> bool| {
        cluster
            .agent("witness")
            .wait_for(path, path, |it| it.as_array().is_some_and(|it| test(it)));
    };
    wait_for_list(&cluster, "/v1/health/node/dead", |checks| !checks.is_empty());
    wait_for_list(&cluster, "/v1/agent/members", |members| members.len() == 3);
    cluster.kill("dead");
    wait_for_list(&cluster, "/v1/agent/members", |members| {
        members.iter().any(|it| it["Name"] == "dead" && it["Status"] == 4)
    });
    cluster.kill(SERVERS[0]);
    cluster.launch(SERVERS[0]);
    cluster.leader().wait_for("/v1/agent/members", "the server has rejoined", |members| {
        members.as_array().unwrap().iter().any(|it| it["Name"] == "witness" && it["Status"] == 1)
    });
    wait_for_list(&cluster, "/v1/catalog/nodes", |nodes| nodes.len() == 3);
    expect(cluster.agent("witness"), "PUT /v1/agent/force-leave/dead", 200, "");
    wait_for_list(&cluster, "/v1/catalog/nodes", |nodes| nodes.len() == 2);
}
