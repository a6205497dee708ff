//! Redirects to another service, subset, datacenter or peer.

use super::ServiceResolver;
use crate::{
    PeerName, ServiceName, Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
};

settings! {
    /// A redirect to a target that is resolved instead of the service. At least one field must be
    /// set.
    pub struct Redirect {
        /// Service to redirect to. Defaults to the resolver's service.
        service: ServiceName as "Service" unless "is_zero",
        service_subset: Str as "ServiceSubset" unless "is_zero",
        /// Namespace to redirect to. Defaults to the resolver's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition to redirect to. Defaults to the resolver's partition.
        partition: Str as "Partition" unless "is_zero",
        /// Datacenter to redirect to. Defaults to the local datacenter.
        datacenter: Str as "Datacenter" unless "is_zero",
        /// Peer that exports the service.
        peer: PeerName as "Peer" unless "is_zero",
        /// Sameness group whose members are tried in order. Local instances are used only if the
        /// local partition is a member.
        sameness_group: Str as "SamenessGroup" unless "is_zero",
    }
}

impl Redirect {
    pub(super) fn validate(&self, entry: &ServiceResolver) -> Result<(), InvalidEntry> {
        let group_conflicts = [
            ("ServiceSubset", &self.service_subset),
            ("Partition", &self.partition),
            ("Datacenter", &self.datacenter),
            ("Peer", self.peer.as_shared()),
        ];
        let conflict = group_conflicts.iter().find(|(_, value)| !value.is_empty());
        if let Some((name, _)) = conflict.filter(|_| !self.sameness_group.is_empty()) {
            return reject(format!("Redirect.SamenessGroup cannot be set with Redirect.{name}"));
        }
        if !entry.failover.is_empty() {
            return reject("Redirect and Failover cannot both be set");
        }
        if *self == Self::default() {
            return reject("Redirect is empty");
        }
        let peered = !self.peer.is_local();
        let subset = &*self.service_subset;
        if peered && !subset.is_empty() {
            return reject("Redirect.Peer cannot be set with Redirect.ServiceSubset");
        }
        if peered && !self.datacenter.is_empty() {
            return reject("Redirect.Peer cannot be set with Redirect.Datacenter");
        }
        if peered && !self.partition.is_empty() {
            return reject("Redirect.Peer cannot be set with Redirect.Partition");
        }
        if self.service.is_empty() && !subset.is_empty() {
            return reject("Redirect.ServiceSubset defined without Redirect.Service");
        }
        if self.service.is_empty() && peered {
            return reject("Redirect.Peer defined without Redirect.Service");
        }
        if entry.lacks_subset(&self.service, subset) {
            let name = &*entry.name;
            return reject(format!(
                "Redirect.ServiceSubset {subset:?} is not a valid subset of {name:?}"
            ));
        }
        Ok(())
    }
}
