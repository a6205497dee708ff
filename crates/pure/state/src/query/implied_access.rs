//! Derives a token's [`ImpliedAccess`] from the store.

use model::{
    acl::{Grants, ImpliedAccess},
    join::ProposedToken,
    tenancy::DEFAULT,
};

use super::{acl::ExpandedToken, tenancy::PartitionList};
use crate::Reader;

/// Returns the access that a token has beyond its rules. The reader records the exports as
/// dependencies, so that withdrawing one has the effect of a change to a policy.
pub fn implied_access(
    reader: &Reader<'_>,
    ExpandedToken { token, policies, roles }: &ExpandedToken,
    datacenter: &str,
) -> ImpliedAccess {
    let applying = || policies.iter().filter(|policy| policy.applies_in(datacenter));
    let tenancy = token.tenancy();
    // The global policies have a rule for every service, so their tokens need not watch exports.
    let is_global = &*tenancy.partition == DEFAULT && &*tenancy.namespace == DEFAULT;
    if is_global && applying().any(|policy| policy.is_builtin()) {
        return ImpliedAccess::default();
    }
    let mut grants = roles.iter().map(|role| &role.grants).chain([&token.grants]);
    let mut implied = ImpliedAccess {
        partition: tenancy.partition,
        reads_services: ProposedToken::is_dns_token(token, datacenter),
        dials_services: grants.any(|grants| has_service_identity(grants, datacenter))
            || applying().any(|policy| ProposedToken::is_partition_gateway(token, policy)),
        ..ImpliedAccess::default()
    };
    for exporter in reader.query_unfiltered(&PartitionList) {
        if exporter.name == implied.partition {
            continue;
        }
        let names = reader.exports(&exporter.name).patterns_for_partition(&implied.partition);
        if !names.is_empty() {
            implied.exports.insert(exporter.name.clone(), names);
        }
    }
    implied
}

fn has_service_identity(grants: &Grants, datacenter: &str) -> bool {
    let identities = grants.service_identities.iter().map(|identity| identity.template());
    let mut templates = identities.chain(grants.templated_policies.iter().cloned());
    templates.any(|template| template.is_service_template() && template.applies_in(datacenter))
}
