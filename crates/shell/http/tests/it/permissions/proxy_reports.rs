//! The proxies whose status an agent's token can affect.

use std::time::Duration;

use model::{
    Caller, Secret,
    mesh::proxy_status::{ConfigState, ProxyStatus},
};
use serde_json::json;
use server::{ReportProxies, RpcError};

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};

#[tokio::test(flavor = "multi_thread")]
async fn agent_token_cannot_change_or_evict_the_status_of_another_node() {
    let fixture = DefaultDenyCluster::start().await;
    let mut callers = Vec::new();
    for node in ["n2", "n3"] {
        let gateway = json!({"Service": "gateway", "Kind": "mesh-gateway", "Port": 8443});
        let body = json!({"Node": node, "Address": "127.0.0.2", "Service": gateway}).to_string();
        let put = fixture.call("PUT", "/v1/catalog/register", body, Some(MANAGEMENT_TOKEN)).await;
        assert_eq!(put.status, 200, "{put:?}");
        let rules = format!("node \"{node}\" {{ policy = \"write\" }}");
        let secret = fixture.create_token(node, &rules, json!({})).await;
        callers.push(Caller::Client(Some(Secret::new(secret))));
    }
    let report = async |caller: &Caller, node: &str, ids: &[String], status: &ProxyStatus| {
        let proxies = ids.iter().map(|id| ("default".into(), id.as_str().into(), status.clone()));
        let report = ReportProxies {
            partition: "default".into(),
            node: node.into(),
            valid_for: Duration::from_secs(600),
            proxies: proxies.collect(),
            traffic: Vec::new(),
        };
        Box::pin(fixture.agent.cluster().operate(caller, report)).await
    };
    let (n2, n3, gateway) = (&callers[0], &callers[1], ["gateway".to_owned()]);
    let current = ProxyStatus { state: ConfigState::Current, ..ProxyStatus::default() };
    report(n2, "n2", &gateway, &current).await.unwrap();
    for caller in [n3, &Caller::ANONYMOUS] {
        let result = report(caller, "n2", &gateway, &ProxyStatus::default()).await;
        assert!(matches!(result, Err(RpcError::PermissionDenied(_))), "{result:?}");
    }

    // These reports are larger than the table.
    let texts = vec!["a".repeat(ProxyStatus::MAX_TEXT_BYTES); ProxyStatus::MAX_WARNINGS];
    let large = ProxyStatus { warnings: texts.clone(), hidden_upstreams: texts, ..current.clone() };
    for batch in 0..9 {
        let ids = (0..ReportProxies::MAX_PROXIES).map(|id| format!("{batch}-{id}"));
        report(n3, "n3", &ids.collect::<Vec<_>>(), &large).await.unwrap();
    }
    report(n3, "n3", &gateway, &current).await.unwrap();
    let path = "/v1/connect/proxy-status";
    let list = fixture.call("GET", path, String::new(), Some(MANAGEMENT_TOKEN)).await.json();
    let statuses: Vec<_> = list.as_array().unwrap().iter().map(|one| &one["Status"]).collect();
    assert_eq!(statuses, ["ok", "ok"], "{list}");
    fixture.agent.shutdown().await;
}
