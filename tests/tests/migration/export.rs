//! Tests `consul snapshot save -format=consul`.

use std::path::Path;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::binary::{self, Build};
use product_tests::http::request_with_token;
use product_tests::mesh::{self, ClusterSpec, MANAGEMENT_TOKEN, MeshCluster};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

/// Runs a command, and returns its success and its standard error.
fn run(agent: &Agent, line: &str) -> (bool, String) {
    let output = agent.cli(&line.split(' ').collect::<Vec<_>>()).unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn unsupported_data_fails_by_name_unless_it_is_omitted() {
    let scratch = Scratch::new("export-names").unwrap();
    let cluster = ClusterSpec::new("east").with_acls().with_client_agent().start(&scratch);
    let agent = cluster.agent();
    cluster.request("PUT", "/v1/namespace", &json!({"Name": "team"}));
    cluster.request("PUT", "/v1/kv/a?ns=team", &json!(1));
    for (flags, expected) in [
        ("-format=consul", "the namespace \"team\" (keys: 1)"),
        ("-format=consul -consul-version=1.13", "use 1.14 or later"),
        ("-format=hashicorp", "use native or consul"),
        ("-omit-unsupported", "require -format=consul"),
    ] {
        let (is_saved, message) = run(agent, &format!("snapshot save {flags} out.snap"));
        assert!(!is_saved && message.contains(expected), "{flags}: {message}");
        assert!(!scratch.path("out.snap").exists());
    }
    assert_eq!(agent.request("GET", "/v1/snapshot?format=consul", "").unwrap().status, 400);
    let anonymous =
        request_with_token(None, agent.spec.http_port, "GET", "/v1/snapshot?format=consul", "");
    assert_eq!(anonymous.unwrap().status, 403);
    let saved = run(agent, "snapshot save -format=consul -omit-unsupported out.snap");
    assert_eq!(saved, (true, "Warning: omitted: the namespace \"team\" (keys: 1)\n".to_owned()));
}

#[test]
fn proconsul_restores_the_export() {
    restore_into(&binary::path(Build::Plain).unwrap(), true);
}

#[test]
#[ignore = "release: consul"]
fn consul_restores_the_export_of_a_dialer() {
    restore_into(&binary::oracle(), true);
}

#[test]
#[ignore = "release: consul"]
fn consul_restores_the_export_of_an_acceptor() {
    restore_into(&binary::oracle(), false);
}

/// Registers a Connect-native service on a node without an agent, and returns its virtual IP.
fn register(cluster: &MeshCluster, name: &str) -> Value {
    let service = json!({"Service": name, "Port": 80, "Connect": {"Native": true}});
    cluster.request(
        "PUT",
        "/v1/catalog/register",
        &json!({"Node": "outside", "Address": "127.0.0.9", "Service": service}),
    );
    let instances = cluster.get(&format!("/v1/catalog/service/{name}"));
    instances[0]["ServiceTaggedAddresses"]["consul-virtual"]["Address"].clone()
}

fn wait_for_import(cluster: &MeshCluster, service: &str, peer: &str) {
    cluster.wait_for(&format!("/v1/health/service/{service}?peer={peer}"), |it| it[0].is_object());
}

/// Replaces a peered server by `program`, which restores its export. The peer is Consul if
/// `program` is.
fn restore_into(program: &Path, is_dialer: bool) {
    let scratch = Scratch::new("export").unwrap();
    let mut east = ClusterSpec::new("east").with_acls().start(&scratch);
    let west = ClusterSpec::new("west").with_binary(program).start(&scratch);
    if is_dialer {
        mesh::peer(&west, &east)
    } else {
        mesh::peer(&east, &west)
    }
    let old_address = register(&east, "old");
    register(&west, "theirs");
    east.export(&["old"], "west");
    west.export(&["theirs"], "east");
    wait_for_import(&east, "theirs", "west");
    let rules = r#"key_prefix "" { policy = "read" }
        namespace "default" { key "hidden" { policy = "deny" } }"#;
    let reader = east.create_token(&[], rules).secret;
    let template = json!({"TemplateName": "builtin/service", "TemplateVariables": {"Name": "old"}});
    let templated = east.request("PUT", "/v1/acl/token", &json!({"TemplatedPolicies": [template]}));
    let session = json!({"Node": "outside", "NodeChecks": [], "TTL": "600s"});
    let session = east.request("PUT", "/v1/session/create", &session);
    let session = session["ID"].as_str().unwrap();
    east.request("PUT", &format!("/v1/kv/lock?acquire={session}"), &json!(1));
    east.write_config(&json!({"Kind": "service-resolver", "Name": "old", "ConnectTimeout": "7s"}));
    let observe = |cluster: &MeshCluster| {
        let timeout = cluster.get("/v1/config/service-resolver/old")["ConnectTimeout"].clone();
        [cluster.get("/v1/kv/lock"), cluster.get("/v1/connect/ca/roots"), timeout]
    };
    let before = observe(&east);
    let version = west.get("/v1/agent/self")["Config"]["Version"].as_str().unwrap().to_owned();
    let saved = run(
        east.agent(),
        &format!("snapshot save -format=consul -consul-version={version} -omit-unsupported e.snap"),
    );
    assert!(saved.0, "{saved:?}");

    // Restore at another port, so that a dialing peer never meets the empty cluster.
    let spec = AgentSpec { binary: program.to_owned(), ..east.agent().spec.clone() };
    east.datacenter.kill("east-s1");
    std::fs::remove_dir_all(east.datacenter.data_dir("east-s1")).unwrap();
    let hidden = AgentSpec { grpc_tls_port: product_tests::ports::free_port(), ..spec.clone() };
    let mut empty = Agent::start(&scratch, hidden).unwrap();
    empty.token = Some(MANAGEMENT_TOKEN.to_owned());
    mesh::wait("the restore succeeds", || {
        let (is_restored, message) = run(&empty, "snapshot restore e.snap");
        is_restored.then_some(()).ok_or(message)
    });
    drop(empty);
    east.datacenter.specs.insert("east-s1".to_owned(), spec);
    east.datacenter.launch("east-s1");
    east.wait_for("/v1/agent/connect/ca/leaf/theirs", |leaf| leaf["CertPEM"].is_string());

    assert_eq!(observe(&east), before);
    east.request("PUT", &format!("/v1/session/renew/{session}"), &Value::Null);
    for (token, method, path, status) in [
        (Some(&*reader), "GET", "/v1/kv/lock", 200),
        (Some(&*reader), "GET", "/v1/kv/hidden", 403),
        (Some(&*reader), "PUT", "/v1/kv/lock", 403),
        (Some(&*reader), "GET", "/v1/acl/tokens", 403),
        (templated["SecretID"].as_str(), "GET", "/v1/agent/connect/ca/leaf/old", 200),
        (templated["SecretID"].as_str(), "GET", "/v1/agent/connect/ca/leaf/other", 403),
        (None, "PUT", "/v1/acl/bootstrap", 403),
    ] {
        let reply = request_with_token(token, east.agent().spec.http_port, method, path, "");
        assert_eq!(reply.unwrap().status, status, "{method} {path}");
    }
    assert_ne!(register(&east, "new"), old_address);
    wait_for_import(&east, "theirs", "west");
    // Proconsul's acceptor makes a restored copy of its dialer wait.
    if program != binary::path(Build::Plain).unwrap() {
        register(&west, "later");
        east.export(&["old", "new"], "west");
        west.export(&["theirs", "later"], "east");
        wait_for_import(&west, "new", "east");
        wait_for_import(&east, "later", "west");
    }
}
