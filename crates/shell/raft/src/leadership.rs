//! This server's view of the cluster: the leader, the lease and the other servers' responses.
//!
//! A server counts as leader only while it holds the lease and has applied all entries committed
//! before its election. A follower that accepts a message rejects votes for its lease duration, so
//! no other leader can be elected until that long after a quorum's messages were *sent*. The lease
//! is computed here rather than by openraft, whose clock stops while the system is suspended.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use model::cluster_time::{OffsetRange, measured_offset};
use openraft::{ServerState, metrics::RaftServerMetrics};
use parking_lot::Mutex;

use crate::{
    error::NotReady,
    freshness::Freshness,
    identity::{ClusterId, CurrentCluster, ServerInfo},
    leader_time::LogClock,
    message::Report,
    published::Publisher,
    rt::{self, Instant, channel::watch},
    skew::SkewDetector,
    timers::Timers,
    types::{LogId, StoredMembership, TypeConfig, Vote},
};

/// This server's role in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// `true` if this server is the leader, holds the lease and has applied all previously
    /// acknowledged writes. It can change within a term.
    pub is_leader: bool,
    /// Like `is_leader`, but it outlasts a lapse of the lease until no quorum has responded for an
    /// election timeout. Leader tasks run meanwhile, and their reads and writes wait for the lease.
    pub holds_term: bool,
    /// Latest known Raft term. A new term begins at every election.
    pub term: u64,
}

/// The leader's record of another server. Times are readings of [`ClusterView::now`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Follower {
    /// Term to which the other fields refer.
    term: u64,
    /// Time until which the server votes for no other candidate.
    promised_until: Duration,
    /// Its wall clock minus this server's steady time, in milliseconds.
    clock_offset: Option<i64>,
    /// Arrival time and content of its last acknowledgement.
    pub(crate) last_report: Option<(Duration, Report)>,
    /// Last entry that it has acknowledged as durable.
    pub(crate) matched: Option<LogId>,
    /// Last entry that the follower had acknowledged before its log turned out to be shorter. The
    /// follower counts as having lost entries until it has reached this entry again.
    pub(crate) lost_through: Option<LogId>,
    /// Cause of the last failure, until the server next makes progress.
    pub(crate) error: Option<Arc<str>>,
}

/// Shared by the network, the message handler and the supervisor.
#[derive(Debug)]
pub(crate) struct ClusterView {
    pub(crate) local: ServerInfo,
    pub(crate) timers: Timers,
    pub(crate) time: Arc<LogClock>,
    pub(crate) max_apply_version: u32,
    /// Set only after it is durable.
    pub(crate) cluster_id: CurrentCluster,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) leader: watch::Receiver<Option<ServerInfo>>,
    /// Random ID of this run. A server that returns with an old image can repeat its vote.
    pub(crate) session: u64,
    /// Set once Raft has stopped for a cause that the next start repairs.
    pub(crate) restart: watch::Sender<bool>,
    /// End of the period after a restart in which this server honors the lease that it may have
    /// granted before.
    may_vote_at: Duration,
    /// Monotonic time and total suspend time at startup.
    origin: (Instant, Duration),
    /// End of the lease in microseconds: 0 without a lease, and `u64::MAX` for a sole voter.
    lease_until: AtomicU64,
    is_caught_up: AtomicBool,
    is_sole_voter: AtomicBool,
    is_listening: AtomicBool,
    is_quarantined: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    term: u64,
    applied_term: u64,
    /// Time at which Raft made this server the leader of `term`.
    elected_at: Option<Duration>,
    /// Highest term whose lease was given up, by a transfer or on seeing a later term.
    revoked_term: u64,
    membership: Arc<StoredMembership>,
    followers: BTreeMap<u64, Follower>,
    /// Vote and arrival time of the last message from a leader.
    last_heard: Option<(Vote, Duration)>,
    freshness: Freshness,
    skew: SkewDetector,
    /// `None` once Raft has stopped.
    senders: Option<(watch::Sender<Leadership>, watch::Sender<Option<ServerInfo>>)>,
}

impl State {
    fn follower(&self, raft_id: u64) -> Option<&Follower> {
        self.followers.get(&raft_id).filter(|follower| follower.term == self.term)
    }

