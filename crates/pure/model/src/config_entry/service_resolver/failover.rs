//! Failover for a service or subset that has no healthy instances.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{FailoverPolicy, ServiceResolver};
use crate::{
    PeerName, ServiceName, Str,
    config_entry::validation::{InvalidEntry, reject},
};

/// Failover destinations: either one service in a list of datacenters, or a list of targets.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Failover {
    /// Service to fail over to. Defaults to the resolver's service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service: ServiceName,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_subset: Str,
    /// Namespace to fail over to. Defaults to the resolver's namespace.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Str,
    /// Datacenters, in the order in which they are tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<Str>,
    /// Targets, in the order in which they are tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<FailoverTarget>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<FailoverPolicy>,
    /// Sameness group whose members are tried in order.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub sameness_group: Str,
}

/// A single failover destination.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverTarget {
    /// Service to fail over to. Defaults to the resolver's service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service: ServiceName,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_subset: Str,
    /// Partition to fail over to. Defaults to the resolver's partition.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// Namespace to fail over to. Defaults to the resolver's namespace.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Str,
    /// Datacenter to fail over to. Defaults to the local datacenter.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub datacenter: Str,
    /// Peer that exports the service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub peer: PeerName,
}

impl Failover {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            service: fields.text("Service").into(),
            service_subset: fields.text("ServiceSubset"),
            namespace: fields.text("Namespace"),
            datacenters: fields.strings("Datacenters"),
            targets: fields.objects("Targets", FailoverTarget::read),
            policy: fields.nested("Policy", FailoverPolicy::read),
            sameness_group: fields.text("SamenessGroup"),
        }
    }

    pub(super) fn validate(
        &self,
        subset: &str,
        entry: &ServiceResolver,
    ) -> Result<(), InvalidEntry> {
        let prefix = format!("Bad Failover[{subset:?}]");
        let group_conflicts = [
            ("Datacenters", self.datacenters.is_empty()),
            ("ServiceSubset", self.service_subset.is_empty()),
            ("Targets", self.targets.is_empty()),
        ];
        let conflict = group_conflicts.iter().find(|(_, absent)| !absent);
        if let Some((name, _)) = conflict.filter(|_| !self.sameness_group.is_empty()) {
            return reject(format!("{prefix}: SamenessGroup cannot be set with {name}"));
        }
        if subset != "*" && !entry.has_subset(subset) {
            return reject(format!("{prefix}: not a valid subset subset"));
        }
        if *self == (Self { policy: self.policy.clone(), ..Self::default() }) {
            return reject(format!(
                "{prefix}: one of Service, ServiceSubset, Namespace, Targets, SamenessGroup, or Datacenters is required"
            ));
        }
        if self.policy.as_ref().is_some_and(|policy| !policy.mode.is_empty()) {
            return reject(format!(
                "{prefix}: Setting failover policies requires Consul Enterprise"
            ));
        }
        if entry.lacks_subset(&self.service, &self.service_subset) {
            let (subset, service) = (&*self.service_subset, &*self.service);
            return reject(format!(
                "{prefix}: ServiceSubset {subset:?} is not a valid subset of {service:?}"
            ));
        }
        let exclusive_fields = [
            ("Datacenters", self.datacenters.is_empty()),
            ("ServiceSubset", self.service_subset.is_empty()),
            ("Service", self.service.is_empty()),
            ("Namespace", self.namespace.is_empty()),
        ];
        let conflict = exclusive_fields.iter().find(|(_, absent)| !absent);
        if let Some((name, _)) = conflict.filter(|_| !self.targets.is_empty()) {
            return reject(format!("{prefix}: Targets cannot be set with {name}"));
        }
        for (i, target) in self.targets.iter().enumerate() {
            if let Some(problem) = target.problem(entry) {
                return reject(format!("{prefix}.Targets[{i}]: {problem}"));
            }
        }
        if self.datacenters.iter().any(|datacenter| datacenter.is_empty()) {
            return reject(format!("{prefix}.Datacenters: found empty datacenter"));
        }
        Ok(())
    }
}

impl FailoverTarget {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            service: fields.text("Service").into(),
            service_subset: fields.text("ServiceSubset"),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
            datacenter: fields.text("Datacenter"),
            peer: fields.text("Peer").into(),
        }
    }

    fn problem(&self, entry: &ServiceResolver) -> Option<String> {
        let peered = !self.peer.is_local();
        let text = if peered && !self.partition.is_empty() {
            "Peer cannot be set with Partition"
        } else if peered && !self.service_subset.is_empty() {
            "Peer cannot be set with ServiceSubset"
        } else if peered && !self.datacenter.is_empty() {
            "Peer cannot be set with Datacenter"
        } else if entry.lacks_subset(&self.service, &self.service_subset) {
            let (subset, name) = (&*self.service_subset, &*entry.name);
            return Some(format!("ServiceSubset {subset:?} is not a valid subset of {name:?}"));
        } else {
            return None;
        };
        Some(text.to_owned())
    }
}
