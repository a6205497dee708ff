//! Gathers the facts about this agent, for its report and for its gauges.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use config::AgentTokenKind;
use futures_util::future::join_all;
use model::{
    Caller, Tenancy, Timestamp,
    acl::{Access, DefaultPolicy, Names, Permission, Resource},
    release::Build,
};
use server::{LocalStatus, ReadOptions, RpcError, Server, ServerHealth, ServerStatus};
use state::query::{CaRootsGet, NamespaceList, PartitionList};
use troubleshoot::{
    cluster::{
        agents::{AgentReport, RaftProblem, RaftServer, RaftView},
        backup, dataplanes,
        node::{self, Configuration, Disk, Exposure, NodeFacts, OpenFiles, TokenState, Validity},
        tokens, vault,
    },
    proxies::ProxyStatusQuery,
    report::{Code, Finding},
};

use super::require_read;
use crate::{
    Agent,
    ads::exposure,
    net::dns::metric::has_served_dns,
    system::{open_files, wall_clock},
};

const DISK_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum wait of a client agent for the verification of its tokens, in a report.
const REPORT_TOKEN_WAIT: Duration = Duration::from_secs(3);
/// The same for gauges, which wait only for a token that has never been used.
const GAUGE_TOKEN_WAIT: Duration = Duration::from_millis(500);
/// Age of a server's state above which it may lack a new token.
const MAX_STATE_AGE: Duration = Duration::from_secs(5);
/// The agent tokens that a server must know.
const CHECKED_TOKENS: [AgentTokenKind; 4] = [
    AgentTokenKind::Default,
    AgentTokenKind::Agent,
    AgentTokenKind::FileRegistration,
    AgentTokenKind::Dns,
];

/// The source of a client agent's knowledge of its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenLookup {
    /// A server, unless the cached result is still valid.
    Current,
    /// The last result, which is refreshed in the background.
    Cached,
}

/// The result of an agent's checks on itself.
#[derive(Debug)]
pub(crate) struct Inspection {
    pub(crate) disk: Option<Disk>,
    /// `None` on a client agent.
    pub(crate) status: Option<LocalStatus>,
    /// Age of the newest scheduled backup.
    pub(crate) backup_age: Option<Duration>,
    pub(crate) findings: Vec<Finding>,
}

/// Returns Proconsul's own version and commit, unlike the Consul version that the API reports.
pub(crate) fn release() -> String {
    let version = env!("CARGO_PKG_VERSION");
    match Build::current().revision {
        "" => version.to_owned(),
        revision => format!("{version}+{revision}"),
    }
}

pub(crate) fn clock_ms() -> i64 {
    wall_clock::now().0 / 1_000_000
}

pub(super) async fn report(agent: &Agent, caller: &Caller, lookup: TokenLookup) -> AgentReport {
    let Inspection { status, backup_age, mut findings, .. } = inspect(agent, caller, lookup).await;
    // These findings scan the catalog, so they are not part of `inspect`, which also runs for the
    // gauges.
    if let Some(server) = agent.server().filter(|_| status.as_ref().is_some_and(is_leader)) {
        findings.extend(troubleshoot::cluster::catalog::findings(&server.store(), &|required| {
            agent.cluster().require(caller, required).is_ok()
        }));
        findings.extend(Box::pin(dataplane_findings(agent, server, caller)).await);
    }
    AgentReport {
        node_id: agent.node_id().to_owned(),
        release: release(),
        backup_age_seconds: backup_age.map(|age| age.as_secs()),
        clock_ms: clock_ms(),
        denies_calls_by_default: Some(agent.startup_config().denies_calls_by_default()),
        acl_settings: require_read(agent, caller, Resource::Agent)
            .ok()
            .map(|()| acl_settings(agent)),
        raft: agent.server().zip(status).map(|(server, status)| raft_view(server, &status)),
        findings,
        ..AgentReport::default()
    }
}

async fn dataplane_findings(agent: &Agent, server: &Server, caller: &Caller) -> Vec<Finding> {
    let partitions = server.store().query(&PartitionList);
    let mut proxies = Vec::new();
    for partition in &partitions {
        let query =
            ProxyStatusQuery { tenancy: Tenancy::all_namespaces(&partition.name), service: None };
        match agent.cluster().query(caller, &query, ReadOptions::STALE).await {
            Ok(read) => proxies.extend(read.result.into_value()),
            Err(error) => return vec![dataplanes::unreadable(&error.to_string())],
        }
    }
    dataplanes::findings(&proxies, agent.cluster().now())
}

