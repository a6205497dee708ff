//! Derives the options of the agent's components from its configuration.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
};

use checks::AgentTls;
use config::{AgentConfig, BootstrapMode, ListenAddr};
use metrics::Metrics;
use model::{Node, Str, release::COMPATIBLE_VERSION};
use server::{Bootstrap, ClientOptions, ClusterLinks, RpcLimits, ServerOptions};

use crate::{net::dns, tls::rpc::RpcTls};

pub(super) fn server_options(
    config: &AgentConfig,
    node_id: &str,
    links: &ClusterLinks,
    metrics: &Arc<Metrics>,
) -> ServerOptions {
    ServerOptions {
        node_name: config.node.name.as_str().into(),
        node_id: node_id.into(),
        node_meta: shared_strings(&config.node.meta),
        locality: config.node.locality.clone(),
        datacenter: config.node.datacenter.as_str().into(),
        partition: config.node.partition.as_str().into(),
        advertise: config.cluster.advertise_lan,
        tagged_addresses: shared_strings(&config.node.tagged_addresses),
        server_port: config.ports.server,
        grpc_port: config.ports.grpc,
        grpc_tls_port: config.ports.grpc_tls,
        peering_listeners: peering_listeners(config),
        container_addresses: container_addresses(),
        kv_max_value_size: usize::try_from(config.limits.kv_max_value_size).unwrap_or(usize::MAX),
        max_write_cost: config.limits.max_write_cost,
        max_value_bytes: usize::try_from(config.limits.txn_max_req_len).unwrap_or(usize::MAX),
        session_ttl_min: config.limits.session_ttl_min,
        data_dir: config.state_dir().map(Path::to_owned),
        cluster_id: config.connect.cluster_id.clone(),
        ca: config.connect.ca.clone(),
        denies_calls_by_default: config.denies_calls_by_default(),
        acl: config.acl.clone(),
        autopilot: config.autopilot.clone(),
        peering: config.peering,
        connect: config.connect.enabled,
        rpc_hold_timeout: config.performance.rpc_hold_timeout,
        version: COMPATIBLE_VERSION,
        metrics: Arc::clone(metrics),
        links: links.clone(),
        bootstrap: match config.raft.mode {
            BootstrapMode::Alone if has_created_cluster(config) => Bootstrap::Join,
            BootstrapMode::Alone if crate::gossip::may_find_cluster(config) => Bootstrap::Expect(1),
            BootstrapMode::Alone => Bootstrap::Alone,
            BootstrapMode::Expect(servers) => Bootstrap::Expect(servers),
            BootstrapMode::Join => Bootstrap::Join,
        },
        raft_multiplier: config.performance.raft_multiplier,
        snapshot_schedule: tokio::sync::watch::Sender::new(snapshot_schedule(config)),
        auto_config: auto_config_options(config).map(Arc::new),
        read_replica: config.raft.read_replica && config.raft.mode != BootstrapMode::Alone,
        reconnect_timeout: config.gossip.reconnect_timeout,
        max_apply_version: config.raft.max_apply_version,
    }
}

/// Returns `true` once the agent CA's key has moved from its file into the Raft log, which shows
/// that the cluster exists.
///
/// The server that ran `cluster init` must then no longer elect itself: if it lost its log, it
/// would create a second cluster.
fn has_created_cluster(config: &AgentConfig) -> bool {
    let key = config.agent_ca.as_ref().map(|ca| ca.directory.join(model::agent_ca::CA_KEY_FILE));
    !config.can_self_elect() && key.is_some_and(|key| !key.exists())
}

pub(super) const fn snapshot_schedule(config: &AgentConfig) -> raft::SnapshotSchedule {
    raft::SnapshotSchedule {
        trigger: config.raft.snapshot_trigger,
        trailing_entries: config.raft.trailing_logs,
    }
}

