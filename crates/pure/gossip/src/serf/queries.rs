//! Queries: broadcasts to which members respond directly, and optionally through relays.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    time::Duration,
};

use model::{Secret, Str};
use regex::RegexBuilder;

use super::{
    interface::{PoolState, QueryError},
    keys::KeyOperation,
    lamport::Recent,
    message::{MAX_MESSAGE_LEN, Query, Response, SerfMessage, decode_holder, encode_holder},
    pool::Pool,
};
use crate::{
    codec::{DecodeError, Message, msgpack::Reader},
    config::Config,
    output::{IncomingQuery, Notice, Output, QueryResult},
};

const INTERNAL_PREFIX: &str = "_serf_";
const CONFLICT_QUERY: &str = "_serf_conflict";
const NODE_FILTER: u8 = 0;
const TAG_FILTER: u8 = 1;
const MAX_OPEN_QUERIES: usize = 32;
/// Consul's limit. It also bounds the packets that one forged query can cause.
const MAX_RELAY_FACTOR: u8 = 5;
/// Maximum size of a compiled tag filter, in bytes.
const MAX_REGEX_SIZE: usize = 64 << 10;

#[derive(Clone, Copy, Debug, Default)]
pub struct QueryOptions {
    /// Asks each member to confirm receipt before it responds.
    pub wants_ack: bool,
    /// Number of other members through which each response is also sent.
    pub relay_factor: u8,
}

struct OpenQuery {
    time: u64,
    deadline: Duration,
    responses: BTreeMap<Str, Option<Vec<u8>>>,
    /// Number of members that have yet to respond.
    pending: usize,
    acks: BTreeSet<Str>,
}

/// Omits the responses, which may hold encryption keys.
impl fmt::Debug for OpenQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenQuery").field("pending", &self.pending).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(super) struct Queries {
    /// IDs of the queries that were received.
    pub(super) recent: Recent<u32>,
    open: BTreeMap<u32, OpenQuery>,
    /// ID of the open query that asks for the holder of this member's name.
    name_vote: Option<u32>,
}

impl Queries {
    pub(super) fn new() -> Self {
        Self { recent: Recent::new(), open: BTreeMap::new(), name_vote: None }
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.open.values().map(|query| query.deadline).min()
    }
}

impl Pool {
    /// Sends a query to all living members, including this one. Returns the ID under which
    /// [`Output::QueryFinished`] reports the responses.
    pub fn query(
        &mut self,
        name: &str,
        payload: Vec<u8>,
        options: QueryOptions,
        now: Duration,
    ) -> Result<u32, QueryError> {
        self.start_query(name, payload, options, None, now)
    }

    /// Like [`Self::query`], but sends the query only to the named members at these addresses, and
    /// they do not pass it on.
    pub fn query_directly(
        &mut self,
        name: &str,
        payload: Vec<u8>,
        targets: &BTreeMap<Str, SocketAddr>,
        now: Duration,
    ) -> Result<u32, QueryError> {
        self.start_query(name, payload, QueryOptions::default(), Some(targets), now)
    }

