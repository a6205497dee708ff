//! Writes rules as text, for policies that are built in or stand for an identity.

use std::fmt::Write;

use super::authorization::quoted_label;

/// One rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RuleLine {
    resource: &'static str,
    /// What it speaks about. `{name}` stands for a variable; `None` for a resource without names.
    label: Option<&'static str>,
    level: &'static str,
    /// The level on intentions, if it is named.
    intentions: Option<&'static str>,
}

impl RuleLine {
    /// A rule about a resource without names.
    pub(super) const fn whole(resource: &'static str, level: &'static str) -> Self {
        Self { resource, label: None, level, intentions: None }
    }

    /// A rule about one name, or about all that begin with it.
    pub(super) const fn of(
        resource: &'static str,
        label: &'static str,
        level: &'static str,
    ) -> Self {
        Self { resource, label: Some(label), level, intentions: None }
    }

    /// The same with a level on intentions.
    pub(super) const fn with_intentions(self, level: &'static str) -> Self {
        Self { intentions: Some(level), ..self }
    }
}

/// The text of some rules, with `name` in place of the variable.
pub(super) fn write(rules: &[RuleLine], name: &str) -> String {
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
    fn rules_are_hcl() {
        let rules = [
            RuleLine::whole("acl", "write"),
            RuleLine::of("service", "{name}-proxy", "write").with_intentions("read"),
        ];
        let text = "\nacl = \"write\"\nservice \"web-proxy\" {\n\tpolicy = \"write\"\n\tintentions = \"read\"\n}";
        assert_eq!(write(&rules, "web"), text);
    }
}
