//! Writes policies, roles, auth methods and binding rules. This module generates IDs and performs
//! all validation that does not depend on other objects.

use std::sync::Arc;

use model::{
    Tenancy,
    acl::{
        Access::Write, AuthMethod, BindingRule, Permission, Policy, Required, Resource, Role, Rules,
    },
};
use serde::{Deserialize, Serialize};
use state::{AclCommand, Command, RequestId, Store, query};

use super::{LoginManager, resolve_id};
use crate::{RpcError, error::invalid_request, replica::Replica};

/// A request to write an ACL object. An object with an empty ID is created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetAclObject(pub AclObject);

/// Any ACL object other than a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclObject {
    Policy(Arc<Policy>),
    Role(Arc<Role>),
    AuthMethod(Arc<AuthMethod>),
    BindingRule(Arc<BindingRule>),
    /// An auth method with namespace rules. A 0.5.0 server rejects this variant, whereas it would
    /// drop the rules from the other.
    NamespacingMethod(Arc<AuthMethod>),
}

impl AclObject {
    /// Wraps an auth method in the variant that it must be sent as.
    pub fn from_auth_method(method: AuthMethod) -> Self {
        if method.namespace_rules.is_empty() {
            Self::AuthMethod(Arc::new(method))
        } else {
            Self::NamespacingMethod(Arc::new(method))
        }
    }

    fn tenancy(&self) -> Tenancy {
        match self {
            Self::Policy(policy) => policy.tenancy(),
            Self::Role(role) => role.tenancy(),
            Self::AuthMethod(method) | Self::NamespacingMethod(method) => method.tenancy(),
            Self::BindingRule(rule) => rule.tenancy(),
        }
    }
}

impl SetAclObject {
    pub(crate) fn required_permissions(&self) -> Required {
        Permission::unnamed(Resource::Acl, Write, &self.0.tenancy())
    }
}

/// Validates and commits every kind of ACL object except tokens.
#[derive(Debug)]
pub(crate) struct AclObjectWriter {
    replica: Replica,
    logins: Arc<LoginManager>,
}

impl AclObjectWriter {
    pub(crate) const fn new(replica: Replica, logins: Arc<LoginManager>) -> Self {
        Self { replica, logins }
    }

    /// Writes an object and returns it as stored.
    ///
    /// # Errors
    /// Fails if the object is invalid or conflicts with another.
    pub(crate) async fn set_acl_object(
        &self,
        request: RequestId,
        params: SetAclObject,
    ) -> Result<AclObject, RpcError> {
        self.replica.wait_ready().await?;
        let SetAclObject(object) = params;
        let tenancy = object.tenancy();
        Ok(match object {
            AclObject::Policy(policy) => AclObject::Policy(
                self.commit_and_read(request, self.build_policy_command(request, &policy)?).await?,
            ),
            AclObject::Role(role) => AclObject::Role(
                self.commit_and_read(request, build_role_command(request, &role)?).await?,
            ),
            AclObject::AuthMethod(method) | AclObject::NamespacingMethod(method) => {
                let method = AuthMethod::clone(&method);
                let query = query::AuthMethodGet { tenancy, name: method.name.clone() };
                let command = self.logins.build_auth_method_command(method).await?;
                AclObject::AuthMethod(self.commit_and_read(request, (command, query)).await?)
            }
            AclObject::BindingRule(rule) => {
                let write = self.logins.build_binding_rule_command(request, &rule)?;
                AclObject::BindingRule(self.commit_and_read(request, write).await?)
            }
        })
    }

    /// Commits a command, then reads the object that it wrote.
    async fn commit_and_read<T>(
        &self,
        request: RequestId,
        (command, query): (AclCommand, impl query::StoreQuery<Rows = Option<T>>),
    ) -> Result<T, RpcError> {
        self.replica.commit(request, Command::Acl(command)).await?;
        let stored = self.replica.store().query(&query);
        stored.ok_or_else(|| RpcError::Conflict("the object was deleted concurrently".to_owned()))
    }

    fn build_policy_command(
        &self,
        request: RequestId,
        policy: &Policy,
    ) -> Result<(AclCommand, query::PolicyGet), RpcError> {
        policy.validate().map_err(invalid_request)?;
        let (id, create) = resolve_id(&policy.id, request, "Policy ID invalid UUID")?;
        if policy.is_builtin() {
            validate_builtin_update(policy, &self.replica.store())?;
        }
        Rules::parse_in(&policy.rules, &policy.tenancy()).map_err(invalid_request)?;
        let query = query::PolicyGet { tenancy: policy.tenancy(), id: id.clone() };
        let policy = Policy { id, ..policy.clone() };
        Ok((AclCommand::PolicyPut { policy, create }, query))
    }
}

fn build_role_command(
    request: RequestId,
    role: &Role,
) -> Result<(AclCommand, query::RoleGet), RpcError> {
    let (id, create) = resolve_id(&role.id, request, "Role ID invalid UUID")?;
    let role = Role { id, ..role.clone() }.normalized().map_err(invalid_request)?;
    let query = query::RoleGet { tenancy: role.tenancy(), id: role.id.clone() };
    Ok((AclCommand::RolePut { role, create }, query))
}

/// Rejects changes to the rules or datacenters of a built-in policy. Its name and description may
/// change.
fn validate_builtin_update(policy: &Policy, store: &Store) -> Result<(), RpcError> {
    let query = query::PolicyGet { tenancy: policy.tenancy(), id: policy.id.clone() };
    let Some(stored) = store.query(&query) else { return Ok(()) };
    let reject =
        |what: &str| Err(RpcError::InvalidRequest(format!("Changing the {what} is not permitted")));
    if !policy.datacenters.is_empty() {
        return reject(&format!("Datacenters of the {} policy", stored.name));
    }
    if policy.rules != stored.rules {
        return reject(&format!("Rules for the builtin {} policy", stored.name));
    }
    Ok(())
}
