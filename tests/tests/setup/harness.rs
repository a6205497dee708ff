//! The isolation of hosts, on which the other tests rely.

use std::net::TcpListener;

use product_tests::hosts;

#[test]
fn hosts_have_their_own_names_ports_filters_and_processes() {
    hosts::test(|network| {
        let [one, two] = network.hosts(["one", "two"]);
        assert_eq!(two.ok("hostname; pwd"), format!("two\n{}\n", two.home.display()));
        one.fails("test -e /run/systemd/system");

        one.serve(9001);
        assert_eq!(one.get(9001, "/").unwrap().status, 200);
        assert!(two.get(9001, "/").is_err());

        let _listener = one.inside(|| TcpListener::bind("0.0.0.0:9002")).unwrap();
        one.block_port(9002);
        assert!(two.connect(one.address, 9002).is_err());
        one.unblock_all();
        two.connect(one.address, 9002).unwrap();

        let [killed, spared] = [&one, &two].map(|host| host.start("echo up; tail -f /dev/null"));
        killed.wait_for("up");
        one.kill();
        assert_eq!(killed.wait().code, None);
        assert!(spared.is_running());
    });
}
