//! The state machine of one member of a gossip pool.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc, time::Duration};

use model::{
    NodeName, Str,
    coordinate::Coordinate,
    member::{Member, MemberStatus},
    shuffle::SplitMix64,
};

use super::{
    admission::{self, Rejection, VERSIONS},
    interface::{ConfigError, EventTooLarge, ForceLeaveError, PoolState, Stats},
    lamport::{Clock, Recent},
    message::{Intent, IntentKind, MAX_EVENT_LEN, SerfMessage},
    queries::Queries,
    roster::{Roster, is_living},
    tags,
    vivaldi::Vivaldi,
};
use crate::{
    broadcasts::{Broadcasts, PART_OVERHEAD},
    codec::{
        Accusation, Alive, DecodeError, MAX_NAME_LEN, MAX_PACKET_LEN, Message, NONCE_LEN, Ping,
        TAG_LEN,
    },
    config::{Config, Tags},
    memberlist::{Event, Memberlist},
    output::{Dial, Notice, Output, UserEvent},
};

/// Bytes of a packet that remain after encryption, the checksum and the compound header.
const PACKET_CAPACITY: usize = MAX_PACKET_LEN - (1 + NONCE_LEN + TAG_LEN) - 5 - 2;
/// Maximum length of each of Serf's three broadcast queues.
const MAX_QUEUE_LEN: usize = 4_096;
/// Maximum wait for each of the two broadcasts of a leave.
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of gossip intervals for which a member still answers probes after its last broadcast.
const LINGER_INTERVALS: u32 = 5;

/// The steps of a graceful leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaveStep {
    Intent,
    Dead,
    Linger,
}

/// One member's view of the pool.
///
/// After each call that takes `&mut self`, the caller drains [`Pool::poll_output`] and schedules
/// [`Pool::tick`] for [`Pool::next_deadline`].
#[derive(Debug)]
pub struct Pool {
    pub(super) config: Config,
    pub(super) state: PoolState,
    pub(super) memberlist: Memberlist,
    pub(super) roster: Roster,
    pub(super) clock: Clock,
    pub(super) events: Recent<UserEvent>,
    pub(super) queries: Queries,
    /// `false` until the first state exchange with another member.
    pub(super) has_merged: bool,
    pub(super) random: SplitMix64,
    pub(super) outputs: VecDeque<Output>,
    pub(super) query_queue: Broadcasts,
    intent_queue: Broadcasts,
    event_queue: Broadcasts,
    vivaldi: Vivaldi,
    /// The current step of a leave, with its deadline.
    leaving: Option<(LeaveStep, Duration)>,
    next_gossip: Duration,
    /// `None` while no member has departed.
    next_reap: Option<Duration>,
    next_reconnect: Option<Duration>,
}

impl Pool {
    pub fn new(mut config: Config, seed: u64, now: Duration) -> Result<Self, ConfigError> {
        config.address = SocketAddr::new(config.address.ip().to_canonical(), config.address.port());
        if !(1..=MAX_NAME_LEN).contains(&config.name.len()) {
            return Err(ConfigError::Name);
        }
        if let Some(setting) = config.timing.invalid_setting() {
            return Err(ConfigError::Timing(setting));
        }
        if !config.allows(config.address.ip()) {
            return Err(ConfigError::AddressNotAllowed(config.address.ip()));
        }
        let meta = tags::encode(&config.tags).ok_or(ConfigError::TagsTooLarge)?.into();
        let name = config.name.clone();
        let address = config.address;
        let local = Alive { incarnation: 1, name, address, meta, versions: VERSIONS };
        let mut pool = Self {
            memberlist: Memberlist::new(local.clone(), &config, seed, now),
            config,
            state: PoolState::Alive,
            roster: Roster::default(),
            clock: Clock::default(),
            events: Recent::new(),
            queries: Queries::new(),
            has_merged: false,
            random: SplitMix64::new(!seed),
            outputs: VecDeque::new(),
            query_queue: Broadcasts::new(MAX_QUEUE_LEN),
            intent_queue: Broadcasts::new(MAX_QUEUE_LEN),
            event_queue: Broadcasts::new(MAX_QUEUE_LEN),
            vivaldi: Vivaldi::default(),
            leaving: None,
            next_gossip: now,
            next_reap: None,
            next_reconnect: None,
        };
        pool.memberlist.events.push_back(Event::Up(local));
        pool.process_events(now);
        Ok(pool)
    }

