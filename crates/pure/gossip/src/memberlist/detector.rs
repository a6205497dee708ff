//! The state machine of memberlist.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc, time::Duration};

use model::{Str, shuffle::SplitMix64};

use super::{
    probe::{Probe, Probes, Relay},
    suspicion::Suspicions,
    table::{GOSSIP_TO_THE_DEAD, Node, Table},
};
use crate::{
    broadcasts::Broadcasts,
    codec::{Accusation, Alive, IndirectPing, Message, NodeState, Ping},
    config::{Config, MAX_MEMBERS, Timing},
    output::{Dial, Notice, Output},
};

/// Number of members that are asked to probe an unresponsive one.
const INDIRECT_CHECKS: usize = 3;
/// Lowest protocol versions that understand TCP pings and nacks.
const TCP_PING_VERSION: u8 = 3;
const NACK_VERSION: u8 = 4;

/// An effect for the layer above.
#[derive(Debug)]
pub(crate) enum Event {
    /// Encoded messages for one packet, to which broadcasts may be added.
    Send(SocketAddr, Vec<Vec<u8>>),
    /// A node joined, returned, moved or changed its tags.
    Up(Alive),
    Down {
        name: Str,
        has_left: bool,
    },
    /// A direct probe succeeded.
    RoundTrip {
        name: Str,
        time: Duration,
        payload: Vec<u8>,
    },
    Output(Output),
}

#[derive(Debug)]
pub(crate) struct Memberlist {
    local: Alive,
    has_left: bool,
    timing: Timing,
    tombstone_timeout: Duration,
    table: Table,
    suspicions: Suspicions,
    probes: Probes,
    sequence: u32,
    next_push_pull: Duration,
    random: SplitMix64,
    pub(crate) broadcasts: Broadcasts,
    pub(crate) events: VecDeque<Event>,
}

impl Memberlist {
    pub(crate) fn new(local: Alive, config: &Config, seed: u64, now: Duration) -> Self {
        let mut random = SplitMix64::new(seed);
        let mut memberlist = Self {
            local,
            has_left: false,
            timing: config.timing,
            tombstone_timeout: config.tombstone_timeout,
            table: Table::default(),
            suspicions: Suspicions::default(),
            probes: Probes::default(),
            // A random start keeps acks from before a restart from matching.
            sequence: random.next_below(1 << 15) as u32,
            next_push_pull: now,
            random,
            broadcasts: Broadcasts::new(MAX_MEMBERS),
            events: VecDeque::new(),
        };
        memberlist.announce(now);
        memberlist
    }

    /// Copies the node table of `other`, which must list this member. Queues no broadcasts.
    pub(crate) fn copy_table(&mut self, other: &Self, now: Duration) {
        self.table = other.table.clone();
        self.table.start_round(self.tombstone_timeout, &mut self.random, now);
        self.broadcasts = Broadcasts::new(MAX_MEMBERS);
        self.events.clear();
        self.stagger_timers(now);
    }

    pub(crate) const fn local(&self) -> &Alive {
        &self.local
    }

    /// Returns the number of nodes, including those that died recently.
    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    pub(crate) fn tombstone_count(&self) -> usize {
        self.table.tombstone_count()
    }

    pub(crate) fn node(&self, name: &str) -> Option<&Node> {
        self.table.get(name)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.table.iter()
    }

    pub(crate) const fn health_score(&self) -> u32 {
        self.probes.health_score()
    }

    /// Picks up to `count` other nodes that are alive and not suspected.
    pub(crate) fn random_peers(&mut self, count: usize, except: &str) -> Vec<Alive> {
        let is_eligible = |Node { alive, state, .. }: &Node| {
            *state == NodeState::Alive && alive.name != self.local.name && *alive.name != *except
        };
        let nodes = self.table.sample(count, &mut self.random, is_eligible);
        nodes.into_iter().map(|node| node.alive.clone()).collect()
    }

    pub(crate) fn gossip_targets(&mut self, now: Duration) -> Vec<SocketAddr> {
        let is_eligible = |node: &Node| match node.state {
            NodeState::Alive | NodeState::Suspect => node.alive.name != self.local.name,
            NodeState::Dead => now <= node.since + GOSSIP_TO_THE_DEAD,
            NodeState::Left => false,
        };
        let nodes = self.table.sample(self.timing.gossip_nodes, &mut self.random, is_eligible);
        nodes.into_iter().map(|node| node.alive.address).collect()
    }

    pub(crate) fn set_meta(&mut self, meta: Arc<[u8]>, now: Duration) {
        if !self.has_left && meta != self.local.meta {
            self.local.meta = meta;
            self.local.incarnation = self.local.incarnation.saturating_add(1);
            self.announce(now);
            self.events.push_back(Event::Up(self.local.clone()));
        }
    }

