//! Creating, updating and cloning tokens, and ACL bootstrap.

use std::{io, path::PathBuf, sync::Arc};

use model::{
    Secret, Str, Tenancy,
    acl::{Access::Write, Link, Permission, Required, Resource, Token, is_uuid},
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{AclApplyError, AclCommand, ApplyError, Command, RequestId, query};

use crate::{
    RpcError,
    error::invalid_request,
    replica::{Replica, uuid_from_request},
};

/// Number of tokens from `auto_config` for one node, from which a request gets the newest again.
const MAX_AUTO_CONFIG_TOKENS: usize = 4;

/// File in the data directory to which an operator writes the reset index to allow another
/// bootstrap.
const RESET_FILE: &str = "acl-bootstrap-reset";

/// A request to write a token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SetToken {
    /// Creates a token. A missing accessor ID or secret is generated.
    Create {
        token: Token,
        /// TTL of the token, in nanoseconds. If zero, the token expires only if its expiration time
        /// is set.
        ttl: i64,
    },
    /// Replaces all mutable fields of the token with this accessor ID.
    Update {
        /// The updated token. Immutable fields must be unchanged or empty.
        token: Token,
        /// TTL of the token. Must be zero, because an update cannot change a token's expiry.
        ttl: i64,
    },
    /// Creates a token with the permissions of an existing one.
    Clone {
        /// Tenancy of the source token and of the clone.
        tenancy: Tenancy,
        /// Accessor ID of the source token.
        accessor: Str,
        /// Description of the clone; if empty, that of the source token.
        description: Str,
    },
}

/// A request to create the first management token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BootstrapAcl {
    /// Secret of the new token; generated if `None`.
    pub secret: Option<Secret<String>>,
}

impl SetToken {
    pub(crate) fn required_permissions(&self) -> Required {
        let tenancy = match self {
            Self::Create { token, .. } | Self::Update { token, .. } => &token.tenancy(),
            Self::Clone { tenancy, .. } => tenancy,
        };
        Permission::unnamed(Resource::Acl, Write, tenancy)
    }
}

/// Fills in generated fields of ACL tokens, then validates and commits them.
#[derive(Clone, Debug)]
pub(crate) struct TokenWriter {
    replica: Replica,
}

impl TokenWriter {
    pub(crate) const fn new(replica: Replica) -> Self {
        Self { replica }
    }

    /// Writes a token and returns it as stored.
    ///
    /// # Errors
    /// Fails if the token is invalid or conflicts with another object.
    pub(crate) async fn set_token(
        &self,
        request: RequestId,
        params: SetToken,
    ) -> Result<Arc<Token>, RpcError> {
        self.replica.wait_ready().await?;
        let (token, create) = match params {
            SetToken::Create { token, ttl } => {
                if !token.auth_method.is_empty() {
                    let text = "AuthMethod field is disallowed outside of login";
                    return Err(RpcError::InvalidRequest(text.to_owned()));
                }
                // Only a join and a login set these, but the sender of an RPC can fill any field.
                let token = Token { host: None, by_namespace_rule: false, ..token };
                (self.populate_new_token(request, token, ttl)?, true)
            }
            SetToken::Update { token, ttl } => (self.build_updated_token(token, ttl)?, false),
            SetToken::Clone { tenancy, accessor, description } => {
                let token = self.build_cloned_token(&tenancy, &accessor, &description)?;
                (self.populate_new_token(request, token, 0)?, true)
            }
        };
        self.write_token(request, token, create).await
    }

    /// Normalizes and commits a fully populated token.
    pub(super) async fn write_token(
        &self,
        request: RequestId,
        token: Token,
        create: bool,
    ) -> Result<Arc<Token>, RpcError> {
        let token = token.normalized().map_err(invalid_request)?;
        let (tenancy, accessor) = (token.tenancy(), token.accessor_id.clone());
        let is_login = create && !token.auth_method.is_empty();
        let command = Command::Acl(AclCommand::TokenPut { token, create });
        if is_login {
            // The store rejects a login that binds no permission.
            self.replica.commit_if_effective(request, command).await?;
        } else {
            self.replica.commit(request, command).await?;
        }
        self.stored_token(&tenancy, &accessor)
    }

