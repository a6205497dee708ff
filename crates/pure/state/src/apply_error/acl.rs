//! Errors returned when applying ACL commands.

use serde::{Deserialize, Serialize};

/// The reason why an ACL command was rejected. The messages are Consul's, because clients match on
/// them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AclApplyError {
    /// The object to delete does not exist.
    #[error("ACL not found")]
    NotFound,
    /// The ACL object conflicts with stored objects, for example through a duplicate name or a link
    /// to a missing policy.
    #[error("{0}")]
    Conflict(String),
    /// The ACL system is already bootstrapped. Holds the reset index.
    #[error("Permission denied: ACL bootstrap no longer allowed (reset index: {0})")]
    Bootstrapped(u64),
    /// The token used to log out was not created by a login.
    #[error("Permission denied: token wasn't created via login")]
    #[serde(rename = "NoLogin")]
    NotLoginToken,
    /// The login would grant no permissions.
    #[error("Permission denied")]
    #[serde(rename = "NoRights")]
    NoPermissions,
}
