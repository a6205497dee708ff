//! Catalog queries used to answer DNS lookups.

use std::{net::IpAddr, sync::Arc};

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, Node, NodeName, Scope, ServiceName, Str, Tenancy,
    mesh::port, tenancy::ALL_NAMESPACES,
};
use state::{
    ServiceQuery,
    feed::InstanceSet,
    query::{self, MemberInstances, StoreQuery},
};

use crate::source::{Lookup, SharedRows, Source, unshared};

/// Read-only view of the catalog, backed by a [`Source`].
#[derive(Clone, Copy)]
pub(crate) struct Catalog<'a> {
    source: &'a dyn Source,
    only_passing: bool,
}

/// Criteria for selecting service instances. The store matches names and tags case-insensitively.
pub(crate) struct InstanceSelector<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) namespace: &'a str,
    pub(crate) service: &'a str,
    pub(crate) tag: Option<&'a str>,
    /// If `true`, selects the instances that accept mesh connections for the service.
    pub(crate) connect: bool,
    /// If `true`, selects the ingress gateways that expose the service.
    pub(crate) ingress: bool,
}

impl InstanceSelector<'_> {
    fn tags(&self) -> Vec<Str> {
        self.tag.iter().map(|tag| tag.to_ascii_lowercase().into()).collect()
    }
}

/// The node or service that an IP address belongs to.
pub(crate) enum AddressOwner {
    Node(NodeName),
    Service { name: ServiceName, namespace: Str },
}

impl<'a> Catalog<'a> {
    pub(crate) fn new(source: &'a dyn Source, only_passing: bool) -> Self {
        Self { source, only_passing }
    }

    fn query<Q: StoreQuery>(&self, query: &Q) -> Arc<dyn SharedRows<Q::Rows>>
    where
        dyn Source + 'a: Lookup<Q>,
    {
        self.source.lookup(query)
    }

    /// Returns `true` if the instance is neither critical nor in maintenance. If `only_passing` is
    /// set, it must have no warning either.
    pub(crate) fn is_healthy(&self, instance: &CheckServiceNode) -> bool {
        // External monitors may report custom statuses, which are treated like warnings.
        let is_acceptable = |check: &Arc<HealthCheck>| match check.status.known() {
            Some(CheckStatus::Passing) => true,
            Some(CheckStatus::Critical | CheckStatus::Maintenance) => false,
            Some(CheckStatus::Warning) | None => !self.only_passing,
        };
        instance.checks.iter().all(is_acceptable)
    }

    /// Returns `true` if any instance matches, regardless of health.
    pub(crate) fn has_instances(&self, selector: &InstanceSelector<'_>) -> bool {
        !self.instances(selector).rows().is_empty()
    }

    /// Returns the matching instances. Names are lowercased in the store query, so that questions
    /// differing only in case share a result.
    pub(crate) fn instances(
        &self,
        selector: &InstanceSelector<'_>,
    ) -> Arc<dyn SharedRows<InstanceSet>> {
        let scope = selector.scope.clone();
        let namespace = selector.namespace.into();
        let service = ServiceName::of(selector.service).folded();
        if selector.ingress {
            let tenancy = Tenancy { partition: scope.partition, namespace };
            let gateways = self.query(&query::IngressInstances { tenancy, service });
            return unshared(InstanceSet::from(gateways.rows().clone()));
        }
        self.query(&query::ServiceInstances(ServiceQuery {
            scope,
            namespace,
            name: service,
            connect: selector.connect,
            tags: selector.tags(),
        }))
    }

    /// Returns the matching instances at each member of a sameness group.
    pub(crate) fn group_members(
        &self,
        selector: &InstanceSelector<'_>,
        group: &str,
    ) -> Arc<dyn SharedRows<Option<Vec<MemberInstances>>>> {
        let partition = selector.scope.partition.clone();
        self.query(&query::GroupInstances {
            tenancy: Tenancy { partition, namespace: selector.namespace.into() },
            group: group.to_ascii_lowercase().into(),
            service: ServiceName::of(selector.service).folded(),
            connect: selector.connect,
            tags: selector.tags(),
        })
    }

