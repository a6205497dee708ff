//! `acl.tokens`: the ACL tokens that the agent itself uses.

use std::collections::BTreeMap;

use model::Secret;

use crate::read::is_enabled;
use crate::settings::Settings;

/// The kind of an agent token, which determines what the agent uses it for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AgentTokenKind {
    /// Used for HTTP requests and DNS queries that carry no token.
    Default,
    /// Used for the agent's internal operations.
    Agent,
    /// Grants operator access to the local agent even when no server is reachable.
    AgentRecovery,
    /// Used for replication from the primary datacenter.
    Replication,
    /// Used to register services and checks from configuration files.
    FileRegistration,
    /// Used for DNS queries.
    Dns,
}

/// The configured agent tokens.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentTokenConfig {
    /// Secrets of the tokens that are set.
    pub secrets: BTreeMap<AgentTokenKind, Secret<String>>,
    /// `acl.enable_token_persistence`: persists tokens set through the API across restarts.
    pub persist: bool,
}

impl AgentTokenKind {
    /// Accepted names of each token kind. The first name is the configuration key; any further
    /// names are legacy API aliases.
    const NAMES: [(Self, &[&str]); 6] = [
        (Self::Default, &["default", "acl_token"]),
        (Self::Agent, &["agent", "acl_agent_token"]),
        (Self::AgentRecovery, &["agent_recovery", "agent_master", "acl_agent_master_token"]),
        (Self::Replication, &["replication", "acl_replication_token"]),
        (Self::FileRegistration, &["config_file_service_registration"]),
        (Self::Dns, &["dns", "dns_token"]),
    ];

    /// Looks up a token by its current or legacy name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(_, names)| names.contains(&name)).map(|(token, _)| *token)
    }

    /// Returns the token's configuration key.
    pub fn as_str(self) -> &'static str {
        let entry = Self::NAMES.iter().find(|(token, _)| *token == self);
        entry.and_then(|(_, names)| names.first()).unwrap_or(&"")
    }

    pub fn all() -> impl Iterator<Item = Self> {
        Self::NAMES.iter().map(|(token, _)| *token)
    }
}

impl AgentTokenConfig {
    pub(super) fn build(settings: &Settings) -> Self {
        let secret = |token: AgentTokenKind| {
            let text = settings.text(&format!("acl.tokens.{}", token.as_str()))?;
            Some((token, Secret::new(text.to_owned())))
        };
        Self {
            secrets: AgentTokenKind::all().filter_map(secret).collect(),
            persist: is_enabled(settings, "acl.enable_token_persistence"),
        }
    }
}