    /// Copies the members of a pool that already lists this one, sharing their memory. This lets a
    /// simulation start with thousands of converged members.
    pub fn copy_members(&mut self, other: &Self, now: Duration) {
        self.memberlist.copy_table(&other.memberlist, now);
        self.roster = other.roster.clone();
        self.has_merged = true;
    }

    pub const fn config(&self) -> &Config {
        &self.config
    }

    pub const fn state(&self) -> PoolState {
        self.state
    }

    pub fn member(&self, name: &str) -> Option<&Arc<Member>> {
        self.roster.get(name)
    }

    pub fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.roster.records().map(|record| &record.member)
    }

    pub fn coordinate(&self) -> Option<&Coordinate> {
        self.config.coordinates.then_some(&self.vivaldi.coordinate)
    }

    pub fn stats(&self) -> Stats {
        Stats {
            members: self.roster.len(),
            failed: self.roster.departed(MemberStatus::Failed).count(),
            left: self.roster.departed(MemberStatus::Left).count(),
            tombstones: self.memberlist.tombstone_count(),
            health_score: self.memberlist.health_score(),
            member_time: self.clock.time(),
            event_time: self.events.clock.time(),
            query_time: self.queries.recent.clock.time(),
            intent_queue: self.intent_queue.len(),
            event_queue: self.event_queue.len(),
            query_queue: self.query_queue.len(),
            coordinate_resets: self.vivaldi.resets,
        }
    }

    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the time of the next timer, which may have passed. A lone member has none.
    pub fn next_deadline(&self) -> Option<Duration> {
        let queries = self.queries.next_deadline();
        if self.is_stopped() {
            return queries;
        }
        let deadlines = [
            queries,
            self.memberlist.next_deadline(),
            has_gossip(self).then_some(self.next_gossip),
            self.leaving.map(|(_, deadline)| deadline),
            self.next_reap,
            self.next_reconnect,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, now: Duration) {
        self.expire_queries(now);
        if self.is_stopped() {
            return;
        }
        self.memberlist.tick(now);
        if self.next_reap.take_if(|at| *at <= now).is_some() {
            self.roster.reap(&self.config, now);
        }
        if self.next_reconnect.take_if(|at| *at <= now).is_some() {
            self.reconnect();
        }
        if has_gossip(self) && self.next_gossip <= now {
            self.next_gossip = now + self.config.timing.gossip_interval;
            for target in self.memberlist.gossip_targets(now) {
                send_with_broadcasts(self, target, Vec::new());
            }
        }
        self.process_events(now);
    }

    /// Handles the payload of a packet. An undecodable message does not affect the others in the
    /// packet, and its error is returned.
    pub fn handle_packet(
        &mut self,
        payload: &[u8],
        source: SocketAddr,
        now: Duration,
    ) -> Result<(), DecodeError> {
        if self.is_stopped() || !self.config.allows(source.ip()) {
            return Ok(());
        }
        let mut result = Ok(());
        for part in Message::split(payload)? {
            let handled = Message::decode(part).and_then(|m| self.handle_message(m, source, now));
            result = result.and(handled);
            self.process_events(now);
        }
        result
    }

    /// Starts a graceful leave, which ends in [`PoolState::Left`].
    pub fn leave(&mut self, now: Duration) {
        if self.state == PoolState::Alive {
            self.state = PoolState::Leaving;
            self.leaving = Some((LeaveStep::Intent, now + BROADCAST_TIMEOUT));
            self.broadcast_intent(IntentKind::Leave, self.config.name.clone(), now);
            self.process_events(now);
        }
    }

    pub fn force_leave(
        &mut self,
        name: &str,
        prune: bool,
        now: Duration,
    ) -> Result<(), ForceLeaveError> {
        let member = self.roster.get(name).ok_or_else(|| ForceLeaveError::Unknown(name.into()))?;
        if member.status == MemberStatus::Alive || member.name == self.config.name {
            return Err(ForceLeaveError::Alive { name: name.into(), ip: member.address.ip() });
        }
        self.force_leave_unresponsive(name, prune, now);
        Ok(())
    }

    /// Returns the address of the member `name` and a ping to send there, or `None` unless it is
    /// another member that counts as alive.
    pub fn ping_for(&mut self, name: &str) -> Option<(SocketAddr, Ping)> {
        let member = self.roster.get(name)?;
        (member.status == MemberStatus::Alive && member.name != self.config.name)
            .then(|| (member.address, self.memberlist.new_ping(name.into())))
    }

    /// Like [`Self::force_leave`], for a member that has not acknowledged the ping from
    /// [`Self::ping_for`].
    ///
    /// The member counts as leaving until its failure is detected, so it can still refute the
    /// leave.
    pub fn force_leave_unresponsive(&mut self, name: &str, prune: bool, now: Duration) {
        let kind = if prune { IntentKind::Prune } else { IntentKind::Leave };
        self.broadcast_intent(kind, name.into(), now);
        self.process_events(now);
    }

    /// Returns the names whose leave was recently announced, but which this member does not know,
    /// as when they failed before it started.
    pub fn unknown_left(&self, now: Duration) -> Vec<Str> {
        self.roster.unknown_left(now)
    }

    /// Replaces the names and node IDs that may not enter the pool. Other members that have them
    /// count as left.
    pub fn exclude(&mut self, hosts: Vec<(NodeName, Str)>, now: Duration) {
        self.roster.excluded = hosts;
        self.roster.excluded.retain(|(name, _)| !name.matches(&self.config.name));
        let is_due = |it: &&Arc<Member>| it.status != MemberStatus::Left;
        let due = self.members().filter(is_due).filter(|it| self.roster.is_excluded(it));
        let names: Vec<Str> = due.map(|member| member.name.clone()).collect();
        for name in names {
            // The intent covers a failed member, and the notice one that would refute the intent.
            let intent = Intent { kind: IntentKind::Leave, time: self.clock.time(), name };
            self.roster.apply(&intent, now);
            if let Some(node) = self.memberlist.node(&intent.name) {
                let left =
                    Accusation { from: intent.name, ..self.memberlist.accusation(&node.alive) };
                self.memberlist.handle_dead(left, None, now);
            }
        }
        self.process_events(now);
    }

    pub fn set_tags(&mut self, tags: Tags, now: Duration) -> Result<(), ConfigError> {
        let meta = tags::encode(&tags).ok_or(ConfigError::TagsTooLarge)?;
        self.config.tags = tags;
        self.memberlist.set_meta(meta.into(), now);
        self.process_events(now);
        Ok(())
    }

    pub fn user_event(&mut self, name: &str, payload: &[u8]) -> Result<(), EventTooLarge> {
        if name.len() + payload.len() > MAX_EVENT_LEN {
            return Err(EventTooLarge::BeforeEncoding);
        }
        let time = self.events.clock.time();
        let event = UserEvent { time, name: name.into(), payload: payload.to_vec() };
        let message = SerfMessage::Event(event.clone()).encode();
        if message.len() > MAX_EVENT_LEN {
            return Err(EventTooLarge::AfterEncoding);
        }
        self.deliver_event(event);
        self.event_queue.push(None, Message::User(message).encode());
        Ok(())
    }

    pub(super) const fn is_stopped(&self) -> bool {
        matches!(self.state, PoolState::Left | PoolState::NameLost)
    }

    fn handle_message(
        &mut self,
        message: Message,
        source: SocketAddr,
        now: Duration,
    ) -> Result<(), DecodeError> {
        match message {
            Message::Ping(ping) => {
                let payload = self.config.coordinates.then(|| self.vivaldi.payload());
                self.memberlist.handle_ping(&ping, payload.unwrap_or_default(), source);
            }
            Message::IndirectPing(ping) => self.memberlist.handle_indirect_ping(ping, source, now),
            Message::Ack { sequence, payload } => {
                self.memberlist.handle_ack(sequence, payload, now)
            }
            Message::Nack { sequence } => self.memberlist.handle_nack(sequence),
            Message::Suspect(accusation) => self.memberlist.handle_suspect(accusation, now),
            Message::Dead(accusation) => self.memberlist.handle_dead(accusation, Some(source), now),
            Message::Alive(alive) => self.handle_alive(alive, now),
            Message::User(body) => return self.handle_user(body, now),
        }
        Ok(())
    }

    pub(super) fn handle_user(&mut self, body: Vec<u8>, now: Duration) -> Result<(), DecodeError> {
        let message = SerfMessage::decode(&body)?;
        let encoded = || Message::User(body).encode();
        match message {
            SerfMessage::Intent(intent) => {
                if self.apply_intent(&intent, now) {
                    self.intent_queue.push(Some(intent.name), encoded());
                }
            }
            SerfMessage::Event(event) => {
                if self.deliver_event(event) {
                    self.event_queue.push(None, encoded());
                }
            }
            SerfMessage::Query(query) => {
                if self.handle_query(query) {
                    self.query_queue.push(None, encoded());
                }
            }
            SerfMessage::Response(response) => self.handle_response(response),
            SerfMessage::Relay { to, response, .. } => {
                self.send(to, Message::User(SerfMessage::Response(response).encode()).encode());
            }
        }
        Ok(())
    }

    /// Passes an announcement to memberlist if the member may enter the pool.
    pub(super) fn handle_alive(&mut self, alive: Alive, now: Duration) {
        if !self.memberlist.has_effect(&alive) {
            return;
        }
        // This member must supersede a record from before its restart, even if the node ID in that
        // record is now another member's.
        if alive.name == self.config.name && alive.address == self.config.address {
            return self.memberlist.handle_alive(alive, now);
        }
        let checked = admission::parse(&alive).and_then(|member| {
            admission::check(&self.config, &self.roster, &member).map(|()| member)
        });
        let member = match checked {
            Ok(member) => member,
            Err(rejection) => {
                fail_predecessor(self, &alive, &rejection, now);
                let notice = Notice::Ignored { name: alive.name, reason: rejection.to_string() };
                return self.outputs.push_back(Output::Notice(notice));
            }
        };

        // If a living member has the name at another address, the announcement is stale, a change
        // of address, or a name conflict.
        let holder = self.roster.get(&alive.name);
        if let Some(holder) = holder.filter(|h| is_living(h) && h.address != alive.address) {
            let known = holder.address;
            let is_local = alive.name == self.config.name;
            let is_same_node = admission::shared_id(holder, &member).is_some();
            let node = self.memberlist.node(&alive.name);
            if node.is_some_and(|node| alive.incarnation < node.alive.incarnation) {
                return;
            }
            // Another member may change its address if it keeps its node ID. Anything else is
            // reported as a name conflict. An announcement of this member at another address is
            // never refuted, because two copies of one agent would refute each other forever.
            if !is_same_node || is_local {
                let notice = Notice::NameConflict { name: alive.name, known, other: alive.address };
                self.outputs.push_back(Output::Notice(notice));
                if is_local && !is_same_node {
                    self.start_name_vote(now);
                }
                return;
            }
        }
        self.memberlist.handle_alive(alive, now);
    }

    /// Applies an intent. Returns `true` if it is new and must be rebroadcast.
    pub(super) fn apply_intent(&mut self, intent: &Intent, now: Duration) -> bool {
        self.clock.witness(intent.time);
        if intent.name == self.config.name {
            let is_leave = intent.kind != IntentKind::Join;
            if self.state != PoolState::Alive {
                return false;
            }

            // This member is still running, so it refutes the leave with a newer join.
            if is_leave && self.roster.is_newer(&intent.name, intent.time) {
                self.broadcast_intent(IntentKind::Join, intent.name.clone(), now);
                return false;
            }
        }
        self.roster.apply(intent, now)
    }

    pub(super) fn broadcast_intent(&mut self, kind: IntentKind, name: Str, now: Duration) {
        let intent = Intent { kind, time: self.clock.time(), name: name.clone() };
        self.clock.witness(intent.time);
        self.roster.apply(&intent, now);
        let message = Message::User(SerfMessage::Intent(intent).encode());
        self.intent_queue.push(Some(name), message.encode());
    }

    /// Returns `true` if the event is new.
    pub(super) fn deliver_event(&mut self, event: UserEvent) -> bool {
        let is_new = self.events.admit(event.time, event.clone());
        if is_new {
            self.outputs.extend([Output::Count("serf.events"), Output::Event(event)]);
        }
        is_new
    }

    pub(super) fn send(&mut self, to: SocketAddr, payload: Vec<u8>) {
        if self.config.allows(to.ip()) {
            self.outputs.push_back(Output::Send { to, payload });
        }
    }

    /// Applies the effects of memberlist and the roster, and arms the timers that they call for.
    pub(super) fn process_events(&mut self, now: Duration) {
        self.advance_leave(now);
        while let Some(event) = self.memberlist.events.pop_front() {
            match event {
                Event::Send(to, parts) => send_with_broadcasts(self, to, parts),
                Event::Up(alive) => {
                    admission::parse(&alive)
                        .into_iter()
                        .for_each(|m| self.roster.mark_alive(m, now));
                }
                Event::Down { name, has_left } => {
                    self.vivaldi.forget(&name);
                    self.roster.mark_departed(&name, has_left, now);
                }
                Event::RoundTrip { name, time, payload } => {
                    let is_measured = self.config.coordinates && !payload.is_empty();
                    if is_measured && !self.vivaldi.observe(name, &payload, time, &mut self.random)
                    {
                        self.outputs.push_back(Output::Count("serf.coordinate.rejected"));
                    }
                }
                Event::Output(output) => self.outputs.push_back(output),
            }
        }
        self.outputs.append(&mut self.roster.outputs);
        if self.roster.has_departed() {
            self.next_reap.get_or_insert(now + self.config.timing.reap_interval);
            self.next_reconnect.get_or_insert(now + self.config.timing.reconnect_interval);
        }
    }

    fn advance_leave(&mut self, now: Duration) {
        while let Some((step, deadline)) = self.leaving {
            let name = &self.config.name;
            let is_pending = match step {
                LeaveStep::Intent => self.intent_queue.has_subject(name),
                LeaveStep::Dead => self.memberlist.broadcasts.has_subject(name),
                LeaveStep::Linger => true,
            };

            // Wait for the step to finish, unless it has timed out or no other member is alive.
            if is_pending && now < deadline && self.roster.living().any(|m| m.name != *name) {
                return;
            }
            let linger = self.config.timing.gossip_interval * LINGER_INTERVALS;
            self.leaving = match step {
                LeaveStep::Intent => {
                    self.memberlist.leave(now);
                    Some((LeaveStep::Dead, now + BROADCAST_TIMEOUT))
                }
                LeaveStep::Dead => Some((LeaveStep::Linger, now + linger.min(BROADCAST_TIMEOUT))),
                LeaveStep::Linger => {
                    self.state = PoolState::Left;
                    None
                }
            };
        }
    }

    /// Contacts a random failed member, with a probability that gives each of them about one
    /// attempt per interval from the whole pool.
    fn reconnect(&mut self) {
        let failed: Vec<_> = self.roster.departed(MemberStatus::Failed).collect();
        let draw = self.random.next_below(self.roster.living_count().max(failed.len()).max(1));
        if let Some(member) = failed.get(draw).filter(|_| self.state == PoolState::Alive) {
            self.outputs.push_back(Output::Dial(Dial::PushPull { to: member.address, join: true }));
        }
    }
}

