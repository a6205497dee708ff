//! Tests of a whole server: its first startup, and its behaviour when the wall clock is stepped.
//! Each test runs on one thread, whose wall clock is offset by [`rt::CLOCK_SKEW_MS`].

use std::{net::Ipv4Addr, path::Path, time::Duration};

use model::{
    Caller, Secret, Tenancy, Timestamp,
    acl::{AclSettings, DefaultPolicy, Token},
    connect::CaSettings,
    peering::PeeringEnabled,
    tenancy::default_name,
};
use raft::rt;
use serde_json::{Value, json};
use state::{Accepted, Command, query};

use crate::{CreateSession, RestoreOptions, SaveArchive, Server, ServerOptions, SetToken};

const ROOT_TOKEN: &str = "7a1c0de0-0000-4000-8000-000000000001";
/// One hour, in milliseconds.
const HOUR_MS: i64 = 3_600_000;
/// Nanoseconds in a millisecond.
const NANOS_PER_MILLI: i64 = 1_000_000;

pub(crate) fn options(data_dir: Option<&Path>) -> ServerOptions {
    ServerOptions {
        node_name: "n".into(),
        node_id: "11111111-1111-1111-1111-111111111111".into(),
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
        data_dir: data_dir.map(Path::to_owned),
        cluster_id: None,
        ca: CaSettings::default(),
        denies_calls_by_default: false,
        autopilot: Default::default(),
        rpc_hold_timeout: Duration::from_secs(30),
        acl: AclSettings {
            enabled: true,
            default_policy: DefaultPolicy::Deny,
            initial_management: Some(Secret::new(ROOT_TOKEN.to_owned())),
            ..AclSettings::default()
        },
        peering: PeeringEnabled::On,
        connect: true,
        version: "1.22.0",
        metrics: Default::default(),
        links: crate::ClusterLinks::standalone(),
        bootstrap: crate::Bootstrap::Alone,
        raft_multiplier: 1,
        snapshot_schedule: Default::default(),
        auto_config: None,
        read_replica: false,
        reconnect_timeout: Duration::from_secs(72 * 3600),
        max_apply_version: None,
    }
}

async fn start_server(data_dir: Option<&Path>) -> Server {
    let server = Server::open(options(data_dir)).await.unwrap();
    server.initialized().await;
    server
}

async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let deadline = rt::now() + Duration::from_secs(60);
    while !condition() {
        assert!(rt::now() < deadline, "{description}");
        rt::yield_now().await;
    }
}

async fn advance_time(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}

async fn apply_command(server: &Server, command: Value) -> Accepted {
    server
        .cluster()
        .backend()
        .replica
        .command(serde_json::from_value(command).unwrap())
        .await
        .unwrap()
}

/// Returns the wall-clock time `millis` from now.
fn time_from_now(millis: i64) -> Timestamp {
    Timestamp::from_millis(rt::unix_millis().saturating_add_signed(millis))
}

fn is_near_now(time: Timestamp) -> bool {
    (time_from_now(-HOUR_MS / 6)..time_from_now(HOUR_MS / 6)).contains(&time)
}

/// Creates a token whose `ExpirationTime` is `millis` from now.
async fn token(server: &Server, millis: i64) -> Token {
    let mut token = Token::new(&Tenancy::default(), "".into(), Secret::default());
    token.expiration_time = Some(time_from_now(millis));
    let params = SetToken::Create { token, ttl: 0 };
    Token::clone(&server.cluster().operate(&Caller::Server, params).await.unwrap())
}

fn is_valid(server: &Server, token: &Token) -> bool {
    server.cluster().identify(&Caller::Client(Some(token.secret_id.clone()))).is_ok()
}

fn is_stored(server: &Server, token: &Token) -> bool {
    server.store().acl_token_by_accessor(&token.accessor_id, Timestamp(0)).is_some()
}

