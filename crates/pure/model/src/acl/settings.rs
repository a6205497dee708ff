//! Server-side ACL configuration.

use crate::{
    Secret,
    acl::{DefaultPolicy, TenancyInference},
};

/// The subset of the `acl` configuration block that servers use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclSettings {
    pub enabled: bool,
    /// `default_policy`: the decision when no rule matches.
    pub default_policy: DefaultPolicy,
    /// `enable_key_list_policy`: listing keys requires the `list` permission.
    pub key_list_policy: bool,
    /// `enforce_name_spelling`: a write also needs permission on a name's stored spellings.
    pub enforces_name_spelling: bool,
    /// `enforce_mesh_gateway_permission`: a mesh gateway is used only with a `mesh` permission.
    pub enforces_gateway_permission: bool,
    /// `enforce_export_permission`: writing a v2 `ExportedServices` resource needs `mesh:write`.
    pub enforces_export_permission: bool,
    /// `enforce_host_node`: a joined host's tokens write only to its own node in the catalog.
    pub enforces_host_node: bool,
    /// `infer_tenancy`: a token supplies an omitted tenancy even if the default policy is `allow`.
    pub infers_tenancy: bool,
    /// The `down_policy` setting, which applies when no server is reachable. Servers report it but
    /// do not act on it.
    pub down_policy: String,
    /// `tokens.initial_management`: secret of a management token that exists regardless of ACL
    /// bootstrap.
    pub initial_management: Option<Secret<String>>,
}

impl AclSettings {
    pub const fn tenancy_inference(&self) -> TenancyInference {
        match self.default_policy {
            _ if self.infers_tenancy => TenancyInference::WithoutRule,
            DefaultPolicy::Deny => TenancyInference::WithoutAccess,
            DefaultPolicy::Allow => TenancyInference::Off,
        }
    }
}

impl Default for AclSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            default_policy: DefaultPolicy::Allow,
            key_list_policy: false,
            enforces_name_spelling: true,
            enforces_gateway_permission: true,
            enforces_export_permission: true,
            enforces_host_node: true,
            infers_tenancy: false,
            down_policy: "extend-cache".to_owned(),
            initial_management: None,
        }
    }
}
