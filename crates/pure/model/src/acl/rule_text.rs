//! HCL rendering of the rules of built-in and templated policies.

use std::fmt::Write;

use super::authorization::quoted_label;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RuleLine {
    resource: &'static str,
    /// Resource name or prefix. The placeholder `{name}` in it is replaced during rendering. `None`
    /// for an unlabeled resource.
    label: Option<&'static str>,
    level: &'static str,
    /// Access level for intentions, if explicit.
    intentions: Option<&'static str>,
}

impl RuleLine {
    /// Creates a rule for an unlabeled resource, such as `acl`.
    pub(super) const fn unlabeled(resource: &'static str, level: &'static str) -> Self {
        Self { resource, label: None, level, intentions: None }
    }

    /// Creates a rule for a resource name or prefix.
    pub(super) const fn labeled(
        resource: &'static str,
        label: &'static str,
        level: &'static str,
    ) -> Self {
        Self { resource, label: Some(label), level, intentions: None }
    }

    /// Sets the access level for intentions.
    pub(super) const fn with_intentions(self, level: &'static str) -> Self {
        Self { intentions: Some(level), ..self }
    }
}

/// Renders `rules` as HCL, replacing the placeholder `{name}` in labels with `name`.
pub(super) fn render(rules: &[RuleLine], name: &str) -> String {
    let mut text = String::new();
    for RuleLine { resource, label, level, intentions } in rules {
        // Writing to a String cannot fail.
        let _ = match label {
            None => write!(text, "\n{resource} = \"{level}\""),
            Some(label) => {
                let label = quoted_label(&label.replace("{name}", name));
                let intentions = intentions
                    .map(|level| format!("\n\tintentions = \"{level}\""))
                    .unwrap_or_default();
                write!(text, "\n{resource} {label} {{\n\tpolicy = \"{level}\"{intentions}\n}}")
            }
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_rules_as_hcl() {
        let rules = [
            RuleLine::unlabeled("acl", "write"),
            RuleLine::labeled("service", "{name}-proxy", "write").with_intentions("read"),
        ];
        let text = "\nacl = \"write\"\nservice \"web-proxy\" {\n\tpolicy = \"write\"\n\tintentions = \"read\"\n}";
        assert_eq!(render(&rules, "web"), text);
    }
}
