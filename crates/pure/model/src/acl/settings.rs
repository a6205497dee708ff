//! What servers are configured with about access control.

use crate::{Secret, acl::DefaultPolicy};

/// `acl`: the part that servers need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclSettings {
    /// `enabled`
    pub enabled: bool,
    /// `default_policy`: what holds where no rule speaks.
    pub default_policy: DefaultPolicy,
    /// `enable_key_list_policy`: listing keys needs a right of its own.
    pub key_list_policy: bool,
    /// `down_policy`: what holds while no server can be asked. Servers only show it.
    pub down_policy: String,
    /// `tokens.initial_management`: a secret with all rights, whether or not there was a bootstrap.
    pub initial_management: Option<Secret<String>>,
}

impl Default for AclSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            default_policy: DefaultPolicy::Allow,
            key_list_policy: false,
            down_policy: "extend-cache".to_owned(),
            initial_management: None,
        }
    }
}