    /// Creates the agent token of an `auto_config` client. As in Consul, its identity may have a
    /// name that the API rejects, because host names often have dots or capital letters.
    pub(crate) async fn create_node_token(
        &self,
        request: RequestId,
        partition: &Str,
        node_name: Str,
    ) -> Result<Arc<Token>, RpcError> {
        let tenancy = Tenancy::of_partition(partition);
        let mut token = Token::new(&tenancy, "".into(), Secret::default());
        token.description = format!("Auto Config Token for Node {node_name:?}").into();
        // Deleting an older token instead could take it from a running agent.
        let store = self.replica.store();
        let mut earlier = state::join::removed_tokens(&store, partition, &(&node_name).into());
        earlier.retain(|it| it.description == token.description && it.host.is_none());
        let newest = earlier.iter().max_by_key(|it| it.create_index);
        if let Some(newest) = newest.filter(|_| earlier.len() >= MAX_AUTO_CONFIG_TOKENS) {
            return self.stored_token(&tenancy, &newest.accessor_id);
        }
        token.local = true;
        let datacenter = self.replica.options().datacenter.clone();
        token.grants.node_identities = vec![model::acl::NodeIdentity { node_name, datacenter }];
        let token = self.populate_new_token(request, token, 0)?;
        let accessor = token.accessor_id.clone();
        let command = AclCommand::TokenPut { token, create: true };
        self.replica.commit(request, Command::Acl(command)).await?;
        self.stored_token(&tenancy, &accessor)
    }

    /// Fills in a new token's missing IDs, creation time and expiry.
    pub(super) fn populate_new_token(
        &self,
        request: RequestId,
        mut token: Token,
        ttl: i64,
    ) -> Result<Token, RpcError> {
        match &*token.accessor_id {
            "" => token.accessor_id = uuid_from_request(request),
            id => Token::check_id("AccessorID", id).map_err(invalid_request)?,
        }
        match &**token.secret_id.expose() {
            "" => token.secret_id = new_secret(),
            id => Token::check_id("SecretID", id).map_err(invalid_request)?,
        }
        token.create_time = self.replica.cluster_time().estimate;
        let expiry = token.expiration_time.take();
        token.with_expiration(ttl, expiry).map_err(invalid_request)
    }

    fn build_updated_token(&self, token: Token, ttl: i64) -> Result<Token, RpcError> {
        let reject = |text: String| Err(RpcError::InvalidRequest(text));
        let accessor = &token.accessor_id;
        if !is_uuid(accessor) {
            return reject("AccessorID is not a valid UUID".to_owned());
        }
        let stored = self
            .replica
            .store()
            .acl_token_by_accessor(accessor, self.replica.cluster_time().estimate);
        let stored = stored.filter(|stored| stored.tenancy() == token.tenancy());
        let Some(stored) = stored else {
            return reject(format!("Cannot find token {accessor:?}"));
        };
        let secret = token.secret_id.expose();
        if !secret.is_empty() && !stored.secret_id.constant_time_eq(&token.secret_id) {
            return reject("Changing a token's SecretID is not permitted".to_owned());
        }
        if token.local != stored.local {
            return reject(format!("Cannot toggle local mode of {accessor}"));
        }
        if !token.auth_method.is_empty()
            && !token.auth_method.eq_ignore_ascii_case(&stored.auth_method)
        {
            return reject(format!("Cannot change AuthMethod of {accessor}"));
        }
        let is_same_expiry =
            token.expiration_time.is_none_or(|expiry| Some(expiry) == stored.expiration_time);
        if ttl != 0 || !is_same_expiry {
            return reject(format!("Cannot change expiration time of {accessor}"));
        }
        let Token { name, description, grants, roles, .. } = token;
        Ok(Token { name, description, grants, roles, ..Token::clone(&stored) })
    }

