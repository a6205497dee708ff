//! The response of `/v1/agent/self`.

use std::collections::BTreeMap;

use agent::Agent;
use model::{
    NodeName, Str,
    coordinate::Coordinate,
    release::{Build, COMPATIBLE_VERSION},
    tenancy::DEFAULT,
};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    debug_config::debug_config,
    member::Member,
    stats::{Stats, collect_stats},
};

/// The agent's configuration, membership and statistics.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AgentSelf {
    config: SelfConfig,
    debug_config: Map<String, Value>,
    coord: Coordinate,
    member: Option<Member>,
    stats: Stats,
    meta: BTreeMap<Str, Str>,
    #[serde(rename = "xDS")]
    xds: Value,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SelfConfig {
    datacenter: Str,
    primary_datacenter: String,
    node_name: NodeName,
    #[serde(rename = "NodeID")]
    node_id: Str,
    revision: &'static str,
    server: bool,
    version: &'static str,
    build_date: &'static str,
    /// The agent's partition; omitted if it is `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<String>,
}

impl AgentSelf {
    /// Builds the response. `services` and `checks` count the agent's local registrations.
    pub(crate) fn new(agent: &Agent, services: usize, checks: usize) -> Self {
        let (config, node) = (agent.config(), agent.local().node());
        let ports = &agent.startup_config().ports;
        Self {
            config: SelfConfig {
                datacenter: node.datacenter.clone(),
                primary_datacenter: config.node.primary_datacenter.clone(),
                node_name: node.node.clone(),
                node_id: node.id.clone(),
                revision: Build::current().revision,
                server: config.server,
                version: COMPATIBLE_VERSION,
                build_date: Build::current().date,
                partition: Some(config.node.partition.clone()).filter(|name| name != DEFAULT),
            },
            debug_config: debug_config(agent),
            coord: agent.pool().serf().coordinate().unwrap_or_default(),
            member: Member::local(agent),
            stats: collect_stats(agent, services, checks),
            meta: BTreeMap::clone(&node.meta),
            xds: xds_info(ports.grpc, ports.grpc_tls),
        }
    }
}

/// The version in `tests/envoy/requirements.txt`. Nomad chooses its Envoy image by it.
const TESTED_ENVOY_VERSION: &str = "1.40.0";

fn xds_info(plain: Option<u16>, tls: Option<u16>) -> Value {
    let port = |port: Option<u16>| port.map_or(-1, i32::from);
    json!({
        "SupportedProxies": {"envoy": [TESTED_ENVOY_VERSION]},
        "Port": port(tls.or(plain)),
        "Ports": {"Plaintext": port(plain), "TLS": port(tls)},
    })
}
