//! ACL permissions and their enforcement.
//!
//! A [`Right`] is an [`Access`] level on some [`Names`] of a [`Resource`]. Every command, query and
//! operation declares what it needs as a [`Required`] in an exhaustive `requires` method, so a new
//! one does not compile without a declaration.
//!
//! Policy text is parsed into [`Rules`]. The rules of all of a token's policies are merged and
//! turned into an [`Authorizer`], which decides each permission and falls back to the
//! [`DefaultPolicy`] where no rule matches. A failed check yields a [`Lack`], which formats
//! Consul's "Permission denied" message.

mod authorizer;
mod labels;
mod level;
mod place;
mod refusal;
mod rules;

#[cfg(test)]
mod tests;

pub use authorizer::{Authorizer, DefaultPolicy};
pub use level::Level;
pub use refusal::{ANONYMOUS, Lack};
pub(crate) use rules::quoted_label;
pub use rules::{Rewritten, Rules, RulesError};

use crate::{Caller, Str, Tenancy};

/// An ACL resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// Policies, roles, tokens and auth methods, and therefore also snapshots.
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
    /// Sessions, by node name.
    Session,
}

/// A requested access level. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    Read,
    /// Listing by prefix. Applies only to keys.
    List,
    /// Modification and deletion.
    Write,
}

/// The resource names that a permission covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Names {
    /// The resource is unnamed, like `operator`.
    Unnamed,
    /// A single name.
    One(Str),
    /// All names with this prefix.
    Below(Str),
    /// At least one name.
    Any,
    /// Every possible name.
    Every,
}

/// An ACL permission, such as `service:read` on `web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Right {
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
    Right(Right),
    /// All of these.
    All(Vec<Self>),
    /// At least one of these.
    Any(Vec<Self>),
    /// The inner requirement, but a denial does not name the missing permission, which could reveal
    /// what exists.
    Quietly(Box<Self>),
    /// The caller must be an agent or server of this cluster.
    Agency,
    /// The caller must be a server of this cluster. No ACL permission suffices.
    Duty,
}

impl Right {
    /// Requires `access` to the resource called `name`.
    pub fn to(resource: Resource, access: Access, tenancy: &Tenancy, name: &Str) -> Required {
        Self::of(resource, access, tenancy, Names::One(name.clone()))
    }

    /// Requires `access` to an unnamed resource.
    pub fn to_all(resource: Resource, access: Access, tenancy: &Tenancy) -> Required {
        Self::of(resource, access, tenancy, Names::Unnamed)
    }

    /// Requires `access` to all names that start with `prefix`.
    pub fn below(resource: Resource, access: Access, tenancy: &Tenancy, prefix: &Str) -> Required {
        Self::of(resource, access, tenancy, Names::Below(prefix.clone()))
    }

    fn of(resource: Resource, access: Access, tenancy: &Tenancy, names: Names) -> Required {
        Required::Right(Self { resource, access, names, tenancy: tenancy.clone() })
    }
}

impl Required {
    /// Checks the requirement for `caller`, using `allows` to decide each permission. Servers are
    /// always authorized.
    ///
    /// # Errors
    /// Returns the missing permission.
    pub fn check(&self, caller: &Caller, allows: &dyn Fn(&Right) -> bool) -> Result<(), Lack> {
        if *caller == Caller::Server {
            return Ok(());
        }
        let has = |is: bool| if is { Ok(()) } else { Err(Lack::Unnamed) };
        match self {
            Self::Nothing => Ok(()),
            Self::Right(right) if allows(right) => Ok(()),
            Self::Right(right) => Err(Lack::Right(right.clone())),
            Self::All(parts) => parts.iter().try_for_each(|part| part.check(caller, allows)),
            // A denial names the last alternative.
            Self::Any(parts) => {
                let mut lack = Lack::Unnamed;
                for part in parts {
                    match part.check(caller, allows) {
                        Ok(()) => return Ok(()),
                        Err(lacking) => lack = lacking,
                    }
                }
                Err(lack)
            }
            Self::Quietly(required) => required.check(caller, allows).map_err(|_| Lack::Unnamed),
            Self::Agency => has(*caller == Caller::Agent),
            Self::Duty => has(false),
        }
    }

    /// Returns `true` if [`Self::check`] succeeds.
    pub fn is_met(&self, caller: &Caller, allows: &dyn Fn(&Right) -> bool) -> bool {
        self.check(caller, allows).is_ok()
    }

    /// Wraps the requirement so that a denial does not name the missing permission.
    pub fn quietly(self) -> Self {
        Self::Quietly(Box::new(self))
    }
}
