//! The access that one filter chain's intentions give, for comparison with an earlier version.

use std::collections::{BTreeMap, BTreeSet};

use model::join::{DeniedHost, ServiceHash};

use super::caller::Pattern;
use crate::resource::Version;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    Nothing,
    /// The requests that match the RBAC permissions and conditions with this hash.
    Requests(Version),
    Everything,
}

/// The grant of each pattern that no earlier intention covers, so the narrowest pattern decides.
#[derive(Debug, Default)]
pub(in crate::render) struct Grants(BTreeMap<Pattern, Grant>);

impl Grants {
    pub(super) fn insert(&mut self, pattern: Pattern, grant: Grant) {
        self.0.insert(pattern, grant);
    }

    /// Returns `true` if no caller has lost access since `earlier`. Any change to a caller's HTTP
    /// permissions counts as a loss.
    pub(in crate::render) fn includes(&self, earlier: &Self) -> bool {
        // Patterns are nested or disjoint, so comparing the grant of each one covers every caller.
        self.0.keys().chain(earlier.0.keys()).all(|pattern| {
            let before = earlier.get(pattern);
            let now = self.get(pattern);
            before == Grant::Nothing || now == Grant::Everything || before == now
        })
    }

    /// Returns a test of whether a host in `trust_domain` may have a certificate that has access.
    pub(super) fn admits_host_of(
        &self,
        trust_domain: &str,
        local_domain: &str,
    ) -> impl Fn(&DeniedHost) -> bool + use<> {
        let granted = self.0.iter().filter(|(pattern, grant)| {
            **grant != Grant::Nothing && pattern.is_in_domain(trust_domain, local_domain)
        });
        // `None` stands for every service.
        let services: Option<BTreeSet<ServiceHash>> = granted.map(|(it, _)| it.service()).collect();
        // A host without a list may be a mesh gateway, which needs no intention of its own.
        move |host| {
            let is_listed =
                |all: &BTreeSet<ServiceHash>| host.services.iter().any(|it| all.contains(it));
            host.services.is_empty() || services.as_ref().is_none_or(is_listed)
        }
    }

    /// Returns the grant of the callers in `pattern` that no narrower pattern names.
    fn get(&self, pattern: &Pattern) -> Grant {
        let mut wider = pattern.covering().chain([pattern.in_any_partition()]);
        wider.find_map(|it| self.0.get(&it).copied()).unwrap_or(Grant::Nothing)
    }
}
