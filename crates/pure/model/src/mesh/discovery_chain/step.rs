//! Destinations of routes and splits.

use super::ServiceId;
use crate::{
    Str,
    config_entry::{RouteDestination, ServiceRoute, ServiceRouter, ServiceSplit, ServiceSplitter},
};

/// The destination of a route or split.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) service: ServiceId,
    /// Empty selects the default subset.
    pub(super) subset: Str,
    /// Set if the destination service's splitter, if any, applies.
    pub(super) is_split: bool,
}

impl Step {
    /// Creates a step to a service as a whole.
    pub(super) fn to(service: ServiceId) -> Self {
        Self { service, subset: "".into(), is_split: true }
    }

    pub(super) fn of_route(router: &ServiceRouter, route: &ServiceRoute) -> Self {
        let own = ServiceId::beside(&router.tenancy, &router.name);
        let Some(to) = &route.destination else { return Self::to(own) };
        let RouteDestination { partition, namespace, service, service_subset: subset, .. } = to;
        Self {
            service: own.or(partition, namespace, service),
            subset: subset.clone(),
            is_split: subset.is_empty(),
        }
    }

    pub(super) fn of_split(splitter: &ServiceSplitter, split: &ServiceSplit) -> Self {
        let own = ServiceId::beside(&splitter.tenancy, &splitter.name);
        let service = own.or(&split.partition, &split.namespace, &split.service);
        let subset = split.service_subset.clone();
        // A split to the splitter's own service is not split again.
        let is_split = subset.is_empty() && service != own;
        Self { service, subset, is_split }
    }
}

/// Returns the services that a router sends traffic to, including its own.
pub(crate) fn routed(router: &ServiceRouter) -> Vec<ServiceId> {
    let own = ServiceId::beside(&router.tenancy, &router.name);
    let others = router.routes.iter().map(|route| Step::of_route(router, route).service);
    others.chain([own]).collect()
}

/// Returns the services that a splitter sends traffic to.
pub(crate) fn split(splitter: &ServiceSplitter) -> Vec<ServiceId> {
    splitter.splits.iter().map(|split| Step::of_split(splitter, split).service).collect()
}
