//! ACL permissions and their enforcement.
//!
//! A [`Permission`] is an [`Access`] level on some [`Names`] of a [`Resource`]. Every command,
//! query and operation declares what it needs as a [`Required`] in an exhaustive `requires` method,
//! so a new one does not compile without a declaration.
//!
//! Policy text is parsed into [`Rules`]. The rules of all of a token's policies are merged and
//! turned into an [`Authorizer`], which decides each permission and falls back to the
//! [`DefaultPolicy`] where no rule matches. A failed check yields a [`MissingPermission`], which
//! formats Consul's "Permission denied" message.

mod authorizer;
mod denial;
mod labels;
mod level;
mod rules;
mod tenancy_pattern;

#[cfg(test)]
mod tests;

pub use authorizer::{Authorizer, DefaultPolicy, ImpliedAccess};
pub use denial::{ANONYMOUS, MissingPermission};
pub use level::Level;
pub(crate) use rules::quoted_label;
pub use rules::{ConsulRules, RewrittenPolicy, Rules, RulesError};

use crate::{Caller, Str, Tenancy};

/// An ACL resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// ACL policies, roles, tokens and auth methods. This resource also governs snapshots, because
    /// snapshots contain ACL data.
    Acl,
    /// Agent endpoints, by node name.
    Agent,
    /// User events.
    Event,
    /// Intentions, by destination service.
    Intention,
    /// Keys in the KV store.
    Key,
    /// Gossip encryption keys.
    Keyring,
    /// Partition-wide mesh settings, such as exports and proxy defaults.
    Mesh,
    /// Nodes and node checks.
    Node,
    /// Cluster-wide operations: the CA, servers, partitions and namespaces.
    Operator,
    /// Cluster peerings.
    Peering,
    /// Prepared queries.
    Query,
    /// Services, their checks and their config entries.
    Service,
    /// Sessions, matched by the name of their node.
    Session,
}

/// A requested access level. `Write` includes `List`, and `List` includes `Read`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    Read,
    /// Permission to list by prefix. Applies only to keys.
    List,
    /// Permission to modify and delete.
    Write,
}

/// The resource names that a permission covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Names {
    /// The resource has no name, as with `operator`.
    Unnamed,
    /// A single name.
    One(Str),
    /// All names with this prefix.
    Prefix(Str),
    /// At least one name.
    Any,
    /// Every possible name.
    Every,
}

/// An ACL permission, such as `service:read` on `web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Permission {
    pub resource: Resource,
    pub access: Access,
    pub names: Names,
    pub tenancy: Tenancy,
}

/// The authorization that a request requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Required {
    /// No permission is required. List results are still filtered by the caller's ACLs.
    Nothing,
    /// A single permission.
    Permission(Permission),
    /// Every requirement in the list must be met.
    All(Vec<Self>),
    /// At least one requirement in the list must be met.
    Any(Vec<Self>),
    /// Wraps a requirement so that a denial does not name the missing permission, which could
    /// reveal that a resource exists.
    Concealed(Box<Self>),
    /// The caller must be an agent or server of this cluster.
    AgentOnly,
    /// The caller must be a server of this cluster. No ACL permission suffices.
    ServerOnly,
}

impl Permission {
    /// Requires `access` to the resource called `name`.
    pub fn named(resource: Resource, access: Access, tenancy: &Tenancy, name: &Str) -> Required {
        Self::required(resource, access, tenancy, Names::One(name.clone()))
    }

    /// Requires `access` to an unnamed resource.
    pub fn unnamed(resource: Resource, access: Access, tenancy: &Tenancy) -> Required {
        Self::required(resource, access, tenancy, Names::Unnamed)
    }

    /// Requires `access` to all names that start with `prefix`.
    pub fn prefixed(
        resource: Resource,
        access: Access,
        tenancy: &Tenancy,
        prefix: &Str,
    ) -> Required {
        Self::required(resource, access, tenancy, Names::Prefix(prefix.clone()))
    }

    fn required(resource: Resource, access: Access, tenancy: &Tenancy, names: Names) -> Required {
        Required::Permission(Self { resource, access, names, tenancy: tenancy.clone() })
    }
}

impl Required {
    /// Checks the requirement for `caller`, using `allows` to decide each permission. Servers are
    /// always authorized.
    ///
    /// # Errors
    /// Returns the missing permission.
    pub fn check(
        &self,
        caller: &Caller,
        allows: &dyn Fn(&Permission) -> bool,
    ) -> Result<(), MissingPermission> {
        if *caller == Caller::Server {
            return Ok(());
        }
        let require =
            |condition: bool| if condition { Ok(()) } else { Err(MissingPermission::Unnamed) };
        match self {
            Self::Nothing => Ok(()),
            Self::Permission(permission) if allows(permission) => Ok(()),
            Self::Permission(permission) => Err(MissingPermission::Permission(permission.clone())),
            Self::All(parts) => parts.iter().try_for_each(|part| part.check(caller, allows)),
            // If every alternative fails, the last one's missing permission is reported.
            Self::Any(parts) => {
                let mut denial = MissingPermission::Unnamed;
                for part in parts {
                    match part.check(caller, allows) {
                        Ok(()) => return Ok(()),
                        Err(missing) => denial = missing,
                    }
                }
                Err(denial)
            }
            Self::Concealed(required) => {
                required.check(caller, allows).map_err(MissingPermission::concealed)
            }
            Self::AgentOnly => require(*caller == Caller::Agent),
            Self::ServerOnly => require(false),
        }
    }

    /// Returns `true` if [`Self::check`] succeeds.
    pub fn is_met(&self, caller: &Caller, allows: &dyn Fn(&Permission) -> bool) -> bool {
        self.check(caller, allows).is_ok()
    }

    /// Returns `true` if every caller meets the requirement, even one without any permission.
    pub fn is_unconditional(&self) -> bool {
        match self {
            Self::Nothing => true,
            Self::All(parts) => parts.iter().all(Self::is_unconditional),
            Self::Any(parts) => parts.iter().any(Self::is_unconditional),
            Self::Concealed(required) => required.is_unconditional(),
            Self::Permission(_) | Self::AgentOnly | Self::ServerOnly => false,
        }
    }

    /// Wraps the requirement so that a denial does not name the missing permission.
    pub fn concealed(self) -> Self {
        Self::Concealed(Box::new(self))
    }
}