/// Checks this agent as far as `caller` may read it.
pub(crate) async fn inspect(agent: &Agent, caller: &Caller, lookup: TokenLookup) -> Inspection {
    // Many clusters never use DNS, and need no token for it.
    let checks_dns = agent.cluster().acls_enabled() && has_served_dns(agent.metrics());
    let (disk, ()) = tokio::join!(read_disk(agent), resolve_tokens(agent, checks_dns, lookup));
    let write_denial = disk.as_ref().and_then(|read| read.as_ref().ok()?.1.clone());
    let disk = disk.map(|read| read.map(|(disk, _)| disk));
    let status = agent.server().map(Server::local_status);
    let now = wall_clock::now();
    let leader = agent.server().filter(|_| status.as_ref().is_some_and(is_leader));
    let is_current =
        status.as_ref().is_none_or(|it| it.last_contact.is_some_and(|age| age < MAX_STATE_AGE));
    let may_read = require_read(agent, caller, Resource::Agent).is_ok();
    let senders = agent.pool().serf().undecryptable_senders();
    let node = agent.local().node();
    let files = open_files::count().zip(open_files::limit());
    let facts = NodeFacts {
        name: node.node.to_string(),
        datacenter: node.datacenter.to_string(),
        partition: node.partition.to_string(),
        now,
        write_failure: agent.server().and_then(Server::write_failure),
        disk,
        write_denial,
        open_files: files.map(|(used, limit)| OpenFiles { used, limit }),
        rate_limited_ago: agent.rate_limiter().seconds_since_rejection(),
        request_limits: if may_read { agent.rate_limiter().settings() } else { Vec::new() },
        undecryptable: senders.iter().map(ToString::to_string).collect(),
        mesh_root: leader.and_then(mesh_root),
        configuration: may_read.then(|| configuration(agent, now, is_current, checks_dns)),
    };
    let mut findings = node::findings(&facts);
    findings.extend(leader.and_then(|server| vault::finding(&server.vault_status()?, now)));
    if let Some((server, link)) = leader.zip(agent.shared.node.links.agent_ca.as_ref())
        && link.first.lock().is_none()
    {
        let servers = link.progress.lock().clone();
        let store = server.store();
        findings.extend(troubleshoot::cluster::agent_ca::findings(
            state::query::agent_ca(&store),
            &servers,
            now,
        ));
    }
    if let Some(server) = leader.filter(|_| agent.cluster().acls_enabled()) {
        findings.extend(token_findings(server, caller, now));
        let tls = &agent.config().tls;
        if !(tls.internal_rpc.verify_incoming && tls.verify_server_hostname) {
            findings.extend(server.admission_findings());
        } else {
            findings.extend(server.approval_findings());
        }
    }
    if may_read {
        let blocked = agent.local().sync_control().blocked_rows();
        findings.extend(troubleshoot::cluster::sync::finding(&facts.name, &blocked));
        findings.extend(super::stored_data::findings(agent));
    }
    let backups = agent.shared.backups.facts(&agent.config());
    findings.extend(backups.iter().flat_map(|it| backup::findings(&facts.name, it, may_read)));
    findings.extend(agent.shared.node.upgrade_backup.finding(&facts.name, may_read));
    let backup_age = backups.and_then(|it| it.age);
    Inspection { disk: facts.disk.and_then(Result::ok), status, backup_age, findings }
}

fn acl_settings(agent: &Agent) -> String {
    let acl = &agent.startup_config().acl;
    let settings = match (acl.enabled, acl.default_policy == DefaultPolicy::Deny) {
        (false, _) => "ACLs disabled",
        (true, true) => "default policy deny",
        (true, false) => "default policy allow",
    };
    settings.to_owned()
}

fn is_leader(status: &LocalStatus) -> bool {
    status.raft.state == "Leader"
}

