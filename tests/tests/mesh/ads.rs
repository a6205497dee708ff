//! The discovery service as a synthetic client sees it, and the health of a proxy whose
//! configuration does not work.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;

use hyper::http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use product_tests::agent::{self, Role};
use product_tests::binary::{self, Build};
use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::mesh::{self, ClusterSpec, MANAGEMENT_TOKEN, MeshCluster, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use product_tests::{http, namespace, ports};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_rustls::{TlsConnector, rustls};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};
use xds::ResourceType::{self, Cluster, Extension, Listener, Secret};
use xds::proto::{
    self, BuildVersion, DeltaDiscoveryRequest, DeltaDiscoveryResponse, Node, SemanticVersion,
};

use crate::backend::{HttpBackend, TcpBackend};
use crate::{call, tls_client};

const PATH: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";
/// The version with which a client declares the extensions for reporting its calls.
const REPORTING_MINOR: u32 = 99;

struct Client {
    requests: mpsc::Sender<DeltaDiscoveryRequest>,
    responses: Streaming<DeltaDiscoveryResponse>,
    runtime: Runtime,
}

fn request(kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest { type_url: kind.type_url().into(), ..Default::default() }
}

async fn connect(address: &str) -> Channel {
    Endpoint::from_shared(address.to_owned()).unwrap().connect().await.unwrap()
}

/// Connects to a loopback port with this SNI, and accepts any certificate.
async fn connect_tls(port: u16, server_name: &str) -> Channel {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(pki::insecure::accept_any_server(builder).with_no_client_auth());
    let name = rustls::pki_types::ServerName::try_from(server_name.to_owned()).unwrap();
    let connector = tower::service_fn(move |_| {
        let (tls, name) = (TlsConnector::from(Arc::clone(&config)), name.clone());
        async move {
            let socket = tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            tls.connect(name, socket).await.map(TokioIo::new)
        }
    });
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector)
}

impl Client {
    /// Opens a stream as Envoy 1.`minor_number`, and subscribes to clusters.
    fn open(
        channel: impl Future<Output = Channel>,
        id: &str,
        token: &str,
        minor_number: u32,
    ) -> Result<Self, Status> {
        Self::resume(channel, id, &[("x-consul-token", token)], minor_number, request(Cluster))
    }

