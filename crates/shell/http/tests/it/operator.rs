//! Tests the autopilot, Raft and keyring operator endpoints.

use serde_json::{Value, json};

use crate::cluster::Cluster;

const AUTOPILOT_CONFIG_PATH: &str = "/v1/operator/autopilot/configuration";

#[tokio::test(flavor = "multi_thread")]
async fn autopilot_config_starts_from_agent_config_and_supports_cas() {
    let cluster =
        Cluster::with_config("autopilot { min_quorum = 3 last_contact_threshold = \"1s\" }").await;
    let first =
        cluster.poll_until(AUTOPILOT_CONFIG_PATH, |response| response.status == 200).await.json();
    assert_eq!((&first["MinQuorum"], &first["LastContactThreshold"]), (&3.into(), &"1s".into()));
    assert_eq!(first["CleanupDeadServers"], true);
    let index = first["ModifyIndex"].as_u64().unwrap();

    let stale = cluster.put(&format!("{AUTOPILOT_CONFIG_PATH}?cas={}", index - 1), "{}").await;
    assert_eq!(stale.json(), json!(false));
    let current = format!("{AUTOPILOT_CONFIG_PATH}?cas={index}");
    let changed = cluster.put(&current, r#"{"MaxTrailingLogs": 500, "ModifyIndex": 1}"#).await;
    assert_eq!(changed.json(), json!(true));
    let second = cluster.get(AUTOPILOT_CONFIG_PATH).await.json();
    // Omitted fields reset to their defaults.
    assert_eq!((&second["MaxTrailingLogs"], &second["MinQuorum"]), (&500.into(), &0.into()));
    assert_eq!(second["CreateIndex"], first["CreateIndex"]);

    for (path, body, text) in [
        (
            format!("{AUTOPILOT_CONFIG_PATH}?cas=x"),
            "{}",
            "Error parsing cas value: strconv.ParseUint",
        ),
        (
            AUTOPILOT_CONFIG_PATH.to_owned(),
            r#"{"LastContactThreshold": "soon"}"#,
            r#"Error parsing autopilot config: "LastContactThreshold": time: invalid duration"#,
        ),
        (
            AUTOPILOT_CONFIG_PATH.to_owned(),
            r#"{"MinQorum": 1}"#,
            "Error parsing autopilot config: ",
        ),
    ] {
        let rejected = cluster.put(&path, body).await;
        assert!(rejected.status == 400 && rejected.body.starts_with(text), "{rejected:?}");
    }
    assert_eq!(cluster.get(AUTOPILOT_CONFIG_PATH).await.json(), second);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_server_is_healthy_and_cannot_be_removed() {
    let cluster = Cluster::with_config("node_name = \"s1\"").await;
    let health = cluster.get("/v1/operator/autopilot/health").await;
    let server = &health.json()["Servers"][0];
    assert_eq!((health.status, &health.json()["Healthy"]), (200, &true.into()));
    assert_eq!((&server["Name"], &server["SerfStatus"]), (&"s1".into(), &"alive".into()));
    assert!(server["LastTerm"].as_u64() > Some(0), "{server}");
    assert!(!server["StableSince"].as_str().unwrap().starts_with("1970"), "{server}");
    let id = server["ID"].as_str().unwrap();
    let state = cluster.get("/v1/operator/autopilot/state").await.json();
    assert_eq!((&state["Leader"], &state["Voters"]), (&id.into(), &json!([id])));
    assert_eq!(state["Servers"][id]["Status"], "leader");

    let raft = "/v1/operator/raft";
    let compared = cluster.call("PUT", &format!("{raft}/compare"), "").await;
    assert_eq!((compared.status, &compared.json()["Status"]), (200, &"incomplete".into()));
    let reason = "it is the only server";
    let only = json!([{"Name": "s1", "Status": "unknown", "Tables": [], "Reason": reason}]);
    assert_eq!(compared.json()["Servers"], only);
    for (method, path, status, text) in [
        ("DELETE", "peer".to_owned(), 400, "Must specify either ?id"),
        ("DELETE", "peer?id=a&address=b".to_owned(), 400, "Must specify only one of"),
        ("DELETE", "peer?id=x".to_owned(), 500, "id \"x\" was not found in the Raft configuration"),
        ("DELETE", format!("peer?id={id}"), 500, "need at least one voter in configuration"),
        ("POST", "transfer-leader".to_owned(), 500, "cannot find peer"),
        ("POST", format!("transfer-leader?id={id}"), 500, "cannot transfer leadership to itself"),
        ("POST", "transfer-leader?id=x".to_owned(), 500, "Could not find address for server id x"),
    ] {
        let rejected = cluster.call(method, &format!("{raft}/{path}"), "").await;
        assert!(
            rejected.status == status && rejected.body.starts_with(text),
            "{path}: {rejected:?}"
        );
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keyring_operations_apply_to_lan_and_wan() {
    const KEYRING_PATH: &str = "/v1/operator/keyring";
    const OLD_GOSSIP_KEY: &str = "d8wu8CSUrqgtjVsvcBPmhQ==";
    const NEW_GOSSIP_KEY: &str = "qxycTi/SsePj/TZzCBmNXw==";
    let cluster =
        Cluster::with_config(&format!("encrypt = \"{OLD_GOSSIP_KEY}\" node_name = \"s1\"")).await;
    let change = async |method: &str, key: &str| {
        cluster.call(method, KEYRING_PATH, &json!({"Key": key}).to_string()).await
    };
    assert_eq!(change("POST", NEW_GOSSIP_KEY).await.status_and_body(), (200, ""));
    let rejected = change("DELETE", OLD_GOSSIP_KEY).await;
    let primary = "Removing the primary key is not allowed";
    let expected = format!(
        "4 errors occurred:\n\t* WAN error: 1/1 nodes reported failure\n\t* s1.dc1: {primary}\n\
         \t* dc1 (LAN) error: 1/1 nodes reported failure\n\t* s1: {primary}\n\n"
    );
    assert_eq!(rejected.status_and_body(), (500, &*expected));
    assert_eq!(change("PUT", NEW_GOSSIP_KEY).await.status, 200);
    let listed = cluster.get(KEYRING_PATH).await.json();
    let pool = |wan: bool| {
        json!({
            "WAN": wan, "Datacenter": "dc1", "Segment": "", "Keys": {OLD_GOSSIP_KEY: 1, NEW_GOSSIP_KEY: 1},
            "PrimaryKeys": {NEW_GOSSIP_KEY: 1}, "NumNodes": 1,
        })
    };
    assert_eq!(listed, json!([pool(true), pool(false)]));
    assert_eq!(change("DELETE", OLD_GOSSIP_KEY).await.status, 200);
    let local = cluster.get(&format!("{KEYRING_PATH}?local-only=true")).await.json();
    assert_eq!(
        (local.as_array().map(Vec::len), &local[0]["Keys"]),
        (Some(1), &json!({NEW_GOSSIP_KEY: 1}))
    );
    let short = change("POST", "short").await;
    assert!(short.body.contains("WAN error: illegal base64 data at input byte 4"), "{short:?}");
    let relays = cluster.get(&format!("{KEYRING_PATH}?relay-factor=9")).await;
    let range = "Invalid relay-factor: Relay factor must be in range: [0, 5]";
    assert_eq!(relays.status_and_body(), (400, range));
    cluster.agent.shutdown().await;

    let cluster = Cluster::with_config("").await;
    let none = cluster.get(KEYRING_PATH).await;
    assert!(none.body.contains("Keyring is empty (encryption not enabled)"), "{none:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_applies_autopilot_config_from_consul_snapshot() {
    let cluster = Cluster::with_config("autopilot { min_quorum = 3 }").await;
    let before =
        cluster.poll_until(AUTOPILOT_CONFIG_PATH, |response| response.status == 200).await.json();
    let archive = include_bytes!("../../../../pure/state/tests/archives/1.22-accepts.snap");
    let request = http::Request::put("/v1/snapshot").body(archive.to_vec().into()).unwrap();
    let restored = cluster.send(request).await;
    assert_eq!(restored.status, 200, "{restored:?}");
    let after = cluster.get(AUTOPILOT_CONFIG_PATH).await.json();
    // Restoring a Consul snapshot applies the autopilot settings that it contains.
    assert_eq!((&before["MinQuorum"], &after["MinQuorum"]), (&3.into(), &0.into()));
    assert_eq!(after["LastContactThreshold"], "200ms");
    let warning = restored.headers.get("x-consul-warning").cloned().unwrap_or_default();
    assert!(!warning.contains("autopilot"), "{warning}");
    assert_ne!(after["CreateIndex"], Value::Null);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_import_quota_is_a_bad_request() {
    let cluster = Cluster::with_config("").await;
    for (body, cause) in
        [("null", "is null"), (r#"{"Default": {"MaxBytesPerSecond": 1}}"#, "use at least 65536")]
    {
        let response = cluster.put("/v1/operator/import-quota", body).await;
        assert_eq!(response.status, 400, "{body}");
        assert!(response.body.contains(cause), "{}", response.body);
    }
}
