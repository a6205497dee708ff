//! The client agent's half of `auto_config`.
//!
//! On its first start, the agent exchanges its intro token for settings, an agent token and a
//! certificate, and persists them in a [`ResponseFile`]. Later starts need only that file. The
//! requester of `auto_encrypt` renews the certificate with the agent token, and presents the intro
//! token again only if the servers no longer accept the certificate or that token. If the stored
//! join addresses lead to no server, [`rejoin`] returns to `server_addresses`.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use config::{AgentArgs, AgentConfig, AutoConfigClient};
use model::{
    Secret,
    member::{MemberStatus, Members},
};
use pki::AgentId;
use rand::seq::SliceRandom;
use rpc::AUTO_CONFIG_METHOD;
use server::{AutoConfigure, AutoConfigured};
use throttle::Backoff;
use tls_files::TlsFiles;
use tokio::time::{Instant, sleep};

use super::request::{agent_id, call_once, generate_csr};
use crate::{
    StartError,
    configuration::load::load,
    gossip::{
        LanPool,
        addresses::{discover, resolve},
    },
    storage::{auto_config::ResponseFile, data_dir::DataDir},
    tls::rpc::RpcTls,
};

const BACKOFF: Backoff = Backoff::from_millis(250, 30_000);
/// Delays before the attempts of [`rejoin`]. The first leaves time for `retry_join` to succeed.
const REJOIN_BACKOFF: Backoff = Backoff::from_millis(2_000, 30_000);
/// Minimum time between two successful requests for the servers' addresses in one outage, because
/// each makes the leader sign a certificate and may create an ACL token.
const REQUEST_INTERVAL: Duration = Duration::from_secs(600);
const TOKEN_VARIABLE: &str = "CONSUL_INTRO_TOKEN";
const NO_TOKEN: &str = "there is no intro token; set auto_config.intro_token, \
                        auto_config.intro_token_file or CONSUL_INTRO_TOKEN";

/// Returns `config` completed by the servers. On the first start, waits until one has responded.
pub(crate) async fn complete(
    args: &AgentArgs,
    config: AgentConfig,
) -> Result<AgentConfig, StartError> {
    let Some(client) = &config.auto_config.client else { return Ok(config) };
    if ResponseFile::read(&client.response_file)?.is_some() {
        return Ok(config);
    }
    // Fail at once for a missing intro token, unless it comes from a file. The file is read again
    // at each attempt, because another process may be about to write it.
    if client.intro_token_file.is_none() {
        read_intro_token(client).map_err(StartError::AutoConfig)?;
    }
    let tls = RpcTls::open(&config, &TlsFiles::read(&config)?).and_then(|it| it.without_identity());
    let tls = tls.map_err(|error| StartError::Tls(error.to_string()))?;
    let _lock = config.data_dir.as_deref().map(DataDir::acquire).transpose()?;
    let id = agent_id(&config);
    let hello = rpc::Hello {
        datacenter: id.datacenter.clone(),
        node_id: config.node.id.as_str().into(),
        node_name: id.node.clone(),
        is_server: false,
    };
    let rpc = rpc::Client::new(hello, Arc::new(rpc::TcpDial), tls.clone());
    let (csr_pem, key) =
        generate_csr(&id, &config.tls.auto_encrypt).map_err(StartError::AutoConfig)?;
    let mut delay = BACKOFF.initial;
    let response = 'attempts: loop {
        for server in find_servers(client, config.ports.server).await {
            match introduce(rpc.with_tls(tls.clone()), server, client, &id, &csr_pem).await {
                Ok(response) => break 'attempts response,
                Err(error) => tracing::warn!(%server, "auto_config: will retry: {error}"),
            }
        }
        sleep(throttle::jitter(delay, 0.5..1.5, rand::random())).await;
        delay = BACKOFF.after(delay);
    };
    ResponseFile::new(&id, &response, &key).write(&client.response_file)?;
    tracing::info!("auto_config: obtained the configuration");
    load(args).map(|(config, _)| config).map_err(|error| StartError::AutoConfig(error.to_string()))
}

