//! Recovers a server whose Raft files are damaged from the other servers of its cluster.
//!
//! A running server records its cluster as [`KnownVoters`]. When a start fails on damaged files,
//! the server asks those voters until they confirm a quorum. It has no open port and takes no part
//! in gossip meanwhile, so other agents treat it as failed. It then sets the files aside, and
//! starts with an empty log, to which the leader replicates as it does after a wipe.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use config::AgentConfig;
use failures::Failure;
use model::{Str, member::Members};
use raft::{OpenError, recovery::damaged};
use server::{SecretStore, Server};
use throttle::KeyedLogThrottle;
use tls_files::TlsFiles;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};

use super::{Agent, background::unix_seconds};
use crate::{
    StartError,
    gossip::addresses::{discover, resolve},
    storage::{
        cluster_secret::SecretFile, data_dir::DataDir, known_voters::KnownVoters, last_seen,
        node_id, small_file,
    },
    tls::rpc::RpcTls,
};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between lookups of `retry_join`, whose rate cloud providers limit.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
const MAX_DISCOVERED_ADDRESSES: usize = 64;

/// Handles the `error` of a start. On success the damaged files are replaced, and the agent can
/// start. Waits for as long as the other servers have no quorum.
///
/// # Errors
/// Returns `error` itself, unless it reports damage on a server whose cluster may work without it.
pub(super) async fn recover(config: &AgentConfig, error: StartError) -> Result<(), StartError> {
    let StartError::Open(OpenError::Damaged { path, cause, .. }) = &error else {
        return Err(error);
    };
    let data_dir = config.state_dir().filter(|it| damaged::blocking_file(it).is_none());
    let Some((data_dir, voters)) = data_dir.zip(data_dir.and_then(KnownVoters::load)) else {
        return Err(error);
    };
    let _lock = DataDir::acquire(data_dir)?;
    let damage = format!("{}: {cause}", path.display());
    // No port is open during the wait, so `consul doctor` reads the cause from a file.
    if let Err(error) = small_file::replace(&data_dir.join(model::agent_ca::DAMAGE_FILE), &damage) {
        tracing::warn!(%error, "failed to record the damage for consul doctor");
    }
    let rpc = open_client(config, data_dir)?;
    let leader = wait_for_quorum(&rpc, config, &voters, &damage).await;
    rpc.shutdown().await;
    let directory = data_dir.to_owned();
    let moved = spawn_blocking(move || {
        let moved_to = damaged::set_aside(&directory, voters.cluster_id)?;
        failures::notice!(
            warn,
            damage,
            moved_to = %moved_to.display(),
            %leader,
            "moved damaged Raft files aside, because the other servers have a quorum; this server copies the data from the leader"
        );
        // The wait must not count towards `server_rejoin_age_max`, as no outdated data is left.
        last_seen::record(&directory, true, unix_seconds())
    });
    moved.await.map_err(|error| OpenError::Start(error.to_string()))?
}

/// Returns a client that trusts the same servers as the running server did.
fn open_client(config: &AgentConfig, data_dir: &Path) -> Result<rpc::Client, StartError> {
    let tls = RpcTls::open(config, &TlsFiles::read(config)?);
    let tls = tls.map_err(|error| StartError::Tls(error.to_string()))?;
    let hello = rpc::Hello {
        datacenter: config.node.datacenter.as_str().into(),
        node_id: node_id::resolve(&config.node.id, Some(data_dir))?.id.into(),
        node_name: config.node.name.as_str().into(),
        is_server: true,
    };
    let client = rpc::Client::new(hello, Arc::new(rpc::TcpDial), tls.handle());
    if let Some(secret) = SecretFile::new(data_dir).load().map_err(OpenError::Start)? {
        client.set_secret(&secret.value, secret.is_enforced);
    }
    Ok(client)
}

