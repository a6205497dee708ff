//! State exchanges (push/pull) over TCP, through which members join and repair lost gossip.
//!
//! The accepting side checks a request before it merges or reveals anything, so a rejected join
//! adds no member on either side. If the joiner has the name and the node ID of a living member at
//! another address, it is either that member after a restart or a copy of it. The caller then pings
//! the old address. Silence starts an ordinary suspicion, which the joiner refutes from its new
//! address with a higher incarnation.

use std::{collections::BTreeSet, time::Duration};

use model::member::{Member, MemberStatus};

use super::{
    admission::{self, Holder, Rejection},
    interface::PoolState,
    message::{Intent, IntentKind, SerfState},
    pool::{Pool, fail_predecessor},
};
use crate::codec::{Accusation, Alive, DecodeError, MAX_NAME_LEN, NodeState, Ping, PushPull};

/// The verdict on a state exchange that another member requested.
#[derive(Debug)]
pub enum Admission {
    /// The request was merged. This is the response.
    Accepted(PushPull),
    Rejected(Rejection),
    /// The joiner's node ID belongs to `holder`, which may be gone, so the caller must send it
    /// `ping` over TCP.
    ///
    /// If the ping is acknowledged, the caller rejects the join with `rejection`. If not, the
    /// caller repeats the request with `holder` listed as unreachable.
    Verify {
        holder: Holder,
        ping: Ping,
        rejection: Rejection,
    },
}

impl Pool {
    pub fn local_state(&self, join: bool) -> PushPull {
        let records = self.roster.records();
        let serf_state = SerfState {
            member_time: self.clock.time(),
            event_time: self.events.clock.time(),
            query_time: self.queries.recent.clock.time(),
            intent_times: records.map(|r| (&*r.member.name, r.intent_time)).collect(),
            left: self.roster.departed(MemberStatus::Left).map(|member| &*member.name).collect(),
            events: self.events.seen().values().flatten().cloned().collect(),
        };
        PushPull {
            join,
            sender: Some(self.config.name.clone()),
            nodes: self.memberlist.nodes().map(|node| (node.alive.clone(), node.state)).collect(),
            serf_state: serf_state.encode(),
        }
    }

    /// Checks and merges the state of a member that connected to this one.
    pub fn merge_request(
        &mut self,
        remote: &PushPull,
        unreachable: &[Holder],
        now: Duration,
    ) -> Admission {
        if self.is_stopped() {
            return Admission::Rejected(Rejection::Stopped);
        }
        let mut superseded = Vec::new();
        let found = match check_datacenters(self, remote).and_then(|()| conflicts(self, remote)) {
            Ok(found) => found,
            Err(rejection) => {
                if let Some(joiner) = sender(remote) {
                    fail_predecessor(self, joiner, &rejection, now);
                }
                return Admission::Rejected(rejection);
            }
        };

        // If a conflict comes with an accusation, the joiner may be the holder of the node ID
        // itself, restarted at a new address. Admit the joiner once the holder's address is known
        // to be unreachable. Any other conflict rejects the join.
        for conflict in found {
            match conflict {
                (Rejection::IdInUse { holder, .. }, Some(accusation))
                    if unreachable.contains(&holder) =>
                {
                    superseded.push(accusation);
                }
                (Rejection::IdInUse { id, holder }, Some(_)) => {
                    let ping = self.memberlist.new_ping(holder.name.clone());
                    let rejection = Rejection::IdInUse { id, holder: holder.clone() };
                    return Admission::Verify { holder, ping, rejection };
                }
                (rejection, _) => return Admission::Rejected(rejection),
            }
        }
        for accusation in superseded {
            self.memberlist.handle_suspect(accusation, now);
        }
        // Build the response before merging, so that it does not repeat the requester's own state.
        let mut response = self.local_state(remote.join);
        let incarnation = self.memberlist.local().incarnation;
        self.merge(remote, now);

        // If the merge made this member refute something, the response must carry the refutation.
        if self.memberlist.local().incarnation != incarnation {
            response = self.local_state(remote.join);
        }
        Admission::Accepted(response)
    }

    /// Checks and merges the response to this member's state.
    pub fn merge_response(&mut self, remote: &PushPull, now: Duration) -> Result<(), Rejection> {
        if self.is_stopped() {
            return Err(Rejection::Stopped);
        }
        check_datacenters(self, remote)?;
        // Only a Consul agent responds without having checked for conflicts.
        if remote.join && remote.sender.is_none() {
            conflicts_with_local(self, remote)
                .into_iter()
                .try_for_each(|conflict| Err(conflict.0))?;
        }
        self.merge(remote, now);
        if remote.join && self.state == PoolState::Alive {
            self.broadcast_intent(IntentKind::Join, self.config.name.clone(), now);
            self.process_events(now);
        }
        Ok(())
    }

    /// Returns `true` if a ping that arrived over TCP is to be acknowledged.
    pub fn accepts_ping(&self, ping: &Ping) -> bool {
        !self.is_stopped() && self.memberlist.is_recipient_of(ping)
    }

    /// Handles the ack to a [`crate::Dial::Ping`].
    pub fn handle_stream_ack(&mut self, sequence: u32) {
        self.memberlist.handle_stream_ack(sequence);
    }

