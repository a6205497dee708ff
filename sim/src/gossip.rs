//! A stand-in for the gossip pool. It sends no messages: each agent's member list follows from the
//! reachability of the others, after a detection delay.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::member::{Member, MemberStatus, Members};
use parking_lot::Mutex;
use server::JoinOutcome;
use tokio::sync::watch;

use crate::process;

const DETECTION_DELAY: Duration = Duration::from_secs(3);

/// The member lists of one cluster's agents.
pub(crate) type Pool = Arc<Mutex<Vec<watch::Sender<Members>>>>;

/// One agent's view of its pool.
#[derive(Debug)]
pub(crate) struct FakeGossip {
    pool: Pool,
    list: watch::Sender<Members>,
    unreachable_since: Mutex<BTreeMap<model::Str, Duration>>,
    /// Changes after each round of probes.
    pub(crate) rounds: watch::Sender<()>,
}

impl FakeGossip {
    /// Adds a view that starts with `members`.
    pub(crate) fn new(pool: &Pool, members: impl IntoIterator<Item = Member>) -> Arc<Self> {
        let by_name = members.into_iter().map(|member| (member.name.clone(), Arc::new(member)));
        let list = watch::Sender::<Members>::new(Arc::new(by_name.collect()));
        pool.lock().push(list.clone());
        Arc::new(Self {
            pool: pool.clone(),
            list,
            unreachable_since: Mutex::default(),
            rounds: watch::Sender::default(),
        })
    }

    /// Marks a member as left in every view, even before its failure is detected.
    pub(crate) fn force_leave(&self, name: &str) {
        for list in self.pool.lock().iter() {
            set_status(list, name, |_| true, MemberStatus::Left);
        }
    }

    /// Records the result of a probe. An unknown member becomes known once it is reachable.
    pub(crate) fn observe(
        &self,
        name: &model::Str,
        is_reachable: bool,
        member: impl FnOnce() -> Member,
    ) {
        let list = &self.list;
        let mut since = self.unreachable_since.lock();
        if is_reachable && !list.borrow().contains_key(name) {
            list.send_modify(|all| {
                drop(Arc::make_mut(all).insert(name.clone(), Arc::new(member())))
            });
        }
        if is_reachable {
            since.remove(name);
            set_status(list, name, |_| true, MemberStatus::Alive);
        } else if process::now()
            >= *since.entry(name.clone()).or_insert_with(process::now) + DETECTION_DELAY
        {
            set_status(list, name, |old| old == MemberStatus::Alive, MemberStatus::Failed);
        }
    }
}

fn set_status(
    list: &watch::Sender<Members>,
    name: &str,
    applies_to: impl Fn(MemberStatus) -> bool,
    status: MemberStatus,
) {
    list.send_if_modified(|members| {
        let old = members.get(name).filter(|old| old.status != status && applies_to(old.status));
        let Some(member) = old.map(|old| Member { status, ..Member::clone(old) }) else {
            return false;
        };
        Arc::make_mut(members).insert(member.name.clone(), Arc::new(member));
        true
    });
}

impl server::Gossip for FakeGossip {
    fn members(&self) -> watch::Receiver<Members> {
        self.list.subscribe()
    }

    fn search(&self) -> BoxFuture<'_, JoinOutcome> {
        Box::pin(async {
            drop(self.rounds.subscribe().changed().await);
            JoinOutcome::Complete
        })
    }

    fn remove_failed(&self, name: &str) {
        for list in self.pool.lock().iter() {
            set_status(list, name, |old| old == MemberStatus::Failed, MemberStatus::Left);
        }
    }

    fn fire_event(&self, _: &str, _: &[u8]) {}
}
