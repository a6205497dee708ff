//! The tags with which this agent describes itself to the pool.

use config::{AgentConfig, BootstrapMode};
use model::{
    member::{CLIENT_ROLE, IMPLEMENTATION, SERVER_ROLE, tag},
    release::COMPATIBLE_VERSION,
    tenancy::DEFAULT,
};
use serf::Tags;
use syntax::duration::GoDuration;

pub(super) fn build(config: &AgentConfig, node_id: &str) -> Tags {
    let text = |text: &str| Some(text.to_owned());
    let flag = |is_set: bool| text("1").filter(|_| is_set);
    let port = |port: Option<u16>| port.map(|port| port.to_string());
    let reconnect = config.gossip.advertise_reconnect_timeout;
    let mut tags = vec![
        (tag::ROLE, text(if config.server { SERVER_ROLE } else { CLIENT_ROLE })),
        (tag::IMPLEMENTATION, text(IMPLEMENTATION)),
        (tag::DATACENTER, text(&config.node.datacenter)),
        (tag::NODE_ID, text(node_id)),
        (tag::BUILD, Some(format!("{COMPATIBLE_VERSION}:"))),
        (tag::PARTITION, text(&config.node.partition).filter(|name| name != DEFAULT)),
        (tag::FETCHES_KEYS, flag(config.agent_ca.is_some())),
        (tag::TERMS, flag(!config.server)),
        (tag::CALLER_HEADER, text("1")),
        ("segment", text("")),
        ("vsn", text("2")),
        ("vsn_min", text("2")),
        ("vsn_max", text("3")),
        ("rc_tm", reconnect.map(|timeout| GoDuration::from_std(timeout).to_string())),
    ];
    if !config.server && !config.denies_calls_by_default() {
        let policy = config.default_intention_policy.map_or("unset", |_| "allow");
        tags.push((tag::DEFAULT_INTENTION, text(policy)));
    }
    if config.server {
        let expect = match config.raft.mode {
            BootstrapMode::Expect(servers) => Some(servers.to_string()),
            BootstrapMode::Alone | BootstrapMode::Join => None,
        };
        let rpc_tls = &config.tls.internal_rpc;
        tags.extend([
            (tag::RPC_PORT, port(Some(config.ports.server))),
            (tag::GRPC_PORT, port(config.ports.grpc)),
            (tag::GRPC_TLS_PORT, port(config.ports.grpc_tls)),
            (tag::EXPECT, expect),
            (tag::BOOTSTRAP, flag(config.can_self_elect())),
            (tag::READ_REPLICA, flag(config.raft.read_replica)),
            (tag::USE_TLS, flag(rpc_tls.authority.is_some() && rpc_tls.identity.is_some())),
            ("acls", text(if config.acl.enabled { "1" } else { "0" })),
            ("raft_vsn", text("3")),
            ("wan_join_port", port(config.ports.serf_wan)),
            ("ft_fs", text("1")),
            ("ft_si", text("1")),
        ]);
    }
    tags.into_iter().filter_map(|(name, value)| Some((name.into(), value?.into()))).collect()
}
