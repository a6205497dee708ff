//! Snapshot save and restore through followers and client agents.

use futures_util::TryStreamExt;
use raft::rt;

use super::*;
use crate::{ArchiveUpload, RestoreOptions, SaveArchive, SavedArchive, archives::RestoreMode};

const CURRENT: SaveArchive = SaveArchive { is_stale: false, consul: None };

async fn collect(saved: Result<SavedArchive, RpcError>) -> Vec<u8> {
    saved.unwrap().chunks.try_collect::<Vec<_>>().await.unwrap().concat()
}

async fn append(upload: Result<ArchiveUpload, RpcError>, archive: &[u8]) -> ArchiveUpload {
    let mut upload = upload.unwrap();
    for chunk in archive.chunks(1_000) {
        upload = upload.append(chunk).await.unwrap();
    }
    upload
}

/// Covers cluster/C-28 and cluster/C-33 in a cluster.
#[tokio::test(start_paused = true)]
async fn restore_through_any_agent_wakes_readers_on_every_server() {
    let (cluster, root) = (TestCluster::start_with(3, with_acls).await, &root());
    let followers = cluster.followers().await;
    let (server, other) = (cluster.client(followers[0]), cluster.client(followers[1]));
    let agent = client_agent(&cluster, followers[0]);
    server.command(root, put("key", 1)).await.unwrap();
    let archive = collect(agent.save_archive(root, CURRENT).await).await;
    let is_denied = |error| matches!(error, Some(RpcError::PermissionDenied(_)));
    assert!(is_denied(agent.save_archive(ANONYMOUS, CURRENT).await.err()));
    assert!(is_denied(agent.begin_restore(ANONYMOUS, RestoreMode::Apply).await.err()));

    for is_client_agent in [false, true] {
        server.command(root, put("key", 2)).await.unwrap();
        let min_index = get(&other, root, "key", ReadOptions::default()).await.unwrap().index;
        let blocking = ReadOptions { min_index, wait: 600 * SECOND, ..ReadOptions::default() };
        let restore = async {
            rt::sleep(SECOND).await;
            let params = RestoreOptions::default();
            if is_client_agent {
                let upload =
                    append(agent.begin_restore(root, RestoreMode::Apply).await, &archive).await;
                agent.finish_restore(root, upload, params).await
            } else {
                let upload = append(server.begin_restore(root).await, &archive).await;
                server.finish_restore(root, upload, params).await
            }
        };
        let (read, warnings) = tokio::join!(get(&other, root, "key", blocking), restore);
        assert_eq!(warnings, Ok(Vec::new()));
        let read = read.unwrap();
        assert!(flags(&read) == Some(1) && read.index > min_index);
    }
    cluster.shutdown().await;
}

/// Covers cluster/C-30.
#[tokio::test(start_paused = true)]
async fn interrupted_or_invalid_upload_restores_nothing() {
    let mut cluster = TestCluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let (server, agent) = (cluster.client(follower), client_agent(&cluster, follower));
    let archive = collect(server.save_archive(ANONYMOUS, CURRENT).await).await;
    server.command(ANONYMOUS, put("key", 1)).await.unwrap();
    let params = RestoreOptions::default;

    // An abandoned upload must also release the leader's restore lock.
    drop(append(agent.begin_restore(ANONYMOUS, RestoreMode::Apply).await, &archive).await);
    let truncated =
        append(agent.begin_restore(ANONYMOUS, RestoreMode::Apply).await, &archive[..100]).await;
    let invalid = agent.finish_restore(ANONYMOUS, truncated, params()).await;
    let orphaned = append(server.begin_restore(ANONYMOUS).await, &archive).await;
    cluster.kill(leader).await;
    cluster.leader().await;
    let interrupted = server.finish_restore(ANONYMOUS, orphaned, params()).await;
    for error in [invalid, interrupted].map(Result::unwrap_err) {
        assert!(error.to_string().starts_with("nothing was restored: "), "{error}");
    }
    let read = get(&server, ANONYMOUS, "key", ReadOptions::default()).await.unwrap();
    assert_eq!(flags(&read), Some(1));
    cluster.shutdown().await;
}

/// Covers cluster/C-35 in a cluster.
#[tokio::test(start_paused = true)]
async fn restore_waits_for_new_certificates_and_names_servers_without_one() {
    let source = TestCluster::start(1).await;
    let archive = collect(source.client(0).save_archive(ANONYMOUS, CURRENT).await).await;
    let root = source.server(0).store().ca_state().unwrap().active_root().unwrap().clone();
    source.shutdown().await;

    let cluster = TestCluster::start(3).await;
    let (client, followers) = (cluster.client(cluster.leader().await), cluster.followers().await);
    cluster.isolate(followers[1]);
    let upload = append(client.begin_restore(ANONYMOUS).await, &archive).await;
    let warnings = client.finish_restore(ANONYMOUS, upload, RestoreOptions::default()).await;
    let expected = format!("until they catch up: {}", TestCluster::name(followers[1]));
    assert!(matches!(&warnings.unwrap()[..], [warning] if warning.ends_with(&expected)));
    let is_outdated = |number| {
        cluster.server(number).certificate().needs_renewal(&root, rt::unix_millis() / 1_000)
    };
    assert_eq!([followers[0], followers[1]].map(is_outdated), [false, true]);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn restore_drops_a_consul_service_outside_the_raft_configuration() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.client(0);
    let archive = collect(client.save_archive(ANONYMOUS, CURRENT).await).await;
    let service = from_json(json!({"ID": "consul", "Service": "consul"}));
    client.command(&Caller::Server, register("stray", service)).await.unwrap();
    let servers = || state::restore::server_nodes(&cluster.server(0).store());
    assert!(servers().contains(&"stray".to_owned()));
    let upload = append(client.begin_restore(ANONYMOUS).await, &archive).await;
    client.finish_restore(ANONYMOUS, upload, RestoreOptions::default()).await.unwrap();
    assert_eq!(servers(), [TestCluster::name(0).to_string()]);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn relayed_dry_run_restores_nothing() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let agent = client_agent(&cluster, cluster.followers().await[0]);
    let archive = collect(agent.save_archive(ANONYMOUS, CURRENT).await).await;
    let upload = append(agent.begin_restore(ANONYMOUS, RestoreMode::DryRun).await, &archive).await;
    let report = agent.finish_restore(ANONYMOUS, upload, RestoreOptions::default()).await.unwrap();
    assert!(report[0].starts_with("Snapshot of this cluster, "), "{report:?}");
    assert_eq!(cluster.server(leader).store().restored_at(), 0);
    cluster.shutdown().await;
}
