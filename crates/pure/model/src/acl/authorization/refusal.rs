//! What a caller is told who lacks a right. Clients look for these words.

use std::fmt;

use super::{Access, Names, Resource, Right};

/// The accessor of the token that callers without one have.
pub const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

/// What a caller lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lack {
    /// This right.
    Right(Right),
    /// Something that is not named.
    Unnamed,
}

impl Lack {
    /// The refusal for the holder of the token with this accessor.
    pub fn refusal(&self, accessor: &str) -> String {
        let Self::Right(right) = self else { return "Permission denied".to_owned() };
        match accessor {
            ANONYMOUS => format!(
                "Permission denied: anonymous token lacks permission {right}. The anonymous token is used implicitly when a request does not specify a token."
            ),
            _ => format!(
                "Permission denied: token with AccessorID '{accessor}' lacks permission {right}"
            ),
        }
    }
}

/// `'service:read' on "web"`.
impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, access) = (self.resource.as_str(), self.access.as_str());
        write!(f, "'{resource}:{access}'")?;
        match &self.names {
            Names::Unnamed => Ok(()),
            Names::One(name) | Names::Below(name) if name.is_empty() => Ok(()),
            Names::One(name) | Names::Below(name) => write!(f, " on \"{}\"", crate::escaped(name)),
            Names::Any => write!(f, " on \"any {resource}\""),
            Names::Every => write!(f, " on \"all {resource}s\""),
        }
    }
}

impl Resource {
    /// The word that rules and refusals have for it.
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
    /// The word that rules and refusals have for it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::List => "list",
            Self::Write => "write",
        }
    }
}
