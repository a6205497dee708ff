//! The definition of a configuration key: its name, type, default and support status.

/// The definition of one agent setting.
///
/// The file parser, command-line flags, defaults, reload rules and reference page are all derived
/// from these definitions.
#[derive(Debug)]
pub struct Key {
    /// Dotted path, such as `ports.http`. A final `*` segment matches any name.
    pub path: &'static str,
    pub kind: Kind,
    /// Default value in configuration syntax. Empty if the key has no default, or if the default
    /// depends on the agent's role and is described in `doc` instead.
    pub default: &'static str,
    /// Default in `-dev` mode; empty if the same as `default`.
    pub dev: &'static str,
    /// `true` if a reload (SIGHUP, `consul reload`) applies a new value.
    pub reloadable: bool,
    pub support: Support,
    /// Command-line flag names without the dash; the first is preferred.
    pub flags: &'static [&'static str],
    /// `true` if the value may contain address templates.
    pub templated: bool,
    /// Path of the key to which this key's value is forwarded; empty if there is none. A deprecated
    /// key forwards to its replacement, and a singular key such as `service` forwards to the
    /// corresponding list key.
    pub forwards_to: &'static str,
    /// One-sentence description for the reference page and the help text.
    pub doc: &'static str,
}

/// The type of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A boolean, also accepted as the string `"true"` or `"false"`.
    Bool,
    /// An integer, also accepted as a string.
    Int,
    Float,
    /// A TCP or UDP port; zero or less disables the listener.
    Port,
    String,
    /// A string that is never printed.
    Secret,
    /// A Go duration such as `1m30s`.
    Duration,
    /// A list of strings; later sources append to it.
    StringList,
    /// A string map; later sources add or overwrite individual entries.
    StringMap,
    /// Arbitrary JSON. Objects from multiple sources are merged by key.
    Any,
    /// A list of unvalidated objects; later sources append to it.
    Blocks,
}

/// Support status of a setting.
///
/// Unimplemented settings are accepted with a warning, except security settings, which are rejected
/// so that operators do not rely on protection that is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// Fully supported.
    Supported,
    /// The setting is validated and accepted without a warning, but has no effect because Proconsul
    /// does not need it. Holds the reason.
    NoOp(&'static str),
    /// The setting's feature is not implemented, so the setting is ignored with a warning. Holds
    /// the name of the missing feature and, after a semicolon, the alternative.
    Unimplemented(&'static str),
    /// Enabling the setting is an error. Holds the explanation for the error message: the
    /// consequence of ignoring an unimplemented security setting, or the section where a misplaced
    /// setting is valid.
    Rejected(&'static str),
    /// A Consul Enterprise setting, accepted with the same warning as in Consul. Holds the key name
    /// to use in the warning.
    Enterprise(&'static str),
    /// A deprecated alias of the key in `forwards_to`; accepted with a warning.
    Deprecated,
    /// An obsolete key with no effect; accepted with a warning.
    Ignored,
}

impl Key {
    /// Returns `true` if the value may contain a secret and must not be printed.
    pub(crate) fn is_secret(&self) -> bool {
        match self.kind {
            Kind::Secret | Kind::Any | Kind::Blocks => true,
            Kind::Bool
            | Kind::Int
            | Kind::Float
            | Kind::Port
            | Kind::String
            | Kind::Duration
            | Kind::StringList
            | Kind::StringMap => false,
        }
    }

    /// Returns `true` if values from multiple sources are concatenated rather than replaced.
    pub(crate) fn is_list(&self) -> bool {
        matches!(self.kind, Kind::StringList | Kind::Blocks)
    }

    /// Returns `true` if the key is not inside a section.
    pub(crate) fn is_top_level(&self) -> bool {
        !self.path.contains('.')
    }

    pub(crate) const fn default(mut self, text: &'static str) -> Self {
        self.default = text;
        self
    }

    pub(crate) const fn dev(mut self, text: &'static str) -> Self {
        self.dev = text;
        self
    }

    pub(crate) const fn flags(mut self, names: &'static [&'static str]) -> Self {
        self.flags = names;
        self
    }

    pub(crate) const fn templated(mut self) -> Self {
        self.templated = true;
        self
    }

    pub(crate) const fn reloadable(mut self) -> Self {
        self.reloadable = true;
        self
    }

    pub(crate) const fn no_op(mut self, reason: &'static str) -> Self {
        self.support = Support::NoOp(reason);
        self
    }

    pub(crate) const fn unimplemented(mut self, capability: &'static str) -> Self {
        self.support = Support::Unimplemented(capability);
        self
    }

    pub(crate) const fn rejected(mut self, consequence: &'static str) -> Self {
        self.support = Support::Rejected(consequence);
        self
    }

    pub(crate) const fn enterprise(mut self, name: &'static str) -> Self {
        self.support = Support::Enterprise(name);
        self
    }

    pub(crate) const fn deprecated(mut self, replacement: &'static str) -> Self {
        self.support = Support::Deprecated;
        self.forwards_to = replacement;
        self
    }

    pub(crate) const fn ignored(mut self) -> Self {
        self.support = Support::Ignored;
        self
    }

    pub(crate) const fn appends_to(mut self, list: &'static str) -> Self {
        self.forwards_to = list;
        self
    }
}

/// Creates a key that is supported, not reloadable, and has no default or flag. Use the builder
/// methods on [`Key`] to change those properties.
pub(crate) const fn key(path: &'static str, kind: Kind, doc: &'static str) -> Key {
    Key {
        path,
        kind,
        default: "",
        dev: "",
        reloadable: false,
        support: Support::Supported,
        flags: &[],
        templated: false,
        forwards_to: "",
        doc,
    }
}
