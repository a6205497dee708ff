//! Tests the leaf certificate and plan endpoints used by proxies.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::Cluster;

const LEAF_PATH: &str = "/v1/agent/connect/ca/leaf/web";

#[tokio::test(flavor = "multi_thread")]
async fn leaf_is_cached_until_root_rotation() {
    let cluster = Cluster::with_config("").await;
    let first = cluster.get(LEAF_PATH).await;
    let leaf = first.json();
    assert_eq!((first.status, &leaf["Service"]), (200, &json!("web")), "{first:?}");
    assert!(leaf["ServiceURI"].as_str().unwrap().ends_with(".consul/ns/default/dc/dc1/svc/web"));
    let pem = |field: &str| leaf[field].as_str().unwrap().to_owned();
    assert!(pem("CertPEM").starts_with("-----BEGIN CERTIFICATE-----\n"));
    assert!(pem("PrivateKeyPEM").starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
    let key = model::Secret::new(pem("PrivateKeyPEM"));
    let identity = pki::ServiceIdentity::new(&pem("CertPEM"), &key).unwrap();
    assert_eq!(identity.uri(), leaf["ServiceURI"]);
    assert_eq!(cluster.get(LEAF_PATH).await.json(), leaf);

    // A blocking query returns the renewed certificate.
    let blocked = format!("{LEAF_PATH}?index={}&wait=60s", first.index());
    let rotated =
        json!({"Provider": "consul", "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": 384}});
    let (woken, renewed) = tokio::join!(cluster.get(&blocked), async {
        let put = cluster.put("/v1/connect/ca/configuration", &rotated.to_string()).await;
        assert_eq!(put.status, 200, "{put:?}");
        cluster.get(LEAF_PATH).await
    });
    assert_eq!(woken.json(), renewed.json());
    assert_ne!(renewed.json()["SerialNumber"], leaf["SerialNumber"]);
    assert_ne!(renewed.index(), first.index());
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_tracks_registration_and_intentions() {
    let cluster = Cluster::with_config("").await;
    let path = "/v1/agent/connect/plan/web-sidecar-proxy";
    let none = cluster.get(path).await;
    assert_eq!(none.status, 404, "{none:?}");
    let web = json!({"Name": "web", "Port": 80, "Connect": {"SidecarService": {
        "Port": 21500, "Proxy": {"Upstreams": [{"DestinationName": "db", "LocalBindPort": 9191}]},
    }}});
    assert_eq!(cluster.put("/v1/agent/service/register", &web.to_string()).await.status, 200);
    let plan = cluster.get(path).await;
    let plan_json = plan.json();
    assert_eq!(
        (&plan_json["Service"], &plan_json["Inbound"]["Listen"]["Port"]),
        (&json!("web"), &json!(21500))
    );
    assert_eq!(plan_json["Upstreams"][0]["Obstacle"], "NoInstance");

    let exact = "/v1/connect/intentions/exact?source=api&destination=web";
    let blocked = async |from: u64| {
        let mut index = from;
        loop {
            let next = cluster.get(&format!("{path}?index={index}&wait=60s")).await;
            if next.json()["Inbound"]["Rules"] != json!([]) {
                return next.json();
            }
            index = next.index();
        }
    };
    let (next, _) =
        tokio::join!(blocked(plan.index()), cluster.put(exact, r#"{"Action": "deny"}"#));
    assert_eq!(next["Inbound"]["Rules"][0]["Source"]["Name"], "api");

    // A proxy can also post its own configuration.
    let mut sidecar = json!({
        "Service": "web", "Tenancy": next["Tenancy"], "Listen": null,
        "Application": next["Inbound"]["Application"],
        "ApplicationTimeout": next["Inbound"]["ApplicationTimeout"],
        "HandshakeTimeout": next["Inbound"]["HandshakeTimeout"], "Upstreams": [],
    });
    let posted = cluster.call("POST", "/v1/agent/connect/plan", &sidecar.to_string()).await;
    assert_eq!((posted.status, &posted.json()["Inbound"]), (200, &Value::Null));
    sidecar["Service"] = json!(1);
    let rejected = cluster.call("POST", "/v1/agent/connect/plan", &sidecar.to_string()).await;
    assert_eq!(rejected.status, 400, "{rejected:?}");
    tokio::time::timeout(Duration::from_secs(60), cluster.agent.shutdown()).await.unwrap();
}
