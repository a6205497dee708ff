//! Renewal of the agents' certificates and rotation of their CA, with lifetimes of seconds.

use std::{fs, os::unix::fs::PermissionsExt, thread, time::UNIX_EPOCH};

use product_tests::{
    diagnosis::DOCTOR,
    hosts::{self, Host, TIMEOUT},
    poll,
};

use crate::withdrawal::clients::ConsulRpc;

/// A client agent's certificate is so short-lived that it can expire during an election. Requests
/// are held for long enough to cover both the election and the renewal on a busy machine.
const HCL: &str = r#"agent_ca { cert_ttl = "4s" }
    performance { raft_multiplier = 2 rpc_hold_timeout = "20s" }
    autopilot { server_stabilization_time = "200ms" }"#;
const CLIENT_RENEWAL: &str = "auto_encrypt: obtained a certificate";
const SERVER_RENEWAL: &str = "agent_ca: renewed";

#[track_caller]
fn wait(what: &str, is_met: impl Fn() -> bool) {
    poll::until(TIMEOUT, || is_met().then_some(()).ok_or(what)).unwrap();
}

fn file(host: &Host, name: &str) -> String {
    fs::read_to_string(host.data_dir().join("agent-tls").join(name)).unwrap()
}

fn agent_log(host: &Host) -> String {
    fs::read_to_string(host.home.join(".local/state/consul/agent.log")).unwrap()
}

fn management_token(first: &Host) -> String {
    first.ok("cat .config/consul/tokens/management.token").trim().to_owned()
}

/// Sets up three voters and a client agent. Returns the management token.
fn set_up([first, second, third, client]: [&Host; 4]) -> String {
    [first, second, third, client].iter().for_each(|host| host.extra_hcl(HCL));
    let tokens = first.init("-datacenter east -servers 3 -service api").join_tokens();
    thread::scope(|scope| {
        for (host, token) in [(second, &tokens[0]), (third, &tokens[0]), (client, &tokens[1])] {
            scope.spawn(|| host.join(token));
        }
    });
    first.eventually("consul operator raft list-peers | grep -c true", "3");
    for host in [second, third, client] {
        assert!(!agent_log(host).contains("check ca_file"), "{}", agent_log(host));
    }
    management_token(first)
}

fn restart(host: &Host) {
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()));
}

/// Waits until each host has renewed its certificate `count` more times.
fn await_renewals(hosts: &[&Host], count: usize) {
    let renewals = |host: &Host| {
        let log = agent_log(host);
        log.matches(CLIENT_RENEWAL).count() + log.matches(SERVER_RENEWAL).count()
    };
    let before: Vec<usize> = hosts.iter().map(|host| renewals(host)).collect();
    for (host, before) in hosts.iter().zip(before) {
        wait("renewals", || renewals(host) >= before + count);
    }
}