    /// Returns the latest time that a majority of every voter set has promised.
    fn quorum_promise(&self, promise: impl Fn(u64) -> Duration) -> Duration {
        let majorities = self.membership.membership().get_joint_config().iter().map(|voters| {
            let mut promises: Vec<Duration> = voters.iter().copied().map(&promise).collect();
            promises.sort_unstable_by(|a, b| b.cmp(a));
            promises.get(voters.len() / 2).copied().unwrap_or_default()
        });
        majorities.min().unwrap_or_default()
    }

    fn promise_of(&self, raft_id: u64) -> Duration {
        self.follower(raft_id).map_or(Duration::ZERO, |follower| follower.promised_until)
    }

    fn lease_until(&self, local: u64) -> Duration {
        self.quorum_promise(|id| if id == local { Duration::MAX } else { self.promise_of(id) })
    }
}

impl ClusterView {
    pub(crate) fn new(
        local: ServerInfo,
        cluster_id: Option<ClusterId>,
        timers: Timers,
        max_apply_version: u32,
        publisher: Arc<Publisher>,
    ) -> Self {
        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        let (leader_sender, leader) = watch::channel(None);
        let senders = Some((leadership_sender, leader_sender));
        Self {
            local,
            timers,
            time: Arc::new(LogClock::start()),
            max_apply_version,
            cluster_id: CurrentCluster::new(cluster_id),
            publisher,
            leadership,
            leader,
            session: rt::random(),
            restart: watch::Sender::new(false),
            may_vote_at: cluster_id.map_or(Duration::ZERO, |_| timers.lease()),
            origin: (rt::now(), rt::suspended_time()),
            lease_until: AtomicU64::new(0),
            is_caught_up: AtomicBool::new(false),
            is_sole_voter: AtomicBool::new(false),
            is_listening: AtomicBool::new(false),
            is_quarantined: AtomicBool::new(false),
            state: Mutex::new(State { senders, ..State::default() }),
        }
    }

    /// Reads the lease clock: the time since startup, including system suspend.
    pub(crate) fn now(&self) -> Duration {
        let suspended = rt::suspended_time().saturating_sub(self.origin.1);
        rt::now().saturating_duration_since(self.origin.0) + suspended
    }

    pub(crate) fn has_lease(&self) -> bool {
        match self.lease_until.load(Ordering::SeqCst) {
            0 => false,
            u64::MAX => true,
            until => self.now() < Duration::from_micros(until),
        }
    }

    /// Returns the error for a request that needs the lease while this server lacks it.
    pub(crate) fn not_ready(&self) -> NotReady {
        if self.leadership.has_changed().is_err() {
            return NotReady::Stopped;
        }
        match &*self.leader.borrow() {
            Some(leader) if leader.raft_id != self.local.raft_id => {
                NotReady::NotLeader { leader: leader.address.clone() }
            }
            _ => NotReady::NoLeader,
        }
    }

