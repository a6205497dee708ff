//! The request that is passed to a handler.

use std::{net::SocketAddr, time::Duration};

use agent::Agent;
use bytes::Bytes;
use consul_format::Value;
use model::{Caller, Secret, Str};
use serde::Serialize;
use server::{ClusterClient, Consistency, Operate, QueryResult, ReadOptions, RpcQuery};
use state::{Accepted, Command};
use syntax::filter::Field;

use crate::error::Error;

/// Maximum wait of a query whose index is ahead of the store. The wait is short but not zero, so
/// that a lagging follower can catch up.
const UNKNOWN_INDEX_WAIT: Duration = Duration::from_secs(1);

/// A request, with the fields that nearly all requests share.
pub(crate) struct Call {
    pub(crate) agent: Agent,
    pub(crate) remote: SocketAddr,
    /// The request's token. The calling agent has already substituted its own default token, so an
    /// empty token is anonymous and never this server's default token.
    pub(crate) caller: Caller,
    pub(crate) options: ReadOptions,
    /// The msgpack body, or the protobuf message of a gRPC call.
    pub(crate) bytes: Bytes,
}

impl Call {
    /// Decodes the msgpack body. The tree is several times as large as the request, so a blocking
    /// query should drop it before it waits.
    pub(crate) fn body(&self) -> Value<'_> {
        // A body that cannot be decoded never reaches a handler.
        Value::read(&mut &self.bytes[..]).unwrap_or(Value::Nil)
    }

    pub(crate) fn cluster(&self) -> &ClusterClient {
        self.agent.cluster()
    }

    pub(crate) fn datacenter(&self) -> &Str {
        &self.agent.local().node().datacenter
    }

    /// Rejects the name of another datacenter. An empty name means this one.
    pub(crate) fn require_datacenter(&self, name: &str) -> Result<(), Error> {
        if name.is_empty() || name.eq_ignore_ascii_case(self.datacenter()) {
            Ok(())
        } else {
            Err("No path to datacenter".into())
        }
    }

    /// Runs a query with the request's blocking and consistency options.
    pub(crate) fn read<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
    ) -> impl Future<Output = Result<QueryResult<Q::Output>, Error>> {
        self.read_with(query, self.options)
    }

    /// Like [`Self::read`], but never blocks.
    pub(crate) fn read_now<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
    ) -> impl Future<Output = Result<QueryResult<Q::Output>, Error>> {
        self.read_with(query, ReadOptions { min_index: 0, ..self.options })
    }

    pub(crate) async fn read_with<Q: RpcQuery>(
        &self,
        query: &Q,
        options: ReadOptions,
    ) -> Result<QueryResult<Q::Output>, Error> {
        let read = server::query_for_api(self.cluster(), &self.caller, query.erased(), options);
        Ok(read.await?.downcast()?)
    }

    pub(crate) async fn command(&self, command: Command) -> Result<Accepted, Error> {
        Ok(self.cluster().command(&self.caller, command).await?)
    }

    pub(crate) async fn operate<O: Operate>(&self, operation: O) -> Result<O::Outcome, Error> {
        Ok(self.cluster().operate(&self.caller, operation).await?)
    }

    /// Returns the rows whose JSON form matches the request's `Filter`.
    pub(crate) async fn filter<T: Serialize + Send + 'static>(
        &self,
        rows: Vec<T>,
        fields: &'static [Field],
    ) -> Result<Vec<T>, Error> {
        let expression = self.body().text("Filter");
        Ok(http_api::catalog_logic::filter_rows(expression, fields, rows).await?)
    }
}

/// Returns the caller with this token; an empty one is the anonymous token.
pub(crate) fn caller(token: &str) -> Caller {
    Caller::Client((!token.is_empty()).then(|| Secret::new(token.to_owned())))
}

/// Consul's `QueryOptions`, as a request states them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryOptions {
    pub(crate) min_index: u64,
    pub(crate) wait: Duration,
    pub(crate) allow_stale: bool,
    pub(crate) require_consistent: bool,
}

impl QueryOptions {
    /// Applies the server's limits, and adds jitter so that queries do not all time out together.
    pub(crate) fn resolve(self, agent: &Agent) -> ReadOptions {
        let config = agent.startup_config();
        let wait = if self.wait.is_zero() { config.default_query_time } else { self.wait };
        let mut wait = wait.min(config.max_query_time);
        // Shorten the wait for an index that is ahead of the store. After the import of an older
        // snapshot, agents ask with indexes that the store will not reach for a long time.
        if agent.server().is_some_and(|server| self.min_index > server.store().index()) {
            wait = wait.min(UNKNOWN_INDEX_WAIT);
        }
        ReadOptions {
            min_index: self.min_index,
            wait: wait + wait.mul_f64(rand::random::<f64>() / 16.0),
            consistency: match (self.require_consistent, self.allow_stale) {
                (true, _) => Consistency::Consistent,
                (false, true) => Consistency::Stale,
                (false, false) => Consistency::Default,
            },
        }
    }
}
