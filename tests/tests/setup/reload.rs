//! Reloads and restarts of built-in proxies, without systemd.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};
use std::{fs, thread};

use product_tests::hosts::{self, Host, Job, TIMEOUT};
use product_tests::{binary, poll, print_notice};

use crate::connect_run::{assert_contains, wait_for_call};

/// `installed` is a symbolic link, which the tests change as an upgrade would.
const WEB: &str = "./installed connect proxy -sidecar-for web -prometheus-addr 127.0.0.1:9102 \
                   -pprof-addr 127.0.0.1:6060";
const INSTALL: &str = "ln -sf $(command -v consul) installed";

fn reload(job: &Job) -> String {
    format!("consul connect reload -pid {}", job.process().id())
}

fn new_process(report: &str) -> &str {
    report.split_whitespace().next_back().unwrap()
}

fn wait_for_exit(host: &Host, pid: &str) {
    host.eventually(&format!("! grep -s '^State:.[^Z]' /proc/{pid}/status"), "");
}

/// Returns the time and the error of each call that fails while `action` runs.
fn failures_during(host: &Host, action: impl FnOnce() + Send) -> Vec<(Instant, String)> {
    let mut failures = Vec::new();
    thread::scope(|scope| {
        let action = scope.spawn(action);
        poll::repeat_while(|| {
            for (port, path) in [(9100, "/"), (9102, "/metrics"), (6060, "/debug/pprof/")] {
                match host.get(port, path) {
                    Ok(reply) if reply.status == 200 => {}
                    Ok(reply) => failures.push((Instant::now(), reply.body)),
                    Err(error) => failures.push((Instant::now(), error)),
                }
            }
            !action.is_finished()
        });
    });
    failures
}

/// Both ends of a connection from `web` to `db`.
struct Session([TcpStream; 2]);

impl Session {
    fn open(host: &Host, db: &TcpListener) -> Self {
        let mut caller = host.connect(Ipv4Addr::LOCALHOST, 9200).unwrap();
        caller.write_all(b"x").unwrap();
        // Skip the empty connections with which `connect run` has traced its upstreams.
        let callee = poll::until(TIMEOUT, || {
            let (mut callee, _) = db.accept()?;
            callee.set_read_timeout(Some(TIMEOUT))?;
            callee.read_exact(&mut [0]).map(|()| callee)
        });
        Self([caller, callee.unwrap()])
    }

    fn is_open(&self) -> bool {
        let [mut caller, mut callee] = self.0.each_ref();
        caller.write_all(b"x").and_then(|()| callee.read_exact(&mut [0])).is_ok()
    }
}

/// Starts `api`, and returns its sidecar. Registers `web` without starting its sidecar.
fn register(host: &Host, api_flags: &str) -> Job {
    host.serve(9001);
    let api = host.start(&format!("consul connect run api -port 9001 {api_flags}"));
    api.wait_ready();
    let web = host.start("consul connect run web -upstream api:9100 -upstream db:9200");
    web.wait_ready();
    web.interrupt();
    host.ok(INSTALL);
    api
}

