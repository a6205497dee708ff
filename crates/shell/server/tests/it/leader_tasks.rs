//! Tests of leader tasks, including retries after a failure.

mod node_ids;

use std::{net::Ipv4Addr, path::Path, time::Duration};

use model::{
    Caller, Scope,
    acl::{AclSettings, DefaultPolicy},
    catalog::Deregistration,
    connect::CaSettings,
    peering::PeeringEnabled,
    tenancy::default_name,
};
use server::{
    CreateSession, RenewSession, RestoreOptions, RpcError, SaveArchive, Server, ServerOptions,
    SetPreparedQuery,
};
use state::{Command, Envelope, FORMAT, RequestId, Store, query};

const FIRST_NODE_ID: &str = "11111111-1111-1111-1111-111111111111";
const SECOND_NODE_ID: &str = "22222222-2222-2222-2222-222222222222";

/// Copies the Raft files of a running server, as a crash would leave them.
fn copy_raft_files(from: &Path, to: &Path) {
    std::fs::create_dir_all(to.join("raft")).unwrap();
    let files = from.join("raft").read_dir().unwrap();
    let mut names: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
    names.sort();
    // Copy in reverse name order, so that the commit watermark is copied before the log and cannot
    // be ahead of it.
    for name in names.into_iter().rev() {
        std::fs::copy(from.join("raft").join(&name), to.join("raft").join(&name)).unwrap();
    }
}

async fn start_server(directory: &Path, node_id: &str) -> Server {
    start_server_with_acl(directory, node_id, AclSettings::default()).await
}

async fn start_server_with_acl(directory: &Path, node_id: &str, acl: AclSettings) -> Server {
    Server::open(options(directory, node_id, acl)).await.unwrap()
}

fn options(directory: &Path, node_id: &str, acl: AclSettings) -> ServerOptions {
    ServerOptions {
        node_name: "n".into(),
        node_id: node_id.into(),
        locality: None,
        node_meta: Default::default(),
        datacenter: "dc1".into(),
        partition: default_name(),
        advertise: Ipv4Addr::LOCALHOST.into(),
        tagged_addresses: Default::default(),
        server_port: 8300,
        grpc_port: None,
        grpc_tls_port: None,
        peering_listeners: Vec::new(),
        container_addresses: Vec::new(),
        max_value_bytes: 0,
        kv_max_value_size: 512 << 10,
        max_write_cost: Some(32 << 20),
        session_ttl_min: Duration::from_secs(10),
        data_dir: Some(directory.to_owned()),
        cluster_id: None,
        ca: CaSettings::default(),
        denies_calls_by_default: false,
        autopilot: Default::default(),
        rpc_hold_timeout: Duration::from_secs(7),
        acl,
        peering: PeeringEnabled::On,
        connect: true,
        version: "1.22.0",
        metrics: Default::default(),
        links: server::ClusterLinks::standalone(),
        bootstrap: server::Bootstrap::Alone,
        raft_multiplier: 1,
        snapshot_schedule: Default::default(),
        auto_config: None,
        read_replica: false,
        reconnect_timeout: Duration::from_secs(72 * 3600),
        max_apply_version: None,
    }
}

/// Returns the ID of the node named `n`.
fn node_id(server: &Server) -> Option<String> {
    let query = query::NodeServices {
        scope: Scope::default(),
        namespace: default_name(),
        node: "n".into(),
    };
    let found = server.store().query(&query);
    found.map(|(node, _)| node.id.to_string())
}

/// Polls until `condition` holds, panicking after 30 seconds.
async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let waited = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), waited).await.expect(description);
}

/// Advances the virtual clock by `duration`.
async fn advance_time(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}

#[tokio::test]
async fn retries_failed_self_registration() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    wait_until("the server registers itself", || node_id(&server).is_some()).await;
    server.shutdown().await;
    drop(server);

    let server = start_server(directory.path(), SECOND_NODE_ID).await;
    server.initialized().await;
    assert!(server.certificate().is_ready());
    assert_eq!(
        node_id(&server).as_deref(),
        Some(FIRST_NODE_ID),
        "the node name must still belong to the first ID"
    );
    let command = Command::Deregister(Deregistration {
        scope: Scope::default(),
        node: "n".into(),
        namespace: default_name(),
        service_id: "".into(),
        check_id: "".into(),
    });
    server.cluster().command(&Caller::Server, command).await.unwrap();
    advance_time(Duration::from_secs(60)).await;
    wait_until("the server registers under its new ID", || {
        node_id(&server).as_deref() == Some(SECOND_NODE_ID)
    })
    .await;
    server.shutdown().await;
}

#[tokio::test]
async fn expires_only_unrenewed_sessions() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    // Leader tasks start only after the certificate is issued.
    server.initialized().await;
    assert!(server.certificate().is_ready());
    let (client, tenancy) = (server.cluster(), model::Tenancy::default());
    let mut ids = Vec::new();
    for _ in 0..2 {
        let params = serde_json::json!({"ID": "", "Node": "n", "TTL": "10s"});
        let params = CreateSession(serde_json::from_value(params).unwrap());
        ids.push(client.operate(&Caller::Server, params).await.unwrap());
    }
    let exists = |id: &model::Str| server.store().session(&tenancy, id).is_some();
    advance_time(Duration::from_secs(15)).await;
    let params = RenewSession { tenancy: tenancy.clone(), id: ids[0].clone() };
    assert!(client.operate(&Caller::Server, params).await.unwrap().is_some());
    advance_time(Duration::from_secs(6)).await;
    wait_until("the unrenewed session expires", || !exists(&ids[1])).await;
    assert!(exists(&ids[0]));
    advance_time(Duration::from_secs(15)).await;
    wait_until("the renewed session expires", || !exists(&ids[0])).await;
    server.shutdown().await;
}

