//! The proxy's main loop, which applies configuration and certificate updates from the agent and
//! drains connections on shutdown.

use std::sync::Arc;

use mesh::{Plan, Sidecar};
use model::Secret;
use pki::ServiceIdentity;
use proxy::Settings;
use serde::Deserialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::access::TokenStatus;
use super::agent_client::{AgentClient, ClientFactory};
use super::authorizer::{AgentAuthority, serve_requests};
use super::watch::{AgentWatch, TokenRejected};
use crate::report::Failure;
use crate::system::interrupt::Interrupt;

/// Source of the proxy's configuration.
#[derive(Debug)]
pub(super) enum ProxySource {
    /// An existing service registration, identified by ID.
    Registered(String),
    /// Configuration given by command-line flags.
    Flags(Sidecar),
}

#[derive(Deserialize)]
struct Leaf {
    #[serde(rename = "CertPEM")]
    chain: String,
    #[serde(rename = "PrivateKeyPEM")]
    key: Secret<String>,
}

/// Runs until interrupted, then drains open connections. `connect` creates agent clients.
pub(super) async fn run(
    connect: ClientFactory<'_>,
    source: &ProxySource,
    token_status: &TokenStatus,
    interrupt: &mut Interrupt,
) -> Result<(), Failure> {
    let client = || AgentClient::new(connect);
    let mut plan_watch = plan_watch(client()?, source);
    let mut plan: Plan = tokio::select! {
        plan = next_plan(&mut plan_watch, token_status) => plan,
        () = interrupt.wait() => return Ok(()),
    };
    // Each iteration runs the proxy until its registration changes to a different destination
    // service.
    loop {
        let service = (plan.service.clone(), plan.tenancy.clone());
        tracing::info!("running as the proxy for {}", plan.service);
        log_warnings(&plan, &[]);
        token_status.resume();
        let mut leaf_watch = leaf_watch(client()?, &plan);
        let identity = tokio::select! {
            identity = next_identity(&mut leaf_watch) => identity,
            () = interrupt.wait() => return Ok(()),
        };
        let (settings, receiver) =
            watch::channel(Settings { plan: Arc::new(plan.clone()), identity });
        let (agent, requests) = AgentAuthority::new();
        let worker_clients = [client()?, client()?, client()?, client()?];
        let [a, b, c, d] = worker_clients
            .map(|worker_client| serve_requests(worker_client, &requests, &plan, token_status));
        let stop = CancellationToken::new();
        let proxy = proxy::Proxy::new(receiver, agent).with_suspension(token_status.subscribe());
        let mut running = Box::pin(proxy.run(stop.clone()));
        let next = tokio::select! {
            () = &mut running => None,
            () = interrupt.wait() => None,
            next = follow_plan(&mut plan_watch, &settings, &service, token_status) => Some(next),
            () = follow_leaf(&mut leaf_watch, &settings) => None,
            _ = async { tokio::join!(a, b, c, d) } => None,
        };
        tracing::info!("stopped accepting connections; draining the open ones");
        stop.cancel();
        tokio::select! {
            () = running => {}
            // A second interrupt exits without draining connections.
            () = interrupt.wait() => return Ok(()),
        }
        match next {
            Some(next) => plan = next,
            None => return Ok(()),
        }
    }
}

fn plan_watch<'c>(client: AgentClient<'c>, source: &ProxySource) -> AgentWatch<'c> {
    let (path, body) = match source {
        ProxySource::Registered(id) => (format!("/v1/agent/connect/plan/{id}"), None),
        ProxySource::Flags(sidecar) => {
            ("/v1/agent/connect/plan".to_owned(), serde_json::to_value(sidecar).ok())
        }
    };
    AgentWatch::new(client, "the proxy's plan", path, body)
}

fn leaf_watch<'c>(client: AgentClient<'c>, plan: &Plan) -> AgentWatch<'c> {
    let path = format!("/v1/agent/connect/ca/leaf/{}", plan.service);
    AgentWatch::new(client, "the service's certificate", path, None)
        .in_namespace(&plan.tenancy.namespace)
}

async fn next_identity(leaf_watch: &mut AgentWatch<'_>) -> ServiceIdentity {
    loop {
        // Ignore token rejections here. The configuration watch needs the same permission and
        // suspends the proxy.
        let Ok(Leaf { chain, key }) = leaf_watch.next().await else { continue };
        match ServiceIdentity::new(&chain, &key) {
            Ok(identity) => return identity,
            Err(error) => tracing::error!("invalid leaf certificate: {error}"),
        }
    }
}

/// Publishes each new leaf certificate. Never returns.
async fn follow_leaf(leaf_watch: &mut AgentWatch<'_>, settings: &watch::Sender<Settings>) {
    loop {
        let identity = next_identity(leaf_watch).await;
        if settings.borrow().identity != identity {
            settings.send_modify(|settings| settings.identity = identity);
            tracing::info!("loaded a new leaf certificate");
        }
    }
}

/// Publishes each configuration update (`Plan`) to the running proxy. Returns the first plan that
/// belongs to a service other than `service`.
async fn follow_plan(
    plan_watch: &mut AgentWatch<'_>,
    settings: &watch::Sender<Settings>,
    service: &(model::Str, model::Tenancy),
    token_status: &TokenStatus,
) -> Plan {
    loop {
        let plan = next_plan(plan_watch, token_status).await;
        if (&plan.service, &plan.tenancy) != (&service.0, &service.1) {
            return plan;
        }
        // A blocking query can return an unchanged plan, so notify the proxy only if the plan
        // differs.
        settings.send_if_modified(|settings| {
            let is_new = *settings.plan != plan;
            if is_new {
                log_warnings(&plan, &settings.plan.warnings);
                settings.plan = Arc::new(plan);
            }
            is_new
        });
        // Resume only after publishing the new configuration, so that no connection is checked
        // against stale intentions.
        token_status.resume();
    }
}

/// Waits for the next configuration update. Suspends the proxy if the agent rejects its token in
/// the meantime.
async fn next_plan(plan_watch: &mut AgentWatch<'_>, token_status: &TokenStatus) -> Plan {
    loop {
        tokio::select! {
            // Poll `recheck` first, so that a stale response, requested before the token was
            // rejected, cannot resume the proxy.
            biased;
            () = token_status.recheck.notified() => plan_watch.reset_index(),
            plan = plan_watch.next() => match plan {
                Ok(plan) => return plan,
                Err(TokenRejected) => token_status.suspend(),
            },
        }
    }
}

/// Logs the plan's warnings that are not in `already_logged`.
fn log_warnings(plan: &Plan, already_logged: &[String]) {
    for warning in plan.warnings.iter().filter(|warning| !already_logged.contains(warning)) {
        tracing::warn!("{warning}");
    }
}
