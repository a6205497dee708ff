//! Effects that the caller of a pool carries out.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use model::{Str, member::Member};

use crate::codec::Ping;

#[derive(Clone, Debug)]
pub enum Output {
    /// A UDP payload, to be wrapped by [`crate::codec::Envelope::seal_packet`].
    Send {
        to: SocketAddr,
        payload: Vec<u8>,
    },
    Dial(Dial),
    /// A new or changed member.
    Member(Arc<Member>),
    /// The name of a member that was reaped or pruned.
    Forgotten(Str),
    /// A leave was added to [`crate::Pool::unknown_left`].
    UnknownLeft,
    Event(UserEvent),
    /// A query that the pool does not handle itself. See [`crate::Pool::respond`].
    Query(IncomingQuery),
    QueryFinished(QueryResult),
    Notice(Notice),
    /// The name of a counter to increment.
    Count(&'static str),
}

/// A TCP exchange to start.
#[derive(Clone, Debug)]
pub enum Dial {
    /// The fallback of a probe. An ack goes to [`crate::Pool::handle_stream_ack`].
    Ping { to: SocketAddr, ping: Ping, timeout: Duration },
    /// Sends [`crate::Pool::local_state`]. The response goes to [`crate::Pool::merge_response`].
    PushPull { to: SocketAddr, join: bool },
}

/// An event that a member broadcast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserEvent {
    /// Lamport time of the event.
    pub time: u64,
    pub name: Str,
    pub payload: Vec<u8>,
}

#[derive(Clone, Debug)]
pub struct IncomingQuery {
    pub name: Str,
    /// May hold an encryption key.
    pub payload: model::Secret<Vec<u8>>,
    pub(crate) time: u64,
    pub(crate) id: u32,
    pub(crate) source: Str,
    pub(crate) reply_to: SocketAddr,
    pub(crate) relay_factor: u8,
}

impl IncomingQuery {
    /// Sends the response only directly. A relay would encrypt it again with its own primary key.
    pub const fn forbid_relays(&mut self) {
        self.relay_factor = 0;
    }
}

/// The outcome of a query, once all members have responded or it has timed out.
#[derive(Clone, Debug, Default)]
pub struct QueryResult {
    pub id: u32,
    /// The response of each member that was alive at the start. It may hold encryption keys.
    pub responses: model::Secret<BTreeMap<Str, Option<Vec<u8>>>>,
    pub acks: BTreeSet<Str>,
}

/// An observation for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A probe by this member got no ack.
    Suspected { name: Str },
    /// This member refuted a claim that it is suspect or dead.
    Refuted { accuser: Str },
    /// A member acknowledged a probe over TCP but not over UDP.
    UdpBlocked { name: Str },
    /// A second address claims the name of a living member.
    NameConflict { name: Str, known: SocketAddr, other: SocketAddr },
    /// The result of a vote on this member's name.
    NameVote { in_favor: usize, responses: usize },
    /// An announcement of a member was ignored.
    Ignored { name: Str, reason: String },
}
