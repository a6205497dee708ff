//! Servers that return with an earlier image of their disk.

use std::{fs, path::PathBuf, time::Duration};

use futures_util::FutureExt;

use super::cluster::{Cluster, keys, put};
use crate::{Consensus, rt};

type Image = Vec<(PathBuf, Vec<u8>)>;

fn take_image(cluster: &Cluster, number: usize) -> Image {
    let files = fs::read_dir(cluster.data_dir(number).join("raft")).unwrap();
    files.map(|file| file.unwrap().path()).map(|it| (it.clone(), fs::read(it).unwrap())).collect()
}

async fn start_from(cluster: &mut Cluster, number: usize, image: Image) -> Consensus {
    let directory = cluster.data_dir(number).join("raft");
    fs::remove_dir_all(&directory).unwrap();
    fs::create_dir(directory).unwrap();
    for (path, bytes) in image {
        fs::write(path, bytes).unwrap();
    }
    cluster.start(number).await
}

/// Returns a cluster that has grown from server 0, which is stopped, and that server's first image.
/// The server has restarted from that image once, so that it will repeat a term at the same index.
async fn grown_cluster() -> (Cluster, Image) {
    let mut cluster = Cluster::with_files().bootstrap(1).await;
    cluster.kill(0).await;
    let image = take_image(&cluster, 0);
    let first = cluster.start(0).await;
    cluster.put("early").await;
    for number in [1, 2] {
        first.add_learner(cluster.start(number).await.identity().server).await.unwrap();
        cluster.converge().await;
        first.promote(cluster.raft_id(number)).await.unwrap();
    }
    cluster.kill(0).await;
    cluster.put("late").await;
    (cluster, image)
}

async fn pause(seconds: u64) {
    rt::sleep(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn sole_voter_that_expects_others_follows_their_leader_without_an_election() {
    let (mut cluster, image) = grown_cluster().await;
    cluster.configure = |_, options| options.expects_other_servers = true;
    let server = start_from(&mut cluster, 0, image).await;
    assert!(!server.is_caught_up());
    // Fails if a second server gains a lease.
    cluster.run_for(5_000).await;
    cluster.converge().await;
    assert_eq!(server.comparisons().state().saved_states, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn lone_server_waits_only_with_a_sign_of_others() {
    let mut cluster = Cluster::new(1).bootstrap(1).await;
    for seconds in [0, 2] {
        cluster.kill(0).await;
        let start = rt::now();
        cluster.start(0).await;
        cluster.leader().await;
        assert_eq!((rt::now() - start).as_secs(), seconds);
        cluster.configure = |_, options| options.expects_other_servers = true;
    }
}

#[tokio::test(start_paused = true)]
async fn sole_voter_gives_way_only_to_a_confirmed_leader_and_saves_its_writes() {
    let (mut cluster, image) = grown_cluster().await;
    let leader = cluster.leader().await;
    cluster.isolate(0);
    let server = start_from(&mut cluster, 0, image).await;
    pause(1).await;
    put(&server, "written-alone", 1).await.unwrap();
    cluster.network.lock().cuts = [(0, 3 - leader)].into();
    pause(5).await;
    assert!(server.has_lease() && server.comparisons().state().fork.is_some());

    cluster.heal();
    pause(5).await;
    assert!(!server.has_lease() && server.restart_needed().now_or_never().is_some());
    cluster.kill(0).await;
    let server = cluster.start(0).await;
    cluster.server(leader).add_learner(server.identity().server).await.unwrap();
    cluster.converge().await;
    assert_eq!(Vec::from_iter(keys(&server).into_keys()), ["bootstrapped", "early", "late"]);
    let saved = fs::read(&server.comparisons().state().saved_states[0]).unwrap();
    assert!(saved.windows(13).any(|window| window == b"written-alone"));
}

#[tokio::test(start_paused = true)]
async fn old_images_of_removed_servers_do_not_depose_the_remaining_one() {
    let mut cluster = Cluster::with_files().bootstrap(3).await;
    let [remaining, removed @ ..] = cluster.roles().await;
    let images = removed.map(|number| (number, take_image(&cluster, number)));
    let server = cluster.server(remaining);
    for number in removed {
        server.remove_server(cluster.raft_id(number)).await.unwrap();
        cluster.kill(number).await;
    }
    for (number, image) in images {
        start_from(&mut cluster, number, image).await;
    }
    pause(10).await;
    assert!(removed.iter().any(|number| cluster.server(*number).has_lease()));
    put(&server, "still-leads", 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn snapshot_does_not_replace_the_last_copy_of_committed_writes() {
    let mut cluster = Cluster::with_files().bootstrap(3).await;
    let [keeper, restored, behind] = cluster.roles().await;
    let image = take_image(&cluster, restored);
    cluster.kill(behind).await;
    cluster.put("acknowledged").await;
    cluster.run_for(1_500).await;
    // The files as a crash leaves them, without the snapshot of a shutdown.
    let crashed = take_image(&cluster, keeper);
    cluster.kill(keeper).await;
    cluster.kill(restored).await;
    start_from(&mut cluster, restored, image).await;
    cluster.start(behind).await;
    cluster.purge_log().await;
    let server = start_from(&mut cluster, keeper, crashed).await;
    cluster.run_for(5_000).await;
    assert!(keys(&server).contains_key("acknowledged"));
    assert!(server.comparisons().state().fork.is_some() && !server.has_leader());
}
