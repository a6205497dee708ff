//! Decoders for JSON request bodies. Keys may use any spelling that Consul accepts.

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
    error::HttpError,
    request::{read_options::require_local_datacenter, tenancy::BodyTenancy},
};

/// The prefix that most endpoints use for body decoding errors.
pub(crate) const DECODE_FAILED: &str = "Request decode failed: ";

/// The datacenter, tenancy and peer fields common to catalog request bodies.
#[derive(Clone, Debug, Default)]
struct CatalogTarget {
    datacenter: model::Str,
    partition: model::Str,
    namespace: model::Str,
    peer: model::Str,
}

impl CatalogTarget {
    fn read(fields: &mut syntax::decoder::Fields<'_, '_>) -> Self {
        fields.ignore(&["Token", "CreateIndex", "ModifyIndex"]);
        Self {
            datacenter: fields.text("Datacenter"),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
            peer: fields.text("PeerName"),
        }
    }

    fn tenancy(&self) -> BodyTenancy<'_> {
        BodyTenancy::new(&self.partition, &self.namespace)
    }

    /// Rejects writes to imported data or to another datacenter.
    fn require_local(&self, verb: &str, datacenter: &str) -> Result<(), HttpError> {
        if !self.peer.is_empty() {
            let text = format!("cannot {verb} requests with PeerName in them");
            return Err(HttpError::internal(text));
        }
        require_local_datacenter(&self.datacenter, datacenter)
    }
}