/// Returns the end of a server's certificate, in seconds since the Unix epoch.
fn expiry(server: &Host) -> u64 {
    let end = pki::describe_certificate(&file(server, "server.pem")).unwrap().not_after;
    (end.0 / 1_000_000_000).unsigned_abs()
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn await_expiry(server: &Host) {
    let end = expiry(server);
    wait("the expiry", || now() > end);
}

fn await_write(host: &Host, token: &str) {
    host.eventually(&format!("consul kv put -token {token} key value"), "Success");
}

/// Waits until the host trusts only the CA of this generation.
fn await_generation(host: &Host, generation: u64) {
    let header = format!("Revision {}\n", generation * 2);
    wait("the new CA", || file(host, "ca.pem").contains(&header));
    assert_eq!(file(host, "ca.pem").matches("BEGIN").count(), 1);
}

#[test]
fn calls_continue_through_renewals_a_rotation_and_the_loss_of_the_first_server() {
    hosts::test(|network| {
        let [s1, s2, s3, c1, west, s4] = network.hosts(["s1", "s2", "s3", "c1", "west", "s4"]);
        west.extra_hcl(HCL);
        s4.extra_hcl(r#"agent_ca { cert_ttl = "1h" }"#);
        let west_init = west.start("consul cluster init -datacenter west -service web");
        let token = set_up([&s1, &s2, &s3, &c1]);
        west_init.wait_ready();
        c1.serve(9001);
        c1.start("consul connect run api -port 9001").wait_ready();
        let peering = s1.ok("consul peering generate-token -name west -export api -allow web");
        west.ok(&format!("consul peering establish -name east -peering-token {}", peering.trim()));
        west.start("consul connect run web -upstream peer:east/api:9100").wait_ready();
        wait("the first call", || west.get(9100, "/").is_ok_and(|it| it.status == 200));
        let early_token = s1.run("consul cluster token create -role server").join_tokens();

        let changes = || {
            await_renewals(&[&s1, &s2, &s3, &c1, &west], 3);
            assert!(s1.ok("consul cluster rotate-ca -dry-run").contains("planned"));
            await_generation(&s1, 1);
            let rotated = c1.run(&format!("consul cluster rotate-ca -format=json -token {token}"));
            assert_eq!(rotated.json()["Complete"], true, "{}", rotated.text());
            [&s1, &s2, &s3, &c1].iter().for_each(|host| await_generation(host, 2));
            s1.eventually_inspecting(DOCTOR, 0, "\"Findings\"", |doctor| {
                assert!(
                    !doctor.contains("\"certificate.") && !doctor.contains("agent-ca"),
                    "{doctor}"
                );
            });
            s1.kill();
            await_write(&c1, &token);
            await_renewals(&[&s2, &s3, &c1], 1);
            s4.join(&early_token[0]);
            await_generation(&s4, 2);
        };
        thread::scope(|scope| {
            let changes = scope.spawn(changes);
            let mut round = 0;
            poll::repeat_while(|| {
                round += 1;
                assert_eq!(west.get(9100, "/").unwrap().status, 200);
                for (writer, reader) in [(&c1, &s3), (&s2, &c1)] {
                    let value = format!("{}-{round}", writer.name);
                    let written = writer.api(Some(&token), "PUT", "/v1/kv/load", &value).unwrap();
                    assert_eq!(written.status, 200, "{}", written.body);
                    let read = reader.api(Some(&token), "GET", "/v1/kv/load?raw", "").unwrap();
                    assert_eq!(read.body, value);
                }
                !changes.is_finished()
            });
        });

        // With the key of generation 2, s1 could issue itself a certificate like that of s4, which
        // outlasts the test. Its own has expired, and would be refused for that alone.
        wait("a lasting certificate", || expiry(&s4) > now() + 1_800);
        let certificate = file(&s4, "server.pem");
        let ping = |server: &Host| ConsulRpc::connect(&s1, server, &certificate)?.ping();
        for server in [&s2, &s3, &s4] {
            poll::until(TIMEOUT, || ping(server)).unwrap();
        }

        // The lost server holds up the next rotation until it is removed, and is then refused.
        let consul = format!("CONSUL_HTTP_TOKEN={token} consul");
        let stuck = s2.fails(&format!("{consul} cluster rotate-ca -timeout 0s"));
        assert!(stuck.contains("consul cluster remove -partition default s1"), "{stuck}");
        s2.eventually(&format!("{consul} members | grep ^s1 | grep -v alive"), "s1");
        // The leader cannot know that s1 lacks the key of generation 3, so it rotates once more.
        assert!(s2.ok(&format!("{consul} cluster remove s1")).contains("Begin a rotation"));
        [&s2, &s3, &s4, &c1].iter().for_each(|host| await_generation(host, 4));
        for server in [&s2, &s3, &s4] {
            // No attempt may succeed, but a reset can overtake the alert.
            wait("the TLS alert", || ping(server).unwrap_err().to_string().contains("UnknownCA"));
        }

        // The notice of its removal reaches s1 although it has missed two generations.
        restart(&s1);
        let exit = s1.jobs().last().unwrap().wait();
        assert_eq!(exit.code, Some(78), "{}", exit.text());
        assert!(exit.text().contains("states that this host was removed"), "{}", exit.text());
        assert!(s1.data_dir().join("removed").exists());
        await_generation(&s1, 2);
        assert!(!s2.ok(&format!("{consul} operator raft list-peers")).contains("s1 "));

        // A repeated removal succeeds only if every server confirms the rotation.
        s1.kill();
        let repeat = format!("{consul} cluster remove s1");
        s2.eventually(&repeat, "unchanged  Record s1");
        s4.kill();
        s2.eventually(&format!("{consul} kv put elected 1"), "Success");
        let unconfirmed = s2.fails(&repeat);
        assert!(unconfirmed.contains("s4, which does not respond"), "{unconfirmed}");
    });
}

#[test]
fn hosts_recover_after_missing_an_expiry_and_a_rotation() {
    hosts::test(|network| {
        let [s1, s2, s3, c1] = network.hosts(["s1", "s2", "s3", "c1"]);
        let servers = [&s1, &s2, &s3];
        let token = set_up([&s1, &s2, &s3, &c1]);
        s1.ok("consul snapshot save first-ca.snap");
        c1.kill();
        s3.kill();
        for state in ["done ", "unchanged "] {
            let stuck = s1.fails("consul cluster rotate-ca -timeout 0s");
            assert!(stuck.starts_with(state) && stuck.contains("generation 2"), "{stuck}");
            assert!(stuck.contains("waits for s3"), "{stuck}");
        }
        // The wait outlasts the removal from Raft, which autopilot would also make.
        s1.ok(&format!("consul operator raft remove-peer -address {}:8300", s3.address));
        s1.wait_for_finding(
            DOCTOR,
            0,
            "agent-ca.rotation",
            "waits for s3, which is not in the cluster",
        );
        await_expiry(&s3);
        restart(&s3);
        servers.iter().for_each(|server| await_generation(server, 2));

        s1.ok("consul snapshot restore first-ca.snap");
        assert!(s1.ok("consul cluster rotate-ca").contains("generation 3"));
        servers.iter().for_each(|server| server.kill());
        servers.iter().for_each(|server| await_expiry(server));
        let validated = s1.run(&format!("consul validate {}", s1.config_dir().display())).text();
        assert!(validated.contains("is valid") && !validated.contains("expire"), "{validated}");
        await_generation(&c1, 1);
        [&s1, &s2, &s3, &c1].into_iter().for_each(restart);
        for host in [&s1, &s2, &s3, &c1] {
            await_write(host, &token);
            await_generation(host, 3);
            let log = host.jobs().last().unwrap().output().text();
            assert!(log.contains("agent running") && !log.contains("renew it"), "{log}");
        }
    });
}

#[test]
fn ca_is_replaced_before_it_expires_and_a_failed_renewal_is_a_finding() {
    hosts::test(|network| {
        let server = network.host("s1");
        server.extra_hcl(r#"agent_ca { cert_ttl = "4s" ca_ttl = "10s" }"#);
        server.init("");
        let directory = server.data_dir().join("agent-tls");
        wait("the import", || !directory.join("ca-key.pem").exists());
        server.ok("consul cluster rotate-ca && consul reload");
        let token = management_token(&server);
        let status = server.api(Some(&token), "GET", "/v1/operator/agent-ca", "").unwrap();
        assert!(status.body.contains("CERTIFICATE") && !status.body.contains("PRIVATE"));

        let obstacle = directory.join("server.pem.new");
        wait("the end of a write", || fs::create_dir(&obstacle).is_ok());
        server.wait_for_finding(
            DOCTOR,
            0,
            "failure.agent-ca",
            "s1 cannot renew its certificate files",
        );
        fs::remove_dir(obstacle).unwrap();
        await_generation(&server, 3);
        server.eventually_inspecting(DOCTOR, 0, "", |doctor| {
            assert!(!doctor.contains("failure.agent-ca"), "{doctor}");
        });
        let mode = fs::metadata(directory.join("server.pem")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    });
}
