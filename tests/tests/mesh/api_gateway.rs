//! The API gateway, with real Envoy.

mod comparison;

use std::collections::BTreeSet;

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, ServiceSpec,
};
use product_tests::ports;
use product_tests::scratch::Scratch;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call::{self, HttpCall, marker};
use crate::jwt::issuer::Issuer;
use crate::tls_client::TlsClient;

const REGISTER: [&str; 4] = ["-gateway=api", "-register", "-service=edge", "-address=127.0.0.1:1"];

fn start_gateway(cluster: &MeshCluster, flags: &[&str]) -> RunningProxy {
    let token = cluster.has_acls.then(|| cluster.create_token(&["edge"], "mesh = \"read\""));
    cluster.start_proxy("edge", 0, Proxy::Envoy, flags, token)
}

fn start_service(cluster: &MeshCluster, name: &str, protocol: &str, port: u16) -> RunningProxy {
    cluster.set_protocol(name, protocol);
    cluster.start_sidecar(&cluster.register(ServiceSpec::new(name, port)), Proxy::BuiltIn)
}

fn write_listeners(cluster: &MeshCluster, listeners: &Value) {
    cluster.write_config(&json!({"Kind": "api-gateway", "Name": "edge", "Listeners": listeners}));
}

fn write_http_route(cluster: &MeshCluster, name: &str, hostnames: &[&str], rules: &[Value]) {
    cluster.write_config(&json!({
        "Kind": "http-route", "Name": name, "Parents": [{"Name": "edge"}],
        "Hostnames": hostnames, "Rules": rules,
    }));
}

fn write_tcp_route(cluster: &MeshCluster, name: &str) {
    cluster.write_config(&json!({
        "Kind": "tcp-route", "Name": name, "Parents": [{"Name": "edge"}], "Services": [{"Name": "db"}],
    }));
}

fn rule(prefix: &str, service: &str) -> Value {
    json!({"Matches": [{"Path": {"Match": "prefix", "Value": prefix}}], "Services": [{"Name": service}]})
}

/// Waits until a request gets `status`, and asserts that this request did not reach the backend.
#[track_caller]
fn wait_for_rejection(request: &HttpCall, port: u16, status: u16, backend: &HttpBackend) {
    let rejected = mesh::wait(&format!("{request:?} gets {status}"), || {
        let text = marker();
        let response = request.clone().header("x-marker", &text).send(port)?;
        if response.status == status { Ok(text) } else { Err(format!("{response:?}")) }
    });
    assert!(!backend.has_received(&rejected));
}

