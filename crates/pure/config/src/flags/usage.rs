//! Help text of `consul agent`, generated from the key table.

use syntax::flags::format_flag;

use crate::key::{Key, Kind, Support};
use crate::keys;

/// Flags that do not set a key, as `(name, value placeholder, description)`.
const NON_KEY_FLAGS: &[(&str, &str, &str)] = &[
    (
        "config-dir",
        "value",
        "Path to a directory of .hcl and .json configuration files, which are loaded in \
         alphabetical order. Can be specified multiple times.",
    ),
    (
        "config-file",
        "value",
        "Path to a .hcl or .json configuration file. Can be specified multiple times; later \
         files take precedence.",
    ),
    (
        "config-format",
        "string",
        "Parse all configuration files as `hcl` or `json`, regardless of their extension.",
    ),
    (
        "dev",
        "",
        "Run a single in-memory server for development, with the UI and cluster peering \
         enabled.",
    ),
    (
        "hcl",
        "value",
        "HCL configuration fragment, applied after all files and flags. Can be specified \
         multiple times.",
    ),
];

/// A `consul agent` flag as listed in the help.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AgentFlag {
    /// Flag name without the leading dash.
    pub name: &'static str,
    /// Value placeholder; empty for a boolean flag.
    pub hint: &'static str,
    /// Help text.
    pub text: String,
}

/// Returns all flags of `consul agent`, sorted by name.
pub fn flags() -> Vec<AgentFlag> {
    let non_key = NON_KEY_FLAGS.iter().map(|(name, hint, text)| AgentFlag {
        name,
        hint,
        text: (*text).into(),
    });
    let key_flags = |key: &'static Key| {
        let flag = |name: &&'static str| AgentFlag {
            name,
            hint: placeholder(key.kind),
            text: help_text(key),
        };
        key.flags.iter().map(flag)
    };
    let mut flags: Vec<AgentFlag> = non_key.chain(keys::all().flat_map(key_flags)).collect();
    flags.sort();
    flags
}

/// Renders the output of `consul agent -h`.
pub fn usage() -> String {
    let mut page = String::from(
        "Usage: consul agent [options]\n\n  Start a Consul agent. The agent runs in the \
         foreground until it is\n  interrupted.\n\nCommand Options\n",
    );
    page.extend(flags().iter().map(|flag| format_flag(flag.name, flag.hint, &flag.text)));
    page.push_str(
        "\n  `consul cluster init` configures and starts a secure agent. For two\n  \
         development agents on one machine, see `consul help tutorial`.\n",
    );
    page
}

/// Returns the value placeholder for a flag of this type.
fn placeholder(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "",
        Kind::Int | Kind::Port => "int",
        Kind::StringList | Kind::StringMap => "value",
        Kind::Float | Kind::String | Kind::Secret | Kind::Duration | Kind::Any | Kind::Blocks => {
            "string"
        }
    }
}

/// Returns the key's description, followed by its support status and default.
fn help_text(key: &Key) -> String {
    let mut text = match keys::find(key.forwards_to) {
        Some(new) => {
            format!(
                "Deprecated alias of -{}, which has no effect in this version.",
                new.flags.first().copied().unwrap_or(new.path)
            )
        }
        None => key.doc.to_owned(),
    };
    match key.support {
        Support::Unimplemented(_) => text.push_str(" (No effect in this version.)"),
        Support::Rejected(_) => text.push_str(" (Not supported; rejected at startup.)"),
        Support::Enterprise(_) => text.push_str(" (Enterprise only, no effect.)"),
        Support::Supported | Support::NoOp(_) | Support::Deprecated | Support::Ignored => {}
    }
    if !key.default.is_empty() && key.kind != Kind::Bool {
        text.push_str(&format!(" (default: {})", key.default));
    }
    text
}
