//! The record of a host that has joined, and its ACL tokens.

use serde::{Deserialize, Serialize};

use super::{stored::JoinRole, workloads::split_service};
use crate::{NodeName, Secret, Str, Tenancy, tenancy::DEFAULT};

const MAX_NODE_NAME_BYTES: usize = 128;

/// The program that uses one of a host's ACL tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenPurpose {
    Agent,
    #[serde(rename = "DNS")]
    Dns,
    Gateway,
    /// `NAME` or `NAMESPACE/NAME`.
    Service(Str),
}

impl TokenPurpose {
    /// Returns the tenancy of the ACL token, for a host in `partition`.
    pub fn tenancy(&self, partition: &Str) -> Tenancy {
        let namespace = match self {
            Self::Service(service) => split_service(service).0,
            Self::Agent | Self::Dns | Self::Gateway => DEFAULT,
        };
        Tenancy { partition: partition.clone(), namespace: namespace.into() }
    }
}

/// One of a host's ACL tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostToken {
    pub purpose: TokenPurpose,
    #[serde(rename = "AccessorID")]
    pub accessor_id: Str,
    #[serde(rename = "SecretID")]
    pub secret_id: Secret<String>,
}

/// A row of the table of joined hosts. It reserves the name until the host is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedHost {
    pub node: NodeName,
    pub partition: Str,
    pub role: JoinRole,
    /// ID of the join token. Empty if an operator requested the host's tokens.
    pub token_id: Str,
    /// SHA-256 of the host's attempt secret. Empty if an operator requested the host's tokens.
    pub attempt_hash: Str,
    pub tokens: Vec<HostToken>,
}

/// Accepts host names. The name becomes part of ACL rules, so it must not hold their syntax.
pub fn validate_node_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
    let has_valid_ends = name.starts_with(is_alphanumeric) && name.ends_with(is_alphanumeric);
    if has_valid_ends && name.len() <= MAX_NODE_NAME_BYTES && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "invalid node name; choose one of at most {MAX_NODE_NAME_BYTES} letters, digits, '-', '_' \
         and '.' that starts and ends with a letter or a digit"
    ))
}
