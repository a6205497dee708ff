//! The `ACL` methods.

mod objects;
mod request;
mod resolve;
mod tokens;

use crate::method::{Method, methods};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Read "ACL.Authorize" => tokens::authorize,
    Read "ACL.BootstrapTokens" => tokens::bootstrap,
    Read "ACL.ReplicationStatus" => tokens::replication_status,
    Write "ACL.Login" => tokens::log_in,
    Write "ACL.Logout" => tokens::log_out,
    Read "ACL.TokenRead" => tokens::read,
    Read "ACL.TokenList" => tokens::list,
    Write "ACL.TokenSet" => tokens::set,
    Write "ACL.TokenClone" => tokens::clone,
    Write "ACL.TokenDelete" => tokens::delete,
    Read "ACL.PolicyResolve" => resolve::policies,
    Read "ACL.RoleResolve" => resolve::roles,
    Read "ACL.PolicyRead" => objects::read_policy,
    Read "ACL.PolicyList" => objects::list_policies,
    Write "ACL.PolicySet" => objects::set_policy,
    Write "ACL.PolicyDelete" => objects::delete_policy,
    Read "ACL.RoleRead" => objects::read_role,
    Read "ACL.RoleList" => objects::list_roles,
    Write "ACL.RoleSet" => objects::set_role,
    Write "ACL.RoleDelete" => objects::delete_role,
    Read "ACL.AuthMethodRead" => objects::read_auth_method,
    Read "ACL.AuthMethodList" => objects::list_auth_methods,
    Write "ACL.AuthMethodSet" => objects::set_auth_method,
    Write "ACL.AuthMethodDelete" => objects::delete_auth_method,
    Read "ACL.BindingRuleRead" => objects::read_binding_rule,
    Read "ACL.BindingRuleList" => objects::list_binding_rules,
    Write "ACL.BindingRuleSet" => objects::set_binding_rule,
    Write "ACL.BindingRuleDelete" => objects::delete_binding_rule,
};
