//! Individual policy rules, before merging.

use std::fmt;

use crate::{
    Str,
    acl::authorization::{Level, Resource, tenancy_pattern::TenancyPattern},
};

/// An access level, and whether it was written in lowercase.
///
/// Consul accepts levels in any case, but compares them with lowercase names when merging rules. A
/// level such as `"WRITE"` therefore loses to every other rule with the same label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) level: Level,
    pub(super) is_lower_case: bool,
}

/// The label of a rule: an exact name or a name prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) text: Str,
    pub(super) is_prefix: bool,
}

/// A single rule of a policy, before merging.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) tenancy: TenancyPattern,
    pub(super) resource: Resource,
    /// Name or prefix that the rule matches. `None` for an unnamed resource such as `operator`.
    pub(super) label: Option<Label>,
    pub(super) policy: Setting,
    pub(super) intentions: Option<Setting>,
    /// `true` if the rule may deny access but never grant it.
    pub(super) only_restricts: bool,
}

impl Setting {
    /// Returns `true` if the level is not `deny` and is not written in lowercase. Such a setting is
    /// weak: any other rule with the same label overrides it.
    pub(super) fn is_weak(self) -> bool {
        !self.is_lower_case && self.level != Level::Deny
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.level {
            Level::Read => "read",
            Level::List => "list",
            Level::Write => "write",
            Level::Deny => "deny",
        };
        if self.is_lower_case {
            write!(f, "\"{name}\"")
        } else {
            write!(f, "\"{}\"", name.to_uppercase())
        }
    }
}

/// Formats the rule as one line of HCL, without its tenancy.
impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keyword = self.resource.as_str();
        let policy = self.policy;
        let Some(Label { text, is_prefix }) = &self.label else {
            return write!(f, "{keyword} = {policy}");
        };
        let suffix = if *is_prefix { "_prefix" } else { "" };
        write!(f, "{keyword}{suffix} {} {{ policy = {policy}", quoted_label(text))?;
        if let Some(intentions) = self.intentions {
            write!(f, " intentions = {intentions}")?;
        }
        f.write_str(" }")
    }
}

/// Quotes `label` as an HCL string that parses back to exactly the same text.
pub(crate) fn quoted_label(label: &str) -> String {
    let mut quoted = String::from('"');
    for c in label.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            // HCL does not process escapes after `${`, so that sequence must not appear literally.
            '{' if quoted.ends_with('$') => quoted.push_str("\\u007b"),
            _ if c.is_control() || c == '\u{e123}' => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}
