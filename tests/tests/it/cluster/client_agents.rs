//! Client agents: local services, DNS, ACLs, partitions and leaf certificates, with and without a
//! reachable server.

use std::thread;

use product_tests::agent::{Agent, Role};
use product_tests::binary::{self, Build};
use product_tests::cluster::{Datacenter, FAST_TIMERS, WAIT_TIMEOUT};
use product_tests::http::{HttpReply, request_with_token};
use product_tests::scratch::Scratch;
use product_tests::{dns, ports};
use serde_json::{Value, json};

const ROOT: &str = "11111111-2222-3333-4444-555555555555";
const NO_ERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;

fn define(scratch: &Scratch, servers: usize, hcl: &str) -> Datacenter {
    let binary = binary::path(Build::Plain).unwrap();
    Datacenter::new(scratch, &binary, "dc1", servers, &format!("{FAST_TIMERS}{hcl}"))
}

/// Starts a client agent with DNS, and waits until its API answers.
fn launch_client(dc: &mut Datacenter, node: &str, hcl: &str) {
    let spec = dc.define(node, Role::Client);
    spec.dns_port = Some(ports::free_port());
    spec.extra_hcl.push_str(hcl);
    dc.launch(node);
    dc.wait("the client listens", || dc.agent(node).request("GET", "/v1/agent/version", ""));
}

/// Returns the response code and the number of answers of an A query.
fn resolve(agent: &Agent, name: &str) -> (u8, u8) {
    let mut packet = vec![0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        packet.push(label.len() as u8);
        packet.extend(label.bytes());
    }
    packet.extend([0, 0, 1, 0, 1]);
    let reply = dns::query_udp(agent.spec.dns_port.unwrap(), &packet).unwrap();
    (reply[3] & 0xf, reply[7])
}

fn wait_for_dns(dc: &Datacenter, node: &str, name: &str, expected: (u8, u8)) {
    dc.wait(&format!("{name} resolves as {expected:?}"), || {
        let found = resolve(dc.agent(node), name);
        (found == expected).then_some(()).ok_or_else(|| format!("{found:?}"))
    });
}

fn wait_for_rows(agent: &Agent, path: &str, count: usize) -> Value {
    let has_count = |rows: &Value| rows.as_array().is_some_and(|rows| rows.len() == count);
    agent.wait_for_json(path, WAIT_TIMEOUT, &format!("{count} rows"), has_count).unwrap()
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) -> Value {
    let reply = agent.request("PUT", path, &body.to_string()).unwrap();
    assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    serde_json::from_str(&reply.body).unwrap_or_default()
}

fn request_as(agent: &Agent, token: &str, method: &str, path: &str, body: &str) -> HttpReply {
    request_with_token(Some(token), agent.spec.http_port, method, path, body).unwrap()
}

/// Creates a token with its own policy, and returns its accessor ID and secret.
fn create_token(server: &Agent, name: &str, rules: &str) -> (String, String) {
    put(server, "/v1/acl/policy", &json!({"Name": name, "Rules": rules}));
    let token = put(server, "/v1/acl/token", &json!({"Policies": [{"Name": name}]}));
    let field = |name: &str| token[name].as_str().unwrap().to_owned();
    (field("AccessorID"), field("SecretID"))
}

