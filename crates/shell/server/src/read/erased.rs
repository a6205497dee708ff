//! Queries as trait objects.

use std::{
    any::{Any, TypeId},
    hash::{Hash, Hasher},
    sync::Arc,
};

use model::{
    Secret,
    acl::{Authorizer, Required},
};
use state::{
    GatewayId, Reader, Store,
    query::{KeyListPolicy, LeaderView, Query},
};

use super::result::Output;

/// The dyn-compatible form of [`Query`], which documents the methods. An `output` argument must be
/// the output of the same query.
pub(crate) trait ErasedQuery: Any + Send + Sync {
    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Box<dyn Output>;
    fn refresh(
        &self,
        previous: Option<&dyn Output>,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
    ) -> Box<dyn Output>;
    fn is_incremental(&self) -> bool;
    fn reads_streams(&self) -> bool;
    fn shares_filtered_results(&self) -> bool;
    fn required_permissions(&self, key_list: KeyListPolicy) -> Required;
    fn is_filtered(&self) -> bool;
    fn is_cacheable(&self) -> bool;
    fn row_count(&self, output: &dyn Output) -> usize;
    fn is_fully_visible(&self, output: &dyn Output, authorizer: &Authorizer) -> bool;
    fn with_stream_status(
        &self,
        output: &dyn Output,
        leader: &dyn LeaderView,
    ) -> Option<Box<dyn Output>>;
    fn configured_gateway(&self, store: &Store) -> Option<GatewayId>;
    fn token_override(&self, store: &Store) -> Option<Secret<String>>;

    // These make the query usable as a map key.
    fn equals(&self, other: &dyn ErasedQuery) -> bool;
    fn hash_into(&self, hasher: &mut dyn Hasher);
    fn to_shared(&self) -> Arc<dyn ErasedQuery>;
}

impl<Q: Query> ErasedQuery for Q {
    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Box<dyn Output> {
        Box::new(Query::run(self, reader, leader))
    }

    fn refresh(
        &self,
        previous: Option<&dyn Output>,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
    ) -> Box<dyn Output> {
        if Q::IS_INCREMENTAL
            && let Some(previous) = previous
            && let Ok(previous) = previous.downcast_ref()
        {
            return Box::new(Query::refresh(self, previous, reader, leader));
        }
        ErasedQuery::run(self, reader, leader)
    }

    fn is_incremental(&self) -> bool {
        Q::IS_INCREMENTAL
    }

    fn reads_streams(&self) -> bool {
        Q::READS_STREAMS
    }

    fn shares_filtered_results(&self) -> bool {
        Q::SHARES_FILTERED_RESULTS
    }

    fn required_permissions(&self, key_list: KeyListPolicy) -> Required {
        Query::required_permissions(self, key_list)
    }

    fn is_filtered(&self) -> bool {
        Query::is_filtered(self)
    }

    fn is_cacheable(&self) -> bool {
        Query::is_cacheable(self)
    }

    fn row_count(&self, output: &dyn Output) -> usize {
        output.downcast_ref().map_or(0, <Q as Query>::row_count)
    }

    fn is_fully_visible(&self, output: &dyn Output, authorizer: &Authorizer) -> bool {
        output.downcast_ref().is_ok_and(|output| Query::is_fully_visible(self, output, authorizer))
    }

    fn with_stream_status(
        &self,
        output: &dyn Output,
        leader: &dyn LeaderView,
    ) -> Option<Box<dyn Output>> {
        let live = <Q as Query>::with_stream_status(output.downcast_ref().ok()?, leader)?;
        Some(Box::new(live))
    }

    fn configured_gateway(&self, store: &Store) -> Option<GatewayId> {
        Query::configured_gateway(self, store)
    }

    fn token_override(&self, store: &Store) -> Option<Secret<String>> {
        Query::token_override(self, store)
    }

    fn equals(&self, other: &dyn ErasedQuery) -> bool {
        (other as &dyn Any).downcast_ref() == Some(self)
    }

    fn hash_into(&self, mut hasher: &mut dyn Hasher) {
        (TypeId::of::<Q>(), self).hash(&mut hasher);
    }

    fn to_shared(&self) -> Arc<dyn ErasedQuery> {
        Arc::new(self.clone())
    }
}

/// Estimates the memory of a query in bytes. The caller chooses the length of its names and tags.
pub(super) fn query_bytes(query: &dyn ErasedQuery) -> usize {
    let mut counter = ByteCounter(0);
    query.hash_into(&mut counter);
    counter.0
}

/// A hasher that measures the size of a value.
struct ByteCounter(usize);

impl Hasher for ByteCounter {
    fn write(&mut self, bytes: &[u8]) {
        // Each string also has a pointer and an allocation header.
        self.0 += bytes.len() + 16;
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}

impl PartialEq for dyn ErasedQuery {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

impl Eq for dyn ErasedQuery {}

impl Hash for dyn ErasedQuery {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash_into(hasher);
    }
}