/// Declares a member failed that has restarted with a node ID which is in use.
///
/// The new process acknowledges the probes for its name, so the record would otherwise stay
/// alive and hold its former ID. Two members that exchange their IDs would block each other.
pub(super) fn fail_predecessor(
    pool: &mut Pool,
    alive: &Alive,
    rejection: &Rejection,
    now: Duration,
) {
    if matches!(rejection, Rejection::IdInUse { .. })
        && alive.name != pool.config.name
        && let (Some(known), Ok(member)) = (pool.roster.get(&alive.name), admission::parse(alive))
        && admission::has_changed_id(known, &member)
        && let Some(node) = pool.memberlist.node(&alive.name)
    {
        let accusation = pool.memberlist.accusation(&node.alive);
        pool.memberlist.handle_dead(accusation, None, now);
        pool.process_events(now);
    }
}

/// Sends `parts` and fills the rest of the packet with broadcasts.
fn send_with_broadcasts(pool: &mut Pool, to: SocketAddr, mut parts: Vec<Vec<u8>>) {
    let used: usize = parts.iter().map(|part| part.len() + PART_OVERHEAD).sum();
    let mut free = PACKET_CAPACITY.saturating_sub(used);
    let limit = pool.config.timing.retransmit_limit(pool.memberlist.len());
    pool.memberlist.broadcasts.fill(&mut parts, &mut free, limit);
    for queue in [&mut pool.intent_queue, &mut pool.query_queue, &mut pool.event_queue] {
        queue.fill(&mut parts, &mut free, limit);
    }
    if !parts.is_empty() {
        pool.send(to, Message::join(&parts));
    }
}

fn has_gossip(pool: &Pool) -> bool {
    let queues =
        [&pool.memberlist.broadcasts, &pool.intent_queue, &pool.query_queue, &pool.event_queue];
    pool.memberlist.len() > 1 && queues.iter().any(|queue| queue.len() > 0)
}
