//! Programs that were written against 0.5.0 and against 0.6.0 both work.

use product_tests::agent::{Agent, AgentSpec, Role};
use product_tests::http::request_with_token;
use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

const ACL: &str = r#"acl { enabled = true default_policy = "deny"
    tokens { initial_management = "root" agent = "root" } }"#;

fn start(scratch: &Scratch, extra_hcl: &str) -> Agent {
    let spec = AgentSpec::new(&consul_binary(), "server", "dc1");
    let mut agent =
        Agent::start(scratch, AgentSpec { extra_hcl: extra_hcl.into(), ..spec }).unwrap();
    agent.token = Some("root".into());
    agent
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) -> Value {
    agent.request_json("PUT", path, &body.to_string()).unwrap()
}

/// Creates a policy and a token in the tenancy that `query` selects, and returns the secret.
fn create_token(agent: &Agent, query: &str, policy: &str, rules: &str) -> String {
    put(agent, &format!("/v1/acl/policy?{query}"), &json!({"Name": policy, "Rules": rules}));
    let token =
        put(agent, &format!("/v1/acl/token?{query}"), &json!({"Policies": [{"Name": policy}]}));
    token["SecretID"].as_str().unwrap().to_owned()
}

#[test]
fn token_of_another_partition_lists_the_intentions_of_both() {
    let scratch = Scratch::new("released-intentions").unwrap();
    let server = start(&scratch, ACL);
    put(&server, "/v1/partition", &json!({"Name": "team"}));
    put(&server, "/v1/namespace", &json!({"Name": "shop"}));
    let rules = r#"service "web" { policy = "read" intentions = "read" }"#;
    let token = create_token(&server, "partition=team", "web", rules);
    let create = |source: &str, partition: &str, namespace: &str, destination: &str| {
        let body = json!({"SourceName": source, "SourcePartition": "team", "SourceNS": "default",
            "DestinationName": destination, "DestinationPartition": partition,
            "DestinationNS": namespace, "Action": "allow"});
        let created = server.request_json("POST", "/v1/connect/intentions", &body.to_string());
        created.unwrap()["ID"].as_str().unwrap().to_owned()
    };
    let by_source = create("web", "default", "default", "db");
    let own = create("job", "team", "default", "web");
    let hidden = create("job", "default", "default", "db");
    let in_shop = create("web", "default", "shop", "cart");
    let spec = AgentSpec {
        role: Role::Client,
        join_ports: vec![server.spec.serf_lan_port],
        extra_hcl: ACL.into(),
        ..AgentSpec::new(&consul_binary(), "client", "dc1")
    };
    let client = Agent::start(&scratch, spec).unwrap();

    for port in [server.spec.http_port, client.spec.http_port] {
        let get = |suffix: &str| {
            let path = format!("/v1/connect/intentions{suffix}");
            request_with_token(Some(&token), port, "GET", &path, "").unwrap()
        };
        for (query, mut expected) in [
            ("", vec![&*by_source, &*own]),
            ("?partition=team", vec![&*own]),
            ("?partition=default", vec![&*by_source]),
            ("?ns=shop", vec![&*in_shop]),
        ] {
            let listed = get(query).json();
            let rows = listed.as_array().unwrap_or_else(|| panic!("{query}: {listed}"));
            let mut ids: Vec<&str> = rows.iter().filter_map(|it| it["ID"].as_str()).collect();
            ids.sort_unstable();
            expected.sort_unstable();
            assert_eq!(ids, expected, "{query}");
        }
        for (id, status) in [(&by_source, 200), (&own, 200), (&hidden, 404)] {
            assert_eq!(get(&format!("/{id}")).status, status);
        }
    }

    // A change in either partition ends a blocking query.
    let list = |query: &str| {
        let path = format!("/v1/connect/intentions{query}");
        request_with_token(Some(&token), server.spec.http_port, "GET", &path, "").unwrap()
    };
    for (partition, count) in [("default", 3), ("team", 4)] {
        let query = format!("?wait=5m&index={}", list("").header("X-Consul-Index").unwrap());
        create("web", partition, "default", "more");
        assert_eq!(list(&query).json().as_array().unwrap().len(), count);
    }
}

