//! Errors that occur when parsing policy text.

use syntax::hcl::{HclError, HclErrorKind};

/// An error parsing ACL rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// Invalid HCL, or a value of the wrong type.
    #[error("Failed to parse ACL rules: {0}")]
    Syntax(String),
    /// An invalid access level for an unnamed resource.
    #[error("Invalid {rule} policy: \"{level}\"")]
    UnnamedLevel { rule: &'static str, level: String },
    /// A missing or invalid access level for a named resource.
    #[error("Invalid {rule} policy: \"{level}\" for \"{label}\"; expected {expected}")]
    Level {
        /// The kind of rule, such as `key`, `service_prefix` or `service intentions`.
        rule: String,
        /// The resource name or prefix.
        label: String,
        level: String,
        /// The valid access levels.
        expected: &'static str,
    },
    /// A rule that is not valid in the policy's partition or namespace.
    #[error("Invalid {rule} policy: {problem}")]
    Tenancy { rule: String, problem: String },
}

impl From<HclError> for RulesError {
    fn from(error: HclError) -> Self {
        // The message for a duplicate argument already includes its position.
        let has_position = error.kind == HclErrorKind::DuplicateArgument;
        Self::Syntax(if has_position { error.message } else { error.to_string() })
    }
}
