//! Faults for which Envoy and the built-in proxy must report the same reasons, at both ends.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use product_tests::mesh::{self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, ServiceSpec};
use product_tests::ports::free_port;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend, listen};
use crate::call::{self, TcpConnection};

/// A service, and the reasons at the caller's sidecar and at the destination's proxy. The names of
/// TCP services start with `tcp`.
const FAULTS: [(&str, &str, Option<&str>); 14] = [
    ("healthy", "none", Some("none")),
    ("absent", "no-healthy-endpoint", None),
    ("failing", "error-response", Some("application")),
    ("down", "error-response", Some("connect-failed")),
    ("closing", "error-response", Some("reset")),
    ("garbled", "error-response", Some("protocol")),
    ("denied", "error-response", Some("denied")),
    ("slow", "request-timeout", Some("canceled")),
    ("hung", "canceled", Some("canceled")),
    ("tcp-healthy", "none", Some("none")),
    ("tcp-absent", "no-healthy-endpoint", None),
    ("tcp-down", "reset", Some("connect-failed")),
    ("tcp-plaintext", "tls", None),
    ("tcp-full", "reset", Some("connection-limit")),
];

/// Starts a server that reads once, sends `response` and closes. Without one, it never closes.
fn scripted(response: Option<&'static str>) -> u16 {
    let port = free_port();
    let listener = listen(port);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                while stream.read(&mut [0; 16_384]).is_ok_and(|n| n > 0) && response.is_none() {}
                stream.write_all(response.unwrap_or_default().as_bytes())
            });
        }
    });
    port
}

fn send_request(port: u16) -> std::io::Result<usize> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(Duration::from_millis(500)))?;
    stream.write_all(b"GET /secret HTTP/1.1\r\nhost: secret\r\n\r\n")?;
    stream.read(&mut [0; 4_096])
}

/// Returns the reasons of the latest calls to `destination`, or an empty text without calls.
fn outcome(cluster: &MeshCluster, proxy: &str, destination: &str) -> String {
    let status = cluster.get(&format!("/v1/connect/proxy-status?service={proxy}"));
    assert!(!status[0]["Traffic"].to_string().contains("secret"), "{status}");
    let flows = status[0]["Traffic"]["Flows"].as_array().into_iter().flatten();
    let flows = flows.filter(|flow| flow["Key"]["Destination"]["Service"]["name"] == destination);
    let latest: Vec<&Value> = flows.map(|flow| &flow["Latest"]).collect();
    let failures = latest.iter().filter_map(|counts| counts["Failures"].as_object());
    let mut reasons: Vec<&str> = failures.flat_map(|it| it.keys().map(String::as_str)).collect();
    reasons.dedup();
    if reasons.is_empty() && !latest.is_empty() { "none".into() } else { reasons.join(",") }
}

