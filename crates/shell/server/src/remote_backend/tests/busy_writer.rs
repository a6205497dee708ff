//! The choice of server by an agent that writes often.

use super::*;
use crate::remote_backend::write_rate::BUSY_WRITES;

#[tokio::test(start_paused = true)]
async fn only_a_busy_agent_moves_to_a_reachable_leader() {
    let (cluster, client) = start().await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0];
    rt::sleep(5 * SECOND).await;
    use_server(&client, follower);
    let server_after = async |count: u32| {
        let writes = (0..count).map(|n| client.command(ANONYMOUS, put_command("k", n.into())));
        futures_util::future::try_join_all(writes).await.unwrap();
        rt::sleep(5 * SECOND).await;
        in_use(&client)
    };
    assert_eq!(server_after(BUSY_WRITES - 1).await, follower);
    assert_eq!(server_after(1).await, follower);
    assert_eq!(server_after(BUSY_WRITES).await, leader);

    use_server(&client, follower);
    cluster.network.cut(TestCluster::ip(leader), TestCluster::ip(CLIENT));
    assert_eq!(server_after(BUSY_WRITES).await, follower);
    client.shutdown().await;
    cluster.shutdown().await;
}
