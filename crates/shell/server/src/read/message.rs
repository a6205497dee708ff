//! The messages of the one RPC with which a client agent reads from a server.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use bytes::Bytes;
use model::{Str, Tenancy, Timestamp, acl::fingerprint};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::rpc_query::QueryRequest;
use crate::{Consistency, forward::Credentials};

pub(crate) const READ: &str = "client.read";

/// The data that a client agent asks for, and the token with which it does so.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) credentials: Credentials,
    pub(crate) subject: Subject,
    /// Allows [`ReadReply::delta`]. Servers before 0.4.0 ignore it, and send whole results.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) accepts_delta: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Subject {
    /// Answered with a [`super::rpc_query::QueryResponse`].
    Query(QueryRequest),
    /// A query of the type given to [`crate::ClusterClient::serve_pages`]. Its fields and those
    /// of its result are recorded for each release, like any other message. An incompatible format
    /// needs a new variant, so that the servers can still answer older client agents.
    Page(Payload),
    /// The rules of the request's own token.
    Token,
    /// Answered with a [`ClusterView`].
    View,
    /// Answered with an empty body.
    Ping,
}

impl Target {
    pub(crate) fn anonymous(subject: Subject) -> Self {
        Self { credentials: Credentials::default(), subject, accepts_delta: false }
    }
}

/// `T` is a [`Target`], which the sender borrows.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadRequest<T> {
    pub(crate) target: T,
    pub(crate) consistency: Consistency,
    /// Index that the server must have applied before it serves a stale read.
    pub(crate) floor: u64,
    /// Version of the result that the client agent already has.
    pub(crate) known: Option<Version>,
    /// Maximum time to wait for a version other than `known`.
    pub(crate) wait: Duration,
}

/// Identifies a result on every server. The digest covers changes that leave the index as it is,
/// such as those of a peering's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) index: u64,
    pub(crate) digest: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadReply {
    pub(crate) meta: ReadMeta,
    /// `None` if the result is the version that the client agent has, or if `delta` is set.
    pub(crate) body: Option<Payload>,
    /// The [`super::delta::Delta`] from the version that the client agent has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) delta: Option<Payload>,
}

/// The fields of a [`crate::QueryResult`], and the position of the server that produced it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReadMeta {
    pub(crate) version: Version,
    pub(crate) known_leader: bool,
    pub(crate) last_contact: Duration,
    pub(crate) at: Timestamp,
    pub(crate) now: Timestamp,
    pub(crate) filtered_by_acls: bool,
    /// Set if the result has peering status, which changes without a write.
    pub(crate) is_volatile: bool,
    /// The result includes every write up to this index.
    pub(crate) covers: u64,
    /// The result includes no write beyond this index.
    pub(crate) applied: u64,
}

impl ReadMeta {
    /// Returns `true` if the server hears a leader, but has not kept up with its commits.
    pub(crate) fn is_lagging(&self) -> bool {
        const MAX_LAG: Duration = Duration::from_secs(2);
        self.known_leader && self.last_contact > MAX_LAG
    }
}

/// The part of the cluster's state that a client agent needs without waiting. It is served without
/// a token, so it holds digests of names: a name can be tested, as through the HTTP API, but the
/// names cannot be listed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterView {
    /// The value is `true` if the partition is marked for deletion.
    pub(crate) partitions: BTreeMap<Str, bool>,
    pub(crate) namespaces: BTreeSet<Str>,
    /// The create index of each of `namespaces` that is not being deleted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) create_indexes: BTreeMap<Str, u64>,
    /// The history and the index of `create_indexes`. A server of an earlier release sends `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) observed_at: Option<(Str, u64)>,
    /// `true` if the server denies calls that match no intention. A server of an earlier release
    /// sends `None`, and the client agent then keeps the last value that it knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) denies_calls_by_default: Option<bool>,
    pub(crate) leader: Option<String>,
    pub(crate) peering: bool,
}

pub(crate) fn partition_digest(partition: &str) -> Str {
    fingerprint(partition)
}

pub(crate) fn namespace_digest(tenancy: &Tenancy) -> Str {
    fingerprint(&format!("{}/{}", tenancy.partition, tenancy.namespace))
}

/// An encoded value inside a message. It may hold secrets.
#[derive(Clone)]
pub(crate) struct Payload(pub(crate) Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{} bytes>", self.0.len())
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        serde_bytes::ByteBuf::deserialize(deserializer).map(|bytes| Self(bytes.into_vec().into()))
    }
}

#[test]
fn reads_keep_their_released_format() {
    use crate::test_recordings::{check_message, check_method};

    check_method::<ReadRequest<Target>, ReadReply>(READ);
    check_message::<ClusterView>(READ, "view");
}
