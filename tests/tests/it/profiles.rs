//! Tests the profiles that `consul debug` collects from a busy agent.

use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use product_tests::agent::{Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;

use crate::consul_binary;

fn start_agent(scratch: &Scratch) -> Agent {
    let mut spec = AgentSpec::new(&consul_binary(), "profiles", "dc1");
    spec.extra_hcl = "enable_debug = true".to_owned();
    Agent::start(scratch, spec).unwrap()
}

/// Decompresses a profile into lossy text, for searching its string table.
fn decompress(file: &Path) -> String {
    let output = Command::new("gzip").arg("-dc").arg(file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn profiles_of_busy_agent_are_symbolized() {
    let scratch = Scratch::new("profiles").unwrap();
    let agent = start_agent(&scratch);
    let done = AtomicBool::new(false);
    let args = ["debug", "-capture=pprof", "-duration=1s", "-archive=false", "-output=seen"];
    let outcome = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                agent.request("PUT", "/v1/kv/busy", "x").unwrap();
            }
        });
        let outcome = agent.cli(&args);
        done.store(true, Ordering::Relaxed);
        outcome.unwrap()
    });
    assert!(outcome.status.success() && outcome.stderr.is_empty(), "{outcome:?}");
    let profile = decompress(&scratch.path("seen/profile.prof"));
    for part in ["nanoseconds", "http_api::", "tokio::"] {
        assert!(profile.contains(part), "no {part} in the profile: {profile}");
    }
    let threads = agent.request("GET", "/debug/pprof/goroutine?debug=1", "").unwrap().body;
    for part in [" threads\n", "tokio::", "tasks;HTTP connections;GET /debug/pprof/ 1"] {
        assert!(threads.contains(part), "no {part} among the threads: {threads}");
    }
    // An address from the thread dump must resolve to the symbol that the dump shows for it.
    let frame = threads.lines().find_map(|args| args.trim().strip_prefix("0x")).unwrap();
    let (address, name) = frame.split_once(' ').unwrap();
    let symbol = agent.request("POST", "/debug/pprof/symbol", &format!("0x{address}")).unwrap();
    assert_eq!(symbol.body, format!("num_symbols: 1\n0x{address} {name}\n"));
}

#[test]
fn cpu_profile_stops_when_client_disconnects() {
    let scratch = Scratch::new("profile-client").unwrap();
    let agent = start_agent(&scratch);
    let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, agent.spec.http_port)).unwrap();
    let request = "GET /debug/pprof/profile?seconds=3000 HTTP/1.1\r\nHost: a\r\n\r\n";
    client.write_all(request.as_bytes()).unwrap();
    let get = |path: &str| agent.request("GET", path, "").unwrap();
    let wait_for = |path: &str, status: u16, text: &str| {
        let check = || {
            let response = get(path);
            let matches = response.status == status && response.body.contains(text);
            if matches { Ok(()) } else { Err(response) }
        };
        poll::until(WAIT_TIMEOUT, check).unwrap();
    };
    // Wait until the CPU profile has started. The thread dump then shows two `/debug/pprof/`
    // requests: the profile request and the request for the dump.
    wait_for("/debug/pprof/goroutine?debug=1", 200, "HTTP connections;GET /debug/pprof/ 2\n");
    let short = "/debug/pprof/profile?seconds=0.01";
    let rejected = get(short);
    assert!(rejected.body.contains("cpu profiling already in use"), "{rejected:?}");
    drop(client);
    wait_for(short, 200, "");
}
