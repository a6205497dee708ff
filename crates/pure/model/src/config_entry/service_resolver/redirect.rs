//! Redirects to another service, subset, datacenter or peer.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::ServiceResolver;
use crate::{
    PeerName, ServiceName, Str,
    config_entry::validation::{InvalidEntry, reject},
};

/// A redirect to a target that is resolved instead of the service. At least one field must be set.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Redirect {
    /// Service to redirect to. Defaults to the resolver's service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service: ServiceName,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_subset: Str,
    /// Namespace to redirect to. Defaults to the resolver's namespace.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Str,
    /// Partition to redirect to. Defaults to the resolver's partition.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub partition: Str,
    /// Datacenter to redirect to. Defaults to the local datacenter.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub datacenter: Str,
    /// Peer that exports the service.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub peer: PeerName,
    /// Sameness group whose members are tried in order. Local instances are used only if the local
    /// partition is a member.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub sameness_group: Str,
}

impl Redirect {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            service: fields.text("Service").into(),
            service_subset: fields.text("ServiceSubset"),
            namespace: fields.text("Namespace"),
            partition: fields.text("Partition"),
            datacenter: fields.text("Datacenter"),
            peer: fields.text("Peer").into(),
            sameness_group: fields.text("SamenessGroup"),
        }
    }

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
