//! Request bodies for the catalog: nodes, services, checks, and what they consist of. Keys may have
//! any official spelling.

pub(crate) mod acl;
pub(crate) mod coordinate;
pub(crate) mod deregistration;
pub(crate) mod health_check;
pub(crate) mod intention;
pub(crate) mod node_service;
pub(crate) mod prepared_query;
pub(crate) mod registration;
pub(crate) mod session;
pub(crate) mod tenancy;
pub(crate) mod txn;

use crate::{
    error::Failure,
    request::{read_options::require_own, tenancy::InBody},
};

/// Prefix of the error for a body that cannot be read, at most endpoints.
pub(crate) const UNDECODABLE: &str = "Request decode failed: ";

/// The fields that say where a body's rows belong; every catalog body has them.
#[derive(Clone, Debug, Default)]
struct Place {
    datacenter: model::Str,
    partition: model::Str,
    namespace: model::Str,
    peer: model::Str,
}

impl Place {
    fn read(fields: &mut syntax::decoder::Fields<'_, '_>) -> Self {
        fields.ignore(&["Token", "CreateIndex", "ModifyIndex"]);
        Self {
            datacenter: fields.text("Datacenter"),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
            peer: fields.text("PeerName"),
        }
    }

    /// The partition and namespace that the body names.
    fn names(&self) -> InBody<'_> {
        InBody::new(&self.partition, &self.namespace)
    }

    /// Only our own rows may be written; imported rows belong to their peer.
    fn require_ours(&self, verb: &str, datacenter: &str) -> Result<(), Failure> {
        if !self.peer.is_empty() {
            let text = format!("cannot {verb} requests with PeerName in them");
            return Err(Failure::internal(text));
        }
        require_own(&self.datacenter, datacenter)
    }
}
