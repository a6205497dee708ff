//! Gathers the facts for `consul doctor`, which [`troubleshoot::cluster`] judges.
//!
//! The agent asks every server directly, so that the diagnosis needs no leader. Each server
//! authorizes the caller's token against its own store, and reports only what the token may read.
//! It also tests its connections to the other servers, and one server asks all client agents.
//! One server also makes the [`survey`] of the proxies, peerings and calls.
//! During an election and just after startup, the diagnosis is repeated until there is a leader.

mod clients;
pub(crate) mod local;
mod lookups;
mod mesh;
mod pool;
mod remote;
mod shared_surveys;
pub(in crate::agent) mod stored_data;
mod survey;
pub(in crate::agent) mod sync_monitor;
mod viewer;

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Resource},
};
use parking_lot::Mutex;
use server::{RpcError, Server};
use tokio::{sync::Semaphore, time::Instant};
use troubleshoot::{
    cluster::{
        self, ClusterFacts, ClusterReport, Outage,
        admission::AdmissionErrors,
        agents::{AgentReport, Outcome, Probe},
    },
    doctor::{causes, harm, unobserved},
    report::{Code, Finding, Group, Status},
};

use self::{local::TokenLookup, shared_surveys::SharedSurveys, survey::MeshSurvey, viewer::Viewer};
use super::call_trace::own_proxies;
use crate::agent::{Agent, Shared};
pub(in crate::agent) use remote::ReportService;

const MAX_ELECTION_WAIT: Duration = Duration::from_secs(30);
/// Time in which a new agent is expected to find a leader.
const STARTUP_WAIT: Duration = Duration::from_secs(5);
/// Timeout for resolving the caller's token on an agent that is known to reach no server.
const DISCONNECTED_WAIT: Duration = Duration::from_millis(1_500);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of surveys of the mesh that a server makes at the same time.
const MAX_SURVEYS: usize = 8;
/// Faults that cause many others, and so are listed first.
const ROOT_CAUSES: [Code; 5] = [
    Code::ClockSkew,
    Code::DiskLow,
    Code::DiskUnwritable,
    Code::CaCannotSign,
    Code::ServerQuarantined,
];

/// The state that diagnoses share.
#[derive(Debug)]
pub(in crate::agent) struct DoctorState {
    /// Set once the agent exists, which is after its RPC listener has started.
    agent: OnceLock<Weak<Shared>>,
    /// Limits the threads that a hung file system can block to one.
    disk_permit: Arc<Semaphore>,
    /// The datacenter in which a server's data was written.
    stored_datacenter: OnceLock<String>,
    keys: pool::KeyCache,
    clients: clients::SurveyCache,
    survey_permits: Semaphore,
    surveys: SharedSurveys,
    /// The last test of this agent's proxies and lookups, and the time at which it ended. The lock
    /// is held during a test, so that concurrent diagnoses share it.
    calls: tokio::sync::Mutex<Option<(Instant, Vec<Finding>)>>,
    connection_error: Mutex<Option<String>>,
    created: Instant,
    pub(in crate::agent) auto_encrypt_error: Arc<Mutex<Option<String>>>,
}

impl DoctorState {
    pub(in crate::agent) fn new() -> Arc<Self> {
        Arc::new(Self {
            agent: OnceLock::new(),
            disk_permit: Arc::new(Semaphore::new(1)),
            stored_datacenter: OnceLock::new(),
            keys: pool::KeyCache::default(),
            clients: clients::SurveyCache::default(),
            survey_permits: Semaphore::new(MAX_SURVEYS),
            surveys: SharedSurveys::default(),
            calls: tokio::sync::Mutex::default(),
            connection_error: Mutex::default(),
            created: Instant::now(),
            auto_encrypt_error: Arc::default(),
        })
    }

    pub(in crate::agent) fn attach(&self, agent: &Agent) {
        self.agent.get_or_init(|| Arc::downgrade(&agent.shared));
    }

    fn agent(&self) -> Option<Agent> {
        Some(Agent { shared: self.agent.get()?.upgrade()? })
    }
}

