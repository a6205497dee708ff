//! Restrictions on the HTTP API, permissions of Unix sockets, and limits of the RPC port.

use std::fs;
use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;

use crate::consul_binary;

fn spec(hcl: &str) -> AgentSpec {
    AgentSpec { extra_hcl: hcl.to_owned(), ..AgentSpec::new(&consul_binary(), "hardened", "dc1") }
}

fn curl(args: &[&str]) -> String {
    let output = Command::new("curl").args(["--silent", "--noproxy", "*"]).args(args).output();
    String::from_utf8_lossy(&output.unwrap().stdout).trim().to_owned()
}

#[test]
fn blocked_endpoints_are_forbidden_in_any_spelling_and_in_the_ui() {
    let scratch = Scratch::new("blocked").unwrap();
    let hcl = r#"ui_config { enabled = true }
        http_config { block_endpoints = ["/v1/agent/self", "/v1/kv/a/b"] }"#;
    let agent = Agent::start(&scratch, spec(hcl)).unwrap();
    for path in ["/v1/agent/self", "/v1/%61gent/self", "/v1/kv/a%2Fb/c", "/ui/dc1/kv/a/b/edit"] {
        let reply = agent.request("GET", path, "").unwrap();
        assert_eq!(reply.status, 403, "{path}");
        assert!(reply.body.contains("Endpoint is blocked by agent configuration"), "{path}");
    }
    assert_eq!(agent.request("PUT", "/v1/kv/a/b", "1").unwrap().status, 403);
    for path in ["/v1//kv/a/b", "/v1/kv//a/b", "/v1/kv/a/./b", "/v1/kv/x/../a/b"] {
        agent.request("PUT", path, "1").unwrap();
    }
    agent.request_json("PUT", "/v1/kv/a/c", "1").unwrap();
    let keys = agent.request_json("GET", "/v1/kv/?keys", "").unwrap();
    assert!(!keys.as_array().unwrap().contains(&"a/b".into()), "{keys}");
    assert_eq!(agent.request("GET", "/ui/dc1/kv/a/c/edit", "").unwrap().status, 200);
}

#[test]
fn writes_are_accepted_only_from_listed_networks() {
    let scratch = Scratch::new("write-from").unwrap();
    let socket = scratch.path("api.sock").display().to_string();
    let hcl = format!(
        r#"http_config {{ allow_write_http_from = ["127.0.0.2/31"] }}
        addresses {{ http = "127.0.0.1 unix://{socket}" }}"#
    );
    let agent = Agent::start(&scratch, spec(&hcl)).unwrap();
    let url = format!("http://127.0.0.1:{}/v1/kv/key?raw", agent.spec.http_port);
    let put = |via: &str, source: &str, value| curl(&[via, source, "-XPUT", "-d", value, &url]);
    assert_eq!(put("--interface", "127.0.0.3", "listed"), "true");
    assert_eq!(put("--interface", "127.0.0.1", "other"), "Access is restricted");
    assert_eq!(put("--unix-socket", &socket, "other"), "Access is restricted");
    assert_eq!(agent.request("DELETE", "/v1/kv/key", "").unwrap().status, 403);
    assert_eq!(curl(&["--unix-socket", &socket, &url]), "listed");
}

#[test]
fn socket_gets_its_permissions_or_the_agent_does_not_start() {
    let scratch = Scratch::new("socket-mode").unwrap();
    let (socket, directory) = (scratch.path("api.sock"), fs::metadata(scratch.dir()).unwrap());
    // Only root can give a file to another group.
    let group = if directory.uid() == 0 { 4242 } else { directory.gid() };
    let with_user = |user: &str| {
        spec(&format!(
            r#"unix_sockets {{ user = "{user}" group = "{group}" mode = "0620" }}
            addresses {{ http = "127.0.0.1 unix://{}" }}"#,
            socket.display()
        ))
    };
    let mut rejected = Agent::launch(&scratch, with_user("no-such-user")).unwrap();
    assert!(!rejected.process.wait(WAIT_TIMEOUT).unwrap().success() && !socket.exists());
    rejected.process.wait_for_log("cannot apply unix_sockets.user", 1);
    let _agent = Agent::start(&scratch, with_user(&directory.uid().to_string())).unwrap();
    let metadata = fs::metadata(&socket).unwrap();
    assert_eq!((metadata.mode() & 0o7777, metadata.gid()), (0o620, group));
    if directory.uid() != 0 {
        project::skip("only root can give a socket to another group");
    }
}

#[test]
fn rpc_port_enforces_its_limits_and_reloads_them() {
    let scratch = Scratch::new("rpc-limits").unwrap();
    let limits = |count| {
        format!("limits {{ rpc_max_conns_per_client = {count} rpc_handshake_timeout = \"2s\" }}")
    };
    let agent = Agent::start(&scratch, spec(&limits(0))).unwrap();
    let file = scratch.path("hardened.hcl");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(&limits(0), &limits(1))).unwrap();
    assert!(agent.cli(&["reload"]).unwrap().status.success());
    let connect = |_| TcpStream::connect((Ipv4Addr::LOCALHOST, agent.spec.server_port)).unwrap();
    for mut stream in (0..20).map(connect).collect::<Vec<_>>() {
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let read = stream.read(&mut [0]).map_err(|error| error.kind());
        assert!(matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset)), "{read:?}");
    }
    agent.process.wait_for_log("no handshake within 2s", 1);
    let warnings = agent.process.log().matches("raise limits.rpc_max_conns_per_client").count();
    assert!((1..10).contains(&warnings), "{warnings}");
}