fn assert_usable(server: &Server) {
    let root = Caller::Client(Some(Secret::new(ROOT_TOKEN.to_owned())));
    server.cluster().identify(&root).unwrap();
    assert!(server.store().query(&query::AutopilotGet).is_some());
    assert!(server.store().ca_state().is_some());
}

#[tokio::test]
async fn reports_leader_only_after_initial_state() {
    let server = Server::open(options(None)).await.unwrap();
    wait_until("a leader is reported", || server.cluster().known_status().leader.is_some()).await;
    assert_usable(&server);
    server.shutdown().await;
}

#[tokio::test]
async fn reports_readiness_only_after_initial_state() {
    let server = start_server(None).await;
    assert_usable(&server);
    server.shutdown().await;
}

#[tokio::test]
async fn leads_while_vault_hangs_and_reports_its_failure() {
    let vault = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = serde_json::json!({
        "Address": format!("http://{}", vault.local_addr().unwrap()), "Token": "hunter2",
        "RootPKIPath": "root", "IntermediatePKIPath": "leaves",
    });
    let ca = CaSettings::read_for_provider("", &config, true).unwrap();
    let server = Server::open(ServerOptions { ca, ..options(None) }).await.unwrap();
    let request = vault.accept().await.unwrap();
    wait_until("a leader is reported", || server.cluster().known_status().leader.is_some()).await;
    drop(request);
    let is_reported = |status: model::connect::VaultStatus| {
        let error = status.error.unwrap_or_default();
        !status.can_sign && error.contains("is unreachable") && !error.contains("hunter2")
    };
    wait_until("the failure is reported", || server.vault_status().is_some_and(is_reported)).await;
    assert!(server.store().ca_state().is_none(), "the built-in CA is no fallback");
    server.shutdown().await;
}

#[tokio::test]
async fn reports_leader_despite_ca_failure() {
    let ca = CaSettings { private_key: Some(Secret::new("x".to_owned())), ..CaSettings::default() };
    let server = Server::open(ServerOptions { ca, ..options(None) }).await.unwrap();
    server.initialized().await;
    assert!(
        server.cluster().known_status().leader.is_some() && server.store().ca_state().is_none()
    );
    server.shutdown().await;
}

#[tokio::test]
async fn token_expiry_follows_forward_clock_step() {
    let server = start_server(None).await;
    let old = token(&server, HOUR_MS).await;
    assert!(is_valid(&server, &old));
    rt::CLOCK_SKEW_MS.set(48 * HOUR_MS);
    assert!(!is_valid(&server, &old));
    let new = token(&server, HOUR_MS).await;
    assert!(
        is_near_now(new.create_time)
            && is_near_now(server.cluster().backend().replica.leader_since())
    );
    wait_until("the expired token is removed", || !is_stored(&server, &old)).await;
    assert!(is_valid(&server, &new));
    server.shutdown().await;
}

#[tokio::test]
async fn future_log_time_does_not_expire_valid_tokens() {
    let directory = tempfile::tempdir().unwrap();
    rt::CLOCK_SKEW_MS.set(48 * HOUR_MS);
    start_server(Some(directory.path())).await.shutdown().await;
    rt::CLOCK_SKEW_MS.set(0);
    let server = start_server(Some(directory.path())).await;
    let (long, short) = (token(&server, 8 * HOUR_MS).await, token(&server, HOUR_MS).await);
    rt::CLOCK_SKEW_MS.set(2 * HOUR_MS);
    server
        .cluster()
        .backend()
        .replica
        .command(Command::Acl(state::AclCommand::Expire))
        .await
        .unwrap();
    assert!(!is_stored(&server, &short) && is_valid(&server, &long));
    let update = SetToken::Update { token: long.clone(), ttl: 0 };
    server.cluster().operate(&Caller::Server, update).await.unwrap();
    server.shutdown().await;

    // Delete the snapshots to force a replay of the log. The replay must give the same result
    // whatever the wall clock shows.
    for file in std::fs::read_dir(directory.path().join("raft")).unwrap().flatten() {
        if file.file_name().to_string_lossy().starts_with("snapshot-") {
            std::fs::remove_file(file.path()).unwrap();
        }
    }
    rt::CLOCK_SKEW_MS.set(0);
    let server = start_server(Some(directory.path())).await;
    assert!(!is_stored(&server, &short) && is_valid(&server, &long));
    server.shutdown().await;
}

