//! Tests that a request is applied only once when it is resent after a lost response.

use std::{collections::BTreeMap, net::Ipv4Addr, time::Duration};

use model::{
    ConfigEntry, PeeringToken, Secret,
    connect::CaSettings,
    intention::{IntentionChange, Service},
    peering::{GROUP_META_KEY, PeeringEnabled},
    tenancy::default_name,
};
use raft::rt;
use serde_json::json;

use super::*;
use crate::{Server, ServerOptions};

async fn server() -> Server {
    let server = Server::open(ServerOptions {
        node_name: "n".into(),
        node_id: "11111111-1111-1111-1111-111111111111".into(),
        locality: None,
        node_meta: BTreeMap::new(),
        datacenter: "dc1".into(),
        partition: default_name(),
        advertise: Ipv4Addr::LOCALHOST.into(),
        tagged_addresses: Default::default(),
        server_port: 8300,
        grpc_port: None,
        grpc_tls_port: Some(8503),
        peering_listeners: Vec::new(),
        container_addresses: Vec::new(),
        max_value_bytes: 0,
        kv_max_value_size: 512 << 10,
        max_write_cost: Some(32 << 20),
        session_ttl_min: Duration::from_secs(10),
        data_dir: None,
        cluster_id: None,
        ca: CaSettings::default(),
        denies_calls_by_default: false,
        autopilot: Default::default(),
        rpc_hold_timeout: Duration::from_secs(30),
        acl: model::acl::AclSettings::default(),
        peering: PeeringEnabled::On,
        connect: true,
        version: "1.22.0",
        metrics: Default::default(),
        links: crate::ClusterLinks::standalone(),
        bootstrap: crate::Bootstrap::Alone,
        raft_multiplier: 1,
        snapshot_schedule: Default::default(),
        auto_config: None,
        read_replica: false,
        reconnect_timeout: Duration::from_secs(72 * 3600),
        max_apply_version: None,
    });
    let server = server.await.unwrap();
    let deadline = rt::now() + Duration::from_secs(60);
    while server.store().ca_state().is_none() {
        assert!(rt::now() < deadline, "timed out waiting for the CA");
        tokio::task::yield_now().await;
    }
    server
}

async fn generate_test_token(server: &Server, request: RequestId) -> String {
    let params = GenerateToken {
        peer_name: "east".into(),
        partition: default_name(),
        meta: BTreeMap::new(),
        server_external_addresses: vec!["10.0.0.1:8503".to_owned()],
        expires_in: None,
        group: None,
    };
    let outcome =
        server.cluster().backend().operations.operate(request, None, params.into()).await.unwrap();
    GenerateToken::outcome(outcome).unwrap().token.expose().clone()
}

#[tokio::test]
async fn repeated_request_returns_same_peering_token() {
    let server = server().await;
    let (first, second) = (rt::request_id(), rt::request_id());
    let original = generate_test_token(&server, first).await;
    assert_eq!(generate_test_token(&server, first).await, original);
    let secret = |text: &str| PeeringToken::decode(text).unwrap().establishment_secret;
    let newer = generate_test_token(&server, second).await;
    assert!(
        !secret(&newer).constant_time_eq(&secret(&original)),
        "a different request ID must produce a different token"
    );
    server.shutdown().await;
}

/// An agent of an earlier release leaves the group in `Meta`.
#[tokio::test]
async fn leader_treats_the_group_in_meta_like_the_field() {
    let server = server().await;
    let requests = |name: &str, field: Option<&str>, in_meta: &str| {
        let meta = BTreeMap::from([(GROUP_META_KEY.into(), in_meta.into())]);
        let generate = |suffix: &str| GenerateToken {
            peer_name: format!("{name}{suffix}").into(),
            partition: default_name(),
            meta: meta.clone(),
            server_external_addresses: vec!["127.0.0.1:8503".to_owned()],
            expires_in: None,
            group: field.map(Into::into),
        };
        let grant =
            GrantPeerAccess { token: generate("-2"), access: Default::default(), dry_run: false };
        let establish = Establish {
            peer_name: name.into(),
            partition: default_name(),
            peering_token: Secret::default(),
            meta: meta.clone(),
            one_way: false,
            group: field.map(Into::into),
        };
        [Operation::from(generate("")), grant.into(), establish.into()]
    };
    let needs_mesh =
        |it: &Operation| format!("{:?}", it.required_permissions(&server.store())).contains("Mesh");
    assert!(requests("east", None, "shops").iter().all(needs_mesh));
    assert!(!requests("east", None, "").iter().any(needs_mesh));

    let operate = async |operation: Operation| {
        server.cluster().backend().operations.operate(rt::request_id(), None, operation).await
    };
    for conflict in requests("east", Some("banks"), "shops") {
        let error = operate(conflict).await.unwrap_err().to_string();
        assert!(error.contains(GROUP_META_KEY), "{error}");
    }
    for operation in requests("east", None, "shops").into_iter().take(2) {
        operate(operation).await.unwrap();
    }
    let query =
        state::query::PeerGroupGet { partition: default_name(), name: "group:shops".into() };
    let members = server.store().query(&query).unwrap().members;
    assert_eq!(members, Some(vec!["east".into(), "east-2".into()]));
    server.shutdown().await;
}

#[tokio::test]
async fn repeated_intention_create_is_idempotent() {
    let server = server().await;
    let entry = json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "web", "Action": "allow"}]});
    let ConfigEntry::ServiceIntentions(entry) = ConfigEntry::decode(&entry).unwrap() else {
        panic!("unexpected config entry kind");
    };
    let mut source = entry.sources[0].clone();
    source.legacy_id = "b40faaf3-34aa-349f-3cf2-f5d720240662".into();
    let change = IntentionChange::Create { destination: Service::in_default_tenancy("db"), source };
    let params = ChangeIntention(change);
    let request = rt::request_id();
    for _ in 0..2 {
        server
            .cluster()
            .backend()
            .operations
            .operate(request, None, params.clone().into())
            .await
            .unwrap();
    }
    server.shutdown().await;
}

/// Secrets are serialized for forwarding, but redacted in `Debug` output.
#[test]
fn serializes_secret_but_redacts_debug_output() {
    let params = Operation::from(Establish {
        peer_name: "east".into(),
        partition: default_name(),
        peering_token: Secret::new("hunter2".to_owned()),
        meta: BTreeMap::new(),
        one_way: false,
        group: None,
    });
    let bytes = rmp_serde::to_vec_named(&params).unwrap();
    let Operation::Establish(decoded) = rmp_serde::from_slice(&bytes).unwrap() else {
        panic!("unexpected operation");
    };
    assert_eq!(decoded.peering_token.expose(), "hunter2");
    assert!(!format!("{params:?}").contains("hunter2"));
}
