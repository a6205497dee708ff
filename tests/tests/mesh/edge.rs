//! Terminating and ingress gateways.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MANAGEMENT_TOKEN, MeshCluster, Proxy, ServiceSpec,
};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{self, ServerConfig, ServerConnection, StreamOwned};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, marker};
use crate::tls_client::{TlsClient, trust_domain};

/// Starts a TLS server for `vault.example` that answers a line with `vault:LINE`. Returns its port
/// and its self-signed certificate.
fn start_tls_backend() -> (u16, String) {
    let issued = rcgen::generate_simple_self_signed(["vault.example".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(issued.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![issued.cert.der().clone()], key).unwrap());
    let port = ports::free_port();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let session = ServerConnection::new(Arc::clone(&config)).unwrap();
            let (mut stream, mut line) = (StreamOwned::new(session, socket), String::new());
            if BufReader::new(&mut stream).read_line(&mut line).is_ok() {
                drop(write!(stream, "vault:{line}").and_then(|()| stream.flush()));
            }
        }
    });
    (port, issued.cert.pem())
}

/// Registers the services behind the gateway `egress`, and returns the backends of `billing` and of
/// the two versions of `ledger`.
fn link_services(east: &MeshCluster) -> (TcpBackend, [HttpBackend; 2]) {
    let billing = TcpBackend::start("billing");
    east.register(ServiceSpec::new("billing", billing.port).without_sidecar());
    east.set_protocol("ledger", "http");
    let ledger = [("v1", "127.0.0.1"), ("v2", "localhost")].map(|(version, address)| {
        let backend = HttpBackend::start(version);
        let spec = ServiceSpec::new("ledger", backend.port).id(version).without_sidecar();
        east.register(spec.field("Tags", json!([version])).field("Address", json!(address)));
        backend
    });
    east.write_config(&json!({
        "Kind": "service-resolver", "Name": "ledger", "DefaultSubset": "v1",
        "Subsets": {"v1": {"Filter": "v1 in Service.Tags"}, "v2": {"Filter": "v2 in Service.Tags"}},
    }));
    east.write_config(&json!({"Kind": "service-router", "Name": "ledger", "Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/v2"}}, "Destination": {"ServiceSubset": "v2"}},
    ]}));
    let (port, certificate) = start_tls_backend();
    let ca_file = east.scratch.write("vault.pem", &certificate).unwrap();
    for name in ["vault", "misnamed"] {
        east.register(ServiceSpec::new(name, port).without_sidecar());
    }
    let destination = json!({"Addresses": ["localhost"], "Port": billing.port});
    east.write_config(
        &json!({"Kind": "service-defaults", "Name": "far", "Destination": destination}),
    );
    east.write_config(&json!({"Kind": "terminating-gateway", "Name": "egress", "Services": [
        {"Name": "billing"}, {"Name": "ledger"}, {"Name": "far"}, {"Name": "forbidden"},
        {"Name": "vault", "CAFile": ca_file, "SNI": "vault.example"},
        {"Name": "misnamed", "CAFile": ca_file, "SNI": "other.example"},
    ]}));
    east.allow("*", &["shop", "west/web"]);
    (billing, ledger)
}

