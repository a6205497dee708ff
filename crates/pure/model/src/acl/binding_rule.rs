//! ACL binding rules.

use super::{TemplateVariables, object_macro::object};
use crate::Str;

object! {
    /// A rule that grants a role, policy or identity to callers who log in through an auth method
    /// and match the rule's selector.
    pub struct BindingRule {
        #[serde(rename = "ID")]
        pub id: Str,
        #[serde(default)]
        pub description: Str,
        /// Name of the auth method.
        pub auth_method: Str,
        /// Filter expression over the caller's attributes. An empty selector matches every caller.
        #[serde(default)]
        pub selector: Str,
        /// Kind of object to bind: `service`, `node`, `role`, `policy` or `templated-policy`.
        pub bind_type: Str,
        /// Name to bind. Supports `${…}` interpolation.
        pub bind_name: Str,
        /// Variables for a templated policy. Supports `${…}` interpolation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub bind_vars: Option<TemplateVariables>,
    }
}
