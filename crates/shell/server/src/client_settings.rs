//! The part of a server's configuration that `auto_config` passes on to client agents.

use auth::IntroTokenRules;
use serde::{Deserialize, Serialize};

/// A server's options for `auto_config`.
#[derive(Debug)]
pub struct AutoConfigOptions {
    pub rules: IntroTokenRules,
    pub settings: ClientSettings,
}

/// The settings that are the same for all client agents, in the syntax of configuration files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClientSettings {
    pub datacenter: String,
    pub primary_datacenter: String,
    pub acl_enabled: bool,
    pub policy_ttl: String,
    pub role_ttl: String,
    pub token_ttl: String,
    pub down_policy: String,
    pub default_policy: String,
    pub key_list_policy: bool,
    pub encrypt_verify_incoming: bool,
    pub encrypt_verify_outgoing: bool,
    pub verify_outgoing: bool,
    pub verify_server_hostname: bool,
    pub tls_cipher_suites: String,
    pub tls_min_version: String,
}
