//! Deprecated aliases and obsolete keys.

use crate::key::Kind::{Any, Bool, Duration, Float, Int, Secret, String, StringList};
use crate::key::{Key, key};

/// Description of a deprecated alias on the reference page.
const ALIAS_DOC: &str = "Deprecated alias.";

pub(super) const KEYS: &[Key] = &[
    key("start_join", StringList, ALIAS_DOC).flags(&["join"]).deprecated("retry_join"),
    key("start_join_wan", StringList, ALIAS_DOC).flags(&["join-wan"]).deprecated("retry_join_wan"),
    key("ui", Bool, ALIAS_DOC).deprecated("ui_config.enabled"),
    key("ui_dir", String, ALIAS_DOC).deprecated("ui_config.dir"),
    key("ui_content_path", String, ALIAS_DOC).deprecated("ui_config.content_path"),
    key("acl.tokens.master", Secret, ALIAS_DOC)
        .reloadable()
        .deprecated("acl.tokens.initial_management"),
    key("acl.tokens.agent_master", Secret, ALIAS_DOC)
        .reloadable()
        .deprecated("acl.tokens.agent_recovery"),
    key("acl_master_token", Secret, ALIAS_DOC).deprecated("acl.tokens.initial_management"),
    key("acl_agent_master_token", Secret, ALIAS_DOC).deprecated("acl.tokens.agent_recovery"),
    key("acl_agent_token", Secret, ALIAS_DOC).deprecated("acl.tokens.agent"),
    key("acl_token", Secret, ALIAS_DOC).deprecated("acl.tokens.default"),
    key("acl_replication_token", Secret, ALIAS_DOC).deprecated("acl.tokens.replication"),
    key("enable_acl_replication", Bool, ALIAS_DOC).deprecated("acl.enable_token_replication"),
    key(
        "acl_datacenter",
        String,
        "Legacy setting that sets `primary_datacenter` and enables ACLs.",
    )
    .rejected("this legacy setting enabled ACLs; use `acl { enabled = true }` instead"),
    key("acl_default_policy", String, ALIAS_DOC).deprecated("acl.default_policy"),
    key("acl_down_policy", String, ALIAS_DOC).deprecated("acl.down_policy"),
    key("acl_ttl", Duration, ALIAS_DOC).deprecated("acl.token_ttl"),
    key("acl_enable_key_list_policy", Bool, ALIAS_DOC).deprecated("acl.enable_key_list_policy"),
    key("ca_file", String, ALIAS_DOC).deprecated("tls.defaults.ca_file"),
    key("ca_path", String, ALIAS_DOC).deprecated("tls.defaults.ca_path"),
    key("cert_file", String, ALIAS_DOC).deprecated("tls.defaults.cert_file"),
    key("key_file", String, ALIAS_DOC).deprecated("tls.defaults.key_file"),
    key("tls_cipher_suites", String, ALIAS_DOC).deprecated("tls.defaults.tls_cipher_suites"),
    key("tls_min_version", String, ALIAS_DOC).deprecated("tls.defaults.tls_min_version"),
    key("verify_incoming", Bool, ALIAS_DOC).deprecated("tls.defaults.verify_incoming"),
    key("verify_incoming_https", Bool, ALIAS_DOC).deprecated("tls.https.verify_incoming"),
    key("verify_incoming_rpc", Bool, ALIAS_DOC).deprecated("tls.internal_rpc.verify_incoming"),
    key("verify_outgoing", Bool, ALIAS_DOC).deprecated("tls.defaults.verify_outgoing"),
    key("verify_server_hostname", Bool, ALIAS_DOC)
        .deprecated("tls.internal_rpc.verify_server_hostname"),
    key("raft_boltdb", Any, "Legacy BoltDB settings, replaced by `raft_logstore.boltdb`.")
        .ignored(),
    key("tls_prefer_server_cipher_suites", Bool, "Has no effect with current TLS libraries.")
        .ignored(),
    key("acl_enforce_version_8", Bool, "Has had no effect since Consul 1.4.").ignored(),
    key("ae_interval", Duration, "Internal setting; not configurable in Consul.").ignored(),
    key("check_deregister_interval_min", Duration, "Internal setting; not configurable in Consul.")
        .ignored(),
    key("check_reap_interval", Duration, "Internal setting; not configurable in Consul.").ignored(),
    key("consul.*", Any, "Internal setting; not configurable in Consul.").ignored(),
    key("segment_limit", Int, "Internal setting; not configurable in Consul.").ignored(),
    key("segment_name_limit", Int, "Internal setting; not configurable in Consul.").ignored(),
    key("sync_coordinate_interval_min", Duration, "Internal setting; not configurable in Consul.")
        .ignored(),
    key("sync_coordinate_rate_target", Float, "Internal setting; not configurable in Consul.")
        .ignored(),
    key("revision", String, "Internal setting; not configurable in Consul.").ignored(),
    key("version_prerelease", String, "Internal setting; not configurable in Consul.").ignored(),
    key("version_metadata", String, "Internal setting; not configurable in Consul.").ignored(),
    key("build_date", String, "Internal setting; not configurable in Consul.").ignored(),
    key("license_poll_base_time", Duration, "Internal setting; not configurable in Consul.")
        .ignored(),
    key("license_poll_max_time", Duration, "Internal setting; not configurable in Consul.")
        .ignored(),
    key("license_update_base_time", Duration, "Internal setting; not configurable in Consul.")
        .ignored(),
    key("license_update_max_time", Duration, "Internal setting; not configurable in Consul.")
        .ignored(),
];
