//! The mesh and peering calls that the recordings lack.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use product_tests::{
    agent::{Agent, AgentSpec},
    scratch::Scratch,
};
use serde_json::{Value, json};
use tonic::{Code, Status};
use wire::fields::{fields, put_field};

use super::client::{Session, connect, start_server};

fn write_entry(server: &Agent, entry: &Value) {
    server.request_json("PUT", "/v1/config", &entry.to_string()).unwrap();
}

fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut message = Vec::new();
    fields.iter().for_each(|(number, content)| put_field(&mut message, *number, content));
    message
}

fn text_at(message: &[u8], path: &[u32]) -> String {
    let content = path.iter().fold(message, |parent, number| {
        fields(parent).map(Result::unwrap).find(|field| field.0 == *number).unwrap().1
    });
    String::from_utf8(content.to_vec()).unwrap()
}

/// Returns the first message of a gRPC call's response.
async fn grpc(
    server: &Agent,
    method: &str,
    token: &str,
    request: &[u8],
) -> Result<Vec<u8>, Status> {
    let socket = connect(server, 8);
    socket.set_nonblocking(true).unwrap();
    let io = TokioIo::new(tokio::net::TcpStream::from_std(socket).unwrap());
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);
    let length = u32::try_from(request.len()).unwrap().to_be_bytes();
    let body = Full::new(Bytes::from([&[0][..], &length, request].concat()));
    let request = Request::post(format!("http://server/hashicorp.consul.{method}"));
    let request = request.header("x-consul-token", token).body(body).unwrap();
    let mut response = sender.send_request(request).await.unwrap();
    Status::from_header_map(response.headers()).map_or(Ok(()), Err)?;
    let mut bytes = Vec::<u8>::new();
    loop {
        let frame = response.body_mut().frame().await.unwrap().unwrap();
        frame.trailers_ref().and_then(Status::from_header_map).map_or(Ok(()), Err)?;
        bytes.extend_from_slice(frame.data_ref().unwrap());
        if let [_, a, b, c, d, ref message @ ..] = bytes[..]
            && message.len() == u32::from_be_bytes([a, b, c, d]) as usize
        {
            return Ok(message.to_vec());
        }
    }
}

#[test]
fn doctor_names_an_envoy_whose_token_is_rejected() {
    let server = start_server("");
    let token = json!({"ServiceIdentities": [{"ServiceName": "api"}]}).to_string();
    let token = server.request_json("PUT", "/v1/acl/token", &token).unwrap();
    let read = |datacenter: &str| {
        let request = json!({
            "Token": token["SecretID"], "Datacenter": datacenter,
            "MaxQueryTime": 600_000_000_000_u64,
            "Match": {"Type": "destination", "Entries": [{"Name": "api"}]},
        });
        Session::new(&server).call("Intention.Match", &request)
    };
    let report = || server.request_json("GET", "/v1/operator/doctor", "").unwrap().to_string();
    read("").unwrap();
    let path = format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap());
    server.request_json("DELETE", &path, "").unwrap();

    // Only a request without a datacenter configures an Envoy.
    assert_eq!(read("dc1").unwrap_err(), "ACL not found");
    assert!(!report().contains("failure.proxy-token"));
    assert_eq!(read("").unwrap_err(), "ACL not found");
    let report = report();
    assert!(report.contains("failure.proxy-token"), "{report}");
    assert!(report.contains("Envoy of api at 127.0.0.1"), "{report}");
}

#[test]
fn upstream_settings_have_the_shape_of_the_agents_version() {
    let server = start_server("");
    write_entry(&server, &json!({"Kind": "service-defaults", "Name": "db", "Protocol": "grpc"}));
    let shapes = [
        ("UpstreamIDs", json!({"ID": "db"}), "UpstreamIDConfigs", "UpstreamConfigs"),
        (
            "UpstreamServiceNames",
            json!({"ServiceName": {"Name": "db"}, "Peer": ""}),
            "UpstreamConfigs",
            "UpstreamIDConfigs",
        ),
    ];
    for (field, upstream, present, absent) in shapes {
        let request = json!({"Token": "root", "Name": "web", field: [upstream]});
        let response =
            Session::new(&server).call("ConfigEntry.ResolveServiceConfig", &request).unwrap();
        assert_eq!(
            response[0][present],
            json!([{"Upstream": upstream, "Config": {"protocol": "grpc"}}])
        );
        assert_eq!(response[0].get(absent), None);
    }
}

