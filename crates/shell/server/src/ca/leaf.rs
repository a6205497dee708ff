//! Request and response types for signing a service's leaf certificate.

use model::{
    Tenancy, Timestamp,
    acl::{Access::Write, Permission, Required, Resource},
};
use pki::ServiceCsr;
use serde::{Deserialize, Serialize};

/// A certificate signing request. The private key stays on the requesting agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SignLeaf {
    /// PEM-encoded PKCS#10 request that identifies the service; see [`pki::generate_service_csr`].
    pub csr_pem: String,
}

/// A signed leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedLeaf {
    /// The leaf certificate and any intermediates, PEM-encoded and newline-terminated.
    pub chain_pem: String,
    /// SPIFFE ID of the service.
    pub uri: String,
    /// ID of the CA root that signed the certificate.
    pub root_id: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// Store index at the time of signing.
    pub index: u64,
}

impl SignLeaf {
    /// Returns the permissions needed to sign the CSR: `service:write` on its service. Agents are
    /// exempt, because they renew certificates on behalf of callers that were already authorized.
    pub(crate) fn required_permissions(&self) -> Required {
        match ServiceCsr::from_pem(&self.csr_pem) {
            Ok(request) => {
                let service = request.service();
                let tenancy = Tenancy {
                    partition: service.partition.clone(),
                    namespace: service.namespace.clone(),
                };
                let permission =
                    Permission::named(Resource::Service, Write, &tenancy, &service.name);
                Required::Any(vec![Required::AgentOnly, permission])
            }
            // A malformed CSR is rejected when it is signed.
            Err(_) => Required::Nothing,
        }
    }
}
