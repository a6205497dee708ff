//! Formatting of "Permission denied" errors. Clients depend on the exact wording.

use std::fmt;

use super::{Access, Names, Permission, Resource};
use crate::{
    Tenancy,
    error_phrase::{ANONYMOUS_LACKS_PERMISSION, LACKS_PERMISSION},
    tenancy::{ALL_NAMESPACES, DEFAULT},
};

/// Accessor ID of the anonymous token.
pub const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

/// The reason that a permission check failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingPermission {
    /// The token lacks the given permission.
    Permission(Permission),
    /// The denial names only the tenancy of the missing permission.
    Concealed(Tenancy),
    /// The denial does not name the missing permission.
    Unnamed,
}

impl MissingPermission {
    pub(super) fn concealed(self) -> Self {
        match self {
            Self::Permission(permission) => Self::Concealed(permission.tenancy),
            other => other,
        }
    }

    /// Formats the error message for the token with this accessor ID.
    pub fn message(&self, accessor: &str) -> String {
        let permission = match self {
            Self::Permission(it) => format!("{it}{}", tenancy_suffix(&it.tenancy)),
            Self::Concealed(it) => return format!("Permission denied{}", tenancy_suffix(it)),
            Self::Unnamed => return "Permission denied".to_owned(),
        };
        match accessor {
            ANONYMOUS => format!(
                "Permission denied: {ANONYMOUS_LACKS_PERMISSION} {permission}. The anonymous token is used implicitly when a request does not specify a token."
            ),
            _ => format!(
                "Permission denied: token with AccessorID '{accessor}' {LACKS_PERMISSION} {permission}"
            ),
        }
    }
}

/// Names the tenancy, unless a cluster without partitions and namespaces can produce the denial.
fn tenancy_suffix(Tenancy { partition, namespace }: &Tenancy) -> String {
    if matches!((&**partition, &**namespace), ("" | DEFAULT, "" | DEFAULT | ALL_NAMESPACES)) {
        return String::new();
    }
    format!(" in partition {partition:?} in namespace {namespace:?}")
}

/// Formats as in `'service:read' on "web"`.
impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource = self.resource.as_str();
        let access = self.access.as_str();
        write!(f, "'{resource}:{access}'")?;
        match &self.names {
            Names::Unnamed => Ok(()),
            Names::One(name) | Names::Prefix(name) if name.is_empty() => Ok(()),
            Names::One(name) | Names::Prefix(name) => write!(f, " on \"{}\"", crate::escaped(name)),
            Names::Any => write!(f, " on \"any {resource}\""),
            Names::Every => write!(f, " on \"all {resource}s\""),
        }
    }
}

impl Resource {
    /// Returns the name used in rules and error messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Acl => "acl",
            Self::Agent => "agent",
            Self::Event => "event",
            Self::Intention => "intention",
            Self::Key => "key",
            Self::Keyring => "keyring",
            Self::Mesh => "mesh",
            Self::Node => "node",
            Self::Operator => "operator",
            Self::Peering => "peering",
            Self::Query => "query",
            Self::Service => "service",
            Self::Session => "session",
        }
    }
}

impl Access {
    /// Returns the name used in rules and error messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::List => "list",
            Self::Write => "write",
        }
    }
}