    fn build_cloned_token(
        &self,
        tenancy: &Tenancy,
        accessor: &str,
        description: &Str,
    ) -> Result<Token, RpcError> {
        let stored = self.stored_token(tenancy, accessor)?;
        if stored.is_expired(self.replica.cluster_time().estimate) {
            return Err(token_not_found());
        }
        if !stored.auth_method.is_empty() {
            let text = "Cannot clone a token created from an auth method";
            return Err(RpcError::InvalidRequest(text.to_owned()));
        }
        let description = if description.is_empty() { &stored.description } else { description };
        Ok(Token {
            accessor_id: "".into(),
            secret_id: Secret::default(),
            description: description.clone(),
            host: None,
            ..Token::clone(&stored)
        })
    }

    /// Returns the token that an earlier attempt of this request created in `tenancy`, or through
    /// a namespace rule of an auth method there.
    pub(super) fn created_by(
        &self,
        request: RequestId,
        tenancy: &Tenancy,
    ) -> Result<Option<Arc<Token>>, RpcError> {
        let stored = || {
            let accessor = uuid_from_request(request);
            let now = self.replica.cluster_time().estimate;
            let token = self.replica.store().acl_token_by_accessor(&accessor, now);
            let token = token.filter(|it| *it.auth_method_namespace() == *tenancy.namespace);
            let namespace = token.ok_or_else(token_not_found)?.namespace.clone();
            let partition = tenancy.partition.clone();
            self.stored_token(&Tenancy { partition, namespace }, &accessor)
        };
        self.replica.is_applied(request)?.then(stored).transpose()
    }

    fn stored_token(&self, tenancy: &Tenancy, accessor: &str) -> Result<Arc<Token>, RpcError> {
        let query = query::TokenGet { tenancy: tenancy.clone(), accessor: accessor.into() };
        self.replica.store().query(&query).ok_or_else(token_not_found)
    }

    /// Creates the first management token. Bootstrapping again requires the reset file in the
    /// leader's data directory.
    ///
    /// # Errors
    /// Fails with the reset index if ACLs are already bootstrapped.
    pub(crate) async fn bootstrap_acl(
        &self,
        request: RequestId,
        params: BootstrapAcl,
    ) -> Result<Arc<Token>, RpcError> {
        self.replica.wait_ready().await?;
        if let Some(token) = self.created_by(request, &Tenancy::default())? {
            return Ok(token);
        }
        if self.replica.options().acl.initial_management.is_some()
            && !self.replica.store().acl_is_bootstrapped()
        {
            // The leader is about to write the configured token, and a bootstrap must not race with
            // that write.
            let text = "Permission denied: acl.tokens.initial_management is configured; use that token instead of bootstrapping";
            return Err(RpcError::PermissionDenied(text.to_owned()));
        }
        if crate::agent_ca::awaiting_bootstrap(&self.replica).is_some() {
            let text = "Permission denied: use the management token that `consul cluster init` \
                        has saved instead of bootstrapping";
            return Err(RpcError::PermissionDenied(text.to_owned()));
        }
        let secret = match params.secret {
            None => new_secret(),
            Some(secret) => {
                let text = secret.expose();
                if !is_uuid(text) {
                    return Err(RpcError::InvalidRequest("uuid string is wrong length".to_owned()));
                }
                let is_taken = self
                    .replica
                    .store()
                    .acl_token(text, self.replica.cluster_time().estimate)
                    .is_some();
                if is_taken || text.starts_with(model::acl::RESERVED_ID_PREFIX) {
                    let text = "Provided token cannot be used because a token with that secret already exists.";
                    return Err(RpcError::InvalidRequest(text.to_owned()));
                }
                secret
            }
        };
        let mut token = Token::new(&Tenancy::default(), uuid_from_request(request), secret);
        token.description = "Bootstrap Token (Global Management)".into();
        token.grants.policies = vec![management_policy_link()];
        token.create_time = self.replica.cluster_time().estimate;
        let accessor = token.accessor_id.clone();
        self.wait_for_management_policy().await?;
        let reset = self.take_reset_index().await?;
        let command = Command::Acl(AclCommand::Bootstrap { token, reset });
        self.replica.commit_if_effective(request, command).await?;
        tracing::info!(accessor = %accessor, "ACL bootstrap completed");
        self.stored_token(&Tenancy::default(), &accessor)
    }

