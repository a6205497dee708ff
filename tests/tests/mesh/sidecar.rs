//! Envoy as a sidecar: calls, metrics, access logs and tracing, and the pages that describe it.

use std::net::{Ipv4Addr, UdpSocket};

use product_tests::mesh::{self, ClusterSpec, MeshCluster, Proxy, RunningProxy, ServiceSpec};
use product_tests::scratch::Scratch;
use product_tests::{http, log, ports};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall};
use crate::page;

/// Covers mesh/M-18, mesh/M-20.
#[test]
fn calls_through_a_client_agent_with_acls_and_tls() {
    let scratch = Scratch::new("envoy-sidecar").unwrap();
    let cluster = ClusterSpec::new("dc1").with_acls().with_client_agent().with_grpc_tls();
    // The three sidecars exceed this rate, so the agent must repeat their signing requests.
    let cluster = cluster.with_hcl("connect { ca_config { csr_max_per_second = 0.5 } }");
    let cluster = cluster.start(&scratch);
    let (db_backend, api_backend) = (TcpBackend::start("db"), HttpBackend::start("api"));
    cluster.set_protocol("api", "http");
    let db = cluster.register(ServiceSpec::new("db", db_backend.port));
    let api = cluster.register(ServiceSpec::new("api", api_backend.port));
    let web = cluster.register(ServiceSpec::client("web").upstream("db").upstream("api"));
    let proxies = [&db, &api, &web].map(|service| cluster.start_sidecar(service, Proxy::Envoy));
    let (db_port, api_port) = (web.upstream("db"), web.upstream("api"));

    let status = |path: &str| HttpCall::get(path).send(api_port).map(|response| response.status);
    mesh::wait_eq("the default policy denies the request", 403, || status("/before"));
    assert!(!api_backend.has_received("/before"));

    cluster.allow("db", &["web"]);
    cluster.allow("api", &["web"]);
    call::wait_for_tcp(db_port, "db");
    call::wait_for_http(api_port, "/", "api");
    let response = HttpCall::new("POST", "/orders?id=1").body("payload").send(api_port).unwrap();
    let request = api_backend.find("payload").unwrap();
    assert_eq!((response.status, &*request.method, &*request.path), (200, "POST", "/orders?id=1"));
    assert!(request.headers["x-forwarded-client-cert"].contains("/svc/web"), "{request:?}");
    let connections = proxies[2].stat("cluster.db.default.dc1.internal.", ".upstream_cx_total");
    assert!(connections.unwrap() > 0);

    cluster.allow("db", &[]);
    call::wait_for_tcp_denial(db_port, &db_backend);
    assert_eq!(call::http(api_port, "/").as_deref(), Ok("api"));
    for proxy in &proxies {
        proxy.assert_no_rejections();
        assert_token_is_hidden(&cluster, proxy);
    }
}

fn assert_token_is_hidden(cluster: &MeshCluster, proxy: &RunningProxy) {
    let token = &proxy.token.as_ref().unwrap().secret;
    let process = format!("/proc/{}", proxy.process.id());
    let arguments = std::fs::read_to_string(format!("{process}/cmdline")).unwrap();
    assert!(arguments.contains("--disable-hot-restart") && !arguments.contains(token));
    let bootstrap = std::fs::read_link(format!("{process}/fd/0")).unwrap();
    assert!(bootstrap.to_string_lossy().starts_with("/memfd:"), "{bootstrap:?}");
    assert!(!proxy.log().contains(token) && !cluster.agent().process.log().contains(token));
}

/// Returns the value of `key` in the guide's tracing example.
fn tracing_example(key: &str) -> String {
    let guide = page::read("docs/mesh/envoy.md");
    let (_, rest) = guide.split_once(&format!("{key} = <<EOF\n")).unwrap();
    rest.split_once("\nEOF").unwrap().0.to_owned()
}

/// Reads datagrams until one has a line with all of `parts`.
fn wait_for_metric(socket: &UdpSocket, parts: &[&str]) {
    socket.set_nonblocking(true).unwrap();
    let mut buffer = [0; 4096];
    mesh::wait(&format!("the sink receives {parts:?}"), || {
        loop {
            let length = socket.recv(&mut buffer).map_err(|e| e.to_string())?;
            let text = String::from_utf8_lossy(&buffer[..length]);
            if text.lines().any(|line| parts.iter().all(|part| line.contains(part))) {
                return Ok(());
            }
        }
    });
}

