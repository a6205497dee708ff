//! Request and response types for signing the leaf certificate of a service or client agent.

use model::{
    Tenancy, Timestamp,
    acl::{Access::Write, Permission, Required, Resource},
};
use pki::LeafCsr;
use serde::{Deserialize, Serialize};

/// A certificate signing request. The private key stays on the requesting agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SignLeaf {
    /// PEM-encoded PKCS#10 request that identifies a service or a client agent.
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
    /// The certificate of a client agent requires `node:write`.
    pub(crate) fn required_permissions(&self) -> Required {
        match LeafCsr::from_pem(&self.csr_pem) {
            Ok(LeafCsr::Agent(request)) => {
                let tenancy = Tenancy::of_partition(&request.id.partition);
                Permission::named(Resource::Node, Write, &tenancy, &request.id.node)
            }
            Ok(LeafCsr::Service(request)) => {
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
