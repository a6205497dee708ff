//! JSON formats specific to the HTTP API. All other responses serialize the model types directly.

pub(crate) mod acl;
pub(crate) mod agent_self;
pub(crate) mod authorization;
pub(crate) mod autopilot;
pub(crate) mod ca_configuration;
pub(crate) mod debug_config;
pub(crate) mod host;
pub(crate) mod imported_service;
pub(crate) mod intention;
pub(crate) mod intention_check;
pub(crate) mod keyring;
pub(crate) mod leaf;
pub(crate) mod member;
pub(crate) mod metrics;
pub(crate) mod node_services;
mod null_when_empty;
pub(crate) mod peering_details;
pub(crate) mod peering_token;
pub(crate) mod prepared_query;
mod query_meta;
pub(crate) mod raft;
pub(crate) mod stats;
pub(crate) mod txn;
pub(crate) mod ui_node;
pub(crate) mod ui_overview;
pub(crate) mod ui_service;
pub(crate) mod ui_topology;
pub(crate) mod unknown_health;
pub(crate) mod usage;
pub(crate) mod version;

/// Returns `true` for an empty or `default` partition or namespace name. Used with
/// `skip_serializing_if`, because clients of Consul CE do not expect these fields.
pub(crate) fn is_default(name: &str) -> bool {
    name.is_empty() || name == model::tenancy::DEFAULT
}
