//! Why the text of a policy is rejected.

use syntax::hcl::{HclError, HclErrorKind};

/// Why the text of a policy is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// It is no HCL, or has a value of another kind than a rule needs.
    #[error("Failed to parse ACL rules: {0}")]
    Text(String),
    /// A level that there is not, of a rule without a name.
    #[error("Invalid {rule} policy: \"{level}\"")]
    Plain {
        /// The rule's name.
        rule: &'static str,
        /// The invalid access level.
        level: String,
    },
    /// A level that there is not, or none.
    #[error("Invalid {rule} policy: \"{level}\" for \"{label}\"; expected {expected}")]
    Level {
        /// `key`, `service_prefix`, `service intentions`.
        rule: String,
        /// The resource name or prefix.
        label: String,
        /// The invalid access level.
        level: String,
        /// The valid access levels.
        expected: &'static str,
    },
    /// A rule about something that does not exist in the namespace, or about another place.
    #[error("Invalid {rule} policy: {problem}")]
    Elsewhere {
        /// The rule's name.
        rule: String,
        /// Why it is refused.
        problem: String,
    },
}

impl From<HclError> for RulesError {
    fn from(error: HclError) -> Self {
        // An argument that stands twice is named with its place already.
        let names_place = error.kind == HclErrorKind::DuplicateArgument;
        Self::Text(if names_place { error.message } else { error.to_string() })
    }
}
