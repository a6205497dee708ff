//! The commands with which a host changes itself: `connect install`, `connect uninstall`,
//! `join -bind`, `leave` and `cluster leave`. The test of the package repeats them under systemd.

use product_tests::hosts::{self, Host};

use crate::connect_run::{assert_contains, wait_for_call};

const SIDECARS: &str = ".local/share/consul/sidecars";
const INSTALL_API: &str =
    "consul connect install api -port 9001 -address 127.0.0.2 -check-path /health";

#[test]
fn host_changes_itself_without_the_management_token() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["server", "client"]);
        let token = server.init("-service api").join_tokens().remove(0);
        let join = client.start(&format!("consul cluster join {token}"));
        join.wait_ready();
        let arguments = client.ok(&format!("tr '\\0' ' ' < /proc/{}/cmdline", join.process().id()));
        assert_eq!(arguments, "consul cluster join - ");

        installs_with_every_option(&server, &client);
        adds_a_service_with_a_join_token(&server, &client, &token);
        changes_one_upstream(&client);
        lists_commands_that_match_the_services(&client);
        other_tokens_cannot_change_the_host(&server, &client);
        uninstalls(&server, &client);

        assert_contains(&client.fails("consul leave -token="), &["Permission denied"]);
        client.ok("consul leave");
        join.wait();
        assert_contains(&client.ok("consul connect list"), &[INSTALL_API]);
        changes_its_address(&server, &client);
        leaves_and_joins_again(&server, &client, &token);

        server.ok("consul peering generate-token -name west");
        assert_contains(
            &server.fails("consul cluster leave"),
            &["only voter", "each peer (west)", "Nothing was deleted"],
        );
        assert_contains(
            &server.ok("consul cluster leave -force"),
            &["management.token", "backups", "If the cluster still runs", "each peer (west)"],
        );
        server.fails("grep -r 'PRIVATE KEY' --exclude-dir=backups .config .local");
    });
}

fn installs_with_every_option(server: &Host, client: &Host) {
    let application = client.inside(|| std::net::TcpListener::bind("127.0.0.2:9001")).unwrap();
    std::thread::spawn(move || product_tests::serve_http::serve(&application));
    let install = "consul connect install api -port 9001 -address 127.0.0.2 -protocol http \
                   -check-path /health";
    assert!(!client.ok(&format!("{install} -dry-run")).contains("done "));
    client.fails(&format!("test -e {SIDECARS}"));
    client.start(install).wait_ready();
    let repeated = client.eventually("consul connect install api", "its sidecar are healthy");
    assert_contains(&repeated, &["unchanged  Register api (127.0.0.2:9001, check /health)"]);
    assert!(!client.ok(install).contains("done "));
    server.eventually("consul watch -type=checks -service=api", "GET http://127.0.0.2:9001/health");
    assert_contains(
        &server.ok("consul config read -kind service-defaults -name api"),
        &["\"http\""],
    );
    assert_contains(&client.fails("consul connect install api -protocol tcp"), &["-replace"]);
}

fn adds_a_service_with_a_join_token(server: &Host, client: &Host, first_token: &str) {
    let install = "consul connect install web -upstream api:9100";
    let error = client.fails(install);
    let remedy = error.lines().find(|line| line.starts_with("  consul ")).unwrap();
    let token = server.run(remedy).join_tokens().remove(0);
    let other = client.fails(&format!("{install} -join-token {first_token}"));
    assert_contains(&other, &["another role, partition or service"]);
    let install = format!("{install} -join-token {token}");
    assert_contains(&client.ok(&format!("{install} -dry-run")), &["planned    Exchange"]);
    assert_contains(&client.start(&install).wait_ready().stdout, &["done       Exchange"]);
    server.ok("consul intention create -allow web api");
    wait_for_call(client, 9100);
    let listed = server.run("consul cluster token list -format=json").json();
    assert_eq!(listed[1]["Hosts"], serde_json::json!(["client"]), "{listed}");
    // The token had one use.
    assert!(!client.ok(&install).contains("done "));
    assert_contains(&server.fails(&format!("{install} -token=")), &["used up"]);
}

fn changes_one_upstream(client: &Host) {
    let added = client.ok("consul connect install web -upstream db:9101");
    assert_contains(&added, &["upstream api at 127.0.0.1:9100, upstream db at 127.0.0.1:9101)"]);
    assert_contains(&added, &["The sidecar runs, but web cannot call db."]);
    let removed = client.ok("consul connect install web -remove-upstream db");
    assert_contains(
        &removed,
        &["done       Register web (no port, upstream api at 127.0.0.1:9100)"],
    );
    wait_for_call(client, 9100);
}

fn lists_commands_that_match_the_services(client: &Host) {
    let listed = client.ok("consul connect list 2>&1");
    assert_eq!(listed, format!("{INSTALL_API}\nconsul connect install web -upstream api:9100\n"));
    assert!(!client.ok(INSTALL_API).contains("done "));
}