    fn resume(
        channel: impl Future<Output = Channel>,
        id: &str,
        metadata: &[(&'static str, &str)],
        minor_number: u32,
        first: DeltaDiscoveryRequest,
    ) -> Result<Self, Status> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let version = Some(SemanticVersion { major_number: 1, minor_number, patch: 0 });
        let node = Node {
            id: id.into(),
            user_agent_name: "envoy".into(),
            user_agent_build_version: Some(BuildVersion { version }),
            extensions: (minor_number == REPORTING_MINOR).then_some(xds::NodeExtensions::ALL),
            ..Node::default()
        };
        let (requests, receiver) = mpsc::channel(64);
        requests.try_send(DeltaDiscoveryRequest { node: Some(node), ..first }).unwrap();
        let mut stream = tonic::Request::new(ReceiverStream::new(receiver));
        for (key, value) in metadata {
            stream.metadata_mut().insert(*key, value.parse().unwrap());
        }
        let response = runtime.block_on(async {
            let mut grpc = tonic::client::Grpc::new(channel.await);
            grpc.ready().await.unwrap();
            let codec = tonic_prost::ProstCodec::default();
            grpc.streaming(stream, PathAndQuery::from_static(PATH), codec).await
        });
        Ok(Self { requests, responses: response?.into_inner(), runtime })
    }

    fn send(&self, request: DeltaDiscoveryRequest) {
        self.requests.try_send(request).unwrap();
    }

    fn next(&mut self) -> Result<DeltaDiscoveryResponse, Status> {
        let next = async { tokio::time::timeout(WAIT_TIMEOUT, self.responses.message()).await };
        Ok(self.runtime.block_on(next).expect("no response")?.expect("no status"))
    }

    /// Skips responses, without answering them, until one of this type contains `text`.
    fn find(&mut self, kind: ResourceType, text: &str) -> DeltaDiscoveryResponse {
        loop {
            let response = self.next().unwrap();
            let mut values = response.resources.iter().filter_map(|one| one.resource.as_ref());
            let has_text = values.any(|any| String::from_utf8_lossy(&any.value).contains(text));
            if response.type_url == kind.type_url() && has_text {
                return response;
            }
        }
    }

    fn answer(&self, response: DeltaDiscoveryResponse, error: Option<&str>) {
        self.send(DeltaDiscoveryRequest {
            type_url: response.type_url,
            response_nonce: response.nonce,
            error_detail: error.map(|text| proto::Status { code: 13, message: text.into() }),
            ..Default::default()
        });
    }
}

/// Waits until the catalog has the proxy's configuration check with `text` in its output, and
/// returns its status.
fn wait_for_problem(cluster: &MeshCluster, proxy: &str, text: &str) -> Value {
    let find = |checks: &Value| {
        let mut checks = checks.as_array()?.iter();
        let check = checks.find(|check| check["CheckID"] == format!("_proxy_config:{proxy}"))?;
        check["Output"].as_str()?.contains(text).then(|| check["Status"].clone())
    };
    let path = format!("/v1/health/checks/{proxy}");
    let status = find(&cluster.wait_for(&path, |checks| find(checks).is_some())).unwrap();
    mesh::wait_eq(&format!("the log has {text:?}"), true, || {
        Ok(cluster.agent().process.log().contains(text))
    });
    status
}

#[test]
fn a_proxy_that_does_not_apply_its_configuration_is_not_healthy() {
    let scratch = Scratch::new("ads").unwrap();
    let address = format!("unix://{}", scratch.path("grpc.sock").display());
    let port = ports::free_port();
    let hcl = format!(
        "addresses {{ grpc = \"{address}\" }}\n\
         performance {{ grpc_keepalive_timeout = \"5s\" }}\n\
         ports {{ expose_min_port = {port}  expose_max_port = {port} }}"
    );
    let cluster = ClusterSpec::new("dc").with_acls().with_hcl(&hcl).start(&scratch);
    let open = |id: &str, token: &str, minor| Client::open(connect(&address), id, token, minor);
    let [silent, picky] =
        ["silent", "picky"].map(|name| cluster.register(ServiceSpec::client(name)));

    let token = cluster.create_token(&["silent"], "");
    let mut mute = open(&silent.proxy_id, &token.secret, 28).unwrap();

    let end = |opened: Result<Client, Status>| opened.and_then(|mut it| it.next()).unwrap_err();
    let unknown = "00000000-1111-2222-3333-444444444444";
    for (id, token, minor, code, text) in [
        (&*picky.proxy_id, "", 20, Code::PermissionDenied, "service:write"),
        (
            &picky.proxy_id,
            &token.secret,
            40,
            Code::PermissionDenied,
            "'service:write' on \"picky\"",
        ),
        (&picky.proxy_id, "", 40, Code::PermissionDenied, "service:write"),
        (&picky.proxy_id, unknown, 40, Code::Unauthenticated, "ACL not found"),
        ("picky", MANAGEMENT_TOKEN, 40, Code::NotFound, "is not registered"),
    ] {
        let status = end(open(id, token, minor));
        assert!(status.code() == code && status.message().contains(text), "{status}");
    }
    let path = format!("/v1/agent/connect/proxy-config/{}", picky.proxy_id);
    let port = cluster.agent().spec.http_port;
    let reply = http::request_with_token(Some(&token.secret), port, "GET", &path, "").unwrap();
    assert_eq!(reply.status, 403, "{}", reply.body);
    let status_path = format!("/v1/agent/connect/proxy-status/{}", picky.proxy_id);
    assert_eq!(cluster.get(&status_path)["Problem"], Value::Null, "a denied stream has no effect");

    let mut client = open(&picky.proxy_id, MANAGEMENT_TOKEN, 99).unwrap();
    let clusters = client.find(Cluster, "local_app");
    client.answer(clusters, None);
    client.send(request(Listener));
    let listeners = client.find(Listener, "public_listener");
    client.answer(listeners, Some("no thanks -----BEGIN KEY"));
    assert_eq!(wait_for_problem(&cluster, &picky.proxy_id, "no thanks"), "critical");
    let status = cluster.get(&status_path);
    assert_eq!(status["Software"], "envoy 1.99.0");
    assert_eq!(status["LastRejection"]["Message"], "no thanks");
    assert!(status["LastAcknowledgedAt"].is_string(), "{status}");
    let gauges = cluster.get("/v1/agent/metrics")["Gauges"].clone();
    let is_streams =
        |gauge: &&Value| gauge["Name"].as_str().unwrap().ends_with("xds.server.streams");
    assert!(
        gauges.as_array().unwrap().iter().find(is_streams).unwrap()["Value"].as_u64() >= Some(2)
    );

    // The agent has issued both certificates, but a stream gets only its own.
    let names = ["picky", "silent"].map(|name| format!("leaf/service/default/default/{name}"));
    let wanted = names.iter().cloned().chain(["*".to_owned()]).collect();
    mute.send(DeltaDiscoveryRequest { resource_names_subscribe: wanted, ..request(Secret) });
    let secrets = mute.find(Secret, "PRIVATE KEY").resources;
    assert_eq!(Vec::from_iter(secrets.iter().map(|secret| &secret.name)), [&names[1]]);

    // A client that never acknowledges still gets its listener, and every change of intentions.
    mute.send(request(Listener));
    let listeners = mute.find(Listener, "public_listener");
    let encoded = &listeners.resources[0].resource.as_ref().unwrap().value;
    // In protobuf, a short string follows its length.
    let start = encoded.windows(11).position(|bytes| bytes == b"intentions/").unwrap();
    let name = str::from_utf8(&encoded[start..][..usize::from(encoded[start - 1])]).unwrap();
    mute.send(DeltaDiscoveryRequest {
        resource_names_subscribe: vec![name.into()],
        ..request(Extension)
    });
    for caller in ["first", "second"] {
        cluster.allow("silent", &[caller]);
        mute.find(Extension, caller);
    }

    real_envoy_recovers_from_a_rejected_listener(&cluster, &address);
    assert_eq!(wait_for_problem(&cluster, &silent.proxy_id, "has not acknowledged"), "critical");
    cluster.delete_token(&token);
    let mut last_filter = None;
    let status = loop {
        match mute.next() {
            Ok(response) if response.type_url == Extension.type_url() => {
                last_filter = Some(response)
            }
            Ok(_) => {}
            Err(status) => break status,
        }
    };
    let filter = &last_filter.expect("no denial").resources[0].resource.clone().unwrap().value;
    assert!(!String::from_utf8_lossy(filter).contains("second"));
    assert_eq!(status.code(), Code::Unauthenticated);
}

/// Also covers exposed checks, TLS 1.3 and a closed listener, on the same Envoy.
fn real_envoy_recovers_from_a_rejected_listener(cluster: &MeshCluster, address: &str) {
    let (backend, health) = (TcpBackend::start("db"), HttpBackend::start("health"));
    let occupied = TcpListener::bind((Ipv4Addr::LOCALHOST, ports::free_port())).unwrap();
    let upstream =
        json!({"DestinationName": "db", "LocalBindPort": occupied.local_addr().unwrap().port()});
    let url = format!("http://127.0.0.1:{}/up", health.port);
    let spec = ServiceSpec::new("db", backend.port)
        .field("Check", json!({"CheckID": "up", "HTTP": url, "Interval": "1s"}))
        .proxy("Expose", json!({"Checks": true}))
        .upstream_with("db", upstream);
    let tls = json!({"Incoming": {"TLSMinVersion": "TLSv1_3"}});
    cluster.write_config(&json!({"Kind": "mesh", "TLS": tls}));
    cluster.allow("db", &["db"]);
    let db = cluster.register(spec);
    let _envoy = cluster.start_sidecar_with(&db, Proxy::Envoy, &["-grpc-addr", address]);
    assert_eq!(wait_for_problem(cluster, &db.proxy_id, "already in use"), "warning");
    drop(occupied);
    cluster.wait_for_passing(&db.proxy_id, 1);
    call::wait_for_tcp(db.upstream("db"), "db");
    let port = cluster.get("/v1/agent/checks")["up"]["ExposedPort"].clone();
    mesh::wait_eq("the check goes through Envoy", format!("127.0.0.1:{port}"), || {
        Ok(health.find("/up").ok_or("no request")?.headers["host"].clone())
    });
    let status_path = format!("/v1/agent/connect/proxy-status/{}", db.proxy_id);
    assert_eq!(cluster.get(&status_path)["DrainingUntil"], Value::Null);
    cluster.allow("db", &["other"]);
    cluster.wait_for(&status_path, |status| status["DrainingUntil"].is_string());

    let mut custom = db.registration.clone();
    custom["Connect"]["SidecarService"]["Proxy"]["Config"] =
        json!({"envoy_public_listener_json": "{}"});
    cluster.request("PUT", "/v1/agent/service/register", &custom);
    assert_eq!(wait_for_problem(cluster, &db.proxy_id, "envoy_public_listener_json"), "critical");
    let released = cluster.wait_for(&format!("/v1/agent/connect/plan/{}", db.proxy_id), |plan| {
        plan["Inbound"].is_null()
    });
    assert!(released["Warnings"].to_string().contains("closed"), "{released}");
}

#[test]
fn a_rejected_cluster_is_critical_only_in_the_first_configuration() {
    let scratch = Scratch::new("ads-cluster").unwrap();
    let cluster = ClusterSpec::new("dc").start(&scratch);
    let address = format!("http://127.0.0.1:{}", cluster.agent().spec.grpc_port.unwrap());
    let proxy = cluster.register(ServiceSpec::client("web")).proxy_id;
    // An Envoy that reconnects lists the versions that it runs.
    let reject = |is_running: bool, message: &str| {
        let versions = is_running.then(|| ("local_app".to_owned(), "old".to_owned()));
        let initial_resource_versions = versions.into_iter().collect();
        let first = DeltaDiscoveryRequest { initial_resource_versions, ..request(Cluster) };
        let mut client = Client::resume(connect(&address), &proxy, &[], 40, first).unwrap();
        let clusters = client.find(Cluster, "local_app");
        client.answer(clusters, Some(message));
        wait_for_problem(&cluster, &proxy, message)
    };
    assert_eq!(reject(true, "after a working configuration"), "warning");
    assert_eq!(reject(true, "after a reconnection"), "warning");
    assert_eq!(reject(false, "after a restart of Envoy"), "critical");
    assert_eq!(reject(true, "after another reconnection"), "critical");
}

#[test]
fn envoy_whose_stream_is_rejected_loses_the_listeners_that_hold_its_intentions() {
    let scratch = Scratch::new("ads-rejected").unwrap();
    let cluster = ClusterSpec::new("dc").with_acls().start(&scratch);
    let address = format!("http://127.0.0.1:{}", cluster.agent().spec.grpc_port.unwrap());
    let proxy = cluster.register(ServiceSpec::client("web")).proxy_id;
    // Consul's versions have 64 digits, and ours 32.
    for (token, minor, digits, code) in [
        ("", 40, 64, Code::PermissionDenied),
        ("", 27, 32, Code::PermissionDenied),
        (MANAGEMENT_TOKEN, 20, 32, Code::InvalidArgument),
    ] {
        let having = |kind, name: &str| DeltaDiscoveryRequest {
            initial_resource_versions: [(name.to_owned(), "a".repeat(digits))].into(),
            ..request(kind)
        };
        let metadata = [("x-consul-token", token)];
        let first = having(Cluster, "local_app");
        let mut client =
            Client::resume(connect(&address), &proxy, &metadata, minor, first).unwrap();
        client.send(having(Listener, "public"));
        assert_eq!(client.next().unwrap().removed_resources, ["public"]);
        assert_eq!(client.next().unwrap_err().code(), code);
    }
    assert_eq!(wait_for_problem(&cluster, &proxy, "too old; upgrade to 1.21"), "critical");
}

#[test]
fn other_machines_get_xds_only_with_a_credential_or_from_a_known_address() {
    const DENIED: Result<(), Code> = Err(Code::PermissionDenied);
    namespace::isolate_unprivileged(|| {
        namespace::shell("ip addr add 192.0.2.1/24 dev lo");
        let scratch = Scratch::new("ads-remote").unwrap();
        for (name, has_acls) in [("plain", false), ("allow", true)] {
            let hcl = format!(
                r#"addresses {{ grpc = "0.0.0.0"  http = "0.0.0.0" }}
                acl {{ enabled = {has_acls} }}
                xds {{ allowed_cidrs = ["192.0.2.128/25"] }}"#
            );
            let cluster = ClusterSpec::new(name).with_hcl(&hcl).start(&scratch);
            let spec = &cluster.agent().spec;
            let web = cluster.register(ServiceSpec::client("web")).proxy_id;
            let gateway =
                json!({"Kind": "mesh-gateway", "Name": "gw", "Address": "192.0.2.3", "Port": 1});
            cluster.request("PUT", "/v1/agent/service/register", &gateway);
            let open = |host: u8, proxy: &str, metadata: &[(&'static str, &str)]| {
                let address = format!("http://192.0.2.1:{}", spec.grpc_port.unwrap());
                let endpoint = Endpoint::from_shared(address).unwrap();
                let endpoint = endpoint.local_address(Some([192, 0, 2, host].into()));
                let channel = async { endpoint.connect().await.unwrap() };
                let client = Client::resume(channel, proxy, metadata, 40, request(Cluster));
                client.and_then(|mut it| it.next()).map(drop).map_err(|status| status.code())
            };
            let outcomes = [1, 2, 3, 200].map(|host| open(host, &web, &[]));
            assert_eq!(outcomes, [Ok(()), DENIED, DENIED, Ok(())], "{name}");
            assert_eq!(open(3, "gw", &[]), Ok(()));
            assert_eq!(open(2, &web, &[("x-consul-token", "anonymous")]), DENIED);
            assert!(open(2, &web, &[("x-consul-token", "unknown")]).is_err());

            let args = ["connect", "envoy", "-bootstrap", "-sidecar-for", "web"];
            let output = cluster.command().args(args).output().unwrap();
            let bootstrap: Value = serde_json::from_slice(&output.stdout).unwrap();
            let service = &bootstrap["dynamic_resources"]["ads_config"]["grpc_services"];
            let credential = service["initial_metadata"][1]["value"].as_str().unwrap();
            let metadata = [(xds::bootstrap::CREDENTIAL_KEY, credential)];
            assert_eq!([&*web, "gw"].map(|proxy| open(2, proxy, &metadata)), [Ok(()), DENIED]);

            let url = format!("http://192.0.2.1:{}/v1/agent/service/{web}", spec.http_port);
            namespace::shell(&format!("curl --fail --noproxy '*' --interface 192.0.2.2 {url}"));
            assert_eq!([&*web, "gw"].map(|proxy| open(2, proxy, &[])), [Ok(()), DENIED]);
        }
    });
}

#[test]
fn xds_is_not_served_to_peers() {
    let scratch = Scratch::new("ads-peers").unwrap();
    for args in ["tls ca create", "tls cert create -server -dc bare"] {
        let mut command = agent::consul_command(&binary::path(Build::Plain).unwrap());
        let output = command.args(args.split(' ')).current_dir(scratch.dir()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let server = r#"auto_encrypt { allow_tls = true }
        tls { internal_rpc {
            ca_file = "consul-agent-ca.pem"
            cert_file = "bare-server-consul-0.pem"
            key_file = "bare-server-consul-0-key.pem"
        } }"#;
    let mut bare = ClusterSpec::new("bare").with_hcl(server).start(&scratch);
    let with_certificate = ClusterSpec::new("own").with_grpc_tls().start(&scratch);
    let first_response = |cluster: &MeshCluster, server_name: &str| {
        let proxy = cluster.register(ServiceSpec::client("web")).proxy_id;
        let channel = connect_tls(cluster.agent().spec.grpc_tls_port, server_name);
        let response = Client::open(channel, &proxy, "", 40).and_then(|mut it| it.next());
        response.map(drop).map_err(|status| status.code())
    };
    for cluster in [&bare, &with_certificate] {
        // The peering certificate is ready once a token can be generated.
        let body = json!({"PeerName": "peer"}).to_string();
        mesh::wait("it can peer", || {
            cluster.agent().request_json("POST", "/v1/peering/token", &body)
        });
        let name = format!("server.{}.peering.{}", cluster.name, tls_client::trust_domain(cluster));
        assert_eq!(first_response(cluster, &name), Err(Code::FailedPrecondition));
    }
    assert_eq!(first_response(&bare, "localhost"), Err(Code::FailedPrecondition));
    assert_eq!(first_response(&with_certificate, "localhost"), Ok(()));

    let client = r#"auto_encrypt { tls = true }
        tls { defaults { ca_file = "consul-agent-ca.pem" } }"#;
    client.clone_into(&mut bare.datacenter.define("auto", Role::Client).extra_hcl);
    bare.datacenter.launch("auto");
    bare.datacenter.leader();
    "auto".clone_into(&mut bare.node);
    assert_eq!(first_response(&bare, "localhost"), Ok(()));

    let verifying = format!("{client}\ntls {{ grpc {{ verify_incoming = true }} }}");
    bare.datacenter.define("verifying", Role::Client).extra_hcl = verifying;
    bare.datacenter.launch("verifying");
    bare.datacenter.leader();
    "verifying".clone_into(&mut bare.node);
    for name in ["localhost", "server.bare.peering.consul"] {
        assert!(first_response(&bare, name).is_err(), "{name} needs no client certificate");
    }
}

#[test]
fn central_configuration_is_not_merged_if_the_agent_disables_it() {
    let scratch = Scratch::new("ads-central").unwrap();
    let cluster = ClusterSpec::new("dc").with_hcl("enable_central_service_config = false");
    let cluster = cluster.start(&scratch);
    let config = json!({"bind_port": 7});
    cluster.write_config(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
    let web = cluster.register(ServiceSpec::client("web"));
    let address = format!("http://127.0.0.1:{}", cluster.agent().spec.grpc_port.unwrap());
    let client = Client::resume(connect(&address), &web.proxy_id, &[], 40, request(Listener));
    let listeners = client.unwrap().find(Listener, "public_listener").resources;
    assert_eq!(listeners[0].name, format!("public_listener:127.0.0.1:{}", web.public_port));
}

#[test]
fn an_envoy_that_cannot_report_gets_its_listeners_and_is_not_idle() {
    let scratch = Scratch::new("ads").unwrap();
    let cluster = ClusterSpec::new("dc").start(&scratch);
    let address = format!("http://127.0.0.1:{}", cluster.agent().spec.grpc_port.unwrap());
    let reports = |response: &DeltaDiscoveryResponse| {
        let listener = response.resources[0].resource.as_ref().unwrap();
        String::from_utf8_lossy(&listener.value).contains("consul_report")
    };
    for (name, minor, error) in [
        ("minimal", 40, None),
        ("unreachable", REPORTING_MINOR, None),
        ("rejecting", REPORTING_MINOR, Some("Not supported field in StreamInfo: ROUTE_NAME")),
    ] {
        let service = cluster.register(ServiceSpec::client(name));
        let mut client = Client::open(connect(&address), &service.proxy_id, "", minor).unwrap();
        let clusters = client.find(Cluster, "local_app");
        client.answer(clusters, None);
        client.send(request(Listener));
        let listeners = client.find(Listener, "public_listener");
        assert_eq!(reports(&listeners), minor == REPORTING_MINOR);
        client.answer(listeners, error);
        assert!(error.is_none() || !reports(&client.find(Listener, "public_listener")));
        let path = format!("/v1/connect/proxy-status?service={name}");
        let proxies =
            cluster.wait_for(&path, |it| it[0]["LastReport"]["LastAcknowledgedAt"].is_string());
        assert_eq!(proxies[0]["Traffic"], Value::Null, "{name}");
    }
}
