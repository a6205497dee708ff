//! Follows the help as a new user would.

use product_tests::hosts;

#[test]
fn tutorial_leads_from_an_empty_machine_to_a_call_across_peers() {
    hosts::test(|network| {
        let host = network.host("laptop");
        assert!(host.ok("consul help").contains("consul help tutorial"));
        let empty = host.ok("sh -c 'consul status; echo exit $?'");
        for text in ["UNKNOWN: ", "consul help tutorial", "exit 2"] {
            assert!(empty.contains(text), "{empty}");
        }
        let page = host.ok("consul help tutorial");
        let lines: Vec<_> = page.lines().filter_map(|it| it.trim().strip_prefix("$ ")).collect();
        let [east, west, application, api, token, establish, web, call, status] = lines[..] else {
            panic!("{page}");
        };
        let _servers = [east, west, application].map(|line| host.start(line));
        host.eventually("consul status", "leader laptop");
        host.eventually("consul status -http-addr 127.0.0.2:8500", "leader laptop");
        let _api = host.start(api);
        host.eventually(status, "api  passing");
        host.ok(token);
        host.ok(establish);
        let _web = host.start(web);
        host.eventually(call, "Directory listing");
        host.eventually(status, "west  OK");
    });
}
