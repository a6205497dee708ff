//! Tests that `consul connect proxy -pprof-addr` serves the proxy's profiles.

use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use product_tests::{agent, http, ports};

use crate::consul_binary;

#[test]
fn proxy_serves_profiles_while_agent_is_down() {
    let (scratch, port) = (Scratch::new("proxy-pprof").unwrap(), ports::free_port());
    let start = |name| {
        let mut command = agent::consul_command(&consul_binary());
        command.args([
            "connect",
            "proxy",
            "-service=web",
            &format!("-pprof-addr=127.0.0.1:{port}"),
        ]);
        command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", ports::free_port()));
        scratch.spawn(name, command).unwrap()
    };
    let _proxy = start("proxy");
    let get = |path: &str| http::request(port, "GET", &format!("/debug/pprof/{path}"), "");
    assert!(poll::until(WAIT_TIMEOUT, || get("")).unwrap().body.contains("/debug/pprof/heap"));
    let heap = get("heap").unwrap();
    assert!(heap.status == 200 && heap.body.starts_with('\x1f'), "not gzip: {heap:?}");
    let threads = get("goroutine?debug=1").unwrap();
    assert!(threads.status == 200 && threads.body.contains("consul"), "{threads:?}");
    assert_eq!(get("profile?seconds=x").unwrap().status, 400);
    assert_eq!(get("nothing").unwrap().status, 404);
    let mut second = start("second");
    assert_eq!(second.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
    assert!(second.log().contains("Error listening on -pprof-addr"), "{}", second.log());
}
