//! Rights: what a request needs. Each command, question and operation says it in an exhaustive
//! `requires`, so that a new one does not compile without.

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

/// What a right is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// Policies, roles, tokens and logins; with them whole snapshots.
    Acl,
    /// What an agent says and does of itself, by the name of its node.
    Agent,
    /// Events that users fire.
    Event,
    /// Who may call a service, by the service that is called.
    Intention,
    /// Keys of the key-value store.
    Key,
    /// The keys of gossip between agents.
    Keyring,
    /// What a whole partition shares: exports, defaults of proxies.
    Mesh,
    /// Nodes and their own checks.
    Node,
    /// The cluster as a whole: its CA, its servers, its partitions and namespaces.
    Operator,
    /// Connections with other clusters.
    Peering,
    /// Prepared queries.
    Query,
    /// Services, their checks and their settings.
    Service,
    /// Sessions, by the name of their node.
    Session,
}

/// How far a right reaches. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    /// Looking at it.
    Read,
    /// Listing what is below it; only keys know it.
    List,
    /// Changing and deleting it, and looking at it.
    Write,
}

/// The names that a right is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Names {
    /// The resource has none.
    Unnamed,
    /// One.
    One(Str),
    /// All that begin with this.
    Below(Str),
    /// Any one, whichever.
    Any,
    /// Each one that there is or could be.
    Every,
}

/// One right.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Right {
    /// What it is about.
    pub resource: Resource,
    /// How far it reaches.
    pub access: Access,
    /// Which of them.
    pub names: Names,
    /// Where they are.
    pub tenancy: Tenancy,
}

/// What a request needs to be carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Required {
    /// Everybody may send it. Of a list, that is: rows that the caller may not see are left out.
    Nothing,
    /// This right.
    Right(Right),
    /// All of these.
    All(Vec<Self>),
    /// One of these.
    Any(Vec<Self>),
    /// This, but a refusal does not say which right is lacking: it would tell what there is.
    Quietly(Box<Self>),
    /// To be an agent of this cluster, or a server.
    Agency,
    /// To be a server of this cluster: no right is enough.
    Duty,
}

impl Right {
    /// A right to something that has a name.
    pub fn to(resource: Resource, access: Access, tenancy: &Tenancy, name: &Str) -> Required {
        Self::of(resource, access, tenancy, Names::One(name.clone()))
    }

    /// A right to something without a name.
    pub fn to_all(resource: Resource, access: Access, tenancy: &Tenancy) -> Required {
        Self::of(resource, access, tenancy, Names::Unnamed)
    }

    /// A right to everything whose name begins with `prefix`.
    pub fn below(resource: Resource, access: Access, tenancy: &Tenancy, prefix: &Str) -> Required {
        Self::of(resource, access, tenancy, Names::Below(prefix.clone()))
    }

    fn of(resource: Resource, access: Access, tenancy: &Tenancy, names: Names) -> Required {
        Required::Right(Self { resource, access, names, tenancy: tenancy.clone() })
    }
}

impl Required {
    /// Finds out whether `caller` may send the request. Servers may do all; others what `allows`
    /// says of each right.
    ///
    /// # Errors
    /// What the caller lacks.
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
            // The last alternative is the one that is named.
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

    /// Whether [`Self::check`] finds nothing lacking.
    pub fn is_met(&self, caller: &Caller, allows: &dyn Fn(&Right) -> bool) -> bool {
        self.check(caller, allows).is_ok()
    }

    /// The same, without a word in a refusal about which right is lacking.
    pub fn quietly(self) -> Self {
        Self::Quietly(Box::new(self))
    }
}
