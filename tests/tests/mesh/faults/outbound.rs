//! Faults that only real calls, a real request or a real DNS query show to the caller.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::mesh::{self, ClusterSpec, Proxy};
use product_tests::scratch::Scratch;
use serde_json::json;

use super::report::expect_output;
use super::system::{Side::Caller, System};
use crate::backend::HttpBackend;
use crate::call::HttpCall;

fn trace(agent: &Agent, arguments: &str, exit_code: i32, texts: &[&str]) -> Result<(), String> {
    expect_output(agent, &format!("troubleshoot call {arguments}"), Some(exit_code), texts)
}

#[test]
fn trace_follows_real_calls_and_its_own_request() {
    let scratch = Scratch::new("faults-outbound").unwrap();
    let mut system = System::local(&scratch, Proxy::Envoy);
    system.use_http(&["api"]);
    system.stop_application();
    let application = HttpBackend::start_on("api", system.application_port());
    let cluster = system.cluster(Caller);
    let expect = |flags: &str, exit_code, texts: &[&str]| {
        trace(cluster.agent(), &format!("{flags} web api"), exit_code, texts)
    };
    mesh::wait("probes are no calls", || expect("", 0, &["no recent calls"]));

    let rules = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let reader = cluster.create_token(&[], rules).secret;
    for mode in ["", "-dns"] {
        let flags = format!("{mode} -token={reader} -path=/forbidden");
        expect(&flags, 3, &["was not sent", "service:write"]).unwrap();
    }
    expect("-path=forbidden", 2, &["must start with /"]).unwrap();
    let route = "/v1/agent/troubleshoot/call?source=web&destination=api&path=/forbidden";
    assert_eq!(cluster.agent().request("GET", route, "").unwrap().status, 400);
    assert!(!application.has_received("forbidden"));
    mesh::wait("the request succeeds", || expect("-path=/a?b=c", 0, &["got status 200"]));
    assert_eq!(application.find("/a?b=c").unwrap().method, "GET");

    let route = json!({
        "Match": {"HTTP": {"PathPrefix": "/old"}},
        "Destination": {"PrefixRewrite": "/new", "RequestTimeout": "300ms"},
    });
    cluster.write_config(&json!({"Kind": "service-router", "Name": "api", "Routes": [route]}));
    let expect_after = |call: HttpCall, exit_code, text: &str| {
        mesh::wait(text, || {
            call.send(system.web.upstream("api"))?;
            expect("", exit_code, &[text])
        });
    };
    application.fail_next(usize::MAX, 404);
    mesh::wait("requests that used to succeed get only 404", || {
        (0..3)
            .try_for_each(|_| HttpCall::get("/old").send(system.web.upstream("api")).map(drop))?;
        expect("", 1, &[r#"Routes[0].Destination.PrefixRewrite = "/new""#])
    });
    let timeout = r#"service-router/api sets Routes[0].Destination.RequestTimeout = "300ms""#;
    expect_after(HttpCall::get("/old").header("x-hang", "1"), 1, timeout);
    application.fail_next(usize::MAX, 500);
    expect("-path=/", 1, &["got status 500"]).unwrap();
}

#[test]
fn trace_sends_the_dns_query_and_explains_the_answer() {
    let scratch = Scratch::new("faults-dns").unwrap();
    let settings = "domain = \"corp\"\ndns_config { only_passing = true }";
    let cluster = ClusterSpec::new("west").with_hcl(settings).start(&scratch);
    let agent = cluster.agent();
    let without_dns = AgentSpec::new(&agent.spec.binary, "plain", "east");
    let without_dns = Agent::start(&scratch, without_dns).unwrap();
    let application = HttpBackend::start("api");
    for (agent, name, status, exit_code, texts) in [
        (agent, "api", "passing", 0, ["api.service.corp with 127.0.0.1", "got status 200"]),
        (agent, "orders.v2", "passing", 1, ["orders.v2.service.corp with NXDOMAIN", "tag orders"]),
        (agent, "slow", "warning", 1, ["slow.service.corp", "only_passing"]),
        (&without_dns, "api", "passing", 1, ["serves no DNS", "ports.dns"]),
    ] {
        let check = json!({"TTL": "1h", "Status": status});
        let service = json!({"Name": name, "Port": application.port, "Check": check});
        agent.request("PUT", "/v1/agent/service/register", &service.to_string()).unwrap();
        mesh::wait(name, || trace(agent, &format!("-dns -path=/ web {name}"), exit_code, &texts));
    }
}
