//! The keyring in the Raft log, and its rotation after the removal of a host.
//!
//! A rotation has three steps: it installs a new key, makes it the primary key, and retires all
//! others. Agents that are at most one step apart can read each other. The leader therefore takes a
//! step once every living member has confirmed the previous one, or after [`STEP_TIMEOUT`], so that
//! no member can keep the old key alive. An agent that is left behind fetches the keys over RPC.
//!
//! Every change returns the next revision, which the store accepts only on top of its predecessor.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{GossipKey, Keyring, status::RotationState};
use crate::{NodeName, Str, Timestamp, tenancy::DEFAULT};

/// Maximum wait for the members to confirm a step.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum wait for a new key to be installed if a member cannot fetch it later. A Consul agent
/// handles no gossip for 8 s after the prune of a member that it takes for alive, as in a removal.
const QUERIED_INSTALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Minimum time from one rotation to the next that no operator asks for, in nanoseconds.
const LEAVE_INTERVAL: u64 = 3_600 * 1_000_000_000;
/// Time for which a member stays excluded after it has lost the key, in nanoseconds. Agents that do
/// not know of the exclusion keep announcing the member until they detect its failure.
const EXCLUSION_TIME: u64 = 300 * 1_000_000_000;
const MAX_REMOVED_MEMBERS: usize = 256;
/// Number of a partition's removed members beyond which its administrator adds none.
const MAX_CONFINED_MEMBERS: usize = 32;

/// The gossip keys of a cluster with an agent CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StoredKeyring {
    pub revision: u64,
    /// Empty while the servers do not manage the keys.
    pub keys: Keyring,
    /// The revision in which `keys` last changed.
    pub keys_revision: u64,
    /// The revision that ended the last rotation.
    pub retired_revision: u64,
    /// The hosts that were removed recently, the oldest first.
    pub removed: Vec<RemovedMember>,
    /// The new key of an unfinished rotation.
    new_key: Option<GossipKey>,
    /// Set if a host was removed after the last rotation began.
    due: Option<Urgency>,
    last_rotation: Option<Timestamp>,
    /// Set if the last rotation had members from which a removed host could read the new key.
    was_exposed: bool,
    /// Set while `removed` omits a host that may still have a key.
    is_incomplete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Urgency {
    Hourly,
    Immediate,
}

/// A removed host, which the other agents keep out of the gossip pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemovedMember {
    pub partition: Str,
    pub name: NodeName,
    /// Empty if the cluster did not know it.
    #[serde(rename = "NodeID")]
    pub node_id: Str,
    stage: Stage,
}

