//! Tests the calls of `consul-dataplane` with every ACL token, and with bad input.

use agent::Agent;
use config::AgentTokenKind;
use dns::{DomainName, RecordType, recurse::RecursorQuery};
use http::uri::PathAndQuery;
use model::{Caller, NodeService, Scope, Secret, catalog::Registration};
use serde_json::json;
use state::Command;
use tonic::{Code, Request, client::Grpc};
use tonic_prost::ProstCodec;
use wire::{
    Message,
    acl::{LOGIN, LOGOUT, LoginRequest, LogoutRequest},
    dataplane::{BOOTSTRAP_PARAMS, FEATURES, GetEnvoyBootstrapParamsRequest},
    dns::{Protocol, QUERY, QueryRequest, QueryResponse},
    serverdiscovery::{WATCH_SERVERS, WatchServersResponse},
};

use super::{methods::connect_channel, start_default_deny};
use crate::peering::{free_port, start_with};

const NODE_ID: &str = "0b7ac1d2-0000-4000-8000-000000000001";

/// Returns the first response message.
async fn call<R: Message + Default + 'static>(
    agent: &Agent,
    token: &str,
    path: &'static str,
    message: impl Message + 'static,
) -> Result<R, Code> {
    let mut client = Grpc::new(connect_channel(agent).await);
    client.ready().await.unwrap();
    let mut request = Request::new(message);
    request.metadata_mut().insert("x-consul-token", token.parse().unwrap());
    let response =
        client.server_streaming(request, PathAndQuery::from_static(path), ProstCodec::default());
    let mut messages = response.await.map_err(|status| status.code())?.into_inner();
    Ok(messages.message().await.unwrap().unwrap())
}

async fn code(
    agent: &Agent,
    token: &str,
    path: &'static str,
    message: impl Message + 'static,
) -> Code {
    call::<()>(agent, token, path, message).await.err().unwrap_or(Code::Ok)
}

async fn dns_code(agent: &Agent, token: &str, name: &str) -> u8 {
    let query = RecursorQuery::for_addresses(&DomainName::parse(name).unwrap(), RecordType::A, 1);
    let request = QueryRequest { msg: query.packet().to_vec(), protocol: Protocol::Udp.into() };
    call::<QueryResponse>(agent, token, QUERY, request).await.unwrap().msg[3] & 0xf
}

fn proxy(node_id: &str, node_name: &str, id: &str) -> GetEnvoyBootstrapParamsRequest {
    GetEnvoyBootstrapParamsRequest {
        node_id: node_id.into(),
        node_name: node_name.into(),
        proxy_id: id.into(),
        ..Default::default()
    }
}

async fn start() -> Agent {
    let agent = start_default_deny(r#"service "web" { policy = "read" }"#).await;
    let node = json!({"ID": NODE_ID, "Node": "pods", "Address": "127.0.0.2"});
    let registration = Registration {
        scope: Scope::default(),
        node: serde_json::from_value(node).unwrap(),
        skip_node_update: false,
        service: Some(NodeService::new("web".into(), "web".into())),
        checks: Vec::new(),
    };
    agent.cluster().command(&Caller::Server, Command::Register(registration)).await.unwrap();
    agent
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_use_only_their_own_token() {
    let agent = start().await;
    agent.agent_tokens().set(AgentTokenKind::Default, Secret::new("management".into())).unwrap();
    for (token, discovery, registered, missing, dns) in [
        ("", Code::Unauthenticated, Code::PermissionDenied, Code::PermissionDenied, 3),
        ("anonymous", Code::Unauthenticated, Code::PermissionDenied, Code::PermissionDenied, 3),
        ("unknown", Code::Unauthenticated, Code::Unauthenticated, Code::Unauthenticated, 2),
        // The requests name no partition, so this token searches its own.
        ("wrong-partition", Code::Ok, Code::NotFound, Code::NotFound, 3),
        ("right", Code::Ok, Code::Ok, Code::PermissionDenied, 3),
        ("read-only", Code::Ok, Code::Ok, Code::NotFound, 0),
    ] {
        for path in [FEATURES, WATCH_SERVERS] {
            assert_eq!(code(&agent, token, path, ()).await, discovery, "{token} {path}");
        }
        for (request, expected) in [
            (proxy("", "PODS", "web"), registered),
            (proxy(NODE_ID, "", "web"), registered),
            (proxy("", "pods", "other"), missing),
            (proxy("", "0b7a", "web"), missing),
        ] {
            let found = code(&agent, token, BOOTSTRAP_PARAMS, request.clone()).await;
            assert_eq!(found, expected, "{token} {request:?}");
        }
        assert_eq!(dns_code(&agent, token, "web.service.consul").await, dns, "{token}");
        assert_eq!(dns_code(&agent, token, "web.svc.cluster.local").await, 5, "{token}");
    }
    let list: WatchServersResponse = call(&agent, "right", WATCH_SERVERS, ()).await.unwrap();
    let servers: Vec<_> = list.servers.iter().map(|it| (&*it.id, &*it.version)).collect();
    assert_eq!(servers, [(agent.node_id(), agent::COMPATIBLE_VERSION)]);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_are_rejected() {
    let agent = start().await;
    let wildcard =
        GetEnvoyBootstrapParamsRequest { namespace: "*".into(), ..proxy("", "pods", "web") };
    let no_method = LoginRequest { auth_method: "none".into(), ..Default::default() };
    let elsewhere = LogoutRequest { token: "unknown".into(), datacenter: "dc9".into() };
    let no_packet = QueryRequest { msg: vec![1], protocol: Protocol::Tcp.into() };
    let codes = [
        code(&agent, "management", BOOTSTRAP_PARAMS, wildcard).await,
        code(&agent, "management", BOOTSTRAP_PARAMS, ()).await,
        code(&agent, "", LOGIN, no_method).await,
        code(&agent, "", LOGOUT, elsewhere).await,
        code(&agent, "", LOGOUT, ()).await,
        code(&agent, "", QUERY, no_packet).await,
        code(&agent, "", QUERY, ()).await,
    ];
    assert_eq!(codes, [Code::InvalidArgument; 7]);
    for (token, expected) in [("unknown", Code::Ok), ("management", Code::PermissionDenied)] {
        let request = LogoutRequest { token: token.into(), datacenter: "dc1".into() };
        assert_eq!(code(&agent, "", LOGOUT, request).await, expected, "{token}");
    }
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_read_limit_moves_a_client() {
    let limits = r#"limits { request_limits { mode = "enforcing" read_rate = 0 write_rate = 0 } }"#;
    let port = free_port();
    let agent = Box::pin(start_with("dc1", &["-grpc-port", &port, "-hcl", limits])).await;
    for path in [FEATURES, WATCH_SERVERS, BOOTSTRAP_PARAMS] {
        assert_eq!(code(&agent, "", path, ()).await, Code::ResourceExhausted, "{path}");
    }
    for path in [LOGIN, LOGOUT] {
        assert_eq!(code(&agent, "", path, ()).await, Code::Unavailable, "{path}");
    }
    assert_eq!(dns_code(&agent, "", "consul.service.consul").await, 2);
    assert_eq!(dns_code(&agent, "", "web.svc.cluster.local").await, 5);
    agent.shutdown().await;
}
