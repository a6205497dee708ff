//! Responses, and the metadata of a query.

use std::{convert::Infallible, time::Duration};

use bytes::Bytes;
use consul_format::{GoValue, go};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use server::{QueryResult, WithMeta};
use tonic::Status;

/// Consul's `QueryMeta`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) index: u64,
    pub(crate) known_leader: bool,
    pub(crate) last_contact: Duration,
    pub(crate) filtered_by_acls: bool,
}

impl Meta {
    /// Returns the metadata of a response that the leader has produced.
    pub(crate) const fn at(index: u64) -> Self {
        Self { index, known_leader: true, last_contact: Duration::ZERO, filtered_by_acls: false }
    }

    pub(crate) fn fields(self) -> GoValue {
        go! {
            // Never send index 0, or an agent's cache would repeat the query without blocking.
            "Index": self.index.max(1),
            "KnownLeader": self.known_leader,
            "LastContact": self.last_contact,
            "ResultsFilteredByACLs": self.filtered_by_acls
        }
    }
}

impl<R> From<&WithMeta<R>> for Meta {
    fn from(read: &WithMeta<R>) -> Self {
        let WithMeta { index, known_leader, last_contact, filtered_by_acls, .. } = *read;
        Self { index, known_leader, last_contact, filtered_by_acls }
    }
}

/// The encoded body of a response: `head`, followed by `shared`.
pub(crate) struct Reply {
    pub(crate) head: Vec<u8>,
    pub(crate) shared: Bytes,
}

impl Reply {
    pub(crate) fn empty() -> Self {
        Self::value(GoValue::Map(Vec::new()))
    }

    pub(crate) fn value(value: impl Into<GoValue>) -> Self {
        Self { head: value.into().to_bytes(), shared: Bytes::new() }
    }

    /// Returns the map `fields` together with the query's metadata.
    pub(crate) fn read(meta: impl Into<Meta>, fields: GoValue) -> Self {
        Self::value(fields.merged(meta.into().fields()))
    }

    /// Returns one field with the query's metadata, and encodes it once for all readers of the
    /// result. `key` must identify `encode` and everything that it captures.
    pub(crate) fn cached<T>(
        read: &QueryResult<T>,
        field: &'static str,
        key: &str,
        encode: impl FnOnce(&T) -> GoValue,
    ) -> Self {
        let encode = |value: &T| Ok::<_, Infallible>(encode(value).to_bytes());
        let Ok(shared) = read.result.encoded(key, encode);
        // End the map with an empty placeholder for the field's value, which `shared` supplies.
        let head = Meta::from(read).fields().with(field, GoValue::Encoded(Vec::new()));
        Self { head: head.to_bytes(), shared }
    }
}

/// The response of a gRPC call.
pub(crate) struct GrpcReply {
    /// Sent as headers.
    pub(crate) meta: Option<Meta>,
    /// Protobuf messages without gRPC's prefix. An error ends the call.
    pub(crate) messages: BoxStream<'static, Result<Bytes, Status>>,
}

impl GrpcReply {
    /// Sends an error after the headers. Without headers, an agent silently retries a subscription
    /// for several seconds, and meanwhile tells its readers that the service has no instances.
    pub(crate) fn failed(status: Status) -> Self {
        Self { meta: None, messages: stream::iter([Err(status)]).boxed() }
    }

    pub(crate) fn unary(meta: Option<Meta>, message: Vec<u8>) -> Self {
        Self { meta, messages: stream::iter([Ok(message.into())]).boxed() }
    }
}