#[test]
fn reused_partition_name_warns_the_operator_and_the_exporter() {
    let scratch = Scratch::new("released-partitions").unwrap();
    let mut agent = start(&scratch, ACL);
    for name in ["shop", "team"] {
        assert!(
            !agent
                .cli_exits(&["partition", "create", "-name", name], 0)
                .unwrap()
                .contains("Warning")
        );
    }
    let operator = create_token(&agent, "", "operator", r#"operator = "write""#);
    let rules = r#"mesh = "write" operator = "read" service_prefix "" { policy = "read" }"#;
    let exporter = create_token(&agent, "partition=shop", "exporter", rules);
    let mut run = |token: &str, line: &str| {
        agent.token = Some(token.into());
        let output = agent.cli(&line.split(' ').collect::<Vec<_>>()).unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let export =
        |name| format!("services export -partition=shop -consumer-partitions=team -name={name}");
    let newer = "\"team\" was created after \"shop\" exported";
    assert!(!run(&exporter, &export("db")).contains(newer));

    let deleted = run(&operator, "partition delete team");
    assert!(deleted.contains("the next partition of that name can read: \"shop\";"), "{deleted}");
    let created = poll::until(WAIT_TIMEOUT, || {
        let text = run(&operator, "partition create -name=team");
        if text.contains("Name: team") { Ok(text) } else { Err(text) }
    });
    assert!(created.unwrap().contains("its tokens can now read: \"shop\";"));

    let report = run(&exporter, "doctor");
    assert!(report.contains(newer), "{report}");
    assert!(run(&exporter, &export("cache")).contains(newer));
    assert!(!run(&exporter, "doctor").contains(newer));
}

#[test]
fn every_created_object_can_be_read_and_deleted() {
    let scratch = Scratch::new("released-names").unwrap();
    let agent = start(&scratch, "");
    let status = |method, path: &str| agent.request(method, path, "").unwrap().status;
    let name = "a\nb";
    put(&agent, "/v1/config", &json!({"Kind": "service-defaults", "Name": name}));
    put(&agent, "/v1/txn", &json!([{"KV": {"Verb": "set", "Key": name, "Value": "W10="}}]));
    put(
        &agent,
        "/v1/catalog/register",
        &json!({"Node": name, "Address": "192.0.2.1", "Service": {"Service": name}}),
    );
    put(&agent, "/v1/agent/service/register", &json!({"Name": name}));
    put(&agent, "/v1/agent/check/register", &json!({"Name": name, "TTL": "1h"}));
    for (method, path) in [
        ("GET", "config/service-defaults/NAME"),
        ("GET", "kv/NAME?raw"),
        ("GET", "catalog/node/NAME"),
        ("GET", "catalog/node-services/NAME"),
        ("GET", "health/service/NAME?pretty"),
        ("GET", "agent/service/NAME"),
        ("PUT", "agent/check/pass/NAME"),
        ("PUT", "agent/check/deregister/NAME"),
        ("PUT", "agent/service/deregister/NAME"),
        ("DELETE", "kv/NAME"),
    ] {
        let path = |name| format!("/v1/{}", path.replace("NAME", name));
        assert_eq!(status(method, &path("absent%0A")), 400, "{}", path(""));
        assert_eq!(status(method, &path("a%0Ab")), 200, "{}", path(""));
    }
    assert_eq!((status("GET", "/v1/kv/a%0Ab"), status("PUT", "/v1/kv/a%0Ab")), (400, 400));
    let delete = ["config", "delete", "-kind=service-defaults", "-name", name];
    agent.cli_exits(&delete, 0).unwrap();
    assert!(agent.cli_exits(&delete, 1).unwrap().contains("non-printable"));

    for (path, deletion, mut body) in [
        ("config", ("DELETE", "config/service-defaults"), json!({"Kind": "service-defaults"})),
        ("agent/service/register", ("PUT", "agent/service/deregister"), json!({})),
        ("agent/check/register", ("PUT", "agent/check/deregister"), json!({"TTL": "1h"})),
    ] {
        let path = format!("/v1/{path}");
        let name = "n".repeat(65_000);
        body["Name"] = json!(format!("{name}n"));
        assert_eq!(agent.request("PUT", &path, &body.to_string()).unwrap().status, 400);
        body["Name"] = json!(name);
        put(&agent, &path, &body);
        assert_eq!(status(deletion.0, &format!("/v1/{}/{name}", deletion.1)), 200, "{path}");
    }

    // An entry with a longer name, here made through another endpoint, stays writable.
    let name = "n".repeat(70_000);
    let intention = json!({"SourceName": "web", "DestinationName": name, "Action": "allow"});
    agent.request_json("POST", "/v1/connect/intentions", &intention.to_string()).unwrap();
    let sources = json!([{"Name": "web", "Action": "deny"}]);
    put(
        &agent,
        "/v1/config",
        &json!({"Kind": "service-intentions", "Name": name, "Sources": sources}),
    );

    for name in ["token", "establish"] {
        let run = |verb| agent.cli_exits(&["peering", verb, "-name", name], 0);
        poll::until(WAIT_TIMEOUT, || run("generate-token")).unwrap();
        assert!(run("read").unwrap().contains("PENDING"));
        run("delete").unwrap();
    }
    agent.wait_for("/v1/peerings", "both peerings are deleted", |rows| *rows == json!([]));
}

#[test]
fn upstream_with_a_slash_names_the_other_form_if_only_that_is_imported() {
    let scratch = Scratch::new("released-upstream").unwrap();
    let east = Cluster::start(&scratch, &consul_binary(), "east", "west");
    let west = Cluster::start(&scratch, &consul_binary(), "west", "east");
    let register = |agent: &Agent, name: &str, namespace: &str, upstreams: Value| {
        let sidecar = json!({"Service": format!("{name}-sidecar-proxy"), "Kind": "connect-proxy",
            "Namespace": namespace, "Port": 21000,
            "Proxy": {"DestinationServiceName": name, "Upstreams": upstreams}});
        put(
            agent,
            "/v1/catalog/register",
            &json!({"Node": "n", "Address": "127.0.0.1", "Service": sidecar}),
        );
    };
    put(&east.agent, "/v1/namespace", &json!({"Name": "a"}));
    let mut exports = Vec::new();
    for (namespace, name) in [("default", "a/b"), ("default", "a/both"), ("a", "both")] {
        register(&east.agent, name, namespace, json!([]));
        exports
            .push(json!({"Name": name, "Namespace": namespace, "Consumers": [{"Peer": "west"}]}));
    }
    put(
        &east.agent,
        "/v1/config",
        &json!({"Kind": "exported-services", "Name": "default", "Services": exports}),
    );
    peers::connect(&east, &west);
    for path in ["a/b?", "a/both?", "both?ns=a&"] {
        let path = format!("/v1/health/connect/{path}peer=east");
        west.agent.wait_for(&path, "the import", |rows| *rows != json!([]));
    }

    for (name, is_named) in [("b", true), ("both", false), ("neither", false)] {
        // The invalid level ends the proxy after it has checked its upstreams.
        let line =
            format!("connect proxy -service=web -upstream=peer:east/a/{name}:9100 -log-level=none");
        let text = west.agent.cli_exits(&line.split(' ').collect::<Vec<_>>(), 1).unwrap();
        assert_eq!(text.contains(&format!("destination_name = \"a/{name}\"")), is_named, "{text}");
    }
    let upstream = json!({"DestinationName": "b", "DestinationNamespace": "a",
        "DestinationPeer": "east", "LocalBindPort": 9100});
    register(&west.agent, "web", "default", json!([upstream]));
    let report = String::from_utf8(west.agent.cli(&["doctor"]).unwrap().stdout).unwrap();
    assert!(report.contains("write \"a/b\" as the name"), "{report}");
}

#[test]
fn floats_in_a_proxys_config_read_back_unchanged() {
    // A parser that is not exact changes the last digit of each.
    const FLOATS: &str = "[51.248178375505404,-93.31137037688033,-36.573994842753436]";
    let scratch = Scratch::new("released-floats").unwrap();
    let agent = start(&scratch, "");
    let config = format!(r#""Config": {{"floats": {FLOATS}}}"#);
    let defaults = format!(r#"{{"Kind": "proxy-defaults", "Name": "global", {config}}}"#);
    agent.request_json("PUT", "/v1/config", &defaults).unwrap();
    let proxy = format!(
        r#"{{"Name": "p", "Kind": "connect-proxy", "Port": 1,
            "Proxy": {{"DestinationServiceName": "web", {config}}}}}"#
    );
    agent.request_json("PUT", "/v1/agent/service/register", &proxy).unwrap();
    let mut agent = agent.kill_and_relaunch().unwrap();
    agent.wait_for_leader().unwrap();
    for path in ["/v1/config/proxy-defaults/global", "/v1/agent/services", "/v1/catalog/service/p"]
    {
        let body = agent.request("GET", path, "").unwrap().body;
        assert!(body.contains(FLOATS), "{path}: {body}");
    }
}

#[test]
#[ignore = "release: upgrade"]
fn group_in_meta_needs_mesh_write_through_an_agent_of_either_release() {
    let scratch = Scratch::new("released-group").unwrap();
    let server = start(&scratch, ACL);
    let token = create_token(&server, "", "peering", r#"peering = "write""#);
    let spec = AgentSpec {
        role: Role::Client,
        join_ports: vec![server.spec.serf_lan_port],
        extra_hcl: ACL.into(),
        ..AgentSpec::new(&product_tests::binary::last_release(), "client", "dc1")
    };
    let client = Agent::start(&scratch, spec).unwrap();
    for (agent, name) in [(&client, "old"), (&server, "new")] {
        let generate = |token: &str, group: &str| {
            let body =
                json!({"PeerName": name, "Group": group, "Meta": {"proconsul-group": "shops"}});
            let port = agent.spec.http_port;
            let body = body.to_string();
            request_with_token(Some(token), port, "POST", "/v1/peering/token", &body)
                .unwrap()
                .status
        };
        assert_eq!(generate(&token, ""), 403, "{name}");
        assert_ne!(generate("root", "banks"), 200, "{name}");
        let path = format!("/v1/peering/{name}?details");
        assert_eq!(server.request("GET", &path, "").unwrap().status, 404, "{name}");
        assert_eq!(generate("root", ""), 200, "{name}");
        assert_eq!(server.request_json("GET", &path, "").unwrap()["Group"], "shops");
    }
}
