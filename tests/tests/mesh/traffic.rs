//! Traffic management within a cluster and across peers, with Envoy and the built-in proxy as
//! callers. The first two tests run the config entries of the guides.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec, Traffic,
};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{HttpCall, http, marker, wait_for_http, wait_for_tcp, wait_for_tcp_denial};
use crate::page;

/// The HCL blocks of a page, by the file name in the comment on their first line.
struct Guide {
    files: BTreeMap<String, String>,
    unused: BTreeSet<String>,
}

impl Guide {
    fn read(path: &str) -> Self {
        let file = |block: &str| {
            let (name, rest) = block.strip_prefix("# ").unwrap().split_once('\n').unwrap();
            (name.to_owned(), rest.split_once("```").unwrap().0.to_owned())
        };
        let text = page::read(path);
        // The section on locality has only fragments of entries.
        let text = text.split("\n## Route by locality").next().unwrap();
        let files: BTreeMap<_, _> = text.split("```hcl\n").skip(1).map(file).collect();
        Self { unused: files.keys().cloned().collect(), files }
    }

    #[track_caller]
    fn edit(&mut self, name: &str, from: &str, to: impl ToString) {
        let text = self.files.get_mut(name).unwrap();
        assert!(text.contains(from), "{name} lacks {from}");
        *text = text.replace(from, &to.to_string());
    }

    /// Runs `consul config write`, which must print no warning.
    #[track_caller]
    fn write(&mut self, cluster: &MeshCluster, name: &str) {
        std::fs::write(cluster.scratch.path(name), &self.files[name]).unwrap();
        let output = cluster.command().args(["config", "write", name]).output().unwrap();
        let warns = String::from_utf8_lossy(&output.stderr).to_lowercase().contains("warning");
        assert!(output.status.success() && !warns, "{name}: {output:?}");
        self.unused.remove(name);
    }

    #[track_caller]
    fn assert_all_written(&self) {
        assert_eq!(self.unused, BTreeSet::new());
    }
}

/// A service instance with its application and sidecar.
struct Instance {
    backend: HttpBackend,
    service: Service,
    proxy: RunningProxy,
}

impl Instance {
    /// The application responds with `id`, which is also the instance's `version`.
    fn start(cluster: &MeshCluster, name: &str, id: &str, proxy: Proxy) -> Self {
        let backend = HttpBackend::start(id);
        let spec = ServiceSpec::new(name, backend.port).id(id);
        let service = cluster.register(spec.field("Meta", json!({"version": id})));
        Self { proxy: cluster.start_sidecar(&service, proxy), backend, service }
    }
}

/// Starts an instance of `web` for each kind of proxy, Envoy first.
fn start_callers(
    cluster: &MeshCluster,
    add_upstreams: impl Fn(ServiceSpec) -> ServiceSpec,
) -> [(Service, RunningProxy); 2] {
    Proxy::ALL.map(|proxy| {
        let spec = ServiceSpec::client("web").id(&format!("web-{proxy:?}").to_lowercase());
        let service = cluster.register(add_upstreams(spec));
        let proxy = cluster.start_sidecar(&service, proxy);
        (service, proxy)
    })
}

/// Sends a request that reaches `backend`, which never responds to it.
fn start_hanging_request(port: u16, path: &str, backend: &HttpBackend) -> TcpStream {
    let marker = marker();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: api\r\nx-hang: {marker}\r\n\r\n").unwrap();
    mesh::wait_eq("the request arrives", true, || Ok(backend.has_received(&marker)));
    stream
}

/// Waits until the first route of Envoy's route configuration `name` has this timeout. Without one,
/// Envoy's default of 15 seconds applies, and `0s` disables it.
#[track_caller]
fn wait_for_timeout(envoy: &RunningProxy, name: &str, expected: Option<&str>) {
    mesh::wait_eq(&format!("route {name} has the timeout"), json!(expected), || {
        let dump = envoy.admin("/config_dump?resource=dynamic_route_configs")?;
        let dump: Value = serde_json::from_str(&dump).map_err(|e| e.to_string())?;
        let mut all =
            dump["configs"].as_array().into_iter().flatten().map(|it| &it["route_config"]);
        let found = all.find(|it| it["name"] == name).ok_or_else(|| dump.to_string())?;
        Ok(found["virtual_hosts"][0]["routes"][0]["route"]["timeout"].clone())
    });
}

fn status(call: &HttpCall, port: u16) -> Result<u16, String> {
    Ok(call.send(port)?.status)
}

