//! Serf's view of the members: their tags, and their status as intents and failures change it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use imbl::OrdMap;
use model::{
    NodeName, Str,
    member::{Member, MemberStatus},
};
use syntax::duration::GoDuration;

use super::message::{Intent, IntentKind};
use crate::{config::Config, output::Output};

/// Tag with which a member overrides `reconnect_timeout` for itself.
const RECONNECT_TIMEOUT_TAG: &str = "rc_tm";
/// Time for which an intent about an unknown member is buffered, in case the member appears.
const EARLY_INTENT_TIMEOUT: Duration = Duration::from_secs(300);
const MAX_EARLY_INTENTS: usize = 8_192;
/// Number of left members above which those that left first are forgotten early. Failed members are
/// exempt, because they may only be cut off.
const MAX_LEFT_MEMBERS: usize = 1_024;
/// Minimum time for which a left member is listed, so that all members learn that it has left.
const MIN_LEFT_TIME: Duration = Duration::from_secs(300);
/// A member that returns within this time after failing is flapping.
const FLAP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) member: Arc<Member>,
    /// Lamport time of the last intent.
    pub(super) intent_time: u64,
    /// Forgets the member as soon as it has left.
    prune: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Roster {
    records: OrdMap<Str, Record>,
    /// Names of the living members by node ID.
    ids: OrdMap<Str, Str>,
    /// Time at which each failed or left member departed.
    departed: BTreeMap<Str, Duration>,
    /// The last intent about each unknown member, with the time of its arrival.
    early_intents: BTreeMap<Str, (IntentKind, u64, Duration)>,
    /// Names and node IDs of the hosts that were removed from the cluster.
    pub(super) excluded: Vec<(NodeName, Str)>,
    pub(super) outputs: VecDeque<Output>,
}

pub(super) const fn is_living(member: &Member) -> bool {
    matches!(member.status, MemberStatus::Alive | MemberStatus::Leaving)
}

impl Roster {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Arc<Member>> {
        self.records.get(name).map(|record| &record.member)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.values()
    }

    pub(super) fn living(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.records().map(|record| &record.member).filter(|member| is_living(member))
    }

    pub(super) fn living_count(&self) -> usize {
        self.records.len() - self.departed.len()
    }

    pub(super) fn living_with_id(&self, id: &str) -> Option<&Arc<Member>> {
        self.get(self.ids.get(id)?)
    }

    pub(super) fn departed(&self, status: MemberStatus) -> impl Iterator<Item = &Arc<Member>> {
        self.departed.keys().filter_map(|name| self.get(name)).filter(move |m| m.status == status)
    }

    pub(super) fn is_excluded(&self, member: &Member) -> bool {
        let id = member.node_id().unwrap_or_default();
        self.excluded.iter().any(|it| it.1.eq_ignore_ascii_case(id) && it.0.matches(&member.name))
    }

    pub(super) fn has_departed(&self) -> bool {
        !self.departed.is_empty()
    }

    /// Adds or updates a member that memberlist reports as alive.
    pub(super) fn mark_alive(&mut self, mut member: Member, now: Duration) {
        let early = self.early_intents.remove(&member.name);
        let early = early.filter(|(_, _, arrived)| now < *arrived + EARLY_INTENT_TIMEOUT);
        let mut intent_time = 0;
        let mut prune = false;
        let mut counter = "serf.member.join";
        if let Some(old) = self.records.get(&member.name) {
            intent_time = old.intent_time;
            if is_living(&old.member) {
                // A change of tags or address does not cancel a leave in progress.
                member.status = old.member.status;
                prune = old.prune;
                counter = "serf.member.update";
            } else if let Some(since) = self.departed.remove(&member.name)
                && old.member.status == MemberStatus::Failed
                && now < since + FLAP_TIMEOUT
            {
                self.outputs.push_back(Output::Count("serf.member.flap"));
            }
        } else if let Some((kind, time, _)) = early {
            // The member's intent arrived before its announcement.
            intent_time = time;
            if kind != IntentKind::Join {
                member.status = MemberStatus::Leaving;
                prune = kind == IntentKind::Prune;
            }
        }
        self.outputs.push_back(Output::Count(counter));
        self.put(Record { member: Arc::new(member), intent_time, prune });
    }

