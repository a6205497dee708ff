//! A stand-in for the gossip pool. It sends no messages: each agent's member list follows from the
//! reachability of the others, after a detection delay.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::member::{Member, MemberStatus, Members};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::process;

const DETECTION_DELAY: Duration = Duration::from_secs(3);

/// The member lists of one cluster's agents.
type Lists = Arc<Vec<watch::Sender<Members>>>;

/// One agent's view of its pool.
#[derive(Debug)]
pub(crate) struct FakeGossip {
    lists: Lists,
    position: usize,
    unreachable_since: Mutex<BTreeMap<model::Str, Duration>>,
}

impl FakeGossip {
    /// Returns the view of each of `members`.
    pub(crate) fn pool(members: Vec<Member>) -> Vec<Arc<Self>> {
        let by_name = members.into_iter().map(|member| (member.name.clone(), Arc::new(member)));
        let members: Members = Arc::new(by_name.collect());
        let lists: Lists =
            Arc::new((0..members.len()).map(|_| watch::Sender::new(members.clone())).collect());
        let view = |position| {
            Arc::new(Self { lists: lists.clone(), position, unreachable_since: Mutex::default() })
        };
        (0..members.len()).map(view).collect()
    }

    /// Records the result of a probe.
    pub(crate) fn observe(&self, name: &model::Str, is_reachable: bool) {
        let (list, mut since) = (&self.lists[self.position], self.unreachable_since.lock());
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
        self.lists[self.position].subscribe()
    }

    fn remove_failed(&self, name: &str) {
        for list in self.lists.iter() {
            set_status(list, name, |old| old == MemberStatus::Failed, MemberStatus::Left);
        }
    }

    fn fire_event(&self, _: &str, _: &[u8]) {}
}
