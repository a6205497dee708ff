//! Tests this agent's own proxies, for the faults that keep a call from being counted.
//!
//! A frozen proxy keeps its status and passes a TCP check, and a call that does not reach a
//! listener leaves no trace in any report. Neither test sends data.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use model::{
    CheckServiceNode, CheckStatus, NodeService, ServiceKind,
    agent::ScopedId,
    mesh::{proxy_status::ConfigState, traffic::Reason},
};
use proxy_config::ProxyRegistry;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::spawn_blocking,
    time::timeout,
};
use troubleshoot::{
    call::{Vantage, listener, sidecar::public_address},
    report::{Code, Finding},
};

use super::listener::{half_open, listening_sockets};
use crate::Agent;

/// Time for each test. It leaves time to respond to a server that surveys the agents.
const TIMEOUT: Duration = Duration::from_millis(1_800);
const MAX_PROXIES: usize = 256;
/// Maximum number of listeners that are tested. Each blocked listener occupies a thread.
const MAX_LISTENERS: usize = 64;

/// Tests the proxies whose status shows no fault, and reports the listeners that any has lost.
pub(crate) fn findings(agent: &Agent) -> BoxFuture<'_, Vec<Finding>> {
    Box::pin(async move {
        let registry = agent.local().proxies();
        let mut ids = registry.ids();
        let mut lost = deregistered(agent);
        let mut disconnected = Vec::new();
        for id in ids.iter().take(MAX_PROXIES) {
            let Some(proxy) = registry.watch_proxy(id) else { continue };
            let node = &agent.local().node().node;
            let subject = format!("{} on node {node}", proxy.service.effective_id());
            lost.extend(agent.proxy_configs().lost_listeners(id, &subject));
            let state = agent.proxy_configs().status(id).state;
            if matches!(state, ConfigState::NeverConnected | ConfigState::Disconnected) {
                disconnected.push((subject, proxy.service));
            }
        }
        if !disconnected.is_empty() {
            let sockets = spawn_blocking(listening_sockets).await.unwrap_or_default();
            for (subject, proxy) in &disconnected {
                let taken = |bound| listener::taken(subject, bound, proxy.port, &sockets);
                lost.extend(upstream_addresses(proxy).find_map(taken));
            }
        }
        ids.retain(|id| agent.proxy_configs().status(id).state == ConfigState::Current);
        // A proxy without file descriptors accepts nothing either, and reports that itself.
        ids.retain(|id| {
            let mut flows = agent.proxy_configs().traffic(id).into_iter().flat_map(|it| it.flows);
            flows.all(|flow| flow.latest.failed_for(Reason::FileLimit) == 0)
        });
        let proxies = ids.iter().take(MAX_PROXIES).filter_map(|id| registry.watch_proxy(id));
        let proxies: Vec<Arc<NodeService>> = proxies.map(|it| it.service).collect();
        let mut tests = Vec::new();
        for proxy in proxies.iter().filter(|proxy| !may_forward(agent, proxy)) {
            tests.push(test_liveness(agent, proxy));
        }
        let (frozen, blocked) = tokio::join!(join_all(tests), test_listeners(agent, &proxies));
        let all = frozen.into_iter().flatten().chain(blocked).chain(lost);
        all.map(|finding| finding.on_host(agent.local().node().node.as_str())).collect()
    })
}

/// Reports the deregistered sidecars that have left a calling application without one.
fn deregistered(agent: &Agent) -> Vec<Finding> {
    let local = agent.local();
    let registry = local.proxies();
    let mut findings = Vec::new();
    for (id, service) in agent.proxy_configs().deregistered_callers().into_iter().take(MAX_PROXIES)
    {
        let instances = local.service_health_by_name(&id.namespace, &service.name);
        let running = instances.iter().filter(|it| {
            matches!(it.aggregated_status, CheckStatus::Passing | CheckStatus::Warning)
        });
        let others = registry.ids().into_iter().filter(|it| it.namespace == id.namespace);
        let sidecars = others
            .filter_map(|it| registry.watch_proxy(&it))
            .filter(|it| service.name.matches(&it.service.proxy.destination_service_name));
        if running.count() > sidecars.count()
            && !agent.proxy_configs().has_unregistered_proxy(&service)
        {
            let summary = format!(
                "sidecar {id} on node {} was deregistered while {} made calls",
                local.node().node,
                service.name
            );
            findings.push(Finding::new(Code::ProxyDeregistered, summary).effect(
                "No proxy reports those calls. They fail once it stops, or its endpoints change.",
            ));
        }
    }
    findings
}