    /// Marks a member that memberlist reports as dead.
    pub(super) fn mark_departed(&mut self, name: &Str, has_left: bool, now: Duration) {
        let Some(record) = self.records.get(name).cloned() else { return };
        let has_left = has_left || record.member.status == MemberStatus::Leaving;
        self.departed.insert(name.clone(), now);
        let counter = if has_left { "serf.member.left" } else { "serf.member.failed" };
        self.outputs.push_back(Output::Count(counter));
        let status = if has_left { MemberStatus::Left } else { MemberStatus::Failed };
        self.set_status(record, status, now);
    }

    /// Returns `true` if the intent is newer than the last one about a known member.
    pub(super) fn is_newer(&self, name: &str, time: u64) -> bool {
        self.records.get(name).is_some_and(|record| time > record.intent_time)
    }

    /// Applies an intent. Returns `true` if it is new and must be rebroadcast.
    pub(super) fn apply(&mut self, intent: &Intent, now: Duration) -> bool {
        let Some(record) = self.records.get(&intent.name) else {
            return self.buffer_intent(intent.name.clone(), intent.kind, intent.time, now);
        };
        // A member that has left is pruned regardless of the intent's time, because state exchanges
        // keep raising that member's intent time.
        let prunes_left =
            intent.kind == IntentKind::Prune && record.member.status == MemberStatus::Left;
        if intent.time <= record.intent_time && !prunes_left {
            return false;
        }
        let status = match (intent.kind, record.member.status) {
            (IntentKind::Join, MemberStatus::Leaving) => MemberStatus::Alive,
            (IntentKind::Join, status) => status,
            (_, MemberStatus::Alive | MemberStatus::Leaving) => MemberStatus::Leaving,
            (_, MemberStatus::Failed | MemberStatus::Left) => MemberStatus::Left,
        };
        let prune = match intent.kind {
            IntentKind::Join => false,
            IntentKind::Leave => record.prune,
            IntentKind::Prune => true,
        };
        let intent_time = intent.time.max(record.intent_time);
        self.set_status(Record { intent_time, prune, ..record.clone() }, status, now);
        true
    }

    /// Forgets the members that departed too long ago, and the oldest of too many that have left.
    pub(super) fn reap(&mut self, config: &Config, now: Duration) {
        self.drop_expired_intents(now);
        let is_expired = |(name, since): &(&Str, &Duration)| {
            let Some(member) = self.get(name) else { return true };
            let own = member.tag(RECONNECT_TIMEOUT_TAG).and_then(|text| text.parse().ok());
            let timeout = own.and_then(GoDuration::to_std).unwrap_or(match member.status {
                MemberStatus::Left => config.tombstone_timeout,
                _ => config.reconnect_timeout,
            });
            now.saturating_sub(**since) > timeout
        };
        let expired: Vec<Str> =
            self.departed.iter().filter(is_expired).map(|r| r.0.clone()).collect();
        expired.into_iter().for_each(|name| self.forget(name, now));
        self.surplus_left(now).into_iter().for_each(|name| self.forget(name, now));
    }

    /// Returns the members beyond [`MAX_LEFT_MEMBERS`] that may be forgotten.
    fn surplus_left(&self, now: Duration) -> Vec<Str> {
        let surplus = self.departed(MemberStatus::Left).count().saturating_sub(MAX_LEFT_MEMBERS);
        if surplus == 0 {
            return Vec::new();
        }
        let left = self.departed(MemberStatus::Left);
        let by_time: BTreeSet<(Duration, Str)> =
            left.filter_map(|it| Some((*self.departed.get(&it.name)?, it.name.clone()))).collect();
        let oldest = by_time.into_iter().take(surplus);
        oldest.filter(|(since, _)| now >= *since + MIN_LEFT_TIME).map(|(_, name)| name).collect()
    }

