//! The recovery of servers with damaged Raft files, and of hosts whose files are deleted while they
//! run, in a cluster from `cluster init`.

use std::{fs, thread};

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host, Job};

const HCL: &str = r#"performance { raft_multiplier = 2 }
    autopilot { server_stabilization_time = "200ms" }"#;
const NEW_KEY: &str = "qxycTi/SsePj/TZzCBmNXw==";
const HEALTHY: &str = "OK: no problems found";

fn start_agent(host: &Host) -> Job {
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()))
}

fn kill_and_damage(host: &Host) {
    host.eventually(&format!("cat {}/raft-voters.json", host.data_dir().display()), ":8300");
    host.kill();
    fs::write(host.data_dir().join("raft/raft.db"), "damaged").unwrap();
}

/// Waits until `host` has replaced its former self. `other` has a management token.
fn assert_recovers(host: &Host, agent: &Job, other: &Host) {
    agent.wait_for("moved damaged Raft files aside");
    assert_eq!(fs::read(host.data_dir().join("raft/damaged/raft.db")).unwrap(), b"damaged");
    host.eventually("consul cluster login && echo done", "done");
    host.eventually("consul kv get -stale key", "acknowledged");
    other.eventually("consul operator raft list-peers | grep -c :8300", "3");
    other.eventually("consul operator raft list-peers | grep -c true", "3");
}

#[test]
fn servers_recover_also_after_a_new_gossip_key_and_doctor_is_ok_again() {
    hosts::test(|network| {
        let [s1, s2, s3] = network.hosts(["s1", "s2", "s3"]);
        [&s1, &s2, &s3].iter().for_each(|host| host.extra_hcl(HCL));
        let tokens = s1.init("-servers 3").join_tokens();
        thread::scope(|scope| {
            for host in [&s2, &s3] {
                scope.spawn(|| host.join(&tokens[0]));
            }
        });
        s1.eventually("consul operator raft list-peers | grep -c true", "3");
        s1.ok("consul kv put key acknowledged");
        s1.eventually("consul doctor", HEALTHY);
        s2.eventually("consul cluster login && echo done", "done");

        kill_and_damage(&s1);
        s3.kill();
        let agent = start_agent(&s1);
        agent.wait_for("not starting with damaged Raft files");
        for host in [&s1, &s2] {
            host.fails("consul doctor");
        }
        s1.wait_for_finding(DOCTOR, 2, "setup.damaged", "server s1 waits with damaged Raft files");
        s2.wait_for_finding(DOCTOR, 1, "quorum.no-leader", "");
        start_agent(&s3);
        assert_recovers(&s1, &agent, &s2);
        s2.wait_for_finding(DOCTOR, 0, "server.files-damaged", "raft/damaged on s1");
        fs::remove_dir_all(s1.data_dir().join("raft/damaged")).unwrap();
        for host in [&s2, &s1] {
            host.eventually("consul doctor", HEALTHY);
        }

        // A server that misses a change of the gossip key can reach the others only by RPC.
        s3.eventually(&format!("cat {}/serf/managed.json", s3.data_dir().display()), ":8300");
        kill_and_damage(&s3);
        s1.eventually("consul members -status=failed", "s3");
        for flag in ["-install", "-use"] {
            s1.eventually(&format!("consul keyring {flag} {NEW_KEY} && echo done"), "done");
        }
        assert_recovers(&s3, &start_agent(&s3), &s1);
    });
}

#[test]
fn hosts_whose_data_directories_are_deleted_restart_with_their_keys_and_tokens() {
    hosts::test(|network| {
        let [s1, web] = network.hosts(["s1", "web"]);
        s1.init("-https");
        web.join(&s1.run("consul cluster token create -service web").join_tokens()[0]);
        s1.ok("consul kv put key acknowledged");
        for node in ["s1", "web"] {
            s1.ok(&format!("consul cluster rotate-tokens {node}"));
        }
        s1.ok("consul cluster rotate-ca");
        for flag in ["-install", "-use"] {
            s1.eventually(&format!("consul keyring {flag} {NEW_KEY} && echo done"), "done");
        }
        // Not all of these are in memory, or needed.
        let list = "find . -type f | grep -vE 'backups/|raft/(snap|raft.db.|dam)|mesh-state|setup.lock|state/' | sort";
        let lists = [&s1, &web].map(|host| {
            let line = format!("cd {} && {list}", host.data_dir().display());
            let files = host.ok(&line);
            host.ok(&format!("mv {} deleted && rm -r deleted", host.data_dir().display()));
            (host, line, files)
        });
        for (host, line, files) in lists {
            for file in files.lines() {
                host.eventually(&line, file);
            }
        }
        s1.eventually(&format!("ls {}/raft", s1.data_dir().display()), "damaged.txt");
        for host in [&s1, &web] {
            host.kill();
            start_agent(host);
        }
        s1.eventually("consul kv get key", "acknowledged");
        s1.wait_for_finding(DOCTOR, 0, "server.files-damaged", "raft/damaged.txt on s1");
        fs::remove_file(s1.data_dir().join("raft/damaged.txt")).unwrap();
        s1.ok("consul cluster rotate-tokens web");
        s1.eventually("consul doctor", HEALTHY);
    });
}