/// Waits until 20 consecutive requests have reached exactly the backends `names`.
#[track_caller]
fn wait_for_backends(port: u16, names: &[&str]) {
    let expected: BTreeSet<String> = names.iter().map(ToString::to_string).collect();
    mesh::wait_eq("requests are distributed", expected, || {
        (0..20).map(|_| http(port, "/")).collect::<Result<BTreeSet<_>, _>>()
    });
}

#[test]
fn entries_of_the_traffic_management_guide_steer_requests() {
    let scratch = Scratch::new("traffic-management").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    let mut guide = Guide::read("docs/mesh/routing.md");
    guide.write(&cluster, "protocol.hcl");
    guide.write(&cluster, "web-defaults.hcl");
    let v1 = Instance::start(&cluster, "api", "v1", Proxy::Envoy);
    let v2 = Instance::start(&cluster, "api", "v2", Proxy::BuiltIn);
    let admin = Instance::start(&cluster, "admin", "admin", Proxy::Envoy);
    let reports = Instance::start(&cluster, "reports", "reports", Proxy::BuiltIn);
    let callers =
        start_callers(&cluster, |web| web.upstream("api").upstream("console").upstream("reports"));
    let ports = |upstream: &str| callers.each_ref().map(|(web, _)| web.upstream(upstream));

    for port in ports("api") {
        wait_for_backends(port, &["v1", "v2"]);
    }
    guide.write(&cluster, "api-resolver.hcl");
    for port in ports("api") {
        wait_for_backends(port, &["v1"]);
    }
    guide.write(&cluster, "api-splitter.hcl");
    for port in ports("api") {
        wait_for_backends(port, &["v1", "v2"]);
        let responses = (0..200).map(|_| HttpCall::get("/").send(port).unwrap());
        let canaries = responses.filter(|response| {
            assert_eq!(response.headers.contains_key("x-canary"), response.body == "v2");
            response.body == "v2"
        });
        // The mean is 40, and the bounds are six standard deviations away.
        let canaries = canaries.count();
        assert!((6..=74).contains(&canaries), "{canaries} of 200");
    }

    guide.write(&cluster, "api-router.hcl");
    guide.write(&cluster, "console-resolver.hcl");
    for port in ports("api") {
        assert_routes(port, &v1.backend, &admin.backend);
    }
    for port in ports("console") {
        wait_for_http(port, "/", "admin");
    }
    for port in ports("reports") {
        assert_two_concurrent_requests(port, &reports.backend);
    }
    for instance in [&admin, &reports] {
        assert_exposes(&cluster, &mut guide, instance);
    }

    guide.assert_all_written();
    for proxy in [&v1.proxy, &v2.proxy, &admin.proxy, &reports.proxy, &callers[0].1] {
        proxy.assert_no_rejections();
    }
}

fn assert_routes(port: u16, v1: &HttpBackend, admin: &HttpBackend) {
    let marker = marker();
    wait_for_http(port, &format!("/admin/{marker}"), "admin");
    assert_eq!(admin.find(&marker).unwrap().path, format!("/{marker}"));
    for _ in 0..10 {
        assert_eq!(HttpCall::get("/").header("x-version", "v2").send(port).unwrap().body, "v2");
    }

    // Two retries absorb two failures, but not three.
    for (failures, expected) in [(2, 200), (3, 503)] {
        let before = v1.requests().len();
        v1.fail_next(failures, 503);
        assert_eq!(status(&HttpCall::get("/orders"), port), Ok(expected));
        assert_eq!(v1.requests().len() - before, 3);
    }

    let before = v1.requests().len();
    let search = HttpCall::get("/search").header("x-hang", "1");
    assert_eq!(status(&search, port), Ok(504));
    mesh::wait_eq("the request arrives", before + 1, || Ok(v1.requests().len()));
}

fn assert_two_concurrent_requests(port: u16, backend: &HttpBackend) {
    wait_for_http(port, "/", "reports");
    let open = [(); 2].map(|()| start_hanging_request(port, "/", backend));
    let marker = marker();
    assert_eq!(status(&HttpCall::get(&format!("/{marker}")), port), Ok(503));
    assert!(!backend.has_received(&marker));
    drop(open);
    wait_for_http(port, "/", "reports");
}

