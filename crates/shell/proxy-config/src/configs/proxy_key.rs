//! The names under which proxies are watched, and their status is recorded.

use std::fmt;

use mesh::planner::ProxyRef;
use model::{NodeName, Str, Tenancy, agent::ScopedId};

/// A proxy that is registered in the catalog on another node, which normally has no agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CatalogProxy {
    pub partition: Str,
    /// Case-folded, so that a proxy has one status however its streams spell the node.
    pub node: NodeName,
    pub id: ScopedId,
}

impl CatalogProxy {
    pub fn new(partition: &str, node: &str, id: ScopedId) -> Self {
        Self { partition: partition.into(), node: NodeName::of(node).folded(), id }
    }

    pub(super) fn to_ref(&self) -> ProxyRef {
        let tenancy =
            Tenancy { partition: self.partition.clone(), namespace: self.id.namespace.clone() };
        ProxyRef::Registered { tenancy, node: self.node.clone(), id: self.id.id.clone() }
    }
}

impl fmt::Display for CatalogProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on node {}", self.id, self.node)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProxyKey {
    Local(ScopedId),
    Catalog(CatalogProxy),
}

impl fmt::Display for ProxyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(id) => write!(f, "{id}"),
            Self::Catalog(proxy) => write!(f, "{proxy}"),
        }
    }
}

/// The origin of a proxy's definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxySource {
    /// A proxy that is registered with this agent. Only such a proxy has checks.
    Local(ScopedId),
    /// A proxy of another node. It has a status if this agent is a server.
    Catalog(CatalogProxy),
    /// A proxy that supplies its own definition.
    Other(Box<ProxyRef>),
}