/// Looks for the servers at `server_addresses` whenever gossip knows none, until the agent leaves.
pub(crate) async fn rejoin(config: &AgentConfig, pool: &LanPool, rpc: &rpc::Client, tls: &RpcTls) {
    let Some(client) = &config.auto_config.client else { return };
    let mut members = pool.serf().members();
    let is_stranded = || pool.may_retry_join() && !has_server(&pool.members());
    while pool.may_retry_join() && members.wait_for(|it| !has_server(it)).await.is_ok() {
        let mut offered: Vec<String> = Vec::new();
        let mut next_request = Instant::now();
        let mut delay = REJOIN_BACKOFF.initial;
        loop {
            sleep(throttle::jitter(delay, 0.5..1.5, rand::random())).await;
            delay = REJOIN_BACKOFF.after(delay);
            if !is_stranded() {
                break;
            }
            // Try the known gossip ports first, because the intro token has probably expired.
            let servers = find_servers(client, config.ports.server).await;
            let mut targets = with_known_ports(&servers, &pool.last_targets());
            targets.extend_from_slice(&offered);
            // `retry_join` reports that no server is reachable.
            drop(pool.join_all(&targets, Vec::new()).await);
            for server in servers {
                if !is_stranded() || Instant::now() < next_request {
                    break;
                }
                match request_addresses(config, client, rpc, tls, server).await {
                    Ok(addresses) => {
                        tracing::info!(?addresses, "auto_config: joining the servers' addresses");
                        offered = addresses;
                        next_request = Instant::now() + REQUEST_INTERVAL;
                        drop(pool.join_all(&offered, Vec::new()).await);
                    }
                    Err(error) => tracing::warn!(%server, "auto_config: will retry: {error}"),
                }
            }
        }
    }
}

fn has_server(members: &Members) -> bool {
    members.values().any(|it| it.status == MemberStatus::Alive && it.server_address().is_some())
}

/// Combines the host of each server with each port of the gossip addresses in `known`.
fn with_known_ports(servers: &[SocketAddr], known: &[SocketAddr]) -> Vec<String> {
    let mut addresses = BTreeSet::new();
    for server in servers {
        addresses.extend(known.iter().map(|it| SocketAddr::new(server.ip(), it.port())));
    }
    addresses.iter().map(ToString::to_string).collect()
}

/// Returns the servers' gossip addresses. The agent keeps its own token and certificate.
async fn request_addresses(
    config: &AgentConfig,
    client: &AutoConfigClient,
    rpc: &rpc::Client,
    tls: &RpcTls,
    server: SocketAddr,
) -> Result<Vec<String>, String> {
    let id = agent_id(config);
    let (csr_pem, _) = generate_csr(&id, &config.tls.auto_encrypt)?;
    let anonymous = rpc.with_tls(tls.without_identity().map_err(|error| error.to_string())?);
    Ok(introduce(anonymous, server, client, &id, &csr_pem).await?.retry_join)
}

async fn find_servers(client: &AutoConfigClient, default_port: u16) -> Vec<SocketAddr> {
    let mut servers = Vec::new();
    for name in discover(&client.servers).await.0 {
        match resolve(&name, default_port).await {
            Ok(found) => servers.extend(found),
            Err(error) => tracing::warn!("auto_config: will retry: {error}"),
        }
    }
    servers.shuffle(&mut rand::rng());
    servers
}

fn read_intro_token(client: &AutoConfigClient) -> Result<Secret<String>, String> {
    let variable = std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty());
    if let Some(token) = variable.map(Secret::new).or_else(|| client.intro_token.clone()) {
        return Ok(token);
    }
    let path = client.intro_token_file.as_ref().ok_or(NO_TOKEN)?;
    std::fs::read_to_string(path)
        .map(Secret::new)
        .map_err(|error| format!("cannot read auto_config.intro_token_file: {error}"))
}

/// Presents the intro token to `server`.
pub(super) async fn introduce(
    rpc: rpc::Client,
    server: SocketAddr,
    client: &AutoConfigClient,
    id: &AgentId,
    csr_pem: &str,
) -> Result<AutoConfigured, String> {
    let request = AutoConfigure {
        node: id.node.clone(),
        partition: id.partition.clone(),
        intro_token: read_intro_token(client)?,
        csr_pem: csr_pem.to_owned(),
    };
    call_once(rpc, server, AUTO_CONFIG_METHOD, request).await
}
