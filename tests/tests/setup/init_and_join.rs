//! `cluster init` and `cluster join`: faults, interruptions and repeated runs.

use std::net::TcpListener;

use model::join::JoinToken;
use product_tests::binary::{self, Build};
use product_tests::hosts::{self, Host, Output};
use product_tests::poll;
use serde_json::Value;

/// A library that shifts the wall clock by `SKEW` seconds. Namespaces cannot do that.
const CLOCK_SOURCE: &str = r#"
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, id, time);
    if (id == CLOCK_REALTIME) time->tv_sec += atol(getenv("SKEW"));
    return result;
}
"#;

/// Lists the directories and the checksums of the files in which a set-up writes.
fn files(host: &Host) -> String {
    host.run("find .config .local -type d -print -o -type f -exec cksum {} + | sort").stdout
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing from:\n{text}");
    }
}

/// Asserts that a command fails with one line that has all `parts`, and changes no file.
#[track_caller]
fn assert_refused(host: &Host, line: &str, parts: &[&str]) {
    let before = files(host);
    let text = host.fails(line);
    assert_contains(&text, parts);
    assert_eq!(text.lines().count(), 1, "{text}");
    assert_eq!(files(host), before);
}

/// Returns the role and the number of uses taken of each join token that is not revoked.
fn uses(server: &Host) -> Vec<String> {
    let token = server.ok("cat .config/consul/tokens/management.token");
    let reply = server.api(Some(token.trim()), "GET", "/v1/cluster/join-tokens", "").unwrap();
    let tokens: Vec<Value> = serde_json::from_str(&reply.body).unwrap();
    let live = tokens.iter().filter(|token| token["Revoked"] == false);
    let mut uses: Vec<_> =
        live.map(|it| format!("{} {}", it["Role"].as_str().unwrap(), it["Used"])).collect();
    uses.sort();
    uses
}

#[test]
fn init_changes_nothing_on_a_host_that_it_cannot_set_up() {
    hosts::test(|network| {
        let host = network.host("s1");
        let init = "consul cluster init";
        let plan = host.run(&format!("{init} -servers 3 -dry-run -format=json")).json();
        let steps = plan["Steps"].as_array().unwrap();
        assert!(steps.len() > 5 && steps.iter().all(|step| step["State"] == "planned"), "{plan}");
        assert_eq!(host.ok("ls -A"), "");
        for (flag, cause) in [
            ("-servers 0", "from 1 to 9"),
            ("-datacenter 'a\"b'", "datacenter"),
            ("-node 'a b'", "invalid node name"),
            ("-service '*'", "invalid service"),
            ("-bind 10.0.0.9", "use -bind 10.0.0.1 (eth0)"),
        ] {
            assert_refused(&host, &format!("{init} {flag}"), &[cause]);
        }
        let listener = host.inside(|| TcpListener::bind("0.0.0.0:8300")).unwrap();
        assert_refused(&host, init, &["10.0.0.1:8300", "in use", "ports.server"]);
        drop(listener);
        for (hcl, cause) in [
            ("retry_join = [\"10.0.0.9\"]", "retry_join in"),
            ("acl { default_policy = \"allow\" }", "acl.default_policy in"),
        ] {
            host.extra_hcl(hcl);
            assert_refused(&host, init, &[cause, "zz-extra.hcl"]);
        }
        host.extra_hcl("no_such_key = 1");
        assert_contains(&host.fails(init), &["no_such_key", "zz-extra.hcl"]);
        assert!(!host.data_dir().exists());
        host.extra_hcl("");
        for (path, cause) in [
            (host.data_dir().join("node-id"), "data of another agent"),
            (host.config_dir().join("cluster.hcl"), "second cluster"),
            (".config/consul/tokens/management.token".into(), "token of another cluster"),
        ] {
            let path = host.write(path, "x");
            assert_refused(&host, init, &[cause, "move"]);
            std::fs::remove_file(path).unwrap();
        }
        host.add_interface("eth1", "192.168.0.1/24");
        assert_refused(&host, init, &["several", "-bind 10.0.0.1", "-bind 192.168.0.1"]);
        assert_eq!(host.init("-bind eth1 -format=json").json()["Address"], "192.168.0.1");
    });
}