    fn start_query(
        &mut self,
        name: &str,
        payload: Vec<u8>,
        options: QueryOptions,
        targets: Option<&BTreeMap<Str, SocketAddr>>,
        now: Duration,
    ) -> Result<u32, QueryError> {
        if self.is_stopped() {
            return Err(QueryError::Stopped);
        }
        let id = self.random.next_below(1 << 31) as u32;
        if self.queries.open.len() >= MAX_OPEN_QUERIES || self.queries.open.contains_key(&id) {
            return Err(QueryError::Busy);
        }
        let query = Query {
            time: self.queries.recent.clock.time(),
            id,
            reply_to: self.config.address,
            source: self.config.name.clone(),
            filters: Vec::new(),
            wants_ack: options.wants_ack,
            no_broadcast: targets.is_some(),
            relay_factor: options.relay_factor,
            timeout: self.config.timing.query_timeout(self.roster.living_count()),
            name: name.into(),
            payload,
        };
        let message = SerfMessage::Query(query.clone()).encode();
        if message.len() > MAX_MESSAGE_LEN {
            return Err(QueryError::TooLarge);
        }

        // Only the members that are alive now are expected to respond.
        let responses: BTreeMap<_, _> = match targets {
            Some(targets) => targets.keys().map(|name| (name.clone(), None)).collect(),
            None => self.roster.living().map(|m| (m.name.clone(), None)).collect(),
        };
        let time = query.time;
        let deadline = now + query.timeout;
        let pending = responses.len();
        let open = OpenQuery { time, deadline, responses, pending, acks: BTreeSet::new() };
        self.queries.open.insert(id, open);
        if let Some(targets) = targets {
            self.queries.recent.clock.witness(time);
            let packet = Message::User(message).encode();
            targets.values().for_each(|address| self.send(*address, packet.clone()));
            return Ok(id);
        }
        // A lone member would otherwise deliver the query to members that join much later.
        if self.memberlist.len() > 1 {
            self.query_queue.push(None, Message::User(message).encode());
        }
        self.handle_query(query);
        Ok(id)
    }

    /// Ends the wait for the responses to a query at `deadline`, unless it ends earlier.
    pub fn limit_query(&mut self, id: u32, deadline: Duration) {
        if let Some(query) = self.queries.open.get_mut(&id) {
            query.deadline = query.deadline.min(deadline);
        }
    }

    /// Responds to a query. The encoded response may have 1,024 bytes.
    pub fn respond(&mut self, query: &IncomingQuery, payload: Vec<u8>) -> Result<(), QueryError> {
        self.send_response(query, Some(payload))
    }

    /// Handles a query. Returns `true` if it must be rebroadcast.
    pub(super) fn handle_query(&mut self, query: Query) -> bool {
        if !self.queries.recent.admit(query.time, query.id) {
            return false;
        }
        self.outputs.push_back(Output::Count("serf.queries"));
        if !query.filters.iter().all(|filter| matches(filter, &self.config) == Ok(true)) {
            return !query.no_broadcast;
        }
        let Query { time, id, reply_to, source, relay_factor, name, payload, .. } = query;
        let payload = Secret::new(payload);
        let incoming = IncomingQuery { name, payload, time, id, source, reply_to, relay_factor };
        // Errors are ignored: neither an ack nor a vote exceeds the size limit by itself, and the
        // sender tolerates a missing response.
        if query.wants_ack {
            let _ = self.send_response(&incoming, None);
        }
        if *incoming.name == *CONFLICT_QUERY {
            let name = str::from_utf8(incoming.payload.expose()).unwrap_or_default();
            // Vote with the address under which this member knows the disputed name. A member that
            // has that name itself is a party to the conflict, and does not vote.
            if *name != *self.config.name {
                let holder = encode_holder(self.roster.get(name).map(|member| &**member));
                let _ = self.send_response(&incoming, Some(holder));
            }
        } else if KeyOperation::is_key_query(&incoming.name)
            || !incoming.name.starts_with(INTERNAL_PREFIX)
        {
            self.outputs.push_back(Output::Query(incoming));
        }
        !query.no_broadcast
    }

    pub(super) fn handle_response(&mut self, response: Response) {
        let open = self.queries.open.get_mut(&response.id);
        let Some(open) = open.filter(|open| open.time == response.time) else { return };
        let Some(slot) = open.responses.get_mut(&response.from) else { return };
        if response.payload.is_none() {
            open.acks.insert(response.from);
        } else if slot.is_none() {
            *slot = response.payload;
            open.pending -= 1;
            if open.pending == 0 {
                self.finish_query(response.id);
            }
        }
    }

    pub(super) fn expire_queries(&mut self, now: Duration) {
        while let Some((&id, _)) = self.queries.open.iter().find(|(_, open)| open.deadline <= now) {
            self.finish_query(id);
        }
    }

