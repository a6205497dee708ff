//! Printed commands that give a host its access, or end it.

use product_tests::hosts;

use super::DOCTOR;
use super::cluster::{Cluster, start_agent};
use super::remedy::Remedy;

#[test]
fn printed_commands_repair_and_remove_clients() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["web"]);
        let web = &east.clients[0];
        let follow = |report: &str, command: &str| {
            Remedy::offered(&east, report, command).run(&[&east]);
        };
        // A host whose own tokens are gone must join again, so give it one from the operator.
        let create =
            format!("consul acl token create -node-identity {}:east -format=json", web.name);
        let token = east.server.run(&east.as_operator(&create)).json();
        web.ok(
            &east.as_operator(&format!("consul acl set-agent-token agent {}", token["SecretID"]))
        );
        east.delete_tokens_of(&web.name);
        Remedy::offered_on(web, &east.as_operator(DOCTOR), "set-agent-token agent").run(&[&east]);
        // The new token must outlast a reload, which reads the deleted one again.
        web.ok(&east.as_operator("consul reload"));
        east.server.eventually(&east.as_operator("consul doctor"), "");

        let [retired, late] = network.hosts(["retired", "late"]);
        let token = east.join_token("-service api -uses 2");
        retired.join(&token);
        let removal =
            "consul cluster remove -format=json -wait 0s -force -keep-connections retired";
        for command in ["cluster token revoke", "cluster remove"] {
            follow(removal, command);
            let report = east.operate(removal);
            assert!(!report.contains(command), "{report}");
        }
        late.fails(&format!("consul cluster join {token}"));

        web.kill();
        follow(DOCTOR, "force-leave");
        let count = format!("echo left: $(consul catalog nodes | grep -c {})", web.name);
        east.server.eventually(&east.as_operator(&count), "left: 0");
    });
}

#[test]
fn printed_commands_complete_the_removal_of_a_server() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &[]);
        let servers = network.hosts(["removed", "wiped", "gone"]);
        for host in &servers {
            host.extra_hcl(r#"performance { leave_drain_time = "1ms" }"#);
            host.join(&east.join_token("-role server"));
            host.ok("consul cluster login");
            host.ok("consul leave");
            host.jobs()[0].wait();
        }
        let [removed, wiped, _] = &servers;
        let follow = |report: &str, command: &str| {
            Remedy::offered(&east, report, command).run(&[&east]);
        };

        let login = removed.ok("cat .config/consul/tokens/login.token");
        let read = format!("consul acl token read -self -token {}", login.trim());
        east.server.ok(&read);
        follow("consul cluster remove -format=json -wait 0s removed", "acl token delete");
        east.server.fails(&read);

        // The rotation of the agent CA waits for the other two. One returns at a new address.
        wiped.add_interface("eth1", "10.0.0.99/24");
        wiped.ok("ip address flush dev eth0");
        let config = wiped.config_dir().join("cluster.hcl");
        wiped.ok(&format!("sed -i s/{}/10.0.0.99/g '{}'", wiped.address, config.display()));
        wiped.ok(&format!("cd '{}' && rm -r raft node-id", wiped.data_dir().display()));
        let keyring = "serf/local.keyring";
        std::fs::copy(east.server.data_dir().join(keyring), wiped.data_dir().join(keyring))
            .unwrap();
        start_agent(wiped);
        follow(DOCTOR, "approve-peer");
        east.server.eventually(&east.as_operator("consul operator raft list-peers"), "wiped");

        follow(DOCTOR, "cluster remove -partition default gone");
        east.operate("consul cluster rotate-ca");
    });
}

#[test]
fn printed_command_completes_the_removal_of_a_running_host() {
    hosts::test(|network| {
        let east = Cluster::create(network, "east", &["web"]);
        let web = &east.clients[0];
        // An agent stops once a server tells it of its removal.
        web.iptables("-A OUTPUT -p tcp --dport 8300 -j DROP");
        east.operate("consul cluster remove -wait 0s -force -keep-connections east-0");
        let remedy = Remedy::offered(&east, DOCTOR, "cluster remove -force");
        let records = || east.operate("consul cluster hosts");
        assert!(records().contains("keep-connections"), "{}", records());

        // The finding says to block the host first.
        east.server.iptables(&format!("-A INPUT -s {} -j DROP", web.address));
        remedy.run(&[&east]);
        assert!(!records().contains("keep-connections"), "{}", records());
        let is_done = format!("{DOCTOR} >report && ! grep 'cluster remove' report");
        east.server.eventually(&east.as_operator(&is_done), "");
    });
}