fn raft_view(server: &Server, status: &LocalStatus) -> RaftView {
    let now = server.cluster().now();
    let problem = |health: &ServerHealth| {
        let unhealthy_for = u64::try_from(now.0.saturating_sub(health.stable_since.0)).unwrap_or(0);
        Some(RaftProblem {
            reason: health.problem.clone()?,
            seconds: Duration::from_nanos(unhealthy_for).max(health.last_contact).as_secs(),
            missing_entries: status.raft.commit_index.saturating_sub(health.server.last_index),
            removal: health.removal.clone(),
        })
    };
    let describe = |member: &ServerStatus| {
        // A node that returned without its data is listed as a voter and as a non-voter.
        let is_same =
            |it: &&ServerHealth| it.server.id == member.id && it.server.is_voter == member.is_voter;
        RaftServer {
            node_id: member.id.to_string(),
            name: member.node.to_string(),
            address: member.address.clone(),
            is_voter: member.is_voter,
            is_leader: member.is_leader,
            problem: status.health.iter().find(is_same).and_then(problem),
        }
    };
    RaftView {
        is_leader: is_leader(status),
        term: status.raft.term,
        applied_index: status.raft.applied_index,
        can_write: server.write_failure().is_none(),
        max_apply_version: status.max_apply_version,
        is_version_held: status.max_apply_version < state::APPLY_VERSION,
        servers: status.cluster.servers.iter().map(describe).collect(),
    }
}

/// Returns the file system of the data directory, and the error if the agent may not write there.
async fn read_disk(agent: &Agent) -> Option<Result<(Disk, Option<String>), String>> {
    let directory = agent.startup_config().data_dir.clone()?;
    let permits = Arc::clone(&agent.shared.node.doctor.disk_permit);
    let read = async move {
        let permit = permits.acquire_owned().await;
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let access = rustix::fs::access(&directory, rustix::fs::Access::WRITE_OK);
            (rustix::fs::statvfs(&directory), access.err())
        });
        let (stats, denial) = task.await.map_err(|error| error.to_string())?;
        let stats = stats.map_err(|error| error.to_string())?;
        let disk = Disk {
            available_bytes: stats.f_bavail.saturating_mul(stats.f_frsize),
            total_bytes: stats.f_blocks.saturating_mul(stats.f_frsize),
            available_inodes: stats.f_favail,
            total_inodes: stats.f_files,
        };
        Ok::<_, String>((disk, denial.map(|error| error.to_string())))
    };
    let late = |_| Err(format!("the file system did not respond within {DISK_TIMEOUT:?}"));
    Some(tokio::time::timeout(DISK_TIMEOUT, read).await.unwrap_or_else(late))
}

fn mesh_root(server: &Server) -> Option<Validity> {
    let roots = server.store().query(&CaRootsGet);
    let root = roots.as_ref()?.roots.iter().find(|root| root.active)?;
    Some(Validity { not_before: root.not_before, not_after: root.not_after })
}

/// Reports the stored tokens that expire soon, in the namespaces whose tokens the caller may list.
fn token_findings(server: &Server, caller: &Caller, now: Timestamp) -> Vec<Finding> {
    let cluster = server.cluster();
    let store = server.store();
    // A check for all namespaces at once would pass with a grant in any of them.
    let may_read = |tenancy: Tenancy| {
        cluster.require(caller, &Permission::unnamed(Resource::Acl, Access::Read, &tenancy)).is_ok()
    };
    let is_filtered = store.query(&PartitionList).iter().any(|partition| {
        let partition = &partition.name;
        let namespaces = store.query(&NamespaceList { partition: partition.clone() });
        let mut names = namespaces.iter().map(|namespace| namespace.name.clone());
        !names.all(|namespace| may_read(Tenancy { partition: partition.clone(), namespace }))
    });
    let stored = store
        .acl_tokens_by_expiration()
        .take_while(|token| token.expiration_time.is_some_and(|end| tokens::is_near(end, now)))
        .filter(|token| !is_filtered || may_read(token.tenancy()));
    let hidden = || {
        Finding::needs(
            Code::TokenNotChecked,
            "the expiry of ACL tokens",
            "acl:read in all namespaces",
        )
    };
    tokens::finding(stored, now).into_iter().chain(is_filtered.then(hidden)).collect()
}

/// Fills a client agent's token cache. A token that stays unresolved is reported as unverified.
async fn resolve_tokens(agent: &Agent, checks_dns: bool, lookup: TokenLookup) {
    if agent.server().is_some() || !agent.cluster().acls_enabled() {
        return;
    }
    let tokens = agent.agent_tokens();
    let mut callers: Vec<Caller> =
        CHECKED_TOKENS.into_iter().filter_map(|kind| tokens.caller_of(kind)).collect();
    // Without an agent token or a default token, the agent acts as the anonymous one.
    callers.extend(Some(tokens.agent_caller()).filter(|it| it.token().is_none()));
    callers.extend(checks_dns.then(|| tokens.dns_caller()));
    let wait = match lookup {
        TokenLookup::Current => REPORT_TOKEN_WAIT,
        TokenLookup::Cached => {
            callers.retain(|it| matches!(agent.cluster().identify(it), Err(RpcError::NotCached)));
            GAUGE_TOKEN_WAIT
        }
    };
    let mut pending = Vec::new();
    for caller in &callers {
        pending.push(agent.cluster().prepare(caller));
    }
    let _ = tokio::time::timeout(wait, join_all(pending)).await;
}

