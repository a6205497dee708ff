//! Certificates of mesh gateways and ingress gateways, signed by the Connect CA.

use model::connect::{CaRoot, MeshGatewayId, ServiceId, is_reserved_for_servers};

use crate::service_leaf::{IssueError, VerifiedCsr, check_issuer, check_trust_domain};

/// Limit for the DNS names of an ingress gateway's certificate.
const MAX_INGRESS_NAMES: usize = 1_000;

/// A mesh gateway's CSR whose signature has been verified.
#[derive(Clone, Debug)]
pub struct MeshGatewayCsr {
    /// The requested identity. The caller must authorize the sender for this partition.
    pub id: MeshGatewayId,
    pub(crate) request: VerifiedCsr,
}

/// A CSR for a service identity with DNS names, whose signature has been verified.
#[derive(Clone, Debug)]
pub struct IngressCsr {
    /// The requested identity. The caller must authorize the sender for it, and for the names.
    pub service: ServiceId,
    pub(crate) request: VerifiedCsr,
}

impl MeshGatewayCsr {
    pub(crate) fn approve(
        &self,
        root: &CaRoot,
        datacenter: &str,
        now: u64,
    ) -> Result<VerifiedCsr, IssueError> {
        let Self { id, request } = self;
        check_trust_domain(root, &id.host)?;
        check_issuer(root, &id.datacenter, datacenter, now)?;
        Ok(VerifiedCsr { dns_names: Vec::new(), addresses: Vec::new(), ..request.clone() })
    }
}

impl IngressCsr {
    pub fn dns_names(&self) -> &[String] {
        &self.request.dns_names
    }

    pub(crate) fn approve(
        &self,
        root: &CaRoot,
        datacenter: &str,
        now: u64,
    ) -> Result<VerifiedCsr, IssueError> {
        let Self { service, request } = self;
        check_trust_domain(root, &service.host)?;
        check_issuer(root, &service.datacenter, datacenter, now)?;
        let is_reserved = |name: &String| is_reserved_for_servers(name, datacenter, &service.host);
        if request.dns_names.len() > MAX_INGRESS_NAMES || request.dns_names.iter().any(is_reserved)
        {
            return Err(IssueError::IngressNames { limit: MAX_INGRESS_NAMES });
        }
        Ok(VerifiedCsr { addresses: Vec::new(), ..request.clone() })
    }
}