    pub(crate) fn leave(&mut self, now: Duration) {
        self.has_left = true;
        let Alive { incarnation, name, .. } = self.local.clone();
        self.declare_dead(Accusation { incarnation, node: name.clone(), from: name }, now);
    }

    /// Returns `false` if [`Self::handle_alive`] would neither change nor send anything.
    pub(crate) fn has_effect(&self, alive: &Alive) -> bool {
        self.table.get(&alive.name).is_none_or(|known| {
            let is_newer = alive.incarnation > known.alive.incarnation;
            is_newer
                || !known.state.is_living()
                || alive.address != known.alive.address
                || (alive.name == self.local.name && *alive != self.local)
        })
    }

    /// Applies an announcement. The caller has ruled out a conflict with a living node.
    pub(crate) fn handle_alive(&mut self, alive: Alive, now: Duration) {
        if alive.name == self.local.name {
            if alive.incarnation >= self.local.incarnation && alive != self.local && !self.has_left
            {
                // The announcement is about this member, and dates from before its restart.
                // Supersede it with a higher incarnation.
                self.local.incarnation = alive.incarnation.saturating_add(1);
                self.announce(now);
            }
            return;
        }
        let last = self.table.final_incarnation(&alive.name);
        if let Some(incarnation) = last.filter(|last| alive.incarnation <= *last) {
            // Either the message is stale, or the node restarted and will refute this.
            let dead = Accusation { incarnation, node: alive.name, from: self.local.name.clone() };
            return self.send(alive.address, &Message::Dead(dead));
        }
        let known = self.table.get(&alive.name);
        if known.is_some_and(|known| alive.incarnation <= known.alive.incarnation) {
            return;
        }

        // Serf needs no event for a refutation, which changes only the incarnation.
        let is_unchanged = known.is_some_and(|Node { alive: old, state, .. }| {
            state.is_living() && old.meta == alive.meta && old.address == alive.address
        });
        if !is_unchanged {
            self.events.push_back(Event::Up(alive.clone()));
        }

        // Probes and state exchanges start when the first other node appears.
        if self.table.len() == 1 {
            self.stagger_timers(now);
        }
        self.suspicions.cancel(&alive.name);
        self.broadcasts.push(Some(alive.name.clone()), Message::Alive(alive.clone()).encode());
        self.table.put(Node { alive, state: NodeState::Alive, since: now }, &mut self.random);
        self.output(Output::Count("memberlist.msg.alive"));
    }

    pub(crate) fn handle_suspect(&mut self, accusation: Accusation, now: Duration) {
        let Some(node) = self.accused(&accusation) else { return };
        let Accusation { node: name, from, incarnation } = accusation.clone();
        if name == self.local.name {
            return self.refute(accusation, now);
        }
        if node.state == NodeState::Alive {
            self.suspicions.start(name.clone(), from, &self.timing, self.table.len(), now);
            let alive = Alive { incarnation, ..node.alive };
            self.table.put(Node { alive, state: NodeState::Suspect, since: now }, &mut self.random);
            self.output(Output::Count("memberlist.msg.suspect"));
        } else if !self.suspicions.confirm(&name, &from) {
            return;
        }
        self.broadcasts.push(Some(name), Message::Suspect(accusation).encode());
    }

    /// Applies a death notice. A refutation also goes straight to `source`, which may have stopped
    /// gossiping with this member.
    pub(crate) fn handle_dead(
        &mut self,
        accusation: Accusation,
        source: Option<SocketAddr>,
        now: Duration,
    ) {
        if accusation.node != self.local.name {
            self.declare_dead(accusation, now);
        } else if !self.has_left {
            let accused_incarnation = accusation.incarnation;
            if self.accused(&accusation).is_some() {
                self.refute(accusation, now);
            }
            // An accusation at the maximum incarnation cannot be refuted. Replying to it would make
            // the two members exchange messages forever.
            if let Some(source) = source.filter(|_| self.local.incarnation > accused_incarnation) {
                self.send(source, &Message::Alive(self.local.clone()));
            }
        }
    }

    pub(crate) fn is_recipient_of(&self, ping: &Ping) -> bool {
        ping.node.is_empty() || ping.node == self.local.name
    }

    pub(crate) fn handle_ping(&mut self, ping: &Ping, payload: Vec<u8>, source: SocketAddr) {
        if self.is_recipient_of(ping) {
            let ack = Message::Ack { sequence: ping.sequence, payload };
            self.send(ping.reply_to.unwrap_or(source), &ack);
        }
    }

