//! The catalog queries that DNS resolution needs, as an object-safe trait.

use std::sync::Arc;

use state::{
    Store,
    query::{
        GroupInstances, IngressInstances, NamespaceGet, NodeList, NodeServices,
        NodeServicesByNameOrId, ServiceInstances, StoreQuery, VirtualAddressGet,
    },
};

use crate::CandidateCache;

/// A query result that is shared, so that answers can be built from it without a copy.
pub trait SharedRows<R>: Send + Sync {
    fn rows(&self) -> &R;

    /// Returns the candidate cache that all results of this query share, or `None` if the rows
    /// serve a single answer.
    fn candidates(&self) -> Option<&CandidateCache>;
}

struct Unshared<R>(R);

impl<R: Send + Sync> SharedRows<R> for Unshared<R> {
    fn rows(&self) -> &R {
        &self.0
    }

    fn candidates(&self) -> Option<&CandidateCache> {
        None
    }
}

/// Wraps rows that serve a single answer.
pub fn unshared<R: Send + Sync + 'static>(rows: R) -> Arc<dyn SharedRows<R>> {
    Arc::new(Unshared(rows))
}

/// The reason why a [`Source`] has no result. The response is SERVFAIL, because a resolver would
/// cache NXDOMAIN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// No server answered, a rate limit applies, or the agent's token is unknown.
    Unavailable,
    /// A server rejected the query. EDNS clients receive this message.
    Rejected(String),
}

/// Runs catalog queries of type `Q`. A type that implements this trait for every `Q` is
/// automatically a [`Source`].
pub trait Lookup<Q: StoreQuery> {
    /// Runs `query`. Returns an empty result if it is denied or fails.
    fn lookup(&self, query: &Q) -> Arc<dyn SharedRows<Q::Rows>>;
}

/// Source of catalog data for a [`crate::Responder`]: a [`Store`] or a cluster client.
pub trait Source:
    Lookup<ServiceInstances>
    + Lookup<GroupInstances>
    + Lookup<IngressInstances>
    + Lookup<NodeList>
    + Lookup<NodeServices>
    + Lookup<NodeServicesByNameOrId>
    + Lookup<VirtualAddressGet>
    + Lookup<NamespaceGet>
{
}

impl<T> Source for T where
    T: Lookup<ServiceInstances>
        + Lookup<GroupInstances>
        + Lookup<IngressInstances>
        + Lookup<NodeList>
        + Lookup<NodeServices>
        + Lookup<NodeServicesByNameOrId>
        + Lookup<VirtualAddressGet>
        + Lookup<NamespaceGet>
{
}

impl<Q: StoreQuery> Lookup<Q> for Store {
    fn lookup(&self, query: &Q) -> Arc<dyn SharedRows<Q::Rows>> {
        unshared(self.query(query))
    }
}