fn assert_exposes(cluster: &MeshCluster, guide: &mut Guide, instance: &Instance) {
    const FILE: &str = "admin-defaults.hcl";
    let Instance { backend, service: Service { name, id, .. }, .. } = instance;
    let (original, port) = (guide.files[FILE].clone(), ports::free_port());
    guide.edit(FILE, "\"admin\"", format!("{name:?}"));
    guide.edit(FILE, "8080,", format!("{},", backend.port));
    guide.edit(FILE, "= 20200", format!("= {port}"));
    guide.write(cluster, FILE);
    guide.files.insert(FILE.to_owned(), original);
    wait_for_http(port, "/metrics", id);
    let marker = marker();
    assert_eq!(status(&HttpCall::get(&format!("/metrics/{marker}")), port), Ok(404));
    assert!(!backend.has_received(&marker));

    let check = json!({
        "ID": marker, "Name": "health", "ServiceID": id, "Interval": "1s",
        "HTTP": format!("http://127.0.0.1:{}/health", backend.port),
    });
    cluster.request("PUT", "/v1/agent/check/register", &check);
    let checks = cluster.wait_for("/v1/agent/checks", |checks| {
        checks[&marker]["Status"] == "passing" && checks[&marker]["ExposedPort"] != 0
    });
    let exposed = u16::try_from(checks[&marker]["ExposedPort"].as_u64().unwrap()).unwrap();
    // The agent's own request names the port that it was sent to.
    let host = format!("127.0.0.1:{exposed}");
    mesh::wait_eq("the check passes the sidecar", true, || Ok(backend.has_received(&host)));
    assert_eq!(status(&HttpCall::get("/"), exposed), Ok(404));
}

/// Covers mesh/E-14.
#[test]
fn entries_of_the_failover_guide_move_calls_without_a_failure() {
    let scratch = Scratch::new("failover").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&west, &east);
    let mut guide = Guide::read("docs/peering/failover.md");
    guide.write(&east, "protocol.hcl");
    let far = Instance::start(&west, "api", "far", Proxy::Envoy);
    west.wait_for_passing("api", 1);
    for name in ["protocol", "exports", "api-intentions", "api-gateway-timeout"] {
        guide.write(&west, &format!("{name}.hcl"));
    }
    guide.write(&west, "api-sidecar-timeout.hcl");
    guide.write(&east, "api-west.hcl");
    let gateway = west.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy);
    let near = Instance::start(&east, "api", "near", Proxy::BuiltIn);
    let callers = start_callers(&east, |web| {
        let direct = json!({"DestinationName": "api", "DestinationPeer": "west"});
        web.upstream("api").upstream("api-west").upstream_with("direct", direct)
    });
    let ports = |upstream: &str| callers.each_ref().map(|(web, _)| web.upstream(upstream));
    let wait_for = |upstream: &str, names: &[&str]| {
        ports(upstream).into_iter().for_each(|port| wait_for_backends(port, names));
    };
    east.wait_for("/v1/health/connect/api?peer=west&passing", |rows| {
        rows[0]["Service"]["Port"] == gateway.port
    });
    wait_for("direct", &["far"]);
    wait_for("api-west", &["far"]);
    wait_for("api", &["near"]);

    let envoy = &callers[0].1;
    wait_for_timeout(envoy, "api", None);
    wait_for_timeout(envoy, "api-west", Some("0s"));
    wait_for_timeout(envoy, "api?peer=west", Some("0s"));

    let traffic = ports("api").map(|port| Traffic::start(move || http(port, "/")));
    // The applications keep serving while their checks fail, so only the proxies can fail a call.
    let fail_over = |cluster: &MeshCluster, from: &Instance, to: &Instance| {
        cluster.set_check(&from.service, "fail");
        wait_for("api", &[&to.service.id]);
        cluster.set_check(&from.service, "pass");
        wait_for("api", &[&from.service.id]);
    };
    let wait_for_failover_cluster = |is_expected: bool| {
        mesh::wait_eq("Envoy follows the entry", is_expected, || {
            Ok(envoy.admin("/clusters")?.contains("failover-target~1~api.default.east."))
        });
    };
    guide.write(&east, "api-failover.hcl");
    wait_for_failover_cluster(true);
    wait_for_timeout(envoy, "api", Some("0s"));
    fail_over(&east, &near, &far);

    east.delete_config("service-resolver", "api");
    wait_for_failover_cluster(false);
    guide.write(&east, "regions.hcl");
    wait_for_failover_cluster(true);
    fail_over(&east, &near, &far);

    // The gateway stays healthy, so this needs the health of the instance behind it.
    east.delete_config("sameness-group", "regions");
    wait_for_failover_cluster(false);
    guide.write(&east, "west-first.hcl");
    guide.write(&east, "api-west-first.hcl");
    wait_for("api", &["far"]);
    fail_over(&west, &far, &near);

    east.delete_config("service-resolver", "api");
    wait_for("api", &["near"]);
    guide.write(&east, "api-splitter.hcl");
    wait_for("api", &["near", "far"]);
    let [through_envoy, through_built_in] = traffic;
    through_envoy.assert_no_failures();
    through_built_in.assert_no_failures();

    // Each of the exporter's two timeouts ends a request, also after a failover.
    east.delete_config("service-splitter", "api");
    guide.write(&east, "api-failover.hcl");
    east.set_check(&near.service, "fail");
    wait_for("api", &["far"]);
    for (file, long, short, proxy, route) in [
        ("api-gateway-timeout.hcl", "60s", "2s", &gateway, "api"),
        ("api-sidecar-timeout.hcl", "60000", "2000", &far.proxy, "public_listener"),
    ] {
        wait_for_timeout(proxy, route, Some("60s"));
        guide.edit(file, long, short);
        guide.write(&west, file);
        wait_for_timeout(proxy, route, Some("2s"));
        let hang = HttpCall::get("/").header("x-hang", "1");
        std::thread::scope(|scope| {
            for port in [ports("direct"), ports("api")].concat() {
                let hang = &hang;
                scope.spawn(move || assert_eq!(status(hang, port), Ok(504), "{file}"));
            }
        });
        guide.edit(file, short, long);
        guide.write(&west, file);
        wait_for_timeout(proxy, route, Some("60s"));
        // Envoy ejects a gateway after five errors in a row.
        wait_for("api", &["far"]);
    }

    guide.assert_all_written();
    for proxy in [&gateway, &near.proxy, &far.proxy, &callers[0].1, &callers[1].1] {
        proxy.assert_no_rejections();
    }
}

