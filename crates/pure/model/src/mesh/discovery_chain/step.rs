//! Where the router and the splitters of a service lead.

use super::ServiceId;
use crate::{
    Str,
    config_entry::{RouteDestination, ServiceRoute, ServiceRouter, ServiceSplit, ServiceSplitter},
};

/// Where a route or a share leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) service: ServiceId,
    /// One of its subsets; empty for the default one.
    pub(super) subset: Str,
    /// Whether a splitter of that service shares the calls out.
    pub(super) is_split: bool,
}

impl Step {
    /// To all of a service.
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
        // What stays with the service itself is not split again.
        let is_split = subset.is_empty() && service != own;
        Self { service, subset, is_split }
    }
}

/// The services to which a router leads.
pub(crate) fn routed(router: &ServiceRouter) -> Vec<ServiceId> {
    let own = ServiceId::beside(&router.tenancy, &router.name);
    let others = router.routes.iter().map(|route| Step::of_route(router, route).service);
    others.chain([own]).collect()
}

/// The services to which a splitter leads.
pub(crate) fn split(splitter: &ServiceSplitter) -> Vec<ServiceId> {
    splitter.splits.iter().map(|split| Step::of_split(splitter, split).service).collect()
}
