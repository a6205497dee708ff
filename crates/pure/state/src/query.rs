//! The read API of the store. Each query is a type with its own result type.
//!
//! A query is a plain value. It serves as the key of the server's result cache, and as the request
//! that an agent sends to a server. A query runs against one version of the store through a
//! [`Reader`]. The reader records the rows that were read; they determine the result's index and
//! which changes wake a blocking query.
//!
//! * A [`StoreQuery`] needs only the store. It reads its rows regardless of ACLs, and declares the
//!   permissions and the [`Filter`] that [`Reader::query`] then enforces.
//! * A [`Query`] is anything that a server can run. Every `StoreQuery` is a `Query`. Other queries
//!   combine several store queries, or also read the leader's in-memory state through
//!   [`LeaderView`]. Tuples, vectors and options of queries are queries too; all their parts read
//!   the same store version and share one index.
//!
//! Neither trait has a default for permissions or filtering. To add a query, implement one of the
//! traits and add the type to the `rpc_queries!` list in the `server` crate.
//!
//! In all queries, `scope` selects either the local catalog or the catalog imported from a peer. In
//! list queries, the namespace may be [`model::tenancy::ALL_NAMESPACES`].
#![allow(missing_docs, reason = "the fields that most queries share are described above")]

mod acl;
mod agent_ca;
mod autopilot;
mod batch;
mod catalog;
mod changes;
mod config;
mod config_history;
mod coordinate;
mod denied_hosts;
mod filter;
mod gateway;
mod host_tokens;
mod implied_access;
mod import_quota;
mod intention;
mod join;
mod kv;
mod mesh;
mod multi_catalog;
mod partition_usage;
mod peering;
mod peering_terms;
mod prepared_query;
mod removals;
mod sameness_group;
mod service_instances;
mod session;
pub mod shared_ca;
mod tenancy;
mod visibility;

use std::{collections::BTreeMap, fmt::Debug, hash::Hash, sync::Arc, time::Duration};

use model::{
    CheckServiceNode, Secret, ServiceName, Str, Timestamp,
    acl::{Authorizer, Required},
    agent::ScopedId,
    mesh::{
        history::{KnownPair, PairHistory},
        proxy_status::ReportedStatus,
        traffic::{FlowEnd, Traffic},
    },
    peering::StoredPeering,
};

pub use self::{
    acl::*,
    agent_ca::*,
    autopilot::*,
    catalog::*,
    changes::*,
    config::*,
    config_history::*,
    coordinate::*,
    denied_hosts::*,
    filter::{AclFilter, Filter},
    gateway::*,
    host_tokens::*,
    implied_access::implied_access,
    import_quota::*,
    intention::*,
    join::*,
    kv::*,
    mesh::*,
    multi_catalog::*,
    partition_usage::*,
    peering::*,
    peering_terms::*,
    prepared_query::*,
    removals::*,
    sameness_group::*,
    service_instances::{ServiceInstances, dialable_instances, dialable_registrations},
    session::*,
    tenancy::*,
    visibility::AclVisible,
};
use crate::{Dependency, Reader, Store};

