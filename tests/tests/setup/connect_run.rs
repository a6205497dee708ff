//! `consul connect run`: its token, its registration and its sidecar.

use product_tests::hosts::{self, Host};

const TOKENS: &str = ".config/consul/tokens";

#[track_caller]
pub(crate) fn assert_contains(text: &str, expected: &[&str]) {
    assert!(expected.iter().all(|part| text.contains(part)), "{expected:?} is not in:\n{text}");
}

pub(crate) fn wait_for_call(host: &Host, port: u16) {
    host.eventually(&format!("curl -sS -m 2 http://127.0.0.1:{port}/"), "ok from port 9001");
}

#[test]
fn runs_sidecars_with_service_tokens() {
    hosts::test(|network| {
        let [server, client, tenant] = network.hosts(["server", "client", "tenant"]);
        rejects_bad_input(&client);
        client.join(&server.init("-service api").join_tokens()[0]);
        starts_before_its_application(&client);
        creates_a_token_and_never_holds_the_operators(&server);
        replaces_a_registration_only_on_request(&server);
        follows_the_remedy_for_a_missing_token(&server, &client);
        reports_an_instance_without_a_port(&server);
        runs_in_a_partition(&server, &tenant);
        removal_deletes_a_token_created_without_operator_read(&server, &client);
    });
}

fn rejects_bad_input(host: &Host) {
    for (arguments, expected) in [
        ("-port 1", "exactly one service"),
        ("api -port 1 -- ./api", "exactly one service"),
        ("../api -port 1", "invalid service"),
        ("api -port 65536", "between 1 and 65535"),
        ("api -upstream db", "db:9191"),
        ("api -upstream db:0.0.0.0:1", "not a loopback"),
        ("api -port 1 -upstream db:1", "given twice"),
        ("api -port 1", "consul cluster join"),
    ] {
        assert_contains(&host.fails(&format!("consul connect run {arguments}")), &[expected]);
    }
}

fn starts_before_its_application(client: &Host) {
    let job = client.start("consul connect run api -port 9001");
    assert_contains(&job.wait_ready().stdout, &["Start the application on 127.0.0.1:9001"]);
    client.serve(9001);
    let repeated = client.ok("consul connect run api -port 9001");
    assert_contains(&repeated, &["unchanged  Register", "unchanged  Run"]);
    assert_eq!(job.interrupt().code, Some(0));
    let restarted = client.start("consul connect run api").wait_ready().stdout;
    assert_contains(&restarted, &["unchanged  Register api (port 9001)", "done       Run"]);
}

fn creates_a_token_and_never_holds_the_operators(server: &Host) {
    let run = "consul connect run web -upstream api:9100";
    let plan = server.run(&format!("{run} -dry-run -format=json")).json();
    assert!((0..3).all(|step| plan["Steps"][step]["State"] == "planned"), "{plan}");
    assert!(!server.ok("consul catalog services; consul acl token list").contains("web"));

    let job = server.start(&format!("CONSUL_HTTP_TOKEN_FILE={TOKENS}/management.token {run}"));
    assert_contains(&job.wait_ready().stdout, &["BROKEN", "consul intention create"]);
    server.ok("consul intention create -allow web api");
    wait_for_call(server, 9100);
    assert!(server.connect(server.address, 9100).is_err());
    let file = format!("{TOKENS}/service-web.token");
    assert_eq!(server.ok(&format!("stat -c %a {file}")), "600\n");

    // With its own token gone, the sidecar must not continue with the one in its environment.
    let token = server.run(&format!("consul acl token read -self -format=json -token-file {file}"));
    let token = token.json();
    server.ok(&format!(": > {file}; consul acl token delete -accessor-id {}", token["AccessorID"]));
    server.eventually("curl -s -m 2 http://127.0.0.1:9100/; echo exit $?", "exit 7");
    job.interrupt();
    server.ok(&format!("cp {TOKENS}/management.token {file}"));
    assert_contains(&server.fails(run), &["a sidecar must not hold"]);
    server.write(&file, token["SecretID"].as_str().unwrap());
    assert_contains(&server.fails(&format!("{run} -token=")), &["was deleted"]);
    assert_contains(&server.start(run).wait_ready().stdout, &["done       Save a token"]);
    wait_for_call(server, 9100);
}

