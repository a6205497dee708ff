//! Joining, leaving, keys, events and coordinates in the gossip pools.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use product_tests::agent::{Agent, AgentSpec, Role};
use product_tests::cluster::{Datacenter, FAST_TIMERS, WAIT_TIMEOUT};
use product_tests::poll;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

const OLD_KEY: &str = "Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTEuPT09PT09PT0=";
const NEW_KEY: &str = "Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTIuPT09PT09PT0=";
const ALIVE: u64 = 1;
const LEFT: u64 = 3;
const FAILED: u64 = 4;

/// Defines client agents that know no address to join.
fn clients(scratch: &Scratch, names: &[&str], hcl: &str) -> Datacenter {
    let hcl = format!("{FAST_TIMERS}{hcl}\n");
    let mut dc = Datacenter::new(scratch, &consul_binary(), "dc1", 0, &hcl);
    for name in names {
        dc.define(name, Role::Client);
    }
    dc
}

fn gossip_address(dc: &Datacenter, node: &str) -> String {
    format!("127.0.0.1:{}", dc.specs[node].serf_lan_port)
}

fn append_hcl(dc: &mut Datacenter, node: &str, hcl: &str) {
    dc.specs.get_mut(node).unwrap().extra_hcl.push_str(hcl);
}

fn statuses(agent: &Agent, query: &str) -> Result<BTreeMap<String, u64>, String> {
    let members = agent.request_json("GET", &format!("/v1/agent/members{query}"), "")?;
    let status = |it: &Value| Some((it["Name"].as_str()?.to_owned(), it["Status"].as_u64()?));
    Ok(members.as_array().into_iter().flatten().filter_map(status).collect())
}

fn wait_for_members(dc: &Datacenter, node: &str, expected: &[(&str, u64)]) {
    let expected = expected.iter().map(|&(name, status)| (name.to_owned(), status)).collect();
    dc.wait(&format!("{node} lists {expected:?}"), || {
        let listed = statuses(dc.agent(node), "?segment=_all")?;
        (listed == expected).then_some(()).ok_or_else(|| format!("it lists {listed:?}"))
    });
}

/// Runs a command that must exit with `code`, and returns stdout followed by stderr.
#[track_caller]
fn run(agent: &Agent, args: &[&str], code: i32) -> String {
    let output = agent.cli(args).unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{args:?}: {text}");
    text
}

