//! The record of changes: which object changed, how, when, and by which token. It holds no values.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{Str, Tenancy, Timestamp, string_enum::string_enum, tenancy::default_name};

/// Maximum length of each name in a [`Change`], in bytes.
pub const MAX_NAME_BYTES: usize = 128;

/// Explanation for a record that is empty because of the cluster's apply version.
pub const NOT_RECORDING: &str = "Changes are not recorded until all servers run Proconsul 0.6.0 \
    or later, without raft_max_apply_version.";

macro_rules! object_kinds {
    ($($variant:ident = $text:literal,)*) => {
        string_enum! {
            /// The kind of a changed object. Each kind has its own share of the record.
            pub enum ObjectKind {
                Unspecified = "",
                $($variant = $text,)*
            }
        }

        impl ObjectKind {
            pub const NAMES: &[&str] = &[$($text),*];
        }
    };
}

object_kinds! {
    ConfigEntry = "config-entry",
    Intentions = "intentions",
    Peering = "peering",
    Terms = "terms",
    ImportQuota = "import-quota",
    Gateway = "gateway",
    Host = "host",
    JoinToken = "join-token",
    Maintenance = "maintenance",
    AclToken = "acl-token",
    LoginToken = "login-token",
    AclPolicy = "acl-policy",
    AclRole = "acl-role",
    AuthMethod = "auth-method",
    BindingRule = "binding-rule",
    Partition = "partition",
    Namespace = "namespace",
    Ca = "ca",
    Cluster = "cluster",
}

string_enum! {
    /// The kind of a change.
    pub enum Action {
        Unspecified = "",
        Created = "created",
        Updated = "updated",
        Deleted = "deleted",
        Expired = "expired",
        Revoked = "revoked",
        TokenGenerated = "token-generated",
        Established = "established",
        Terminated = "terminated",
        GroupChanged = "group-changed",
        Added = "added",
        Removed = "removed",
        Enabled = "enabled",
        Disabled = "disabled",
        Rotated = "rotated",
        Restored = "restored",
        Upgraded = "upgraded",
    }
}

/// One change to one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Change {
    /// Index of the command. It orders the record, because the time can step backwards.
    pub index: u64,
    pub time: Timestamp,
    pub kind: ObjectKind,
    /// The kind of a config entry or of a gateway.
    pub subkind: Str,
    /// Empty for an object of the whole cluster.
    pub partition: Str,
    /// Empty for an object of a whole partition.
    pub namespace: Str,
    pub name: Str,
    pub node: Str,
    pub action: Action,
    /// Empty if no token made the change, or if the reader lacks `acl:read`.
    #[serde(rename = "AccessorID")]
    pub accessor: Str,
    /// Set if a name was cut to [`MAX_NAME_BYTES`], so that ACL rules cannot be matched against it.
    pub truncated: bool,
}

impl Change {
    /// Creates a change to an object of the whole cluster.
    pub fn new(kind: ObjectKind, name: &str, action: Action) -> Self {
        Self { kind, name: name.into(), action, ..Self::default() }
    }

    pub fn within(self, partition: &str, namespace: &str) -> Self {
        Self { partition: partition.into(), namespace: namespace.into(), ..self }
    }

    pub fn on_node(self, node: &str) -> Self {
        Self { node: node.into(), ..self }
    }

    /// Cuts every name to [`MAX_NAME_BYTES`].
    pub fn truncate(&mut self) {
        let Self { subkind, partition, namespace, name, node, accessor, truncated, .. } = self;
        for text in [subkind, partition, namespace, name, node, accessor] {
            if text.len() > MAX_NAME_BYTES {
                let start = (0..=MAX_NAME_BYTES).rev().find_map(|end| text.get(..end));
                *text = Str::from(start.unwrap_or_default());
                *truncated = true;
            }
        }
    }

    /// Returns the tenancy whose ACL rules govern the object.
    pub fn tenancy(&self) -> Tenancy {
        let or_default = |name: &Str| if name.is_empty() { default_name() } else { name.clone() };
        Tenancy { partition: or_default(&self.partition), namespace: or_default(&self.namespace) }
    }

    /// Returns `true` if the name is that of a service, or `*` for all services.
    pub fn names_service(&self) -> bool {
        match self.kind {
            ObjectKind::Intentions | ObjectKind::Gateway => true,
            ObjectKind::Maintenance => !self.name.is_empty(),
            ObjectKind::ConfigEntry => {
                self.subkind.starts_with("service-") || self.subkind.ends_with("-gateway")
            }
            _ => false,
        }
    }

    /// Describes the object, as in `service-resolver billing/api`. Names are escaped.
    pub fn object(&self) -> String {
        let kind = if self.subkind.is_empty() { self.kind.as_str() } else { &*self.subkind };
        let mut text = kind.escape_debug().to_string();
        if !self.name.is_empty() {
            text.push(' ');
            if !self.namespace.is_empty() && self.namespace != default_name() {
                text.extend(self.namespace.escape_debug().chain(['/']));
            }
            text.extend(self.name.escape_debug());
        }
        if !self.node.is_empty() {
            text.push_str(if self.kind == ObjectKind::Host { " " } else { " on " });
            text.extend(self.node.escape_debug());
        }
        if self.truncated {
            text.push_str(" (truncated)");
        }
        text
    }

    /// Returns the time without its fraction of a second.
    pub const fn second(&self) -> Timestamp {
        Timestamp(self.time.0 - self.time.0 % 1_000_000_000)
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} {}", self.second(), self.object(), self.action)?;
        if !self.accessor.is_empty() {
            write!(f, " by token {}", self.accessor.escape_debug())?;
        }
        Ok(())
    }
}

/// The stored changes of one kind in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLog {
    /// Oldest first.
    pub changes: Vec<Arc<Change>>,
    /// Time of the last evicted change.
    pub evicted_until: Option<Timestamp>,
}

/// A selection from the record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RecentChanges {
    /// `false` in the case of [`NOT_RECORDING`].
    pub recording: bool,
    /// Newest first.
    pub changes: Vec<Change>,
    /// Number of older matches beyond the limit.
    pub omitted: usize,
    /// For each kind that lost changes in the selected period, the time of the last one.
    pub evicted_until: BTreeMap<Str, Timestamp>,
}
