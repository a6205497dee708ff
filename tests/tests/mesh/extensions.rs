//! Envoy extensions, from the config entry to the bytes at the application.

mod plugin;

use std::process::Command;

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, marker};

/// gRPC responses: an empty message, which allows a call, and the status `PERMISSION_DENIED`.
const GRPC_ALLOW: &str = "\0\0\0\0\0";
const GRPC_DENY: &str = "\0\0\0\0\x04\x0a\x02\x08\x07";
const SCRIPT: &str = r#"function envoy_on_request(request)
  if request:headers():get("x-deny") then request:respond({[":status"] = "401"}, "no") end
  if request:headers():get("x-crash") then error("crash") end
  request:headers():add("x-lua", request:streamInfo():dynamicMetadata():get("consul").service)
end"#;
const INVALID_SCRIPT: &str = "function (";

/// `web` calls `api` over HTTP, and `api` calls `db` over TCP. The application of `web` answers
/// every request with the Wasm module, so it also is a file server and an authorization server.
struct System {
    /// The sidecars of `web` and `api`.
    proxies: Vec<RunningProxy>,
    web: Service,
    api: Service,
    web_backend: HttpBackend,
    api_backend: HttpBackend,
    db_backend: TcpBackend,
    cluster: MeshCluster,
}

impl System {
    fn start(cluster: MeshCluster, proxy: Proxy) -> Self {
        let web_backend = HttpBackend::start(&plugin::module());
        let api_backend = HttpBackend::start("api");
        let db_backend = TcpBackend::start("db");
        cluster.set_protocol("web", "http");
        cluster.set_protocol("api", "http");
        // The denials must not make Envoy eject the only endpoint.
        let config = json!({"passive_health_check": {"max_failures": 1_000_000}});
        let upstream = json!({"DestinationName": "api", "Config": config});
        let web = cluster
            .register(ServiceSpec::new("web", web_backend.port).upstream_with("api", upstream));
        let api = ServiceSpec::new("api", api_backend.port).upstream("db").upstream("web");
        let api = cluster.register(api);
        let proxies = [&web, &api].map(|service| cluster.start_sidecar(service, proxy)).into();
        call::wait_for_http(web.upstream("api"), "/", "api");
        Self { proxies, web, api, web_backend, api_backend, db_backend, cluster }
    }

    fn set(&self, service: &str, extensions: &[Value]) {
        self.cluster.write_config(&defaults(service, extensions));
    }

    /// Calls `api` with the header `name` until `check` accepts the call's path and status.
    #[track_caller]
    fn call_until(&self, name: &str, check: impl Fn(&str, Option<u16>) -> bool) -> String {
        mesh::wait(&format!("a call with {name} has the expected outcome"), || {
            let path = format!("/{}", marker());
            let response = HttpCall::get(&path).header(name, "1").send(self.web.upstream("api"));
            let is_expected = check(&path, response.as_ref().ok().map(|it| it.status));
            let received = self.api_backend.find(&path);
            is_expected.then_some(path).ok_or_else(|| format!("{response:?}, {received:?}"))
        })
    }

    /// Waits until a call gets `status`, or no response, and does not arrive. Returns its path.
    #[track_caller]
    fn wait_for_denial(&self, header: &str, status: Option<u16>) -> String {
        self.call_until(header, |path, got| got == status && !self.api_backend.has_received(path))
    }

    /// Waits until a call with `x-call` arrives with this value of a header. Returns its path.
    #[track_caller]
    fn wait_for_header(&self, name: &str, value: Option<&str>) -> String {
        self.call_until("x-call", |path, status| {
            let request = self.api_backend.find(path).filter(|_| status == Some(200));
            request.is_some_and(|it| it.headers.get(name).map(String::as_str) == value)
        })
    }

    /// Removes the extensions of `service`, and waits until calls arrive.
    #[track_caller]
    fn reset(&self, service: &str) {
        self.set(service, &[]);
        self.wait_for_header("x-lua", None);
    }