fn replaces_a_registration_only_on_request(server: &Host) {
    let run = "consul connect run web -upstream";
    assert_contains(&server.fails(&format!("{run} api:9101")), &["127.0.0.1:9100", "-replace"]);
    assert_contains(&server.fails(&format!("{run} api:8500 -replace")), &["choose another port"]);
    wait_for_call(server, 9100);
    server.ok(&format!("{run} api:9101 -replace"));
    wait_for_call(server, 9101);
    server.ok("consul services register -name db -port 5432");
    assert_contains(&server.fails("consul connect run db -port 5432"), &["no sidecar", "-replace"]);
}

fn follows_the_remedy_for_a_missing_token(server: &Host, client: &Host) {
    let run = "consul connect run web -upstream api:9100";
    let error = client.fails(run);
    let remedy = error.lines().find(|line| line.starts_with("  consul ")).unwrap();
    let token = server.run(&format!("{remedy} -format=json")).json();
    client.write("web.token", token["SecretID"].as_str().unwrap());
    let error = client.fails(&format!("{run} -token-file {TOKENS}/service-api.token"));
    assert_contains(&error, &["lacks service:write on web"]);
    client.start(&format!("{run} -token-file web.token")).wait_ready();
    wait_for_call(client, 9100);
}

fn reports_an_instance_without_a_port(server: &Host) {
    assert_contains(&server.fails("consul connect run api -upstream db:9200"), &["add -port"]);
    server.serve(9002);
    server.eventually("consul connect run web -port 9002 -replace", "no port on node client");
}

fn runs_in_a_partition(server: &Host, tenant: &Host) {
    server.ok("consul partition create -name team");
    server.ok("consul namespace create -partition team -name shop");
    let created =
        server.run("consul cluster token create -partition team -service shop/api -gateway");
    let joined = tenant.join(&format!("{} -gateway 10.0.0.3", created.join_tokens()[0]));
    assert_contains(&joined.stdout, &["only its partition's calls", "done       Set MeshGateway"]);
    server.ok("consul config read -partition team -kind proxy-defaults -name global");
    tenant.serve(9001);
    tenant.start("consul connect run shop/api -port 9001").wait_ready();
    server.ok("consul intention create -allow team/shop/web team/shop/api");
    let create = "consul acl token create -partition team -namespace shop -service-identity web";
    let token = server.run(&format!("{create} -format=json")).json();
    let unqualified = format!("consul connect run web -port 9002 -token {}", token["SecretID"]);
    assert_contains(&tenant.fails(&unqualified), &["write shop/web"]);
    tenant.write("operator", &server.ok(&format!("cat {TOKENS}/management.token")));
    tenant
        .start("consul connect run shop/web -upstream api:9100 -token-file operator")
        .wait_ready();
    wait_for_call(tenant, 9100);
}

fn removal_deletes_a_token_created_without_operator_read(server: &Host, client: &Host) {
    server.write("rules.hcl", "acl = \"write\"\nagent_prefix \"\" { policy = \"read\" }");
    server.ok("consul acl policy create -name issuer -rules @rules.hcl");
    let issuer = server.run("consul acl token create -policy-name issuer -format=json").json();
    client.write("issuer", issuer["SecretID"].as_str().unwrap());
    client.start("consul connect run cache -port 9003 -token-file issuer").wait_ready();
    server.write("cache", &client.ok(&format!("cat {TOKENS}/service-cache.token")));
    let read = "consul acl token read -self -token-file cache";
    server.ok(read);
    server.ok("consul cluster remove -force client");
    assert_contains(&server.fails(read), &["ACL not found"]);
}

