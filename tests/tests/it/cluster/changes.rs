//! The record of changes, and the history of config entries, in a cluster of three servers.

use product_tests::cluster::Datacenter;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

const TOKEN: &str = "5b0c7a52-61f4-4d0e-9d53-3f1f6c0a7e11";

#[test]
fn record_names_the_token_and_survives_a_restore_an_election_and_a_restart() {
    let scratch = Scratch::new("changes").unwrap();
    let hcl = format!(
        "acl {{ enabled = true  default_policy = \"allow\"  \
         tokens {{ initial_management = \"{TOKEN}\" }} }}\n"
    );
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, &hcl);
    dc.set_token(TOKEN);
    let follower = dc.followers()[0];
    let own = dc.wait("ACLs are ready", || follower.request_json("GET", "/v1/acl/token/self", ""));
    let accessor = own["AccessorID"].as_str().unwrap();
    let run = |command: &str, code: i32| {
        let output = follower.cli(&command.split(' ').collect::<Vec<_>>()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{command}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    run("snapshot save before.snap", 0);
    let entry = json!({"Kind": "service-defaults", "Name": "api", "Meta": {"k": "hunter2"}});
    follower.request_json("PUT", "/v1/config", &entry.to_string()).unwrap();
    run("acl role create -name deploy -service-identity web", 0);
    run("snapshot restore before.snap", 0);

    let table = run("troubleshoot changes -since 1h", 0);
    for (object, action) in [
        ("service-defaults api", "created"),
        ("acl-role deploy", "created"),
        ("cluster", "restored"),
    ] {
        let is_row = |line: &str| [object, action, accessor].iter().all(|it| line.contains(*it));
        assert!(table.lines().any(is_row), "{object}: {table}");
    }
    assert_eq!(run("troubleshoot changes -service api", 0).lines().count(), 2);
    let all = run("troubleshoot changes -format=json", 0);
    assert!(!all.contains("hunter2") && !all.contains(TOKEN), "{all}");
    let anonymous = run("troubleshoot changes -token anonymous", 0);
    assert!(anonymous.contains("service-defaults api"), "{anonymous}");
    assert!(!anonymous.contains(accessor) && !anonymous.contains("deploy"), "{anonymous}");
    run("troubleshoot changes -since yesterday", 2);
    run("troubleshoot changes -kind kv", 2);

    let path = "/v1/operator/changes";
    let expected = follower.request_json("GET", path, "").unwrap();
    let killed = dc.kill_leader();
    dc.launch(&killed);
    for server in dc.servers() {
        assert_eq!(dc.wait("a leader", || server.request_json("GET", path, "")), expected);
    }
}

#[test]
fn rollback_undoes_a_write_an_intention_and_a_deletion_also_after_an_election() {
    let scratch = Scratch::new("rollback").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    // Returns the standard output and the standard error.
    let run = |dc: &Datacenter, command: &str, code: i32| {
        let output = dc.followers()[0].cli(&command.split(' ').collect::<Vec<_>>()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{command}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let expect = |dc: &Datacenter, command: &str, code: i32, parts: &[&str]| {
        let output = run(dc, command, code);
        assert!(parts.iter().all(|part| output.contains(part)), "{command}: {output}");
    };
    let export = |dc: &Datacenter, service: &str| {
        let services = json!([{"Name": service, "Consumers": [{"Peer": "acme"}]}]);
        let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
        dc.followers()[0].request_json("PUT", "/v1/config", &entry.to_string()).unwrap();
    };
    let exports = "-kind exported-services -name default";
    let history = format!("config history {exports}");
    let rollback = format!("config rollback {exports}");
    let read = format!("config read {exports}");

    run(&dc, "peering generate-token -name acme", 0);
    expect(&dc, &history, 1, &["does not exist"]);
    export(&dc, "updates");
    expect(&dc, &rollback, 1, &["never deletes", "consul config delete"]);
    export(&dc, "reports");
    let killed = dc.kill_leader();
    dc.launch(&killed);
    let path = "/v1/config-history/exported-services/default";
    for server in dc.servers() {
        dc.wait("a leader", || server.request_json("GET", path, ""));
    }
    expect(&dc, &history, 0, &["(current)\n  + reports to peer acme\n  - updates to peer acme\n"]);
    let listed = run(&dc, &format!("{history} -format json"), 0);
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let second = &listed["Versions"][0]["Version"];

    let arguments = format!("{rollback} -dry-run");
    let dry_run = dc.followers()[0].cli(&arguments.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(String::from_utf8_lossy(&dry_run.stdout).contains("+ updates to"), "{dry_run:?}");
    expect(&dc, &read, 0, &["reports"]);
    expect(&dc, &rollback, 0, &["rolled back to version", "Granted access", "updates"]);
    expect(&dc, &read, 0, &["updates"]);
    run(&dc, &format!("config delete {exports}"), 0);
    run(&dc, &format!("{rollback} -version {second}"), 0);
    expect(&dc, &read, 0, &["reports"]);
    expect(&dc, &format!("{rollback} -version {second}"), 1, &["already equals"]);
    expect(&dc, &format!("{rollback} -version 1"), 1, &["version 1 is not saved"]);
    expect(&dc, &format!("{rollback} -version last"), 1, &["Invalid -version"]);
    expect(&dc, &format!("{history} -purge"), 0, &["History purged"]);
    expect(&dc, &rollback, 1, &["no version is saved"]);
    expect(&dc, "config history -kind inline-certificate -name c", 1, &["private keys"]);

    let intentions = "-kind service-intentions -name api";
    run(&dc, "intention create -meta owner=shop web api", 0);
    run(&dc, "intention delete web api", 0);
    expect(&dc, &format!("config history {intentions}"), 0, &["deleted", "- allow web"]);
    expect(&dc, &format!("config rollback {intentions}"), 0, &["metadata from the legacy API"]);
    expect(&dc, "intention get web api", 0, &["allow"]);

    // A saved version must pass today's validation.
    let protocol = |name: &str| json!({"Kind": "service-defaults", "Name": "db", "Protocol": name});
    let splitter = json!({"Kind": "service-splitter", "Name": "db", "Splits": [{"Weight": 100}]});
    for entry in [protocol("tcp"), protocol("http"), splitter] {
        dc.followers()[0].request_json("PUT", "/v1/config", &entry.to_string()).unwrap();
    }
    expect(&dc, "config rollback -kind service-defaults -name db", 1, &["tcp"]);
    run(&dc, "snapshot save all.snap", 0);
    run(&dc, "snapshot restore all.snap", 0);
    expect(&dc, "config rollback -kind service-defaults -name db", 1, &["no earlier version"]);
}
