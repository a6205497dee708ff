//! Sign the certificate of a service, for the agent that made its key.

use model::{
    Tenancy, Timestamp,
    acl::{Access::Write, Required, Resource, Right},
};
use pki::ServiceRequest;
use serde::{Deserialize, Serialize};

/// A request for a certificate. The key stays where it was made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SignLeaf {
    /// PKCS#10 PEM that names the service: see [`pki::request_service`].
    pub csr_pem: String,
}

/// A service's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedLeaf {
    /// The leaf and any intermediates, PEM, newline-terminated.
    pub chain_pem: String,
    /// Whom it names.
    pub uri: String,
    /// The id of the root that signed it.
    pub root_id: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    /// Start of validity.
    pub not_before: Timestamp,
    /// End of validity.
    pub not_after: Timestamp,
    /// The index of the store when it was signed.
    pub index: u64,
}

impl SignLeaf {
    /// To speak for the service. An agent may: it renews what it gave to those who had the right.
    pub(crate) fn requires(&self) -> Required {
        match ServiceRequest::read(&self.csr_pem) {
            Ok(request) => {
                let service = request.service();
                let tenancy = Tenancy {
                    partition: service.partition.clone(),
                    namespace: service.namespace.clone(),
                };
                let right = Right::to(Resource::Service, Write, &tenancy, &service.name);
                Required::Any(vec![Required::Agency, right])
            }
            // Nobody gets a certificate for it.
            Err(_) => Required::Nothing,
        }
    }
}