/// Reads the configuration. Unless `is_current`, the local store may lack a valid token.
fn configuration(
    agent: &Agent,
    now: Timestamp,
    is_current: bool,
    checks_dns: bool,
) -> Configuration {
    let state = |caller: Caller| match agent.cluster().identify(&caller) {
        Ok(identity) if identity.is_unresolved() => TokenState::Unverified,
        Ok(identity) => {
            let remaining = identity.token().and_then(|token| tokens::expires_soon(token, now));
            remaining.map_or(TokenState::Valid, TokenState::Expiring)
        }
        Err(RpcError::TokenNotFound { .. }) if is_current => TokenState::Rejected,
        Err(_) => TokenState::Unverified,
    };
    let token =
        |kind: AgentTokenKind| Some((kind.as_str(), state(agent.agent_tokens().caller_of(kind)?)));
    let has_acls = agent.cluster().acls_enabled();
    Configuration {
        certificates: agent.shared.certificates.validities(),
        certificate_defects: agent.shared.certificates.defects(),
        reloads_automatically: agent.startup_config().auto_reload,
        tokens: CHECKED_TOKENS.into_iter().filter(|_| has_acls).filter_map(token).collect(),
        is_dns_denied: checks_dns && is_current && is_dns_denied(agent),
        is_node_denied: has_acls && agent.server().is_none() && is_node_denied(agent),
        has_host_token: agent.server().is_none() && agent.agent_tokens().has_host_token(),
        exposure: read_exposure(agent),
    }
}

pub(super) fn is_node_denied(agent: &Agent) -> bool {
    let node = agent.local().node();
    let tenancy = Tenancy::of_partition(&node.partition);
    let required =
        Permission::named(Resource::Node, Access::Write, &tenancy, node.node.as_shared());
    let cluster = agent.cluster();
    let caller = agent.agent_tokens().agent_caller();
    cluster.identify(&caller).is_ok_and(|identity| !identity.is_unresolved())
        && matches!(cluster.require(&caller, &required), Err(RpcError::PermissionDenied(_)))
}

fn is_dns_denied(agent: &Agent) -> bool {
    let Ok(identity) = agent.cluster().identify(&agent.agent_tokens().dns_caller()) else {
        return false;
    };
    let partition = &agent.startup_config().node.partition;
    let can_read = |resource, tenancy| {
        identity.allows(&Permission { resource, access: Access::Read, names: Names::Any, tenancy })
    };
    let can_resolve = can_read(Resource::Service, Tenancy::all_namespaces(partition))
        && can_read(Resource::Node, Tenancy::of_partition(partition));
    !can_resolve && !identity.is_unresolved()
}

fn read_exposure(agent: &Agent) -> Exposure {
    let config = agent.startup_config();
    let current = agent.config();
    let remote = |address: SocketAddr| {
        (!address.ip().to_canonical().is_loopback()).then(|| address.to_string())
    };
    // A reload changes the TLS settings, but not the listeners.
    let tls = &current.tls;
    let verifies_rpc = tls.internal_rpc.verify_incoming && tls.verify_server_hostname;
    let verifies_gossip = agent.pool().serf().is_encrypted() && config.gossip.verify_incoming;
    Exposure {
        has_acls: config.acl.enabled,
        denies_by_default: config.acl.enabled && config.acl.default_policy == DefaultPolicy::Deny,
        api: exposure::open_api_addresses(config, tls),
        xds: exposure::open_xds_addresses(config, tls),
        unverified_rpc: remote(config.cluster.rpc_bind).filter(|_| config.server && !verifies_rpc),
        plaintext_gossip: remote(config.cluster.serf_lan_bind).filter(|_| !verifies_gossip),
        has_other_members: !agent.pool().is_alone(),
        accepts_scripts: config.checks.enable_remote_scripts
            && !config.http_access.restricts_writes(),
    }
}