    #[track_caller]
    fn wait_for_check(&self, service: &str, status: &str, text: &str) {
        let matches = |check: &Value| {
            check["Status"] == status
                && check["Output"].as_str().is_some_and(|it| it.contains(text))
        };
        let path = format!("/v1/health/checks/{service}-sidecar-proxy");
        self.cluster.wait_for(&path, |all| all.as_array().is_some_and(|it| it.iter().any(matches)));
    }

    /// Registers the sidecar of `api` again without checks. Its critical check would otherwise stop
    /// the calls, and hide a listener that is still open.
    fn add_unchecked_endpoint(&self) {
        let service = json!({
            "Kind": "connect-proxy", "Service": "unchecked", "Port": self.api.public_port,
            "Proxy": {"DestinationServiceName": "api"},
        });
        let node = json!({"Node": "unchecked", "Address": "127.0.0.1", "Service": service});
        self.cluster.request("PUT", "/v1/catalog/register", &node);
    }

    #[track_caller]
    fn wait_until_closed(&self, text: &str) {
        self.wait_for_check("api", "critical", text);
        self.wait_for_denial("x-call", Some(503));
    }
}

fn defaults(service: &str, extensions: &[Value]) -> Value {
    let protocol = if service == "db" { "tcp" } else { "http" };
    json!({
        "Kind": "service-defaults", "Name": service, "Protocol": protocol,
        "EnvoyExtensions": extensions,
    })
}

fn required(name: &str, arguments: &Value) -> Value {
    json!({"Name": format!("builtin/{name}"), "Required": true, "Arguments": arguments})
}

fn optional(mut extension: Value) -> Value {
    extension["Required"] = json!(false);
    extension
}

fn grpc_service(server: &HttpBackend) -> Value {
    json!({"Target": {"URI": format!("127.0.0.1:{}", server.port), "Timeout": "30s"}})
}

fn authz(listener: &str, server: &HttpBackend) -> Value {
    let config = json!({"GrpcService": grpc_service(server), "StatusOnError": 502});
    required("ext-authz", &json!({"ListenerType": listener, "Config": config}))
}

fn lua(listener: &str, script: &str) -> Value {
    required("lua", &json!({"Listener": listener, "Script": script}))
}

fn wasm(code: &Value) -> Value {
    let plugin = json!({"Configuration": "{}", "VmConfig": {"Code": code}});
    required(
        "wasm",
        &json!({"Protocol": "http", "ListenerType": "inbound", "PluginConfig": plugin}),
    )
}

fn patch(resource: &str, path: &str, value: &Value) -> Value {
    let filter = json!({
        "ResourceType": resource, "TrafficDirection": "outbound", "Services": [{"Name": "api"}],
    });
    let patch = json!({"ResourceFilter": filter, "Op": "add", "Path": path, "Value": value});
    required("property-override", &json!({"Patches": [patch]}))
}

fn check_http_authorization(system: &System) {
    let server = &system.web_backend;
    let service = json!({
        "Target": {"Service": {"Name": "web"}, "Timeout": "30s"},
        "PathPrefix": "/check",
        "AuthorizationRequest": {"AllowedHeaders": [{"Exact": "x-call"}, {"Prefix": "x-user"}]},
        "AuthorizationResponse": {"AllowedUpstreamHeaders": [{"Exact": "server"}]},
    });
    let mut extension = required("ext-authz", &json!({"Config": {"HttpService": service}}));
    system.set("api", std::slice::from_ref(&extension));
    let path = system.wait_for_header("server", Some("envoy"));
    assert_eq!(server.find(&format!("/check{path}")).unwrap().headers["x-call"], "1");
    server.fail_next(usize::MAX, 401);
    system.wait_for_denial("x-call", Some(401));

    // Intentions run first, unless `InsertOptions` says otherwise.
    system.cluster.allow("api", &[]);
    assert!(!server.has_received(&system.wait_for_denial("x-call", Some(403))));
    extension["Arguments"]["InsertOptions"] =
        json!({"Location": "BeforeFirstMatch", "FilterName": "envoy.filters.http.rbac"});
    system.set("api", &[extension]);
    system.wait_for_denial("x-call", Some(401));
    server.fail_next(0, 200);
    system.call_until("x-call", |path, status| status == Some(403) && server.has_received(path));
    system.cluster.allow("api", &["web"]);
    system.reset("api");
}

