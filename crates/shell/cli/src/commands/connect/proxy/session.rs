//! The proxy's main loop: feeds it plans and certificates from the agent, and drains connections on
//! shutdown.

use std::sync::Arc;

use mesh::{Plan, Sidecar};
use model::Secret;
use pki::ServiceIdentity;
use proxy::Settings;
use serde::Deserialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::access::Access;
use super::agent_client::{AgentClient, Connect};
use super::authorizer::{Agent, answer};
use super::watch::{Followed, Rejected};
use crate::report::Failure;
use crate::system::interrupt::Interrupt;

/// Source of the proxy's configuration.
#[derive(Debug)]
pub(super) enum Whose {
    /// The service registration with this ID.
    Registered(String),
    /// Command-line flags.
    Described(Sidecar),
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
    connect: Connect<'_>,
    whose: &Whose,
    access: &Access,
    interrupt: &mut Interrupt,
) -> Result<(), Failure> {
    let client = || AgentClient::new(connect);
    let mut plans = plans(client()?, whose);
    let mut plan: Plan = tokio::select! {
        plan = next_plan(&mut plans, access) => plan,
        () = interrupt.wait() => return Ok(()),
    };
    // One iteration per destination service: the registration may be changed to a different one.
    loop {
        let service = (plan.service.clone(), plan.tenancy.clone());
        tracing::info!("running as the proxy for {}", plan.service);
        log_warnings(&plan, &[]);
        access.resume();
        let mut leaves = leaves(client()?, &plan);
        let identity = tokio::select! {
            identity = identity(&mut leaves) => identity,
            () = interrupt.wait() => return Ok(()),
        };
        let (settings, receiver) =
            watch::channel(Settings { plan: Arc::new(plan.clone()), identity });
        let (agent, questions) = Agent::new();
        let askers = [client()?, client()?, client()?, client()?];
        let [a, b, c, d] = askers.map(|asker| answer(asker, &questions, &plan, access));
        let stop = CancellationToken::new();
        let proxy = proxy::Proxy::new(receiver, agent).suspended_while(access.subscribe());
        let mut running = Box::pin(proxy.run(stop.clone()));
        let next = tokio::select! {
            () = &mut running => None,
            () = interrupt.wait() => None,
            next = follow_plan(&mut plans, &settings, &service, access) => Some(next),
            () = follow_leaf(&mut leaves, &settings) => None,
            _ = async { tokio::join!(a, b, c, d) } => None,
        };
        tracing::info!("stopped accepting connections; draining the open ones");
        stop.cancel();
        tokio::select! {
            () = running => {}
            // A second interrupt skips the drain.
            () = interrupt.wait() => return Ok(()),
        }
        match next {
            Some(next) => plan = next,
            None => return Ok(()),
        }
    }
}

fn plans<'c>(client: AgentClient<'c>, whose: &Whose) -> Followed<'c> {
    let (path, body) = match whose {
        Whose::Registered(id) => (format!("/v1/agent/connect/plan/{id}"), None),
        Whose::Described(sidecar) => {
            ("/v1/agent/connect/plan".to_owned(), serde_json::to_value(sidecar).ok())
        }
    };
    Followed::new(client, "the proxy's plan", path, body)
}

fn leaves<'c>(client: AgentClient<'c>, plan: &Plan) -> Followed<'c> {
    let path = format!("/v1/agent/connect/ca/leaf/{}", plan.service);
    Followed::new(client, "the service's certificate", path, None)
        .in_namespace(&plan.tenancy.namespace)
}

async fn identity(leaves: &mut Followed<'_>) -> ServiceIdentity {
    loop {
        // The plan requires the same permission, and its rejection suspends the proxy.
        let Ok(Leaf { chain, key }) = leaves.next().await else { continue };
        match ServiceIdentity::new(&chain, &key) {
            Ok(identity) => return identity,
            Err(error) => tracing::error!("the service's certificate cannot be used: {error}"),
        }
    }
}

/// Publishes each new leaf certificate. Never returns.
async fn follow_leaf(leaves: &mut Followed<'_>, settings: &watch::Sender<Settings>) {
    loop {
        let identity = identity(leaves).await;
        if settings.borrow().identity != identity {
            settings.send_modify(|settings| settings.identity = identity);
            tracing::info!("loaded a new leaf certificate");
        }
    }
}

/// Publishes each new plan. Returns the first one that is for a different service.
async fn follow_plan(
    plans: &mut Followed<'_>,
    settings: &watch::Sender<Settings>,
    service: &(model::Str, model::Tenancy),
    access: &Access,
) -> Plan {
    loop {
        let plan = next_plan(plans, access).await;
        if (&plan.service, &plan.tenancy) != (&service.0, &service.1) {
            return plan;
        }
        // A new response may carry an unchanged plan.
        settings.send_if_modified(|settings| {
            let is_new = *settings.plan != plan;
            if is_new {
                log_warnings(&plan, &settings.plan.warnings);
                settings.plan = Arc::new(plan);
            }
            is_new
        });
        // Resume only after publishing the plan, so that no connection is checked against stale
        // intentions.
        access.resume();
    }
}

/// Waits for the next plan, suspending the proxy if the agent rejects its token meanwhile.
async fn next_plan(plans: &mut Followed<'_>, access: &Access) -> Plan {
    loop {
        tokio::select! {
            // Poll `recheck` first: a plan requested before a rejection must not lift the
            // suspension.
            biased;
            () = access.recheck.notified() => plans.restart(),
            plan = plans.next() => match plan {
                Ok(plan) => return plan,
                Err(Rejected) => access.suspend(),
            },
        }
    }
}

/// Logs the plan's warnings that are not in `known`.
fn log_warnings(plan: &Plan, known: &[String]) {
    for warning in plan.warnings.iter().filter(|warning| !known.contains(warning)) {
        tracing::warn!("{warning}");
    }
}
