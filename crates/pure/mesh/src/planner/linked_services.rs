//! Finds the services that terminating gateways link, for all clusters of a plan.

use std::{cell::RefCell, collections::BTreeMap};

use model::{
    ServiceKind, ServiceName, Str, Tenancy,
    mesh::{discovery_chain::ServiceId, gateway_service::gateway_service_ids},
};
use state::{
    Reader,
    query::{ConfigEntryList, NamespaceList},
};

#[derive(Default)]
pub(super) struct LinkedServices {
    /// Each partition is read once, on first use, because that visits all of its namespaces.
    by_partition: RefCell<BTreeMap<Str, Vec<ServiceId>>>,
}

impl LinkedServices {
    /// Returns `true` if a terminating gateway links the service, regardless of ACLs.
    pub(super) fn contains(
        &self,
        reader: &Reader<'_>,
        tenancy: &Tenancy,
        name: &ServiceName,
    ) -> bool {
        let mut by_partition = self.by_partition.borrow_mut();
        let listed: &[ServiceId] = by_partition
            .entry(tenancy.partition.clone())
            .or_insert_with(|| read_listed(reader, &tenancy.partition));
        let in_namespace = || listed.iter().filter(|it| it.tenancy == *tenancy);
        if in_namespace().any(|it| it.name.matches_ascii(name)) {
            return true;
        }
        // Whether a wildcard matches depends on the service's instances.
        in_namespace().any(|it| it.name.is_wildcard())
            && reader.has_terminating_gateway(tenancy, name)
    }
}

/// Returns the names in a partition's `terminating-gateway` entries, including wildcards.
fn read_listed(reader: &Reader<'_>, partition: &Str) -> Vec<ServiceId> {
    let namespaces = reader.query_unfiltered(&NamespaceList { partition: partition.clone() });
    let entries = namespaces.iter().flat_map(|namespace| {
        let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.name.clone() };
        let kind = Str::from(ServiceKind::TerminatingGateway.as_str());
        reader.query_unfiltered(&ConfigEntryList { tenancy, kind })
    });
    entries.flat_map(|entry| gateway_service_ids(&entry)).collect()
}
