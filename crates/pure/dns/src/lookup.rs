//! What is asked → a query to the store, and of its answer what DNS needs.

use std::{net::IpAddr, sync::Arc};

use model::{
    CheckServiceNode, CheckStatus, HealthCheck, Node, Scope, Str, Tenancy, tenancy::ALL_NAMESPACES,
};
use state::{
    ServiceQuery,
    query::{self, StoreQuery},
};

use crate::source::{Lookup, Source};

/// The store, or whoever answers for it.
#[derive(Clone, Copy)]
pub(crate) struct Catalog<'a> {
    source: &'a dyn Source,
    only_passing: bool,
}

/// Which instances. The store compares names and tags without case.
pub(crate) struct Wanted<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) namespace: &'a str,
    pub(crate) service: &'a str,
    pub(crate) tag: Option<&'a str>,
    /// Those that accept calls through the mesh for the service.
    pub(crate) connect: bool,
    /// Those that lead callers from outside the mesh to the service.
    pub(crate) ingress: bool,
}

/// Who has an address.
pub(crate) enum Known {
    Node(Str),
    /// With its namespace.
    Service {
        name: Str,
        namespace: Str,
    },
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

    /// Instances that may be called: all but critical ones and those in maintenance;
    /// with `only_passing`, passing ones.
    pub(crate) fn healthy(&self, wanted: &Wanted<'_>) -> Vec<CheckServiceNode> {
        let mut instances = self.instances(wanted);
        // External monitors have words of their own, which say neither that an
        // instance is well nor that it is not.
        let may_be_called = |check: &Arc<HealthCheck>| match CheckStatus::parse(&check.status) {
            Some(CheckStatus::Passing) => true,
            Some(CheckStatus::Critical | CheckStatus::Maintenance) => false,
            Some(CheckStatus::Warning) | None => !self.only_passing,
        };
        instances.retain(|instance| instance.checks.iter().all(may_be_called));
        instances
    }

    /// Whether there is any such instance, however it is.
    pub(crate) fn is_known(&self, wanted: &Wanted<'_>) -> bool {
        !self.instances(wanted).is_empty()
    }

    /// Asks in lower case, so that questions which differ in case only share an answer.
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

    /// The virtual address of a service, whether it has instances or not.
    pub(crate) fn virtual_address(&self, wanted: &Wanted<'_>) -> Option<IpAddr> {
        let query = query::VirtualAddressGet {
            scope: wanted.scope.clone(),
            namespace: wanted.namespace.into(),
            service: wanted.service.to_lowercase().into(),
        };
        self.query(&query).map(|row| row.address().into())
    }

    /// Whether there is a namespace; there is none in a partition that does not exist.
    pub(crate) fn has_namespace(&self, tenancy: Tenancy) -> bool {
        self.query(&query::NamespaceGet { tenancy }).is_some()
    }

    /// The first node with this address, else the first service with it.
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

    /// Some resolvers draw the case of each letter, to make answers harder to forge.
    #[test]
    fn however_a_name_is_spelled_the_store_is_asked_the_same() {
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