/// A read request that a server can run, cache, filter and block on.
pub trait Query: Clone + Debug + Eq + Hash + Send + Sync + 'static {
    type Output: Clone + Debug + PartialEq + Send + Sync + 'static;

    /// `true` if [`Self::run`] reads the status of peering streams or proxies, in which case a
    /// status change invalidates cached results.
    const READS_STREAMS: bool = false;

    /// `true` if callers with equal ACL rules share one filtered result. Such a query is always run
    /// with the caller's permissions, so a restricted caller never receives the unfiltered result.
    const SHARES_FILTERED_RESULTS: bool = false;

    /// `true` if [`Self::refresh`] is cheaper than [`Self::run`].
    const IS_INCREMENTAL: bool = false;

    /// Computes the result, which must hold only data that the reader's permissions allow.
    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output;

    /// Computes the same result, index and dependencies as [`Self::run`]. `previous` must be a
    /// result of an equal query with equal permissions, and may be of any age.
    fn refresh(
        &self,
        _previous: &Self::Output,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
    ) -> Self::Output {
        self.run(reader, leader)
    }

    /// Returns the permissions required to run the query.
    fn required_permissions(&self, key_list: KeyListPolicy) -> Required;

    /// Returns `true` if results are filtered by ACLs. Otherwise every caller with the required
    /// permissions gets the unfiltered result.
    fn is_filtered(&self) -> bool;

    /// Returns `true` if the result is cached even for non-blocking reads. Queries that are as
    /// cheap as a cache lookup should return `false`. Blocking reads always use the cache.
    fn is_cacheable(&self) -> bool;

    /// Returns the approximate size of a result, in rows, which is charged to the cache's budget.
    fn row_count(output: &Self::Output) -> usize;

    /// Returns `true` if `authorizer` is known to allow reading the entire unfiltered output, so
    /// that the query need not run again with filtering. False negatives are allowed.
    fn is_fully_visible(&self, _output: &Self::Output, _authorizer: &Authorizer) -> bool {
        false
    }

    /// Returns a copy of the output with the current status of peering streams added, or `None` if
    /// this query has no stream status. It is called after the cache lookup, so the status is never
    /// cached.
    fn with_stream_status(
        _output: &Self::Output,
        _leader: &dyn LeaderView,
    ) -> Option<Self::Output> {
        None
    }

    /// Returns the mesh gateway whose configuration this query fetches, if any, so that the server
    /// can verify that gateway with the caller's token.
    fn configured_gateway(&self, _store: &Store) -> Option<crate::GatewayId> {
        None
    }

    /// Returns the secret of a stored token whose permissions replace the caller's.
    fn token_override(&self, _store: &Store) -> Option<Secret<String>> {
        None
    }
}

