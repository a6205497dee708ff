//! Keeps two histories of one cluster apart, and ends the one that a sole voter has started.
//!
//! A server compares each leader's [`History`](crate::history::History) with its own before it
//! accepts any of that leader's messages. If they fork, it rejects the leader and keeps its data,
//! because nothing tells which side the operator needs.
//!
//! The exception is a sole voter that the leader's cluster has outgrown, such as an early disk
//! image of the first server. Once a majority of the leader's voters confirms the leader, the sole
//! voter stops, saves its state, and restarts with an empty log.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use model::comparison::HistoryFork;
use openraft::{Membership, Raft};
use parking_lot::Mutex;

use crate::{
    history::Applied,
    identity::ServerInfo,
    log::LogStore,
    machine::StateMachine,
    message::LeaderHistory,
    network::Network,
    recovery::damaged,
    rt::{self, Instant, PlantedBug, channel::watch},
    types::{LogId, TypeConfig, Vote},
};

/// Time after the last message of a rejected leader for which the fork is reported.
const REPORT_PERIOD: Duration = Duration::from_secs(15);
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(200);
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

type Configuration = Membership<u64, ServerInfo>;

/// The result of a check that has not rejected the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checked {
    Accepted,
    NeedsHistory,
}

pub(crate) struct ForkGuard {
    raft: Raft<TypeConfig, StateMachine>,
    log: LogStore,
    machine: StateMachine,
    network: Network,
    /// The vote and the session of the last leader that has passed the check.
    accepted: Mutex<Option<(Vote, u64)>>,
    rejected: Mutex<Option<(Instant, HistoryFork)>>,
    /// Set once this sole voter follows a leader whose voters it has yet to receive.
    has_other_voters: AtomicBool,
    /// A leader that supersedes this sole voter if its voters confirm it.
    successor: watch::Sender<Option<(Vote, Configuration)>>,
}

