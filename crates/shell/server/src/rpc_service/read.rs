//! Serves the reads of client agents.
//!
//! A read is authorized and filtered like one from the server's own HTTP API. Its body is omitted
//! if the client agent already has that version. With a wait time, the reply is delayed until there
//! is another version. An incremental query is answered with a delta, if the agent accepts one.

mod sources;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use model::Caller;
use raft::rt;
use rpc::{Body, Peer, Rejection};
use serde::{Serialize, de::DeserializeOwned};
use state::query::Query;

use self::sources::{Content, PingSource, QuerySource, Served, Source, TokenSource, ViewSource};
use crate::{
    Consistency, RpcError,
    forward::{decode, encode, unary_up_to},
    local_backend::LocalBackend,
    read::{
        message::{Payload, ReadMeta, ReadReply, ReadRequest, Subject, Target},
        rpc_query::{MAX_READ_BYTES, ReceivedQuery},
    },
};

/// Upper limit of a request's wait time.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// Time that a lagging server has to catch up before the client agent is sent to another.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

type DecodePage = fn(&[u8]) -> Result<ReceivedQuery, RpcError>;

/// The type of the UI's page queries, which is defined in a higher layer. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct PageType(Arc<OnceLock<DecodePage>>);

impl PageType {
    pub(crate) fn set<Q: Query<Output: Serialize> + DeserializeOwned>(&self) {
        self.0.get_or_init(|| {
            |bytes| {
                Ok(ReceivedQuery {
                    query: Box::new(decode::<Q>(bytes)?),
                    encode: |data| encode(data.downcast_ref::<Q::Output>()?),
                })
            }
        });
    }

    fn decode(&self, page: &Payload) -> Result<ReceivedQuery, RpcError> {
        let unknown = || RpcError::Unavailable("the server is still starting; try again".into());
        self.0.get().ok_or_else(unknown)?(&page.0)
    }
}

/// Handles a call of [`crate::read::message::READ`].
pub(crate) fn serve_read(
    backend: Arc<LocalBackend>,
    pages: PageType,
    peer: Arc<Peer>,
    body: Body,
) -> BoxFuture<'static, Result<Body, Rejection>> {
    let serve = move |request: ReadRequest<Target>| async move {
        let ReadRequest { target, consistency, floor, known, wait } = request;
        let caller = target.credentials.into_caller(&peer);
        let accepts_delta = target.accepts_delta;
        let source: Box<dyn Source> = match target.subject {
            Subject::Query(query) => {
                query.check_batch_size()?;
                Box::new(QuerySource::new(query.into(), accepts_delta))
            }
            Subject::Page(page) => Box::new(QuerySource::new(pages.decode(&page)?, false)),
            Subject::Token => Box::new(TokenSource),
            Subject::View => Box::new(ViewSource),
            Subject::Ping => Box::new(PingSource),
        };
        let request = ReadRequest { target: (&*source, &caller), consistency, floor, known, wait };
        let replied = reply(&backend, request).await;
        // Return `NoLeader`: client agents, including those of 0.4.0, retry it at another server.
        backend.replica.check_not_quarantined().map_err(|_| RpcError::NoLeader).and(replied)
    };
    unary_up_to(body, MAX_READ_BYTES, serve).boxed()
}

async fn reply(
    backend: &LocalBackend,
    request: ReadRequest<(&dyn Source, &Caller)>,
) -> Result<ReadReply, RpcError> {
    let ReadRequest { target: (source, caller), consistency, floor, known, wait } = request;
    // Other modes include every acknowledged write anyway.
    if consistency == Consistency::Stale {
        catch_up(backend, floor).await?;
    }
    let deadline = rt::now() + wait.min(MAX_WAIT);
    let mut is_first_read = true;
    loop {
        // The watch starts before the read, so that no change is missed.
        let changed = (rt::now() < deadline).then(|| source.changed(backend, caller));
        let covers = applied_index(backend);
        let Served { meta, body } = source.read(backend, caller, consistency).await?;
        let meta = ReadMeta { covers, applied: applied_index(backend), ..meta };
        // A volatile result can differ at every read, so only a wakeup makes it worth sending.
        let is_known = known.is_some_and(|known| {
            if meta.is_volatile && is_first_read {
                known.index == meta.version.index
            } else {
                known == meta.version
            }
        });
        let Some(changed) = changed.filter(|_| is_known) else {
            let (body, delta) =
                match (known != Some(meta.version)).then(|| body(known)).transpose()? {
                    Some(Content::Whole(body)) => (Some(Payload(body)), None),
                    Some(Content::Delta(delta)) => (None, Some(Payload(delta))),
                    None => (None, None),
                };
            return Ok(ReadReply { meta, body, delta });
        };
        drop(body);
        drop(rt::timeout_at(deadline, changed).await);
        is_first_read = false;
    }
}

fn applied_index(backend: &LocalBackend) -> u64 {
    backend.replica.store().index()
}

/// Waits until this server has applied `floor`, or every acknowledged write if the log is shorter.
async fn catch_up(backend: &LocalBackend, floor: u64) -> Result<(), RpcError> {
    let start = rt::now();
    if backend.replica.wait_for_store_index(floor, start + CATCH_UP_TIMEOUT / 5).await.is_ok() {
        return Ok(());
    }
    let barrier = rt::timeout_at(start + CATCH_UP_TIMEOUT, Box::pin(backend.wait_ready()));
    barrier.await.unwrap_or(Err(RpcError::NoLeader))
}
