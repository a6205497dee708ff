//! The kinds of data that a client agent can read.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use model::{
    Caller, Tenancy, Timestamp, acl::Required, peering::StoredPeering,
    tenancy_version::TenancyVersion,
};
use raft::rt;
use serde::Serialize;
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, NamespaceList, PartitionList, Query},
};

use crate::{
    AnyResult, Consistency, Identity, ReadOptions, RpcError, WithMeta,
    forward::encode,
    local_backend::LocalBackend,
    read::{
        delta::Patchable,
        erased::ErasedQuery,
        message::{ClusterView, ReadMeta, Version, namespace_digest, partition_digest},
        result::digest,
        rpc_query::{EncodeOutput, ReceivedQuery},
    },
};

/// Interval at which a [`ViewSource`] without a leader checks again. An elected leader is reported
/// only once the initial state exists, which is no change of leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) trait Source: Send + Sync {
    /// Reads the current result without blocking.
    fn read<'a>(
        &'a self,
        backend: &'a LocalBackend,
        caller: &'a Caller,
        consistency: Consistency,
    ) -> BoxFuture<'a, Result<Served<'a>, RpcError>>;

    /// Returns a future that resolves when the result may have changed since this call.
    fn changed<'a>(&self, _: &'a LocalBackend, _: &Caller) -> BoxFuture<'a, ()> {
        std::future::pending().boxed()
    }
}

/// A result whose body is produced only if it is needed.
pub(super) struct Served<'a> {
    pub(super) meta: ReadMeta,
    pub(super) body: LazyBody<'a>,
}

/// A function that encodes a result for a client agent that has the given version.
type LazyBody<'a> = Box<dyn FnOnce(Option<Version>) -> Result<Content, RpcError> + Send + 'a>;

pub(super) enum Content {
    Whole(Bytes),
    Delta(Bytes),
}

impl Served<'_> {
    fn from_value(backend: &LocalBackend, value: &impl Serialize) -> Result<Self, RpcError> {
        let (body, now) = (encode(value)?, backend.replica.now());
        let meta = ReadMeta {
            version: Version { index: 0, digest: digest(&body) },
            known_leader: backend.replica.consensus().has_leader(),
            last_contact: backend.replica.consensus().last_contact(),
            at: now,
            now,
            filtered_by_acls: false,
            is_volatile: false,
            covers: 0,
            applied: 0,
        };
        Ok(Self { meta, body: Box::new(|_| Ok(Content::Whole(body))) })
    }
}

pub(super) struct QuerySource {
    query: Box<dyn ErasedQuery>,
    encode: EncodeOutput,
    sends_deltas: bool,
}

impl QuerySource {
    pub(super) fn new(ReceivedQuery { query, encode }: ReceivedQuery, accepts_delta: bool) -> Self {
        Self { sends_deltas: accepts_delta && query.is_incremental(), query, encode }
    }

    /// Returns the digest of the result's encoding, and that encoding.
    fn whole(&self, result: AnyResult) -> Result<(u64, LazyBody<'static>), RpcError> {
        let encode = self.encode;
        let (digest, body) = result.state().encodings.for_rpc(&|| encode(result.output()))?;
        let body = move |_| body.map_or_else(|| encode(result.output()), Ok).map(Content::Whole);
        Ok((digest, Box::new(body)))
    }

    /// Adds a result to the history of the identity for which it was filtered, and returns a body
    /// that is a delta where possible.
    fn delta_or_whole<'a>(
        &'a self,
        backend: &'a LocalBackend,
        identity: Option<Arc<Identity>>,
        result: AnyResult,
        output: Patchable,
    ) -> LazyBody<'a> {
        let histories = &backend.queries.histories;
        if let Some(identity) = &identity {
            histories.with(&*self.query, identity.authorizer(), |history| {
                history.follow(result.state());
                history.record(&output);
            });
        }
        Box::new(move |known| {
            // Send a delta only if the agent's version is from after the last restore and the last
            // change of the token's permissions.
            if let Some((known, identity)) = known.zip(identity)
                && known.index >= identity.index().max(backend.replica.store().restored_at())
                && let Some(delta) =
                    histories.with(&*self.query, identity.authorizer(), |history| {
                        history.delta(known.digest, &output)
                    })
            {
                return Ok(Content::Delta(delta));
            }
            let (_, body) = self.whole(result)?;
            body(None)
        })
    }
}

