//! Catalog queries behind DNS lookups.

use std::{net::IpAddr, sync::Arc};

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, Node, Scope, Str, Tenancy, tenancy::ALL_NAMESPACES,
};
use state::{
    ServiceQuery,
    query::{self, StoreQuery},
};

use crate::source::{Lookup, Source};

/// Read access to the catalog through a query callback.
#[derive(Clone, Copy)]
pub(crate) struct Catalog<'a> {
    source: &'a dyn Source,
    only_passing: bool,
}

/// Selects service instances. The store matches names and tags case-insensitively.
pub(crate) struct Wanted<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) namespace: &'a str,
    pub(crate) service: &'a str,
    pub(crate) tag: Option<&'a str>,
    /// Selects the instances that accept mesh connections for the service.
    pub(crate) connect: bool,
    /// Selects the ingress gateways that expose the service.
    pub(crate) ingress: bool,
}

/// The node or service that has an IP address.
pub(crate) enum Known {
    Node(Str),
    Service { name: Str, namespace: Str },
}

impl<'a> Catalog<'a> {
    pub(crate) fn new(source: &'a dyn Source, only_passing: bool) -> Self {
        Self { source, only_passing }
    }

    fn query<Q: StoreQuery>(&self, query: &Q) -> Q::Rows
    where
        dyn Source + 'a: Lookup<Q>,
    {
        self.source.lookup(query)
    }

    /// Returns the instances that are neither critical nor in maintenance or, with `only_passing`,
    /// only the passing ones.
    pub(crate) fn healthy(&self, wanted: &Wanted<'_>) -> Vec<CheckServiceNode> {
        let mut instances = self.instances(wanted);
        // External monitors may report custom statuses, which are treated like warnings.
        let may_be_called = |check: &Arc<HealthCheck>| match CheckStatus::parse(&check.status) {
            Some(CheckStatus::Passing) => true,
            Some(CheckStatus::Critical | CheckStatus::Maintenance) => false,
            Some(CheckStatus::Warning) | None => !self.only_passing,
        };
        instances.retain(|instance| instance.checks.iter().all(may_be_called));
        instances
    }

    /// Returns `true` if any instance matches, regardless of health.
    pub(crate) fn is_known(&self, wanted: &Wanted<'_>) -> bool {
        !self.instances(wanted).is_empty()
    }

    /// Queries in lowercase, so that questions differing only in case share a result.
    fn instances(&self, wanted: &Wanted<'_>) -> Vec<CheckServiceNode> {
        let (scope, namespace) = (wanted.scope.clone(), wanted.namespace.into());
        let service = wanted.service.to_lowercase().into();
        if wanted.ingress {
            let tenancy = Tenancy { partition: scope.partition, namespace };
            return self.query(&query::IngressInstances { tenancy, service });
        }
        self.query(&ServiceQuery {
            scope,
            namespace,
            name: service,
            connect: wanted.connect,
            tags: wanted.tag.iter().map(|tag| tag.to_ascii_lowercase().into()).collect(),
        })
    }

    pub(crate) fn node(&self, scope: &Scope, name: &str) -> Option<Arc<Node>> {
        let query = query::NodeServicesByNameOrId {
            scope: scope.clone(),
            namespace: ALL_NAMESPACES.into(),
            node: name.into(),
        };
        self.query(&query).map(|(node, _)| node)
    }

    /// Returns the virtual IP of a service, even if it has no instances.
    pub(crate) fn virtual_address(&self, wanted: &Wanted<'_>) -> Option<IpAddr> {
        let query = query::VirtualAddressGet {
            scope: wanted.scope.clone(),
            namespace: wanted.namespace.into(),
            service: wanted.service.to_lowercase().into(),
        };
        self.query(&query).map(|row| row.address().into())
    }

    /// Returns `true` if the namespace and its partition exist.
    pub(crate) fn has_namespace(&self, tenancy: Tenancy) -> bool {
        self.query(&query::NamespaceGet { tenancy }).is_some()
    }

    /// Returns the first node with this address, or else the first service.
    pub(crate) fn owner_of(&self, scope: &Scope, ip: IpAddr) -> Option<Known> {
        let has = |text: &str| text.parse() == Ok(ip);
        let nodes = self.query(&query::NodeList { scope: scope.clone() });
        if let Some(node) = nodes.iter().find(|node| has(&node.address)) {
            return Some(Known::Node(node.node.clone()));
        }
        nodes.iter().find_map(|node| {
            let query = query::NodeServices {
                scope: scope.clone(),
                namespace: ALL_NAMESPACES.into(),
                node: node.node.clone(),
            };
            let (_, services) = self.query(&query)?;
            let found = services.iter().find(|service| has(&service.address))?;
            let (name, namespace) = (found.service.clone(), found.namespace.clone());
            Some(Known::Service { name, namespace })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use state::Store;

    /// Records the queries that it receives.
    #[derive(Default)]
    struct Recorder(RefCell<Vec<String>>);

    impl<Q: StoreQuery> Lookup<Q> for Recorder {
        fn lookup(&self, query: &Q) -> Q::Rows {
            self.0.borrow_mut().push(format!("{query:?}"));
            Store::default().query(query)
        }
    }

    /// Some resolvers randomize letter case to make answers harder to forge.
    #[test]
    fn store_query_is_independent_of_name_case() {
        let asked = Recorder::default();
        let catalog = Catalog::new(&asked, false);
        for (service, tag) in [("web", "v1"), ("wEb", "V1")] {
            let scope = &Scope::default();
            let tag = Some(tag);
            catalog.healthy(&Wanted {
                scope,
                namespace: "default",
                service,
                tag,
                connect: false,
                ingress: false,
            });
        }
        let asked = asked.0.into_inner();
        assert_eq!(asked[0], asked[1]);
    }
}