/// Diagnoses the agents, proxies, peerings and calls. With `allow_cached`, a recent result of the
/// query for gossip keys, which every member must answer, is used again, and so is a recent survey
/// of the mesh for the same token.
///
/// # Errors
/// [`RpcError::TokenNotFound`], or [`RpcError::PermissionDenied`] unless the token has
/// `operator:read` or belongs to a joined host or a team.
pub fn diagnose_cluster<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    allow_cached: bool,
) -> BoxFuture<'a, Result<ClusterReport, RpcError>> {
    // Proving `Send` through the concrete future can exceed a caller's recursion limit.
    Box::pin(diagnose(agent, caller, allow_cached, true))
}

/// Like [`diagnose_cluster`], but only for the agents themselves.
///
/// # Errors
/// See [`diagnose_cluster`].
pub fn diagnose_agents<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    allow_cached: bool,
) -> BoxFuture<'a, Result<ClusterReport, RpcError>> {
    Box::pin(diagnose(agent, caller, allow_cached, false))
}

async fn diagnose(
    agent: &Agent,
    caller: &Caller,
    mut allow_cached: bool,
    covers_calls: bool,
) -> Result<ClusterReport, RpcError> {
    // An election that ends while requests are held fails none of them, so it is not a problem.
    let hold = agent.startup_config().performance.rpc_hold_timeout;
    let election_deadline = Instant::now() + hold.min(MAX_ELECTION_WAIT);
    let startup_deadline = agent.shared.node.doctor.created + STARTUP_WAIT;
    let mut survey_age = allow_cached.then_some(shared_surveys::MAX_AGE);
    loop {
        let (mut report, is_electing) =
            Box::pin(attempt(agent, caller, allow_cached, survey_age, covers_calls)).await?;
        if report.leader.is_none() && admission_errors(agent).is_empty() {
            // Test the connection to the servers now, so that the report can explain the missing
            // leader. The connection may have failed since `sync_monitor` last tested it.
            Box::pin(sync_monitor::test_connection(agent)).await;
        }
        let now = Instant::now();
        let is_starting = report.leader.is_none() && now < startup_deadline;
        if !(is_starting || is_electing && now < election_deadline) {
            let may_read = require_read(agent, caller, Resource::Agent).is_ok()
                || agent.is_host_administrator(caller);
            admission_errors(agent).explain(&mut report, may_read);
            cluster::gaps::settle(&mut report);
            return Ok(report);
        }
        allow_cached = true;
        // The survey of this attempt says only that there is no leader.
        survey_age = survey_age.and(Some(Duration::ZERO));
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns a report, and `true` if an election is under way.
async fn attempt(
    agent: &Agent,
    caller: &Caller,
    allow_cached: bool,
    survey_age: Option<Duration>,
    covers_calls: bool,
) -> Result<(ClusterReport, bool), RpcError> {
    let name = agent.local().node().node.to_string();
    let prepare = agent.cluster().prepare(caller);
    if admission_errors(agent).connection.is_none() {
        prepare.await;
    } else if tokio::time::timeout(DISCONNECTED_WAIT, prepare).await.is_err() {
        return Ok((cluster::unverified(&name, Outage::NoServers), false));
    }
    let identity = match agent.cluster().identify(caller) {
        Err(error) if knows_no_tokens(agent, &error) && !has_leader(agent).await => {
            return Ok((cluster::unverified(&name, Outage::NeverFormed), false));
        }
        Err(RpcError::Unavailable(_)) if is_quarantined(agent) => {
            return Ok((cluster::unverified(&name, Outage::Quarantined), false));
        }
        identity => identity?,
    };
    // The recovery token has agent:read, with which the log shows the same errors.
    let may_see_errors = agent.server().is_none()
        && !admission_errors(agent).is_empty()
        && require_read(agent, caller, Resource::Agent).is_ok();
    let viewer = match Viewer::authorize(agent, caller) {
        Err(_) if identity.is_unresolved() || may_see_errors && !has_leader(agent).await => {
            return Ok((cluster::unverified(&name, Outage::NoServers), false));
        }
        authorized => authorized?,
    };
    // Unresolved tokens share one identity, although the servers may tell them apart.
    let survey_age = survey_age.filter(|_| !identity.is_unresolved());
    let survey_key = (Arc::clone(identity.accessor()), identity.authorizer().cloned());
    let reader = &viewer.reader;
    let identity = agent.cluster().identify(reader)?;
    let own = async {
        let mut report = own_report(agent, reader, TokenLookup::Current).await;
        // The administrator of a client agent can read all of this on its host.
        if agent.server().is_some() || !agent.is_host_administrator(caller) {
            viewer.reduce(&agent.local().node().partition, &name, &mut report);
        }
        let sent_ms = report.clock_ms;
        let received_ms = report.clock_ms;
        Probe {
            node_id: agent.node_id().to_owned(),
            name: name.clone(),
            address: agent.server().map(|server| server.options().server_address()),
            outcome: Outcome::Responded { report, sent_ms, received_ms },
        }
    };
    let servers = Box::pin(remote::ask_servers(agent, caller));
    let pool = Box::pin(pool::facts(agent, &viewer, &identity, allow_cached));
    let clients = remote::survey_clients(agent, &viewer, allow_cached);
    let running = remote::running_servers(agent);
    let removals = Box::pin(pool::excluded_hosts(agent, &viewer));
    let mesh = Box::pin(async {
        let survey = covers_calls.then(|| remote::survey_mesh(agent, &viewer))?;
        Some(match survey_age {
            Some(age) => agent.shared.node.doctor.surveys.get(survey_key, age, survey).await,
            None => survey.await,
        })
    });
    let (own, mut probes, mut pool, clients, running, removals, mesh) =
        tokio::join!(own, servers, pool, clients, running, removals, mesh);
    if viewer.team.is_some() {
        // These name intentions, and the agents that would not enforce them.
        pool.dependent_rules = cluster::pool::DependentRules::default();
    }
    probes.push(own);
    let empty_servers = remote::empty_servers(agent, &probes).await;
    pool::hide_members(agent, &viewer, &mut pool, &mut probes);
    if !viewer.is_host() || !agent.dials_for(caller) {
        for probe in &mut probes {
            viewer.hide_error(&mut probe.outcome);
        }
    }
    probes.sort_by(|a, b| a.name.cmp(&b.name));
    let is_electing = cluster::is_electing(&probes);
    let has_agent_ca = agent.startup_config().agent_ca.is_some();
    let unreachable = clients.unreachable();
    let facts =
        ClusterFacts { agent: name, probes, pool, running, empty_servers, has_agent_ca, clients };
    let members = agent.pool().members();
    let members: Vec<_> = members.values().map(|member| &**member).collect();
    let mut report = cluster::removed::diagnose(facts, &removals, &members);
    report.scope = viewer.scope();
    Ok((with_mesh(report, mesh, &unreachable), is_electing))
}

/// Adds the survey of the mesh. Without one, it removes the agents' own findings about calls.
fn with_mesh(
    mut report: ClusterReport,
    mesh: Option<MeshSurvey>,
    unreachable_clients: &[String],
) -> ClusterReport {
    if let Some(MeshSurvey { mut findings, calls, redundant_nodes }) = mesh {
        // A missing leader explains the other gaps, but the skipped calls must be mentioned.
        let is_skip =
            |it: &Finding| it.code == Code::MeshNotChecked && it.status == Status::Unknown;
        findings
            .retain(|finding| report.leader.is_some() || finding.is_broken() || is_skip(finding));
        harm::settle_frozen(&mut report.findings, &findings, &redundant_nodes);
        harm::settle_agents(&mut report, unreachable_clients);
        causes::fold_into_frozen(&mut report.findings, &mut findings);
        report.findings.extend(findings);
        report.calls = calls;
    } else {
        let is_about_calls = |group| matches!(group, Group::Dns | Group::Proxy | Group::Upstream);
        report.findings.retain(|finding| !is_about_calls(finding.code.group()));
    }
    // The sort is stable, so the faults of agents stay before the failing calls that they cause.
    report.findings.sort_by_key(|finding| {
        let is_root = finding.is_broken() && ROOT_CAUSES.contains(&finding.code);
        Reverse((finding.status.severity(), is_root))
    });
    causes::lead_with_dead_nodes(&mut report.findings);
    report.status = Status::of(&report.findings);
    report
}

/// Tests this agent's proxies, and explains its failing DNS lookups.
async fn test_calls(agent: &Agent) -> Vec<Finding> {
    let arrival = Instant::now();
    let mut last = agent.shared.node.doctor.calls.lock().await;
    if let Some((end, findings)) = &*last
        && *end > arrival
    {
        return findings.clone();
    }
    let (mut findings, lookups) =
        tokio::join!(own_proxies::findings(agent), lookups::findings(agent));
    findings.extend(lookups);
    *last = Some((Instant::now(), findings.clone()));
    findings
}

/// Describes this agent, including the unresolved failures that it has logged and the state of its
/// connections.
fn own_report<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    lookup: TokenLookup,
) -> BoxFuture<'a, AgentReport> {
    Box::pin(async move {
        let report = local::report(agent, caller, lookup);
        let may_read = require_read(agent, caller, Resource::Agent).is_ok();
        let calls = async { if may_read { test_calls(agent).await } else { Vec::new() } };
        let quarantined = async {
            match agent.server() {
                Some(server) => server.comparisons().quarantined_servers().await,
                None => BTreeMap::new(),
            }
        };
        let (mut report, unreachable, calls, quarantined) =
            tokio::join!(report, remote::test_servers(agent), calls, quarantined);
        report.comparison = agent.server().map(|server| server.comparisons().state());
        report.quarantined_servers = quarantined;
        report.findings.extend(calls);
        report.unreachable_servers = unreachable;
        let senders = agent.pool().serf().undecryptable_senders();
        report.undecryptable = senders.iter().map(ToString::to_string).collect();
        if report.raft.as_ref().is_some_and(|raft| raft.is_leader) {
            report.findings.extend(Box::pin(mesh::failing_peerings(agent, caller)).await);
        }
        // These findings reveal details of the agent's log, so they require `agent:read`, as
        // reading the log does.
        if may_read {
            let name = agent.local().node().node.as_str();
            if let Some(log) = agent.log() {
                report.findings.extend(log.failures().findings(name).await);
            }
            report.findings.extend(mesh::failing_proxies(agent));
            report.findings.extend(mesh::missing_grpc_port(agent));
            report.udp_failures = agent.pool().serf().udp_failures();
        }
        report
    })
}

