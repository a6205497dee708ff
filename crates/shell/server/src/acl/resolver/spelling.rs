//! Authorizes a write for the stored spellings of its names; see [`state::spelling`].

use std::cell::{Cell, RefCell};

use model::{
    Caller,
    acl::{MissingPermission, Names, Permission, Required},
};
use state::spelling::{Extent, other_spellings};

use super::AclResolver;
use crate::{Identity, RpcError};

impl AclResolver {
    /// Resolves the caller and checks its permissions.
    pub(crate) fn require(&self, caller: &Caller, required: &Required) -> Result<(), RpcError> {
        self.authorize_spellings(caller, &*self.resolve(caller)?, required, Extent::Instance)
    }

    /// Checks `required` for the names as the request spells them, and then for their other
    /// spellings in the store, because names that differ only in case refer to the same rows.
    pub(crate) fn authorize_spellings(
        &self,
        caller: &Caller,
        identity: &Identity,
        required: &Required,
        extent: Extent,
    ) -> Result<(), RpcError> {
        if identity.authorizer().is_none() || !self.replica.options().acl.enforces_name_spelling {
            return identity.authorize(caller, required);
        }
        let store = self.replica.store();
        let denied = Cell::new(None);
        // A registration requires the same permission for an instance and for each of its checks.
        let may_repeat = matches!(required, Required::All(_));
        let last_granted = RefCell::new(None::<Permission>);
        let allows = |permission: &Permission| {
            if last_granted.borrow().as_ref() == Some(permission) {
                return true;
            }
            let allows_spelling = |name| {
                let other = Permission { names: Names::One(name), ..permission.clone() };
                let is_allowed = identity.allows(&other);
                if !is_allowed {
                    denied.set(Some(other));
                }
                is_allowed
            };
            let is_granted = identity.allows(permission)
                && other_spellings(&store, permission, extent).into_iter().all(allows_spelling);
            if is_granted && may_repeat {
                *last_granted.borrow_mut() = Some(permission.clone());
            }
            is_granted
        };
        if required.is_met(caller, &allows) {
            return Ok(());
        }
        identity.authorize(caller, required)?;
        let missing =
            denied.take().map_or(MissingPermission::Unnamed, MissingPermission::Permission);
        Err(RpcError::PermissionDenied(format!(
            "{}; names are case-insensitive and this one is stored in that spelling, so grant the permission, use another name, or set acl.enforce_name_spelling = false on the servers",
            missing.message(identity.accessor())
        )))
    }
}
