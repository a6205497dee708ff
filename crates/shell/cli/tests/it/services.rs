//! Tests for the file parsing and API requests of `consul services` and `consul config`.

use serde_json::{Value, json};

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

fn request_bodies(server: &MockServer) -> Vec<Value> {
    server
        .requests()
        .iter()
        .filter(|request| !request.body.is_empty())
        .map(|request| request.json())
        .collect()
}

#[test]
fn registers_service_from_flags() {
    let server =
        MockServer::start(vec![MockResponse::new("PUT", "/v1/agent/service/register", 200, "")]);
    let line = [
        "services",
        "register",
        "-name=web",
        "-id=web-1",
        "-port=80",
        "-tag=a",
        "-tag=b",
        "-meta=k=v",
        "-tagged-address=wan=[::1]:9",
    ];
    assert_eq!(CliRunner::against(&server).consul(&line), success("Registered service: web\n"));
    let body = json!({
        "Name": "web", "ID": "web-1", "Tags": ["a", "b"], "Port": 80, "Meta": { "k": "v" },
        "TaggedAddresses": { "wan": { "Address": "::1", "Port": 9 } },
    });
    assert_eq!(request_bodies(&server), [body]);
}

#[test]
fn registers_and_deregisters_services_from_files() {
    let server = MockServer::start(vec![
        MockResponse::new("PUT", "/v1/agent/service/register", 200, ""),
        MockResponse::new("PUT", "/v1/agent/service/deregister/web-1", 200, ""),
        MockResponse::new("PUT", "/v1/agent/service/deregister/db", 200, ""),
    ]);
    let scratch = ScratchDir::new("services");
    let web = "service {\n name = \"web\"\n id = \"web-1\"\n enable_tag_override = true\n \
               check { ttl = \"10s\" }\n connect { sidecar_service { } }\n}\n";
    scratch.write("web.hcl", web);
    scratch.write("db.json", r#"{"services": [{"name": "db", "port": 5432}]}"#);
    let run = CliRunner::against(&server).directory(scratch.path());
    let outcome = run.consul(&["services", "register", "web.hcl", "db.json"]);
    assert_eq!(outcome, success("Registered service: web\nRegistered service: db\n"));
    let web = json!({
        "Name": "web", "Id": "web-1", "EnableTagOverride": true, "Check": { "Ttl": "10s" },
        "Connect": { "SidecarService": {} },
    });
    assert_eq!(request_bodies(&server), [web, json!({ "Name": "db", "Port": 5432 })]);
    let outcome = run.consul(&["services", "deregister", "web.hcl", "db.json"]);
    assert_eq!(outcome, success("Deregistered service: web-1\nDeregistered service: db\n"));
}

#[test]
fn flags_merge_into_one_service_but_not_several() {
    let server =
        MockServer::start(vec![MockResponse::new("PUT", "/v1/agent/service/register", 200, "")]);
    let scratch = ScratchDir::new("services-flags");
    scratch.write("web.hcl", "service { name = \"web\" port = 80 meta { a = \"1\" } }");
    scratch.write("db.hcl", "service { name = \"db\" }");
    let run = CliRunner::against(&server).directory(scratch.path());
    let flags = ["services", "register", "-meta=b=2", "-port=99", "web.hcl"];
    assert_eq!(run.consul(&flags), success("Registered service: web\n"));
    let body = json!({ "Name": "web", "Port": 99, "Meta": { "a": "1", "b": "2" } });
    assert_eq!(request_bodies(&server), [body]);
    let outcome = run.consul(&[&flags[..], &["db.hcl"]].concat());
    assert!(outcome.exit == 0 && outcome.stderr.contains("flags are ignored"), "{outcome:?}");
    let web = json!({ "Name": "web", "Port": 80, "Meta": { "a": "1" } });
    let sent = request_bodies(&server);
    assert!(sent.len() == 3 && sent.contains(&web) && sent.contains(&json!({ "Name": "db" })));
}

#[test]
fn misspelled_field_error_includes_position() {
    let scratch = ScratchDir::new("services-field");
    scratch.write("web.hcl", "service {\n  name = \"web\"\n  prot = 80\n}\n");
    let run = CliRunner::default().directory(scratch.path());
    let outcome = run.consul(&["services", "register", "web.hcl"]);
    let located_error =
        "invalid config key service.prot (line 3, column 3; did you mean service.port?)";
    assert!(outcome.exit == 1 && outcome.stderr.contains(located_error), "{outcome:?}");
    assert!(outcome.stderr.starts_with("Error: failed to parse web.hcl: "), "{outcome:?}");
}

#[test]
fn export_prints_agent_warnings() {
    let path = "/v1/config/exported-services/default";
    let warning = "no service \"weeb\" is registered; did you mean web?";
    let server = MockServer::start(vec![
        MockResponse::new("GET", path, 404, ""),
        MockResponse::put("/v1/config", true).warning(warning),
    ]);
    let line = ["services", "export", "-name=weeb", "-consumer-peers=a"];
    let outcome = CliRunner::against(&server).consul(&line);
    assert_eq!(outcome.stdout, "Successfully exported service \"weeb\" to cluster peers \"a\"\n");
    assert_eq!((outcome.exit, outcome.stderr), (0, format!("Warning: {warning}\n")));
}

#[test]
fn validates_service_arguments() {
    for (line, text) in [
        (&["register"][..], "Service registration requires at least one argument or flags."),
        (
            &["register", "-name=x", "f.hcl"],
            "Service registration requires arguments or -id, not both.",
        ),
        (&["deregister"], "Service deregistration requires at least one argument or -id."),
        (
            &["deregister", "-id=x", "f.hcl"],
            "Service deregistration requires arguments or -id, not both.",
        ),
        (
            &["register", "-name=x", "-tagged-address=wan=a"],
            "Invalid Tagged Address: invalid address \"a\"; expected host:port",
        ),
        (
            &["register", "f.txt"],
            "Error: file f.txt has unknown extension; must be .hcl or .json, or config format must be set",
        ),
    ] {
        let outcome = CliRunner::default().consul(&[&["services"], line].concat());
        assert_eq!(outcome, failure(1, &format!("{text}\n")));
    }
}

#[test]
fn export_preserves_entry_and_uses_cas() {
    let entry = json!({
        "Kind": "exported-services", "Name": "default",
        "Services": [{ "Name": "web", "Consumers": [{ "Peer": "a" }] }],
        "Meta": { "k": "v" }, "Hash": 1, "CreateIndex": 5, "ModifyIndex": 9,
    });
    let path = "/v1/config/exported-services/default";
    let server = MockServer::start(vec![
        MockResponse::get(path, entry),
        MockResponse::put("/v1/config", true),
        MockResponse::put("/v1/config", false),
    ]);
    let run = CliRunner::against(&server);
    let line = ["services", "export", "-name=db", "-consumer-peers=a,b"];
    let text = "Successfully exported service \"db\" to cluster peers \"a,b\"\n";
    assert_eq!(run.consul(&line), success(text));
    let body = json!({
        "Kind": "exported-services", "Name": "default",
        "Services": [
            { "Name": "web", "Consumers": [{ "Peer": "a" }] },
            { "Name": "db", "Consumers": [{ "Peer": "a" }, { "Peer": "b" }] },
        ],
        "Meta": { "k": "v" }, "CreateIndex": 5, "ModifyIndex": 9,
    });
    assert_eq!(request_bodies(&server), [body]);
    assert_eq!(server.request_lines()[1], "PUT /v1/config?cas=9");
    let text = "Config entry was changed during update. Please try again\n";
    assert_eq!(run.consul(&line), failure(1, text));
}

#[test]
fn unexport_removes_consumers_unless_another_export_covers_them() {
    let peers = |names: &[&str]| Value::from_iter(names.iter().map(|name| json!({"Peer": name})));
    let mut services = vec![
        json!({"Name": "web", "Consumers": peers(&["a", "b", "all", "member"])}),
        json!({"Name": "WEB", "Consumers": peers(&["a"])}),
        json!({"Name": "web", "Namespace": "shop", "Consumers": peers(&["a"])}),
        json!({"Name": "*", "Consumers": [{"Peer": "all"}, {"SamenessGroup": "g"}]}),
    ];
    let entry = json!({
        "Kind": "exported-services", "Name": "default", "Services": services, "ModifyIndex": 9,
    });
    let group = json!({"Kind": "sameness-group", "Name": "g", "Members": peers(&["member"])});
    services[0]["Consumers"] = peers(&["b", "all", "member"]);
    services.remove(1);
    for (peer, exit, text) in [
        ("a", 0, "Stopped exporting service \"web\" to peer \"a\""),
        ("c", 0, "there is no export of service \"web\" to peer \"c\""),
        ("all", 1, "the export of \"*\" to peer \"all\" would still apply"),
        ("a,member", 1, "to sameness group \"g\" would still apply"),
    ] {
        let server = MockServer::start(vec![
            MockResponse::get("/v1/config/exported-services", json!([entry])),
            MockResponse::get("/v1/config/sameness-group/g", group.clone()),
            MockResponse::put("/v1/config", true),
        ]);
        let line = ["services", "unexport", "-name=web", "-consumer-peers", peer];
        let outcome = CliRunner::against(&server).consul(&line);
        assert_eq!(outcome.exit, exit, "{peer}: {}", outcome.stderr);
        assert!(outcome.stdout.contains(text) || outcome.stderr.contains(text), "{outcome:?}");
        let written: Vec<Value> =
            request_bodies(&server).iter().map(|body| body["Services"].clone()).collect();
        assert_eq!(written, Vec::from_iter((peer == "a").then(|| json!(services))), "{peer}");
        assert_eq!(server.request_lines().contains(&"PUT /v1/config?cas=9".into()), peer == "a");
    }
}

#[test]
fn unexport_of_a_full_name_fails_only_if_that_service_stays_exported() {
    let export = |namespace: &str, name: &str, peer: &str| json!({"Name": name, "Namespace": namespace, "Consumers": [{"Peer": peer}]});
    let services = [export("shop", "web", "a"), export("lab", "*", "a"), export("*", "*", "all")];
    let entries = json!([{"Kind": "exported-services", "Name": "default", "Services": services}]);
    for (name, peer, exit) in [
        ("shop/web", "a", 1),
        ("default/Shop/WEB", "a", 1),
        ("lab/db", "a", 1),
        ("other/web", "all", 1),
        ("shop/web", "b", 0),
        ("shop/db", "a", 0),
        ("other/web", "a", 0),
    ] {
        let server = MockServer::start(vec![MockResponse::get(
            "/v1/config/exported-services",
            entries.clone(),
        )]);
        let line = ["services", "unexport", "-consumer-peers", peer, "-name", name];
        let outcome = CliRunner::against(&server).consul(&line);
        assert_eq!(outcome.exit, exit, "{name} to {peer}: {outcome:?}");
        assert!(
            outcome.stderr.contains(if peer == "all" { "\"*\"" } else { "-namespace" }),
            "{outcome:?}"
        );
    }
}

#[test]
fn export_uses_the_partition_that_the_agent_chooses() {
    let entry = json!({"Kind": "exported-services", "Name": "team", "ModifyIndex": 4});
    let server = MockServer::start(vec![
        MockResponse::new("GET", "/v1/config/exported-services/default", 404, ""),
        MockResponse::new("PUT", "/v1/config", 500, "exported-services Name must be \"team\""),
        MockResponse::get("/v1/config/exported-services/team", entry),
        MockResponse::put("/v1/config", true),
    ]);
    let line = ["services", "export", "-name=db", "-consumer-peers=a"];
    assert_eq!(CliRunner::against(&server).consul(&line).exit, 0);
    assert_eq!(server.request_lines()[3], "PUT /v1/config?cas=4");
}

#[test]
fn first_export_creates_the_entry() {
    let path = "/v1/config/exported-services/default";
    let missing = "Config entry not found for \"exported-services\" / \"default\"";
    let server = MockServer::start(vec![
        MockResponse::new("GET", path, 404, missing),
        MockResponse::put("/v1/config", true),
    ]);
    let line = ["services", "export", "-name=db", "-consumer-peers=a"];
    assert_eq!(CliRunner::against(&server).consul(&line).exit, 0);
    assert_eq!(server.request_lines()[1], "PUT /v1/config?cas=0");
    let services = json!([{ "Name": "db", "Consumers": [{ "Peer": "a" }] }]);
    let body = json!({ "Kind": "exported-services", "Name": "default", "Services": services });
    assert_eq!(request_bodies(&server), [body]);

    let run = CliRunner::against(&server).variable("CONSUL_NAMESPACE", "team");
    assert_eq!(run.consul(&line).exit, 0);
    assert_eq!(request_bodies(&server)[1]["Services"][0]["Namespace"], "team");
}

#[test]
fn prints_exported_and_imported_services() {
    let row = |name: &str, peer: &str| json!({ "Service": name, "Consumers": { "Peers": [peer] } });
    let server = MockServer::start(vec![
        MockResponse::get("/v1/exported-services", vec![row("web", "a"), row("db", "b")]),
        MockResponse::get(
            "/v1/imported-services",
            json!([{ "Service": "web", "SourcePeer": "east" }]),
        ),
    ]);
    let run = CliRunner::against(&server);
    let exported = |line: &[&str]| run.consul(&[&["services", "exported-services"], line].concat());
    assert_eq!(exported(&[]), success("Service  Consumer Peers\nweb      a\ndb       b\n"));
    let filtered = exported(&["-filter", "Consumers.Peers contains b"]);
    assert_eq!(filtered, success("Service  Consumer Peers\ndb       b\n"));
    let filtered = exported(&["-filter", "Service == nope"]);
    assert_eq!(filtered, success("No exported services found\n"));
    let filter_error = exported(&["-filter", "Nope == 1"]).stderr;
    assert!(filter_error.starts_with("Error while creating filter: "), "{filter_error}");
    let imported = run.consul(&["services", "imported-services"]);
    assert_eq!(imported, success("Service  Source Peer\nweb      east\n"));
    let json = run.consul(&["services", "imported-services", "-format=json"]).stdout;
    assert!(json.starts_with("[\n    {\n        \"Service\": \"web\",\n"), "{json}");
}

#[test]
fn config_write_and_delete_support_cas() {
    let server = MockServer::start(vec![
        MockResponse::put("/v1/config", false),
        MockResponse::delete("/v1/config/exported-services/default", false),
    ]);
    let run =
        CliRunner::against(&server).stdin("Kind = \"exported-services\"\nName = \"default\"\n");
    let outcome = run.consul(&["config", "write", "-cas", "-modify-index=7", "-"]);
    let text = "Config entry not updated: exported-services/default\n";
    assert_eq!(outcome, failure(1, text));
    let line = ["config", "delete", "-filename=-", "-cas", "-modify-index=7"];
    let text = "Config entry not deleted: exported-services/default\n";
    assert_eq!(run.consul(&line), failure(1, text));
    assert_eq!(
        server.request_lines(),
        ["PUT /v1/config?cas=7", "DELETE /v1/config/exported-services/default?cas=7"]
    );
}

#[test]
fn validates_config_arguments() {
    for (line, text) in [
        (&["read"][..], "Must specify the -kind parameter"),
        (&["read", "-kind=k"], "Must specify the -name parameter"),
        (&["list"], "Must specify the -kind parameter"),
        (&["delete"], "Must specify the -kind or -filename parameter"),
        (&["delete", "-kind=k"], "Must specify the -name parameter"),
        (&["delete", "-name=n"], "Must specify the -kind parameter"),
        (&["delete", "-kind=k", "-filename=f"], "filename can't be used with kind or name"),
        (
            &["delete", "-kind=k", "-name=n", "-cas"],
            "Must specify a -modify-index greater than 0 with -cas",
        ),
        (
            &["delete", "-kind=k", "-name=n", "-modify-index=1"],
            "Cannot specify -modify-index without -cas",
        ),
    ] {
        let outcome = CliRunner::default().consul(&[&["config"], line].concat());
        assert_eq!(outcome, failure(1, &format!("{text}\n")));
    }
}

#[test]
fn validate_names_the_export_guard_where_it_applies() {
    let scratch = ScratchDir::new("export-guard");
    let run = CliRunner::default().directory(scratch.path());
    for (server, acl, is_named) in [
        (true, "enabled = true", true),
        (true, "enabled = true\nenforce_export_permission = false", false),
        (true, "enabled = false", false),
        (false, "enabled = true", false),
    ] {
        let text = format!("data_dir = \"data\"\nserver = {server}\nacl {{\n{acl}\n}}\n");
        std::fs::write(scratch.path().join("agent.hcl"), &text).unwrap();
        let outcome = run.consul(&["validate", "agent.hcl"]);
        assert_eq!(outcome.exit, 0, "{}", outcome.stderr);
        assert_eq!(outcome.stderr.contains("also needs mesh:write"), is_named, "{text}");
    }
}

#[test]
fn validate_names_the_proxy_of_a_server_without_its_password() {
    let scratch = ScratchDir::new("peer-proxy");
    let notices = |hcl: &str, url: &str| {
        scratch.write("agent.hcl", &format!("data_dir = \"data\"\n{hcl}\n"));
        let run = CliRunner::default().directory(scratch.path()).variable("HTTPS_PROXY", url);
        let outcome = run.consul(&["validate", "agent.hcl"]);
        assert!(outcome.exit == 0 && !outcome.stderr.contains("hunter2"), "{}", outcome.stderr);
        outcome.stderr
    };
    let url = "http://user:hunter2@proxy.example:3128";
    let server = "server = true";
    let named = notices(server, url);
    assert!(named.contains("(proxy.example:3128)") && named.contains("use_https_proxy = false"));
    assert!(notices(server, "http://user:hunter2").contains("invalid or unsupported URL"));
    let direct = notices("server = true peering { use_https_proxy = false }", url);
    assert!(direct.contains("dials peers directly"), "{direct}");
    for (hcl, url) in [(server, ""), ("", url), ("server = true peering { enabled = false }", url)]
    {
        assert!(!notices(hcl, url).contains("HTTPS_PROXY"), "{hcl}");
    }
    scratch.write("consul.env", &format!("https_proxy=\"{url}\"\n# https_proxy=http://old\n"));
    assert!(notices(server, "").contains("HTTPS_PROXY of consul.env (proxy.example:3128)"));
}

#[test]
fn validate_checks_files_without_an_agent() {
    let scratch = ScratchDir::new("validate");
    scratch.write("good.hcl", "data_dir = \"data\"\ndatacenter = \"dc1\"\n");
    scratch.write("bad.json", r#"{"data_dir": "data", "nosuch": 1}"#);
    let run = CliRunner::default().directory(scratch.path());
    assert_eq!(run.consul(&["validate", "good.hcl"]).stdout, "Configuration is valid!\n");
    assert_eq!(run.consul(&["validate", "-quiet", "good.hcl"]), success(""));
    let bad = run.consul(&["validate", "bad.json"]);
    assert_eq!((bad.exit, bad.stdout.as_str()), (1, ""));
    let start = "Config validation failed: failed to parse bad.json: ";
    assert!(bad.stderr.starts_with(start) && bad.stderr.contains("nosuch"), "{}", bad.stderr);
    for (text, message) in [
        (&b"service { port = 1 }"[..], "services[0]: Missing service name (more.hcl line 1)"),
        (
            b"# gr\xfcn",
            "failed to parse more.hcl: At 1:5: invalid UTF-8, possibly Latin-1 or Windows-1252: save the text as UTF-8",
        ),
    ] {
        std::fs::write(scratch.path().join("more.hcl"), text).unwrap();
        let outcome = run.consul(&["validate", "good.hcl", "more.hcl"]);
        assert_eq!(outcome, failure(1, &format!("Config validation failed: {message}\n")));
    }
    assert_eq!(
        run.consul(&["validate"]),
        failure(1, "Must specify at least one config file or directory\n")
    );
}