fn check_grpc_authorization(system: &System) {
    let allowing = HttpBackend::start(GRPC_ALLOW);
    let denying = HttpBackend::start(GRPC_DENY);
    let db = system.api.upstream("db");
    call::wait_for_tcp(db, "db");
    system.set("db", &[authz("inbound", &denying)]);
    mesh::wait_eq("the server is asked", true, || {
        call::wait_for_tcp_denial(db, &system.db_backend);
        Ok(denying.has_received("/svc/api"))
    });
    system.set("db", &[authz("inbound", &allowing)]);
    call::wait_for_tcp(db, "db");

    system.set("web", &[authz("outbound", &denying)]);
    system.wait_for_denial("x-call", Some(403));

    // Only a required extension denies calls while its server fails.
    denying.fail_next(usize::MAX, 503);
    system.wait_for_denial("x-call", Some(502));
    system.set("web", &[optional(authz("outbound", &denying))]);
    assert!(denying.has_received(&system.wait_for_header("x-call", Some("1"))));
    system.reset("web");
}

fn check_code_and_logs(system: &System) {
    let collector = HttpBackend::start(GRPC_ALLOW);
    let config = json!({
        "GrpcService": grpc_service(&collector), "Body": "logged %REQ(:PATH)%",
        "Attributes": {"status": "status-%RESPONSE_CODE%"},
    });
    let logging = required("otel-access-logging", &json!({"Config": config}));
    system.set("api", &[lua("inbound", SCRIPT), logging]);
    let path = system.wait_for_header("x-lua", Some("web"));
    let record = mesh::wait("the call is logged", || {
        collector.find(&format!("logged {path}")).ok_or_else(|| "no record".to_owned())
    });
    assert!(record.path.ends_with("LogsService/Export") && record.body.contains("status-200"));
    system.wait_for_denial("x-deny", Some(401));

    let file = system.cluster.scratch.path("plugin.wasm");
    std::fs::write(&file, plugin::module()).unwrap();
    let digest = String::from_utf8(Command::new("sha256sum").arg(file).output().unwrap().stdout);
    let uri = json!({"Service": {"Name": "web"}, "URI": "http://web/plugin", "Timeout": "30s"});
    let remote =
        json!({"HttpURI": uri, "SHA256": digest.unwrap()[..64], "RetryPolicy": {"NumRetries": 10}});
    system.set("api", &[wasm(&json!({"Remote": remote}))]);
    system.wait_for_header("x-wasm", Some("wasm"));
    system.wait_for_denial("x-deny", Some(403));

    let cluster = patch("cluster", "/alt_stat_name", &json!("patched"));
    let listener = patch("listener", "/stat_prefix", &json!("patched"));
    let policy = patch("cluster", "/lb_policy", &json!("RANDOM"));
    let http = patch("cluster", "/common_http_protocol_options/idle_timeout/seconds", &json!(9));
    system.set("web", &[cluster, listener, policy, http]);
    system.call_until("x-call", |_, status| {
        let counts = |prefix| system.proxies[0].stat(prefix, "_cx_total").is_ok_and(|it| it > 0);
        status == Some(200) && counts("cluster.patched.") && counts("listener.patched.")
    });
}

/// Checks the behaviour that Consul has too.
fn check_every_extension(cluster: MeshCluster) -> System {
    let system = System::start(cluster, Proxy::Envoy);
    let db = system.cluster.register(ServiceSpec::new("db", system.db_backend.port));
    let db = system.cluster.start_sidecar(&db, Proxy::Envoy);
    let invalid = defaults("api", &[lua("sideways", SCRIPT)]).to_string();
    let error = system.cluster.agent().request_json("PUT", "/v1/config", &invalid).unwrap_err();
    assert!(error.contains("invalid EnvoyExtensions[0][builtin/lua]"), "{error}");
    check_http_authorization(&system);
    check_grpc_authorization(&system);
    check_code_and_logs(&system);
    system.proxies.iter().chain([&db]).for_each(RunningProxy::assert_no_rejections);
    system
}

