//! The record of changes in a cluster of three servers.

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