/// Returns `true` if the proxy's own port may be a TCP listener that passes a test on as a call.
fn may_forward(agent: &Agent, proxy: &NodeService) -> bool {
    let id = ScopedId::new(&proxy.namespace, proxy.effective_id());
    matches!(proxy.kind, ServiceKind::IngressGateway | ServiceKind::ApiGateway)
        && agent.proxy_configs().upstreams(&id).is_none_or(|all| all.iter().any(|it| !it.is_http))
}

async fn test_liveness(agent: &Agent, proxy: &Arc<NodeService>) -> Option<Finding> {
    let node = agent.local().node();
    let service = Arc::clone(proxy);
    let row = CheckServiceNode { node: Arc::clone(node), service, checks: Vec::new() };
    let address = public_address(&row, Vantage { node: &node.node, address: &node.address })?;
    let connecting = connector::connect_routable((&*address.address, address.port));
    let mut socket = timeout(TIMEOUT / 10, connecting).await.ok()?.ok()?;
    // A running proxy closes its end too, as after a health check.
    socket.shutdown().await.ok()?;
    timeout(TIMEOUT, socket.read_u8()).await.err()?;
    let subject = format!("proxy {} on node {}", proxy.effective_id(), node.node);
    let summary = format!("{subject} accepts connections, but does not respond");
    Some(
        Finding::new(Code::ProxyFrozen, summary)
            .effect("The calls from and to its service hang.")
            .evidence(format!(
                "At {address}, it did not react within {TIMEOUT:?}, so it is frozen or overloaded."
            )),
    )
}

fn upstream_addresses(proxy: &NodeService) -> impl Iterator<Item = SocketAddr> {
    proxy.proxy.upstreams.iter().filter_map(|upstream| {
        let host = &*upstream.local_bind_address;
        let host = if host.is_empty() { "127.0.0.1" } else { host };
        Some(SocketAddr::new(host.parse().ok()?, upstream.local_bind_port))
    })
}

async fn test_listeners(agent: &Agent, proxies: &[Arc<NodeService>]) -> Vec<Finding> {
    let mut listeners = Vec::new();
    for proxy in proxies {
        listeners.extend(upstream_addresses(proxy).map(|bound| (proxy, bound)));
    }
    if listeners.is_empty() {
        return Vec::new();
    }
    let sockets = spawn_blocking(listening_sockets).await.unwrap_or_default();
    // Dial only sockets of this machine, because a registration can name any address.
    listeners.retain(|(_, bound)| sockets.contains(bound));
    let mut tests = Vec::new();
    for (proxy, bound) in listeners.into_iter().take(MAX_LISTENERS) {
        tests.push(test_listener(agent, proxy, bound, &sockets));
    }
    join_all(tests).await.into_iter().flatten().collect()
}

async fn test_listener(
    agent: &Agent,
    proxy: &NodeService,
    bound: SocketAddr,
    sockets: &[SocketAddr],
) -> Option<Finding> {
    let address = listener::dial_address(bound);
    let mut finding = match timeout(TIMEOUT, spawn_blocking(move || half_open(address))).await {
        Ok(Ok(Err(error))) => listener::unreachable(address, &error.to_string()),
        Ok(_) => listener::shared(bound, proxy.port, sockets)?,
        Err(_) => listener::unreachable(address, "no response"),
    };
    let node = &agent.local().node().node;
    finding.summary = format!("{} on node {node}: {}", proxy.effective_id(), finding.summary);
    Some(finding)
}