#[test]
fn envoy_applies_every_extension() {
    let scratch = Scratch::new("extensions").unwrap();
    let system = check_every_extension(ClusterSpec::new("dc1").start(&scratch));
    system.set("web", &[patch("route", "/request_headers_to_remove", &json!(["x-call"]))]);
    system.wait_for_header("x-call", None);
    system.set("api", &[lua("inbound", SCRIPT)]);
    system.wait_for_denial("x-crash", Some(500));
}

#[test]
#[ignore = "release: consul"]
fn consul_applies_the_extensions_in_the_same_way() {
    let scratch = Scratch::new("extensions-consul").unwrap();
    let spec = ClusterSpec::new("dc1").with_binary(&product_tests::binary::oracle());
    check_every_extension(spec.with_hcl("disable_update_check = true").start(&scratch));
}

#[test]
fn running_envoy_closes_without_a_required_extension() {
    let scratch = Scratch::new("extensions-rejected").unwrap();
    let system = System::start(ClusterSpec::new("dc1").start(&scratch), Proxy::Envoy);
    system.add_unchecked_endpoint();

    // Envoy rejects the listener until the file exists.
    let file = scratch.path("plugin.wasm");
    system.set("api", &[wasm(&json!({"Local": {"Filename": file}}))]);
    system.wait_until_closed("is closed until");
    std::fs::write(scratch.path("partial"), plugin::module()).unwrap();
    std::fs::rename(scratch.path("partial"), &file).unwrap();
    system.wait_for_header("x-wasm", Some("wasm"));

    system.set("api", &[optional(lua("inbound", INVALID_SCRIPT)), lua("inbound", SCRIPT)]);
    system.wait_for_check("api", "warning", "without its optional");
    system.wait_for_header("x-lua", Some("web"));

    let mut outdated = lua("inbound", SCRIPT);
    outdated["EnvoyVersion"] = json!("< 1.20");
    system.set("api", &[outdated]);
    system.wait_until_closed("does not meet its EnvoyVersion");
    system.reset("api");

    let server = HttpBackend::start(GRPC_ALLOW);
    let mut invalid = optional(authz("outbound", &server));
    invalid["Arguments"]["Config"]["GrpcService"]["Authority"] = json!("line\nbreak");
    for (extension, text, status) in [
        (invalid, "Listener", None),
        (patch("cluster", "/connect_timeout", &json!({"seconds": 0})), "Cluster", Some(503)),
        (lua("outbound", INVALID_SCRIPT), "script load error", None),
    ] {
        system.set("web", &[extension]);
        system.wait_for_check("web", "warning", text);
        system.wait_for_denial("x-call", status);
        system.reset("web");
    }
}

#[test]
fn builtin_proxy_and_terminating_gateway_close_for_a_protective_extension() {
    let scratch = Scratch::new("extensions-builtin").unwrap();
    let system = System::start(ClusterSpec::new("dc1").start(&scratch), Proxy::BuiltIn);
    system.add_unchecked_endpoint();
    let cluster = &system.cluster;
    cluster.register(ServiceSpec::new("db", system.db_backend.port).without_sidecar());
    let linked = json!([{"Name": "db"}]);
    cluster
        .write_config(&json!({"Kind": "terminating-gateway", "Name": "out", "Services": linked}));
    let _gateway = cluster.start_gateway(&GatewaySpec::terminating("out", &["db"]), Proxy::Envoy);

    let server = HttpBackend::start(GRPC_ALLOW);
    let file = json!({"Local": {"Filename": "plugin.wasm"}});
    for extension in [optional(authz("inbound", &server)), lua("inbound", SCRIPT), wasm(&file)] {
        let text = format!("{} cannot be applied: the built-in proxy", extension["Name"]);
        system.set("api", &[extension]);
        system.wait_until_closed(&text);
        system.set("api", &[optional(lua("inbound", SCRIPT))]);
        system.wait_for_header("x-lua", None);
    }
    system.set("web", &[authz("outbound", &server)]);
    system.wait_for_denial("x-call", None);

    call::wait_for_tcp(system.api.upstream("db"), "db");
    system.set("db", &[authz("inbound", &server)]);
    call::wait_for_tcp_denial(system.api.upstream("db"), &system.db_backend);
}