#[test]
fn installs_named_ports_and_changes_them_only_as_asked() {
    hosts::test(|network| {
        let [east, west] = network.hosts(["east", "west"]);
        east.init("-service api");
        west.init("-service web");
        east.serve(9001);
        let api = |flags: &str| format!("consul connect install api {flags}");
        let web = |flags: &str| format!("consul connect install web {flags}");
        let rejects = |host: &Host, line: String, expected: &[&str]| {
            let before = host.ok("consul connect list");
            let error = host.fails(&line);
            assert_contains(&error, expected);
            assert_eq!(error.trim_end().lines().count(), 1, "{error}");
            assert_eq!(host.ok("consul connect list"), before);
        };
        let covered = "cover all its ports: grpc, http";
        let ports = "-port http=9001 -port grpc=9002";
        let started = east.start(&api(ports)).wait_ready().stdout;
        assert_contains(&started, &[covered, "Start the application on 127.0.0.1:9002"]);
        east.serve(9002);
        assert_contains(&east.ok("consul connect list"), &[ports]);
        rejects(&east, api("-port http=9001 -port 9002"), &["no name", "http=9001, 9002"]);
        rejects(&east, api("-port a=9001 -port A=9002"), &["repeated", "a=9001, a=9002"]);
        rejects(&east, api("-port 9001"), &["http=9001 grpc=9002", "-replace"]);
        rejects(&east, api("-caller-header"), &["-protocol http"]);

        let generated = east.run("consul peering generate-token -name west -export api -allow web");
        assert_contains(&generated.stderr, &[covered]);
        let exported = east.run("consul services export -name api -consumer-peers west");
        assert_contains(&exported.stderr, &[covered]);
        west.write("token", &generated.stdout);
        west.ok("consul peering establish -name east -peering-token @token");
        let upstreams = "-upstream peer:east/api:9100 -upstream peer:east/api:9101:grpc";
        west.start(&web(upstreams)).wait_ready();
        let call = |port: u16| format!("curl -sS -m 2 http://127.0.0.1:{port}/; echo exit $?");
        wait_for_call(&west, 9100);
        west.eventually(&call(9101), "ok from port 9002");
        let listed = "ports of peer:east/api: grpc, http";
        rejects(&west, web("-upstream peer:east/api:9102:admin"), &["unknown", listed]);
        rejects(&west, web("-upstream peer:east/api:9102:a_b"), &["invalid", listed]);
        let twice = "-upstream peer:east/api:9102:http -upstream peer:east/api:9103:http";
        rejects(&west, web(twice), &["repeated", listed]);
        let proxy = "consul connect proxy -service web -upstream api:9102:grpc";
        rejects(&west, proxy.to_owned(), &["consul connect run"]);

        assert_contains(&east.ok(&api("-protocol http -caller-header")), &["gRPC can fail"]);
        rejects(&east, api("-protocol tcp -replace"), &["-caller-header=false"]);
        let plain = api("-port http=9001 -caller-header=false -replace");
        assert_contains(&east.ok(&plain), &["api (port http=9001)", "send their own"]);
        wait_for_call(&west, 9100);
        // The removed port fails its calls, but not a repetition of the caller's command.
        west.eventually(&format!("{} 2>&1", web(upstreams)), "cannot call peer:east/api:grpc");
        assert!(!west.ok(&call(9101)).contains("ok from port"));
        west.ok(&web("-remove-upstream peer:east/api:grpc"));
        assert!(west.ok("consul connect list").trim_end().ends_with("peer:east/api:9100"));
    });
}

#[test]
fn works_on_an_agent_that_was_configured_by_hand() {
    hosts::test(|network| {
        let acl = r#"acl { enabled = true, default_policy = "deny" }"#;
        let acl = format!(r#"-hcl '{acl}' -hcl 'acl {{ tokens {{ initial_management = "m" }} }}'"#);
        for (host, flags) in network.hosts(["open", "acls"]).iter().zip(["", &acl]) {
            host.start(&format!("consul agent -dev {flags}"));
            host.eventually("consul intention create -token m -allow api api", "Created");
            host.serve(9001);
            host.start("consul connect run api -token m -port 9001 -upstream api:9100");
            wait_for_call(host, 9100);
            assert_eq!(host.home.join(TOKENS).exists(), !flags.is_empty());
            let status = host.api(Some("m"), "GET", "/v1/operator/agent-ca", "").unwrap().status;
            assert_eq!(status, 400);
        }
    });
}
