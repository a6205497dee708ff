//! The read API of the store: one type per query, each with its own result type.
//!
//! A query is a plain value. It is the key of the server's result cache, and the request that an
//! agent sends to a server. It runs against one version of the store through a [`Reader`], which
//! records the rows read; these give the result its index and wake blocking queries.
//!
//! * A [`StoreQuery`] needs only the store. It reads its rows regardless of ACLs and declares the
//!   permissions and the [`Filter`] that [`Reader::query`] then enforces.
//! * A [`Query`] is anything that a server can run. Every store query is one. The others are
//!   composed of store queries, or also read the leader's memory through [`LeaderView`]. Tuples,
//!   vectors and options of queries are queries too: they read one version and have one index.
//!
//! Neither trait has a default for permissions or filtering. To add a query, implement one of them
//! and add the type to the `rpc_queries!` list in the `server` crate.
//!
//! In all queries, `scope` selects the local catalog or one imported from a peer. In list queries,
//! the namespace may be [`model::tenancy::ALL_NAMESPACES`].
#![allow(missing_docs, reason = "the fields that most queries share are described above")]

mod acl;
mod autopilot;
mod batch;
mod catalog;
mod config;
mod coordinate;
mod filter;
mod gateway;
mod kv;
mod mesh;
mod multi_catalog;
mod peering;
mod prepared_query;
mod session;
mod tenancy;
mod visibility;

use std::{collections::BTreeMap, fmt::Debug, hash::Hash, sync::Arc};

use model::{
    Secret, Timestamp,
    acl::{Authorizer, Required},
    peering::StoredPeering,
};

pub use self::{
    acl::*,
    autopilot::*,
    catalog::*,
    config::*,
    coordinate::*,
    filter::{AclFilter, Filter},
    gateway::*,
    kv::*,
    mesh::*,
    multi_catalog::*,
    peering::*,
    prepared_query::*,
    session::*,
    tenancy::*,
    visibility::AclVisible,
};
use crate::{Dependency, Reader, Store};

/// A read request that a server can run, cache, filter and block on.
pub trait Query: Clone + Debug + Eq + Hash + Send + Sync + 'static {
    type Output: Clone + Debug + PartialEq + Send + Sync + 'static;

    /// Set if [`Self::run`] reads stream status, so that a cached result expires with it.
    const READS_STREAMS: bool = false;

    /// Set if callers with equal ACL rules share one filtered result. Such a query is always run
    /// again with the caller's permissions; a restricted caller never gets the unfiltered result.
    const SHARES_FILTERED_RESULTS: bool = false;

    /// Computes the result, which must hold only data that the reader's permissions allow.
    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output;

    /// Returns the permissions without which the query is denied.
    fn required_permissions(&self, key_list: KeyListPolicy) -> Required;

    /// Returns `true` if results are filtered by ACLs. Otherwise every caller with the required
    /// permissions gets the unfiltered result.
    fn is_filtered(&self) -> bool;

    /// Returns `true` if the result is cached even for non-blocking reads. Caching is not
    /// worthwhile for a lookup that is as fast as the cache. Blocking reads always use the cache.
    fn is_cacheable(&self) -> bool;

    /// Returns the approximate size of a result, in rows, which is charged to the cache's budget.
    fn row_count(output: &Self::Output) -> usize;

    /// Returns `true` only if filtering would certainly change nothing, which saves a second run.
    fn is_fully_visible(&self, _output: &Self::Output, _authorizer: &Authorizer) -> bool {
        false
    }

    /// Returns a copy of the result with current stream status, which is added after the cache.
    fn with_stream_status(
        _output: &Self::Output,
        _leader: &dyn LeaderView,
    ) -> Option<Self::Output> {
        None
    }

    /// Returns the secret of a stored token whose permissions replace the caller's.
    fn token_override(&self, _store: &Store) -> Option<Secret<String>> {
        None
    }
}

/// A query that needs nothing but the store.
pub trait StoreQuery: Clone + Debug + Eq + Hash + Send + Sync + 'static {
    type Rows: Rows;

    /// See [`Query::is_cacheable`].
    const CACHEABLE: bool;

    /// Reads the rows regardless of ACLs.
    fn read(&self, reader: &Reader<'_>) -> Self::Rows;

    /// Returns the permissions without which the query is denied. Most lists need none and are
    /// filtered.
    fn permissions(&self, key_list: KeyListPolicy) -> Required;

    /// Returns the filter for callers who have the required permissions.
    fn filter(&self) -> Filter<Self>;

    /// See [`Query::row_count`].
    fn size(rows: &Self::Rows) -> usize {
        rows.size()
    }

    /// See [`Query::with_stream_status`].
    fn add_stream_status(_rows: &Self::Rows, _leader: &dyn LeaderView) -> Option<Self::Rows> {
        None
    }
}