#[test]
fn intentions_are_rewritten_only_where_the_agent_enforces_them() {
    let server = start_server("");
    write_entry(
        &server,
        &json!({"Kind": "service-intentions", "Name": "db", "Sources": [
            {"Name": "api", "Action": "allow"}, {"Name": "web", "Namespace": "team", "Action": "allow"},
        ]}),
    );
    let sources = |token: &str, datacenter: &str, seconds: u64| {
        let request = json!({
            "Token": token, "Datacenter": datacenter, "MaxQueryTime": seconds * 1_000_000_000,
            "Match": {"Type": "destination", "Entries": [{"Name": "db"}]},
        });
        Session::new(&server).call("Intention.Match", &request).map(|response| {
            let rows = response["Matches"][0].as_array().unwrap();
            rows.iter().map(|row| row["SourceName"].clone()).collect::<Value>()
        })
    };
    for (datacenter, seconds, expected) in [
        ("", 600, json!(["api", "*"])),
        ("dc1", 600, json!(["api"])),
        ("dc1", 0, json!(["api", "web"])),
    ] {
        assert_eq!(sources("root", datacenter, seconds), Ok(expected));
        assert!(sources("", datacenter, seconds).unwrap_err().contains("Permission denied"));
    }
}

#[tokio::test]
async fn a_peering_is_established_read_and_deleted_only_with_a_token() {
    let acceptor = start_server("");
    let spec = AgentSpec::new(&acceptor.spec.binary, "dialer", "dc2");
    let dialer = Agent::start(&Scratch::new("dialer").unwrap(), spec).unwrap();
    let method = |name: &str| format!("internal.peering.PeeringService/{name}");
    let east = message(&[(1, b"east")]);
    for name in [
        "GenerateToken",
        "PeeringRead",
        "PeeringDelete",
        "TrustBundleRead",
        "TrustBundleListByService",
    ] {
        let status = grpc(&acceptor, &method(name), "", &east).await.unwrap_err();
        assert!(status.message().contains("Permission denied"), "{name}: {status}");
        let status = grpc(&acceptor, &method(name), "root", &east[..3]).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
    }
    let token = grpc(&acceptor, &method("GenerateToken"), "root", &east).await.unwrap();
    let request = message(&[(1, b"west"), (2, text_at(&token, &[1]).as_bytes())]);
    grpc(&dialer, &method("Establish"), "", &request).await.unwrap();
    acceptor.wait_for("/v1/peering/east", "roots", |it| it["PeerCAPems"].is_array());
    let list = grpc(&acceptor, &method("PeeringList"), "root", &[]).await.unwrap();
    assert_eq!(text_at(&list, &[1, 17, 2]), "dc2");
    let bundle = grpc(&acceptor, &method("TrustBundleRead"), "root", &east).await.unwrap();
    let roots = dialer.request_json("GET", "/v1/connect/ca/roots", "").unwrap();
    assert_eq!(roots["TrustDomain"], text_at(&bundle, &[2, 1]));
    grpc(&acceptor, &method("PeeringDelete"), "root", &east).await.unwrap();
    let bundle = grpc(&acceptor, &method("TrustBundleRead"), "root", &east).await.unwrap();
    assert_eq!(fields(&bundle).count(), 0);
}

#[tokio::test]
async fn relayed_calls_are_authorized() {
    const DOMAIN: &str = "cccccccc-cccc-cccc-cccc-cccccccccccc.consul";
    let server = start_server("");
    let csr =
        pki::generate_service_csr(&format!("spiffe://{DOMAIN}/ns/default/dc/dc1/svc/web")).unwrap();
    let sign = message(&[(1, csr.csr_pem.as_bytes())]);
    let kind = message(&[(1, b"multicluster"), (2, b"v2"), (3, b"ExportedServices")]);
    let id = message(&[(2, b"mine"), (3, &kind)]);
    let data = message(&[(2, &message(&[(1, b"web")]))]);
    let write = message(&[(1, &message(&[(1, &id), (7, &data)]))]);
    let read = message(&[(1, &id)]);
    let denied = Code::PermissionDenied;
    for (method, request, code, path, expected) in [
        ("connectca.ConnectCAService/WatchRoots", vec![], Code::Unauthenticated, vec![2], DOMAIN),
        ("connectca.ConnectCAService/Sign", sign, denied, vec![2], "-----BEGIN CERTIFICATE"),
        ("resource.ResourceService/Write", write, denied, vec![1, 1, 2], "mine"),
        ("resource.ResourceService/Read", read, Code::NotFound, vec![1, 7, 2, 1], "web"),
    ] {
        assert_eq!(grpc(&server, method, "", &request).await.unwrap_err().code(), code, "{method}");
        let response = grpc(&server, method, "root", &request).await.unwrap();
        assert!(text_at(&response, &path).starts_with(expected), "{method}");
    }
    let login = grpc(&server, "acl.ACLService/Login", "", &message(&[(1, b"sso")])).await;
    assert_eq!(login.unwrap_err().message(), "auth method \"sso\" not found");
    let logout = grpc(&server, "acl.ACLService/Logout", "", &message(&[(1, b"root")])).await;
    assert_eq!(logout.unwrap_err().code(), denied);
}
