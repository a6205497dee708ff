//! A cluster that goes on without a server: the removal of that server, and `cluster login`.

use std::{fs, thread};

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host, Job};

const HCL: &str = r#"performance { raft_multiplier = 2 leave_drain_time = "1ms" }
    autopilot { server_stabilization_time = "200ms" }"#;
const TOKENS: &str = ".config/consul/tokens";

fn set_up([first, second, third]: [&Host; 3]) {
    [first, second, third].iter().for_each(|host| host.extra_hcl(HCL));
    let tokens = first.init("-servers 3").join_tokens();
    thread::scope(|scope| {
        for host in [second, third] {
            scope.spawn(|| host.join(&tokens[0]));
        }
    });
    first.eventually("consul operator raft list-peers | grep -c true", "3");
}

fn restart(host: &Host) -> Job {
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()))
}

#[test]
fn removed_server_exits_and_its_copy_is_refused_while_the_rotation_waits() {
    hosts::test(|network| {
        let [s1, s2, s3] = network.hosts(["s1", "s2", "s3"]);
        set_up([&s1, &s2, &s3]);
        let token = s1.ok(&format!("cat {TOKENS}/management.token"));
        s3.ok("consul cluster login");
        for host in [&s2, &s3] {
            host.ok(&format!("consul leave -token {}", token.trim()));
            host.jobs().first().unwrap().wait();
        }
        // The rotation waits for s2.
        let report = s1.fails("consul cluster remove -wait 0s s3");
        for text in ["waits for s2", "every secret", "not confirmed the removal", "token delete"] {
            assert!(report.contains(text), "{report}");
        }
        s1.ok("consul cluster remove -wait 0s unknown");
        s1.fails("consul cluster remove -strict unknown");

        let exit = restart(&s3).wait();
        assert_eq!(exit.code, Some(78), "{}", exit.text());
        assert!(s3.data_dir().join("removed").exists());

        // With the CA's key, s3 could issue itself the certificate of s2.
        let tls = s3.data_dir().join("agent-tls/server.pem");
        fs::copy(s2.data_dir().join("agent-tls/server.pem"), tls).unwrap();
        s3.ok(&format!("cd {} && rm -r raft node-id serf", s3.data_dir().display()));
        s3.ok(&format!(
            "cp {}/serf/local.keyring . && sed -i 's/\"s3\"/\"s2\"/' {}/cluster.hcl",
            s1.data_dir().display(),
            s3.config_dir().display()
        ));
        s3.ok(&format!("install -D local.keyring {}/serf/local.keyring", s3.data_dir().display()));
        restart(&s3);
        s1.wait_for_finding(
            DOCTOR,
            0,
            "admission.waiting",
            &format!("at {}:8300 waits for", s3.address),
        );
        assert!(!s1.ok("consul operator raft list-peers").contains(&s3.address.to_string()));

        // Approval is how a server that has moved comes back.
        s1.ok(&format!("consul operator raft approve-peer -address={}:8300", s3.address));
        s1.eventually("consul operator raft list-peers", &s3.address.to_string());
        s1.eventually("consul cluster remove -wait 0s s3", "unchanged  Record s3");
    });
}

#[test]
fn any_server_can_be_administered_after_the_first_is_gone() {
    hosts::test(|network| {
        let [s1, s2, s3] = network.hosts(["s1", "s2", "s3"]);
        set_up([&s1, &s2, &s3]);
        let token = s1.ok(&format!("cat {TOKENS}/management.token"));
        s1.kill();
        let list = "consul cluster token list";
        s2.eventually_exits(&format!("{list} 2>&1"), 1, "`consul cluster login`");

        s2.write(format!("{TOKENS}/management.token"), &token);
        s2.eventually(list, "server");
        let ignored = s2.fails(&format!("{list} -token="));
        assert!(ignored.contains("management.token was ignored"), "{ignored}");

        s3.ok("consul cluster login -dry-run");
        s3.fails(list);
        let forged = r#"{"User": "x", "Time": "2030-01-01T00:00:00Z", "Proof": ""}"#;
        assert_eq!(s3.api(None, "PUT", "/v1/cluster/login", forged).unwrap().status, 403);
        let printed = s3.ok("USER=ann consul cluster login");
        assert!(!printed.contains(s3.ok(&format!("cat {TOKENS}/login.token")).trim()));
        let own = s3.ok("consul acl token read -self");
        for text in ["Login of ann on server s3", "Expiration Time", "global-management"] {
            assert!(own.contains(text), "{own}");
        }
        s3.ok(&format!("sed -i 's/\"expires\":\"..../\"expires\":\"2000/' {TOKENS}/login.json"));
        assert!(s3.fails(list).contains("login.token was ignored: it has expired"));
    });
}