/// A gRPC health response with the status `SERVING`.
const SERVING: &str = "\0\0\0\0\x02\x08\x01";

#[test]
fn grpc_permissions_retries_and_limits_apply_across_a_sameness_group() {
    let scratch = Scratch::new("grpc-across-peers").unwrap();
    let east = ClusterSpec::new("east").start(&scratch);
    // The test of the guide, which may run at the same time, uses the default range.
    let port = ports::free_port();
    let hcl = format!("ports {{ expose_min_port = {port}  expose_max_port = {port} }}");
    let west = ClusterSpec::new("west").with_hcl(&hcl).start(&scratch);
    mesh::peer(&west, &east);
    let backend = HttpBackend::start(SERVING);
    let check = json!({
        "CheckID": "health", "GRPC": format!("127.0.0.1:{}", backend.port), "Interval": "1s",
    });
    let spec = ServiceSpec::new("api", backend.port).field("Check", check);
    let api = west.register(spec.proxy("Expose", json!({"Checks": true})));
    configure_group_of_grpc_services(&east, &west);
    let gateway = west.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy);
    let sidecar = west.start_sidecar(&api, Proxy::Envoy);
    let callers = start_callers(&east, |web| web.upstream("api"));
    let checks = west.wait_for("/v1/agent/checks", |it| it["health"]["Status"] == "passing");
    let host = format!("127.0.0.1:{}", checks["health"]["ExposedPort"]);
    let exposed = mesh::wait("the check passes the sidecar", || {
        backend.find(&host).ok_or_else(|| host.clone())
    });
    assert_eq!((exposed.is_http2, &*exposed.path), (true, "/grpc.health.v1.Health/Check"));
    // The check would consume the backend's failures.
    west.request("PUT", "/v1/agent/check/deregister/health", &Value::Null);
    east.wait_for("/v1/health/connect/api?peer=west&passing", |rows| {
        rows[0]["Service"]["Port"] == gateway.port
    });

    let call = |port: u16, method: &str| {
        let marker = marker();
        let response = HttpCall::grpc(method).body(&marker).send_http2(port)?;
        let count = backend.requests().iter().filter(|it| it.body == marker).count();
        Ok((response.status, response.headers.get("grpc-status").cloned(), count))
    };
    let success = |attempts: usize| (200, Some("0".to_owned()), attempts);
    for (web, _) in &callers {
        let port = web.upstream("api");
        mesh::wait_eq("the call fails over", success(1), || call(port, "/shop.Orders/Get"));
        let received = backend.find("/shop.Orders/Get").unwrap();
        assert!(received.is_http2 && received.headers["x-forwarded-client-cert"].contains("/web"));
        assert_eq!(call(port, "/shop.Admin/Reset"), Ok((200, Some("7".to_owned()), 0)));
        for method in ["/shop.Orders/RetriedByCaller", "/shop.Orders/RetriedByGateway"] {
            backend.fail_next(2, 503);
            assert_eq!(call(port, method), Ok(success(3)), "{} {method}", web.id);
        }
        backend.fail_next(1, 503);
        assert!(matches!(call(port, "/shop.Orders/Get"), Ok((503, _, 1))));

        let open = [(); 2].map(|()| start_hanging_request(port, "/shop.Orders/Get", &backend));
        let marker = marker();
        assert_eq!(status(&HttpCall::get(&format!("/shop.Orders/{marker}")), port), Ok(503));
        assert!(!backend.has_received(&marker));
        drop(open);
        mesh::wait_eq("the limit frees up", success(1), || call(port, "/shop.Orders/Get"));
    }
    for proxy in [&gateway, &sidecar, &callers[0].1, &callers[1].1] {
        proxy.assert_no_rejections();
    }
}