#[test]
fn serves_services_dns_and_certificates_before_with_and_after_its_server() {
    let scratch = Scratch::new("client-agent").unwrap();
    let mut dc = define(&scratch, 1, "connect { enabled = true }\nui_config { enabled = true }\n");
    launch_client(&mut dc, "c1", "retry_interval = \"200ms\"\nnode_meta { rack = \"r1\" }");
    let client = dc.agent("c1");
    let check = json!({"TTL": "1h", "Status": "passing"});
    let web = json!({"Name": "web", "Port": 80, "Check": check, "Connect": {"SidecarService": {}}});
    put(client, "/v1/agent/service/register", &web);
    let nodes = client.request("GET", "/v1/catalog/nodes", "").unwrap();
    assert_eq!((nodes.status, nodes.body.trim()), (500, "No known Consul servers"));
    assert_eq!(resolve(client, "web.service.consul").0, SERVFAIL);
    let own = client.request_json("GET", "/v1/agent/self", "").unwrap();
    assert_eq!(own["Config"]["Server"], false);
    assert_eq!(own["Stats"]["consul"]["server"], "false");

    dc.launch("dc1-s1");
    let (server, client) = (dc.leader(), dc.agent("c1"));
    wait_for_rows(server, "/v1/health/service/web?passing&node-meta=rack:r1", 1);
    wait_for_rows(server, "/v1/health/node/c1?filter=CheckID==serfHealth", 1);
    wait_for_dns(&dc, "c1", "web.service.consul", (NO_ERROR, 1));
    assert_eq!(resolve(client, "db.service.consul"), (NXDOMAIN, 0));
    put(client, "/v1/agent/check/fail/service:web", &Value::Null);
    wait_for_dns(&dc, "c1", "web.service.consul", (NXDOMAIN, 0));
    put(client, "/v1/agent/check/pass/service:web", &Value::Null);
    wait_for_dns(&dc, "c1", "web.service.consul", (NO_ERROR, 1));
    let query = json!({"Name": "nearest", "Service": {"Service": "web"}});
    client.request_json("POST", "/v1/query", &query.to_string()).unwrap();
    assert_eq!(resolve(client, "nearest.query.consul"), (NO_ERROR, 1));
    wait_for_rows(client, "/v1/catalog/service/web?near=_agent", 1);
    let plan = "/v1/agent/connect/plan/web-sidecar-proxy";
    dc.wait("the proxy has a plan", || client.request_json("GET", plan, ""));
    let page = client.request("GET", "/ui/dc1/services", "").unwrap();
    assert!(page.status == 200 && page.body.contains("web"), "{}", page.body);
    let leaf = |agent: &Agent| agent.request_json("GET", "/v1/agent/connect/ca/leaf/web", "");
    let issued = dc.wait("the CA signs", || leaf(client));
    assert!(issued["ServiceURI"].as_str().unwrap().ends_with("/dc/dc1/svc/web"), "{issued}");

    // A client leaves on SIGTERM, and anti-entropy does not register it again.
    launch_client(&mut dc, "c2", "service { name = \"batch\" }");
    wait_for_rows(dc.agent("c1"), "/v1/catalog/service/batch", 1);
    let mut leaving = dc.take("c2");
    leaving.process.send_signal("TERM").unwrap();
    assert!(leaving.process.wait(WAIT_TIMEOUT).unwrap().success());
    wait_for_rows(dc.agent("c1"), "/v1/catalog/nodes", 2);

    dc.kill("dc1-s1");
    let client = dc.agent("c1");
    let has_no_server = || {
        let reply = client.request("GET", "/v1/catalog/nodes", "")?;
        reply.body.contains("No known Consul servers").then_some(()).ok_or(reply.body)
    };
    dc.wait("the client notices that the server has failed", has_no_server);
    wait_for_rows(client, "/v1/catalog/nodes?stale", 2);
    let unread = client.request("GET", "/v1/kv/unread?stale", "").unwrap();
    assert_eq!((unread.status, unread.body.trim()), (500, "No known Consul servers"));
    assert_eq!(resolve(client, "web.service.consul"), (NO_ERROR, 1));
    assert_eq!(resolve(client, "other.service.consul").0, SERVFAIL);
    assert_eq!(leaf(client).unwrap()["SerialNumber"], issued["SerialNumber"]);
    put(client, "/v1/agent/service/deregister/web", &Value::Null);
    put(client, "/v1/agent/service/register", &json!({"Name": "db"}));
    dc.launch("dc1-s1");
    wait_for_dns(&dc, "c1", "db.service.consul", (NO_ERROR, 1));
    wait_for_dns(&dc, "c1", "web.service.consul", (NXDOMAIN, 0));
}