#[test]
fn reports_metrics_access_logs_and_traces() {
    let scratch = Scratch::new("envoy-telemetry").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    let (backend, zipkin) = (HttpBackend::start("api"), HttpBackend::start("zipkin"));
    let sinks = [(); 2].map(|()| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
    let [statsd, dogstatsd] = sinks.each_ref().map(|sink| sink.local_addr().unwrap());
    let [prometheus, stats, ready] = [(); 3].map(|()| ports::free_port());
    let access_log = scratch.path("access.log");
    let collector = tracing_example("envoy_extra_static_clusters_json");
    cluster.write_config(&json!({
        "Kind": "proxy-defaults", "Name": "global",
        "AccessLogs": {"Enabled": true, "Type": "file", "Path": access_log},
        "Config": {
            "protocol": "http",
            "envoy_listener_tracing_json": tracing_example("envoy_listener_tracing_json"),
            "envoy_extra_static_clusters_json": collector.replace("9411", &zipkin.port.to_string()),
        },
    }));
    let config = json!({
        "envoy_prometheus_bind_addr": format!("127.0.0.1:{prometheus}"),
        "envoy_stats_bind_addr": format!("127.0.0.1:{stats}"),
        "envoy_statsd_url": format!("udp://{statsd}"),
        "envoy_dogstatsd_url": format!("udp://{dogstatsd}"),
        "envoy_stats_tags": ["team=shop"],
        "envoy_stats_flush_interval": "0.5s",
    });
    let api = cluster.register(ServiceSpec::new("api", backend.port));
    let web = cluster.register(ServiceSpec::client("web").upstream("api").proxy("Config", config));
    let ready_flag = format!("-envoy-ready-bind-port={ready}");
    let flags = ["-envoy-ready-bind-address=127.0.0.1", &ready_flag, "-prometheus-scrape-path=/m"];
    let proxies = [
        cluster.start_sidecar(&api, Proxy::Envoy),
        cluster.start_sidecar_with(&web, Proxy::Envoy, &flags),
    ];
    let port = web.upstream("api");
    call::wait_for_http(port, "/logged", "api");

    let get = |port, path| http::request(port, "GET", path, "").unwrap();
    let metrics = get(prometheus, "/m").body;
    let labels = [r#"consul_destination_service="api""#, r#"consul_source_service="web""#];
    let mut totals = metrics.lines().filter(|line| line.contains("cluster_upstream_rq_total{"));
    assert!(totals.any(|line| labels.iter().all(|label| line.contains(label))), "{metrics}");
    assert!(metrics.contains(r#"consul_upstream_service="api""#), "{metrics}");
    assert!(get(stats, "/stats").body.contains("server.live: 1"));
    assert_eq!(get(ready, "/ready").status, 200);
    for port in [prometheus, stats, ready] {
        assert_eq!(get(port, "/config_dump").status, 404);
    }
    wait_for_metric(&sinks[0], &["envoy.", "|g"]);
    wait_for_metric(&sinks[1], &["consul.source.service:web", "team:shop"]);

    mesh::wait("both sidecars log the request", || {
        let text = log::read(&access_log);
        let entries = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let is_ours = |entry: &Value| entry["path"] == "/logged" && entry["response_code"] == 200;
        (entries.filter(is_ours).count() >= 2).then_some(()).ok_or(text)
    });

    let trace = "463ac35c9f6413ad";
    let traced = HttpCall::get("/traced").header("x-b3-traceid", trace);
    let traced = traced.header("x-b3-spanid", "a2fb4a1d1a96d312").header("x-b3-sampled", "1");
    mesh::wait("the collector receives the trace", || {
        traced.send(port)?;
        zipkin.find(trace).ok_or_else(|| format!("it has {:?}", zipkin.requests()))
    });
    proxies.iter().for_each(RunningProxy::assert_no_rejections);
}

#[test]
fn guide_runs_as_written() {
    assert!(page::run(page::read("docs/mesh/envoy.md")) > 10);
}
