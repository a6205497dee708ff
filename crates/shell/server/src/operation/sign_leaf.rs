//! Sign the certificate of a service, for the agent that made its key.

use model::{
    Tenancy, Timestamp,
    rights::{Access::Write, Required, Resource, Right},
};
use pki::ServiceRequest;
use serde::{Deserialize, Serialize};

use crate::{RpcError, Server, rt};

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
    pub(super) fn requires(&self) -> Required {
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

impl Server {
    /// Signs with the active root, for `LeafCertTTL`.
    ///
    /// # Errors
    /// When the request is for a service of another cluster, or cannot be read, and while too many
    /// are signed.
    pub(super) async fn sign_leaf(&self, wanted: SignLeaf) -> Result<SignedLeaf, RpcError> {
        let invalid = |error: &dyn std::fmt::Display| RpcError::InvalidRequest(error.to_string());
        let request = ServiceRequest::read(&wanted.csr_pem).map_err(|error| invalid(&error))?;
        self.ready_soon().await?;
        let ca = self.ca_soon().await?;
        let index = self.store().index();
        let _turn = self.signing().turn(ca.settings().signing_limit()).await?;
        let (datacenter, now) = (self.options().datacenter.clone(), rt::unix_millis() / 1_000);
        // On a thread for blocking work, because a signature with an RSA key takes a while.
        let signed = rt::blocking(move || {
            let root = ca.active().ok_or_else(|| "no CA root is active".to_owned())?;
            let ttl = ca.settings().leaf_cert_ttl.to_std().unwrap_or_default();
            pki::issue_service(root, &ca.private_key, &request, &datacenter, now, ttl)
                .map_err(|error| error.to_string())
        });
        let leaf = signed.await.map_err(|error| RpcError::internal(&error))?;
        let leaf = leaf.map_err(RpcError::InvalidRequest)?;
        Ok(SignedLeaf {
            chain_pem: leaf.chain_pem,
            uri: leaf.uri,
            root_id: leaf.root_id,
            serial_hex: leaf.serial_hex,
            not_before: leaf.not_before,
            not_after: leaf.not_after,
            index,
        })
    }
}
