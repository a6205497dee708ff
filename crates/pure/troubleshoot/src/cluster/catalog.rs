//! Finds services that are stored in several spellings, mesh gateways that are not used, and nodes
//! that a restore has kept for hosts that have not joined again.

use model::{
    Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
};
use state::{
    GatewayId, Store, awaited_nodes::unverified_nodes, gateway_verification::unverified_gateways,
    spelling::mixed_spellings,
};

use super::list_names;
use crate::report::{Code, Finding};

/// Returns the findings about the services and nodes that the caller may read.
pub fn findings(store: &Store, is_allowed: &dyn Fn(&Required) -> bool) -> Vec<Finding> {
    let may_read = |resource, tenancy: &Tenancy, name: &Str| {
        is_allowed(&Permission::named(resource, Read, tenancy, name))
    };
    let mut mixed = Vec::new();
    for (tenancy, names) in mixed_spellings(store) {
        if names.iter().all(|name| may_read(Resource::Service, &tenancy, name)) {
            mixed.push(format!("{names:?} in {}/{}", tenancy.partition, tenancy.namespace));
        }
    }
    let mut unused = Vec::new();
    for GatewayId { tenancy, service, node, id } in unverified_gateways(store) {
        let partition = Tenancy::of_partition(&tenancy.partition);
        if may_read(Resource::Service, &tenancy, service.as_shared())
            && may_read(Resource::Node, &partition, node.as_shared())
        {
            unused.push(format!("{id:?} on node {node:?} in partition {}", tenancy.partition));
        }
    }
    let mut findings = super::removed::former_peers(store, is_allowed);
    let unverified: Vec<String> = unverified_nodes(store)
        .filter(|node| {
            let partition = Tenancy::of_partition(&node.partition);
            may_read(Resource::Node, &partition, node.node.as_shared())
        })
        .map(|node| format!("{:?} in partition {}", node.node.as_str(), node.partition))
        .collect();
    if !unverified.is_empty() {
        let summary = format!("hosts of the backup are unverified: {}", list_names(&unverified));
        findings.push(Finding::new(Code::HostUnverified, summary).effect(
            "Their instances keep the backup's health, even if they are down, until the grace \
             period of the restore ends.",
        ));
    }
    if !mixed.is_empty() {
        let summary = format!("service names differ only in letter case: {}", list_names(&mixed));
        findings.push(Finding::new(Code::CatalogMixedSpelling, summary));
    }
    if !unused.is_empty() {
        let summary = format!("mesh gateways are registered but not used: {}", list_names(&unused));
        findings.push(Finding::new(Code::CatalogUnverifiedGateway, summary));
    }
    findings
}