#[test]
fn refused_join_takes_no_use_and_a_second_run_succeeds() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["s1", "s1"]);
        let tokens = server.init("-servers 3 -service api").join_tokens();
        let token = &tokens[1];
        let with = |token: &str| format!("consul cluster join {token} -node c1");
        let join = with(token);
        assert_refused(&client, &with(&token[..token.len() - 9]), &["truncated", "copy"]);
        let other = JoinToken { ca_pin: [7; 32], ..token.parse().unwrap() }.encode();
        assert_refused(&client, &with(other.expose()), &["another CA", "was not sent"]);
        assert_refused(&client, &format!("consul cluster join {token}"), &["in use", "-node"]);
        client.write("clock.c", CLOCK_SOURCE);
        client.ok("cc -shared -fPIC -o clock.so clock.c");
        // The first fails in the TLS handshake, and the second on the leader.
        for skew in [-86_400, 600] {
            let line = format!("SKEW={skew} LD_PRELOAD=./clock.so {join}");
            assert_refused(&client, &line, &["clock", "NTP"]);
        }
        server.block_port(8300);
        assert_refused(&client, &join, &["10.0.0.1:8300", "timeout", "firewall"]);
        server.unblock_all();
        for (host, port, token) in [(&server, 8301, 1), (&client, 8301, 1), (&client, 8300, 0)] {
            host.iptables(&format!("-A INPUT -p tcp --dport {port} -j REJECT"));
            let address = format!("{}:{port}", host.address);
            assert_refused(&client, &with(&tokens[token]), &[&address, "firewall"]);
            host.unblock_all();
        }
        for host in [&server, &client] {
            host.iptables("-A INPUT -p udp --dport 8301 -j DROP");
            assert_refused(&client, &join, &["not over UDP", "allow UDP port 8301"]);
            host.unblock_all();
        }
        // Under sudo, root follows no link in the user's home directory.
        client.write(
            "bin/getent",
            "#!/bin/sh\necho user:x:$3:$3::$([ $3 = 0 ] && echo ~ || echo ~/user):",
        );
        client.ok("chmod +x bin/getent && mkdir user && ln -s ~/bin user/.config");
        let sudo = format!("PATH=~/bin:$PATH SUDO_UID=1000 {join}");
        assert_refused(&client, &sudo, &["symbolic link", "XDG_CONFIG_HOME"]);
        let listener = client.inside(|| TcpListener::bind("127.0.0.1:8500")).unwrap();
        assert_refused(&client, &join, &["127.0.0.1:8500", "ports.http"]);
        drop(listener);
        assert_contains(&client.ok(&format!("{join} -dry-run")), &["planned", "accepts the token"]);
        assert_eq!(files(&client), "");
        assert_eq!(uses(&server), ["client 0", "server 0"]);

        let revoked: JoinToken = tokens[0].parse().unwrap();
        server.ok(&format!("consul cluster token revoke {}", revoked.id));
        assert_refused(&client, &with(&tokens[0]), &["revoked", "token create -role server`"]);
        assert_eq!(server.run("consul cluster init").join_tokens(), [token.as_str()]);

        client.add_interface("eth1", "192.168.0.2/24");
        client.write("token", &format!("\u{feff}{}\r\n  {}\r\n", &token[..60], &token[60..]));
        let report = client.join("-token-file token -node c1 -format=json").json();
        assert_eq!([&report["Address"], &report["Status"]], ["10.0.0.2", "ok"], "{report}");
        let repeated = client.ok("CONSUL_HTTP_SSL=true consul cluster join - < token");
        assert!(!repeated.contains("done "), "{repeated}");
        assert_contains(&client.fails(&format!("{join} -node c2")), &["-node c1 (not c2)"]);
        assert_contains(&client.fails("consul cluster init"), &["has joined dc1"]);
        assert_contains(&server.fails("consul cluster init -datacenter x"), &["dc1 (not x)"]);
        assert_eq!(uses(&server), ["client 1"]);
        let later = server.run("consul cluster token create -service db").join_tokens();
        let advice =
            ["was not used", "consul cluster leave", "install SERVICE -port PORT -join-token"];
        assert_contains(&client.ok(&with(&later[0])), &advice);
        for host in [&server, &client] {
            let readable = "find .config .local/share/consul/{agent-tls,cluster-*} -type f \
                            -perm /077 -not -name ca.pem -printf '%f\\n'";
            assert_eq!(host.ok(readable), "cluster.hcl\n");
            let public = host.ok("cat .config/consul/consul.d/cluster.hcl");
            assert!(!public.contains("tokens") && !public.contains("\nencrypt"), "{public}");
            // The server logs the handshakes that the wrong pin and clock aborted.
            let log = host.log().replace("[WARN]  rpc: rejected an RPC connection", "");
            assert!(log.contains("agent running") && !log.contains("[WARN]"), "{log}");
        }
    });
}

