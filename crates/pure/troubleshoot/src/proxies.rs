//! The status of a cluster's sidecars and gateways.
//!
//! The catalog determines the proxies that exist, and the caller's ACLs those that are listed. Each
//! is joined with the status that its agent last reported, which the servers hold in memory. A
//! proxy without a recent report is listed as unknown. A broken proxy that its agent has withdrawn
//! from the catalog is listed from its report alone.

pub mod cause;
pub mod envoy;
mod findings;
pub mod upstreams;

use std::sync::Arc;

use model::{
    CheckServiceNode, CheckStatus, Elapsed, HealthCheck, Node, NodeName, Scope, ServiceKind,
    ServiceName, Str, Tenancy, Timestamp,
    acl::{Access::Read, Permission, Required, Resource},
    agent::ScopedId,
    catalog::SERF_HEALTH,
    mesh::{
        proxy_status::ProxyStatus,
        traffic::{LATEST_PERIOD, Reason, Traffic},
    },
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader, ServiceQuery,
    query::{KeyListPolicy, LeaderView, NodeServices, Query},
    references::{StoredCertificate, gateway_certificates},
};

pub use self::findings::Silence;
use crate::{
    certificates, commands,
    health::{is_maintenance, mesh_endpoints_query},
    observed::{all_proxies, proxy_traffic},
    report::{Code, Finding, Remedy, Status},
};

/// Prefix of the ID of the check that an agent adds while a proxy's configuration is broken.
pub(crate) const PROXY_CHECK_PREFIX: &str = "_proxy_config:";
/// Type of the check with which a sidecar repeats the health of its application.
pub(crate) const ALIAS_CHECK: &str = "alias";

/// Returns `true` for a node that the Kubernetes controllers register. No agent runs on it.
pub(crate) fn is_synthetic(node: &Node) -> bool {
    node.meta.iter().any(|(key, value)| &**key == "synthetic-node" && &**value == "true")
}

/// Returns `true` if a server configures the proxy, or is expected to.
pub(crate) fn is_agentless(proxy: &CheckServiceNode, last_report: Option<&ProxyStatus>) -> bool {
    !proxy.service.kind.is_typical()
        && last_report.map_or_else(|| is_synthetic(&proxy.node), |it| it.server.is_some())
}

fn is_at_file_limit(traffic: &Traffic) -> bool {
    let mut current = traffic.flows.iter().filter(|it| it.last_call_age <= LATEST_PERIOD * 2);
    current.any(|flow| flow.latest.failed_for(Reason::FileLimit) > 0)
}

/// Query for the proxies of a partition that the caller may read, by namespace, name, node and ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProxyStatusQuery {
    /// The namespace may be the wildcard, unless `service` is set.
    pub tenancy: Tenancy,
    /// Selects the sidecars of this service, and the proxies that have this name themselves.
    pub service: Option<ServiceName>,
}

/// One sidecar or gateway, with the last report of its agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProxyReport {
    pub node: NodeName,
    pub partition: Str,
    pub namespace: Str,
    #[serde(rename = "ID")]
    pub id: Str,
    /// The proxy's own service name.
    pub name: ServiceName,
    pub kind: ServiceKind,
    /// The service that a sidecar represents, or a gateway's own name.
    pub service: ServiceName,
    /// `true` if checks probe the proxy itself, and none of them is critical. A proxy without an
    /// agent needs no check.
    pub passes_checks: bool,
    /// The last report. It describes the present only if `silence` is `None`.
    pub last_report: Option<Arc<ProxyStatus>>,
    pub reported_at: Option<Timestamp>,
    pub silence: Option<Silence>,
    /// `true` if a server, not an agent on its node, configures the proxy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub agentless: bool,
    /// The recent calls that the caller may read. `None` if the proxy does not report them, and in
    /// any result but that of a [`ProxyStatusQuery`] for one service, unless they show a fault of
    /// the proxy itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// The inline certificates that an API gateway serves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<StoredCertificate>,
}

/// A [`ProxyReport`] with its findings at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProxyDiagnosis {
    #[serde(flatten)]
    pub proxy: ProxyReport,
    /// Time since `ReportedAt`.
    pub age_seconds: Option<u64>,
    pub status: Status,
    pub findings: Vec<Finding>,
}

