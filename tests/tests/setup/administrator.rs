//! A partition's administrator, with the token of `consul partition bootstrap` alone.

use product_tests::hosts;

#[test]
fn administrator_peers_deletes_a_namespace_and_removes_a_host() {
    hosts::test(|network| {
        let [server, own, old, west] = network.hosts(["server", "own", "old", "west"]);
        server.init("");
        west.init("-datacenter west");
        let bootstrap = "consul partition bootstrap -format json team";
        assert!(server.fails(bootstrap).contains("consul partition create"));
        server.ok("consul partition create -name team");
        let token = server.run(bootstrap).json();
        assert_eq!(server.run(bootstrap).json()["Policies"], token["Policies"]);
        let create = "consul cluster token create -partition team -uses 2 -format json";
        let created = server.run(create).json();
        for host in [&own, &old] {
            host.join(created["Token"].as_str().unwrap());
        }
        let consul = format!("CONSUL_HTTP_TOKEN={} consul", token["SecretID"]);
        let ok = |line: &str| own.ok(&format!("{consul} {line}"));
        let fails = |line: &str| own.fails(&format!("{consul} {line}"));

        ok("namespace create -name billing");
        ok("services register -namespace billing -name api -port 80");
        ok("peering generate-token -name north -export billing/api -allow web");
        let invitation = west.ok("consul peering generate-token -name team");
        let invitation = invitation.lines().find(|line| line.starts_with("eyJ")).unwrap();
        let establish = format!("peering establish -name west -peering-token {invitation}");
        assert!(fails(&format!("{establish} -one-way")).contains("default partition"));
        ok(&format!("{establish} -export billing/api -allow web"));
        ok("peering terms set -name west -import api");
        for entry in [
            r#"{"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "local"}}"#,
            r#"{"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": true}}"#,
        ] {
            own.ok(&format!("echo '{entry}' | {consul} config write -"));
        }
        assert!(!server.ok("consul peering list").contains("west"));

        ok("namespace delete billing");
        own.eventually("cat .local/state/consul/agent.log", "dropped a service");

        assert!(fails("cluster token create").contains("keyring"));
        assert_eq!(fails("cluster remove -force server"), fails("cluster remove -force absent"));
        assert!(fails("cluster remove -partition default server").contains("Permission denied"));
        ok("cluster remove -force -wait 0 old");
        assert!(ok("cluster hosts").contains("removed"));

        ok("acl policy update -name partition-management -rules 'acl = \"read\"'");
        assert!(server.fails(bootstrap).contains("other rules"));
    });
}