impl<Q: StoreQuery> Query for Q {
    type Output = Q::Rows;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Q::Rows {
        reader.query(self)
    }

    fn required_permissions(&self, key_list: KeyListPolicy) -> Required {
        self.permissions(key_list)
    }

    fn is_filtered(&self) -> bool {
        !self.filter().is_none()
    }

    fn is_cacheable(&self) -> bool {
        Q::CACHEABLE
    }

    fn row_count(rows: &Q::Rows) -> usize {
        Q::size(rows)
    }

    fn is_fully_visible(&self, rows: &Q::Rows, authorizer: &Authorizer) -> bool {
        self.filter().keeps_all(rows, authorizer)
    }

    fn with_stream_status(rows: &Q::Rows, leader: &dyn LeaderView) -> Option<Q::Rows> {
        Q::add_stream_status(rows, leader)
    }
}

/// The result of a [`StoreQuery`]. Its rows are shared with the store.
pub trait Rows: Clone + Debug + PartialEq + Send + Sync + 'static {
    /// Returns the result for a reader that lacks the required permissions. It reveals nothing.
    fn denied() -> Self;

    /// Returns the number of rows.
    fn size(&self) -> usize;
}

impl<T: Clone + Debug + PartialEq + Send + Sync + 'static> Rows for Vec<T> {
    fn denied() -> Self {
        Self::new()
    }

    fn size(&self) -> usize {
        self.len()
    }
}

impl<T: Clone + Debug + PartialEq + Send + Sync + 'static> Rows for Option<T> {
    fn denied() -> Self {
        None
    }

    fn size(&self) -> usize {
        usize::from(self.is_some())
    }
}

impl Rows for BTreeMap<model::Str, Vec<model::Str>> {
    fn denied() -> Self {
        Self::new()
    }

    fn size(&self) -> usize {
        self.len()
    }
}

/// The setting `acl.enable_key_list_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyListPolicy {
    /// Listing a prefix needs no permission; the keys are filtered.
    Disabled,
    /// Listing a prefix also requires `key:list` on it.
    Enabled,
}

/// State that the leader holds in memory rather than in the store.
pub trait LeaderView {
    /// Returns the leader's wall clock time.
    fn now(&self) -> Timestamp;

    /// Returns the peering with the state and freshness of its stream. Takes constant time.
    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering;

    /// Like [`Self::with_live_state`], plus the `StreamStatus` with its lists of services.
    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering>;
}

impl Store {
    /// Runs a query regardless of ACLs.
    pub fn query<Q: StoreQuery>(&self, query: &Q) -> Q::Rows {
        query.read(&Reader::new(self))
    }

    /// Like [`Self::query`], but also returns the result's index and dependencies.
    pub fn query_tracked<Q: StoreQuery>(&self, query: &Q) -> (Q::Rows, u64, Vec<Dependency>) {
        let reader = Reader::new(self);
        let rows = query.read(&reader);
        let (index, dependencies) = reader.finish();
        (rows, index, dependencies)
    }
}

impl Reader<'_> {
    /// Runs a query with the reader's permissions, and adds its dependencies to the reader's.
    ///
    /// Missing permissions yield [`Rows::denied`] rather than an error, since this may be one part
    /// of a larger query. Hidden rows are still read, so they count towards the index and wake
    /// blocking queries: neither reveals which rows are hidden.
    pub fn query<Q: StoreQuery>(&self, query: &Q) -> Q::Rows {
        let rows = query.read(self);
        let Some(acl) = AclFilter::from_reader(self) else { return rows };
        if !acl.allows(&query.permissions(KeyListPolicy::Disabled)) {
            self.mark_filtered(true);
            return Q::Rows::denied();
        }
        query.filter().apply(query, rows, &acl)
    }

    /// Like [`Self::query`], but regardless of ACLs, for rows that the caller does not receive.
    pub fn query_unfiltered<Q: StoreQuery>(&self, query: &Q) -> Q::Rows {
        query.read(self)
    }
}