fn other_tokens_cannot_change_the_host(server: &Host, client: &Host) {
    let node = server.run("consul acl token create -node-identity client:dc1 -format=json").json();
    let service = client.ok(&format!("cat {SIDECARS}/web/token"));
    for (token, status) in [(node["SecretID"].as_str().unwrap(), 400), (service.trim(), 403)] {
        for (method, path) in [("PUT", "service/api"), ("DELETE", "service/api"), ("PUT", "leave")]
        {
            let reply =
                client.api(Some(token), method, &format!("/v1/cluster/own-host/{path}"), "");
            assert_eq!(reply.unwrap().status, status, "{method} {path}");
        }
        assert_eq!(client.api(Some(token), "PUT", "/v1/agent/leave", "").unwrap().status, 403);
    }
}

fn uninstalls(server: &Host, client: &Host) {
    server.write("web.token", &client.ok(&format!("cat {SIDECARS}/web/token")));
    let read = "consul acl token read -self -token-file web.token";
    client.ok("consul connect uninstall web -dry-run");
    server.ok(read);
    assert!(!client.ok("consul connect uninstall web").contains("WARNING"));
    assert_contains(&server.fails(read), &["ACL not found"]);
    assert!(!server.ok("consul catalog services").contains("web"));
    assert_eq!(client.ok(&format!("ls {SIDECARS}")), "api\n");
    let repeated = client.ok("consul connect uninstall web");
    assert!(!repeated.contains("done "));
    assert_contains(&repeated, &["WARNING", "no service web", "consul connect list"]);
}

fn changes_its_address(server: &Host, client: &Host) {
    client.add_interface("eth1", "192.168.0.9/24");
    let settings = "cat .config/consul/consul.d/cluster.hcl";
    let before = client.ok(settings);
    assert_contains(&client.fails("consul cluster join -bind eth1"), &["Cannot reach the gossip"]);
    assert_eq!(client.ok(settings), before);

    client.ok("ip address del 10.0.0.2/24 dev eth0 && ip address add 10.0.0.9/24 dev eth0");
    assert_contains(&client.join("-bind 10.0.0.9").stdout, &["from 10.0.0.2 to 10.0.0.9"]);
    assert_eq!(client.ok(settings), before.replace("10.0.0.2", "10.0.0.9"));
    assert_contains(&server.ok("consul catalog nodes"), &["10.0.0.9"]);
    assert!(!client.ok("consul cluster join -bind 10.0.0.9").contains("done "));
}

fn leaves_and_joins_again(server: &Host, client: &Host, token: &str) {
    client.write(".local/share/consul/notes.txt", "the operator's");
    client.ok("consul cluster leave -dry-run");
    assert_contains(&server.ok("consul acl token list"), &["on node client"]);
    let own = server.run("consul acl token create -service-identity db -format=json").json();
    client.write(".config/consul/tokens/service-db.token", own["SecretID"].as_str().unwrap());
    let report = client.ok("consul cluster leave");
    let accessor = own["AccessorID"].as_str().unwrap();
    assert_contains(&report, &["done       Remove client", "notes.txt", accessor, INSTALL_API]);
    assert_eq!(report.matches("consul acl token delete").count(), 1, "{report}");
    assert!(!server.ok("consul acl token list; consul catalog nodes").contains("client"));
    // The removal also denies the certificates of the uninstalled service.
    assert_contains(&server.ok("consul cluster hosts"), &["api,web"]);
    let files = client.ok("find .config .local/share -type f -not -empty");
    assert_eq!(files, ".local/share/consul/notes.txt\n");
    assert!(!client.ok("consul cluster leave").contains("done "));
    assert_contains(&client.join(token).stdout, &["is a member"]);
}

#[test]
fn leader_leaves_its_cluster() {
    hosts::test(|network| {
        let [first, second] = network.hosts(["s1", "s2"]);
        first.extra_hcl("autopilot { server_stabilization_time = \"1s\" }");
        second.join(&first.init("-servers 2").join_tokens()[0]);
        first.eventually("consul operator raft list-peers | grep -c true", "2");
        second.write("token", &first.ok("cat .config/consul/tokens/management.token"));
        assert_contains(&second.fails("consul cluster leave -force"), &["Permission denied"]);
        assert_contains(&first.ok("consul cluster leave"), &["done       Remove s1"]);
        second.eventually("consul kv put -token-file token key value", "Success");
        assert!(!second.ok("consul operator raft list-peers -token-file token").contains("s1"));
    });
}

#[test]
fn force_keeps_the_data_of_a_running_server_without_a_leader() {
    hosts::test(|network| {
        let [first, second] = network.hosts(["s1", "s2"]);
        first.extra_hcl("autopilot { server_stabilization_time = \"1s\" }");
        second.join(&first.init("-servers 2").join_tokens()[0]);
        first.eventually("consul operator raft list-peers | grep -c true", "2");
        second.kill();
        first.eventually_exits("consul kv put key value 2>&1", 1, "No cluster leader");
        assert_contains(&first.fails("consul cluster leave -force"), &["Nothing was deleted"]);
        first.ok("test -e .local/share/consul/raft/raft.db");
    });
}
