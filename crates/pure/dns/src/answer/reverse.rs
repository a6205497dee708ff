//! Reverse (PTR) lookups.

use std::net::IpAddr;

use super::{Answerer, locality::Locality};
use crate::{DomainName, Draft, Rcode, RecordData, RecordType, lookup::AddressOwner};

impl Answerer<'_> {
    /// Answers a reverse lookup with a PTR record for the node or service whose address is `ip`.
    /// Returns `None` if there is no match in the agent's partition.
    pub(crate) fn answer_reverse(
        &self,
        name: &DomainName,
        kind: RecordType,
        ip: Option<IpAddr>,
    ) -> Option<Draft> {
        let domain = self.zone.domain();
        let locality = Locality::local(&self.zone.partition);
        let pointer = match self.catalog.address_owner(&locality.scope, ip?)? {
            AddressOwner::Node(node) => self.node_name(&node, &locality.scope, domain)?,
            AddressOwner::Service { name, namespace } => {
                self.service_name(&name, &Locality { namespace, ..locality }, domain)?
            }
        };
        let mut draft = Draft::new(Rcode::NoError);
        // The PTR record is returned regardless of the requested record type, as in Consul.
        draft.answers.push(self.build_record(name, 0, RecordData::Ptr(pointer)));
        if kind == RecordType::Soa {
            draft.authorities.extend(self.soa(domain));
        }
        Some(draft)
    }
}