    /// Asks the other members for the address under which they know this member's name.
    pub(super) fn start_name_vote(&mut self, now: Duration) {
        if self.config.resolve_name_conflicts && self.queries.name_vote.is_none() {
            let name = self.config.name.as_bytes().to_vec();
            // Ignore a failure to start the query, because the next conflicting announcement starts
            // the vote again.
            self.queries.name_vote = self.query(CONFLICT_QUERY, name, <_>::default(), now).ok();
        }
    }

    fn finish_query(&mut self, id: u32) {
        let Some(OpenQuery { responses, acks, .. }) = self.queries.open.remove(&id) else { return };
        if self.queries.name_vote.take_if(|vote| *vote == id).is_none() {
            let result = QueryResult { id, responses: Secret::new(responses), acks };
            return self.outputs.push_back(Output::QueryFinished(result));
        }

        // This was the vote on a name conflict. If any member voted, keeping the name takes a
        // majority.
        let votes: Vec<_> = responses.values().flatten().filter_map(|r| decode_holder(r)).collect();
        let in_favor = votes.iter().filter(|address| **address == self.config.address).count();
        self.outputs
            .push_back(Output::Notice(Notice::NameVote { in_favor, responses: votes.len() }));
        if !votes.is_empty() && 2 * in_favor <= votes.len() {
            self.state = PoolState::NameLost;
        }
    }

    fn send_response(
        &mut self,
        query: &IncomingQuery,
        payload: Option<Vec<u8>>,
    ) -> Result<(), QueryError> {
        let from = self.config.name.clone();
        let response = Response { time: query.time, id: query.id, from, payload };
        let direct = SerfMessage::Response(response.clone()).encode();
        if direct.len() > MAX_MESSAGE_LEN {
            return Err(QueryError::TooLarge);
        }
        if query.reply_to == self.config.address {
            self.handle_response(response);
            return Ok(());
        }
        self.send(query.reply_to, Message::User(direct).encode());

        // Also send the response through other members, in case the direct packet is lost.
        let relay = SerfMessage::Relay { to: query.reply_to, name: query.source.clone(), response };
        let relay = relay.encode();
        if query.relay_factor > 0 && relay.len() <= MAX_MESSAGE_LEN {
            let count = query.relay_factor.min(MAX_RELAY_FACTOR).into();
            for peer in self.memberlist.random_peers(count, &query.source) {
                self.send(peer.address, Message::User(relay.clone()).encode());
            }
        }
        Ok(())
    }
}

/// Evaluates a filter, which is a list of node names or a pattern for one tag.
fn matches(filter: &[u8], config: &Config) -> Result<bool, DecodeError> {
    match filter {
        [NODE_FILTER, names @ ..] => {
            Ok(Reader::new(names).list(MAX_MESSAGE_LEN, Reader::text)?.contains(&&*config.name))
        }
        [TAG_FILTER, body @ ..] => {
            let fields = Reader::new(body).fields()?;
            let value = config.tags.get(fields.text("Tag")?).map_or("", |value| value);
            let regex = RegexBuilder::new(fields.text("Expr")?).size_limit(MAX_REGEX_SIZE).build();
            Ok(regex.is_ok_and(|regex| regex.is_match(value)))
        }
        _ => Err(DecodeError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::msgpack::Writer;

    #[test]
    fn filters_select_by_name_or_tag() {
        let tags = [("role".into(), "consul".into())].into();
        let config = Config::new("s1".into(), "10.0.0.1:8301".parse().unwrap(), tags);
        let node = |name| Writer::message(NODE_FILTER).array(2).raw("x").raw(name).finish();
        let tag = |expr| Writer::message(TAG_FILTER).map(2).text("Expr", expr).text("Tag", "role");
        let filters =
            [node("s1"), node("s2"), tag("^con").finish(), tag("node").finish(), tag("(").finish()];
        let results = filters.map(|filter| matches(&filter, &config).unwrap());
        assert_eq!(results, [true, false, true, false, false]);
    }
}
