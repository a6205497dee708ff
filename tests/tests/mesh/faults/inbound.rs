//! Faults that only the destination's proxies or gateway nodes observe, as both peers report them.
//!
//! Each fault has its own service in `east`, so that none has to be reversed.

use std::time::Duration;

use product_tests::mesh::{self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use product_tests::{poll, ports};
use serde_json::{Value, json};

use super::report::{Expected, Report, STEP_TIMEOUT, expect_output};
use crate::backend::{HttpBackend, TcpBackend, listen};
use crate::call;

/// Each service with its finding, and a text that both clusters must print.
const FAULTS: [(&str, &str, &str); 8] = [
    ("slow", "inbound.timeout", "LocalRequestTimeoutMs = 5 in the service-defaults of slow"),
    ("lines", "inbound.protocol", "Protocol = \"grpc\""),
    ("full", "inbound.limit", "MaxInboundConnections = 1"),
    ("guarded", "traffic.authorization-server", "EnvoyExtensions"),
    ("signed", "inbound.jwt", "JWT"),
    ("buggy", "inbound.application", "the application itself"),
    ("plain", "inbound.tls", "remove CAFile"),
    ("twice", "gateway.cannot-reach", "Tested 2 of 2"),
];

fn configure(east: &MeshCluster, name: &str) {
    let target = json!({"Target": {"URI": format!("127.0.0.1:{}", ports::free_port())}});
    let mut defaults = match name {
        "slow" => json!({"LocalRequestTimeoutMs": 5}),
        "full" => json!({"MaxInboundConnections": 1}),
        "guarded" => json!({"EnvoyExtensions": [
            {"Name": "builtin/ext-authz", "Required": true,
             "Arguments": {"Config": {"HttpService": target}}},
        ]}),
        _ => json!({}),
    };
    defaults["Kind"] = json!("service-defaults");
    defaults["Name"] = json!(name);
    defaults["Protocol"] = json!(if name == "lines" { "grpc" } else { "http" });
    east.write_config(&defaults);
    let sources = json!([
        {"Name": "web", "Peer": "west", "Action": "allow"}, {"Name": "holder", "Action": "allow"},
    ]);
    let mut intentions = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
    if name == "signed" {
        let uri = format!("http://127.0.0.1:{}/", ports::free_port());
        let keys = json!({"Remote": {"URI": uri}});
        east.write_config(&json!({
            "Kind": "jwt-provider", "Name": "idp", "Issuer": "idp", "JSONWebKeySet": keys,
        }));
        intentions["JWT"] = json!({"Providers": [{"Name": "idp"}]});
    }
    east.write_config(&intentions);
}

#[test]
fn both_peers_name_the_faults_that_the_destination_observes() {
    let scratch = Scratch::new("faults-inbound").unwrap();
    let west = ClusterSpec::new("west").with_acls().start(&scratch);
    let east = ClusterSpec::new("east").with_acls().with_client_agent().start(&scratch);
    mesh::peer(&east, &west);
    let [healthy, buggy] = ["healthy", "buggy"].map(HttpBackend::start);
    buggy.fail_next(usize::MAX, 500);
    let lines = TcpBackend::start("HTTP/1.1 400");
    let silent = listen(ports::free_port());
    let mut proxies = vec![east.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn)];
    let mut web = ServiceSpec::client("web");
    for (name, ..) in FAULTS {
        configure(&east, name);
        web = web.peer_upstream(name, "east");
        let (port, proxy) = match name {
            "slow" => (silent.local_addr().unwrap().port(), Proxy::BuiltIn),
            "lines" => (lines.port, Proxy::Envoy),
            "buggy" => (buggy.port, Proxy::BuiltIn),
            "full" | "twice" => (healthy.port, Proxy::BuiltIn),
            "plain" => continue,
            _ => (healthy.port, Proxy::Envoy),
        };
        let service = east.register(ServiceSpec::new(name, port));
        proxies.push(east.start_sidecar(&service, proxy));
    }
    east.register(ServiceSpec::new("plain", healthy.port).without_sidecar());
    let ca_file = scratch.path("plain-ca.pem");
    let roots = east.get("/v1/connect/ca/roots");
    std::fs::write(&ca_file, roots["Roots"][0]["RootCert"].as_str().unwrap()).unwrap();
    let links = json!([{"Name": "plain", "CAFile": ca_file, "SNI": "plain.test"}]);
    east.write_config(&json!({"Kind": "terminating-gateway", "Name": "egress", "Services": links}));
    proxies.push(east.start_gateway(&GatewaySpec::terminating("egress", &["plain"]), Proxy::Envoy));
    east.export(&FAULTS.map(|(name, ..)| name), "west");
    let web = west.register(web);
    proxies.push(west.start_sidecar(&web, Proxy::BuiltIn));

    let wait = |attempt: &dyn Fn() -> Result<(), String>| {
        poll::until(STEP_TIMEOUT, attempt).unwrap_or_else(|error| panic!("{error}"))
    };
    let idle = ["No recent calls"];
    wait(&|| expect_output(west.agent(), "peering doctor -name=east", Some(0), &idle));
    wait(&|| expect_output(east.agent(), "peering doctor -name=west", Some(0), &idle));

    // This caller's pooled connection is the only one that `full` accepts.
    let holder = east.register(ServiceSpec::client("holder").upstream("full"));
    proxies.push(east.start_sidecar(&holder, Proxy::BuiltIn));
    call::wait_for_http(holder.upstream("full"), "/", "healthy");
    east.request("PUT", "/v1/catalog/register", &unreachable_sidecar());
    let unreachable = ["twice: the mesh gateway", "cannot reach the proxy of an export"];
    wait(&|| expect_output(east.agent(), "peering doctor", Some(1), &unreachable));
    let make_calls = || {
        // The gateway would retry a call to `twice` at its other instance.
        for (name, ..) in FAULTS.iter().filter(|(name, ..)| *name != "twice") {
            drop(call::http_within(Duration::from_secs(2), web.upstream(name), "/"));
        }
    };
    for (name, code, text) in FAULTS {
        for (cluster, ends) in
            [(&west, format!("web peer:east/{name}")), (&east, format!("peer:west/web {name}"))]
        {
            wait(&|| {
                make_calls();
                let report = Report::run(cluster.agent(), "troubleshoot call", &ends)?;
                report.find(&Expected::new("broken", code, &[text])).map(drop)
            });
        }
    }
    for cluster in [&west, &east] {
        wait(&|| {
            make_calls();
            expect_output(cluster.agent(), "peering doctor", Some(1), &[FAULTS[0].2])?;
            let row = ["BROKEN", "req/s", "0.0%", "request-timeout"];
            expect_output(cluster.agent(), "troubleshoot traffic -service=slow", Some(1), &row)
        });
        let list = cluster.get("/v1/connect/traffic?destination=buggy&source=web&status=failing");
        assert_eq!(list["Pairs"].as_array().unwrap().len(), 1, "{list}");
        assert!(list["Pairs"][0]["Calls"].as_u64() <= buggy.requests().len().try_into().ok());
    }
}

/// Returns a second sidecar of `twice`, which no check takes out of service.
fn unreachable_sidecar() -> Value {
    json!({"Node": "walled", "Address": "127.0.0.1", "Service": {
        "Kind": "connect-proxy", "Service": "twice-sidecar-proxy", "Port": ports::free_port(),
        "Proxy": {"DestinationServiceName": "twice", "LocalServiceSocketPath": "/run/twice"},
    }})
}
