//! A server's survey of all client agents, and their responses.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::{
    Caller, Scope, Tenancy,
    acl::{Access, Permission, Resource},
    member::{Member, MemberStatus, tag},
};
use serde_json::Value;
use tokio::{sync::Mutex, task::JoinSet, time::Instant};
use troubleshoot::cluster::{
    agents::{AgentReport, Outcome, Probe},
    clients::{self, ClientSurvey},
};

use super::{
    DoctorState, admission_errors,
    local::{self, TokenLookup},
    own_report,
    viewer::Viewer,
};
use crate::{
    Agent,
    agent::member_calls::{self, MemberError, REPORT, Ticket},
};

const SURVEY_TIMEOUT: Duration = Duration::from_millis(3_500);
const MEMBER_TIMEOUT: Duration = Duration::from_millis(2_500);
const MAX_CONCURRENT_CALLS: usize = 256;
const MAX_CACHED_AGE: Duration = Duration::from_secs(10);

type Outcomes = Arc<Vec<(Arc<Member>, Outcome)>>;

/// The last survey and the time at which it ended. The lock is held during a survey, so that
/// concurrent diagnoses share it.
pub(super) type SurveyCache = Mutex<Option<(Instant, Outcomes)>>;

fn is_client(member: &Member) -> bool {
    member.status == MemberStatus::Alive
        && member.is_proconsul()
        && member.server_address().is_none()
}

/// Asks all client agents, and returns what `viewer` may read.
pub(super) async fn survey(agent: &Agent, viewer: &Viewer, allow_cached: bool) -> ClientSurvey {
    let caller = &viewer.reader;
    let server = agent.local().node().node.to_string();
    let identity = match agent.cluster().identify(caller) {
        Ok(identity) => identity,
        Err(error) => {
            return ClientSurvey { server, probes: Vec::new(), error: Some(error.to_string()) };
        }
    };
    let outcomes = ask_all(agent, allow_cached).await;
    let members = agent.pool().members();
    let is_visible = |it: &Member| {
        viewer.sees_member(it)
            && identity.can_read_node(&Scope::local(it.partition()), &(&it.name).into())
    };
    let mut probes = Vec::new();
    for (member, outcome) in outcomes.iter().filter(|(member, _)| is_visible(member)) {
        let name = member.name.to_string();
        let mut outcome = outcome.clone();
        viewer.hide_client_error(&mut outcome);
        if let Outcome::Responded { report, .. } = &mut outcome {
            report
                .udp_failures
                .retain(|it| members.get(it.as_str()).is_some_and(|it| is_visible(it)));
            let tenancy = Tenancy::of_partition(member.partition());
            let read = Permission::named(Resource::Agent, Access::Read, &tenancy, &member.name);
            if agent.cluster().require(caller, &read).is_err() {
                report.acl_settings = None;
                let hidden = report.findings.first().map(|_| clients::hidden(&name));
                report.findings = Vec::from_iter(hidden);
            }
            viewer.reduce(member.partition(), &name, report);
        }
        let node_id = member.node_id().unwrap_or_default().to_owned();
        probes.push(Probe { node_id, name, address: None, outcome });
    }
    probes.sort_by(|a, b| a.name.cmp(&b.name));
    ClientSurvey { server, probes, error: None }
}

async fn ask_all(agent: &Agent, allow_cached: bool) -> Outcomes {
    let arrival = Instant::now();
    let mut cache = agent.shared.node.doctor.clients.lock().await;
    if let Some((end, outcomes)) = &*cache
        && (*end > arrival || allow_cached && arrival < *end + MAX_CACHED_AGE)
    {
        return Arc::clone(outcomes);
    }
    let mut members: Vec<Arc<Member>> =
        agent.pool().members().values().filter(|it| is_client(it)).cloned().collect();
    // Ask the agents that are marked as stale first, so that they are included even if the survey
    // times out.
    members.sort_by_key(|member| member.tag(tag::STALE).is_none());
    let deadline = Instant::now() + SURVEY_TIMEOUT;
    // Run each call in its own task. Calls in one task would share Tokio's scheduling budget, and
    // some would starve.
    let mut calls = JoinSet::new();
    let mut outcomes = Vec::new();
    for member in members {
        if calls.len() >= MAX_CONCURRENT_CALLS {
            outcomes.extend(calls.join_next().await.and_then(Result::ok));
        }
        let agent = agent.clone();
        calls.spawn(async move { ask(&agent, member, deadline).await });
    }
    while let Some(joined) = calls.join_next().await {
        outcomes.extend(joined.ok());
    }
    let outcomes = Arc::new(outcomes);
    *cache = Some((Instant::now(), Arc::clone(&outcomes)));
    outcomes
}

async fn ask(agent: &Agent, member: Arc<Member>, deadline: Instant) -> (Arc<Member>, Outcome) {
    let limit = deadline.saturating_duration_since(Instant::now()).min(MEMBER_TIMEOUT);
    if limit < MEMBER_TIMEOUT / 5 {
        return (member, Outcome::Rejected("too many other agents respond slowly".to_owned()));
    }
    let sent_ms = local::clock_ms();
    let response = member_calls::call(agent, &member.name, REPORT, Value::Null, limit).await;
    let received_ms = local::clock_ms();
    let outcome = match response.map(serde_json::from_value::<AgentReport>) {
        Ok(Ok(report)) => {
            Outcome::Responded { report: report.bounded(&member.name), sent_ms, received_ms }
        }
        Ok(Err(_)) => Outcome::Rejected("its response is malformed".to_owned()),
        Err(MemberError::Unreachable(cause)) => Outcome::Unreachable(cause),
        Err(MemberError::Unsupported) => Outcome::Unsupported,
        Err(MemberError::Failed(cause)) => Outcome::Rejected(cause),
    };
    (member, outcome)
}

impl serf::Responder for DoctorState {
    fn respond<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>> {
        Box::pin(async move { serde_json::to_vec(&serve(self, request).await).unwrap_or_default() })
    }
}

async fn serve(state: &DoctorState, request: &[u8]) -> Result<Value, String> {
    let ticket = Ticket::parse(request).ok_or("the request is malformed")?;
    let agent = state.agent().ok_or("it is starting or stopping")?;
    if ticket.node != agent.local().node().node.as_str() {
        return Err("its address belongs to another agent".to_owned());
    }
    if ticket.method == REPORT && agent.server().is_none() {
        return serde_json::to_value(report(&agent, &ticket).await).map_err(|it| it.to_string());
    }
    let request = ticket.redeem(&agent).await?;
    member_calls::dispatch(&agent, &ticket.method, request).await
}

/// Describes this agent for a survey.
///
/// Any member of the pool can ask, so findings are revealed only if a server confirms the ticket.
/// Otherwise they are replaced by the kind of error that keeps this agent from reaching the
/// servers.
async fn report(agent: &Agent, ticket: &Ticket) -> AgentReport {
    let name = &ticket.node;
    let mut report = own_report(agent, &Caller::Agent, TokenLookup::Cached).await;
    let is_empty = report.findings.is_empty() && report.udp_failures.is_empty();
    let public = match admission_errors(agent).disconnected(name) {
        None if is_empty => None,
        None => ticket.redeem(agent).await.err().map(|cause| clients::withheld(name, &cause)),
        disconnected => disconnected,
    };
    if let Some(finding) = public {
        report.findings = vec![finding];
        report.udp_failures.clear();
    }
    report.bounded(name)
}