#[test]
fn routes_reach_local_backends_and_a_peer() {
    let scratch = Scratch::new("api-gateway-routes").unwrap();
    let east = ClusterSpec::new("east").with_acls().start(&scratch);
    let west = ClusterSpec::new("west").with_acls().start(&scratch);
    mesh::peer(&east, &west);
    let db = TcpBackend::start("db");
    let [api, docs, far] = ["api", "docs", "far"].map(HttpBackend::start);
    let _proxies = [
        start_service(&east, "db", "tcp", db.port),
        start_service(&east, "api", "http", api.port),
        start_service(&east, "docs", "http", docs.port),
        start_service(&west, "far", "http", far.port),
        west.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn),
    ];
    west.wait_for_passing("mesh-gateway", 1);
    west.export(&["far"], "east");
    west.allow("far", &["east/edge"]);
    east.allow("*", &["edge"]);
    east.write_config(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
    );
    east.write_config(&json!({
        "Kind": "service-resolver", "Name": "remote", "Redirect": {"Service": "far", "Peer": "west"},
    }));
    east.write_config(&json!({"Kind": "service-splitter", "Name": "both", "Splits": [
        {"Weight": 50, "Service": "docs"}, {"Weight": 50, "Service": "remote"},
    ]}));
    let [http, tcp] = [(); 2].map(|()| ports::free_port());
    write_listeners(
        &east,
        &json!([
            {"Name": "web", "Port": http, "Protocol": "http"},
            {"Name": "raw", "Port": tcp, "Protocol": "tcp"},
        ]),
    );
    let mut filtered = rule("/v1", "api");
    filtered["Filters"] = json!({
        "URLRewrite": {"Path": "/"},
        "Headers": [{"Set": {"x-via": "edge"}, "Remove": ["x-internal"]}],
        "RetryFilter": {"NumRetries": 2, "RetryOnStatusCodes": [409]},
    });
    filtered["ResponseFilters"] = json!({"Headers": [{"Add": {"x-served-by": "edge"}}]});
    let mut slow = rule("/slow", "api");
    slow["Filters"] = json!({"TimeoutFilter": {"RequestTimeout": "50ms"}});
    let mut weighted = rule("/split", "api");
    weighted["Services"] = json!([{"Name": "api"}, {"Name": "both", "Weight": 2}]);
    east.write_config(&json!({"Kind": "service-router", "Name": "virtual", "Routes": [
        {"Match": {"HTTP": {"PathRegex": ".*[.]md"}}, "Destination": {"Service": "docs"}},
        {"Destination": {"Service": "api"}},
    ]}));
    let first = [rule("/v", "docs"), rule("/vault", "db"), rule("/routed", "virtual")];
    write_http_route(&east, "first", &[], &first);
    write_http_route(&east, "second", &[], &[filtered, slow, weighted, rule("/far", "remote")]);
    write_http_route(&east, "host", &["docs.example"], &[rule("/", "docs")]);
    write_tcp_route(&east, "db");
    let edge = start_gateway(&east, &REGISTER);

    call::wait_for_tcp(tcp, "db");
    for (path, backend) in [("/v1/", "api"), ("/v2", "docs"), ("/far", "far")] {
        call::wait_for_http(http, path, backend);
    }
    for (path, backend) in [("/routed/a.md", "docs"), ("/routed/a", "api")] {
        call::wait_for_http(http, path, backend);
    }
    wait_for_rejection(&HttpCall::get("/vault"), http, 503, &docs);
    for host in ["docs.example", "docs.example:443", "Docs.example."] {
        let request = HttpCall::get("/v1/").header("host", host);
        mesh::wait_eq(host, "docs", || Ok(request.send(http)?.body));
    }
    wait_for_rejection(&HttpCall::get("/other.md"), http, 404, &docs);
    let mut reached = BTreeSet::new();
    mesh::wait_eq("every split gets requests", 3, || {
        reached.insert(call::http(http, "/split")?);
        Ok(reached.len())
    });

    let text = marker();
    let request = HttpCall::get(&format!("/v1/{text}")).header("x-internal", "1");
    api.fail_next(2, 409);
    let response = request.header("x-forwarded-client-cert", "URI=forged").send(http).unwrap();
    assert_eq!((response.status, response.headers["x-served-by"].as_str()), (200, "edge"));
    let received = api.find(&text).unwrap();
    assert_eq!(received.path, format!("/{text}"));
    assert_eq!(received.headers["x-via"], "edge");
    assert!(!received.headers.contains_key("x-internal") && !api.has_received("forged"));
    let hanging = HttpCall::get("/slow").header("x-hang", "1");
    mesh::wait_eq("the request times out", 504, || Ok(hanging.send(http)?.status));
    east.wait_for_passing("edge", 1);

    // The peer's intentions see the gateway's identity.
    west.allow("far", &["edge"]);
    wait_for_rejection(&HttpCall::get("/far"), http, 403, &far);
    write_tcp_route(&east, "conflict");
    call::wait_for_tcp_denial(tcp, &db);
    edge.assert_no_rejections();
}

/// A self-signed certificate whose common name repeats its alternative name.
struct Issued {
    host: &'static str,
    certificate: rcgen::Certificate,
    key: String,
}

impl Issued {
    fn new(host: &'static str) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, host);
        Self { host, certificate: params.self_signed(&key).unwrap(), key: key.serialize_pem() }
    }

    fn write_inline(self, cluster: &MeshCluster) -> Self {
        cluster.write_config(&json!({
            "Kind": "inline-certificate", "Name": self.host,
            "Certificate": self.certificate.pem(), "PrivateKey": self.key,
        }));
        self
    }

    /// Replaces the file by a rename, which is what Envoy watches for.
    fn write_file(self, scratch: &Scratch) -> Self {
        let staged = scratch.write("staged.pem", &(self.certificate.pem() + &self.key)).unwrap();
        std::fs::rename(staged, scratch.path("served.pem")).unwrap();
        self
    }

    #[track_caller]
    fn wait_until_served(&self, port: u16, server_name: &str) {
        mesh::wait_eq(
            &format!("{server_name} gets the certificate of {}", self.host),
            true,
            || {
                let stream = TlsClient::anonymous().connect(port, server_name)?;
                Ok(stream.conn.peer_certificates().unwrap().first() == Some(self.certificate.der()))
            },
        );
    }
}