fn check_reasons(name: &str, proxy: Proxy) {
    let scratch = Scratch::new(name).unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    let http = HttpBackend::start("http");
    let tcp = TcpBackend::start("tcp");
    let garbled = scripted(Some("neither HTTP nor TLS\r\n\r\n"));
    let mut web = ServiceSpec::client("web");
    for (name, ..) in FAULTS {
        cluster.set_protocol(name, if name.starts_with("tcp") { "tcp" } else { "http" });
        web = web.upstream(name);
    }

    // One terminating gateway serves most of the destinations, which saves a process for each.
    let external = [
        ("healthy", http.port),
        ("failing", scripted(Some("HTTP/1.1 500 X\r\nconnection: close\r\n\r\n"))),
        ("down", free_port()),
        ("closing", scripted(Some(""))),
        ("garbled", garbled),
        ("denied", http.port),
        ("slow", scripted(None)),
        ("hung", scripted(None)),
        ("tcp-healthy", tcp.port),
        ("tcp-down", tcp.port),
    ];
    let linked = external.map(|(name, port)| {
        cluster.register(ServiceSpec::new(name, port).without_sidecar());
        json!({"Name": name})
    });
    cluster.write_config(&json!({"Kind": "terminating-gateway", "Name": "gw", "Services": linked}));
    cluster.set_intentions("denied", &json!([{"Name": "web", "Action": "deny"}]));
    let routes = json!([{"Destination": {"RequestTimeout": "150ms"}}]);
    cluster.write_config(&json!({"Kind": "service-router", "Name": "slow", "Routes": routes}));
    let native = ServiceSpec::new("tcp-plaintext", garbled).without_sidecar();
    cluster.register(native.field("Connect", json!({"Native": true})));
    // The limit may also turn away a health check, which needs only the kernel's handshake.
    let limit = json!({"max_inbound_connections": 1});
    let full = cluster.register(ServiceSpec::new("tcp-full", tcp.port).proxy("Config", limit));
    let web = cluster.register(web);
    let _gateway = cluster.start_gateway(&GatewaySpec::terminating("gw", &[]), proxy);
    let _sidecars = [&full, &web].map(|service| cluster.start_sidecar(service, proxy));
    call::wait_for_http(web.upstream("healthy"), "/", "http");
    let _only = mesh::wait("the only connection is open", || {
        let mut connection = TcpConnection::open(web.upstream("tcp-full"))?;
        connection.call().map(|_| connection)
    });

    // Envoy takes a close for a failure only after the upstream has once responded.
    mesh::wait_eq("a response is reported", "none", || {
        call::tcp(web.upstream("tcp-down")).map(|_| outcome(&cluster, "web", "tcp-down"))
    });
    cluster.register(ServiceSpec::new("tcp-down", free_port()).without_sidecar());

    let mut remaining = FAULTS.to_vec();
    mesh::wait("each fault has its reasons", || {
        let mut wrong = Vec::new();
        remaining.retain(|&(name, at_source, at_destination)| {
            drop(send_request(web.upstream(name)));
            let last_proxy = if name == full.name { name } else { "gw" };
            let found = ["web", last_proxy].map(|proxy| outcome(&cluster, proxy, name));
            let is_wrong = found != [at_source, at_destination.unwrap_or_default()];
            wrong.extend(is_wrong.then_some((name, found)));
            is_wrong
        });
        wrong.is_empty().then_some(()).ok_or_else(|| format!("{wrong:?}"))
    });
}

#[test]
fn built_in_proxy_gives_the_reason_for_each_fault() {
    check_reasons("reasons-builtin", Proxy::BuiltIn);
}

#[test]
fn envoy_gives_the_reason_for_each_fault() {
    check_reasons("reasons-envoy", Proxy::Envoy);
}

#[cfg(target_os = "linux")]
#[test]
fn built_in_gateway_reports_that_it_is_out_of_file_descriptors() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let scratch = Scratch::new("reasons-file-limit").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    let gateway = cluster.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn);
    let path = "/v1/connect/proxy-status?service=mesh-gateway";
    cluster.wait_for(path, |status| status[0]["Traffic"].is_object());
    let pid = Pid::from_raw(gateway.process.id().cast_signed());
    prlimit(pid, Resource::Nofile, Rlimit { current: Some(48), maximum: Some(48) }).unwrap();
    let mut held = Vec::new();
    mesh::wait("the report names the limit", || {
        // Keep adding connections, because the gateway closes those without a handshake.
        held.extend((0..4).flat_map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, gateway.port))));
        held.drain(..held.len().saturating_sub(100));
        let traffic = cluster.get(path)[0]["Traffic"].to_string();
        if traffic.contains("file-limit") { Ok(()) } else { Err(traffic) }
    });
    drop(held);
    cluster.wait_for(path, |status| {
        let flow = &status[0]["Traffic"]["Flows"][0];
        flow.is_object() && flow["Latest"]["Failures"]["file-limit"].is_null()
    });
}