    /// Handles a Serf message that arrived over TCP.
    pub fn handle_stream_user(&mut self, body: Vec<u8>, now: Duration) -> Result<(), DecodeError> {
        if !self.is_stopped() {
            self.handle_user(body, now)?;
            self.process_events(now);
        }
        Ok(())
    }

    fn merge(&mut self, remote: &PushPull, now: Duration) {
        for (alive, state) in &remote.nodes {
            let accusation = || self.memberlist.accusation(alive);
            match state {
                NodeState::Alive => self.handle_alive(alive.clone(), now),
                // The other side may be wrong about a death, so the node gets time to refute it.
                NodeState::Suspect | NodeState::Dead => {
                    self.memberlist.handle_suspect(accusation(), now);
                }
                NodeState::Left => {
                    let left = Accusation { from: alive.name.clone(), ..accusation() };
                    self.memberlist.handle_dead(left, None, now);
                }
            }
            self.process_events(now);
        }
        let is_from_peer = remote.sender.as_ref() != Some(&self.config.name);
        if let Some(state) = SerfState::decode(&remote.serf_state).ok().filter(|_| is_from_peer) {
            self.merge_serf_state(state, now);
            self.process_events(now);
        }
    }

    fn merge_serf_state(&mut self, state: SerfState<'_>, now: Duration) {
        self.clock.catch_up(state.member_time);
        self.events.clock.catch_up(state.event_time);
        self.queries.recent.clock.catch_up(state.query_time);
        if !std::mem::replace(&mut self.has_merged, true) {
            // This member may have acted on older events and queries before a restart.
            self.events.ignore_before(state.event_time);
            self.queries.recent.ignore_before(state.query_time);
        }
        let left: BTreeSet<&str> = state.left.into_iter().collect();
        for (name, time) in state.intent_times.into_iter().filter(|r| r.0.len() <= MAX_NAME_LEN) {
            let (kind, time) = if left.contains(name) {
                (IntentKind::Leave, time.saturating_add(1))
            } else {
                (IntentKind::Join, time)
            };
            // Skip intents about unknown members instead of buffering them. The member list of this
            // exchange is already merged, so a member that is still unknown is gone.
            if self.roster.is_newer(name, time) {
                self.apply_intent(&Intent { kind, time, name: name.into() }, now);
            }
        }
        for event in state.events {
            self.deliver_event(event);
        }
    }
}

/// The reason to reject a join, and the accusation to apply instead if the member that holds the
/// joiner's node ID turns out to be unreachable.
type Conflict = (Rejection, Option<Accusation>);

fn check_datacenters(pool: &Pool, remote: &PushPull) -> Result<(), Rejection> {
    let changed = remote.nodes.iter().filter(|(alive, _)| pool.memberlist.has_effect(alive));
    changed
        .filter_map(|(alive, _)| admission::parse(alive).ok())
        .try_for_each(|member| admission::check_datacenter(&pool.config, &member))
}

/// Finds the sender of a request. Consul does not name it, so a Consul sender can be identified
/// only if it lists no node besides itself.
fn sender(remote: &PushPull) -> Option<&Alive> {
    let node = match (&remote.sender, &remote.nodes[..]) {
        (Some(name), nodes) => nodes.iter().find(|(alive, _)| alive.name == *name),
        (None, [only]) => Some(only),
        (None, _) => None,
    };
    node.map(|(alive, _)| alive)
}

/// Returns the conflicts of a join that involve either end. Those between other members must
/// not keep a partition from healing, and are resolved one announcement at a time.
fn conflicts(pool: &Pool, remote: &PushPull) -> Result<Vec<Conflict>, Rejection> {
    if !remote.join {
        return Ok(Vec::new());
    }

    let mut conflicts = Vec::new();
    if let Some(alive) = sender(remote) {
        let joiner = admission::parse(alive)?;
        admission::check(&pool.config, &pool.roster, &joiner)?;
        for holder in pool.roster.living() {
            let Err(rejection) = admission::check_pair(holder, &joiner) else { continue };
            let may_be_gone = holder.name == joiner.name && holder.name != pool.config.name;
            let node = pool.memberlist.node(&holder.name).filter(|_| may_be_gone);
            conflicts.push((rejection, node.map(|n| pool.memberlist.accusation(&n.alive))));
        }
    }
    conflicts.extend(conflicts_with_local(pool, remote));
    Ok(conflicts)
}

/// Returns the conflicts between this member and the living members of another pool.
fn conflicts_with_local(pool: &Pool, remote: &PushPull) -> Vec<Conflict> {
    let Some(local) = pool.roster.get(&pool.config.name) else { return Vec::new() };
    let is_known = |name: &str, meta: &[u8]| {
        *name != *local.name && pool.memberlist.node(name).is_some_and(|n| *n.alive.meta == *meta)
    };
    let conflict = |holder: Member, alive| {
        let rejection = admission::check_pair(&holder, local).err()?;
        let may_be_gone = holder.name == local.name;
        Some((rejection, may_be_gone.then(|| pool.memberlist.accusation(alive))))
    };
    (remote.nodes.iter())
        .filter(|(alive, state)| state.is_living() && !is_known(&alive.name, &alive.meta))
        .filter_map(|(alive, _)| conflict(admission::parse(alive).ok()?, alive))
        .take(8)
        .collect()
}
