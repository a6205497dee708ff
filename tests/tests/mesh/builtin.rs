//! Tests of a mesh that has only `consul connect proxy`: failover, Unix sockets, metrics and
//! status, and the reaction to the loss of the agent or the registration.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use product_tests::mesh::{self, ClusterSpec, GatewaySpec, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use product_tests::{http, ports};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, TcpConnection};

fn page(port: u16, path: &str) -> Result<String, String> {
    Ok(http::request(port, "GET", path, "")?.body)
}

/// Fails unless a sample of the metric `name` whose labels include `label` is positive.
fn has_positive_sample(port: u16, name: &str, label: &str) -> Result<(), String> {
    let text = page(port, "/metrics")?;
    let is_match =
        |line: &str| line.starts_with(name) && line.contains(label) && !line.ends_with(" 0");
    text.lines().any(is_match).then_some(()).ok_or(text)
}

#[track_caller]
fn wait_for_metric(port: u16, name: &str, label: &str) {
    mesh::wait(&format!("{name} is positive"), || has_positive_sample(port, name, label));
}

/// Waits until the field `field` of `/status` contains `text`.
#[track_caller]
fn wait_for_status(port: u16, field: &str, text: &str) {
    mesh::wait(&format!("{field} of the status has {text}"), || {
        let status: Value = page(port, "/status")?.parse().map_err(|_| "invalid JSON")?;
        status[field].to_string().contains(text).then_some(()).ok_or_else(|| status.to_string())
    });
}

/// Calls a [`TcpBackend`] through a Unix socket, and returns its name.
fn call_unix(path: &Path) -> Result<String, String> {
    let mut stream = UnixStream::connect(path).map_err(|e| e.to_string())?;
    stream.write_all(b"hello\n").map_err(|e| e.to_string())?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply).map_err(|e| e.to_string())?;
    reply.strip_suffix(":hello\n").map(str::to_owned).ok_or(reply)
}

/// Covers mesh/E-14.
#[test]
fn unix_upstream_follows_a_subset_and_fails_over_through_a_gateway() {
    let scratch = Scratch::new("builtin-failover").unwrap();
    let [alpha, beta] = ["alpha", "beta"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&alpha, &beta);
    let instances = [(&alpha, "v1"), (&alpha, "v2"), (&beta, "far")].map(|(cluster, id)| {
        let backend = TcpBackend::start(id);
        let spec = ServiceSpec::new("db", backend.port).id(id);
        let service = cluster.register(spec.field("Meta", json!({"version": id})));
        let proxy = cluster.start_sidecar(&service, Proxy::BuiltIn);
        (service, proxy, backend)
    });
    let [_, (v2, ..), (far, ..)] = &instances;
    let [gateway_metrics, web_metrics] = [ports::free_port(), ports::free_port()];
    let flag = |port| format!("-prometheus-addr=127.0.0.1:{port}");
    let gateway = GatewaySpec::mesh().flags(&[&flag(gateway_metrics)]);
    let gateway = beta.start_gateway(&gateway, Proxy::BuiltIn);
    beta.export(&["db"], "alpha");
    beta.allow("db", &["alpha/web"]);
    alpha.write_config(&json!({
        "Kind": "service-resolver", "Name": "db", "DefaultSubset": "v2",
        "Subsets": {"v2": {"Filter": "Service.Meta.version == v2"}},
        "Failover": {"*": {"Targets": [{"Peer": "beta"}]}},
    }));
    let socket = scratch.path("db.sock");
    let upstream = json!({"DestinationName": "db", "LocalBindSocketPath": socket});
    let web = alpha.register(ServiceSpec::client("web").upstream_with("db", upstream));
    let _web = alpha.start_sidecar_with(&web, Proxy::BuiltIn, &[&flag(web_metrics)]);
    alpha.wait_for_passing("db-sidecar-proxy", 2);
    mesh::wait_eq("a call reaches the subset", "v2", || call_unix(&socket));

    alpha.set_check(v2, "fail");
    mesh::wait_eq("a call reaches the peer", "far", || call_unix(&socket));
    mesh::wait("the call passes the gateway", || {
        call_unix(&socket)?;
        has_positive_sample(gateway_metrics, "envoy_cluster_upstream_cx_total", "exported~db.")
    });
    beta.set_check(far, "fail");
    wait_for_status(web_metrics, "Unavailable", "at peer beta: none of its instances is healthy");
    assert!(call_unix(&socket).is_err());
    alpha.set_check(v2, "pass");
    mesh::wait_eq("calls return to the subset", "v2", || call_unix(&socket));
    assert!(!instances[0].2.has_received("hello"), "v1 is not in the subset");

    assert!(call::tcp(gateway.port).is_err());
    wait_for_metric(gateway_metrics, "envoy_listener_no_filter_chain_match", "");
    mesh::wait("the gateway logs the reason", || {
        let log = gateway.log();
        log.contains("no valid TLS server name").then_some(()).ok_or(log)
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
    let config = json!({
        "envoy_prometheus_bind_addr": format!("127.0.0.1:{db_metrics}"),
        "envoy_statsd_url": "udp://127.0.0.1:8125",
    });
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
    // The first calls may precede the gateway's export to the peer, and go directly.
    mesh::wait("calls pass the gateway", || {
        call::tcp(to_db)?;
        call::http(to_api, "/")?;
        has_positive_sample(gateway_metrics, "envoy_cluster_upstream_cx_total", "exported~db.")?;
        has_positive_sample(gateway_metrics, "envoy_cluster_upstream_rq_xx", "exported~api.")
    });
    wait_for_metric(db_metrics, "consul_proxy_listener_rx_bytes_total", "public_listener:");

    let logs = json!({"Kind": "proxy-defaults", "Name": "global",
        "AccessLogs": {"Enabled": true, "TextFormat": "access %BYTES_SENT% %ROUTE_NAME%"},
        "Config": {"balance_inbound_connections": "exact_balance"}});
    let file = scratch.write("logs.json", &logs.to_string()).unwrap();
    let output = alpha.command().args(["config", "write"]).arg(file).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && stderr.contains("only Envoy applies Config.balance_inbound"),
        "{stderr}"
    );
    for text in ["ignores %ROUTE_NAME% in AccessLogs", "ignores envoy_statsd_url"] {
        wait_for_status(db_metrics, "Warnings", text);
        assert!(proxies[1].log().contains(text));
    }
    mesh::wait("a call is in the access log", || {
        call::tcp(to_db)?;
        let log = proxies[1].log();
        log.lines().any(|line| line.starts_with("access ")).then_some(()).ok_or(log)
    });

    let mut open = TcpConnection::open(to_db).unwrap();
    assert_eq!(open.call().unwrap(), "db");
    let node = alpha.node.clone();
    alpha.datacenter.kill(&node);
    wait_for_status(db_metrics, "ConfigError", "check that the agent is running");
    assert_eq!(call::tcp(to_db).unwrap(), "db");
    assert_eq!(call::http(to_api, "/").unwrap(), "api");
    alpha.datacenter.launch(&node);
    for proxy in &proxies[..3] {
        mesh::wait("the proxy has reconnected", || {
            let log = proxy.log();
            log.contains("reconnected to the agent").then_some(()).ok_or(log)
        });
    }
    wait_for_metric(db_metrics, "envoy_control_plane_connected_state", "");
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