pub(crate) fn admission_errors(agent: &Agent) -> AdmissionErrors {
    let auto_encrypt = agent.shared.node.doctor.auto_encrypt_error.lock().clone();
    let connection = agent.shared.node.doctor.connection_error.lock().clone();
    let node = agent.local().node();
    let is_joined = auto_encrypt.is_some() && agent.agent_tokens().has_host_token();
    let joined_host = is_joined.then(|| (node.partition.to_string(), node.node.to_string()));
    AdmissionErrors { join: agent.pool().join_error(), auto_encrypt, connection, joined_host }
}

/// Requires read access to `operator`, to `keyring`, or to `agent` on this node.
fn require_read(agent: &Agent, caller: &Caller, resource: Resource) -> Result<(), RpcError> {
    let node = agent.local().node();
    let tenancy = Tenancy::of_partition(&node.partition);
    let required = match resource {
        Resource::Agent => {
            Permission::named(resource, Access::Read, &tenancy, node.node.as_shared())
        }
        Resource::Keyring => Permission::unnamed(resource, Access::Read, &Tenancy::default()),
        _ => Permission::unnamed(resource, Access::Read, &tenancy),
    };
    agent.cluster().require(caller, &required)
}

/// Returns `true` if a token was not resolved because the store has no tokens at all.
fn knows_no_tokens(agent: &Agent, error: &RpcError) -> bool {
    match error {
        RpcError::TokenNotFound { is_bootstrapped } => !is_bootstrapped,
        RpcError::Unavailable(_) => {
            agent.server().is_some_and(|server| !server.store().acl_is_bootstrapped())
        }
        _ => false,
    }
}

fn is_quarantined(agent: &Agent) -> bool {
    agent.server().is_some_and(Server::is_quarantined)
}

async fn has_leader(agent: &Agent) -> bool {
    match agent.server() {
        Some(_) => agent.cluster().known_status().leader.is_some(),
        None => Box::pin(agent.cluster().status()).await.is_ok_and(|it| it.leader.is_some()),
    }
}

#[test]
fn report_without_a_leader_says_that_the_calls_were_skipped() {
    let survey = MeshSurvey::unchecked(Status::Unknown, "there is no leader");
    let report = with_mesh(cluster::unverified("n1", Outage::NoServers), Some(survey), &[]);
    assert!(report.leader.is_none());
    assert!(
        report
            .findings
            .iter()
            .any(|it| it.summary.contains(model::error_phrase::CALLS_NOT_CHECKED))
    );
}
