//! Traces a call from a source to a destination, for `consul troubleshoot call` and the UI.
//!
//! This module gathers the facts in the order of the path, and [`troubleshoot::call`] evaluates
//! them. Every read uses the caller's token. The plan and the leaf certificate of the source
//! require `service:write` on it, so a trace reveals nothing that the token could not fetch itself.
//! The only addresses that are dialed are the source's proxies, healthy endpoints from the catalog,
//! and this agent's DNS listener. A joined host chooses the addresses that it registers, so only
//! its own agent dials them for its tokens.

mod branch;
pub(crate) mod dns;
mod evidence;
mod listener;
pub(crate) mod own_proxies;
mod probe;
mod request;
mod sidecar;
mod tracer;

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use model::{Caller, mesh::port::MAX_PORTS};
use server::{ReadOptions, RpcError};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout, timeout_at},
};
use troubleshoot::{
    call::{CallReport, CallRequest, Stopped, Target, source},
    changes::{PathChanges, Suspects},
    report::{Code, Finding},
};

use self::tracer::Tracer;
use crate::Agent;

/// Maximum duration of a trace. The hops that it has not reached by then are unknown.
const TIMEOUT: Duration = Duration::from_secs(45);
/// Time to wait for the source's upstreams. A trace whose reads take longer reports that itself.
const PORTS_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for the changes that preceded a failure.
const CHANGES_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of traces that send a request at the same time.
const MAX_SENDING_TRACES: usize = 8;

const FOREIGN_TOKEN: &str = "only a host's own agent dials for its token";

static SENDING_TRACES: Semaphore = Semaphore::const_new(MAX_SENDING_TRACES);
/// Limits all traces, each of which dials endpoints. Further traces wait.
static RUNNING_TRACES: Semaphore = Semaphore::const_new(32);

/// Follows the call up to its first broken hop. If the request names no port, this traces each port
/// that the source calls, and reports the worst. Only the first of them gets the test request.
///
/// # Errors
/// [`RpcError::TokenNotFound`] if the caller's token is unknown, or [`RpcError::RateLimited`] if
/// too many traces send requests. Any later failure is a finding.
pub fn troubleshoot_call<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    request: &'a CallRequest,
) -> BoxFuture<'a, Result<CallReport, RpcError>> {
    Box::pin(async move {
        agent.cluster().prepare(caller).await;
        let mut ports = BTreeSet::new();
        if request.port.is_none() && !request.uses_dns {
            let mut tracer = Tracer::new(agent, caller, request)?;
            let reading = timeout(PORTS_TIMEOUT, Box::pin(sidecar::called_ports(&mut tracer)));
            ports = reading.await.unwrap_or_default();
        }
        let mut path = request.path.clone();
        // One service has at most this many ports besides the default.
        let ports = ports.into_iter().take(MAX_PORTS + 1);
        let requests: Vec<CallRequest> =
            ports.map(|port| CallRequest { port, path: path.take(), ..request.clone() }).collect();
        let mut traces = Vec::new();
        for request in &requests {
            traces.push(trace_port(agent, caller, request));
        }
        let reports = join_all(traces).await.into_iter().collect::<Result<_, _>>()?;
        match CallReport::worst(reports) {
            Some(report) => Ok(report),
            None => trace_port(agent, caller, request).await,
        }
    })
}

/// Traces the calls to the request's port, or else to the default port.
fn trace_port<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    request: &'a CallRequest,
) -> BoxFuture<'a, Result<CallReport, RpcError>> {
    Box::pin(async move {
        let mut tracer = Tracer::new(agent, caller, request)?;
        // Only a caller that may send the request can use up the permits.
        let sends = request.path.is_some() && tracer.may_act_as_source();
        let _sending = sends.then(reserve_request).transpose()?;
        if timeout(TIMEOUT, Box::pin(trace(&mut tracer))).await.is_err() {
            let summary = format!("the remaining hops were not checked within {TIMEOUT:?}");
            tracer.trail.stop(Finding::new(Code::TraceTimeout, summary));
        }
        let mut report = tracer.trail.into_report(request);
        if !tracer.may_dial {
            for hop in report.findings.iter_mut().filter(|it| it.code == Code::ReachSkipped) {
                hop.remedy.text = format!("The reason: {FOREIGN_TOKEN}. Run the trace there.");
            }
        }
        Box::pin(add_changes(agent, caller, request, &mut report.findings)).await;
        Ok(report)
    })
}

