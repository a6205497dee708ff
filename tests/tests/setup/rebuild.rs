//! `cluster init -restore` after all servers were lost, beside client hosts that still run.

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts;

#[test]
fn peer_calls_surviving_hosts_until_they_join_or_are_removed() {
    hosts::test(|network| {
        let [server, joining, removed, west] = network.hosts(["s1", "c1", "c2", "west"]);
        let run_api = "consul connect run api -port 9001";
        let call = "curl -sm 2 -o /dev/null -w '%{http_code}' 127.0.0.1:9100";
        server.init("");
        for client in [&joining, &removed] {
            client.join(&server.run("consul cluster token create -service api").join_tokens()[0]);
            client.serve(9001);
            client.start(run_api).wait_ready();
        }
        west.init("-datacenter west");
        let token = server.ok("consul peering generate-token -name west -export api -allow web");
        west.ok(&format!("consul peering establish -name east -peering-token {token}"));
        west.start("consul connect run web -upstream peer:east/api:9100").wait_ready();
        let header = "X-Consul-Token: $(cat .config/consul/tokens/management.token)";
        let nodes = format!(r#"curl -sH "{header}" 127.0.0.1:8500/v1/catalog/nodes?peer=east"#);
        let imported = &format!(r#"echo imported $({nodes} | grep -o '"c[12]"' | tr -d '"')."#);
        west.eventually(imported, "imported c1 c2.");
        west.eventually(call, "200");
        server.ok("consul snapshot save backup.snap");
        server.kill();
        server.ok("rm -r .config .local");
        let old_token = joining.ok("cat .config/consul/tokens/service-api.token");

        let report = server.init("-restore backup.snap -service api");
        assert!(report.stdout.contains("unverified: c1, c2"), "{}", report.stdout);
        server.wait_for_finding(DOCTOR, 0, "host.unverified", "c2");
        server.fails(&format!("consul acl token read -self -token {}", old_token.trim()));
        // The peer learns of this removal only from the new cluster.
        removed.kill();
        server.ok("consul cluster remove -wait=0 c2");
        west.eventually(imported, "imported c1.");
        west.eventually(call, "200");

        joining.kill();
        joining.ok("consul cluster leave -force");
        joining.join(&report.join_tokens()[0]);
        assert!(!server.ok("consul catalog services").contains("api"));
        server.eventually(&format!("{DOCTOR} >report; ! grep host.unverified report"), "");
        joining.start(run_api).wait_ready();
        west.eventually(call, "200");
    });
}