impl ProxyReport {
    /// Joins a local proxy's catalog entry with its status. The caller has applied the ACLs.
    pub fn of(instance: &CheckServiceNode, leader: &dyn LeaderView) -> Self {
        let row = &instance.service;
        let reported = leader.proxy_status(instance);
        let fails = |check: &HealthCheck| check.status.or_critical() == CheckStatus::Critical;
        let has_failed = instance.checks.iter().any(|it| fails(it) && &*it.check_id == SERF_HEALTH);
        // A failing application or maintenance is no evidence that the proxy has stopped.
        let mut own_checks = instance.checks.iter().filter(|check| {
            !check.service_id.is_empty() && &*check.kind != ALIAS_CHECK && !is_maintenance(check)
        });
        let agentless = is_agentless(instance, reported.as_ref().map(|it| &*it.status));
        let is_checked = agentless || own_checks.clone().next().is_some();
        let silence = match &reported {
            _ if has_failed => Some(Silence::AgentFailed),
            Some(reported) => reported.is_expired.then_some(Silence::Expired),
            None => Some(Silence::NotReported),
        };
        let service = if row.kind == ServiceKind::ConnectProxy {
            &row.proxy.destination_service_name
        } else {
            &row.service
        };
        Self {
            node: instance.node.node.clone(),
            partition: row.partition.clone(),
            namespace: row.namespace.clone(),
            id: row.effective_id().clone(),
            name: row.service.clone(),
            kind: row.kind.clone(),
            service: service.clone(),
            passes_checks: is_checked && !own_checks.any(|check| fails(check)),
            agentless,
            reported_at: reported.as_ref().map(|reported| reported.reported_at),
            last_report: reported.map(|reported| reported.status),
            silence,
            ..Self::default()
        }
    }

    /// Like [`Self::of`], but also reads the certificates of an API gateway.
    pub(crate) fn read(
        reader: &Reader<'_>,
        proxy: &CheckServiceNode,
        leader: &dyn LeaderView,
    ) -> Self {
        let mut this = Self::of(proxy, leader);
        if this.kind == ServiceKind::ApiGateway {
            let tenancy =
                Tenancy { partition: this.partition.clone(), namespace: this.namespace.clone() };
            this.certificates = gateway_certificates(reader, &tenancy, &this.name);
        }
        this
    }

    /// Replaces the report with the status that the proxy's own agent has at `now`.
    #[must_use]
    pub fn with_local_status(self, status: ProxyStatus, now: Timestamp) -> Self {
        Self { last_report: Some(Arc::new(status)), reported_at: Some(now), silence: None, ..self }
    }

    /// Returns the status, unless it is unknown.
    pub fn current(&self) -> Option<&ProxyStatus> {
        self.last_report.as_deref().filter(|_| self.silence.is_none())
    }

    pub fn is_sidecar(&self) -> bool {
        self.kind == ServiceKind::ConnectProxy
    }

    /// Returns the age of the last report.
    pub fn age(&self, now: Timestamp) -> Option<Elapsed> {
        self.reported_at.map(|at| findings::between(at, now))
    }

    /// Evaluates the proxy, and returns its findings, the most severe first. A proxy without a
    /// fault gets one finding with the status OK.
    pub fn findings(&self, now: Timestamp) -> Vec<Finding> {
        let role = if self.is_sidecar() { "sidecar" } else { "gateway" };
        let subject = format!("{role} {} on node {}", self.id, self.node);
        let facts = findings::Facts {
            subject: &subject,
            last_report: self.last_report.as_deref(),
            silence: self.silence,
            age: self.age(now),
            passes_checks: self.passes_checks,
            id: &self.id,
            node: &self.node,
            scope: commands::Scope::new(&self.partition, &self.namespace),
            gateway: self.kind.as_str().strip_suffix("-gateway").unwrap_or_default(),
            is_agentless: self.agentless,
            service: &self.service,
            token_commands: &|| self.token_commands(),
        };
        let mut found = findings::evaluate(&facts, now);
        if self.traffic.as_ref().is_some_and(is_at_file_limit) {
            let summary = format!("{subject} has run out of file descriptors");
            found.insert(
                0,
                Finding::new(Code::TrafficFileLimit, summary).on_host(self.node.as_str()),
            );
        }
        for finding in self.certificates.iter().filter_map(|it| certificates::finding(it, now)) {
            let position = if finding.is_broken() { 0 } else { found.len() };
            found.insert(position, finding);
            found.retain(|it| it.status != Status::Ok);
        }
        found
    }

