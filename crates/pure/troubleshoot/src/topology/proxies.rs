//! Sidecars and gateways, with the status that their agents report.

use model::{
    CheckServiceNode, Scope, ServiceKind, Str, Tenancy, mesh::proxy_status::ConfigState,
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, LeaderView},
};

use crate::{
    health::Health,
    proxies::{ProxyReport, ProxyStatusQuery},
    report::{Code, Finding, Status},
};

/// A local sidecar or gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyRow {
    pub report: ProxyReport,
    /// The worst status among the proxy's checks and its node's.
    pub health: Health,
    /// Name of the check that has this status, if it is a failing one.
    pub failing_check: Option<Str>,
    /// Most severe first.
    pub findings: Vec<Finding>,
}

impl ProxyRow {
    /// Lists the proxies of a namespace, gateways first.
    pub fn list(reader: &Reader<'_>, leader: &dyn LeaderView, tenancy: &Tenancy) -> Vec<Self> {
        let is_here = |instance: &&CheckServiceNode| {
            namespace_matches(&tenancy.namespace, &instance.service.namespace)
        };
        let mut rows = Vec::new();
        for kind in ServiceKind::GATEWAYS.into_iter().chain([ServiceKind::ConnectProxy]) {
            let scope = Scope::local(&tenancy.partition);
            let instances = reader.query(&query::InstancesOfKind { scope, kind });
            rows.extend(
                instances.iter().filter(is_here).map(|proxy| Self::new(reader, proxy, leader)),
            );
        }
        rows.extend(Self::withdrawn(reader, leader, tenancy));
        rows
    }

    /// Lists the proxies that their agents keep out of the catalog.
    pub fn withdrawn(reader: &Reader<'_>, leader: &dyn LeaderView, tenancy: &Tenancy) -> Vec<Self> {
        let query = ProxyStatusQuery { tenancy: tenancy.clone(), service: None };
        let row = |report: ProxyReport| {
            let findings = report.findings(leader.now());
            Self { report, health: Health::Unchecked, failing_check: None, findings }
        };
        query.withdrawn(reader, leader).into_iter().map(row).collect()
    }

    /// Returns `true` if the proxy represents this service, or is registered under its name.
    pub fn serves(&self, namespace: &str, name: &str) -> bool {
        let report = &self.report;
        *report.namespace == *namespace
            && [&report.service, &report.name].iter().any(|it| it.matches_ascii(name))
    }

    pub fn new(reader: &Reader<'_>, proxy: &CheckServiceNode, leader: &dyn LeaderView) -> Self {
        let report = ProxyReport::read(reader, proxy, leader);
        let findings = report.findings(leader.now());
        let health = Health::worst(&proxy.checks);
        let worst = proxy.checks.iter().find(|check| Health::from_status(&check.status) == health);
        let failing_check = worst
            .filter(|_| health.is_failing())
            .map(|check| if check.name.is_empty() { &check.check_id } else { &check.name }.clone());
        Self { report, health, failing_check, findings }
    }
}

/// The worst finding about the proxies of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyFault {
    /// `None` from a server of release 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<Code>,
    pub status: Status,
    pub summary: String,
    /// `true` if every proxy is broken as a whole, rather than in one of its listeners.
    pub is_total: bool,
}

impl ProxyFault {
    pub(super) fn code(&self) -> Code {
        self.code.clone().unwrap_or(Code::ProxyUnverified)
    }

    pub(super) fn of(proxies: impl IntoIterator<Item = ProxyRow>) -> Option<Self> {
        // Ignore the finding about an unsupported setting: if the setting protects traffic, the
        // listener is closed, which is another finding. The exception is an API gateway, on which
        // the finding means that a route is broken.
        let affects_calls = |finding: &Finding, kind: &ServiceKind| {
            finding.status != Status::Ok
                && (finding.code != Code::ProxyUnsupported || *kind == ServiceKind::ApiGateway)
        };
        // A known fault tells the operator more than an unknown status, so it ranks higher.
        let weight = |status: Status| (status != Status::Unknown, status.severity());
        let mut worst = None::<Finding>;
        let mut is_total = true;
        for ProxyRow { report, findings, .. } in proxies {
            let finding = findings.into_iter().find(|it| affects_calls(it, &report.kind));
            let may_serve = report.current().is_some_and(|status| {
                matches!(status.state, ConfigState::Rejected | ConfigState::Current)
            });
            let stops_all = |it: &Finding| !may_serve || it.code == Code::CertificateInvalid;
            is_total &= finding.as_ref().is_some_and(|it| it.is_broken() && stops_all(it));
            worst = finding.into_iter().chain(worst).max_by_key(|finding| weight(finding.status));
        }
        worst.map(|Finding { code, status, summary, .. }| Self {
            code: Some(code),
            status,
            summary,
            is_total,
        })
    }
}
