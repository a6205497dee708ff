//! The `service-resolver` config entry, which selects the local or remote instances that serve a
//! service's traffic.

mod failover;
mod load_balancer;
mod policy;
mod redirect;
mod subset;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

pub use failover::{Failover, FailoverTarget};
pub use load_balancer::{
    CookieConfig, HashPolicy, LeastRequestConfig, LoadBalancer, RingHashConfig,
};
pub use policy::{FailoverPolicy, PrioritizeByLocality};
pub use redirect::Redirect;
pub use subset::Subset;

use syntax::decoder::{Fields, Problem};

use super::{
    EntryTenancy, InvalidEntry, read_meta,
    reading::read_object_map,
    settings::Part,
    validation::{reject, validate_entry_meta},
};
use crate::{Str, shape, stored_times::duration_text};

/// A `service-resolver` config entry, which defines a service's subsets, redirects, failover and
/// load balancing.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceResolver {
    pub name: Str,
    /// Subset used when none is requested. Empty selects all instances.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub default_subset: Str,
    /// Named subsets of the instances.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub subsets: BTreeMap<Str, Subset>,
    /// Redirect to another target, which is then resolved in place of this service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<Redirect>,
    /// Failover settings by subset name. The key `*` applies to every subset that is not listed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failover: BTreeMap<Str, Failover>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
    /// Timeout for new connections. Zero selects the default.
    #[serde(with = "duration_text", skip_serializing_if = "shape::is_zero")]
    pub connect_timeout: GoDuration,
    /// Timeout for HTTP requests. Zero selects the default.
    #[serde(with = "duration_text", skip_serializing_if = "shape::is_zero")]
    pub request_timeout: GoDuration,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_balancer: Option<LoadBalancer>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

impl ServiceResolver {
    pub(super) fn read(fields: &mut Fields<'_, '_>, problems: &mut Vec<Problem>) -> Self {
        Self {
            name: fields.text("Name"),
            default_subset: fields.text("DefaultSubset"),
            subsets: read_object_map(fields, "Subsets", problems, Subset::parts),
            redirect: fields.nested("Redirect", Redirect::parts),
            failover: read_object_map(fields, "Failover", problems, Failover::parts),
            prioritize_by_locality: fields
                .nested("PrioritizeByLocality", PrioritizeByLocality::parts),
            connect_timeout: fields.duration("ConnectTimeout").unwrap_or_default(),
            request_timeout: fields.duration("RequestTimeout").unwrap_or_default(),
            load_balancer: fields.nested("LoadBalancer", LoadBalancer::parts),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        if self.name.is_empty() {
            return reject("Name is required");
        }
        validate_entry_meta(&self.meta)?;
        for (name, subset) in &self.subsets {
            subset.validate(name)?;
        }
        if !self.default_subset.is_empty() && !self.has_subset(&self.default_subset) {
            let name = &*self.default_subset;
            return reject(format!("DefaultSubset {name:?} is not a valid subset"));
        }
        if let Some(preference) = &self.prioritize_by_locality {
            preference.validate()?;
        }
        if let Some(redirect) = &self.redirect {
            redirect.validate(self)?;
        }
        for (subset, failover) in &self.failover {
            failover.validate(subset, self)?;
        }
        let timeouts =
            [("ConnectTimeout", self.connect_timeout), ("RequestTimeout", self.request_timeout)];
        for (name, timeout) in timeouts {
            if timeout < GoDuration::ZERO {
                return reject(format!("Bad {name} '{timeout}', must be >= 0"));
            }
        }
        self.load_balancer.as_ref().map_or(Ok(()), LoadBalancer::validate)
    }

    /// Returns `true` if the resolver has no settings, which is equivalent to having no resolver.
    pub(crate) fn is_default(&self) -> bool {
        let Self { name, meta, tenancy, create_index, modify_index, .. } = self.clone();
        *self == Self { name, meta, tenancy, create_index, modify_index, ..Self::default() }
    }

    fn has_subset(&self, name: &str) -> bool {
        self.subsets.contains_key(name)
    }

    /// Returns `true` if `service` is this resolver's service and `subset` is non-empty and
    /// undefined. An empty `service` means this resolver's service.
    fn lacks_subset(&self, service: &str, subset: &str) -> bool {
        let is_this_service = service.is_empty() || service == &*self.name;
        !subset.is_empty() && is_this_service && !self.has_subset(subset)
    }
}