/// Returns the name of the leader.
async fn wait_for_quorum(
    rpc: &rpc::Client,
    config: &AgentConfig,
    voters: &KnownVoters,
    damage: &str,
) -> Str {
    let log = KeyedLogThrottle::default();
    let mut addresses = voters.addresses.clone();
    let mut next_discovery = Instant::now();
    loop {
        let reason = match server::confirm_quorum(rpc, voters.cluster_id, &addresses).await {
            Ok(leader) => return leader,
            Err(reason) => reason,
        };
        if log.is_due(&reason, Instant::now()) {
            failures::notice!(
                error,
                damage,
                reason,
                "not starting with damaged Raft files until the other servers have a quorum; if they cannot get one, see docs/operations/recovery.md"
            );
        }
        if Instant::now() >= next_discovery {
            addresses = Box::pin(join_hosts(config)).await;
            addresses.extend_from_slice(&voters.addresses);
            next_discovery = Instant::now() + DISCOVERY_INTERVAL;
        }
        sleep(ROUND_INTERVAL).await;
    }
}

/// Finds servers that have moved, at the hosts of `retry_join`. A gossip address does not reveal
/// the RPC port, so this server's own setting is assumed.
async fn join_hosts(config: &AgentConfig) -> Vec<SocketAddr> {
    let port = config.ports.server;
    let mut addresses = Vec::new();
    for target in discover(&config.join.targets).await.0 {
        for found in resolve(&target, port).await.unwrap_or_default() {
            addresses.push(SocketAddr::new(found.ip(), port));
        }
    }
    addresses.retain(|address| address.ip() != config.cluster.advertise_lan);
    addresses.truncate(MAX_DISCOVERED_ADDRESSES);
    addresses
}

/// Keeps a server's [`KnownVoters`] current until the agent stops.
pub(super) fn spawn_voter_updates(agent: &Agent) {
    let data_dir = agent.startup_config().state_dir().map(Path::to_owned);
    let Some((server, data_dir)) = agent.server().cloned().zip(data_dir) else { return };
    let stopping = agent.stopping().clone();
    agent.spawn(async move {
        stopping.run_until_cancelled(Box::pin(update_voters(&server, &data_dir))).await;
    });
}

async fn update_voters(server: &Server, data_dir: &Path) {
    // Set while writes fail.
    let mut log: Option<KeyedLogThrottle> = None;
    let mut members = server.options().links.gossip.members();
    let mut saved = KnownVoters::load(data_dir);
    loop {
        let knows_other_servers = count_servers(&members.borrow_and_update()) > 1;
        let is_caught_up = server.store_age().is_some();
        let servers = server.cluster().known_status().servers;
        let cluster_id = server.cluster_id();
        let current = if is_caught_up {
            let local_id = &server.options().node_id;
            cluster_id.and_then(|id| KnownVoters::new(id, &servers, local_id))
        } else {
            // A server that catches up passes through old configurations, so keep the record,
            // unless it belongs to an earlier log.
            saved.clone().filter(|voters| Some(voters.cluster_id) == cluster_id)
        };
        let written = if current == saved { Ok(()) } else { save(current.clone(), data_dir).await };
        match written {
            Ok(()) => {
                saved = current;
                if log.take().is_some() {
                    Failure::Storage.clear("voters");
                }
            }
            Err(error) => {
                if log.get_or_insert_default().is_due(&error, Instant::now()) {
                    failures::raise!(
                        warn,
                        Failure::Storage,
                        "voters",
                        error,
                        "failed to record the other voters, which a recovery from damaged files needs"
                    );
                }
            }
        }
        // A lone server runs no timer.
        let is_alone = !knows_other_servers && servers.len() <= 1 && saved.is_none();
        if is_alone && members.changed().await.is_err() {
            return;
        }
        raft::rt::next_tick(ROUND_INTERVAL).await;
    }
}

fn count_servers(members: &Members) -> usize {
    members.values().filter(|member| member.server_address().is_some()).count()
}

async fn save(voters: Option<KnownVoters>, data_dir: &Path) -> Result<(), String> {
    let data_dir = data_dir.to_owned();
    let saved = spawn_blocking(move || KnownVoters::save(voters.as_ref(), &data_dir)).await;
    saved.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
