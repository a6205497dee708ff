//! Tests of a host's tokens: their rotation, and the host ID that they put in certificates.

use model::{
    Caller,
    acl::Token,
    join::{HostId, Workloads},
};
use state::query::{DeniedHosts, OwnHostTokens, PolicyList};

use super::*;
use crate::{IssueHostTokens, RemoveHost, Server, SignLeaf};

async fn start() -> Server {
    let server = Server::open(crate::tests::options(None)).await.unwrap();
    server.initialized().await;
    server
}

/// Returns the agent, DNS, gateway and service token of a new host, or all but the gateway's.
async fn add_host(server: &Server, node: &str, gateway: bool) -> Vec<HostToken> {
    let workloads = Workloads { services: vec!["web".into()], gateway };
    let request = IssueHostTokens {
        partition: "default".into(),
        node: node.into(),
        workloads,
        dry_run: false,
    };
    server.cluster().operate(&Caller::Server, request).await.unwrap()
}

async fn remove_host(server: &Server, node: &str) {
    let request =
        RemoveHost { partition: "default".into(), node: node.into(), ..RemoveHost::default() };
    server.cluster().operate(&Caller::Server, request).await.unwrap();
}

fn stored(server: &Server, token: &HostToken) -> Option<std::sync::Arc<Token>> {
    server.store().acl_token(token.secret_id.expose(), server.cluster().now())
}

fn read(server: &Server, token: &HostToken) -> Option<CurrentTokens> {
    let agent_token = token.secret_id.clone();
    server.store().query(&OwnHostTokens {
        partition: "default".into(),
        node: "a".into(),
        agent_token,
    })
}

async fn rotate(server: &Server, action: RotationAction) -> Result<RotationStatus, RpcError> {
    let is_agent = matches!(action, RotationAction::Continue { .. });
    let caller = if is_agent { Caller::ANONYMOUS } else { Caller::Server };
    let request = RotateHostTokens { partition: "default".into(), node: "a".into(), action };
    server.cluster().operate(&caller, request).await
}

fn continuation(agent: &HostToken, retired: &[HostToken]) -> RotationAction {
    RotationAction::Continue {
        agent_token: agent.secret_id.clone(),
        managed: vec![TokenPurpose::Agent, TokenPurpose::Dns, TokenPurpose::Gateway],
        retired: retired.iter().map(|it| it.accessor_id.clone()).collect(),
        period_secs: None,
    }
}

async fn sign(server: &Server, caller: &Caller, path: &str) -> Result<Option<HostId>, RpcError> {
    let domain = server.store().ca_state().unwrap().trust_domain();
    let csr_pem = pki::generate_service_csr(&format!("spiffe://{domain}/{path}")).unwrap().csr_pem;
    let signed = server.cluster().operate(caller, SignLeaf { csr_pem }).await?;
    Ok(pki::pem_host(&signed.chain_pem))
}

fn caller(token: &HostToken) -> Caller {
    Caller::Client(Some(token.secret_id.clone()))
}

#[tokio::test]
async fn predecessors_stay_valid_until_the_host_retires_them() {
    let server = &start().await;
    let old = add_host(server, "a", true).await;
    let other = add_host(server, "b", false).await;
    let policies = || server.store().query(&PolicyList { tenancy: Tenancy::default() }).len();
    let policy_count = policies();
    for token in [&old[1], &old[2], &old[3], &other[0]] {
        assert_eq!(read(server, token), None);
        assert!(rotate(server, continuation(token, &old)).await.unwrap_err().is_denial());
    }
    // Nothing is due yet, and a current token cannot be retired.
    let idle = rotate(server, continuation(&old[0], &old)).await.unwrap();
    assert_eq!(idle, RotationStatus::default());

    for _ in 0..2 {
        let status = rotate(server, RotationAction::Begin).await.unwrap();
        assert_eq!(status.pending, [TokenPurpose::Agent]);
    }
    assert!(rotate(server, continuation(&old[0], &old)).await.unwrap_err().is_denial());
    let agent = read(server, &old[0]).unwrap().agent().unwrap().token.clone();
    for _ in 0..2 {
        assert_eq!(rotate(server, continuation(&agent, &[])).await.unwrap().pending.len(), 3);
    }
    assert!(old.iter().all(|token| stored(server, token).is_some()));

    let host = stored(server, &old[0]).unwrap().host;
    let status = rotate(server, continuation(&agent, &old)).await.unwrap();
    assert_eq!(status, RotationStatus { pending: vec![], unchanged: vec![old[3].purpose.clone()] });
    assert!(old[..3].iter().all(|token| stored(server, token).is_none()));
    assert_eq!(read(server, &old[0]), None);
    assert_eq!(policies(), policy_count);
    let gateway = caller(&read(server, &agent).unwrap().0[2].token);
    assert_eq!(sign(server, &gateway, "gateway/mesh/dc/dc1").await.unwrap(), host);
    server.shutdown().await;
}

#[tokio::test]
async fn leader_applies_the_period_of_the_host() {
    let server = &start().await;
    assert!(!state::hosts::has_joined_hosts(&server.store()));
    let tokens = add_host(server, "a", false).await;
    assert!(state::hosts::has_joined_hosts(&server.store()));
    raft::rt::CLOCK_SKEW_MS.set(2 * 86_400_000);
    for (period_secs, begun) in [(None, 0), (Some(3 * 86_400), 0), (Some(86_400), 1)] {
        let action = RotationAction::Continue {
            agent_token: tokens[0].secret_id.clone(),
            managed: vec![TokenPurpose::Agent],
            retired: Vec::new(),
            period_secs,
        };
        assert_eq!(rotate(server, action).await.unwrap().pending.len(), begun, "{period_secs:?}");
    }
    server.shutdown().await;
}

#[tokio::test]
async fn removal_during_a_rotation_deletes_both_tokens() {
    let server = &start().await;
    let old = add_host(server, "a", false).await;
    rotate(server, RotationAction::Begin).await.unwrap();
    let agent = read(server, &old[0]).unwrap().agent().unwrap().token.clone();
    remove_host(server, "a").await;
    assert!(stored(server, &old[0]).is_none() && stored(server, &agent).is_none());
    assert!(rotate(server, continuation(&agent, &[])).await.unwrap_err().is_denial());
    server.shutdown().await;
}

#[tokio::test]
async fn removal_denies_every_certificate_that_the_host_got() {
    const WEB: &str = "ns/default/dc/dc1/svc/web";
    let server = &start().await;
    assert_eq!(sign(server, &Caller::Server, WEB).await.unwrap(), None);
    for (node, service) in [("a", "web"), ("b", "web-sidecar-proxy")] {
        let tokens = add_host(server, node, false).await;
        let host = stored(server, &tokens[0]).unwrap().host.unwrap();
        let agent = format!("agent/client/dc/dc1/id/{node}");
        assert_eq!(sign(server, &caller(&tokens[0]), &agent).await.unwrap(), Some(host));
        let path = format!("ns/default/dc/dc1/svc/{service}");
        assert_eq!(sign(server, &caller(&tokens[2]), &path).await.unwrap(), Some(host));

        remove_host(server, node).await;
        assert!(sign(server, &caller(&tokens[2]), WEB).await.unwrap_err().is_denial());
        let clusters = server.store().query(&DeniedHosts { partition: "default".into() });
        let denied = clusters[0].denials.iter().find(|it| it.host == host).unwrap();
        assert!(denied.covers("default", service));
        assert_eq!(denied.covers("default", "db"), service != "web");
    }
    server.shutdown().await;
}