#[test]
fn gateway_without_an_agent_selects_certificates_and_verifies_jwts() {
    let scratch = Scratch::new("api-gateway-tls").unwrap();
    let east = ClusterSpec::new("east").with_acls().start(&scratch);
    let api = HttpBackend::start("api");
    let db = TcpBackend::start("db");
    let _proxies =
        [start_service(&east, "api", "http", api.port), start_service(&east, "db", "tcp", db.port)];
    east.allow("*", &["edge"]);
    let [first, second] = ["a.example", "b.example"].map(|it| Issued::new(it).write_inline(&east));
    let on_disk = Issued::new("*.files.example").write_file(&scratch);
    let path = scratch.path("served.pem");
    east.write_config(&json!({
        "Kind": "file-system-certificate", "Name": "files", "Certificate": path, "PrivateKey": path,
    }));
    let tls = json!({"Certificates": [
        {"Name": "a.example"}, {"Name": "b.example"}, {"Kind": "file-system-certificate", "Name": "files"},
    ]});
    let [http, https, tcp] = [(); 3].map(|()| ports::free_port());
    let mut listeners = json!([
        {"Name": "web", "Port": http, "Protocol": "http"},
        {"Name": "secure", "Port": https, "Protocol": "http", "TLS": tls},
        {"Name": "raw", "Port": tcp, "Protocol": "tcp", "TLS": tls},
    ]);
    write_listeners(&east, &listeners);
    write_http_route(&east, "public", &[], &[rule("/", "api")]);
    write_tcp_route(&east, "db");

    // The Kubernetes controller registers a gateway like this, without a port or proxy settings.
    let service =
        json!({"Kind": "api-gateway", "ID": "pod", "Service": "edge", "Address": "127.0.0.1"});
    let registration = json!({"Node": "virtual", "Address": "127.0.0.1", "Service": service});
    east.request("PUT", "/v1/catalog/register", &registration);
    let edge = start_gateway(&east, &["-gateway=api", "-proxy-id=pod", "-node-name=virtual"]);

    let client = TlsClient::anonymous();
    for (issued, name) in [
        (&first, "a.example"),
        (&second, "b.example"),
        (&on_disk, "c.files.example"),
        (&first, "other.example"),
    ] {
        issued.wait_until_served(https, name);
        mesh::wait_eq(name, true, || Ok(client.get(https, name, "")?.ends_with("api")));
        mesh::wait_eq(name, "db", || client.call(tcp, name));
    }
    Issued::new("b.example").write_inline(&east).wait_until_served(https, "b.example");
    Issued::new("*.files.example").write_file(&scratch).wait_until_served(https, "c.files.example");

    let issuer = Issuer::new("sso");
    east.write_config(&issuer.entry());
    let role = |value: &str| {
        let claims = json!([{"Path": ["role"], "Value": value}]);
        json!({"JWT": {"Providers": [{"Name": "sso", "VerifyClaims": claims}]}})
    };
    let signed = |path: &str, role: &str| {
        let token = issuer.sign(&json!({"role": role}));
        HttpCall::get(path).header("authorization", &format!("Bearer {token}"))
    };
    let mut admin = rule("/admin", "api");
    admin["Filters"] = role("admin");
    write_http_route(&east, "admin", &[], &[admin]);
    for path in ["/admin", "/x/../admin", "/%61dmin", "/x/%2e%2e;y/admin"] {
        wait_for_rejection(&HttpCall::get(path), http, 403, &api);
    }
    mesh::wait_eq("the token is accepted", "api", || {
        Ok(signed("/admin", "admin").send(http)?.body)
    });
    wait_for_rejection(&signed("/admin", "user"), http, 403, &api);
    call::wait_for_http(http, "/", "api");
    listeners[0]["Default"] = role("user");
    write_listeners(&east, &listeners);
    wait_for_rejection(&HttpCall::get("/"), http, 403, &api);
    for (path, role) in [("/", "user"), ("/admin", "admin")] {
        mesh::wait_eq(path, "api", || Ok(signed(path, role).send(http)?.body));
    }
    assert_eq!(edge.stat("listener_manager.", "listener_modified"), Ok(0), "connections drained");

    east.delete_config("jwt-provider", "sso");
    wait_for_rejection(&signed("/admin", "admin"), http, 503, &api);
    edge.assert_no_rejections();

    // A missing file is reported, and a retry loads it although Envoy's watch sees no rename.
    let path = scratch.path("late/key.pem");
    east.write_config(&json!({
        "Kind": "file-system-certificate", "Name": "files", "Certificate": path, "PrivateKey": path,
    }));
    east.wait_for("/v1/connect/proxy-status", |all| all.to_string().contains("proxy.rejected"));
    let late = Issued::new("late.example");
    std::fs::create_dir(scratch.path("late")).unwrap();
    std::fs::write(path, late.certificate.pem() + &late.key).unwrap();
    late.wait_until_served(https, "late.example");

    east.delete_config("inline-certificate", "b.example");
    mesh::wait_eq("the port is closed", true, || Ok(client.connect(https, "a.example").is_err()));
    let text = marker();
    assert!(HttpCall::get(&format!("/{text}")).send(https).is_err() && !api.has_received(&text));
}