/// Makes `api` fail over from `east` to `west`, with a route that retries on each side.
fn configure_group_of_grpc_services(east: &MeshCluster, west: &MeshCluster) {
    for (cluster, peer, method) in [(east, "west", "ByCaller"), (west, "east", "ByGateway")] {
        cluster.write_config(
            &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "grpc"}}),
        );
        cluster.write_config(&json!({
            "Kind": "sameness-group", "Name": "regions", "DefaultForFailover": true,
            "IncludeLocal": true, "Members": [{"Peer": peer}],
        }));
        cluster.write_config(&json!({"Kind": "service-router", "Name": "api", "Routes": [{
            "Match": {"HTTP": {"PathExact": format!("/shop.Orders/Retried{method}")}},
            "Destination": {"NumRetries": 2, "RetryOnStatusCodes": [503]},
        }]}));
    }
    west.write_config(&json!({"Kind": "exported-services", "Name": "default", "Services": [
        {"Name": "api", "Consumers": [{"SamenessGroup": "regions"}]},
    ]}));
    let permissions = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/shop.Orders/"}}]);
    let source = json!({"Name": "web", "SamenessGroup": "regions", "Permissions": permissions});
    west.set_intentions("api", &json!([source]));
    east.write_config(&json!({
        "Kind": "service-defaults", "Name": "web", "Protocol": "grpc",
        "UpstreamConfig": {"Defaults": {"Limits": {"MaxConcurrentRequests": 2}}},
    }));
}

#[test]
fn settings_that_the_built_in_proxy_cannot_follow_leave_its_calls_working() {
    let scratch = Scratch::new("unfollowed-settings").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&west, &east);
    let (near, far) = (TcpBackend::start("near"), TcpBackend::start("far"));
    let outdated = json!({"TLSMinVersion": "TLSv1_0", "TLSMaxVersion": "TLSv1_1"});
    for entry in [
        json!({
            "Kind": "proxy-defaults", "Name": "global", "Mode": "transparent",
            "MeshGateway": {"Mode": "local"},
        }),
        json!({"Kind": "mesh", "TLS": {"Incoming": outdated, "Outgoing": outdated}}),
        json!({"Kind": "service-resolver", "Name": "cache", "Redirect": {"Datacenter": "north"}}),
    ] {
        east.write_config(&entry);
    }
    let cache = east.register(ServiceSpec::new("cache", near.port));
    let db = west.register(ServiceSpec::new("db", far.port));
    let web =
        east.register(ServiceSpec::client("web").upstream("cache").peer_upstream("db", "west"));
    let _proxies = [(&east, &cache), (&west, &db), (&east, &web)]
        .map(|(cluster, service)| cluster.start_sidecar(service, Proxy::BuiltIn));
    west.export(&["db"], "east");
    west.allow("db", &["east/web"]);
    wait_for_tcp(web.upstream("cache"), "near");
    wait_for_tcp(web.upstream("db"), "far");
    east.wait_for("/v1/agent/connect/proxy-status/web-sidecar-proxy", |status| {
        let warnings = status["Warnings"].to_string();
        let parts = ["transparent mode", "bypass the local mesh gateway", "TLS.Outgoing", "north"];
        parts.iter().all(|part| warnings.contains(part))
    });
    east.wait_for_passing("web-sidecar-proxy", 1);

    let check = json!({"TTL": "10h", "Status": "critical"});
    let gateway =
        json!({"Name": "down", "Kind": "mesh-gateway", "Port": ports::free_port(), "Check": check});
    east.request("PUT", "/v1/agent/service/register", &gateway);
    wait_for_tcp_denial(web.upstream("db"), &far);
    east.deregister("down");
    wait_for_tcp(web.upstream("db"), "far");
}