#[test]
fn terminating_gateway_serves_local_callers_and_peers() {
    let scratch = Scratch::new("terminating").unwrap();
    let east = ClusterSpec::new("east").with_acls().start(&scratch);
    let west = ClusterSpec::new("west").start(&scratch);
    mesh::peer(&east, &west);
    let (billing, ledger) = link_services(&east);
    let spec =
        GatewaySpec::terminating("egress", &["billing", "ledger", "far", "vault", "misnamed"]);
    let egress = east.start_gateway(&spec, Proxy::Envoy);
    let upstreams = ["billing", "ledger", "vault", "misnamed"].into_iter();
    let shop = east.register(upstreams.fold(ServiceSpec::client("shop"), ServiceSpec::upstream));
    let _shop_proxy = east.start_sidecar(&shop, Proxy::BuiltIn);

    call::wait_for_tcp(shop.upstream("billing"), "billing");
    call::wait_for_http(shop.upstream("ledger"), "/", "v1");
    let request = HttpCall::get("/v2").header("host", "ledger");
    mesh::wait_eq("v2 responds", "v2", || Ok(request.send(shop.upstream("ledger"))?.body));
    assert_eq!(ledger[1].find("/v2").unwrap().headers["host"], "localhost");
    call::wait_for_tcp(shop.upstream("vault"), "vault");
    assert!(call::tcp(shop.upstream("misnamed")).is_err());
    assert!(egress.stat("cluster.misnamed.", ".ssl.fail_verify_san").unwrap() > 0);

    let suffix = format!("default.east.internal.{}", trust_domain(&east));
    let as_shop = TlsClient::as_service(&east, "shop");
    let destination = format!("destination.localhost.far.{suffix}");
    mesh::wait_eq("the destination responds", "billing", || {
        as_shop.call(egress.port, &destination)
    });
    for name in [format!("forbidden.{suffix}"), format!("shop.{suffix}"), "127.0.0.1".to_owned()] {
        assert!(as_shop.connect(egress.port, &name).is_err(), "{name} is served");
    }
    let (intruder, text) = (TlsClient::as_service(&east, "intruder"), marker());
    assert!(intruder.send(egress.port, &format!("billing.{suffix}"), &text).is_err());
    let response =
        intruder.get(egress.port, &format!("v1.ledger.{suffix}"), &format!("x: {text}\r\n"));
    assert!(response.as_ref().unwrap().starts_with("HTTP/1.1 403"), "{response:?}");
    assert!(!billing.has_received(&text) && !ledger[0].has_received(&text));

    // A peer calls the terminating gateway directly, until the cluster has a mesh gateway.
    east.export(&["billing", "ledger"], "west");
    let web = ServiceSpec::client("web").peer_upstream("billing", "east");
    let web = west.register(web.peer_upstream("ledger", "east"));
    let _web_proxy = west.start_sidecar(&web, Proxy::BuiltIn);
    call::wait_for_tcp(web.upstream("billing"), "billing");
    call::wait_for_http(web.upstream("ledger"), "/", "v1");
    let gateway = east.start_gateway(&GatewaySpec::mesh(), Proxy::Envoy);
    call::wait_for_http(web.upstream("ledger"), "/v2", "v2");
    mesh::wait_eq("a TCP call passes the mesh gateway", true, || {
        assert_eq!(call::tcp(web.upstream("billing"))?, "billing");
        Ok(gateway.stat("cluster.exported~billing.", ".upstream_cx_total")? > 0)
    });
    let deny_peer = || {
        east.allow("*", &["shop", "web"]);
        call::wait_for_tcp_denial(web.upstream("billing"), &billing);
        let denied = mesh::wait("the peer is denied", || {
            let text = marker();
            let response = HttpCall::get(&format!("/{text}")).send(web.upstream("ledger"))?;
            if response.status == 403 { Ok(text) } else { Err(format!("{response:?}")) }
        });
        assert!(!ledger[0].has_received(&denied));
    };
    deny_peer();
    egress.assert_no_rejections();

    // The built-in proxy takes over, and serves all but the services with a `CAFile`.
    east.deregister(&egress.id);
    drop(egress);
    let _egress = east.start_gateway(&spec.id("built-in"), Proxy::BuiltIn);
    east.allow("*", &["shop", "west/web"]);
    for caller in [&shop, &web] {
        call::wait_for_tcp(caller.upstream("billing"), "billing");
        call::wait_for_http(caller.upstream("ledger"), "/v2", "v2");
    }
    assert!(call::tcp(shop.upstream("vault")).is_err());
    deny_peer();
    gateway.assert_no_rejections();
}

fn ingress_entry([hosts, wildcard, tls]: [u16; 3]) -> Value {
    json!({"Kind": "ingress-gateway", "Name": "edge", "Defaults": {"MaxConnections": 77}, "Listeners": [
        {"Port": hosts, "Protocol": "http", "Services": [{
            "Name": "api", "Hosts": ["api.example", "API.example"],
            "RequestHeaders": {"Set": {"x-via": "edge"}, "Remove": ["x-internal"]},
            "ResponseHeaders": {"Add": {"x-served-by": "edge"}},
        }]},
        {"Port": wildcard, "Protocol": "http", "Services": [{"Name": "*"}]},
        {"Port": tls, "Protocol": "http", "TLS": {"Enabled": true, "TLSMinVersion": "TLSv1_2"},
         "Services": [{"Name": "api", "Hosts": ["secure.example"]}, {"Name": "docs"}]},
    ]})
}

