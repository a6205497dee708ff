//! A host as `consul cluster hosts` lists it.

use serde::{Deserialize, Serialize};

use super::{
    host::{JoinedHost, TokenPurpose},
    removal::{Removal, RemovalKind},
    stored::JoinRole,
};
use crate::{NodeName, Str, Timestamp, host_id::HostId};

/// A current or removed host, without secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostInfo {
    pub node: NodeName,
    #[serde(rename = "HostID")]
    pub host: Option<HostId>,
    pub role: JoinRole,
    /// IDs of the join tokens that the host used.
    pub join_tokens: Vec<Str>,
    pub services: Vec<Str>,
    pub gateway: bool,
    /// `None` for a current host.
    pub removal: Option<RemovalKind>,
    pub removed_at: Option<Timestamp>,
    /// `None` unless the host's certificates are denied.
    pub denied_until: Option<Timestamp>,
}

impl HostInfo {
    pub fn of_current(host: &JoinedHost, role: JoinRole) -> Self {
        let service = |purpose: &TokenPurpose| match purpose {
            TokenPurpose::Service(name) => Some(name.clone()),
            TokenPurpose::Agent | TokenPurpose::Dns | TokenPurpose::Gateway => None,
        };
        let mut services: Vec<_> =
            host.tokens.iter().filter_map(|it| service(&it.purpose)).collect();
        services.sort();
        services.dedup();
        Self {
            node: host.node.clone(),
            host: host.id,
            role,
            join_tokens: host.join_tokens(),
            services,
            gateway: host.tokens.iter().any(|it| it.purpose == TokenPurpose::Gateway),
            removal: None,
            removed_at: None,
            denied_until: None,
        }
    }

    pub fn of_removed(removal: &Removal) -> Self {
        Self {
            node: removal.node.clone(),
            host: Some(removal.host),
            role: if removal.server.is_some() { JoinRole::Server } else { JoinRole::Client },
            join_tokens: removal.join_tokens().cloned().collect(),
            services: removal.services.names.iter().cloned().collect(),
            gateway: false,
            removal: Some(removal.kind),
            removed_at: Some(removal.removed_at),
            denied_until: removal.is_denied.then_some(removal.denied_until),
        }
    }
}