#[tokio::test]
async fn removal_outlasts_a_start_with_a_clock_that_is_a_year_ahead() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(Some(directory.path())).await;
    let order = json!({
        "partition": "default", "node": "gone", "kind": "removed", "node_id": "", "raft_ids": [7],
    });
    apply_command(&server, json!({"Removal": {"Remove": order}})).await;
    server.shutdown().await;
    rt::CLOCK_SKEW_MS.set(365 * 24 * HOUR_MS);
    let server = start_server(Some(directory.path())).await;
    apply_command(&server, json!({"Removal": "Expire"})).await;
    assert_eq!(state::removals::all(&server.store()).count(), 1);
    server.shutdown().await;
}

#[tokio::test]
async fn accepts_expiration_time_after_backward_clock_step() {
    rt::CLOCK_SKEW_MS.set(2 * HOUR_MS);
    let server = start_server(None).await;
    rt::CLOCK_SKEW_MS.set(0);
    let token = token(&server, HOUR_MS).await;
    assert!(is_near_now(token.create_time) && is_valid(&server, &token));
    server.shutdown().await;
}

/// Ends a session that holds the key `lock` and has a `LockDelay` of one minute.
async fn destroy_lock_holder(server: &Server) {
    let (id, is_acquired) = try_acquire_lock(server).await;
    assert!(is_acquired);
    let tenancy = Tenancy::default();
    server
        .cluster()
        .backend()
        .replica
        .command(Command::SessionDestroy { tenancy, id })
        .await
        .unwrap();
}

async fn try_acquire_lock(server: &Server) -> (model::Str, bool) {
    let session = json!({"ID": "", "Node": "n", "LockDelay": 60_000 * NANOS_PER_MILLI});
    let session = CreateSession(serde_json::from_value(session).unwrap());
    let id = server.cluster().operate(&Caller::Server, session).await.unwrap();
    let reply =
        apply_command(server, json!({"KvAcquire": {"entry": {"Key": "lock", "Session": id}}}))
            .await;
    (id, reply == Accepted::Bool(true))
}

#[tokio::test]
async fn lock_delay_ignores_wall_clock_steps() {
    let server = start_server(None).await;
    destroy_lock_holder(&server).await;
    rt::CLOCK_SKEW_MS.set(48 * HOUR_MS);
    assert!(!try_acquire_lock(&server).await.1);
    rt::CLOCK_SKEW_MS.set(-48 * HOUR_MS);
    advance_time(Duration::from_secs(61)).await;
    assert!(try_acquire_lock(&server).await.1);
    server.shutdown().await;
}

#[tokio::test]
async fn lock_delay_from_future_snapshot_ends_within_a_minute() {
    rt::CLOCK_SKEW_MS.set(48 * HOUR_MS);
    let source = start_server(None).await;
    destroy_lock_holder(&source).await;
    let saved = source
        .cluster()
        .save_archive(&Caller::Server, SaveArchive { is_stale: false, consul: None })
        .await;
    let chunks: Vec<_> =
        futures_util::TryStreamExt::try_collect(saved.unwrap().chunks).await.unwrap();
    source.shutdown().await;
    rt::CLOCK_SKEW_MS.set(0);
    let server = start_server(None).await;
    let client = server.cluster();
    let upload = client.begin_restore(&Caller::Server).await.unwrap();
    let upload = upload.append(&chunks.concat()).await.unwrap();
    client.finish_restore(&Caller::Server, upload, RestoreOptions::default()).await.unwrap();
    assert!(!try_acquire_lock(&server).await.1);
    advance_time(Duration::from_secs(61)).await;
    assert!(try_acquire_lock(&server).await.1);
    server.shutdown().await;
}
