//! Tests of the time in a cluster whose wall clocks differ.

use model::join::{RemovalChange, RemovalKind, RemovalOrder};
use state::Command;

use super::cluster::Cluster;
use crate::rt;

const DAY_MS: i64 = 24 * 3_600_000;

#[tokio::test(start_paused = true)]
async fn commands_and_followers_get_the_time_of_the_majority() {
    let cluster = Cluster::of_three().await;
    let [leader, first, second] = cluster.roles().await;
    for (days, expected) in [([-9, -9], -9), ([9, 9], 9), ([0, 9], 0), ([-9, 0], 0)] {
        cluster.network.lock().clock_offsets =
            [(first, days[0] * DAY_MS), (second, days[1] * DAY_MS)].into();
        cluster.run_for(500).await;
        let expected = rt::unix_millis().saturating_add_signed(expected * DAY_MS);
        let (log_time, wall) = cluster.server(leader).inner.proposer.now();
        assert!(log_time.abs_diff(rt::unix_millis()) < 5_000, "{days:?}");
        for time in [wall.unwrap_or(log_time), cluster.server(first).clock().corrected_millis()] {
            assert!(time.abs_diff(expected) < 100, "{days:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_clock_of_two_delays_expiry_but_does_not_backdate_a_removal() {
    let cluster = Cluster::new(1).bootstrap(2).await;
    let leader = cluster.leader().await;
    cluster.network.lock().clock_offsets = [(1 - leader, -9 * DAY_MS)].into();
    cluster.run_for(500).await;
    let order = RemovalOrder {
        partition: "default".into(),
        node: "gone".into(),
        kind: RemovalKind::Removed,
        node_id: "".into(),
        raft_ids: [7].into(),
        is_confined: false,
    };
    for (change, days) in [(RemovalChange::Remove(order), 0), (RemovalChange::Expire, -9)] {
        let (log_time, wall) =
            cluster.server(leader).inner.proposer.time_of(&Command::Removal(change));
        let expected = rt::unix_millis().saturating_add_signed(days * DAY_MS);
        assert!(wall.unwrap_or(log_time).abs_diff(expected) < 100, "{days}");
    }
}
