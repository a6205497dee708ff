//! Runs the authorization test cases of the `mesh` crate (`calls.json`) against the HTTP API.

use model::Caller;
use serde_json::{Value, json};
use state::{Accepted, Command};

use crate::cluster::Cluster;

const CASES_JSON: &str = include_str!("../../../../pure/mesh/tests/data/calls.json");
const CLUSTERS: [&str; 4] = ["home", "east", "west", "nowhere"];

async fn authorize(cluster: &Cluster, uri: &str) -> crate::cluster::TestResponse {
    let body = json!({"Target": "db", "ClientCertURI": uri, "ClientCertSerial": "01"});
    cluster.call("POST", "/v1/agent/connect/authorize", &body.to_string()).await
}

/// Creates a peering that has a trust bundle but no stream.
async fn create_peering(cluster: &Cluster, name: &str) {
    let row = json!({"ID": name, "Name": name, "Partition": "default", "State": "PENDING"});
    let generate =
        json!({"PeeringGenerate": {"peering": {"peering": row}, "establishment": "none"}});
    apply_command(cluster, &generate).await;
    let begun = apply_command(cluster, &json!({"ImportBegin": {"id": name}})).await;
    let Accepted::Index(epoch) = begun else { panic!("{begun:?}") };
    apply_command(
        cluster,
        &json!({"TrustBundlePut": {"id": name, "epoch": epoch, "bundle": {
            "TrustDomain": format!("{name}.consul"), "PeerName": name, "Partition": "default",
            "RootPEMs": [format!("{name} root")], "ExportedPartition": "",
        }}}),
    )
    .await;
}

async fn apply_command(cluster: &Cluster, command: &Value) -> Accepted {
    let command: Command = serde_json::from_value(command.clone()).unwrap();
    cluster.agent.cluster().command(&Caller::Server, command).await.unwrap()
}

/// Converts a SPIFFE ID to a `?source=` value. Returns `None` if the ID cannot be expressed that
/// way, for example because it names a partition.
fn source_param(uri: &str) -> Option<String> {
    let (host, path) = uri.strip_prefix("spiffe://")?.split_once('/')?;
    let name = path.rsplit('/').next()?;
    match host {
        _ if path.starts_with("ap/") => None,
        "{home}" => Some(name.to_owned()),
        peer => Some(format!("peer:{}/{name}", peer.trim_matches(['{', '}']))),
    }
}

