//! The discovery service as a synthetic client sees it, and the health of a proxy whose
//! configuration does not work.

use std::net::{Ipv4Addr, TcpListener};

use hyper::http::uri::PathAndQuery;
use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::mesh::{ClusterSpec, MANAGEMENT_TOKEN, MeshCluster, Proxy, ServiceSpec};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Status, Streaming};
use xds::ResourceType::{self, Cluster, Extension, Listener};
use xds::proto::{
    self, BuildVersion, DeltaDiscoveryRequest, DeltaDiscoveryResponse, Node, SemanticVersion,
};

use crate::backend::{HttpBackend, TcpBackend};
use crate::call;

const PATH: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";

struct Client {
    requests: mpsc::Sender<DeltaDiscoveryRequest>,
    responses: Streaming<DeltaDiscoveryResponse>,
    runtime: Runtime,
}

fn request(kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest { type_url: kind.type_url().into(), ..Default::default() }
}

impl Client {
    /// Opens a stream as Envoy 1.`minor_number`, and subscribes to clusters.
    fn open(address: &str, id: &str, token: &str, minor_number: u32) -> Result<Self, Status> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let version = Some(SemanticVersion { major_number: 1, minor_number, patch: 0 });
        let node = Node {
            id: id.into(),
            user_agent_name: "envoy".into(),
            user_agent_build_version: Some(BuildVersion { version }),
            ..Node::default()
        };
        let (requests, receiver) = mpsc::channel(64);
        requests.try_send(DeltaDiscoveryRequest { node: Some(node), ..request(Cluster) }).unwrap();
        let mut stream = tonic::Request::new(ReceiverStream::new(receiver));
        stream.metadata_mut().insert("x-consul-token", token.parse().unwrap());
        let response = runtime.block_on(async {
            let channel = Endpoint::from_shared(address.to_owned()).unwrap().connect().await;
            let mut grpc = tonic::client::Grpc::new(channel.unwrap());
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
    assert!(cluster.agent().process.log().contains(text), "the log lacks {text:?}");
    status
}

#[test]
fn a_proxy_that_does_not_apply_its_configuration_is_not_healthy() {
    let scratch = Scratch::new("ads").unwrap();
    let address = format!("unix://{}", scratch.path("grpc.sock").display());
    let port = ports::free_port();
    let hcl = format!(
        "addresses {{ grpc = \"{address}\" }}\n\
         ports {{ expose_min_port = {port}  expose_max_port = {port} }}"
    );
    let cluster = ClusterSpec::new("dc").with_acls().with_hcl(&hcl).start(&scratch);
    let open = |id: &str, token: &str, minor| Client::open(&address, id, token, minor);
    let [silent, picky] =
        ["silent", "picky"].map(|name| cluster.register(ServiceSpec::client(name)));

    let token = cluster.create_token(&["silent"], "");
    let mut mute = open(&silent.proxy_id, &token.secret, 28).unwrap();
    mute.send(request(Listener));

    let end = |opened: Result<Client, Status>| opened.and_then(|mut it| it.next()).unwrap_err();
    let unknown = "00000000-1111-2222-3333-444444444444";
    for (id, token, minor, code, text) in [
        (&*picky.proxy_id, MANAGEMENT_TOKEN, 27, Code::InvalidArgument, "upgrade to 1.28"),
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

    // A client that never acknowledges still gets its listener, and every change of intentions.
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

/// Also covers exposed checks and a closed listener, on the same Envoy.
fn real_envoy_recovers_from_a_rejected_listener(cluster: &MeshCluster, address: &str) {
    let (backend, health) = (TcpBackend::start("db"), HttpBackend::start("health"));
    let occupied = TcpListener::bind((Ipv4Addr::LOCALHOST, ports::free_port())).unwrap();
    let upstream =
        json!({"DestinationName": "db", "LocalBindPort": occupied.local_addr().unwrap().port()});
    let url = format!("http://127.0.0.1:{}/up", health.port);
    let spec = ServiceSpec::new("db", backend.port)
        .field("Check", json!({"CheckID": "up", "HTTP": url, "Interval": "1h"}))
        .proxy("Expose", json!({"Checks": true}))
        .upstream_with("db", upstream);
    cluster.allow("db", &["db"]);
    let db = cluster.register(spec);
    let _envoy = cluster.start_sidecar_with(&db, Proxy::Envoy, &["-grpc-addr", address]);
    assert_eq!(wait_for_problem(cluster, &db.proxy_id, "already in use"), "critical");
    drop(occupied);
    // The hourly check passes only because the acknowledgement triggers it.
    cluster.wait_for_passing(&db.proxy_id, 1);
    call::wait_for_tcp(db.upstream("db"), "db");
    let port = cluster.get("/v1/agent/checks")["up"]["ExposedPort"].clone();
    assert_eq!(health.find("/up").unwrap().headers["host"], format!("127.0.0.1:{port}"));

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
