//! Expands a token into its effective policies: the token's own policies, the policies of its
//! roles, and the default policies of its namespace.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    Tenancy,
    acl::{Grants, Link, Policy, Role, TemplatedPolicy},
};

use super::{ExpandedToken, read};
use crate::{Reader, keys::acl_key};

pub(super) fn expanded_token(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    accessor: &str,
) -> Option<ExpandedToken> {
    let token = read::token(reader, &acl_key(tenancy, accessor))?;
    let token_roles = token.roles.iter().filter_map(|link| read::role(reader, tenancy, &link.id));
    let mut roles: Vec<Arc<Role>> = token_roles.collect();
    let mut policies: Vec<Arc<Policy>> = Vec::new();
    let mut ids = BTreeSet::new();
    let mut add = |policy: Arc<Policy>| {
        if ids.insert(policy.id.clone()) {
            policies.push(policy);
        }
    };
    let (default_policies, default_roles) = namespace_defaults(reader, tenancy);
    for role in default_roles {
        if !roles.iter().any(|existing| existing.id == role.id) {
            roles.push(role);
        }
    }
    let role_grants = roles.iter().map(|role| (role.tenancy(), &role.grants));
    for (tenancy, grants) in [(tenancy.clone(), &token.grants)].into_iter().chain(role_grants) {
        read::linked_policies(reader, &tenancy, &grants.policies).into_iter().for_each(&mut add);
        templated_policies(grants).for_each(|template| add(Arc::new(template.policy(&tenancy))));
    }
    default_policies.into_iter().for_each(add);
    Some(ExpandedToken { token, policies, roles })
}

/// Returns the default policies and roles of a namespace. Links are resolved in that namespace
/// first, then in the default namespace.
fn namespace_defaults(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
) -> (Vec<Arc<Policy>>, Vec<Arc<Role>>) {
    let Some(namespace) = reader.namespace(tenancy) else { return Default::default() };
    let tenancies = [tenancy.clone(), Tenancy::of_partition(&tenancy.partition)];
    let policy = |link: &Link| {
        tenancies.iter().find_map(|tenancy| match &*link.id {
            "" => read::policy_by_name(reader, tenancy, &link.name),
            id => read::policy(reader, tenancy, id),
        })
    };
    let role = |link: &Link| {
        tenancies.iter().find_map(|tenancy| match &*link.id {
            "" => read::role_by_name(reader, tenancy, &link.name),
            id => read::role(reader, tenancy, id),
        })
    };
    let policies = namespace.acl_defaults("PolicyDefaults");
    let roles = namespace.acl_defaults("RoleDefaults");
    (policies.iter().filter_map(policy).collect(), roles.iter().filter_map(role).collect())
}

/// Returns the service and node identities as templated policies, followed by the explicit
/// templated policies.
fn templated_policies(grants: &Grants) -> impl Iterator<Item = TemplatedPolicy> {
    let services = grants.service_identities.iter().map(|identity| identity.template());
    let nodes = grants.node_identities.iter().map(|identity| identity.template());
    services.chain(nodes).chain(grants.templated_policies.iter().cloned())
}