fn auto_config_options(config: &AgentConfig) -> Option<server::AutoConfigOptions> {
    let rules = config.auto_config.rules.clone()?;
    let text = |key| config.settings.display_value(key).as_str().unwrap_or_default().to_owned();
    let tls = &config.tls.internal_rpc;
    let is_tls13 = tls.min_version == config::TlsVersion::V1_3;
    let settings = server::ClientSettings {
        datacenter: config.node.datacenter.clone(),
        primary_datacenter: config.node.primary_datacenter.clone(),
        acl_enabled: config.acl.enabled,
        policy_ttl: text("acl.policy_ttl"),
        role_ttl: text("acl.role_ttl"),
        token_ttl: text("acl.token_ttl"),
        down_policy: config.acl.down_policy.clone(),
        default_policy: text("acl.default_policy"),
        key_list_policy: config.acl.key_list_policy,
        encrypt_verify_incoming: config.gossip.verify_incoming,
        encrypt_verify_outgoing: config.gossip.verify_outgoing,
        verify_outgoing: config.tls.verify_outgoing,
        verify_server_hostname: config.tls.verify_server_hostname,
        tls_cipher_suites: if is_tls13 { String::new() } else { tls.cipher_suites.join(",") },
        tls_min_version: if is_tls13 { "TLSv1_3" } else { "TLSv1_2" }.to_owned(),
    };
    Some(server::AutoConfigOptions { rules, settings })
}

pub(super) fn client_options(
    config: &AgentConfig,
    links: &ClusterLinks,
    metrics: &Arc<Metrics>,
) -> ClientOptions {
    ClientOptions {
        links: links.clone(),
        node_name: config.node.name.as_str().into(),
        datacenter: config.node.datacenter.as_str().into(),
        acl: config.acl.clone(),
        token_ttl: config.client.token_ttl,
        rpc_hold_timeout: config.performance.rpc_hold_timeout,
        limits: rpc_limits(config),
        metrics: Arc::clone(metrics),
    }
}

pub(super) const fn rpc_limits(config: &AgentConfig) -> RpcLimits {
    let config::ClientConfig { rpc_rate, rpc_max_burst, rpc_timeout, .. } = config.client;
    RpcLimits { rate: rpc_rate, max_burst: rpc_max_burst, timeout: rpc_timeout }
}

/// Returns the addresses at which peers can reach this server. The plaintext port also accepts TLS.
fn peering_listeners(config: &AgentConfig) -> Vec<SocketAddr> {
    let config::Listeners { grpc, grpc_tls, .. } = &config.listeners;
    let socket = |listener: &ListenAddr| match listener {
        ListenAddr::Tcp(address) => Some(*address),
        ListenAddr::Unix(_) => None,
    };
    grpc_tls.iter().chain(grpc).filter_map(socket).collect()
}

/// Returns the addresses that the image's entrypoint found on container networks.
fn container_addresses() -> Vec<IpAddr> {
    let list = std::env::var("PROCONSUL_CONTAINER_ADDRESSES").unwrap_or_default();
    list.split_whitespace().filter_map(|address| address.parse().ok()).collect()
}

pub(super) fn dns_settings(config: &AgentConfig) -> dns::Settings {
    dns::Settings {
        config: Arc::new(config.dns.clone()),
        aliases: config.datacenter_aliases.clone(),
        datacenter: config.node.datacenter.clone(),
        node: config.node.name.as_str().into(),
        partition: config.node.partition.clone(),
        translate_wan: config.translate_wan_addrs,
        max_stale: config.dns_max_stale,
    }
}

pub(super) fn local_settings(
    config: &AgentConfig,
    node_id: &str,
    tls: RpcTls,
) -> local_state::Settings {
    local_state::Settings {
        node: local_node(config, node_id),
        data_dir: config.data_dir.clone(),
        checks: config.checks.clone(),
        agent_tls: config
            .checks
            .uses_agent_tls
            .then(|| AgentTls::new(config.checks.server_name.clone(), move || tls.credentials())),
        sidecar_ports: config.ports.sidecar.clone(),
        expose_ports: config.ports.expose.clone(),
        central_config: config.central_service_config,
        marks_gateways: !config.server,
    }
}

/// Returns the catalog node that anti-entropy registers. On a server it must equal the node that
/// the server registers for itself, or each would overwrite the other.
fn local_node(config: &AgentConfig, node_id: &str) -> Node {
    let mut meta = shared_strings(&config.node.meta);
    meta.insert("consul-network-segment".into(), "".into());
    meta.insert("consul-version".into(), COMPATIBLE_VERSION.into());
    Node {
        id: node_id.into(),
        node: config.node.name.as_str().into(),
        address: config.cluster.advertise_lan.to_string().into(),
        datacenter: config.node.datacenter.as_str().into(),
        partition: config.node.partition.as_str().into(),
        peer_name: "".into(),
        tagged_addresses: shared_strings(&config.node.tagged_addresses).into(),
        meta: meta.into(),
        locality: config.node.locality.clone(),
        create_index: 0,
        modify_index: 0,
    }
}

fn shared_strings(map: &BTreeMap<String, String>) -> BTreeMap<Str, Str> {
    map.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect()
}
