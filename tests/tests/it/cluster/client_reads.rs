//! Reads through a client agent: they equal a server's, and outlast the loss of servers.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::{fs, thread};

use product_tests::agent::{Agent, Role};
use product_tests::cluster::{Datacenter, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use product_tests::{http, project};
use serde_json::{Value, json};

use crate::consul_binary;

/// Lets a request outlast an election on a loaded machine.
const LONG_HOLD: &str =
    "performance { rpc_hold_timeout = \"25s\" }\nui_config { enabled = true }\n";
const READERS: usize = 20;

/// Returns the running server that holds a blocking query, once there is exactly one such query.
fn server_with_the_query(dc: &Datacenter) -> String {
    let blocked = |server: &Agent| {
        let metrics = server.request_json("GET", "/v1/agent/metrics", "")?;
        let is_gauge = |gauge: &&Value| {
            gauge["Name"].as_str().is_some_and(|name| name.ends_with("rpc.queries_blocking"))
        };
        let gauge = metrics["Gauges"].as_array().and_then(|all| all.iter().find(is_gauge).cloned());
        Ok::<_, String>(gauge.and_then(|gauge| gauge["Value"].as_f64()).unwrap_or(0.0))
    };
    dc.wait("one server has the client agent's queries", || {
        let counts = dc.servers().map(|server| Ok((blocked(server)?, server.spec.node.clone())));
        let mut counts = counts.collect::<Result<Vec<_>, String>>()?;
        counts.sort_by(|one, other| other.0.total_cmp(&one.0));
        // Every agent also has a few blocking queries of its own.
        let is_shared = counts[0].0 > counts[1].0 && counts[0].0 < READERS as f64;
        is_shared.then(|| counts[0].1.clone()).ok_or_else(|| format!("{counts:?}"))
    })
}

/// Opens the update stream of a page, and returns its lines after the first heartbeat.
fn open_live_page(agent: &Agent, page: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, agent.spec.http_port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    write!(
        stream,
        "GET /ui/live?page={page} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("data:")));
    lines.take(10_000)
}

/// Covers `cluster/C-24` in `tests/inventory/cluster.md`.
#[test]
fn blocked_readers_and_live_pages_survive_the_loss_of_each_server() {
    let scratch = Scratch::new("client-failover").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, LONG_HOLD);
    let port = dc.add_client("c1", "").spec.http_port;
    dc.agent("c1").request_json("PUT", "/v1/kv/k", "before").unwrap();
    let before = http::request(port, "GET", "/v1/kv/k", "").unwrap();
    let index: u64 = before.header("x-consul-index").unwrap().parse().unwrap();
    let mut page = open_live_page(dc.agent("c1"), "dc1%2Fkv%2F");
    let read = move || http::request(port, "GET", &format!("/v1/kv/k?raw&index={index}"), "");
    let readers: Vec<_> = (0..READERS).map(|_| thread::spawn(read)).collect();

    // The server in use goes first, and each later round takes it again if it has not gone yet.
    let mut remaining: Vec<_> = dc.servers().map(|server| server.spec.node.clone()).collect();
    while !remaining.is_empty() {
        let in_use = server_with_the_query(&dc);
        let lost = remaining.remove(remaining.iter().position(|node| *node == in_use).unwrap_or(0));
        dc.kill(&lost);
        dc.agent("c1").request_json("PUT", &format!("/v1/kv/lost-{lost}"), "").unwrap();
        assert!(page.any(|line| line.contains(&format!("lost-{lost}"))));
        dc.launch(&lost);
        dc.wait("the server has caught up", || dc.agent(&lost).request_json("GET", "/v1/kv/k", ""));
        assert!(readers.iter().all(|reader| !reader.is_finished()));
    }
    dc.agent("c1").request_json("PUT", "/v1/kv/k", "after").unwrap();
    for reader in readers {
        let reply = reader.join().unwrap().unwrap();
        assert_eq!((reply.status, reply.body.as_str()), (200, "after"));
        assert!(reply.header("x-consul-index").unwrap().parse::<u64>().unwrap() > index);
    }

    let cached = || http::request(port, "GET", "/v1/health/service/consul?cached", "").unwrap();
    assert_eq!(cached().header("x-cache"), Some("MISS"));
    for server in ["dc1-s1", "dc1-s2", "dc1-s3"] {
        dc.kill(server);
    }
    let reply = cached();
    let headers = ["x-cache", "x-consul-knownleader"].map(|name| reply.header(name));
    assert_eq!((reply.json().as_array().map(Vec::len), headers[0]), (Some(3), Some("HIT")));
    dc.wait("the result is reported as unconfirmed", || {
        let reply = cached();
        let is_aged = reply.header("age").is_some_and(|age| age != "0");
        let is_honest = is_aged && reply.header("x-consul-knownleader") == Some("false");
        is_honest.then_some(()).ok_or_else(|| format!("{reply:?}"))
    });
}

/// The sample of a released version has rows of every kind, and lists the paths that read them.
#[test]
fn responses_equal_those_of_a_server_and_the_rate_limit_applies() {
    let sample = project::path("tests/data/released/2-c70ea10");
    let read_json =
        |name| serde_json::from_slice::<Value>(&fs::read(sample.join(name)).unwrap()).unwrap();
    let scratch = Scratch::new("client-parity").unwrap();
    let hcl = format!("{LONG_HOLD}acl {{ enabled = true  default_policy = \"deny\" }}\n");
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 1, &hcl);
    dc.add_client("c1", "");
    let root = read_json("setup.json")["token"]["a"].as_str().unwrap().to_owned();
    let bootstrap = json!({"BootstrapSecret": root}).to_string();
    dc.agent("c1").request_json("PUT", "/v1/acl/bootstrap", &bootstrap).unwrap();
    dc.set_token(&root);
    let (server, client) = (dc.agent("dc1-s1"), dc.agent("c1"));
    let archive = sample.join("a.snap");
    let restored = client.cli(&["snapshot", "restore", archive.to_str().unwrap()]).unwrap();
    assert!(restored.status.success(), "{restored:?}");

    let answers = read_json("answers.json");
    let paths = answers.as_object().unwrap().keys().filter_map(|key| key.strip_prefix("a "));
    let others = [
        "/v1/peerings",
        "/v1/exported-services",
        "/v1/catalog/gateway-services/ingress-snap",
        "/v1/health/state/any",
        "/v1/health/service/api?merge-central-config",
        "/v1/internal/ui/services",
        "/v1/internal/ui/nodes",
        "/v1/internal/ui/catalog-overview",
        "/v1/internal/ui/service-topology/web?kind=",
    ];
    // Agent endpoints differ by design, and executions of prepared queries are shuffled.
    let is_comparable = |path: &&str| !path.starts_with("/v1/agent/") && !path.contains("/execute");
    for path in paths.filter(is_comparable).chain(others) {
        // Anti-entropy and the cleanup after the restore may write between the two reads.
        dc.wait(&format!("{path} is the same"), || {
            let read = |agent: &Agent| {
                let reply = agent.request("GET", path, "")?;
                let headers = ["x-consul-index", "x-consul-results-filtered-by-acls"];
                let headers = headers.map(|name| reply.header(name).map(str::to_owned));
                Ok::<_, String>((reply.status, headers, reply.body))
            };
            let (direct, remote) = (read(server)?, read(client)?);
            let is_same = direct == remote && direct.0 < 500;
            is_same.then_some(()).ok_or_else(|| format!("{direct:?}\n{remote:?}"))
        });
    }
    for (page, text) in [
        ("services/api", "api"),
        ("peers", "cluster-02"),
        ("intentions", "web"),
        ("acls/policies", "keys-snap"),
    ] {
        let reply = client.request("GET", &format!("/ui/dc1/{page}"), "").unwrap();
        assert!(reply.status == 200 && reply.body.contains(text), "{page}: {reply:?}");
    }

    dc.define("c2", Role::Client).extra_hcl += "limits { rpc_rate = 0.01  rpc_max_burst = 3 }";
    dc.launch("c2");
    dc.wait("the rate limit applies", || {
        let reply = dc.agent("c2").request("GET", "/v1/catalog/nodes", "")?;
        let is_limited = reply.status == 429 && reply.body.starts_with("RPC rate limit exceeded");
        is_limited.then_some(()).ok_or(reply.body)
    });
}