    pub fn diagnose(self, now: Timestamp) -> ProxyDiagnosis {
        let findings = self.findings(now);
        let age_seconds = self.age(now).map(|age| age.0 / 1_000);
        ProxyDiagnosis { proxy: self, age_seconds, status: Status::of(&findings), findings }
    }

    /// Returns the commands that create a token for the proxy. Returns none for a proxy without an
    /// agent, because a dataplane gets its token by logging in.
    pub(crate) fn token_commands(&self) -> Remedy {
        if self.agentless {
            return Remedy::default();
        }
        let tenancy =
            Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() };
        cause::token_commands(&self.kind, &tenancy, &self.service)
    }
}

/// Evaluates the status that the agent of the proxy `id` has at `now`.
pub fn local_findings(id: &str, status: &ProxyStatus, now: Timestamp) -> Vec<Finding> {
    let facts = findings::Facts {
        subject: &format!("proxy {id}"),
        last_report: Some(status),
        silence: None,
        age: None,
        passes_checks: false,
        id,
        node: "",
        scope: commands::Scope::NONE,
        gateway: if id == model::join::GATEWAY_SERVICE { "mesh" } else { "" },
        is_agentless: false,
        service: "its service",
        token_commands: &Remedy::default,
    };
    findings::evaluate(&facts, now)
}

impl ProxyStatusQuery {
    /// Returns the selected proxies that their agents keep out of the catalog, filtered by ACLs as
    /// if they were in it.
    pub fn withdrawn(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Vec<ProxyReport> {
        let partition = &self.tenancy.partition;
        let reports = leader.withdrawn_proxies(partition).into_iter();
        let reports = reports.filter_map(|(node, ScopedId { namespace, id }, reported)| {
            let names = reported.status.withdrawn.as_deref()?;
            let [name, kind, service] =
                [&names.name, &names.kind, &names.service].map(|text| Str::from(text.as_str()));
            let is_selected = namespace_matches(&self.tenancy.namespace, &namespace)
                && self.service.as_ref().is_none_or(|it| *it == name || *it == service);
            if !is_selected {
                return None;
            }
            let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
            let required = Permission::named(Resource::Service, Read, &tenancy, &name);
            if reader.missing_permission(&required).is_some() {
                reader.mark_filtered(true);
                return None;
            }
            let (node, rows) = reader.query(&NodeServices {
                scope: Scope::local(partition),
                namespace,
                node: node.into(),
            })?;
            rows.iter().all(|row| *row.effective_id() != id).then(|| ProxyReport {
                node: node.node.clone(),
                partition: tenancy.partition,
                namespace: tenancy.namespace,
                id,
                name: name.into(),
                kind: kind.into(),
                service: service.into(),
                last_report: Some(reported.status),
                reported_at: Some(reported.reported_at),
                ..ProxyReport::default()
            })
        });
        reports.collect()
    }
}

impl Query for ProxyStatusQuery {
    type Output = Vec<ProxyReport>;

    const READS_STREAMS: bool = true;
    const SHARES_FILTERED_RESULTS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output {
        let scope = Scope::local(&self.tenancy.partition);
        let namespace = &self.tenancy.namespace;
        let named = |name: &ServiceName, connect| {
            let query = mesh_endpoints_query(scope.clone(), namespace, name);
            reader.query(&ServiceQuery { connect, ..query })
        };
        let instances: Vec<CheckServiceNode> = match &self.service {
            None => all_proxies(reader, &self.tenancy.partition),
            Some(name) => {
                let sidecars = named(name, true).into_iter();
                let sidecars = sidecars.filter(|one| one.service.kind == ServiceKind::ConnectProxy);
                sidecars.chain(named(name, false)).collect()
            }
        };
        let mut proxies: Vec<ProxyReport> = instances
            .iter()
            .filter(|one| !one.service.kind.is_typical())
            .filter(|one| namespace_matches(namespace, &one.service.namespace))
            .map(|one| ProxyReport {
                traffic: proxy_traffic(reader, leader, one)
                    .filter(|it| self.service.is_some() || is_at_file_limit(it)),
                ..ProxyReport::read(reader, one, leader)
            })
            .chain(self.withdrawn(reader, leader))
            .collect();
        proxies.sort_by(|a, b| {
            (&a.namespace, &a.name, &a.node, &a.id).cmp(&(&b.namespace, &b.name, &b.node, &b.id))
        });
        proxies.dedup();
        proxies
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Returns `false`, because the proxies' reports of calls change without a write to the store,
    /// so a cached result would not be invalidated.
    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(proxies: &Self::Output) -> usize {
        proxies.len()
    }
}