#[test]
fn reload_loses_no_call_and_no_connection() {
    // The output of the isolated body is shown only if it fails.
    let measurement = concat!(env!("CARGO_TARGET_TMPDIR"), "/restart.txt");
    hosts::test(|network| {
        let host = &network.host("host");
        host.init("");
        host.ok("consul intention create web api && consul intention create web db");
        let application = host.inside(|| TcpListener::bind("127.0.0.1:5432").unwrap());
        application.set_nonblocking(true).unwrap();
        let db = host.start(
            "consul connect proxy -service db -service-addr 127.0.0.1:5432 -listen 10.0.0.1:22000 \
             -register -token-file .config/consul/tokens/management.token",
        );
        let api = register(host, "-protocol http");
        let web = host.start(WEB);
        wait_for_call(host, 9100);

        let first = Session::open(host, &application);
        let failures = failures_during(host, || {
            host.ok("ln -sf /bin/false installed");
            assert_contains(&host.fails(&reload(&web)), &["exit status: 1", "keeps running"]);
            host.ok(INSTALL);
            let reports = [&web, &db, &api].map(|job| host.ok(&reload(job)));
            let second = Session::open(host, &application);
            for concurrent in [&web, &web, &db, &api].map(|job| host.start(&reload(job))) {
                assert_eq!(concurrent.wait().code, Some(0));
            }
            assert!(second.is_open());
            drop(second);
            reports.iter().for_each(|report| wait_for_exit(host, new_process(report)));
        });
        assert_eq!(failures, []);
        assert!(first.is_open());
        assert_contains(&host.ok("consul catalog services"), &["db-proxy"]);

        let last = host.ok(&reload(&web));
        let failures = failures_during(host, || {
            web.process().send_signal("TERM").unwrap();
            poll::repeat_while(|| {
                let is_served = host.get(9100, "/").is_ok();
                let is_draining = first.is_open();
                assert!(is_served || !is_draining, "a call was refused during the drain");
                is_draining
            });
            assert_eq!(web.wait().code, Some(0));
            host.start(WEB);
            wait_for_call(host, 9100);
        });
        let refused = failures.last().map_or(Duration::ZERO, |(at, _)| *at - failures[0].0);
        fs::write(measurement, format!("a restart refused calls for {refused:?}")).unwrap();
        host.fails(&format!("kill -0 {}", new_process(&last)));

        let session = Session::open(host, &application);
        host.ok(&reload(&db));
        assert!(session.is_open());
        host.ok("consul intention delete web db");
        poll::until(TIMEOUT, || (!session.is_open()).then_some(()).ok_or("still open")).unwrap();
        assert_eq!(db.interrupt().code, Some(0));
        host.eventually("! consul catalog services | grep db-proxy", "");

        host.ok(&format!("kill -KILL {}", new_process(&host.ok(&reload(&api)))));
        assert_eq!(api.wait().code, Some(1));
    });
    print_notice(&fs::read_to_string(measurement).unwrap());
}

#[test]
fn sidecar_restarts_without_a_server_only_with_its_own_token() {
    hosts::test(|network| {
        let [server, host] = &network.hosts(["server", "client"]);
        host.join(&server.init("-service api -service web").join_tokens()[0]);
        server.ok("consul intention create web api");
        let api = register(host, "");
        server.kill();

        let web = host.start(WEB);
        wait_for_call(host, 9100);
        host.ok(&reload(&web));
        api.interrupt();
        host.start("consul connect run api");
        wait_for_call(host, 9100);
        web.interrupt();
        let other = "consul connect proxy -proxy-id web-sidecar-proxy -token-file \
                     .config/consul/tokens/service-api.token";
        host.start(other).wait_for("waits for a server");
        assert!(host.connect(Ipv4Addr::LOCALHOST, 9100).is_err());
    });
}

/// Starts `web` from the installed binary, installs this build, and requests a reload.
fn assert_reload_is_refused(host: &Host, remedy: &str) {
    host.ok("consul intention create web api");
    let web = host.start(WEB);
    wait_for_call(host, 9100);
    host.ok(INSTALL);
    let failures = failures_during(host, || assert_contains(&host.fails(&reload(&web)), &[remedy]));
    assert_eq!(failures, []);
    assert_eq!(host.get(9100, "/").unwrap().status, 200);
    assert_eq!(web.interrupt().code, Some(0));
}

#[test]
#[ignore = "release: upgrade"]
fn reload_is_refused_beside_an_agent_of_the_last_release() {
    let release = binary::last_release();
    hosts::test(|network| {
        let host = &network.host("host");
        host.start(&format!("{} cluster init", release.display())).wait_ready();
        let _api = register(host, "");
        assert_reload_is_refused(host, "upgrade the agent first");
    });
}

#[test]
#[ignore = "release: upgrade"]
fn reload_is_refused_for_a_proxy_of_the_last_release() {
    let release = binary::last_release();
    hosts::test(|network| {
        let host = &network.host("host");
        host.init("");
        let _api = register(host, "");
        host.ok(&format!("ln -sf {} installed", release.display()));
        assert_reload_is_refused(host, "needs one restart");
    });
}
