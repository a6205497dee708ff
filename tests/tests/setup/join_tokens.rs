//! `consul cluster token` and `consul cluster remove`.

use product_tests::hosts;

#[test]
fn operator_manages_tokens_and_replaces_a_host() {
    hosts::test(|network| {
        let [server, old, new] = network.hosts(["server", "old", "new"]);
        server.extra_hcl("log_level = \"debug\"");
        server.init("");
        let list = || server.ok("consul cluster token list");
        let before = list();
        for (flags, scope) in [("", "no service"), ("-service a -gateway", "a, a mesh gateway")] {
            let plan = server.ok(&format!("consul cluster token create -dry-run {flags}"));
            assert!(plan.contains(scope) && !plan.contains("pcj1_"), "{plan}");
        }
        assert!(server.fails("consul cluster token create -service consul").contains("reserved"));
        assert_eq!(list(), before);

        server.ok("consul partition create -name team");
        let create =
            "consul cluster token create -partition team -uses 3 -service web -format json";
        let created = server.run(create).json();
        let token = created["Token"].as_str().unwrap();
        old.join(token);
        server.eventually("consul catalog nodes -partition team", "old");
        let replace = format!("consul cluster join -node old {token}");
        assert!(new.fails(&replace).contains("consul cluster remove"));

        let remove = "consul cluster remove -partition team";
        let acl_tokens =
            || server.ok("consul acl token list -partition team").matches("on node old").count();
        assert!(server.fails("consul cluster remove old").contains("partition \"team\""));
        assert!(server.fails(&format!("{remove} old")).contains("is running"));
        server.ok(&format!("{remove} -force -dry-run old"));
        assert_eq!(acl_tokens(), 3);
        let forced = server.ok(&format!("{remove} -force old"));
        assert!(forced.contains("token revoke") && forced.contains("of old (3)"), "{forced}");
        old.jobs().last().unwrap().wait();
        assert!(old.data_dir().join("removed").exists());
        assert_eq!(acl_tokens(), 0);
        old.kill();
        server.ok(&format!("{remove} old"));
        new.start(&replace).wait_ready();
        server.eventually("consul catalog nodes -partition team", &new.address.to_string());

        let revoke = format!("consul cluster token revoke -partition team {token}");
        let revoked = server.ok(&revoke);
        assert!(revoked.starts_with("done") && revoked.contains("with it (old)"), "{revoked}");
        let hosts = server.run("consul cluster hosts -partition team -format json").json();
        assert_eq!((&hosts[0]["Node"], &hosts[1]["Removal"]), (&"old".into(), &"removed".into()));
        assert_eq!(hosts[1]["JoinTokens"][0], created["ID"]);
        assert_ne!(hosts[0]["HostID"], hosts[1]["HostID"]);
        assert!(server.ok(&revoke).starts_with("unchanged"));
        let listed = server.run("consul cluster token list -partition team -format json").json();
        assert_eq!((&listed[0]["Status"], &listed[0]["Used"]), (&"revoked".into(), &2.into()));

        server.api(None, "DELETE", &format!("/v1/cluster/join-token/{token}"), "").unwrap();
        let log = server.eventually("cat .local/state/consul/agent.log", "/join-token/…");
        assert!(!log.contains(token));
    });
}

#[test]
fn restore_keeps_a_caller_whose_role_and_policy_are_newer_than_the_snapshot() {
    hosts::test(|network| {
        let server = network.host("server");
        server.init("");
        let create = |level: &str| {
            server.ok(&format!("consul acl policy create -name ops -rules 'acl = \"{level}\"'"));
            server.ok("consul acl role create -name ops -policy-name ops");
        };
        create("deny");
        server.ok("consul snapshot save old.snap");
        server.ok("consul acl role delete -name ops && consul acl policy delete -name ops");
        create("write");
        let token = server.run("consul acl token create -role-name ops -format json").json();
        let consul = format!("CONSUL_HTTP_TOKEN={} consul", token["SecretID"]);
        server.ok(&format!("{consul} snapshot restore old.snap"));
        assert!(server.ok(&format!("{consul} acl role list")).contains("kept-"));
    });
}