    pub(crate) fn may_vote(&self) -> bool {
        self.now() >= self.may_vote_at
    }

    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        self.state.lock().membership.clone()
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_sole_voter.load(Ordering::SeqCst)
    }

    /// Returns `true` while the only voter listens for other servers, and so counts as one of many.
    pub(crate) fn is_listening(&self) -> bool {
        self.is_listening.load(Ordering::SeqCst)
    }

    pub(crate) fn set_listening(&self, is_listening: bool) {
        self.is_listening.store(is_listening, Ordering::SeqCst);
    }

    pub(crate) fn leader_heard_at(&self) -> Option<Duration> {
        self.state.lock().last_heard.map(|(_, at)| at)
    }

    /// Returns `true` while this server's state is known to differ from the majority's.
    pub(crate) fn is_quarantined(&self) -> bool {
        self.is_quarantined.load(Ordering::SeqCst)
    }

    /// A quarantined server has no lease, so it acts on its state for no request or leader task.
    pub(crate) fn set_quarantined(&self, is_quarantined: bool) {
        self.update(|_| self.is_quarantined.store(is_quarantined, Ordering::SeqCst));
    }

    /// Returns the records of the servers that this server has contacted in its current term.
    pub(crate) fn followers(&self) -> BTreeMap<u64, Follower> {
        let state = self.state.lock();
        let current = state.followers.iter().filter(|(_, follower)| follower.term == state.term);
        current.map(|(raft_id, follower)| (*raft_id, follower.clone())).collect()
    }

    /// Returns `true` if the other voters that are in contact form a quorum without this server.
    pub(crate) fn has_quorum_of_others(&self) -> bool {
        let state = self.state.lock();
        state.quorum_promise(|raft_id| state.promise_of(raft_id)) > self.now()
    }

    /// Like [`Self::has_quorum_of_others`], counting only voters that have synced beyond `index`.
    pub(crate) fn has_quorum_beyond(&self, index: u64) -> bool {
        let state = self.state.lock();
        let is_beyond = |it: &&Follower| it.matched.is_some_and(|last| last.index > index);
        let promise = |raft_id| {
            state.follower(raft_id).filter(is_beyond).map_or(Duration::ZERO, |it| it.promised_until)
        };
        state.quorum_promise(promise) > self.now()
    }

    /// Returns `true` if this server is Raft's leader and is not in a period of silence.
    pub(crate) fn should_send_heartbeat(&self) -> bool {
        let state = self.state.lock();
        let Some(elected_at) = state.elected_at else { return false };
        let quorum_lost_at = state.lease_until(self.local.raft_id).max(elected_at);
        let periods = self.now().saturating_sub(quorum_lost_at).as_millis()
            / self.timers.quorum_loss_probe_interval().as_millis();
        state.term > state.revoked_term && periods.is_multiple_of(2)
    }

    pub(crate) fn is_caught_up(&self) -> bool {
        self.is_caught_up.load(Ordering::Acquire)
            || self.current_at().is_some()
            || self.is_sole_voter()
    }

    /// Returns the age of the applied state, or the uptime if it has never been current.
    pub(crate) fn applied_age(&self) -> Duration {
        if self.has_lease() {
            return Duration::ZERO;
        }
        match self.current_at() {
            None if self.is_sole_voter() => Duration::ZERO,
            current_at => self.now().saturating_sub(current_at.unwrap_or_default()),
        }
    }

    fn current_at(&self) -> Option<Duration> {
        let current_at = self.state.lock().freshness.current_at(self.publisher.applied_index());
        if current_at.is_some() {
            self.is_caught_up.store(true, Ordering::Release);
        }
        current_at
    }

    /// Takes over Raft's role, term and configuration. `read` runs under the lock, so that
    /// concurrent calls cannot apply an older reading after a newer one.
    pub(crate) fn observe_raft(&self, read: impl FnOnce() -> RaftServerMetrics<TypeConfig>) {
        self.update(|state| {
            let metrics = read();
            let term = metrics.vote.leader_id.term;
            // The reported vote is the durable one, which can trail the role.
            let is_elected = metrics.state == ServerState::Leader
                && metrics.vote == Vote::new_committed(term, self.local.raft_id);
            let elected_at = state.elected_at.filter(|_| state.term == term);
            state.elected_at = is_elected.then(|| elected_at.unwrap_or_else(|| self.now()));
            state.term = term;
            state.applied_term = *self.publisher.applied_term().borrow();
            let membership = metrics.membership_config;
            state.followers.retain(|id, _| membership.membership().get_node(id).is_some());
            let is_sole_voter = membership.membership().voter_ids().eq([self.local.raft_id]);
            self.is_sole_voter.store(is_sole_voter && !self.is_listening(), Ordering::SeqCst);
            if is_sole_voter {
                self.time.clock.set_majority(None);
            }
            state.membership = membership;
        });
    }

    /// Gives up the lease of `term` and of all earlier terms for good.
    pub(crate) fn revoke_lease(&self, term: u64) {
        self.update(|state| state.revoked_term = state.revoked_term.max(term));
    }

    /// Records that this server has accepted a message from the leader that holds `vote`.
    pub(crate) fn record_leader(&self, vote: Vote, commit: Option<LogId>) {
        let term = vote.leader_id.term;
        self.update(|state| {
            if state.last_heard.is_some_and(|(heard, _)| heard.leader_id.term > term) {
                return;
            }
            let now = self.now();
            state.last_heard = Some((vote, now));
            state.revoked_term = state.revoked_term.max(term.saturating_sub(1));
            // A new leader's commit index may be too low until it commits an entry of its own.
            if let Some(commit) = commit.filter(|commit| commit.leader_id.term == term) {
                state.freshness.current_at(self.publisher.applied_index());
                state.freshness.record_commit(commit.index, now);
            }
        });
    }

    /// Records that `raft_id` accepted this server as the leader of `term`, in response to a
    /// message sent at `sent_at`.
    pub(crate) fn record_ack(&self, raft_id: u64, term: u64, sent_at: Duration, report: Report) {
        // The clock comes first, so that a leader with a lease knows a majority's clocks.
        self.record_follower_clock(raft_id, term, sent_at, report.time);
        // A tenth of the lease allows for clocks that run at different rates.
        let promised_until = sent_at + report.lease.min(self.timers.lease()) * 9 / 10;
        self.update_follower(raft_id, term, |follower| {
            follower.promised_until = follower.promised_until.max(promised_until);
            follower.last_report = Some((self.now(), report));
        });
        self.refresh();
    }

    fn record_follower_clock(&self, raft_id: u64, term: u64, sent_at: Duration, time: Option<u64>) {
        let clock = &self.time.clock;
        let local = clock.wall_offset();
        // A server that reports no time counts as agreeing, so that expiry works during an upgrade.
        let offset = time.map_or(local, |time| {
            measured_offset(clock.offset_of(time), self.now().saturating_sub(sent_at), local)
        });
        self.update_follower(raft_id, term, |follower| follower.clock_offset = Some(offset));
        let mut state = self.state.lock();
        let offsets = state.membership.membership().voter_ids().map(|voter| {
            if voter == self.local.raft_id {
                return Some(local);
            }
            state.followers.get(&voter).filter(|it| it.term == term)?.clock_offset
        });
        let majority = OffsetRange::of_voters(offsets);
        if majority.is_none() || self.is_sole_voter() {
            return;
        }
        clock.set_majority(majority);
        let skew = clock.cluster_time().correction_ms.unsigned_abs();
        if state.skew.observe(term, skew, self.now()) {
            tracing::warn!(
                seconds = skew / 1_000,
                "this server's clock differs from the majority's; synchronize the clocks"
            );
        }
    }

    /// Takes over the time of an accepted heartbeat, as an offset from steady time.
    pub(crate) fn record_leader_clock(&self, offset: i64) {
        // The lock orders this with `observe_raft`.
        let _state = self.state.lock();
        if !self.is_sole_voter() {
            self.time.clock.set_majority(Some(OffsetRange::exact(offset)));
        }
    }

    /// Calls `change` with the record of `raft_id`, unless `term` is over.
    pub(crate) fn update_follower<T>(
        &self,
        raft_id: u64,
        term: u64,
        change: impl FnOnce(&mut Follower) -> T,
    ) -> Option<T> {
        let mut state = self.state.lock();
        let follower = state.followers.entry(raft_id).or_default();
        if follower.term < term {
            *follower = Follower { term, ..Follower::default() };
        }
        (follower.term == term).then(|| change(follower))
    }

    /// Publishes the changes that are due to the passing of time.
    pub(crate) fn refresh(&self) {
        self.update(|_| {});
    }

    /// Gives up leadership and closes the watch channels.
    pub(crate) fn stop(&self) {
        self.update(|state| (state.revoked_term, state.last_heard) = (u64::MAX, None));
        self.state.lock().senders = None;
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        change(state);
        let now = self.now();
        let local = self.local.raft_id;
        // A leader appends an entry at the start of its term, so applying any entry of that term
        // implies that all earlier commits are applied.
        let is_established = state.elected_at.is_some()
            && state.applied_term == state.term
            && state.term > state.revoked_term
            && !self.is_quarantined()
            && state.membership.membership().voter_ids().any(|voter| voter == local);
        let until = if is_established { state.lease_until(local) } else { Duration::ZERO };
        let micros = u64::try_from(until.as_micros()).unwrap_or(u64::MAX);
        self.lease_until.store(micros, Ordering::SeqCst);
        let is_leader = now < until;
        if is_leader {
            state.freshness.record_current(now);
        }
        let heard = state.last_heard.filter(|(vote, at)| {
            vote.leader_id.term >= state.term && now < *at + self.timers.leader_timeout()
        });
        let leader = if is_leader {
            Some(&self.local)
        } else {
            heard.and_then(|(vote, _)| {
                state.membership.membership().get_node(&vote.leader_id.voted_for)
            })
        };
        let Some((leadership_sender, leader_sender)) = &state.senders else { return };
        if leader_sender.borrow().as_ref() != leader {
            leader_sender.send_replace(leader.cloned());
        }
        let before = *leadership_sender.borrow();
        let is_lapse = is_established
            && before.holds_term
            && before.term == state.term
            && now < until.saturating_add(self.timers.lease());
        let leadership =
            Leadership { is_leader, holds_term: is_leader || is_lapse, term: state.term };
        if before != leadership {
            leadership_sender.send_replace(leadership);
        }
    }
}