#[tokio::test]
async fn authorizes_against_latest_write_after_crash() {
    let (first, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let acl = || AclSettings {
        enabled: true,
        default_policy: DefaultPolicy::Deny,
        ..AclSettings::default()
    };
    let query = |id: &str, name: &str| {
        let query = serde_json::json!({"ID": id, "Name": name, "Service": {"Service": "web"}});
        SetPreparedQuery(serde_json::from_value(query).unwrap())
    };
    let server = start_server_with_acl(first.path(), FIRST_NODE_ID, acl()).await;
    server.initialized().await;
    assert!(server.certificate().is_ready());
    let mut id = "".into();
    // Raft persists the commit index only with the next write, so the last query is uncommitted in
    // the copy.
    for number in 0..20 {
        let query = query("", &format!("theirs-{number}"));
        id = server.cluster().operate(&Caller::Server, query).await.unwrap();
    }
    copy_raft_files(first.path(), crashed.path());
    server.shutdown().await;

    let server = start_server_with_acl(crashed.path(), FIRST_NODE_ID, acl()).await;
    // Updating an unnamed query requires only knowing its ID. The stored query has a name, so
    // overwriting it must require a permission.
    let overwrite_result = server.cluster().operate(&Caller::ANONYMOUS, query(&id, "")).await;
    assert!(matches!(overwrite_result, Err(RpcError::PermissionDenied(_))), "{overwrite_result:?}");
    server.shutdown().await;
}

#[tokio::test]
async fn restored_node_expires_after_a_day_across_restart() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    server.initialized().await;
    assert!(server.certificate().is_ready());
    let register = serde_json::json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
        "node": {"Node": "away", "Address": "10.0.0.1"}, "service": {"ID": "web", "Service": "web"},
        "checks": [{"Node": "away", "CheckID": "serfHealth", "Status": "passing"}],
    }});
    let client = server.cluster();
    client.command(&Caller::Server, serde_json::from_value(register).unwrap()).await.unwrap();
    let saved = client
        .save_archive(&Caller::Server, SaveArchive { is_stale: false, consul: None })
        .await
        .unwrap();
    let chunks: Vec<_> = futures_util::TryStreamExt::try_collect(saved.chunks).await.unwrap();
    let warnings = restore(&client, chunks.concat()).await.unwrap();
    let warning = "1 node of another agent: kept with all services until ";
    assert!(warnings.len() == 1 && warnings[0].starts_with(warning), "{warnings:?}");
    server.shutdown().await;
    drop((client, server));

    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    server.initialized().await;
    assert!(server.certificate().is_ready());
    let end = || state::awaited_nodes::next_node_deadline(&server.store());
    advance_time(Duration::from_secs(23 * 3_600)).await;
    server.cluster().command(&Caller::Server, Command::NodesExpire).await.unwrap();
    assert!(end().is_some(), "the grace period has not elapsed");
    advance_time(Duration::from_secs(3_600)).await;
    wait_until("the node is removed", || end().is_none()).await;
    let query = query::NodeServices {
        scope: Scope::default(),
        namespace: default_name(),
        node: "away".into(),
    };
    assert_eq!(server.store().query(&query), None);
    server.shutdown().await;
}

/// Builds a snapshot archive that contains one key.
fn archive(key: &str) -> Vec<u8> {
    let put = serde_json::json!({"KvPut": {"entry": {"Key": key}, "cas": null}});
    let command = serde_json::from_value(put).unwrap();
    let mut store = Store::default();
    store.apply(2, &Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 1), command });
    let mut archive = Vec::new();
    store.write_archive(1, 1, &mut archive).unwrap();
    archive
}

async fn restore(
    client: &server::ClusterClient,
    archive: Vec<u8>,
) -> Result<Vec<String>, RpcError> {
    let upload = client.begin_restore(&Caller::Server).await?.append(&archive).await?;
    client.finish_restore(&Caller::Server, upload, RestoreOptions::default()).await
}

#[tokio::test]
async fn restore_completes_after_client_disconnects() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    let client = server.cluster();
    let upload = client.begin_restore(&Caller::Server).await.unwrap();
    let upload = upload.append(&archive("one")).await.unwrap();
    let finishing = client.finish_restore(&Caller::Server, upload, RestoreOptions::default());
    assert!(futures_util::FutureExt::now_or_never(finishing).is_none());
    // The next restore can begin only after the abandoned one has completed.
    drop(client.begin_restore(&Caller::Server).await.unwrap());
    assert!(
        server.store().restored_at() > 0 && !state::restore::has_staged_restore(&server.store())
    );
    server.shutdown().await;
}

#[tokio::test]
async fn concurrent_restores_are_serialized() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    let client = server.cluster();
    let (one, two) =
        tokio::join!(restore(&client, archive("one")), restore(&client, archive("two")));
    assert!(one.is_ok() && two.is_ok(), "{one:?} {two:?}");
    let query = query::KvList { tenancy: model::Tenancy::default(), prefix: "".into() };
    let keys = server.store().query(&query);
    assert_eq!(keys.len(), 1);
    server.shutdown().await;
}
