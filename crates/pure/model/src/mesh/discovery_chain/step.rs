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
    /// Name of the subset. An empty name selects the default subset.
    pub(super) subset: Str,
    /// `true` if traffic for this step goes through the destination service's splitter, if that
    /// service has one.
    pub(super) applies_splitter: bool,
}

impl Step {
    /// Creates a step to a service without selecting a subset.
    pub(super) fn for_service(service: ServiceId) -> Self {
        Self { service, subset: "".into(), applies_splitter: true }
    }

    pub(super) fn from_route(router: &ServiceRouter, route: &ServiceRoute) -> Self {
        let source = ServiceId::in_tenancy(&router.tenancy, &router.name);
        let Some(destination) = &route.destination else { return Self::for_service(source) };
        let RouteDestination { partition, namespace, service, service_subset: subset, .. } =
            destination;
        Self {
            service: source.with_overrides(partition, namespace, service),
            subset: subset.clone(),
            applies_splitter: subset.is_empty(),
        }
    }

    pub(super) fn from_split(splitter: &ServiceSplitter, split: &ServiceSplit) -> Self {
        let source = ServiceId::in_tenancy(&splitter.tenancy, &splitter.name);
        let service = source.with_overrides(&split.partition, &split.namespace, &split.service);
        let subset = split.service_subset.clone();
        // A split to the splitter's own service is not split again.
        let applies_splitter = subset.is_empty() && service != source;
        Self { service, subset, applies_splitter }
    }
}

/// Returns the services that a router sends traffic to, including the router's own service.
pub(crate) fn router_services(router: &ServiceRouter) -> Vec<ServiceId> {
    let source = ServiceId::in_tenancy(&router.tenancy, &router.name);
    let destinations = router.routes.iter().map(|route| Step::from_route(router, route).service);
    destinations.chain([source]).collect()
}

/// Returns the services that a splitter sends traffic to.
pub(crate) fn splitter_services(splitter: &ServiceSplitter) -> Vec<ServiceId> {
    splitter.splits.iter().map(|split| Step::from_split(splitter, split).service).collect()
}