impl RemovedMember {
    const fn may_have_key(&self) -> bool {
        !matches!(self.stage, Stage::Retired(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    /// The host may know every installed key.
    Waiting,
    /// The host does not know the new key.
    Rotating,
    Retired(Timestamp),
}

/// The facts from which the leader decides the next step.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    pub now: Timestamp,
    /// `true` if every living member has the current keys.
    pub is_confirmed: bool,
    /// Time for which this leader has waited for those confirmations.
    pub waited: Duration,
    /// Names of the servers in the Raft configuration.
    pub servers: &'a [Str],
    /// `true` if a member takes its keys from gossip, and so reveals them to any other.
    pub is_exposed: bool,
}

impl StoredKeyring {
    pub fn is_managed(&self) -> bool {
        !self.keys.keys().is_empty()
    }

    pub const fn is_rotating(&self) -> bool {
        self.new_key.is_some()
    }

    /// Returns the maximum wait for the members to confirm the current keys.
    pub fn step_timeout(&self) -> Duration {
        let is_installing = self.is_rotating() && self.new_key.as_ref() != self.keys.keys().first();
        if is_installing && self.was_exposed { QUERIED_INSTALL_TIMEOUT } else { STEP_TIMEOUT }
    }

    /// Returns `true` if no step can become due before the next removal.
    pub fn is_idle(&self) -> bool {
        !self.is_managed() || (!self.is_rotating() && self.due.is_none() && self.removed.is_empty())
    }

    /// Returns `true` if the agent with this name and node ID was removed recently. A removal
    /// without an ID covers only its partition, because another can have a node of the same name.
    pub fn lists(&self, partition: &str, name: &str, node_id: &str) -> bool {
        self.removed.iter().filter(|it| it.name.matches(name)).any(|it| {
            if it.node_id.is_empty() {
                &*it.partition == partition
            } else {
                it.node_id.eq_ignore_ascii_case(node_id)
            }
        })
    }

    /// Replaces the keys, which abandons a rotation. An empty keyring ends their management.
    #[must_use]
    pub fn with_keys(&self, keys: Keyring) -> Self {
        let mut next = self.successor();
        if next.new_key.take().is_some() {
            next.due = Some(Urgency::Immediate);
        }
        Self { keys, keys_revision: next.revision, ..next }
    }

    /// Records a removal, which makes a rotation due.
    #[must_use]
    pub fn without_host(
        &self,
        partition: &Str,
        name: &NodeName,
        node_id: &str,
        is_voluntary: bool,
    ) -> Self {
        let mut next = self.successor();
        let urgency = if is_voluntary { Urgency::Hourly } else { Urgency::Immediate };
        next.due = next.due.max(Some(urgency));
        let is_same = |it: &RemovedMember| it.partition == *partition && name.matches(&it.name);
        // A repeated removal no longer finds the node, and so may lack its ID.
        let earlier = next.removed.iter().position(is_same).map(|at| next.removed.remove(at));
        let earlier = earlier.filter(|_| node_id.is_empty());
        let node_id = earlier.map_or_else(|| node_id.into(), |it| it.node_id);
        if next.removed.len() >= MAX_REMOVED_MEMBERS {
            next.is_incomplete |= next.removed.remove(0).may_have_key();
        }
        let partition = partition.clone();
        let member =
            RemovedMember { partition, name: name.clone(), node_id, stage: Stage::Waiting };
        next.removed.push(member);
        next
    }

    /// Records a removal by a partition's administrator. It shares the hourly rotation, and ends
    /// the exclusion of no other member.
    #[must_use]
    pub fn without_confined_host(&self, partition: &Str, name: &NodeName, node_id: &str) -> Self {
        let own = || self.removed.iter().filter(|it| it.partition == *partition);
        let has_capacity =
            self.removed.len() < MAX_REMOVED_MEMBERS && own().count() < MAX_CONFINED_MEMBERS;
        if has_capacity || own().any(|it| name.matches(&it.name)) {
            return self.without_host(partition, name, node_id, true);
        }
        Self { due: self.due.max(Some(Urgency::Hourly)), is_incomplete: true, ..self.successor() }
    }

    /// Ends the exclusions that have expired, and those of hosts that have joined again. Returns
    /// `None` if there are none.
    pub fn readmit(
        &self,
        now: Timestamp,
        has_joined: impl Fn(&RemovedMember) -> bool,
    ) -> Option<Self> {
        let is_over = |member: &RemovedMember| {
            has_joined(member)
                || matches!(member.stage, Stage::Retired(at) if now.0.abs_diff(at.0) >= EXCLUSION_TIME)
        };
        self.removed.iter().any(is_over).then(|| {
            let mut next = self.successor();
            next.is_incomplete |= self.removed.iter().any(|it| is_over(it) && it.may_have_key());
            next.removed.retain(|it| !is_over(it));
            next
        })
    }

    /// Returns the keyring after the step that is due, if any.
    pub fn step(
        &self,
        seen: Observation<'_>,
        generate: impl FnOnce() -> GossipKey,
    ) -> Option<Self> {
        let Some(key) = &self.new_key else { return self.begin(seen, generate) };
        if !seen.is_confirmed && seen.waited < self.step_timeout() {
            return None;
        }
        let mut next = self.successor();
        next.keys_revision = next.revision;
        next.was_exposed |= seen.is_exposed;
        if self.keys.keys().first() != Some(key) {
            next.keys.set_primary(key).ok()?;
            return Some(next);
        }
        next.keys = Keyring::new(next.new_key.take());
        next.retired_revision = next.revision;
        next.is_incomplete &= next.due.is_some();
        next.change_stage(Stage::Rotating, Stage::Retired(seen.now));
        Some(next)
    }

    /// Returns `true` if removing the host `name` a second time calls for a rotation at once.
    pub fn needs_rotation_for(&self, name: &NodeName) -> bool {
        let state = self.state_of(name, &[]);
        state == RotationState::Scheduled || (self.was_exposed && state == RotationState::Retired)
    }

    /// Tells whether the removed host `name` has lost the key.
    pub fn state_of(&self, name: &NodeName, servers: &[Str]) -> RotationState {
        let listed = self.removed.iter().rev().find(|it| name.matches(&it.name));
        match (listed.map(|it| it.stage), self.due) {
            _ if !self.is_managed() => RotationState::Unmanaged,
            (Some(Stage::Retired(_)), _) => RotationState::Retired,
            (None, _) if !self.is_incomplete => RotationState::Retired,
            (Some(Stage::Rotating), _) => RotationState::Rotating,
            (_, Some(_)) if self.has_removed_server(servers) => RotationState::WaitingForRaft,
            (_, Some(Urgency::Hourly)) => RotationState::Scheduled,
            _ => RotationState::Rotating,
        }
    }

    fn begin(&self, seen: Observation<'_>, generate: impl FnOnce() -> GossipKey) -> Option<Self> {
        let is_recent = |at: Timestamp| seen.now.0.abs_diff(at.0) < LEAVE_INTERVAL;
        let is_due = self.due? == Urgency::Immediate || !self.last_rotation.is_some_and(is_recent);
        // A server that is still in the Raft configuration would receive the key with the log.
        if !is_due || !self.is_managed() || self.has_removed_server(seen.servers) {
            return None;
        }
        let key = generate();
        let mut next = self.successor();
        next.keys.install(key.clone());
        next.keys_revision = next.revision;
        next.was_exposed = seen.is_exposed;
        next.change_stage(Stage::Waiting, Stage::Rotating);
        Some(Self { new_key: Some(key), due: None, last_rotation: Some(seen.now), ..next })
    }

    fn has_removed_server(&self, servers: &[Str]) -> bool {
        let mut waiting = self.removed.iter().filter(|it| it.stage == Stage::Waiting);
        waiting.any(|it| &*it.partition == DEFAULT && servers.iter().any(|s| it.name.matches(s)))
    }

    fn change_stage(&mut self, from: Stage, to: Stage) {
        self.removed.iter_mut().filter(|it| it.stage == from).for_each(|it| it.stage = to);
    }

    fn successor(&self) -> Self {
        Self { revision: self.revision.saturating_add(1), ..self.clone() }
    }
}

#[cfg(test)]
mod tests;