/// Adds the preceding changes to the last hop whose failures have a start. [`trace_until`] omits
/// them, because its result is shown to other tokens than its caller's.
async fn add_changes(agent: &Agent, caller: &Caller, request: &CallRequest, hops: &mut [Finding]) {
    let dated = hops.iter_mut().rev().find_map(|hop| Some((hop.since?, hop)));
    let Some((first_failure, hop)) = dated else { return };
    let suspects = Suspects::of(hop);
    if suspects == Suspects::Nothing {
        return;
    }
    let query = PathChanges {
        datacenter: agent.startup_config().node.datacenter.as_str().into(),
        source: Some(request.source_target().flow_end()),
        destination: request.destination.flow_end(),
        first_failure,
        suspects,
    };
    let read = timeout(CHANGES_TIMEOUT, agent.cluster().query(caller, &query, ReadOptions::STALE));
    let lines: Vec<String> = match read.await {
        Ok(Ok(read)) => read.result.into_value(),
        Ok(Err(error)) => vec![format!("The recent changes could not be read: {error}")],
        Err(_) => vec!["The recent changes could not be read in time.".to_owned()],
    };
    hop.evidence.extend(lines);
}

/// Returns the hops that a trace of one port has checked by `deadline`, for `consul doctor`.
/// Without `may_dial`, it connects to no registered address.
pub(crate) fn trace_until<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    request: &'a CallRequest,
    deadline: Instant,
    may_dial: bool,
) -> BoxFuture<'a, Result<Vec<Finding>, RpcError>> {
    Box::pin(async move {
        let _ = timeout_at(deadline, agent.cluster().prepare(caller)).await;
        let mut tracer = Tracer::new(agent, caller, request)?;
        tracer.probes_source = false;
        tracer.may_dial &= may_dial;
        let _ = timeout_at(deadline, Box::pin(trace(&mut tracer))).await;
        Ok(tracer.trail.into_report(request).findings)
    })
}

fn reserve_request() -> Result<SemaphorePermit<'static>, RpcError> {
    SENDING_TRACES.try_acquire().map_err(|_| {
        RpcError::RateLimited(format!(
            "this agent already runs {MAX_SENDING_TRACES} traces with -path; retry later"
        ))
    })
}

async fn trace(tracer: &mut Tracer<'_>) {
    let _permit = RUNNING_TRACES.acquire().await;
    let started = Instant::now();
    // Continue even if the trace stops at a broken hop, because the observed calls are still
    // relevant.
    let _ = follow_path(tracer).await;
    if !tracer.request.uses_dns {
        Box::pin(evidence::conclude(tracer, started)).await;
    }
}

async fn follow_path(tracer: &mut Tracer<'_>) -> Result<(), Stopped> {
    let request = tracer.request;
    if !request.source_peer.is_empty() {
        tracer.trail.push(source::at_peer(request))?;
        let caller = Target { peer: request.source_target().peer, ..request.destination.clone() };
        // Report only a missing or ended peering, because calls keep working while its stream is
        // down.
        let peering = tracer.peering(&caller, true).await?;
        if matches!(peering.code, Code::PeeringMissing | Code::PeeringEnded) {
            tracer.trail.push(peering)?;
        }
        tracer.check_source_peering().await?;
        return tracer.check_destination(&request.destination).await;
    }
    if request.destination.peer.matches(tracer.agent.startup_config().node.datacenter.as_str())
        && tracer.peering(&request.destination, false).await?.code == Code::PeeringMissing
        && tracer.may_act_as_source()
        && tracer.instances(&request.source_target(), false).await?.is_empty()
    {
        return Err(tracer.trail.stop(source::in_wrong_cluster(request)));
    }
    if request.uses_dns {
        Box::pin(dns::trace(tracer)).await
    } else {
        Box::pin(sidecar::trace(tracer)).await
    }
}

#[test]
fn traces_that_send_requests_are_limited() {
    let mut running: Vec<_> = (0..MAX_SENDING_TRACES).map(|_| reserve_request().unwrap()).collect();
    assert!(matches!(reserve_request(), Err(RpcError::RateLimited(_))));
    running.clear();
    assert!(reserve_request().is_ok());
}
