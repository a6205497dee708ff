//! Tests of what only `consul connect proxy` has: its metrics and status, its threads, and its
//! reaction to the loss of its agent or its registration.

use product_tests::mesh::{self, ClusterSpec, GatewaySpec, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use product_tests::{http, ports};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, TcpConnection};

fn page(port: u16, path: &str) -> Result<String, String> {
    Ok(http::request(port, "GET", path, "")?.body)
}

/// Waits until a sample of the metric `name` whose labels include `label` is positive.
#[track_caller]
fn wait_for_metric(port: u16, name: &str, label: &str) {
    mesh::wait(&format!("{name} is positive for {label}"), || {
        let text = page(port, "/metrics")?;
        let is_match =
            |line: &str| line.starts_with(name) && line.contains(label) && !line.ends_with(" 0");
        text.lines().any(is_match).then_some(()).ok_or(text)
    });
}

#[test]
fn reports_metrics_and_status_and_outlives_its_agent_and_registration() {
    let scratch = Scratch::new("builtin").unwrap();
    let mut alpha = ClusterSpec::new("alpha").start(&scratch);
    let beta = ClusterSpec::new("beta").start(&scratch);
    mesh::peer(&alpha, &beta);
    let (db_backend, api_backend) = (TcpBackend::start("db"), HttpBackend::start("api"));
    let [gateway_metrics, db_metrics] = [ports::free_port(), ports::free_port()];
    let config = json!({"envoy_prometheus_bind_addr": format!("127.0.0.1:{db_metrics}")});
    alpha.set_protocol("api", "http");
    let db = alpha.register(ServiceSpec::new("db", db_backend.port).proxy("Config", config));
    let api = alpha.register(ServiceSpec::new("api", api_backend.port));
    let web = ServiceSpec::client("web").peer_upstream("db", "alpha").peer_upstream("api", "alpha");
    let web = beta.register(web);
    let flags = [&format!("-prometheus-addr=127.0.0.1:{gateway_metrics}"), "-concurrency=2"];
    let proxies = [
        alpha.start_gateway(&GatewaySpec::mesh().flags(&flags), Proxy::BuiltIn),
        alpha.start_sidecar(&db, Proxy::BuiltIn),
        alpha.start_sidecar(&api, Proxy::BuiltIn),
        beta.start_sidecar(&web, Proxy::BuiltIn),
    ];
    alpha.export(&["db", "api"], "beta");
    alpha.allow("db", &["beta/web"]);
    alpha.allow("api", &["beta/web"]);
    let (to_db, to_api) = (web.upstream("db"), web.upstream("api"));
    call::wait_for_tcp(to_db, "db");
    call::wait_for_http(to_api, "/", "api");
    wait_for_metric(gateway_metrics, "envoy_cluster_upstream_cx_total", "exported~db.");
    wait_for_metric(gateway_metrics, "envoy_cluster_upstream_rq_xx", "exported~api.");
    wait_for_metric(db_metrics, "consul_proxy_listener_rx_bytes_total", "public_listener:");

    let logs = json!({"Kind": "proxy-defaults", "Name": "global", "AccessLogs": {"Enabled": true}});
    alpha.write_config(&logs);
    mesh::wait("the status and the log name the ignored setting", || {
        let status: Value = page(db_metrics, "/status")?.parse().map_err(|_| "invalid JSON")?;
        let texts = [status["Warnings"].to_string(), proxies[1].log()];
        let is_named = texts.iter().all(|text| text.contains("ignores AccessLogs"));
        is_named.then_some(()).ok_or_else(|| texts.concat())
    });

    let mut open = TcpConnection::open(to_db).unwrap();
    assert_eq!(open.call().unwrap(), "db");
    let node = alpha.node.clone();
    alpha.datacenter.kill(&node);
    assert_eq!(call::tcp(to_db).unwrap(), "db");
    assert_eq!(call::http(to_api, "/").unwrap(), "api");
    alpha.datacenter.launch(&node);
    for proxy in &proxies[..3] {
        mesh::wait("the proxy has reconnected", || {
            let log = proxy.log();
            log.contains("reconnected to the agent").then_some(()).ok_or(log)
        });
    }
    assert_eq!(open.call().unwrap(), "db");

    // A scheduler deregisters an application first, and stops it later.
    call::wait_for_tcp(to_db, "db");
    beta.deregister(&web.id);
    mesh::wait("the proxy has noticed", || {
        let log = proxies[3].log();
        log.contains("check that the proxy is registered").then_some(()).ok_or(log)
    });
    assert_eq!(call::tcp(to_db).unwrap(), "db");
    // HTTP intentions would no longer be updated.
    alpha.deregister(&api.id);
    mesh::wait("the HTTP sidecar has closed its port", || {
        TcpConnection::open(api.public_port).err().ok_or_else(|| proxies[2].log())
    });

    for (flags, error) in [
        (["-gateway=ingress", "-register"], "use `consul connect envoy -gateway=ingress`"),
        (["-gateway=mesh", "-upstream=db:1"], "-upstream applies only to a sidecar"),
        (["-gateway=mesh", "-concurrency=0"], "-concurrency must be between 1 and 1024"),
    ] {
        let output = alpha.command().args(["connect", "proxy"]).args(flags).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(error), "{flags:?}: {stderr}");
    }
}