    pub(crate) fn handle_indirect_ping(
        &mut self,
        request: IndirectPing,
        source: SocketAddr,
        now: Duration,
    ) {
        let ping = self.new_ping(request.ping.node);
        let relay = Relay {
            sequence: ping.sequence,
            requester: request.ping.reply_to.unwrap_or(source),
            requester_sequence: request.ping.sequence,
            wants_nack: request.nack,
            deadline: now + self.timing.probe_timeout,
        };
        if self.probes.add_relay(relay) {
            self.send(request.target, &Message::Ping(ping));
        }
    }

    pub(crate) fn handle_ack(&mut self, sequence: u32, payload: Vec<u8>, now: Duration) {
        if let Some(probe) = self.probes.current.take_if(|probe| probe.ping.sequence == sequence) {
            self.probes.improve_health();

            // Measure the round-trip time only if no indirect probes were requested. Otherwise
            // another member may have relayed the ack, which takes longer.
            if probe.escalate_at.is_some() {
                let time = now.saturating_sub(probe.sent);
                self.events.push_back(Event::RoundTrip { name: probe.target.name, time, payload });
            }
        } else if let Some(relay) = self.probes.take_relay(sequence) {
            let ack = Message::Ack { sequence: relay.requester_sequence, payload: Vec::new() };
            self.send(relay.requester, &ack);
        }
    }

    pub(crate) fn handle_nack(&mut self, sequence: u32) {
        if let Some(probe) = self.probes.with_sequence(sequence) {
            probe.nacks = probe.nacks.saturating_add(1);
        }
    }

    pub(crate) fn handle_stream_ack(&mut self, sequence: u32) {
        if let Some(probe) = self.probes.with_sequence(sequence) {
            probe.acked_over_tcp = true;
        }
    }