impl Source for QuerySource {
    fn read<'a>(
        &'a self,
        backend: &'a LocalBackend,
        caller: &'a Caller,
        consistency: Consistency,
    ) -> BoxFuture<'a, Result<Served<'a>, RpcError>> {
        Box::pin(async move {
            let options = ReadOptions { consistency, ..ReadOptions::default() };
            let identify = || self.sends_deltas.then(|| backend.identify(caller).ok()).flatten();
            let earlier_identity = identify();
            let read = backend.query(caller, &*self.query, options).await?;
            let WithMeta { result, index, known_leader, last_contact, at, now, .. } = read;
            let is_volatile = self.query.reads_streams()
                || self.query.with_stream_status(result.output(), &NoStreams).is_some();
            let patchable = self.sends_deltas.then(|| Patchable::of(result.output())).flatten();
            let (digest, body) = match patchable {
                Some(output) => {
                    // Use the history only if the token's permissions did not change during the
                    // read. Otherwise it is unknown whether the old or the new ones filtered the
                    // result.
                    let identity = identify().filter(|later| {
                        earlier_identity.is_some_and(|earlier| {
                            earlier.index() == later.index()
                                && earlier.authorizer() == later.authorizer()
                        })
                    });
                    (output.digest(), self.delta_or_whole(backend, identity, result, output))
                }
                None => self.whole(result)?,
            };
            let meta = ReadMeta {
                version: Version { index, digest },
                known_leader,
                last_contact,
                at,
                now,
                filtered_by_acls: read.filtered_by_acls,
                is_volatile,
                covers: 0,
                applied: 0,
            };
            Ok(Served { meta, body })
        })
    }

    fn changed<'a>(&self, backend: &'a LocalBackend, caller: &Caller) -> BoxFuture<'a, ()> {
        let watch = backend.queries.cached_result(&*self.query).state().watch.clone();
        let identity = backend.identify(caller).ok();
        let caller = caller.clone();
        Box::pin(async move {
            let Some(watch) = watch else { return };
            let _blocked = backend.queries.count_blocked_reader();
            match identity {
                Some(identity) => tokio::select! {
                    biased;
                    () = watch.changed() => {}
                    () = identity.changed() => {}
                },
                // The token became known during the read, so return at once. The next read then
                // watches the token's permissions.
                None if backend.identify(&caller).is_ok() => {}
                // Watch only the result, because public data is served for an unknown token too.
                None => watch.changed().await,
            }
        })
    }
}

/// A view without streams, used to find out if a query reports stream status.
struct NoStreams;

impl LeaderView for NoStreams {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        row.clone()
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }
}

pub(super) struct PingSource;

impl Source for PingSource {
    fn read<'a>(
        &'a self,
        backend: &'a LocalBackend,
        _: &'a Caller,
        _: Consistency,
    ) -> BoxFuture<'a, Result<Served<'a>, RpcError>> {
        Box::pin(async { Served::from_value(backend, &()) })
    }
}

pub(super) struct TokenSource;

impl Source for TokenSource {
    fn read<'a>(
        &'a self,
        backend: &'a LocalBackend,
        caller: &'a Caller,
        consistency: Consistency,
    ) -> BoxFuture<'a, Result<Served<'a>, RpcError>> {
        Box::pin(async move {
            backend.pass_barrier(caller, consistency).await?;
            Served::from_value(backend, &backend.acl.token_rules(caller)?)
        })
    }
}

pub(super) struct ViewSource;

impl Source for ViewSource {
    fn read<'a>(
        &'a self,
        backend: &'a LocalBackend,
        _: &'a Caller,
        consistency: Consistency,
    ) -> BoxFuture<'a, Result<Served<'a>, RpcError>> {
        Box::pin(async move {
            let options = ReadOptions { consistency, ..ReadOptions::default() };
            let history = backend.replica.tenancy_history(&backend.replica.store());
            let tenancies = backend.query(&Caller::ANONYMOUS, &TenancyDigests, options).await?;
            // A restore during the read would look like the deletion of what its snapshot lacks.
            let is_stable = history == backend.replica.tenancy_history(&backend.replica.store());
            let view = ClusterView {
                observed_at: history.zip(is_stable.then_some(tenancies.index)),
                denies_calls_by_default: Some(backend.replica.options().denies_calls_by_default),
                leader: backend.status.leader().map(|leader| leader.address),
                peering: backend.peerings.peering_enabled(),
                ..tenancies.result.into_value()?
            };
            Served::from_value(backend, &view)
        })
    }

    fn changed<'a>(&self, backend: &'a LocalBackend, _: &Caller) -> BoxFuture<'a, ()> {
        let tenancies = backend.queries.cached_result(&TenancyDigests);
        let leader_changed = backend.replica.leader_changed();
        let has_leader = backend.status.leader().is_some();
        // The peering switch needs no watch. Only a restore turns it on, which also ends the watch
        // on the tenancies, and the servers enforce it until the client agent's next read.
        Box::pin(async move {
            tokio::select! {
                biased;
                () = tenancies.changed() => {}
                () = leader_changed => {}
                () = rt::sleep(LEADER_CHECK_INTERVAL), if !has_leader => {}
            }
        })
    }
}

/// Query for the partitions and namespaces of a [`ClusterView`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct TenancyDigests;

impl Query for TenancyDigests {
    type Output = ClusterView;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> ClusterView {
        let mut view = ClusterView::default();
        for row in reader.query_unfiltered(&PartitionList) {
            let partition = row.name.clone();
            view.partitions.insert(partition_digest(&partition), row.deleted_at.is_some());
            for namespace in reader.query_unfiltered(&NamespaceList { partition }) {
                let created = TenancyVersion::create_index_of(&row, &namespace);
                let (partition, namespace) = (row.name.clone(), namespace.name.clone());
                let key = namespace_digest(&Tenancy { partition, namespace });
                view.create_indexes.extend(created.map(|index| (key.clone(), index)));
                view.namespaces.insert(key);
            }
        }
        view
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        false
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(view: &ClusterView) -> usize {
        view.namespaces.len()
    }
}