/// Covers cluster/C-18.
#[test]
fn members_join_fail_return_and_leave() {
    let scratch = Scratch::new("gossip-members").unwrap();
    let mut dc = clients(&scratch, &["a", "b", "x"], r#"serf_wan_allowed_cidrs = ["::1/128"]"#);
    dc.specs.get_mut("x").unwrap().datacenter = "dc9".to_owned();
    dc.launch_all();
    for node in ["a", "b", "x"] {
        wait_for_members(&dc, node, &[(node, ALIVE)]);
    }
    let a = gossip_address(&dc, "a");
    let error = run(dc.agent("x"), &["join", &a], 1);
    assert!(error.contains("Member 'a' part of wrong datacenter 'dc1'"), "{error}");
    dc.kill("x");
    run(dc.agent("b"), &["join", &a.replace("127.0.0.1", "localhost")], 0);
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", ALIVE)]);
    assert!(run(dc.agent("a"), &["members", "-detailed"], 0).contains("impl=proconsul,role=node"));
    run(dc.agent("a"), &["members", "-wan"], 2);
    let error = run(dc.agent("a"), &["force-leave", "b"], 1);
    assert!(error.contains("409") && error.contains("\"b\" is alive at 127.0.0.1"), "{error}");

    // On a new port, `b` is found only if it contacts its former members.
    let file = dc.data_dir("b").join("serf/members.json");
    dc.wait("b has persisted its members", || std::fs::read(&file).map_err(|e| e.to_string()));
    dc.kill("b");
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", FAILED)]);
    run(dc.agent("a"), &["force-leave", "b"], 0);
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", LEFT)]);
    dc.specs.get_mut("b").unwrap().serf_lan_port = product_tests::ports::free_port();
    dc.launch("b");
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", ALIVE)]);

    assert_eq!(run(dc.agent("b"), &["leave"], 0), "Graceful leave complete\n");
    assert!(dc.take("b").process.wait(WAIT_TIMEOUT).unwrap().success());
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", LEFT)]);
    run(dc.agent("a"), &["force-leave", "-prune", "b"], 0);
    wait_for_members(&dc, "a", &[("a", ALIVE)]);
    assert!(std::fs::read_to_string(&file).unwrap().contains(r#""left":true"#));

    append_hcl(&mut dc, "b", "rejoin_after_leave = true");
    dc.launch("b");
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", ALIVE)]);
}

/// Covers cluster/C-41.
#[test]
fn keys_rotate_on_all_members() {
    let scratch = Scratch::new("gossip-keys").unwrap();
    let mut dc = clients(&scratch, &["a", "b", "x"], &format!("encrypt = {OLD_KEY:?}"));
    let a = gossip_address(&dc, "a");
    append_hcl(&mut dc, "b", &format!("start_join = [{a:?}]\nretry_interval = \"200ms\""));
    dc.launch_all();
    wait_for_members(&dc, "b", &[("a", ALIVE), ("b", ALIVE)]);
    wait_for_members(&dc, "a", &[("a", ALIVE), ("b", ALIVE)]);
    let error = run(dc.agent("a"), &["keyring", "-use", NEW_KEY], 1);
    assert!(error.contains("dc1 (LAN) error: 2/2 nodes reported failure"), "{error}");
    assert!(error.contains("* b: Requested key is not in the keyring"), "{error}");
    for (action, key) in [("-install", NEW_KEY), ("-use", NEW_KEY), ("-remove", OLD_KEY)] {
        run(dc.agent("a"), &["keyring", action, key], 0);
    }
    let error = run(dc.agent("x"), &["join", &a], 1);
    assert!(error.contains("No installed keys could decrypt the message"), "{error}");

    // The keyring file overrides the old key in the configuration.
    dc.kill("b");
    dc.launch("b");
    wait_for_members(&dc, "b", &[("a", ALIVE), ("b", ALIVE)]);
    let list = run(dc.agent("b"), &["keyring", "-list", "-local-only"], 0);
    assert!(list.ends_with(&format!("dc1 (LAN):\n  {NEW_KEY} [2/2]\n")), "{list}");
    let logs = dc.agents().map(|agent| agent.process.log()).collect::<String>();
    assert!(!logs.contains(OLD_KEY) && !logs.contains(NEW_KEY), "a key was logged");
}

/// Responds to one request for pods with a pod on loopback whose gossip port is `port`.
fn serve_pod(listener: &TcpListener, dc: &Datacenter, port: u16) {
    let (stream, _) =
        dc.wait("the agent lists pods", || listener.accept().map_err(|e| e.to_string()));
    stream.set_nonblocking(false).unwrap();
    let (mut stream, mut request) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut request).unwrap() > 2 {}
    assert!(request.contains("Bearer s3cr3t"), "{request}");
    let body = json!({"items": [{
        "metadata": {"annotations": {"consul.hashicorp.com/auto-join-port": port.to_string()}},
        "status": {"phase": "Running", "podIP": "127.0.0.1"},
    }]});
    write!(stream.get_mut(), "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}").unwrap();
    stream.get_mut().shutdown(std::net::Shutdown::Write).unwrap();
    drop(stream.read_to_end(&mut Vec::new()));
}

/// Covers cluster/C-17.
#[test]
fn client_discovers_a_replacement_when_no_server_is_left() {
    let scratch = Scratch::new("gossip-discovery").unwrap();
    let api = TcpListener::bind("127.0.0.1:0").unwrap();
    api.set_nonblocking(true).unwrap();
    let kubeconfig = json!({
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [{"name": "k", "cluster": {"server": format!("http://{}", api.local_addr().unwrap())}}],
        "users": [{"name": "u", "user": {"token": "s3cr3t"}}],
    });
    let path = scratch.write("kubeconfig", &kubeconfig.to_string()).unwrap();
    let mut dc = clients(&scratch, &["c"], "");
    let providers = [format!("provider=k8s kubeconfig={}", path.display()), "provider=gce".into()];
    append_hcl(&mut dc, "c", &format!("retry_join = {providers:?}\nretry_interval = \"1h\""));
    for server in ["old", "new"] {
        dc.define(server, Role::Bootstrap).join_ports.clear();
        dc.launch(server);
        wait_for_members(&dc, server, &[(server, ALIVE)]);
    }
    dc.launch("c");
    serve_pod(&api, &dc, dc.specs["old"].serf_lan_port);
    wait_for_members(&dc, "c", &[("c", ALIVE), ("old", ALIVE)]);
    dc.kill("old");
    serve_pod(&api, &dc, dc.specs["new"].serf_lan_port);
    wait_for_members(&dc, "c", &[("c", ALIVE), ("new", ALIVE), ("old", FAILED)]);
    let log = dc.agent("c").process.log();
    assert!(log.contains("provider \"gce\" is not supported") && !log.contains("s3cr3t"), "{log}");
}

#[test]
fn agent_exits_when_the_allowed_networks_refuse_every_retry() {
    let scratch = Scratch::new("gossip-retry-max").unwrap();
    let mut dc = clients(&scratch, &["a", "b"], "");
    append_hcl(&mut dc, "a", "advertise_addr = \"127.0.0.2\"\n");
    append_hcl(&mut dc, "a", "serf_lan_allowed_cidrs = [\"127.0.0.2/32\"]");
    dc.launch("a");
    wait_for_members(&dc, "a", &[("a", ALIVE)]);
    let join = format!("retry_join = [{:?}]", gossip_address(&dc, "a"));
    append_hcl(&mut dc, "b", &format!("{join}\nretry_max = 1\nretry_interval = \"100ms\""));
    dc.launch("b");
    let mut b = dc.take("b");
    assert_eq!(b.process.wait(WAIT_TIMEOUT).unwrap().code(), Some(1));
    assert!(b.process.log().contains("max join LAN retry exhausted"), "{}", b.process.log());
    wait_for_members(&dc, "a", &[("a", ALIVE)]);
}

#[test]
fn events_exec_and_coordinates_cross_nodes_under_acls() {
    const ROOT: &str = "11111111-2222-3333-4444-555555555555";
    let scratch = Scratch::new("gossip-events").unwrap();
    let hcl = format!(
        "{FAST_TIMERS}disable_remote_exec = false\nacl {{ enabled = true default_policy = \"deny\" \
         tokens {{ initial_management = {ROOT:?} agent = {ROOT:?} }} }}\n"
    );
    let mut dc = Datacenter::new(&scratch, &consul_binary(), "dc1", 0, &hcl);
    dc.set_token(ROOT);
    dc.define("s", Role::Bootstrap);
    dc.launch("s");
    run(dc.leader(), &["partition", "create", "-name", "team"], 0);
    dc.add_client("c", "service { name = \"web\" tags = [\"blue\"] }");
    dc.add_client("p", "partition = \"team\"");
    wait_for_members(&dc, "c", &[("c", ALIVE), ("p", ALIVE), ("s", ALIVE)]);
    wait_for_members(&dc, "s", &[("c", ALIVE), ("p", ALIVE), ("s", ALIVE)]);
    let (server, client) = (dc.agent("s"), dc.agent("c"));
    let names = |agent, query| statuses(agent, query).unwrap().into_keys().collect::<Vec<_>>();
    assert_eq!(names(server, ""), ["c", "s"]);
    assert_eq!(names(server, "?partition=team"), ["p", "s"]);
    assert_eq!(names(dc.agent("p"), "?segment=_all"), ["p", "s"]);
    assert!(run(client, &["members", "-detailed"], 0).contains("acls=1"));
    let anonymous = |method, path| {
        product_tests::http::request(client.spec.http_port, method, path, "").unwrap()
    };
    assert_eq!(anonymous("GET", "/v1/agent/members").json(), json!([]));
    assert_eq!(anonymous("PUT", "/v1/event/fire/denied").status, 403);

    run(server, &["event", "-name", "tagged", "-service", "web", "-tag", "blue", "7"], 0);
    run(client, &["event", "-name", "named", "-node", "^s$"], 0);
    for (agent, expected) in [(client, ("tagged", json!("Nw=="))), (server, ("named", Value::Null))]
    {
        let is_only = |list: &Value| {
            list[1].is_null() && list[0]["Name"] == expected.0 && list[0]["Payload"] == expected.1
        };
        agent.wait_for_json("/v1/event/list", WAIT_TIMEOUT, "one event", is_only).unwrap();
    }

    let has_nodes = |list: &Value| list.as_array().is_some_and(|list| list.len() == 2);
    server.wait_for_json("/v1/catalog/nodes", WAIT_TIMEOUT, "two nodes", has_nodes).unwrap();
    let output = run(client, &["exec", "-wait", "5s", "echo", "hello"], 0);
    assert!(output.contains("s: hello") && output.contains("c: hello"), "{output}");

    let is_measured = |list: &Value| has_nodes(list) && list[0]["Coord"]["Error"] != 1.5;
    client.wait_for_json("/v1/coordinate/nodes", WAIT_TIMEOUT, "coordinates", is_measured).unwrap();
    assert!(run(client, &["rtt", "s"], 0).starts_with("Estimated s <-> c rtt: "));
    for near in ["c", "s"] {
        // With measured coordinates, a node's distance to itself can exceed that to its neighbour.
        // Each attempt sets them again, because the agents keep sending their own.
        let sorted = poll::until(WAIT_TIMEOUT, || {
            set_coordinate(client, "c", 0.0);
            set_coordinate(client, "s", 1.0);
            let nodes =
                client.request_json("GET", &format!("/v1/catalog/nodes?near={near}"), "")?;
            if nodes[0]["Node"] == near { Ok(()) } else { Err(nodes.to_string()) }
        });
        assert_eq!(sorted, Ok(()), "near {near}");
    }
}

/// Places `node` at `position` seconds from the origin.
fn set_coordinate(agent: &Agent, node: &str, position: f64) {
    let vec = [position, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
    let coordinate = json!({"Vec": vec, "Error": 1.5, "Adjustment": 0, "Height": 0});
    let body = json!({"Node": node, "Coord": coordinate}).to_string();
    assert_eq!(agent.request("PUT", "/v1/coordinate/update", &body).unwrap().status, 200);
}

/// Covers cluster/C-5.
#[test]
fn server_leaves_only_if_the_rest_keep_a_quorum() {
    let scratch = Scratch::new("gossip-quorum").unwrap();
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let followers: Vec<String> = dc.followers().iter().map(|it| it.spec.node.clone()).collect();
    dc.kill(&followers[0]);
    let error = run(dc.agent(&followers[1]), &["leave"], 1);
    assert!(error.contains("409") && error.contains("no quorum"), "{error}");
    run(dc.agent(&followers[1]), &["kv", "put", "still", "serving"], 0);
    run(dc.agent(&followers[1]), &["leave", "-force"], 0);
    assert!(dc.take(&followers[1]).process.wait(WAIT_TIMEOUT).unwrap().success());
}

#[test]
fn wan_pool_lists_servers_without_federating() {
    let scratch = Scratch::new("gossip-wan").unwrap();
    let [port_a, port_b] = [(); 2].map(|()| product_tests::ports::free_port());
    let start = |node: &str, datacenter: &str, port: u16| {
        let mut spec = AgentSpec::new(&consul_binary(), node, datacenter);
        spec.extra_hcl = format!("encrypt = {OLD_KEY:?}\nports {{ serf_wan = {port} }}");
        Agent::start(&scratch, spec).unwrap()
    };
    let (a, b) = (start("a", "dc1", port_a), start("b", "dc2", port_b));
    let wan_a = format!("127.0.0.1:{port_a}");
    let wait_for_statuses = |expected: Value| {
        let listed = || json!(statuses(&a, "?wan=1").unwrap());
        let check = || (listed() == expected).then_some(()).ok_or_else(|| listed().to_string());
        poll::until(WAIT_TIMEOUT, check).unwrap();
    };

    // A server whose WAN port is taken still starts, and the two kinds of pool do not merge.
    let c = start("c", "dc1", port_a);
    run(&c, &["join", "-wan", &format!("127.0.0.1:{port_b}")], 1);
    let lan_c = format!("127.0.0.1:{}", c.spec.serf_lan_port);
    for error in [run(&c, &["join", &wan_a], 1), run(&a, &["join", "-wan", &lan_c], 1)] {
        assert!(error.contains("a WAN pool admits only"), "{error}");
    }

    // The WAN member follows the keyring of its datacenter.
    let rotate = |agent: &Agent| {
        for (action, key) in [("-install", NEW_KEY), ("-use", NEW_KEY), ("-remove", OLD_KEY)] {
            run(agent, &["keyring", action, key], 0);
        }
    };
    rotate(&a);
    run(&b, &["join", "-wan", &wan_a], 1);
    rotate(&b);
    let joined = run(&b, &["join", "-wan", &wan_a], 0);
    assert!(joined.contains("requests are not forwarded"), "{joined}");
    wait_for_statuses(json!({"a.dc1": ALIVE, "b.dc2": ALIVE}));
    let is_logged = || {
        let log = a.process.log();
        log.contains("agent.serf.wan: serf: EventMemberJoin: b.dc2").then_some(()).ok_or(log)
    };
    poll::until(WAIT_TIMEOUT, is_logged).unwrap();
    let filtered = statuses(&a, "?wan=1&filter=Tags.dc%3D%3Ddc2").unwrap();
    assert_eq!(json!(filtered), json!({"b.dc2": ALIVE}));
    assert!(run(&a, &["keyring", "-list"], 0).contains("cover only this datacenter"));

    assert_eq!(json!(statuses(&a, "").unwrap()), json!({"a": ALIVE}));
    assert_eq!(a.request_json("GET", "/v1/catalog/datacenters", "").unwrap(), json!(["dc1"]));
    run(&a, &["catalog", "nodes", "-datacenter", "dc2"], 1);

    assert!(run(&a, &["force-leave", "-wan", "b.dc2"], 1).contains("409"));
    run(&b, &["leave"], 0);
    wait_for_statuses(json!({"a.dc1": ALIVE, "b.dc2": LEFT}));
    run(&a, &["force-leave", "-wan", "-prune", "b.dc2"], 0);
    wait_for_statuses(json!({"a.dc1": ALIVE}));
}