    pub(crate) fn new_ping(&mut self, node: Str) -> Ping {
        self.sequence = self.sequence.wrapping_add(1);
        let reply_to = Some(self.local.address);
        let source = self.local.name.clone();
        Ping { sequence: self.sequence, node, reply_to, source }
    }

    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        let has_peers = self.has_peers();
        let push_pull = has_peers.then_some(self.next_push_pull);
        let deadlines = [self.probes.next_deadline(has_peers), self.suspicions.next_deadline()];
        deadlines.into_iter().flatten().chain(push_pull).min()
    }

    pub(crate) fn tick(&mut self, now: Duration) {
        // A nack tells the requester that this member is reachable although the target is not.
        while let Some(relay) = self.probes.pop_expired_relay(now) {
            if relay.wants_nack {
                self.send(relay.requester, &Message::Nack { sequence: relay.requester_sequence });
            }
        }

        // Suspects that have not refuted in time are declared dead.
        while let Some((node, is_confirmed)) = self.suspicions.pop_expired(now) {
            if !is_confirmed {
                self.output(Output::Count("memberlist.degraded.timeout"));
            }
            let incarnation = self.table.get(&node).map_or(0, |node| node.alive.incarnation);
            self.declare_dead(Accusation { incarnation, node, from: self.local.name.clone() }, now);
        }

        // Escalate or finish the current probe first, because only one runs at a time.
        self.advance_probe(now);
        if !self.has_peers() {
            return;
        }
        if self.probes.current.is_none() && self.probes.next_at <= now {
            self.start_probe(now);
        }
        if self.next_push_pull <= now {
            self.next_push_pull = now + self.timing.scaled_push_pull_interval(self.table.len());
            for peer in self.random_peers(1, "") {
                self.output(Output::Dial(Dial::PushPull { to: peer.address, join: false }));
            }
        }
    }

    fn has_peers(&self) -> bool {
        self.table.len() > 1 && !self.has_left
    }

    /// Spreads the timers of members that start together.
    fn stagger_timers(&mut self, now: Duration) {
        let mut fraction = || self.random.next_below(1 << 20) as f64 / f64::from(1 << 20);
        self.probes.next_at = now + self.timing.probe_interval.mul_f64(fraction());
        let interval = self.timing.scaled_push_pull_interval(self.table.len());
        self.next_push_pull = now + interval.mul_f64(fraction());
    }

    fn start_probe(&mut self, now: Duration) {
        self.probes.next_at = now + self.timing.probe_interval;
        let target = self.table.next_in_round(&self.local.name).or_else(|| {
            self.table.start_round(self.tombstone_timeout, &mut self.random, now);
            self.table.next_in_round(&self.local.name)
        });
        let Some(Node { alive: target, state, .. }) = target else { return };
        let ping = self.new_ping(target.name.clone());
        let mut parts = vec![Message::Ping(ping.clone()).encode()];
        if state == NodeState::Suspect {
            // Lifeguard's buddy system: the suspect learns of the suspicion from each prober.
            parts.push(Message::Suspect(self.accusation(&target)).encode());
        }
        self.events.push_back(Event::Send(target.address, parts));
        if self.health_score() > 0 {
            self.output(Output::Count("memberlist.degraded.probe"));
        }
        self.probes.current = Some(Probe {
            ping,
            target,
            sent: now,
            escalate_at: Some(now + self.timing.probe_timeout),
            deadline: now + self.timing.probe_interval * (self.health_score() + 1),
            expected_nacks: 0,
            nacks: 0,
            acked_over_tcp: false,
        });
    }

    fn advance_probe(&mut self, now: Duration) {
        let is_due = |probe: &mut Probe| probe.escalate_at.unwrap_or(probe.deadline) <= now;
        let Some(mut probe) = self.probes.current.take_if(is_due) else { return };
        let name = probe.target.name.clone();
        if probe.escalate_at.take().is_some() {
            self.escalate(&mut probe, now);
            self.probes.current = Some(probe);
        } else if probe.acked_over_tcp {
            self.probes.improve_health();
            self.output(Output::Notice(Notice::UdpBlocked { name }));
        } else {
            self.probes.worsen_health(probe.penalty());
            let accusation = self.accusation(&probe.target);
            if self.accused(&accusation).is_some() {
                self.output(Output::Notice(Notice::Suspected { name }));
                self.handle_suspect(accusation, now);
            }
        }
    }

    /// Probes through other members and over TCP.
    fn escalate(&mut self, probe: &mut Probe, now: Duration) {
        // If the timer fired late, for example after a pause of the process, extend the deadline so
        // that the indirect probes still get their full time.
        let Timing { probe_interval, probe_timeout, .. } = self.timing;
        let allowance = probe_interval.checked_sub(probe_timeout).filter(|time| !time.is_zero());
        probe.deadline = probe.deadline.max(now + allowance.unwrap_or(probe_timeout));
        let target = probe.target.address;
        for peer in self.random_peers(INDIRECT_CHECKS, &probe.target.name) {
            let nack = peer.versions[1] >= NACK_VERSION;
            probe.expected_nacks += u32::from(nack);
            let request = IndirectPing { ping: probe.ping.clone(), target, nack };
            self.send(peer.address, &Message::IndirectPing(request));
        }
        if probe.target.versions[1] >= TCP_PING_VERSION {
            let ping = probe.ping.clone();
            let timeout = probe.deadline - now;
            self.output(Output::Dial(Dial::Ping { to: target, ping, timeout }));
        }
    }

    /// Returns an accusation of `node` by this member.
    pub(crate) fn accusation(&self, node: &Alive) -> Accusation {
        let from = self.local.name.clone();
        Accusation { incarnation: node.incarnation, node: node.name.clone(), from }
    }

    /// Returns the accused node if it is living and has not already refuted the accusation.
    fn accused(&self, accusation: &Accusation) -> Option<Node> {
        let node = self.table.get(&accusation.node).filter(|node| node.state.is_living());
        node.filter(|node| accusation.incarnation >= node.alive.incarnation).cloned()
    }

    fn declare_dead(&mut self, accusation: Accusation, now: Duration) {
        let Some(node) = self.accused(&accusation) else { return };
        let name = accusation.node.clone();
        let has_left = accusation.node == accusation.from;
        let state = if has_left { NodeState::Left } else { NodeState::Dead };
        let alive = Alive { incarnation: accusation.incarnation, ..node.alive };
        self.table.put(Node { alive, state, since: now }, &mut self.random);
        self.suspicions.cancel(&name);
        self.broadcasts.push(Some(name.clone()), Message::Dead(accusation).encode());
        self.output(Output::Count("memberlist.msg.dead"));
        self.events.push_back(Event::Down { name, has_left });
    }

    fn refute(&mut self, accusation: Accusation, now: Duration) {
        self.local.incarnation = accusation.incarnation.saturating_add(1);
        self.probes.worsen_health(1);
        self.announce(now);
        self.output(Output::Notice(Notice::Refuted { accuser: accusation.from }));
    }

    fn announce(&mut self, now: Duration) {
        let alive = self.local.clone();
        self.broadcasts.push(Some(alive.name.clone()), Message::Alive(alive.clone()).encode());
        self.table.put(Node { alive, state: NodeState::Alive, since: now }, &mut self.random);
    }

    fn send(&mut self, to: SocketAddr, message: &Message) {
        self.events.push_back(Event::Send(to, vec![message.encode()]));
    }

    fn output(&mut self, output: Output) {
        self.events.push_back(Event::Output(output));
    }
}
