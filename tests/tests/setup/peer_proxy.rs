//! A dialer whose environment names a forward proxy that does not work.

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts;
use product_tests::outbound::HttpProxy;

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
        west.wait_for_finding(DOCTOR, 1, "peering.proxy-failed", "peering.use_https_proxy");

        west.extra_hcl("peering { use_https_proxy = false }");
        restart_with_proxy();
        west.eventually("consul peering read -name east -wait=synced", "ACTIVE");
    });
}

#[test]
fn server_sends_a_wrong_password_for_only_two_addresses() {
    hosts::test(|network| {
        let [east, west] = network.hosts(["east", "west"]);
        east.init("-datacenter east");
        let proxy = HttpProxy::start(&east, 3128, "c.test:1");
        proxy.set_backends(vec![(east.address, 8503).into()]);
        let variables =
            format!("HTTPS_PROXY=http://user:old@{}:3128 NO_PROXY= no_proxy=", east.address);
        west.start(&format!("{variables} consul cluster init -datacenter west")).wait_ready();
        let addresses = "-server-external-addresses a.test:1,b.test:1,c.test:1";
        let token = east.ok(&format!("consul peering generate-token -name west {addresses}"));
        let establish = format!("consul peering establish -name east -peering-token {token}");
        let error = west.fails(&establish);
        assert!(error.contains("status 407"), "{error}");
        assert_eq!(proxy.wrong_passwords(), 2);
        proxy.set_password("old");
        west.ok(&establish);
    });
}
