//! Per-service aggregation of instances and their health.

use std::collections::{BTreeMap, BTreeSet};

use model::{CheckServiceNode, NodeName, PeerName, ServiceKind, ServiceName, Str, mesh::port};
use serde::{Deserialize, Serialize};
use troubleshoot::topology::{Health, Sidecars, is_sidecar};

use crate::url::element_id;

/// A summary of all instances of one service in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRow {
    pub name: ServiceName,
    pub namespace: Str,
    /// The peer that the service was imported from; empty if local.
    pub peer: PeerName,
    /// Service kind, such as `mesh-gateway`; empty for a typical service.
    pub kind: ServiceKind,
    /// The worst status among the checks of all instances and their sidecars.
    pub status: Health,
    /// Number of instances.
    pub instances: usize,
    /// Number of instances that get calls.
    #[serde(rename = "passing")]
    pub healthy: usize,
    /// `true` if the service has a sidecar or a mesh-native instance.
    pub is_in_mesh: bool,
    /// `true` if a registered terminating gateway accepts mesh connections for the service.
    #[serde(default)]
    pub is_behind_gateway: bool,
    /// The systems that registered the instances, such as `kubernetes`.
    #[serde(default)]
    pub external_sources: BTreeSet<Str>,
    /// The tags of all instances.
    pub tags: BTreeSet<Str>,
    /// The named ports that any of the service's sidecars offers, in lowercase.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<Str>,
    /// Check name and node name of the worst failing check, if any check is failing.
    pub trouble: Option<(Str, NodeName)>,
    /// A node whose agent cannot update the checks of an instance.
    #[serde(default)]
    pub stale_node: Option<NodeName>,
    /// The peers that the service is exported to.
    pub exported_to: BTreeSet<PeerName>,
    /// A node name, address or instance ID that contains the list's search text.
    pub matched_instance: Option<Str>,
}

/// Returns the system that registered the instance, if its metadata names one.
pub(crate) fn external_source(instance: &CheckServiceNode) -> Option<&Str> {
    instance.service.meta.get("external-source").filter(|source| !source.is_empty())
}

impl ServiceRow {
    /// Groups one cluster's instances into one row per service, sorted by name. Sidecar proxies get
    /// no row of their own; their checks count toward their destination service.
    pub(super) fn summarize(instances: &[CheckServiceNode]) -> Vec<Self> {
        let sidecars = Sidecars::from_instances(instances);
        let mut rows: BTreeMap<(&ServiceName, &Str), Self> = BTreeMap::new();
        for instance in instances.iter().filter(|candidate| !is_sidecar(candidate)) {
            let service = &instance.service;
            let key = (&service.service, &service.namespace);
            let row = rows.entry(key).or_insert_with(|| Self::empty(instance));
            row.add_instance(instance, &sidecars);
        }
        let mut by_destination: BTreeMap<_, Vec<&CheckServiceNode>> = BTreeMap::new();
        for proxy in instances.iter().filter(|candidate| is_sidecar(candidate)) {
            let destination = proxy.service.proxy.destination_service_name.folded();
            let key = (destination, proxy.service.namespace.clone());
            by_destination.entry(key).or_default().push(proxy);
        }
        let mut rows: Vec<Self> = rows.into_values().collect();
        for row in &mut rows {
            let key = (row.name.folded(), row.namespace.clone());
            for proxy in by_destination.get(&key).into_iter().flatten() {
                row.is_in_mesh = true;
                let listed = port::listed(&proxy.service, !row.peer.is_local());
                row.ports.extend(listed.filter_map(port::folded));
                row.add_checks(proxy);
            }
        }
        rows
    }

    /// Formats the instance count: `3`, or `2 of 3` if some get no calls.
    pub(crate) fn count_label(&self) -> String {
        match self.instances - self.healthy {
            0 => self.instances.to_string(),
            _ => format!("{} of {}", self.healthy, self.instances),
        }
    }

    /// Returns the HTML `id` of the row.
    pub(crate) fn element_id(&self) -> String {
        element_id("s", &[&self.peer, &self.namespace, &self.name])
    }

    fn empty(instance: &CheckServiceNode) -> Self {
        let service = &instance.service;
        Self {
            name: service.service.clone(),
            namespace: service.namespace.clone(),
            peer: service.peer_name.clone(),
            kind: service.kind.clone(),
            status: Health::Unchecked,
            instances: 0,
            healthy: 0,
            is_in_mesh: false,
            is_behind_gateway: false,
            external_sources: BTreeSet::new(),
            tags: BTreeSet::new(),
            ports: BTreeSet::new(),
            trouble: None,
            stale_node: None,
            exported_to: BTreeSet::new(),
            matched_instance: None,
        }
    }

    fn add_instance(&mut self, instance: &CheckServiceNode, sidecars: &Sidecars<'_>) {
        self.instances += 1;
        if instance.is_health_stale() {
            self.stale_node = Some(instance.node.node.clone());
        }
        self.healthy += usize::from(sidecars.is_healthy(instance));
        self.is_in_mesh |= instance.service.connect.native;
        self.external_sources.extend(external_source(instance).cloned());
        self.tags.extend(instance.service.tags.iter().cloned());
        self.add_checks(instance);
    }

    fn add_checks(&mut self, instance: &CheckServiceNode) {
        let worst = instance.checks.iter().max_by_key(|check| Health::from_status(&check.status));
        let Some(check) = worst.filter(|check| Health::from_status(&check.status) > self.status)
        else {
            return;
        };
        self.status = Health::from_status(&check.status);
        if self.status.is_failing() {
            let name = if check.name.is_empty() { &check.check_id } else { &check.name };
            let is_sidecar_check = is_sidecar(instance) && !check.service_id.is_empty();
            let name =
                if is_sidecar_check { format!("Sidecar: {name}").into() } else { name.clone() };
            self.trouble = Some((name, instance.node.node.clone()));
        }
    }
}
