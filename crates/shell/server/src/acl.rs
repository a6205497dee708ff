//! Server-side access control: token resolution and ACL object writes.
//!
//! [`AclResolver`] runs for every request and is read-only. The writers run as operations on the
//! leader, because they generate IDs and secrets or call identity providers, which the
//! deterministic state store must not do:
//!
//! - [`TokenWriter`] creates, updates and clones tokens, and bootstraps the first one.
//! - [`AclObjectWriter`] validates and writes policies, roles, auth methods and binding rules.
//! - [`LoginManager`] verifies a credential with its auth method and issues a token for it.
//! - [`maintenance`] is the leader task that writes built-in objects and deletes expired tokens.
//!
//! The resolver needs no explicit invalidation, because it watches the rows that the writers
//! commit.

mod fetch;
mod identities;
mod identity;
mod login;
pub(crate) mod maintenance;
mod objects;
mod provider_keys;
mod resolver;
mod rule_cache;
mod tokens;

use crate::{RpcError, replica::uuid_from_request};
use model::{Str, acl::is_uuid};
use state::RequestId;

pub use identity::Identity;
pub(crate) use identity::{check_caller_kind, token_deadline};
pub(crate) use login::LoginManager;
pub use login::{BeginOidc, LogIn, LoginCredential};
pub(crate) use objects::AclObjectWriter;
pub use objects::{AclObject, SetAclObject};
pub(crate) use resolver::{AclResolver, TokenRules};
pub(crate) use rule_cache::RuleCache;
pub(crate) use tokens::TokenWriter;
pub use tokens::{BootstrapAcl, SetToken};

/// Returns the object's ID, and `true` if the object is new. If `id` is empty, a new ID is derived
/// from the request ID, so that a retried request finds the object created by its first attempt.
fn resolve_id(id: &Str, request: RequestId, message: &str) -> Result<(Str, bool), RpcError> {
    if id.is_empty() {
        return Ok((uuid_from_request(request), true));
    }
    if is_uuid(id) {
        Ok((id.clone(), false))
    } else {
        Err(RpcError::InvalidRequest(message.to_owned()))
    }
}