#[test]
fn ingress_gateway_serves_tcp_hosts_wildcards_and_tls() {
    let scratch = Scratch::new("ingress").unwrap();
    let spec = ClusterSpec::new("east").with_acls().with_client_agent();
    let east = spec.with_hcl("alt_domain = \"corp\"").start(&scratch);
    let (db, api, docs) =
        (TcpBackend::start("db"), HttpBackend::start("api"), HttpBackend::start("docs"));
    let _sidecars =
        [("db", "tcp", db.port), ("api", "http", api.port), ("docs", "http", docs.port)].map(
            |(name, protocol, port)| {
                east.set_protocol(name, protocol);
                east.start_sidecar(&east.register(ServiceSpec::new(name, port)), Proxy::BuiltIn)
            },
        );
    east.write_config(&json!({"Kind": "service-router", "Name": "api", "Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/docs"}}, "Destination": {"Service": "docs"}},
    ]}));
    east.allow("api", &["edge"]);
    east.allow("docs", &["edge"]);
    let [hosts, wildcard, tls, exposed] = [(); 4].map(|()| ports::free_port());
    east.write_config(&ingress_entry([hosts, wildcard, tls]));
    let edge = east.start_gateway(&GatewaySpec::ingress("edge"), Proxy::Envoy);

    let get = |port, host: &str, path| HttpCall::get(path).header("host", host).send(port);
    for (port, host, path, backend) in [
        (hosts, "api.example", "/", "api"),
        (hosts, &format!("api.example:{hosts}"), "/docs", "docs"),
        (wildcard, "api.ingress.consul", "/", "api"),
        (wildcard, &format!("docs.ingress.east.consul:{wildcard}"), "/", "docs"),
    ] {
        mesh::wait_eq(host, backend, || Ok(get(port, host, path)?.body));
    }
    for (port, host) in [(hosts, "api.ingress.consul"), (wildcard, "db.ingress.consul")] {
        assert_eq!(get(port, host, "/").unwrap().status, 404, "{host}");
    }
    let text = marker();
    let request = HttpCall::get(&format!("/{text}")).header("host", "api.example");
    let request = request.header("x-internal", "1").header("x-forwarded-client-cert", "URI=forged");
    let request =
        request.header("x-forwarded-for", "192.0.2.7").header("x-forwarded-proto", "https");
    assert_eq!(request.send(hosts).unwrap().headers["x-served-by"], "edge");
    let headers = api.find(&text).unwrap().headers;
    assert_eq!((headers["x-via"].as_str(), headers.get("x-internal")), ("edge", None));
    // For a client on loopback, Envoy appends an address of its own machine.
    let appended = headers["x-forwarded-for"].strip_prefix("192.0.2.7,");
    assert!(appended.is_some_and(|it| it.parse::<std::net::IpAddr>().is_ok()), "{headers:?}");
    assert_eq!(headers["x-forwarded-proto"], "http");
    assert!(!api.has_received("forged"));
    assert!(edge.admin("/clusters").unwrap().contains("default_priority::max_connections::77"));

    let client = TlsClient::trusting(&east);
    for (host, backend) in [
        ("secure.example", "api"),
        ("docs.ingress.consul", "docs"),
        ("docs.ingress.east.corp", "docs"),
    ] {
        mesh::wait_eq(host, true, || Ok(client.get(tls, host, "")?.ends_with(backend)));
    }
    assert!(client.connect(tls, "other.example").is_err());
    assert!(get(tls, "secure.example", "/").is_err());

    let expose = |flags: &[&str]| {
        let mut command = east.command();
        command.args(["connect", "expose"]).args(flags).env("CONSUL_HTTP_TOKEN", MANAGEMENT_TOKEN);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    expose(&["-ingress-gateway=edge", "-service=db", &format!("-port={exposed}")]);
    call::wait_for_tcp(exposed, "db");
    east.allow("db", &[]);
    call::wait_for_tcp_denial(exposed, &db);

    // The listener and the intention name the same service, which is in the gateway's namespace.
    east.request("PUT", "/v1/namespace", &json!({"Name": "team"}));
    expose(&["-ingress-gateway=team/edge", "-service=db", "-port=1"]);
    let entry = east.get("/v1/config/ingress-gateway/edge?ns=team");
    assert_eq!(entry["Listeners"][0]["Services"][0]["Namespace"], "team");
    let intention = east.get("/v1/connect/intentions/exact?source=team/edge&destination=team/db");
    assert_eq!(intention["Action"], "allow");

    east.delete_config("ingress-gateway", "edge");
    mesh::wait_eq("the listeners are gone", true, || Ok(get(hosts, "api.example", "/").is_err()));
    edge.assert_no_rejections();
}
