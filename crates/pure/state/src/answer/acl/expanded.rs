//! All that gives a token its rights: its own links, its roles, and the defaults of its namespace.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    Tenancy,
    acl::{Grants, Link, Policy, Role, TemplatedPolicy},
};

use super::ExpandedToken;
use crate::{AclQuery, Answer, Reader, keys::acl_key};

impl Reader<'_> {
    pub(super) fn expanded_token(&self, place: &Tenancy, accessor: &str) -> Option<ExpandedToken> {
        let token = self.token(&acl_key(place, accessor)).pop()?;
        let own = token.roles.iter().flat_map(|link| self.role(place, &link.id));
        let mut roles: Vec<Arc<Role>> = own.collect();
        let mut policies: Vec<Arc<Policy>> = Vec::new();
        let mut ids = BTreeSet::new();
        let mut add = |policy: Arc<Policy>| {
            if ids.insert(policy.id.clone()) {
                policies.push(policy);
            }
        };
        let (default_policies, default_roles) = self.defaults_of(place);
        for role in default_roles {
            if !roles.iter().any(|known| known.id == role.id) {
                roles.push(role);
            }
        }
        let of_roles = roles.iter().map(|role| (role.tenancy(), &role.grants));
        for (place, grants) in [(place.clone(), &token.grants)].into_iter().chain(of_roles) {
            self.linked_policies(&place, &grants.policies).into_iter().for_each(&mut add);
            templates(grants).for_each(|template| add(Arc::new(template.policy(&place))));
        }
        default_policies.into_iter().for_each(add);
        Some(ExpandedToken { token, policies, roles })
    }

    /// What a namespace gives to each of its tokens. It is there, or in the default namespace,
    /// whose policies may speak about all others.
    fn defaults_of(&self, place: &Tenancy) -> (Vec<Arc<Policy>>, Vec<Arc<Role>>) {
        let Some(namespace) = self.namespace(place).pop() else { return Default::default() };
        let places = [place.clone(), Tenancy::of_partition(&place.partition)];
        let policy = |link: &Link| {
            places.iter().find_map(|place| {
                let place = place.clone();
                let query = match &*link.id {
                    "" => AclQuery::PolicyNamed(place, link.name.clone()),
                    _ => AclQuery::Policy(place, link.id.clone()),
                };
                let Answer::AclPolicies(mut found) = self.acl(&query) else { return None };
                found.pop()
            })
        };
        let role = |link: &Link| {
            places.iter().find_map(|place| {
                let place = place.clone();
                let query = match &*link.id {
                    "" => AclQuery::RoleNamed(place, link.name.clone()),
                    _ => AclQuery::Role(place, link.id.clone()),
                };
                let Answer::AclRoles(mut found) = self.acl(&query) else { return None };
                found.pop()
            })
        };
        let policies = namespace.acl_defaults("PolicyDefaults");
        let roles = namespace.acl_defaults("RoleDefaults");
        (policies.iter().filter_map(policy).collect(), roles.iter().filter_map(role).collect())
    }
}

/// Identities and templates alike.
fn templates(grants: &Grants) -> impl Iterator<Item = TemplatedPolicy> {
    let services = grants.service_identities.iter().map(|identity| identity.template());
    let nodes = grants.node_identities.iter().map(|identity| identity.template());
    services.chain(nodes).chain(grants.templated_policies.iter().cloned())
}