impl ForkGuard {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        log: LogStore,
        machine: StateMachine,
        network: Network,
    ) -> Self {
        let successor = watch::Sender::new(None);
        let accepted = Mutex::default();
        Self {
            raft,
            log,
            machine,
            network,
            accepted,
            rejected: Mutex::default(),
            has_other_voters: false.into(),
            successor,
        }
    }

    /// Returns the fork that keeps this server from following a leader.
    pub(crate) fn current(&self) -> Option<HistoryFork> {
        let (heard_at, fork) = self.rejected.lock().clone()?;
        (rt::now() < heard_at + REPORT_PERIOD && !self.has_quorum_with_others()).then_some(fork)
    }

    /// Returns `true` if a leader has shown that this server is no longer the only voter.
    pub(crate) fn is_outgrown(&self) -> bool {
        self.has_other_voters.load(Ordering::SeqCst)
            || (self.current().is_some() && self.successor.borrow().is_some())
    }

    fn has_quorum_with_others(&self) -> bool {
        let view = &self.network.view;
        view.leader.borrow().is_some() && !view.is_sole_voter()
    }

    /// Checks a message from the leader that holds `vote`.
    pub(crate) fn check(
        &self,
        vote: Vote,
        session: u64,
        leader: Option<&LeaderHistory>,
    ) -> Result<Checked, String> {
        let view = &self.network.view;
        // A sole voter commits entries of its own, which outdates an earlier check.
        let is_known = *self.accepted.lock() == Some((vote, session)) && !view.is_sole_voter();
        if is_known || PlantedBug::SecondHistory.is_planted() {
            return Ok(Checked::Accepted);
        }
        let Some(leader) = leader else { return Ok(Checked::NeedsHistory) };
        let version = view.publisher.version();
        let ours = Applied { history: &version.history, last: version.applied };
        let theirs = Applied { history: &leader.history, last: leader.applied.map(LogId::from) };
        let fork = ours.fork_index(theirs);
        let configuration = view.membership();
        let unapplied = configuration.log_id().filter(|id| Some(*id) > version.applied);
        let voters_since = unapplied.unwrap_or_else(|| ours.history.voters_since());
        let is_outgrown = configuration.membership().voter_ids().eq([view.local.raft_id])
            && theirs.has_outgrown(ours, voters_since);
        let is_second_leader = is_outgrown && view.is_sole_voter();
        if fork.is_none() && !is_second_leader {
            self.has_other_voters.fetch_or(is_outgrown, Ordering::SeqCst);
            // A new leader may yet apply entries that differ from those of this server.
            let is_established = |last: LogId| last.leader_id.term == vote.leader_id.term;
            if theirs.last >= ours.last || theirs.last.is_some_and(is_established) {
                *self.accepted.lock() = Some((vote, session));
            }
            return Ok(Checked::Accepted);
        }
        let servers = leader.servers.clone().into_membership().map_err(|it| it.to_string())?;
        let name = servers.get_node(&vote.leader_id.voted_for).map(|it| it.name.clone());
        let index = fork.unwrap_or_else(|| view.publisher.applied_index());
        self.report(HistoryFork { leader: name.unwrap_or_default(), index });
        if is_outgrown {
            self.successor.send_replace(Some((vote, servers)));
        }
        Err(format!(
            "{} has committed entries that this leader lacks; run consul doctor",
            view.local
        ))
    }

    fn report(&self, fork: HistoryFork) {
        if self.current().is_none() && !self.has_quorum_with_others() {
            failures::notice!(
                error,
                leader = %fork.leader,
                index = fork.index,
                "not following a leader that lacks entries which this server has committed; run consul doctor"
            );
        }
        *self.rejected.lock() = Some((rt::now(), fork));
    }

    /// Waits until this server is superseded, and then prepares its restart.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut successors = self.successor.subscribe();
        while self.machine.snapshots().directory().is_some() && successors.changed().await.is_ok() {
            let Some((vote, servers)) = successors.borrow_and_update().clone() else { continue };
            if self.is_confirmed(vote, &servers).await {
                return Box::pin(self.give_way()).await;
            }
            rt::sleep(CONFIRMATION_INTERVAL).await;
        }
    }

    async fn is_confirmed(&self, vote: Vote, servers: &Configuration) -> bool {
        for voters in servers.get_joint_config() {
            let mut calls = Vec::new();
            for server in voters.iter().filter_map(|raft_id| servers.get_node(raft_id)) {
                if server.raft_id != self.network.view.local.raft_id {
                    calls.push(self.network.confirm_leader(server, vote));
                }
            }
            if join_all(calls).await.iter().flatten().count() <= voters.len() / 2 {
                return false;
            }
        }
        !servers.get_joint_config().is_empty()
    }

    async fn give_way(&self) {
        let view = &self.network.view;
        view.set_quarantined(true);
        view.publisher.watchers().fire_all();
        // Stop Raft first, so that the copy has every write that was acknowledged.
        drop(self.raft.shutdown().await);
        let mut copy = None;
        while let Err(error) = self.set_aside(&mut copy).await {
            tracing::error!(%error, "this server has stopped serving, and cannot rejoin its cluster; retrying");
            rt::sleep(SAVE_RETRY_INTERVAL).await;
        }
        failures::notice!(
            warn,
            copy,
            "this server ran alone from old files while its cluster has other voters; it has saved its state, and copies the data from the leader"
        );
        view.restart.send_replace(true);
    }

    /// Sets `copy` once the state is saved, so that a retry saves no second one.
    async fn set_aside(&self, copy: &mut Option<String>) -> std::io::Result<()> {
        if copy.is_none() {
            let version = self.machine.with_whole_log(self.log.clone()).await?;
            let snapshots = self.machine.snapshots().clone();
            let saved = rt::run_blocking(move || snapshots.save_diverged(&version)).await;
            *copy = saved.map_err(std::io::Error::other)??.map(|it| it.display().to_string());
        }
        let directory = self.machine.snapshots().directory().cloned();
        let Some((directory, cluster_id)) = directory.zip(self.network.view.cluster_id.get())
        else {
            return Err(std::io::Error::other("it has no stored log"));
        };
        let committed = rt::run_blocking(move || damaged::supersede(&directory, cluster_id)).await;
        committed.map_err(std::io::Error::other)?.map_err(std::io::Error::other)
    }
}
