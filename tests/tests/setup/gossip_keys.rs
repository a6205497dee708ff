//! The gossip keys that the servers manage, and their rotation after the removal of a host.

use std::{fs, path::Path};

use product_tests::{
    binary,
    hosts::{self, Host, TIMEOUT},
    poll,
};

const OTHER_KEY: &str = "qxycTi/SsePj/TZzCBmNXw==";

/// Returns the keys in the host's keyring file, the primary key first.
fn keys(host: &Host) -> Vec<String> {
    let text = fs::read_to_string(host.data_dir().join("serf/local.keyring")).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Waits until the hosts share one key that is not `old`, and returns it.
#[track_caller]
fn await_new_key(hosts: &[&Host], old: &str) -> String {
    let probe = || {
        let rings: Vec<_> = hosts.iter().map(|host| keys(host)).collect();
        let is_new =
            rings.iter().all(|ring| ring.len() == 1 && *ring == rings[0] && ring[0] != old);
        is_new.then(|| rings[0][0].clone()).ok_or("the hosts do not share a new key")
    };
    poll::until(TIMEOUT, probe).unwrap()
}

fn await_managed(host: &Host) {
    host.eventually(&format!("cat {}/serf/managed.json", host.data_dir().display()), ":8300");
}

fn start_agent(host: &Host, program: &Path) {
    let config = host.config_dir();
    host.start(&format!("{} agent -config-dir {}", program.display(), config.display()));
}

fn restart(host: &Host) {
    host.kill();
    start_agent(host, Path::new("consul"));
}

/// Sets up one server with these client agents, and returns the management token.
fn set_up(server: &Host, clients: &[&Host]) -> String {
    let tokens = server.init("").join_tokens();
    for client in clients {
        client.join(tokens.last().unwrap());
        await_managed(client);
    }
    server.ok("cat .config/consul/tokens/management.token").trim().to_owned()
}

#[test]
fn removal_replaces_the_key_and_a_stopped_agent_catches_up_without_gossip() {
    hosts::test(|network| {
        let [s1, c1, stopped, gone] = network.hosts(["s1", "c1", "stopped", "gone"]);
        let token = set_up(&s1, &[&c1, &stopped, &gone]);
        let first = keys(&s1).remove(0);
        s1.ok("consul snapshot save before.snap");

        // A change at a client agent goes through the leader, and a listing finds both keys.
        c1.ok(&format!("consul keyring -token {token} -install {OTHER_KEY}"));
        assert_eq!(keys(&stopped), [first.as_str(), OTHER_KEY]);
        s1.eventually("consul keyring -list", &format!("{OTHER_KEY} [4/4]"));

        stopped.kill();
        s1.ok("consul cluster remove -force -wait=0 gone");
        let second = await_new_key(&[&s1, &c1], &first);
        assert_ne!(second, OTHER_KEY);
        assert!(!keys(&gone).contains(&second));
        s1.eventually("consul keyring -list 2>&1", "failed members were skipped: stopped");
        assert!(!s1.ok("consul members -status=alive").contains("gone"));

        // The archive has the first key, and the stopped agent knows no other.
        s1.ok("consul snapshot restore before.snap");
        [&s1, &c1, &stopped].into_iter().for_each(restart);
        assert_eq!(await_new_key(&[&s1, &c1, &stopped], &first), second);
        s1.eventually("consul members -status=alive | grep -c alive", "3");
    });
}

/// Runs the client agent `older` from `program` without `agent_ca`, and removes another host.
fn rotate_with_an_agent_that_needs_queries(program: &Path) {
    hosts::test(|network| {
        let [s1, older, gone] = network.hosts(["s1", "older", "gone"]);
        let token = set_up(&s1, &[&older, &gone]);
        let first = keys(&s1).remove(0);
        older.kill();
        older.ok(&format!(
            "sed -i '/^agent_ca/,/^}}/d' {}/cluster.hcl",
            older.config_dir().display()
        ));
        older.extra_hcl("disable_update_check = true");
        start_agent(&older, program);
        older.eventually(&format!("consul kv put -token {token} key value"), "Success");
        s1.eventually("consul members -detailed | grep older | grep -vc fetches_keys", "1");

        gone.kill();
        let report = s1.run("consul cluster remove -force gone").text();
        assert!(report.contains("older agents: older"), "{report}");
        assert!(!report.contains("has not reached"), "{report}");
        let second = await_new_key(&[&s1, &older], &first);
        s1.eventually("consul keyring -list", &format!("{second} [2/2]"));
    });
}

#[test]
fn agent_without_the_agent_ca_gets_the_new_key_by_query() {
    rotate_with_an_agent_that_needs_queries(Path::new("consul"));
}

#[test]
#[ignore = "release: upgrade"]
fn agent_of_the_last_release_gets_the_new_key_by_query() {
    rotate_with_an_agent_that_needs_queries(&binary::last_release());
}

#[test]
#[ignore = "release: consul"]
fn consul_agent_gets_the_new_key_by_query() {
    rotate_with_an_agent_that_needs_queries(&binary::oracle());
}

#[test]
#[ignore = "release: repetitions"]
fn server_that_missed_the_rotation_returns_and_the_setting_ends_the_management() {
    hosts::test(|network| {
        let [s1, s2, s3, gone] = network.hosts(["s1", "s2", "s3", "gone"]);
        let tokens = s1.init("-servers 3").join_tokens();
        s2.join(&tokens[0]);
        s3.join(&tokens[0]);
        gone.join(&tokens[1]);
        s1.eventually("consul operator raft list-peers | grep -c true", "3");
        await_managed(&s3);
        let first = keys(&s1).remove(0);
        s3.kill();
        s1.eventually("consul cluster remove -force -wait=0 gone; echo $?", "0");
        let second = await_new_key(&[&s1, &s2], &first);

        [&s1, &s2, &s3].into_iter().for_each(restart);
        let servers = [&s1, &s2, &s3];
        await_new_key(&servers, &first);
        s1.eventually("consul keyring -list", "[3/3]");

        for server in servers {
            server.extra_hcl("agent_ca { manage_keyring = false }");
            restart(server);
        }
        for server in servers {
            let file = server.data_dir().join("serf/managed.json");
            server.eventually(&format!("cat {}", file.display()), r#""servers":[]"#);
        }
        assert_eq!(keys(&s3), [second]);
    });
}
