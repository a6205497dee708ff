//! Hosts from `cluster init` that return with old credentials, or without some of their files.

use std::{fs, thread};

use model::agent_ca::READMISSION_STEPS;
use product_tests::{
    diagnosis::DOCTOR,
    hosts::{self, Host, Job, TIMEOUT},
    poll,
};

const HCL: &str = r#"performance { raft_multiplier = 2 }
    autopilot { server_stabilization_time = "200ms" }"#;

/// Sets up three voters, and returns the management token.
fn set_up([first, second, third]: [&Host; 3]) -> String {
    [first, second, third].iter().for_each(|host| host.extra_hcl(HCL));
    let tokens = first.init("-servers 3").join_tokens();
    grow(first, [second, third], &tokens[0])
}

/// Adds two voters, and returns the management token.
fn grow(first: &Host, others: [&Host; 2], join_token: &str) -> String {
    thread::scope(|scope| {
        for host in others {
            scope.spawn(move || host.join(join_token));
        }
    });
    first.eventually("consul operator raft list-peers | grep -c true", "3");
    first.ok("cat .config/consul/tokens/management.token").trim().to_owned()
}

fn start_agent(host: &Host) -> Job {
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()))
}

fn start_from_image(host: &Host) -> Job {
    host.kill();
    host.ok(&format!("rm -r {0} && cp -a image {0}", host.data_dir().display()));
    start_agent(host)
}

fn read(host: &Host, file: &str) -> String {
    fs::read_to_string(host.data_dir().join(file)).unwrap_or_default()
}

#[track_caller]
fn wait(what: &str, is_met: impl Fn() -> bool) {
    poll::until(TIMEOUT, || is_met().then_some(()).ok_or(what)).unwrap();
}

#[test]
fn old_image_regains_its_tokens_and_needs_the_printed_steps_after_a_new_ca() {
    hosts::test(|network| {
        let [s1, s2, s3] = network.hosts(["s1", "s2", "s3"]);
        let token = set_up([&s1, &s2, &s3]);
        let host_id = || pki::pem_host(&read(&s3, "agent-tls/server.pem"));
        let own_id = host_id().unwrap();
        s3.kill();
        s3.ok(&format!("cp -a {} image", s3.data_dir().display()));
        start_agent(&s3);
        s1.ok("consul cluster rotate-tokens s3");
        let rotated = read(&s3, "acl-tokens.json");
        assert!(rotated.contains("dns"));
        let has_tokens = || read(&s3, "acl-tokens.json") == rotated;
        start_from_image(&s3);
        wait("the current tokens", has_tokens);

        s1.ok("consul cluster rotate-ca");
        for host in [&s1, &s2] {
            wait("the end of the old CA", || read(host, "agent-tls/ca.pem").contains("Revision 4"));
        }
        start_from_image(&s3).wait_for(READMISSION_STEPS);
        // Only s3 lacks a leader.
        let doctor = format!("{DOCTOR} -token {token}");
        s1.wait_for_finding(&doctor, 0, "server.unreachable", READMISSION_STEPS);
        s3.wait_for_finding(&doctor, 1, "server.unreachable", READMISSION_STEPS);
        assert!(!has_tokens(), "old credentials must not yield new ones");

        s3.kill();
        for file in READMISSION_STEPS.split([' ', ',']).filter(|word| word.contains('/')) {
            fs::copy(s1.data_dir().join(file), s3.data_dir().join(file)).unwrap();
        }
        start_agent(&s3);
        wait("the current tokens", has_tokens);
        wait("a certificate of its own", || host_id() == Some(own_id));
    });
}

#[test]
fn old_image_of_a_client_joins_again_by_the_steps_of_doctor_and_the_manual() {
    hosts::test(|network| {
        let [s1, web] = network.hosts(["s1", "web-1"]);
        s1.init("");
        let join =
            || web.join(&s1.run("consul cluster token create -service web").join_tokens()[0]);
        join();
        web.kill();
        web.ok(&format!("cp -a {} image", web.data_dir().display()));
        start_agent(&web);
        s1.ok("consul cluster rotate-tokens web-1");
        start_from_image(&web);

        let steps = ["consul cluster remove -force web-1", "sudo consul cluster leave -force"];
        let manual = fs::read_to_string(project::path("docs/operations/keys.md")).unwrap();
        for (host, code) in [(&s1, "agent.disconnected"), (&web, "quorum.no-servers")] {
            let report = host.wait_for_finding(DOCTOR, 1, code, steps[0]);
            assert!(steps.iter().all(|step| report.contains(step) && manual.contains(step)));
            assert!(
                !report.contains("set-agent-token") && !report.contains("set a valid one"),
                "{report}"
            );
        }
        s1.ok(steps[0]);
        web.ok(steps[1].trim_start_matches("sudo "));
        join();
        s1.ok("consul cluster rotate-tokens web-1");
        s1.eventually("consul doctor", "OK: no problems found");
    });
}

#[test]
fn image_with_a_join_token_for_servers_follows_the_leader_and_saves_no_state() {
    hosts::test(|network| {
        let [s1, s2, s3] = network.hosts(["s1", "s2", "s3"]);
        [&s1, &s2, &s3].iter().for_each(|host| host.extra_hcl(HCL));
        let tokens = s1.init("-servers 3").join_tokens();
        s1.kill();
        s1.ok(&format!("cp -a {} image", s1.data_dir().display()));
        start_agent(&s1);
        s1.eventually("consul kv put early x", "Success");
        let token = grow(&s1, [&s2, &s3], &tokens[0]);
        // This write shows that the last promotion is committed.
        s1.ok("consul kv put grown x");
        s1.kill();
        s2.eventually(&format!("consul kv put -token {token} late x"), "Success");

        start_from_image(&s1).wait_for("listening for other servers");
        s1.eventually("consul kv put returned x", "Success");
        let list = format!("consul kv get -token {token} -stale -recurse");
        for host in [&s1, &s2, &s3] {
            host.eventually(&list, "early:x\ngrown:x\nlate:x\nreturned:x");
        }
        s1.eventually("consul operator raft list-peers | grep -c true", "3");
        for path in ["raft/snapshot-diverged", "raft/superseded"] {
            assert!(!s1.data_dir().join(path).exists(), "{path}");
        }
    });
}

#[test]
fn small_files_are_replaced_and_two_lost_logs_are_a_lost_quorum() {
    hosts::test(|network| {
        let [s1, s2, s3] = network.hosts(["s1", "s2", "s3"]);
        set_up([&s1, &s2, &s3]);
        let files = ["raft/cluster-secret", "serf/local.keyring"];
        s3.kill();
        for file in files {
            fs::write(s3.data_dir().join(file), "damaged").unwrap();
        }
        start_agent(&s3);
        for file in files {
            wait(file, || read(&s3, file) == read(&s1, file));
        }

        s2.kill();
        s3.kill();
        s1.eventually_exits("consul kv put key value 2>&1", 1, "No cluster leader");
        for host in [&s2, &s3] {
            fs::remove_dir_all(host.data_dir().join("raft")).unwrap();
            let log = start_agent(host).wait_for("copies the data").text();
            assert!(!log.contains("empty cluster"), "{log}");
        }
        let report = s1.wait_for_finding(DOCTOR, 1, "quorum.no-leader", "The quorum is lost");
        assert!(report.contains("1 of 3 voters work"), "{report}");
    });
}
