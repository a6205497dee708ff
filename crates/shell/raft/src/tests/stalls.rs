//! Tests of stalled disks, slow commands and delayed messages.

use std::time::Duration;

use super::cluster::{Cluster, put};
use crate::{
    message::{Candidacy, Request, RequestBody, Response, ResponseBody},
    rt, stored,
    types::{Vote, log_id},
};

const STALL: Duration = Duration::from_secs(20);

#[tokio::test(start_paused = true)]
async fn leader_with_a_stalled_disk_hands_over_and_is_reported() {
    let cluster = Cluster::of_three().await;
    let number = cluster.leader().await;
    let old = cluster.server(number);
    let synced = old.stats().last_log_index;
    cluster.disks[&number].set_commit_delay(STALL);
    cluster.put("through the followers").await;
    cluster.disks[&number].set_commit_delay(Duration::ZERO);
    let own = old.replication().into_iter().find(|it| it.server == old.identity().server);
    assert_eq!(own.unwrap().last_index, synced);
    cluster.run_for(8_000).await;
    assert_ne!(cluster.leader().await, number);
    cluster.put("after").await;
    let leader = cluster.server(cluster.leader().await);
    assert_eq!(old.leader(), Some(leader.identity().server));
    let errors = || leader.replication().into_iter().filter_map(|it| it.error).collect::<Vec<_>>();
    assert_eq!(errors(), [old.write_failure().unwrap()]);
    cluster.converge().await;
    cluster.until("it recovers", || errors().is_empty() && old.write_failure().is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn leader_keeps_its_lease_if_all_disks_stall() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.server(cluster.leader().await);
    let mut leadership = leader.leadership();
    leadership.mark_unchanged();
    cluster.disks.values().for_each(|disk| disk.set_commit_delay(STALL));
    put(&leader, "key", 1).await.unwrap_err();
    cluster.run_for(4_000).await;
    assert!(!leadership.has_changed().unwrap());
    for _ in 0..10 {
        cluster.run_for(100).await;
        let servers = leader.replication();
        assert_eq!(servers.iter().filter(|it| it.error.is_some()).count(), 3, "{servers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn committed_writes_are_awaited_however_long_applying_takes() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.server(cluster.leader().await);
    let gate = leader.inner.machine.gate.lock().await;
    let finish = async {
        rt::sleep(STALL).await;
        drop(gate);
    };
    let (slow, queued, ()) = tokio::join!(put(&leader, "slow", 1), put(&leader, "next", 1), finish);
    assert!(slow.is_ok() && queued.is_ok(), "{slow:?} {queued:?}");
}

#[tokio::test(start_paused = true)]
async fn term_outlasts_the_lease_until_an_election_timeout() {
    let cluster = Cluster::of_three().await;
    let number = cluster.leader().await;
    let leadership = cluster.server(number).leadership();
    cluster.isolate(number);
    cluster.until("the lease lapses", || !leadership.borrow().is_leader).await;
    assert!(leadership.borrow().holds_term);
    cluster.run_for(500).await;
    assert!(!leadership.borrow().holds_term);
}

#[tokio::test(start_paused = true)]
async fn transfer_overrides_only_the_lease_of_the_leader_that_authorized_it() {
    let cluster = Cluster::of_three().await;
    let [_, voter, candidate] = cluster.roles().await;
    let server = cluster.server(voter);
    let term = server.stats().term;
    for (authorized_in, expected) in [(term - 1, false), (term + 1, false), (term, true)] {
        let request = Request {
            cluster: server.identity().cluster_id.unwrap(),
            to: cluster.raft_id(voter),
            version: 1,
            time: 0,
            recoveries: Vec::new(),
            session: None,
            history: None,
            body: RequestBody::Vote(Candidacy {
                vote: (&Vote::new(authorized_in + 1, cluster.raft_id(candidate))).into(),
                last: Some((&log_id(term, 1_000)).into()),
                is_transfer: true,
            }),
        };
        let response = server.handle(stored::encode(&request).into()).await;
        let body = stored::decode::<Response>(&response).unwrap().body;
        let is_granted = matches!(body, ResponseBody::Vote { is_granted: true, .. });
        assert_eq!(is_granted, expected, "authorized in term {authorized_in} of {term}");
    }
}