/// A query whose result depends only on the store.
pub trait StoreQuery: Clone + Debug + Eq + Hash + Send + Sync + 'static {
    type Rows: Rows;

    /// See [`Query::is_cacheable`].
    const CACHEABLE: bool;

    /// See [`Query::IS_INCREMENTAL`].
    const INCREMENTAL: bool = false;

    /// Reads the rows without ACL filtering.
    fn read(&self, reader: &Reader<'_>) -> Self::Rows;

    /// Like [`Reader::query`], but may start from an earlier result for equal permissions.
    fn update(&self, _previous: Option<&Self::Rows>, reader: &Reader<'_>) -> Self::Rows {
        reader.query(self)
    }

    /// Returns the permissions required to run the query. Most list queries require none, because
    /// their results are filtered instead.
    fn permissions(&self, key_list: KeyListPolicy) -> Required;

    /// Returns the ACL filter that is applied to the result once the required permissions have been
    /// checked.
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

    const IS_INCREMENTAL: bool = Q::INCREMENTAL;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Q::Rows {
        self.update(None, reader)
    }

    fn refresh(&self, previous: &Q::Rows, reader: &Reader<'_>, _: &dyn LeaderView) -> Q::Rows {
        self.update(Some(previous), reader)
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
    /// Returns the placeholder result for a reader that lacks the required permissions. It contains
    /// no stored data.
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

impl Rows for BTreeMap<ServiceName, Vec<Str>> {
    fn denied() -> Self {
        Self::new()
    }

    fn size(&self) -> usize {
        self.len()
    }
}

/// Value of the `acl.enable_key_list_policy` setting, which controls whether listing keys requires
/// `key:list`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyListPolicy {
    /// Listing a prefix requires no permission; the returned keys are filtered by ACLs.
    Disabled,
    /// Listing a prefix requires `key:list` on that prefix. The keys are filtered as well.
    Enabled,
}

/// State that the leader holds in memory rather than in the store.
pub trait LeaderView {
    /// Returns the leader's wall clock time.
    fn now(&self) -> Timestamp;

    /// Returns a copy of the peering with its stream's current state and data freshness filled in.
    /// Runs in constant time.
    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering;

    /// Like [`Self::with_live_state`], but also fills in `StreamStatus`, including the lists of
    /// imported and exported services.
    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering>;

    /// Returns `true` if this server's configuration denies the calls that match no intention. The
    /// value is constant, so results that depend on it can be cached.
    fn denies_calls_by_default(&self) -> bool {
        false
    }

    /// Returns the status that the agent of a local proxy last reported. A query that calls this
    /// sets [`Query::READS_STREAMS`].
    fn proxy_status(&self, _proxy: &CheckServiceNode) -> Option<ReportedStatus> {
        None
    }

    /// Returns the recent calls of a local proxy, or `None` if it does not report them. They are
    /// neither validated nor filtered by ACLs.
    fn proxy_traffic(&self, _proxy: &CheckServiceNode) -> Option<Traffic> {
        None
    }

    /// Returns the time since a call of the pair succeeded, if this server saw one in the last
    /// hour. It is accurate to about a minute, and is not filtered by ACLs.
    fn last_success_age(&self, _source: &FlowEnd, _destination: &FlowEnd) -> Option<Duration> {
        None
    }

    /// Returns the pairs of a partition that had a successful call in the last hour. They are not
    /// filtered by ACLs.
    fn known_pairs(&self, _partition: &str) -> Vec<KnownPair> {
        Vec::new()
    }

    /// Returns the last hour of each pair that has `service` at one end. It is not filtered by
    /// ACLs.
    fn histories(&self, _service: &FlowEnd) -> Vec<PairHistory> {
        Vec::new()
    }

    /// Returns a peer's recent reply to the encoded `inquiry`, if there is one. The call also makes
    /// the server keep asking the peer, so that later calls get a current reply.
    fn peer_reply(&self, _peering_id: &Str, _inquiry: &[u8]) -> Option<Arc<[u8]>> {
        None
    }

    /// Returns the node, ID and status of each proxy that its agent now keeps out of the catalog.
    fn withdrawn_proxies(&self, _partition: &str) -> Vec<(Str, ScopedId, ReportedStatus)> {
        Vec::new()
    }
}

/// Returns `true` if any sidecar or gateway is in the catalog.
pub fn has_proxies(store: &Store) -> bool {
    !store.services_by_kind.rows.is_empty()
}

impl Store {
    /// Runs a query without ACL filtering.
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

/// Returns `true` if the reader is unrestricted, or its permissions pass `check`.
pub fn is_allowed(reader: &Reader<'_>, check: impl FnOnce(&Authorizer) -> bool) -> bool {
    reader.authorizer.is_none_or(check)
}

impl Reader<'_> {
    /// Runs a query with the reader's permissions, and records its dependencies in the reader.
    ///
    /// If permissions are missing, returns [`Rows::denied`] instead of an error, because the query
    /// may be one part of a larger query. Rows hidden by ACLs are still read, so they affect the
    /// index and wake blocking queries like any other row. Neither the index nor wakeups therefore
    /// reveal which rows are hidden.
    pub fn query<Q: StoreQuery>(&self, query: &Q) -> Q::Rows {
        let rows = query.read(self);
        let Some(acl) = AclFilter::from_reader(self) else { return rows };
        if !acl.allows(&query.permissions(KeyListPolicy::Disabled)) {
            self.mark_filtered(true);
            return Q::Rows::denied();
        }
        query.filter().apply(query, rows, &acl)
    }

    /// Like [`Self::query`], but ignores ACLs. Use it only for rows that are not returned to the
    /// caller.
    pub fn query_unfiltered<Q: StoreQuery>(&self, query: &Q) -> Q::Rows {
        query.read(self)
    }
}