    /// Waits until the `global-management` policy exists. The leader of a new cluster creates the
    /// policy shortly after its election.
    async fn wait_for_management_policy(&self) -> Result<(), RpcError> {
        let mut changes = self.replica.consensus().subscribe();
        let deadline = rt::now() + self.replica.options().rpc_hold_timeout;
        let query =
            query::PolicyGet { tenancy: Tenancy::default(), id: management_policy_link().id };
        let exists = || self.replica.store().query(&query).is_some();
        while !exists() {
            if !matches!(rt::timeout_at(deadline, changes.next()).await, Ok(Some(_))) {
                let text = "the built-in policies have not been created yet; try again";
                return Err(RpcError::Unavailable(text.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the reset index if an operator has written it to the data directory. The file is
    /// removed before the token is created, so that restoring a snapshot cannot re-enable
    /// bootstrap.
    async fn take_reset_index(&self) -> Result<Option<u64>, RpcError> {
        let (Some(bootstrap_index), Some(directory)) =
            (self.replica.store().acl_bootstrap_index(), self.replica.options().data_dir.clone())
        else {
            return Ok(None);
        };
        let read = rt::run_blocking(move || {
            consume_reset_file(directory.join(RESET_FILE), bootstrap_index)
        })
        .await;
        read.map_err(|error| RpcError::internal(&error))?
    }
}

fn consume_reset_file(path: PathBuf, bootstrap_index: u64) -> Result<Option<u64>, RpcError> {
    let failed = |error: io::Error| RpcError::Internal(format!("{}: {error}", path.display()));
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let Ok(written) = text.trim().parse::<u64>() else {
        return Err(RpcError::InvalidRequest(format!(
            "{} must contain only the number {bootstrap_index}",
            path.display()
        )));
    };
    if written != bootstrap_index {
        return Err(RpcError::InvalidRequest(format!(
            "Invalid bootstrap reset index (specified {written}, reset index: {bootstrap_index})"
        )));
    }
    std::fs::remove_file(&path).map_err(failed)?;
    Ok(Some(written))
}

/// Returns a link to the `global-management` policy.
pub(super) fn management_policy_link() -> Link {
    let [policy, _] = model::acl::builtin_policies();
    Link { id: policy.id, name: "".into() }
}

fn new_secret() -> Secret<String> {
    Secret::new(uuid::Uuid::new_v4().to_string())
}

fn token_not_found() -> RpcError {
    RpcError::Rejected(ApplyError::Acl(AclApplyError::NotFound))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers acl/A-44 in `tests/inventory/acl.md`: the reset file permits only one additional
    /// bootstrap.
    #[test]
    fn bootstrap_reset_file_is_consumed_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(RESET_FILE);
        let take = || consume_reset_file(path.clone(), 7).map_err(|error| error.to_string());
        assert_eq!(take(), Ok(None));
        for (text, expected) in [("6", "(specified 6, reset index: 7)"), ("x", "the number 7")] {
            std::fs::write(&path, text).unwrap();
            assert!(take().unwrap_err().contains(expected));
            assert!(path.exists(), "an invalid file is left for the operator to fix");
        }
        std::fs::write(&path, "7\n").unwrap();
        assert_eq!((take(), path.exists()), (Ok(Some(7)), false));
    }
}