/// Kills `consul cluster ARGUMENTS` before each of its writes in turn, until a run completes.
///
/// A repeated run skips some of the earlier failpoints, so the count restarts whenever the record
/// has advanced.
fn kill_at_every_step(host: &Host, arguments: &str) -> Output {
    let consul = binary::path(Build::Failpoints).unwrap();
    let record = || std::fs::read(host.data_dir().join("cluster-setup.json")).ok();
    let mut skipped = 1;
    for kills in 0..60 {
        let before = record();
        let job = host.start(&format!(
            "FAILPOINTS='cluster-setup={skipped}*off->return' {} cluster {arguments}",
            consul.display()
        ));
        let has_ended = || !job.is_running() || job.output().stdout.ends_with('\n');
        poll::until(hosts::TIMEOUT, || has_ended().then_some(()).ok_or(())).unwrap();
        if job.is_running() {
            assert!(kills >= 8, "killed only {kills} times");
            return job.output();
        }
        assert_eq!(job.output().code, None, "{}", job.output().text());
        host.kill();
        skipped = if record() == before { skipped + 1 } else { 1 };
    }
    panic!("the set-up makes no progress");
}

#[test]
fn commands_continue_after_a_kill_at_every_step() {
    // The build needs the machine's network, which the hosts do not have.
    binary::path(Build::Failpoints).unwrap();
    hosts::test(|network| {
        let [first, second] = network.hosts(["s1", "s2"]);
        let tokens = kill_at_every_step(&first, "init -servers 2 -service api").join_tokens();
        let report = kill_at_every_step(&second, &format!("join {}", tokens[0]));
        assert_contains(&report.stdout, &["s2 at 10.0.0.2 is a member"]);
        assert_eq!(uses(&first), ["client 0", "server 1"]);
        assert_eq!(first.ok("consul acl token list").matches("Agent on node").count(), 2);
        for host in [&first, &second] {
            let keys = host.ok("grep -rl --exclude-dir=raft 'PRIVATE KEY' .config .local");
            assert_eq!(keys, ".local/share/consul/agent-tls/server.pem\n");
        }
    });
}

#[test]
fn hosts_restart_in_any_order_and_without_the_first_server() {
    hosts::test(|network| {
        let [s1, s2, s3, client] = network.hosts(["s1", "s2", "s3", "c1"]);
        for server in [&s1, &s2, &s3] {
            server.extra_hcl("autopilot { server_stabilization_time = \"1s\" }");
        }
        // One of two concurrent runs keeps the agent running, and the other one exits.
        let runs = [(); 2].map(|()| s1.start("consul cluster init -servers 3"));
        poll::repeat_while(|| runs.iter().all(|run| run.is_running()));
        let winner = usize::from(runs[1].is_running());
        let first = runs[winner].wait_ready();
        let tokens = first.join_tokens();
        let other = runs[1 - winner].wait();
        let is_refused = other.stderr.contains("is setting up this host");
        assert!(is_refused || other.join_tokens() == tokens, "{}", other.text());
        assert_contains(&first.stdout, &["1 of 3 servers", "run no service"]);
        let error = s1.fails("consul cluster init -service web");
        assert_contains(&error, &["token create -role client -service web"]);

        client.join(&tokens[1]);
        assert_contains(&s2.join(&tokens[0]).stdout, &["2 of 3 servers"]);
        assert!(!s3.join(&tokens[0]).stdout.contains("of 3 servers"));
        s1.eventually("consul operator raft list-peers | grep -c true", "3");
        // The list includes a joint configuration, whose quorum needs s1. The first write follows
        // its commit, and the second follows that of the final configuration.
        s1.ok("consul kv put a 1 && consul kv put a 2");
        for host in [&s2, &s3, &client] {
            host.eventually("grep -o '10.0.0.[23]' .local/share/consul/serf/members.json", "10.");
        }
        for host in [&s1, &s2, &s3, &client] {
            host.kill();
        }
        // Without a leader, the command reports the cause and keeps the agent running.
        let waiting = client.start("consul cluster join -timeout 1s");
        let report = waiting.wait_ready();
        assert_contains(&report.stdout, &["BROKEN", "majority of the servers"]);
        assert_contains(&report.stderr, &["start them now"]);
        assert!(!waiting.output().stderr.contains("now has a leader"));
        for job in [&s2, &s3].map(|host| host.start("consul cluster join")) {
            assert_contains(&job.wait_ready().stdout, &["reaches its leader"]);
        }
        waiting.wait_for("now has a leader");
        client.eventually("consul cluster join", "reaches its leader");
        // Without its log, the first server must rejoin instead of creating a second cluster.
        s1.ok("rm -r .local/share/consul/{raft,serf}");
        s1.ok("mv .config/consul/tokens/management.token .");
        let restart = s1.start("consul cluster init");
        // The others would contact it only at their next attempt to reconnect.
        let token = s1.home.join("management.token");
        s2.eventually(&format!("consul join -token-file {} 10.0.0.1", token.display()), "");
        assert_contains(
            &restart.wait_ready().stdout,
            &["reaches its leader", "no valid management token"],
        );
    });
}

