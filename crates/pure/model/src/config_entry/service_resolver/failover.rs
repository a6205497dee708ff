//! Failover for a service or subset that has no healthy instances.

use super::{FailoverPolicy, ServiceResolver};
use crate::{
    PeerName, ServiceName, Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
};

settings! {
    /// Failover destinations: either one service in a list of datacenters, or a list of targets.
    pub struct Failover {
        /// Service to fail over to. Defaults to the resolver's service.
        service: ServiceName as "Service" unless "is_zero",
        service_subset: Str as "ServiceSubset" unless "is_zero",
        /// Namespace to fail over to. Defaults to the resolver's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Datacenters, in the order in which they are tried.
        datacenters: Vec<Str> as "Datacenters" unless "is_zero",
        /// Targets, in the order in which they are tried.
        targets: Vec<FailoverTarget> as "Targets" unless "is_zero",
        policy: Option<FailoverPolicy> as "Policy" unless "is_zero",
        /// Sameness group whose members are tried in order.
        sameness_group: Str as "SamenessGroup" unless "is_zero",
    }

    /// A single failover destination.
    pub struct FailoverTarget {
        /// Service to fail over to. Defaults to the resolver's service.
        service: ServiceName as "Service" unless "is_zero",
        service_subset: Str as "ServiceSubset" unless "is_zero",
        /// Partition to fail over to. Defaults to the resolver's partition.
        partition: Str as "Partition" unless "is_zero",
        /// Namespace to fail over to. Defaults to the resolver's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Datacenter to fail over to. Defaults to the local datacenter.
        datacenter: Str as "Datacenter" unless "is_zero",
        /// Peer that exports the service.
        peer: PeerName as "Peer" unless "is_zero",
    }
}

impl Failover {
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
        if let Some(Err(error)) = self.policy.as_ref().map(FailoverPolicy::validate) {
            return reject(format!("{prefix}: {error}"));
        }
        if entry.lacks_subset(&self.service, &self.service_subset) {
            let subset = &*self.service_subset;
            let service = &*self.service;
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
    fn problem(&self, entry: &ServiceResolver) -> Option<String> {
        let peered = !self.peer.is_local();
        let text = if peered && !self.partition.is_empty() {
            "Peer cannot be set with Partition"
        } else if peered && !self.service_subset.is_empty() {
            "Peer cannot be set with ServiceSubset"
        } else if peered && !self.datacenter.is_empty() {
            "Peer cannot be set with Datacenter"
        } else if entry.lacks_subset(&self.service, &self.service_subset) {
            let subset = &*self.service_subset;
            let name = &*entry.name;
            return Some(format!("ServiceSubset {subset:?} is not a valid subset of {name:?}"));
        } else {
            return None;
        };
        Some(text.to_owned())
    }
}
