//! The origin and the ACL token of each registration, which authorize its sync to the catalog.

use model::{Secret, agent::ScopedId};

use crate::{Source, registry::Registry};

/// The party that registered a service or check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registrant {
    pub source: Source,
    pub token: Option<Secret<String>>,
}

/// The party on whose behalf anti-entropy sends a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Author {
    /// The agent, which writes its node.
    Agent,
    /// A service or check is being written.
    Registration(Registrant),
    /// A service or check is being removed. Its registrant is unknown if this process has not
    /// written it.
    Removal(Option<Registrant>),
}

/// Converts a token of a definition or a file, in which an empty string means no token.
pub(crate) fn non_empty(token: &Secret<String>) -> Option<Secret<String>> {
    (!token.expose().is_empty()).then(|| token.clone())
}

impl Registry {
    pub(crate) fn service_registrant(&self, id: &ScopedId) -> Option<Registrant> {
        let entry = self.services.get(id)?;
        Some(Registrant { source: entry.source, token: entry.token.clone() })
    }

    /// Returns the check's registrant, or that of its service if the check has no token.
    pub(crate) fn check_registrant(&self, id: &ScopedId) -> Option<Registrant> {
        let entry = self.checks.get(id)?;
        let own = Registrant { source: entry.source, token: entry.token.clone() };
        let service = || self.service_registrant(&ScopedId::from_check_service(&entry.row));
        Some(if own.token.is_some() { own } else { service().unwrap_or(own) })
    }
}
