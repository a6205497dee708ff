//! Write the objects of access control: policies, roles, auth methods and binding rules. Their IDs
//! are drawn here, and all that can be checked without the others is checked here.

use std::sync::Arc;

use model::{
    Tenancy,
    acl::{AuthMethod, BindingRule, Policy, Role},
    rights::{Access::Write, Required, Resource, Right, Rules},
};
use serde::{Deserialize, Serialize};
use state::{AclCommand, AclQuery, Answer, Command, Query, RequestId, Store};

use super::{LoginManager, drawn};
use crate::{RpcError, error::invalid, replica::Replica};

/// An object of access control to be written. Without an ID it is new.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetAclObject(pub AclObject);

/// An object of access control.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is named by its type")]
pub enum AclObject {
    Policy(Arc<Policy>),
    Role(Arc<Role>),
    AuthMethod(Arc<AuthMethod>),
    BindingRule(Arc<BindingRule>),
}

impl AclObject {
    fn tenancy(&self) -> Tenancy {
        match self {
            Self::Policy(policy) => policy.tenancy(),
            Self::Role(role) => role.tenancy(),
            Self::AuthMethod(method) => method.tenancy(),
            Self::BindingRule(rule) => rule.tenancy(),
        }
    }
}

impl SetAclObject {
    pub(crate) fn requires(&self) -> Required {
        Right::to_all(Resource::Acl, Write, &self.0.tenancy())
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

    /// Writes an object and returns it as it is stored.
    ///
    /// # Errors
    /// When it cannot be, or contradicts others.
    pub(crate) async fn set_acl_object(
        &self,
        request: RequestId,
        wanted: SetAclObject,
    ) -> Result<AclObject, RpcError> {
        self.replica.ready_soon().await?;
        let SetAclObject(object) = wanted;
        let place = object.tenancy();
        let (command, query) = match object {
            AclObject::Policy(policy) => self.policy_command(request, &policy)?,
            AclObject::Role(role) => role_command(request, &role)?,
            AclObject::AuthMethod(method) => {
                let method = AuthMethod::clone(&method);
                let query = AclQuery::AuthMethod(place, method.name.clone());
                (self.logins.auth_method_command(method).await?, query)
            }
            AclObject::BindingRule(rule) => self.logins.binding_rule_command(request, &rule)?,
        };
        self.replica.commit(request, Command::Acl(command)).await?;
        let stored = match self.replica.store().answer(&Query::Acl(query)).0 {
            Answer::AclPolicies(rows) => rows.into_iter().next().map(AclObject::Policy),
            Answer::AclRoles(rows) => rows.into_iter().next().map(AclObject::Role),
            Answer::AclAuthMethods(rows) => rows.into_iter().next().map(AclObject::AuthMethod),
            Answer::AclBindingRules(rows) => rows.into_iter().next().map(AclObject::BindingRule),
            _ => None,
        };
        stored.ok_or_else(|| RpcError::Conflict("it was deleted again at once".to_owned()))
    }

    fn policy_command(
        &self,
        request: RequestId,
        policy: &Policy,
    ) -> Result<(AclCommand, AclQuery), RpcError> {
        policy.validate().map_err(invalid)?;
        let (id, create) = drawn(&policy.id, request, "Policy ID invalid UUID")?;
        if policy.is_builtin() {
            check_builtin(policy, &self.replica.store())?;
        }
        Rules::parse_in(&policy.rules, &policy.tenancy()).map_err(invalid)?;
        let query = AclQuery::Policy(policy.tenancy(), id.clone());
        let policy = Policy { id, ..policy.clone() };
        Ok((AclCommand::PolicyPut { policy, create }, query))
    }
}

fn role_command(request: RequestId, role: &Role) -> Result<(AclCommand, AclQuery), RpcError> {
    let (id, create) = drawn(&role.id, request, "Role ID invalid UUID")?;
    let role = Role { id, ..role.clone() }.normalised().map_err(invalid)?;
    let query = AclQuery::Role(role.tenancy(), role.id.clone());
    Ok((AclCommand::RolePut { role, create }, query))
}

/// Name and description of a built-in policy may be changed, and nothing else.
fn check_builtin(policy: &Policy, store: &Store) -> Result<(), RpcError> {
    let query = Query::Acl(AclQuery::Policy(policy.tenancy(), policy.id.clone()));
    let Answer::AclPolicies(stored) = store.answer(&query).0 else { return Ok(()) };
    let Some(stored) = stored.first() else { return Ok(()) };
    let refused =
        |what: &str| Err(RpcError::InvalidRequest(format!("Changing the {what} is not permitted")));
    if !policy.datacenters.is_empty() {
        return refused(&format!("Datacenters of the {} policy", stored.name));
    }
    if policy.rules != stored.rules {
        return refused(&format!("Rules for the builtin {} policy", stored.name));
    }
    Ok(())
}
