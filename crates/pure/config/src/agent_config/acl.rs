//! `acl`: access control.

use model::{
    Secret,
    acl::{AclSettings, DefaultPolicy},
};

use crate::error::ConfigError;
use crate::read::is_enabled;
use crate::settings::Settings;

/// Builds the servers' ACL settings.
pub(super) fn build(settings: &Settings) -> Result<AclSettings, ConfigError> {
    let default_policy = match settings.text("acl.default_policy") {
        None | Some("" | "allow") => DefaultPolicy::Allow,
        Some("deny") => DefaultPolicy::Deny,
        Some(other) => {
            return Err(ConfigError::InvalidChoice {
                key: "acl.default_policy",
                value: other.to_owned(),
                choices: "\"allow\" or \"deny\"",
            });
        }
    };
    let down_policy = match settings.text("acl.down_policy") {
        None | Some("") => "extend-cache",
        Some(policy @ ("allow" | "deny" | "extend-cache" | "async-cache")) => policy,
        Some(other) => {
            return Err(ConfigError::InvalidChoice {
                key: "acl.down_policy",
                value: other.to_owned(),
                choices: "\"allow\", \"deny\", \"extend-cache\" or \"async-cache\"",
            });
        }
    };
    let initial_management =
        settings.text("acl.tokens.initial_management").filter(|text| !text.is_empty());
    Ok(AclSettings {
        enabled: is_enabled(settings, "acl.enabled"),
        default_policy,
        key_list_policy: is_enabled(settings, "acl.enable_key_list_policy"),
        enforces_name_spelling: is_enabled(settings, "acl.enforce_name_spelling"),
        enforces_gateway_permission: is_enabled(settings, "acl.enforce_mesh_gateway_permission"),
        enforces_export_permission: is_enabled(settings, "acl.enforce_export_permission"),
        enforces_host_node: is_enabled(settings, "acl.enforce_host_node"),
        infers_tenancy: is_enabled(settings, "acl.infer_tenancy"),
        down_policy: down_policy.to_owned(),
        initial_management: initial_management.map(|text| Secret::new(text.to_owned())),
    })
}