/// Covers acl/A-33 and acl/A-48.
#[test]
fn syncs_with_registration_tokens_and_follows_the_down_policy() {
    let scratch = Scratch::new("client-acls").unwrap();
    let acl = "acl { enabled = true  default_policy = \"deny\"  token_ttl = \"500ms\" }\n";
    let mut dc = define(&scratch, 1, &format!("{acl}connect {{ enabled = true }}\n"));
    let management = format!("acl {{ tokens {{ initial_management = \"{ROOT}\" }} }}");
    dc.specs.get_mut("dc1-s1").unwrap().extra_hcl.push_str(&management);
    dc.set_token(ROOT);
    dc.launch_all();
    let server = dc.leader();
    dc.wait("ACLs are initialized", || server.request_json("GET", "/v1/acl/token/self", ""));
    let (_, web) = create_token(server, "web", r#"service "web" { policy = "write" }"#);
    let (_, files) = create_token(server, "files", r#"service "db" { policy = "write" }"#);
    let (_, node) = create_token(server, "node", r#"node "c1" { policy = "write" }"#);
    let (accessor, reader) = create_token(server, "reader", r#"agent "c1" { policy = "read" }"#);
    launch_client(&mut dc, "c1", "node_meta { rack = \"r1\" }\nservice { name = \"db\" }");
    launch_client(&mut dc, "c2", "acl { down_policy = \"deny\" }");
    let (server, client) = (dc.leader(), dc.agent("c1"));

    // Without an agent token, a service is still synced with the token of its registration.
    let register = |token: &str, name: &str| {
        let body = json!({"Name": name, "Check": {"TTL": "1h"}}).to_string();
        request_as(client, token, "PUT", "/v1/agent/service/register", &body).status
    };
    assert_eq!(
        (register(&web, "web"), register(&web, "db"), register("x", "web")),
        (200, 403, 403)
    );
    wait_for_rows(server, "/v1/catalog/service/web", 1);
    dc.wait_for_log("c1", "sync of node info blocked by ACLs", 1);
    dc.wait_for_log("c1", "sync of service db blocked by ACLs", 1);
    wait_for_rows(server, "/v1/catalog/service/db", 0);
    assert_eq!(resolve(client, "web.service.consul"), (NXDOMAIN, 0));
    for (kind, token) in
        [("agent", &*node), ("config_file_service_registration", &files), ("dns", ROOT)]
    {
        put(client, &format!("/v1/agent/token/{kind}"), &json!({"Token": token}));
    }
    wait_for_rows(server, "/v1/catalog/service/db?node-meta=rack:r1", 1);
    wait_for_dns(&dc, "c1", "db.service.consul", (NO_ERROR, 1));
    let leaf = |name: &str| {
        request_as(client, &web, "GET", &format!("/v1/agent/connect/ca/leaf/{name}"), "").status
    };
    assert_eq!((leaf("web"), leaf("db")), (200, 403));

    // A deleted token stops working once `token_ttl` has passed.
    let read_self = || request_as(client, &reader, "GET", "/v1/agent/self", "").status;
    assert_eq!(read_self(), 200);
    server.request_json("DELETE", &format!("/v1/acl/token/{accessor}"), "").unwrap();
    dc.wait("the token is rejected", || (read_self() == 403).then_some(()).ok_or_else(String::new));

    // The registration's token survives a restart; the tokens that were set above do not.
    dc.kill("c1");
    dc.launch("c1");
    let (server, client) = (dc.leader(), dc.agent("c1"));
    put(client, "/v1/agent/check/pass/service:web", &Value::Null);
    wait_for_rows(server, "/v1/health/service/web?passing", 1);
    put(client, "/v1/agent/service/deregister/web", &Value::Null);
    wait_for_rows(server, "/v1/catalog/service/web", 0);
    let log = client.process.log();
    assert!([&*web, &files, &node, ROOT].iter().all(|secret| !log.contains(secret)));

    let read_self = |dc: &Datacenter, node| dc.agent(node).request("GET", "/v1/agent/self", "");
    assert_eq!(read_self(&dc, "c2").unwrap().status, 200);
    dc.kill("dc1-s1");
    dc.wait("the deny policy applies", || {
        let reply = read_self(&dc, "c2")?;
        (reply.status == 403).then_some(()).ok_or(reply.body)
    });
    assert_eq!(read_self(&dc, "c1").unwrap().status, 200, "extend-cache keeps the token");
}

#[test]
fn failed_instance_leaves_the_catalog_after_its_token_is_deleted() {
    let scratch = Scratch::new("revoked-registration").unwrap();
    let hcl = format!(
        "acl {{ enabled = true default_policy = \"deny\" \
         tokens {{ initial_management = \"{ROOT}\" }} }}\n\
         telemetry {{ prometheus_retention_time = \"1h\" disable_hostname = true }}\n"
    );
    let mut dc = define(&scratch, 1, &hcl);
    dc.set_token(ROOT);
    dc.launch_all();
    let (accessor, web) = create_token(dc.leader(), "web", r#"service "web" { policy = "write" }"#);
    let (node_accessor, node) =
        create_token(dc.leader(), "node", r#"node "c1" { policy = "write" }"#);
    launch_client(&mut dc, "c1", &format!("acl {{ tokens {{ agent = \"{node}\" }} }}"));
    let server = dc.leader();
    let client = dc.agent("c1");
    wait_for_rows(server, "/v1/health/node/c1", 1);
    let body = json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}).to_string();
    assert_eq!(request_as(client, &web, "PUT", "/v1/agent/service/register", &body).status, 200);
    wait_for_rows(server, "/v1/health/service/web?passing", 1);

    server.request_json("DELETE", &format!("/v1/acl/token/{accessor}"), "").unwrap();
    put(client, "/v1/agent/check/fail/service:web", &Value::Null);
    wait_for_rows(server, "/v1/catalog/service/web", 0);
    dc.wait("the gauge names the service", || {
        let page = client.request("GET", "/v1/agent/metrics?format=prometheus", "")?.body;
        let series = "consul_agent_sync_blocked{id=\"web\",kind=\"service\"} 1";
        page.contains(series).then_some(()).ok_or(page)
    });
    dc.wait("the doctor names the check and the service", || {
        let report = client.cli_exits(&["doctor"], 1)?;
        report.contains("c1 cannot sync check service:web, service web").then_some(()).ok_or(report)
    });

    // Without the agent token too, the leader learns of the failure through gossip.
    let (accessor, db) = create_token(server, "db", r#"service "db" { policy = "write" }"#);
    let body = json!({"Name": "db", "Check": {"TTL": "1h", "Status": "passing"}}).to_string();
    assert_eq!(request_as(client, &db, "PUT", "/v1/agent/service/register", &body).status, 200);
    wait_for_rows(server, "/v1/health/service/db?passing", 1);
    for accessor in [accessor, node_accessor] {
        server.request_json("DELETE", &format!("/v1/acl/token/{accessor}"), "").unwrap();
    }
    put(client, "/v1/agent/check/fail/service:db", &Value::Null);
    wait_for_rows(server, "/v1/health/service/db?passing", 0);
}

#[test]
fn token_of_a_team_acts_in_its_own_partition_and_namespace() {
    let scratch = Scratch::new("client-token-tenancy").unwrap();
    let hcl = format!(
        "acl {{ enabled = true default_policy = \"deny\" \
         tokens {{ initial_management = \"{ROOT}\" agent = \"{ROOT}\" }} }}\n"
    );
    let mut dc = define(&scratch, 1, &hcl);
    dc.set_token(ROOT);
    dc.launch_all();
    put(dc.leader(), "/v1/partition", &json!({"Name": "ops"}));
    launch_client(&mut dc, "c1", "partition = \"ops\"");
    launch_client(&mut dc, "c2", "");
    let server = dc.leader();
    let client = dc.agent("c1");
    for agent in [client, dc.agent("c2")] {
        wait_for_rows(agent, "/v1/catalog/nodes?partition=default", 2);
    }
    let token = |query: &str, policy: &str| {
        let links = json!({"Policies": [{"Name": policy}]});
        let token = put(server, &format!("/v1/acl/token?{query}"), &links);
        token["SecretID"].as_str().unwrap().to_owned()
    };
    let policy = json!({"Name": "p", "Rules": "operator = \"write\""});
    put(server, "/v1/acl/policy?partition=ops", &policy);
    let operator = token("partition=ops", "p");
    let create = |agent| request_as(agent, &operator, "PUT", "/v1/namespace", r#"{"Name": "a"}"#);
    assert!(create(server).body.contains("use -partition ops"));
    assert_eq!(create(client).status, 200);

    let own = "partition=ops&ns=a";
    let rules = r#"key_prefix "" { policy = "write" } service "web" { policy = "write" }"#;
    put(server, &format!("/v1/acl/policy?{own}"), &json!({"Name": "team", "Rules": rules}));
    let team = token(own, "team");
    for node in ["c1", "c2"] {
        let path = format!("/v1/kv/{node}?raw");
        assert_eq!(request_as(dc.agent(node), &team, "PUT", &path, node).status, 200);
        assert_eq!(request_as(dc.agent(node), &team, "GET", &path, "").body, node);
    }
    wait_for_rows(server, &format!("/v1/kv/?keys&{own}"), 2);
    let web = r#"{"Name": "web"}"#;
    assert_eq!(request_as(client, &team, "PUT", "/v1/agent/service/register", web).status, 200);
    wait_for_rows(server, &format!("/v1/catalog/service/web?{own}"), 1);

    let leave = |token: &str, node: &str| {
        request_as(client, token, "PUT", &format!("/v1/agent/force-leave/{node}"), "")
    };
    dc.wait("c1 knows c2", || {
        (leave(ROOT, "c2").status == 409).then_some(()).ok_or_else(String::new)
    });
    assert_eq!(leave(&operator, "c2").body, leave(&operator, "c3").body.replace("c3", "c2"));
}

#[test]
fn outage_does_not_move_the_registration_of_a_team() {
    let scratch = Scratch::new("client-outage-tenancy").unwrap();
    let hcl = format!(
        "acl {{ enabled = true default_policy = \"deny\" down_policy = \"allow\" \
         token_ttl = \"1ms\" tokens {{ initial_management = \"{ROOT}\" agent = \"{ROOT}\" }} }}\n"
    );
    let mut dc = define(&scratch, 1, &hcl);
    dc.set_token(ROOT);
    dc.launch_all();
    put(dc.leader(), "/v1/namespace", &json!({"Name": "a"}));
    let grants = json!({"ServiceIdentities": [{"ServiceName": "web"}]});
    let token = put(dc.leader(), "/v1/acl/token?ns=a", &grants);
    let team = token["SecretID"].as_str().unwrap();
    launch_client(&mut dc, "warm", "");
    launch_client(&mut dc, "cold", "acl { infer_tenancy = true }");
    wait_for_rows(dc.agent("warm"), "/v1/catalog/nodes", 3);
    assert_eq!(request_as(dc.agent("warm"), team, "GET", "/v1/catalog/services", "").status, 200);
    dc.kill("dc1-s1");

    let register = |node: &str, query: &str| {
        let path = format!("/v1/agent/service/register{query}");
        request_as(dc.agent(node), team, "PUT", &path, r#"{"Name": "web"}"#).status
    };
    assert_eq!(register("warm", ""), 200);
    let found = request_as(dc.agent("warm"), team, "GET", "/v1/agent/service/web?ns=a", "");
    assert_eq!(found.status, 200, "{}", found.body);
    assert_eq!(register("cold", ""), 503);
    assert_eq!(register("cold", "?partition=default&ns=a"), 200);
}

/// Covers cluster/C-22.
#[test]
fn works_in_a_partition_through_planned_stops_of_the_leader() {
    let scratch = Scratch::new("client-partition").unwrap();
    let mut dc = define(&scratch, 3, "");
    dc.launch_all();
    dc.wait_for_voters(3);
    launch_client(&mut dc, "c1", "partition = \"ops\"\nservice { name = \"web\" }");
    dc.wait_for_log("c1", "partition \"ops\" does not exist", 1);
    put(dc.leader(), "/v1/partition", &json!({"Name": "ops"}));
    wait_for_rows(dc.leader(), "/v1/health/service/web?partition=ops", 1);
    wait_for_rows(dc.leader(), "/v1/health/node/c1?partition=ops", 1);
    wait_for_rows(dc.leader(), "/v1/catalog/service/web", 0);
    wait_for_dns(&dc, "c1", "web.service.consul", (NO_ERROR, 1));

    for leaves in [false, true] {
        let name = dc.leader().spec.node.clone();
        let mut leader = dc.take(&name);
        let client = dc.agent("c1");
        thread::scope(|scope| {
            let stopping = scope.spawn(|| {
                if leaves {
                    drop(put(&leader, "/v1/agent/leave", &Value::Null))
                } else {
                    leader.process.send_signal("TERM").unwrap()
                }
                leader.process.wait(WAIT_TIMEOUT).unwrap()
            });
            while !stopping.is_finished() {
                assert_eq!(put(client, "/v1/kv/key", &json!(leaves)), true);
                assert_eq!(client.request_json("GET", "/v1/kv/key?raw", ""), Ok(json!(leaves)));
            }
            assert_eq!(stopping.join().unwrap().success(), leaves);
        });
        let log = leader.process.log();
        assert!(log.contains("transferred leadership"), "{log}");
        if !leaves {
            dc.launch(&name);
            let health = "/v1/operator/autopilot/health";
            let is_healthy = |health: &Value| health["FailureTolerance"] == 1;
            dc.leader().wait_for_json(health, WAIT_TIMEOUT, "health", is_healthy).unwrap();
        }
    }
    dc.wait_for_voters(2);
    wait_for_rows(dc.leader(), "/v1/catalog/nodes", 2);
    wait_for_rows(dc.leader(), "/v1/catalog/nodes?partition=ops", 1);
}