#[test]
fn only_the_saved_token_bootstraps_acls_and_only_once() {
    hosts::test(|network| {
        let host = network.host("s1");
        // `init` writes its files, and then cannot open the agent's log.
        host.write(".local/state/consul", "");
        host.fails("consul cluster init");
        let file = ".local/share/consul/agent-tls/bootstrap.token";
        assert_eq!(host.ok(&format!("rm .local/state/consul; stat -c %a {file}")), "600\n");
        let start = || {
            host.start("consul agent -config-dir .config/consul/consul.d");
            let bootstrap = || host.api(None, "PUT", "/v1/acl/bootstrap", "");
            assert_eq!(poll::until(hosts::TIMEOUT, bootstrap).unwrap().status, 403);
            host.eventually(&format!("test ! -e {file}"), "");
        };
        start();
        let own = host.run("consul acl token read -self -format=json").json();
        host.kill();
        host.init("");
        let listed = host.run("consul acl token list -format=json").json();
        let agent = listed.as_array().unwrap().iter().find(|it| it["NodeIdentities"].is_array());
        let custom = host.run("consul acl token create -node-identity s1:dc1 -format=json").json();
        host.ok(&format!("consul acl set-agent-token agent {}", custom["SecretID"]));
        host.ok(&format!("consul acl token delete -accessor-id {}", agent.unwrap()["AccessorID"]));
        host.ok("consul cluster init");
        assert!(!host.ok("consul acl token list").contains("Agent on node"));
        let other = host.run("consul acl token create -policy-name global-management -format=json");
        let (other, id) = (&other.json()["SecretID"], &own["AccessorID"]);
        host.ok(&format!("consul acl token delete -token {other} -accessor-id {id}"));
        host.kill();
        // A crash may undo the deletion of the file.
        host.write(file, own["SecretID"].as_str().unwrap());
        start();
        let tokens = host.ok(&format!("consul acl token list -token {other}"));
        assert_eq!(tokens.matches("global-management").count(), 1, "{tokens}");
        assert_contains(&host.fails("consul acl token list"), &["ACL not found"]);
    });
}

#[test]
fn join_repeats_a_handshake_that_times_out() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["s1", "c1"]);
        let token = server.init("").join_tokens().pop().unwrap();
        let silent = client.inside(|| TcpListener::bind("127.0.0.1:9300")).unwrap();
        silent.set_nonblocking(true).unwrap();
        client.iptables("-t nat -A OUTPUT -p tcp --dport 8300 -j REDIRECT --to-ports 9300");
        let join = client.start(&format!("consul cluster join {token}"));
        let _unanswered = poll::until(hosts::TIMEOUT, || silent.accept()).unwrap();
        // Deleting the only rule would stop connection tracking, and so reset that connection.
        client.iptables("-t nat -I OUTPUT -j ACCEPT");
        join.wait_ready();
        server.eventually("consul members", "c1");
    });
}
