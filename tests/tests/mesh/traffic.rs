//! Runs the config entries of the guides to traffic management and failover, with Envoy and the
//! built-in proxy as callers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec, Traffic,
};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::backend::HttpBackend;
use crate::call::{HttpCall, http, marker, wait_for_http};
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
        let files: BTreeMap<_, _> = page::read(path).split("```hcl\n").skip(1).map(file).collect();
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
        assert!(output.status.success() && output.stderr.is_empty(), "{name}: {output:?}");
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
fn start_hanging_request(port: u16, backend: &HttpBackend) -> TcpStream {
    let marker = marker();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    write!(stream, "GET / HTTP/1.1\r\nhost: api\r\nx-hang: {marker}\r\n\r\n").unwrap();
    stream.set_nonblocking(true).unwrap();
    mesh::wait_eq("the request arrives", true, || Ok(backend.has_received(&marker)));
    stream
}

/// Returns the start of the status line, or `None` while there is no response.
fn status_line(mut stream: &TcpStream) -> Option<String> {
    let mut start = [0; 12];
    match stream.read(&mut start) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => None,
        other => Some(String::from_utf8_lossy(&start[..other.unwrap()]).into_owned()),
    }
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
    let mut guide = Guide::read("docs/guides/traffic-management.md");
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
    let open = [(); 2].map(|()| start_hanging_request(port, backend));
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

#[test]
fn entries_of_the_failover_guide_move_calls_without_a_failure() {
    let scratch = Scratch::new("failover").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&west, &east);
    let mut guide = Guide::read("docs/guides/failover.md");
    guide.write(&east, "protocol.hcl");
    for name in ["protocol", "exports", "api-intentions", "api-gateway-timeout"] {
        guide.write(&west, &format!("{name}.hcl"));
    }
    guide.write(&west, "api-sidecar-timeout.hcl");
    guide.write(&east, "api-west.hcl");
    let gateway = west.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy);
    let near = Instance::start(&east, "api", "near", Proxy::BuiltIn);
    let far = Instance::start(&west, "api", "far", Proxy::Envoy);
    let callers = start_callers(&east, |web| {
        let direct = json!({"DestinationName": "api", "DestinationPeer": "west"});
        web.upstream("api").upstream("api-west").upstream_with("direct", direct)
    });
    let ports = |upstream: &str| callers.each_ref().map(|(web, _)| web.upstream(upstream));
    let wait_for = |upstream: &str, names: &[&str]| {
        ports(upstream).into_iter().for_each(|port| wait_for_backends(port, names));
    };
    wait_for("direct", &["far"]);
    wait_for("api-west", &["far"]);
    wait_for("api", &["near"]);

    // Envoy's default timeout ends the later, local request, but none of those to the peer.
    let remote = ["direct", "api-west"].map(|it| start_hanging_request(ports(it)[0], &far.backend));
    let local = start_hanging_request(ports("api")[0], &near.backend);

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
            Ok(callers[0].1.admin("/clusters")?.contains("failover-target~1~api.default.east."))
        });
    };
    guide.write(&east, "api-failover.hcl");
    wait_for_failover_cluster(true);
    fail_over(&east, &near, &far);

    east.delete_config("service-resolver", "api");
    wait_for_failover_cluster(false);
    guide.write(&east, "regions.hcl");
    wait_for_failover_cluster(true);
    fail_over(&east, &near, &far);

    // The gateway stays healthy, so this needs the health of the instance behind it.
    east.delete_config("sameness-group", "regions");
    guide.write(&east, "west-first.hcl");
    guide.write(&east, "api-west-first.hcl");
    wait_for("api", &["far"]);
    fail_over(&west, &far, &near);

    east.delete_config("service-resolver", "api");
    wait_for("api", &["near"]);
    guide.write(&east, "api-splitter.hcl");
    wait_for("api", &["near", "far"]);
    traffic.into_iter().for_each(Traffic::assert_no_failures);

    mesh::wait_eq("the local request ends", "HTTP/1.1 504", || {
        status_line(&local).ok_or_else(|| "it has no response".to_owned())
    });
    assert_eq!(remote.each_ref().map(status_line), [None, None]);
    guide.edit("api-sidecar-timeout.hcl", "60000", 500);
    guide.write(&west, "api-sidecar-timeout.hcl");
    mesh::wait_eq("the sidecar has the new timeout", true, || {
        Ok(far.proxy.config_dump()?.to_string().contains(r#""timeout":"0.500s""#))
    });
    for port in ports("direct") {
        assert_eq!(status(&HttpCall::get("/").header("x-hang", "1"), port), Ok(504));
    }

    guide.assert_all_written();
    for proxy in [&gateway, &near.proxy, &far.proxy, &callers[0].1, &callers[1].1] {
        proxy.assert_no_rejections();
    }
}
