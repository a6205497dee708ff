//! Tests peering behaviour that differs from Consul, such as extra headers, warnings and `?peer=`
//! on every read.

use serde_json::{Value, json};

use crate::cluster::Cluster;

/// Starts two peered clusters: `beta` imports `web` from `alpha`, under the peer name `east`.
pub(crate) async fn start_peered_clusters() -> (Cluster, Cluster) {
    let (alpha, beta) = (
        Box::pin(Cluster::start_matching_fixtures("alpha")).await,
        Box::pin(Cluster::start_matching_fixtures("beta")).await,
    );
    let service =
        r#"{"Name":"web","Port":80,"Tags":["t"],"Check":{"TTL":"10m","Status":"passing"}}"#;
    assert_eq!(alpha.put("/v1/agent/service/register", service).await.status, 200);
    let token = alpha.call("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#).await.json();
    let body = json!({"PeerName": "east", "PeeringToken": token["PeeringToken"]});
    let established = beta.call("POST", "/v1/peering/establish", &body.to_string()).await;
    assert_eq!((established.status, established.json()), (200, json!({})), "{established:?}");
    let entry = json!({"Kind": "exported-services",
        "Services": [{"Name": "web", "Consumers": [{"Peer": "west"}]}]});
    assert_eq!(alpha.put("/v1/config", &entry.to_string()).await.json(), json!(true));
    beta.poll_until("/v1/health/service/web?peer=east", |response| response.body.contains("web"))
        .await;
    (alpha, beta)
}

#[tokio::test(flavor = "multi_thread")]
async fn all_reads_honor_peer_parameter() {
    let (alpha, beta) = start_peered_clusters().await;
    // Wait for the verification round trip, which completes shortly after the imported rows arrive.
    let peer_health_path = "/v1/health/service/?peer=east";
    beta.poll_until(peer_health_path, |response| {
        response.headers.get("x-consul-peer-freshness").is_some_and(|kind| kind == "verified")
    })
    .await;
    let all = beta.get(peer_health_path).await;
    assert_eq!(all.json()[0]["Service"]["Service"], "web");
    assert_eq!(all.headers["x-consul-peer-state"], "ACTIVE");
    assert!(all.headers["x-consul-peer-age-ms"].parse::<u64>().unwrap() < 60_000);
    let none = beta.get("/v1/health/service/?peer=nobody").await;
    assert_eq!(none.status_and_body(), (404, "Peering not found for \"nobody\""));
    let tagged = beta.get("/v1/health/service/?peer=east&tag=none").await;
    assert_eq!(tagged.json(), json!([]));

    let rows = |path: &'static str| async { beta.get(path).await.json() };
    let all_from_alpha =
        |rows: &Value| rows.as_array().unwrap().iter().all(|row| row["Node"] == "alpha-node");
    for path in [
        "/v1/catalog/nodes?peer=east",
        "/v1/health/node/alpha-node?peer=east",
        "/v1/health/checks/web?peer=east",
        "/v1/health/state/any?peer=east",
    ] {
        let found = rows(path).await;
        assert!(
            found.as_array().is_some_and(|rows| !rows.is_empty()) && all_from_alpha(&found),
            "{path}: {found}"
        );
    }
    assert_eq!(rows("/v1/catalog/services?peer=east").await, json!({"web": ["t"]}));
    assert_eq!(rows("/v1/catalog/node/alpha-node?peer=east").await["Node"]["PeerName"], "east");
    // Imported services do not appear in local queries.
    assert_eq!(rows("/v1/catalog/service/web").await, json!([]));
    assert_eq!(rows("/v1/catalog/node/alpha-node").await, Value::Null);

    let imported = beta.get("/v1/imported-services").await;
    assert_eq!(imported.json(), json!([{"Service": "web", "SourcePeer": "east"}]));
    let path = format!("/v1/imported-services?index={}&wait=60s", imported.index());
    let (woken, deleted) = tokio::join!(
        beta.get(&path),
        alpha.call("DELETE", "/v1/config/exported-services/default", "")
    );
    assert_eq!(deleted.json(), json!({}));
    assert_eq!(woken.json(), json!([]));
    for cluster in [alpha, beta] {
        cluster.agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_fail_when_peering_is_disabled() {
    let cluster = Cluster::with_config("peering { enabled = false }").await;
    for (method, path, body) in [
        ("GET", "/v1/peerings", ""),
        ("GET", "/v1/peering/a", ""),
        ("DELETE", "/v1/peering/a", ""),
        ("POST", "/v1/peering/token", r#"{"PeerName":"a"}"#),
    ] {
        let response = cluster.call(method, path, body).await;
        assert_eq!(response.status, 500, "{path}");
        assert!(
            response.body.starts_with("peering must be enabled to use this endpoint"),
            "{response:?}"
        );
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn warns_when_token_address_has_no_listener() {
    let acceptor = Cluster::with_config("advertise_addr = \"198.51.100.7\"").await;
    let request = r#"{"PeerName":"west"}"#;
    let response = acceptor.call("POST", "/v1/peering/token", request).await;
    assert_eq!(response.status, 200, "{response:?}");
    let warning = &response.headers["x-consul-warning"];
    let port = acceptor.agent.config().ports.grpc_tls.unwrap();
    let expected = format!(
        "the token contains 198.51.100.7:{port}, but this server listens for peers only on 127.0.0.1:{port}; "
    );
    assert!(warning.starts_with(&expected), "{warning}");
    assert!(warning.contains("-server-external-addresses"), "{warning}");
    // No warning for an explicit external address, which may be a proxy.
    let request = r#"{"PeerName":"west","ServerExternalAddresses":["lb.example.com:8503"]}"#;
    let response = acceptor.call("POST", "/v1/peering/token", request).await;
    assert_eq!((response.status, response.headers.get("x-consul-warning")), (200, None));

    let wildcard_bound =
        Cluster::with_config("advertise_addr = \"198.51.100.7\" client_addr = \"0.0.0.0\"").await;
    let response = wildcard_bound.call("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#).await;
    assert_eq!((response.status, response.headers.get("x-consul-warning")), (200, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn warns_on_export_of_unknown_service_or_peer() {
    let cluster = Cluster::with_config("").await;
    assert_eq!(cluster.put("/v1/agent/service/register", r#"{"Name":"web"}"#).await.status, 200);
    assert_eq!(
        cluster.call("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#).await.status,
        200
    );
    let export = async |service: &str, peer: &str| {
        let entry = json!({"Kind": "exported-services",
            "Services": [{"Name": service, "Consumers": [{"Peer": peer}]}]});
        let response = cluster.put("/v1/config", &entry.to_string()).await;
        assert_eq!((response.status, response.json()), (200, json!(true)));
        response.headers.get("x-consul-warning").cloned().unwrap_or_default()
    };
    assert_eq!(export("web", "west").await, "");
    let text = "no service \"weeb\" is registered; did you mean web?";
    assert_eq!(export("weeb", "west").await, text);
    assert_eq!(export("web", "wset").await, "there is no peering \"wset\"; did you mean west?");

    let imported = cluster.get("/v1/catalog/services?peer=wset").await;
    assert_eq!((imported.status, imported.json()), (200, json!({})));
    assert_eq!(imported.headers["x-consul-warning"], "there is no peering \"wset\"");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_external_address_without_port() {
    let cluster = Cluster::with_config("").await;
    let request = r#"{"PeerName":"west","ServerExternalAddresses":["lb.example.com"]}"#;
    let response = cluster.call("POST", "/v1/peering/token", request).await;
    assert_eq!(response.status, 500, "{response:?}");
    assert!(
        response
            .body
            .starts_with("\"lb.example.com\" in ServerExternalAddresses is not a host:port")
    );
    assert_eq!(cluster.get("/v1/peerings").await.json(), json!([]));
    cluster.agent.shutdown().await;
}

/// Verifies that `curl -f` on `/v1/health/service/?peer=NAME` works as a health check of the
/// peering.
#[tokio::test(flavor = "multi_thread")]
async fn health_without_service_name_reports_peering_status() {
    let (alpha, beta) = start_peered_clusters().await;
    let check = "/v1/health/service/?peer=east";
    assert_eq!(beta.get(check).await.status, 200);
    alpha.agent.shutdown().await;
    let lost = beta.poll_until(check, |response| response.status != 200).await;
    assert_eq!(lost.status, 503);
    assert!(lost.body.starts_with("peering east is FAILING: "), "{lost:?}");
    assert_eq!(lost.body.trim_end().lines().count(), 1);
    // Data that was already imported is still served.
    let served = beta.get("/v1/health/service/web?peer=east").await;
    assert!(served.status == 200 && served.body.contains("web"), "{served:?}");
    beta.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_peerings_with_trailing_slash_and_across_partitions() {
    let cluster = Cluster::with_config("").await;
    assert_eq!(cluster.put("/v1/partition", r#"{"Name":"team"}"#).await.status, 200);
    for partition in ["default", "team"] {
        // `Peer` is an alias for `PeerName`.
        let body = json!({"Peer": "west", "Partition": partition}).to_string();
        assert_eq!(cluster.call("POST", "/v1/peering/token", &body).await.status, 200);
    }
    let count = |response: &crate::cluster::TestResponse| response.json().as_array().unwrap().len();
    for (path, expected) in [
        ("/v1/peerings", 1),
        ("/v1/peerings/", 1),
        ("/v1/peerings?partition=team", 1),
        ("/v1/peerings?partition=*", 2),
    ] {
        assert_eq!(count(&cluster.get(path).await), expected, "{path}");
    }
    assert_eq!(cluster.get("/v1/peerings/west").await.status, 404);
    let both = r#"{"Peer":"west","PeerName":"east"}"#;
    for path in ["/v1/peering/token", "/v1/peering/establish"] {
        let rejected = cluster.call("POST", path, both).await;
        assert_eq!(rejected.status, 400);
        assert!(
            rejected.body.contains("PeerName") && rejected.body.contains("Peer"),
            "{rejected:?}"
        );
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_lists_plaintext_port_last_if_reachable() {
    for (settings, ports) in [("", 1), ("client_addr = \"0.0.0.0\"", 2)] {
        let cluster =
            Cluster::with_config(&format!("advertise_addr = \"198.51.100.7\" {settings}")).await;
        let response = cluster.call("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#).await;
        let token = response.json()["PeeringToken"].as_str().unwrap().to_owned();
        let token = model::PeeringToken::decode(&token).unwrap();
        let config = &cluster.agent.config().ports;
        let all = [config.grpc_tls, config.grpc];
        let expected: Vec<String> =
            all.iter().flatten().take(ports).map(|port| format!("198.51.100.7:{port}")).collect();
        assert_eq!(token.server_addresses, expected);
        cluster.agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wan_address_appears_in_token_and_catalog() {
    let settings = "advertise_addr_wan = \"198.51.100.7\" advertise_addr_ipv6 = \"2001:db8::7\"";
    let cluster = Cluster::with_config(settings).await;
    let response = cluster.call("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#).await;
    let token = response.json()["PeeringToken"].as_str().unwrap().to_owned();
    let port = cluster.agent.config().ports.grpc_tls.unwrap();
    let addresses = model::PeeringToken::decode(&token).unwrap().server_addresses;
    assert_eq!(addresses, [format!("198.51.100.7:{port}")]);
    let servers = cluster.get("/v1/catalog/service/consul").await.json();
    assert_eq!(
        servers[0]["TaggedAddresses"],
        json!({"lan": "127.0.0.1", "lan_ipv4": "127.0.0.1", "lan_ipv6": "2001:db8::7",
            "wan": "198.51.100.7", "wan_ipv4": "198.51.100.7"})
    );
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn warns_on_loopback_token_and_rejects_self_dial() {
    let (dialer, acceptor) = (
        Cluster::start_matching_fixtures("alpha").await,
        Cluster::start_matching_fixtures("beta").await,
    );
    let response = acceptor.call("POST", "/v1/peering/token", r#"{"PeerName":"west"}"#).await;
    let warning = &response.headers["x-consul-warning"];
    assert!(warning.contains("which no other machine can reach"), "{warning}");
    // Point the token at the dialer's own port, as happens when two hosts use the same loopback
    // address and port.
    let text = response.json()["PeeringToken"].as_str().unwrap().to_owned();
    let mut token = model::PeeringToken::decode(&text).unwrap();
    let port = dialer.agent.config().ports.grpc_tls.unwrap();
    token.server_addresses = vec![format!("127.0.0.1:{port}")];
    let body = json!({"PeerName": "east", "PeeringToken": token.encode()}).to_string();
    let rejected = dialer.call("POST", "/v1/peering/establish", &body).await;
    assert_eq!(rejected.status, 500);
    assert!(rejected.body.contains("this address belongs to this server"), "{rejected:?}");
    for cluster in [dialer, acceptor] {
        cluster.agent.shutdown().await;
    }
}