    pub(crate) fn node(&self, scope: &Scope, name: &str) -> Option<Arc<Node>> {
        let query = query::NodeServicesByNameOrId {
            scope: scope.clone(),
            namespace: ALL_NAMESPACES.into(),
            node: name.into(),
        };
        self.query(&query).rows().as_ref().map(|(node, _)| Arc::clone(node))
    }

    /// Returns the virtual IP of a service, even if it has no instances.
    pub(crate) fn virtual_address(&self, selector: &InstanceSelector<'_>) -> Option<IpAddr> {
        let query = query::VirtualAddressGet {
            scope: selector.scope.clone(),
            namespace: selector.namespace.into(),
            service: ServiceName::of(selector.service).folded(),
        };
        self.query(&query).rows().as_ref().map(|row| row.address().into())
    }

    /// Returns `true` if the service or a sidecar lists the port `name`, and it is not known to be
    /// the default one. An imported proxy does not say which of its ports that is.
    pub(crate) fn is_other_port(&self, selector: &InstanceSelector<'_>, name: &str) -> bool {
        let mut is_announced = false;
        let mut is_default = false;
        for connect in [true, false] {
            let instances = self.instances(&InstanceSelector { connect, ..*selector });
            for CheckServiceNode { service, .. } in instances.rows().iter() {
                let listed = service.ports.iter().chain(&service.proxy.local_service_ports);
                for entry in listed.filter(|entry| entry.name.eq_ignore_ascii_case(name)) {
                    if !entry.default {
                        return true;
                    }
                    is_default = true;
                }
                is_announced |=
                    connect && port::is_listed(service, !selector.scope.is_local(), name);
            }
        }
        is_announced && !is_default
    }

    /// Returns `true` if the namespace and its partition exist.
    pub(crate) fn has_namespace(&self, tenancy: Tenancy) -> bool {
        self.query(&query::NamespaceGet { tenancy }).rows().is_some()
    }

    /// Returns the first node that has the address `ip`. If no node has it, returns the first
    /// service that does.
    pub(crate) fn address_owner(&self, scope: &Scope, ip: IpAddr) -> Option<AddressOwner> {
        let matches_ip = |text: &str| text.parse() == Ok(ip);
        let nodes = self.query(&query::NodeList { scope: scope.clone() });
        if let Some(node) = nodes.rows().iter().find(|node| matches_ip(&node.address)) {
            return Some(AddressOwner::Node(node.node.clone()));
        }
        nodes.rows().iter().find_map(|node| {
            let query = query::NodeServices {
                scope: scope.clone(),
                namespace: ALL_NAMESPACES.into(),
                node: node.node.clone(),
            };
            let result = self.query(&query);
            let (_, services) = result.rows().as_ref()?;
            let found = services.iter().find(|service| matches_ip(&service.address))?;
            let name = found.service.clone();
            let namespace = found.namespace.clone();
            Some(AddressOwner::Service { name, namespace })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use state::Store;

    /// Mock source that records the queries it receives.
    #[derive(Default)]
    struct RecordingSource(RefCell<Vec<String>>);

    impl<Q: StoreQuery> Lookup<Q> for RecordingSource {
        fn lookup(&self, query: &Q) -> Arc<dyn SharedRows<Q::Rows>> {
            self.0.borrow_mut().push(format!("{query:?}"));
            Store::default().lookup(query)
        }
    }

    /// Some resolvers randomize the letter case of queries to resist spoofing (DNS 0x20).
    #[test]
    fn store_query_is_independent_of_name_case() {
        let queries = RecordingSource::default();
        let catalog = Catalog::new(&queries, false);
        for (service, tag) in [("web", "v1"), ("wEb", "V1")] {
            let scope = &Scope::default();
            let tag = Some(tag);
            catalog.instances(&InstanceSelector {
                scope,
                namespace: "default",
                service,
                tag,
                connect: false,
                ingress: false,
            });
        }
        let queries = queries.0.into_inner();
        assert_eq!(queries[0], queries[1]);
    }
}