/// Covers mesh/E-17.
#[tokio::test(flavor = "multi_thread")]
async fn authorization_matches_shared_case_table() {
    let table: Value = serde_json::from_str(CASES_JSON).unwrap();
    for group in table["groups"].as_array().unwrap() {
        let policy = group["policy"].as_str();
        let policy = policy
            .map(|policy| format!("default_intention_policy = \"{policy}\""))
            .unwrap_or_default();
        let cluster = Cluster::with_config(&policy).await;
        create_peering(&cluster, "east").await;
        create_peering(&cluster, "west").await;
        let export = json!({"Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "db", "Consumers": [{"Peer": "east"}]}]});
        for entry in [&export].into_iter().chain(group["entries"].as_array().unwrap()) {
            let put = cluster.put("/v1/config", &entry.to_string()).await;
            assert_eq!(put.json(), json!(true), "{entry}");
        }
        let roots = cluster.get("/v1/connect/ca/roots").await.json();
        let home = roots["TrustDomain"].as_str().unwrap();
        for call in group["calls"].as_array().unwrap() {
            let pattern = call["caller"].as_str().unwrap();
            let uri = CLUSTERS.iter().fold(pattern.to_owned(), |uri, name| {
                let domain = format!("{name}.consul");
                uri.replace(&format!("{{{name}}}"), if *name == "home" { home } else { &domain })
            });
            let context = format!("{}: {call}", group["name"]);
            let response = authorize(&cluster, &uri).await.json();
            assert_eq!(response["Authorized"], call["allowed"], "{context}: {response}");
            let reason = response["Reason"].as_str().unwrap();
            assert!(reason.starts_with(call["reason"].as_str().unwrap()), "{context}: {response}");
            if let Some(source) = source_param(pattern) {
                let path =
                    format!("/v1/connect/intentions/check?source={source}&destination=db&explain");
                let check = cluster.get(&path).await.json();
                assert_eq!(check["Allowed"], call["allowed"], "{context}: {check}");
                let matched_intention = check["Intentions"][0].as_str();
                let is_matched = check["Reason"].as_str().unwrap().starts_with("Matched");
                assert!(
                    !is_matched || reason.ends_with(matched_intention.unwrap()),
                    "{context}: {check}"
                );
            }
        }
        for case in group["requests"].as_array().into_iter().flatten() {
            let source = source_param(case["caller"].as_str().unwrap()).unwrap();
            let query = format!("source={source}&destination=db&explain{}", request_params(case));
            let check = cluster.get(&format!("/v1/connect/intentions/check?{query}")).await.json();
            assert_eq!(check["Allowed"], case["allowed"], "{case}: {check}");
        }
        cluster.agent.shutdown().await;
    }
}

fn request_params(case: &Value) -> String {
    let (method, path) = case["request"].as_str().unwrap().split_once(' ').unwrap();
    let headers = case["headers"].as_array().into_iter().flatten();
    let headers = headers.map(|header| ("header", header.as_str().unwrap()));
    let param = |(name, value): (&str, &str)| {
        let encoded: Vec<String> = value.bytes().map(|byte| format!("%{byte:02X}")).collect();
        format!("&{name}={}", encoded.concat())
    };
    [("method", method), ("path", path)].into_iter().chain(headers).map(param).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn authorize_requires_service_certificate_uri() {
    let cluster = Cluster::with_config("").await;
    let roots = cluster.get("/v1/connect/ca/roots").await.json();
    let uri =
        format!("spiffe://{}/ns/default/dc/dc1/svc/web", roots["TrustDomain"].as_str().unwrap());
    let first = authorize(&cluster, &uri).await;
    assert_eq!((first.status, &*first.headers["x-cache"]), (200, "MISS"), "{first:?}");
    let second = authorize(&cluster, &uri).await;
    assert_eq!((&*second.headers["x-cache"], &*second.headers["age"]), ("HIT", "0"));
    for (body, text) in [
        (json!({}), "Target service must be specified"),
        (json!({"Target": "db"}), "ClientCertURI not a valid Connect identifier"),
        (
            json!({"Target": "db", "ClientCertURI": "spiffe://x/agent/server/dc/dc1"}),
            "ClientCertURI not a valid Service identifier",
        ),
        (
            json!({"Target": "db", "ClientCertURI": uri, "Request": {"Path": "admin"}}),
            "invalid path \"admin\"; start it with / and percent-encode it",
        ),
        (json!({"Nope": 1}), "Request decode failed: json: unknown field \"Nope\""),
    ] {
        let response = cluster.call("POST", "/v1/agent/connect/authorize", &body.to_string()).await;
        assert_eq!(response.status_and_body(), (400, text));
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subject_of_a_removed_host_is_denied_in_its_own_trust_domain() {
    let cluster = Cluster::with_config("default_intention_policy = \"allow\"").await;
    create_peering(&cluster, "east").await;
    let begun = apply_command(&cluster, &json!({"ImportBegin": {"id": "east"}})).await;
    let Accepted::Index(epoch) = begun else { panic!("{begun:?}") };
    let hosts = json!([["00000000000000e1", [], true]]);
    let put = json!({"PeerRemovalsPut": {"id": "east", "epoch": epoch, "hosts": hosts}});
    apply_command(&cluster, &put).await;
    let export = json!({"Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "db", "Consumers": [{"Peer": "east"}]}]});
    assert_eq!(cluster.put("/v1/config", &export.to_string()).await.json(), json!(true));
    let roots = cluster.get("/v1/connect/ca/roots").await.json();
    let home = roots["TrustDomain"].as_str().unwrap();
    for (domain, subject, is_allowed) in [
        ("east.consul", "CN=h-00000000000000e1", false),
        ("east.consul", "h-00000000000000e1", false),
        ("east.consul", "CN=h-00000000000000e2", true),
        ("east.consul", "", true),
        (home, "CN=h-00000000000000e1", true),
    ] {
        let uri = format!("spiffe://{domain}/ns/default/dc/dc1/svc/web");
        let body = json!({"Target": "db", "ClientCertURI": uri, "ClientCertSubject": subject});
        let response = cluster.call("POST", "/v1/agent/connect/authorize", &body.to_string()).await;
        assert_eq!(response.json()["Authorized"], is_allowed, "{body}");
    }
}
