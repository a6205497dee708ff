//! The proxy at work: the agent's plan and certificates go in, and its connections end before it
//! does.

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

/// Whose proxy this is.
#[derive(Debug)]
pub(super) enum Whose {
    /// The one that is registered under this ID.
    Registered(String),
    /// One that flags describe.
    Described(Sidecar),
}

#[derive(Deserialize)]
struct Leaf {
    #[serde(rename = "CertPEM")]
    chain: String,
    #[serde(rename = "PrivateKeyPEM")]
    key: Secret<String>,
}

/// Runs until it is interrupted, and then until all connections have ended. `connect` makes a
/// connection to the agent.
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
    // One round for each service that it speaks for: a registration may be given to another.
    loop {
        let service = (plan.service.clone(), plan.tenancy.clone());
        tracing::info!("the proxy speaks for {}", plan.service);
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
        tracing::info!("nothing new is accepted; waiting for open connections to end");
        stop.cancel();
        tokio::select! {
            () = running => {}
            // Told twice, it does not wait.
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
        // The plan needs the same permission, and its rejection suspends the proxy.
        let Ok(Leaf { chain, key }) = leaves.next().await else { continue };
        match ServiceIdentity::new(&chain, &key) {
            Ok(identity) => return identity,
            Err(error) => tracing::error!("the service's certificate cannot be used: {error}"),
        }
    }
}

/// Hands on every new certificate. Never returns.
async fn follow_leaf(leaves: &mut Followed<'_>, settings: &watch::Sender<Settings>) {
    loop {
        let identity = identity(leaves).await;
        if settings.borrow().identity != identity {
            settings.send_modify(|settings| settings.identity = identity);
            tracing::info!("the service has a new certificate");
        }
    }
}

/// Hands on every new plan. Returns the first one that is for another service.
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
        // An answer may be new and say the same.
        settings.send_if_modified(|settings| {
            let is_new = *settings.plan != plan;
            if is_new {
                log_warnings(&plan, &settings.plan.warnings);
                settings.plan = Arc::new(plan);
            }
            is_new
        });
        // After the plan was handed on, so that no caller meets the old rules.
        access.resume();
    }
}

/// The next plan. Suspends the proxy if the agent rejects its token meanwhile.
async fn next_plan(plans: &mut Followed<'_>, access: &Access) -> Plan {
    loop {
        tokio::select! {
            // First, because a plan that was requested before a rejection must not lift it.
            biased;
            () = access.recheck.notified() => plans.restart(),
            plan = plans.next() => match plan {
                Ok(plan) => return plan,
                Err(Rejected) => access.suspend(),
            },
        }
    }
}

/// Logs those of the plan's warnings that are not among the `known` ones.
fn log_warnings(plan: &Plan, known: &[String]) {
    for warning in plan.warnings.iter().filter(|warning| !known.contains(warning)) {
        tracing::warn!("{warning}");
    }
}
