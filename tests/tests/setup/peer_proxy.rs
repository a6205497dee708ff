//! A dialer whose environment names a forward proxy that does not work.

use product_tests::hosts;

#[test]
fn only_the_setting_that_the_doctor_names_bypasses_a_dead_proxy() {
    hosts::test(|network| {
        let [east, west] = network.hosts(["east", "west"]);
        east.init("-datacenter east");
        west.init("-datacenter west");
        let token = east.ok("consul peering generate-token -name west");
        west.ok(&format!("consul peering establish -name east -peering-token {}", token.trim()));
        let restart_with_proxy = || {
            west.kill();
            west.start(&format!(
                "HTTPS_PROXY=http://127.0.0.1:3128 NO_PROXY= no_proxy= consul agent -config-dir {}",
                west.config_dir().display()
            ));
        };
        restart_with_proxy();
        west.eventually("consul doctor -all || true", "peering.use_https_proxy");

        west.extra_hcl("peering { use_https_proxy = false }");
        restart_with_proxy();
        west.eventually("consul peering read -name east -wait=synced", "ACTIVE");
    });
}