    pub(super) fn unknown_left(&self, now: Duration) -> Vec<Str> {
        let left = self.early_intents.iter().filter(|(_, (kind, _, arrived))| {
            *kind != IntentKind::Join && now < *arrived + EARLY_INTENT_TIMEOUT
        });
        left.map(|(name, _)| name.clone()).collect()
    }

    fn drop_expired_intents(&mut self, now: Duration) {
        self.early_intents.retain(|_, (_, _, arrived)| now < *arrived + EARLY_INTENT_TIMEOUT);
    }

    /// Stores an intent about an unknown member. Returns `true` if it must be rebroadcast.
    fn buffer_intent(&mut self, name: Str, kind: IntentKind, time: u64, now: Duration) -> bool {
        if let Some((_, buffered, _)) = self.early_intents.get(&name) {
            if time <= *buffered {
                return false;
            }
        } else if self.early_intents.len() >= MAX_EARLY_INTENTS {
            self.drop_expired_intents(now);
            // Passing on an intent that cannot be recorded would circulate it forever.
            if self.early_intents.len() >= MAX_EARLY_INTENTS {
                return false;
            }
        }
        if kind != IntentKind::Join {
            self.outputs.push_back(Output::UnknownLeft);
        }
        self.early_intents.insert(name, (kind, time, now));
        true
    }

    fn set_status(&mut self, mut record: Record, status: MemberStatus, now: Duration) {
        let name = record.member.name.clone();
        let is_pruned = record.prune;
        if record.member.status == status {
            self.records.insert(name.clone(), record);
        } else {
            Arc::make_mut(&mut record.member).status = status;
            self.put(record);
        }
        if is_pruned && status == MemberStatus::Left {
            self.forget(name, now);
        }
    }

    fn put(&mut self, record: Record) {
        let member = record.member.clone();
        if let Some(old) = self.records.insert(member.name.clone(), record)
            && let Some(id) = old.member.node_id()
            && self.ids.get(id) == Some(&member.name)
        {
            self.ids.remove(id);
        }
        if let Some(id) = member.node_id().filter(|id| !id.is_empty() && is_living(&member)) {
            self.ids.insert(id.into(), member.name.clone());
        }
        self.outputs.push_back(Output::Member(member));
    }

    fn forget(&mut self, name: Str, now: Duration) {
        self.departed.remove(&name);
        if let Some(record) = self.records.remove(&name) {
            // Keep the time of the last intent, so that late copies of it are neither rebroadcast
            // nor applied to the member if it rejoins.
            self.buffer_intent(name.clone(), IntentKind::Join, record.intent_time, now);
            self.outputs.push_back(Output::Forgotten(name));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn only_the_oldest_of_too_many_left_members_are_forgotten_early() {
        let address = SocketAddr::from(([192, 0, 2, 1], 8301));
        let config = Config::new("local".into(), address, BTreeMap::new());
        let mut roster = Roster::default();
        // The members with higher numbers depart first, and the very first one fails.
        let last = MAX_LEFT_MEMBERS + 10;
        for (millis, number) in (0..).zip((0..=last).rev()) {
            let now = Duration::from_millis(millis);
            let name: Str = number.to_string().into();
            let member = Member {
                name: name.clone(),
                address,
                tags: BTreeMap::new(),
                status: MemberStatus::Alive,
                versions: [0; 6],
            };
            roster.mark_alive(member, now);
            roster.mark_departed(&name, number != last, now);
        }
        roster.reap(&config, MIN_LEFT_TIME);
        assert_eq!(roster.len(), last + 1, "the other members may not know of the leaves yet");
        roster.reap(&config, 2 * MIN_LEFT_TIME);
        let forgotten = (0..=last).filter(|number| roster.get(&number.to_string()).is_none());
        assert!(forgotten.eq(MAX_LEFT_MEMBERS..last));
        assert_eq!(roster.early_intents.len(), 10);
        roster.reap(&config, 2 * MIN_LEFT_TIME + EARLY_INTENT_TIMEOUT);
        assert!(roster.early_intents.is_empty());
    }
}
