//! Sidecars and gateways, with the status that their agents report.

use model::{
    CheckServiceNode, Scope, Tenancy,
    catalog::{CONNECT_PROXY, GATEWAY_KINDS},
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, LeaderView},
};
use troubleshoot::{proxies::ProxyReport, report::Finding};

use crate::data::service_row::Health;

/// A local sidecar or gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyRow {
    pub report: ProxyReport,
    /// The worst status among the proxy's checks and its node's.
    pub health: Health,
    /// Most severe first.
    pub findings: Vec<Finding>,
}

impl ProxyRow {
    /// Lists the proxies of a namespace, gateways first.
    pub(super) fn list(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        tenancy: &Tenancy,
    ) -> Vec<Self> {
        let is_here = |instance: &&CheckServiceNode| {
            namespace_matches(&tenancy.namespace, &instance.service.namespace)
        };
        let mut rows = Vec::new();
        for kind in GATEWAY_KINDS.into_iter().chain([CONNECT_PROXY]) {
            let scope = Scope::local(&tenancy.partition);
            let instances = reader.query(&query::InstancesOfKind { scope, kind: kind.into() });
            rows.extend(instances.iter().filter(is_here).map(|proxy| Self::new(proxy, leader)));
        }
        rows
    }

    pub(super) fn new(proxy: &CheckServiceNode, leader: &dyn LeaderView) -> Self {
        let report = ProxyReport::of(proxy, leader);
        let findings = report.findings(leader.now());
        Self { report, health: Health::worst(&proxy.checks), findings }
    }
}
