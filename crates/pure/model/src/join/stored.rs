//! A join token as the operator requests it, and as the servers store and list it.

use std::fmt;

use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use super::workloads::Workloads;
use crate::{Str, Timestamp, tenancy::DEFAULT};

/// Maximum number of stored join tokens in one partition.
pub const MAX_JOIN_TOKENS: usize = 1_024;

const DEFAULT_TTL: GoDuration = GoDuration::from_secs(3_600);
const MIN_TTL: GoDuration = GoDuration::from_secs(1);
const MAX_TTL: GoDuration = GoDuration::from_secs(30 * 24 * 3_600);
const MAX_USES: u32 = 10_000;
const MAX_DESCRIPTION_BYTES: usize = 256;

/// The kind of agent that a token admits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JoinRole {
    #[default]
    Client,
    Server,
}

impl fmt::Display for JoinRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Server { "server" } else { "client" })
    }
}

/// A request for a new join token. Unknown fields are rejected, so that a misspelled `TTL` or
/// `Uses` does not silently take its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct JoinTokenSpec {
    pub role: JoinRole,
    pub description: Str,
    /// A duration such as `30m`. One hour if absent.
    #[serde(rename = "TTL")]
    pub ttl: Option<String>,
    /// Number of hosts that may join. One if absent.
    pub uses: Option<u32>,
    /// The services that a joined host may run, each as `NAME` or `NAMESPACE/NAME`.
    pub services: Vec<Str>,
    pub gateway: bool,
}

impl JoinTokenSpec {
    pub fn workloads(&self) -> Workloads {
        Workloads { services: self.services.clone(), gateway: self.gateway }
    }

    /// Validates the request, and returns the token that it describes.
    pub fn build(&self, id: Str, partition: Str, now: Timestamp) -> Result<JoinTokenInfo, String> {
        let ttl = self.ttl.as_deref().map_or(Some(DEFAULT_TTL), |text| text.parse().ok());
        let Some(ttl) = ttl.filter(|ttl| (MIN_TTL..=MAX_TTL).contains(ttl)) else {
            return Err("invalid TTL; give a duration from 1s to 720h, such as 30m".to_owned());
        };
        let uses = self.uses.unwrap_or(1);
        if !(1..=MAX_USES).contains(&uses) {
            return Err(format!("invalid number of uses; give a number from 1 to {MAX_USES}"));
        }
        let description = self.description.clone();
        if description.len() > MAX_DESCRIPTION_BYTES || description.contains(char::is_control) {
            return Err(format!(
                "invalid description; write one line of at most {MAX_DESCRIPTION_BYTES} bytes"
            ));
        }
        if self.role == JoinRole::Server && &*partition != DEFAULT {
            return Err("servers belong to the default partition; omit the partition".to_owned());
        }
        let Workloads { services, gateway } = self.workloads().normalized()?;
        Ok(JoinTokenInfo {
            id,
            role: self.role,
            partition,
            description,
            services,
            gateway,
            uses,
            used: 0,
            revoked: false,
            create_time: now,
            expiration_time: Timestamp(now.0.saturating_add(ttl.0)),
        })
    }
}

/// The public part of a stored token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct JoinTokenInfo {
    #[serde(rename = "ID")]
    pub id: Str,
    pub role: JoinRole,
    pub partition: Str,
    pub description: Str,
    pub services: Vec<Str>,
    pub gateway: bool,
    /// Number of hosts that may join in total.
    pub uses: u32,
    pub used: u32,
    pub revoked: bool,
    pub create_time: Timestamp,
    pub expiration_time: Timestamp,
}

/// The state of a token. Only an active token admits another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinTokenStatus {
    Active,
    Used,
    Expired,
    Revoked,
}

impl JoinTokenStatus {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Used => "used",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
        }
    }
}

impl JoinTokenInfo {
    /// The description that marks the tokens of `consul cluster init`. It is a stored format: a
    /// token has no other field that records its origin.
    pub const INIT_MARKER: &str = "Created by consul cluster init";

    /// Returns the value of `cluster init -servers`, if that command created this token for the
    /// remaining servers.
    pub fn planned_servers(&self) -> Option<u32> {
        let is_for_first_servers =
            self.role == JoinRole::Server && &*self.description == Self::INIT_MARKER;
        is_for_first_servers.then(|| self.uses.saturating_add(1))
    }

    /// Returns `true` if `text` has the form of a join token's ID. No secret has that form.
    pub fn is_id(text: &str) -> bool {
        text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    pub fn status(&self, now: Timestamp) -> JoinTokenStatus {
        if self.revoked {
            JoinTokenStatus::Revoked
        } else if self.expiration_time <= now {
            JoinTokenStatus::Expired
        } else if self.used >= self.uses {
            JoinTokenStatus::Used
        } else {
            JoinTokenStatus::Active
        }
    }
}

/// A row of the table of join tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredJoinToken {
    pub info: JoinTokenInfo,
    /// SHA-256 of the secret, which is not stored.
    pub secret_hash: Str,
}

/// The HTTP response with a new token.
#[allow(missing_debug_implementations, reason = "the text holds the secret")]
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreatedJoinToken {
    /// Empty after a dry run.
    pub token: String,
    #[serde(flatten)]
    pub info: JoinTokenInfo,
}
