//! Decides what the resources that Envoy rejects mean for the proxy's health.
//!
//! A rejection is critical only if inbound calls cannot be served or authorized. A busy upstream
//! port, or a mistake in a shared config entry, must not take a working instance out of service.

use std::collections::BTreeSet;

use checks::Outcome;
use mesh::plan::{Forwarding, Plan, ProxyKind};
use model::Str;
use model::error_phrase::ENVOY_REJECTED;
use xds::{Fallback, RejectedResource, Rejection, ResourceType};

/// The resources that inbound calls need.
#[derive(Debug)]
pub(super) enum InboundResources {
    /// All resources. This applies to a gateway, because all of its calls are inbound.
    All,
    /// The names of a sidecar's public listeners, and of their routes and clusters.
    Named(BTreeSet<Str>),
}

impl InboundResources {
    pub(super) fn of(plan: &Plan) -> Self {
        if plan.kind != ProxyKind::Sidecar {
            return Self::All;
        }
        let mut names = BTreeSet::new();
        for listener in &plan.listeners {
            for chain in listener.filter_chains.iter().filter(|it| it.authorization.is_some()) {
                names.insert(listener.name.clone());
                match &chain.forwarding {
                    Forwarding::Tcp { cluster, .. } => _ = names.insert(cluster.clone()),
                    Forwarding::Http(http) => {
                        names.insert(http.route_name.clone());
                        let routes = http.virtual_hosts.iter().flat_map(|host| &host.routes);
                        let clusters = routes.flat_map(|route| &route.clusters);
                        names.extend(clusters.map(|weighted| weighted.cluster.clone()));
                    }
                    Forwarding::Closed { .. } => {}
                }
            }
        }
        Self::Named(names)
    }

    /// Returns the outcome of the configuration check, or `None` while it depends on which resource
    /// is at fault. `has_served` means that Envoy accepted an earlier configuration, whose
    /// clusters, routes and secrets still serve inbound calls if their updates are rejected.
    pub(super) fn evaluate<'s>(
        &self,
        rejected: impl Iterator<Item = RejectedResource<'s>>,
        has_served: bool,
    ) -> Option<Outcome> {
        let rank = |it: &RejectedResource<'_>| {
            let is_listener = it.rejection.kind == ResourceType::Listener;
            (self.is_critical(it, has_served), it.is_at_fault, is_listener)
        };
        let worst = rejected.max_by_key(rank).filter(|it| it.is_at_fault)?;
        let Rejection { kind, message } = worst.rejection;
        let consequence = match worst.fallback {
            Some(Fallback::WithoutOptional) => "it runs without its optional Envoy extensions",
            Some(Fallback::LiteralHeaders) => "it sends headers with newer variables literally",
            Some(Fallback::Closed) => "it is closed until Envoy accepts it",
            None => "the calls that need it fail or follow its previous version",
        };
        let output =
            format!("{ENVOY_REJECTED} the {kind:?} {:?}, so {consequence}: {message}", worst.name);
        Some(if self.is_critical(&worst, has_served) {
            Outcome::critical(output)
        } else {
            Outcome::warning(output)
        })
    }

    fn is_critical(&self, resource: &RejectedResource<'_>, has_served: bool) -> bool {
        let is_inbound = match self {
            Self::All => true,
            Self::Named(names) => names.contains(resource.name),
        };
        if let Some(fallback) = resource.fallback {
            return is_inbound && fallback == Fallback::Closed;
        }
        // A rejected extension or inbound listener is always critical, because its previous version
        // may admit a caller that is now denied. Other resources are critical only without a
        // previous version.
        match resource.rejection.kind {
            ResourceType::Extension => true,
            ResourceType::Listener => is_inbound,
            ResourceType::Secret => !has_served,
            ResourceType::Cluster | ResourceType::Endpoints | ResourceType::Route => {
                is_inbound && !has_served
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ResourceType::{Cluster, Extension, Listener};
    use model::CheckStatus::{Critical, Warning};

    use super::*;

    #[test]
    fn only_a_resource_of_inbound_calls_is_critical() {
        let sidecar = InboundResources::Named(["public".into(), "local_app".into()].into());
        let upstream = (Listener, "db", true);
        for (rejected, has_served, expected) in [
            (&[upstream][..], false, Some(Warning)),
            (&[(Cluster, "db", true)], false, Some(Warning)),
            (&[upstream, (Listener, "public", false)], false, None),
            (&[upstream, (Listener, "public", true)], true, Some(Critical)),
            (&[(Extension, "intentions", true), upstream], true, Some(Critical)),
            (&[(Cluster, "local_app", true), upstream], false, Some(Critical)),
            (&[(Cluster, "local_app", true), upstream], true, Some(Warning)),
        ] {
            let rejections: Vec<_> = rejected
                .iter()
                .map(|it| Rejection { kind: it.0, message: String::new() })
                .collect();
            let resources =
                rejected.iter().zip(&rejections).map(|(&(_, name, is_at_fault), rejection)| {
                    RejectedResource { name, is_at_fault, fallback: None, rejection }
                });
            let status = sidecar.evaluate(resources, has_served).map(|outcome| outcome.status);
            assert_eq!(status, expected, "{rejected:?}");
        }
    }
}
