//! Reverse (PTR) lookups.

use std::net::IpAddr;

use super::{Answerer, locality::Locality};
use crate::{Data, DomainName, Draft, Rcode, RecordType, lookup::Known};

impl Answerer<'_> {
    /// Returns a PTR to the node or service that has the address, or `None` if none in the agent's
    /// partition does.
    pub(crate) fn reverse(
        &self,
        name: &DomainName,
        kind: RecordType,
        ip: Option<IpAddr>,
    ) -> Option<Draft> {
        let domain = self.zone.domain();
        let at = Locality::local(&self.zone.partition);
        let pointer = match self.catalog.owner_of(&at.scope, ip?)? {
            Known::Node(node) => self.node_name(&node, &at, domain)?,
            Known::Service { name, namespace } => {
                self.service_name(&name, &Locality { namespace, ..at }, domain)?
            }
        };
        let mut draft = Draft::new(Rcode::NoError);
        // Returned for any record type, as in Consul.
        draft.answers.push(self.record(name, 0, Data::Pointer(pointer)));
        if kind == RecordType::Soa {
            draft.authorities.extend(self.soa(domain));
        }
        Some(draft)
    }
}
