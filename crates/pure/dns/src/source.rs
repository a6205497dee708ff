//! The catalog queries that DNS resolution needs, as an object-safe trait.

use state::{
    ServiceQuery, Store,
    query::{
        IngressInstances, NamespaceGet, NodeList, NodeServices, NodeServicesByNameOrId, StoreQuery,
        VirtualAddressGet,
    },
};

/// Runs catalog queries of type `Q`. A type that implements this trait for every `Q` is
/// automatically a [`Source`].
pub trait Lookup<Q: StoreQuery> {
    /// Runs `query`. Returns an empty result if it is denied or fails.
    fn lookup(&self, query: &Q) -> Q::Rows;
}

/// Source of catalog data for a [`crate::Responder`]: a [`Store`] or a cluster client.
pub trait Source:
    Lookup<ServiceQuery>
    + Lookup<IngressInstances>
    + Lookup<NodeList>
    + Lookup<NodeServices>
    + Lookup<NodeServicesByNameOrId>
    + Lookup<VirtualAddressGet>
    + Lookup<NamespaceGet>
{
}

impl<T> Source for T where
    T: Lookup<ServiceQuery>
        + Lookup<IngressInstances>
        + Lookup<NodeList>
        + Lookup<NodeServices>
        + Lookup<NodeServicesByNameOrId>
        + Lookup<VirtualAddressGet>
        + Lookup<NamespaceGet>
{
}

impl<Q: StoreQuery> Lookup<Q> for Store {
    fn lookup(&self, query: &Q) -> Q::Rows {
        self.query(query)
    }
}
