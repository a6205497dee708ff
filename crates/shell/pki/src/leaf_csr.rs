//! The certificate signing requests that the Connect CA accepts, by the identity that they name.

use std::time::Duration;

use model::{
    Secret,
    connect::{CaRoot, SpiffeId},
    join::HostId,
};

use crate::{
    agent_leaf::AgentCsr,
    external_ca::ApprovedCsr,
    gateway_leaf::{IngressCsr, MeshGatewayCsr},
    service_leaf::{CsrError, IssueError, ServiceCsr, ServiceLeaf, VerifiedCsr, sign},
};

/// A CSR for any kind of leaf certificate that agents request.
#[derive(Clone, Debug)]
pub enum LeafCsr {
    Service(ServiceCsr),
    MeshGateway(MeshGatewayCsr),
    Ingress(IngressCsr),
    Agent(AgentCsr),
}

impl LeafCsr {
    /// # Errors
    /// Fails unless the CSR is validly signed and identifies one service, gateway or client agent.
    pub fn from_pem(csr_pem: &str) -> Result<Self, CsrError> {
        let request = VerifiedCsr::from_pem(csr_pem)?;
        if let Some(agent) = AgentCsr::from_verified(&request) {
            return Ok(Self::Agent(agent));
        }
        match SpiffeId::parse(&request.uri) {
            Some(SpiffeId::MeshGateway(id)) => {
                Ok(Self::MeshGateway(MeshGatewayCsr { id, request }))
            }
            Some(SpiffeId::Service(service)) if !request.dns_names.is_empty() => {
                Ok(Self::Ingress(IngressCsr { service, request }))
            }
            _ => ServiceCsr::from_verified(request).map(Self::Service),
        }
    }

    /// Makes `host` the subject of the certificate.
    #[must_use]
    pub fn for_host(mut self, host: Option<HostId>) -> Self {
        match &mut self {
            Self::Service(csr) => csr.host = host,
            Self::MeshGateway(MeshGatewayCsr { request, .. })
            | Self::Ingress(IngressCsr { request, .. })
            | Self::Agent(AgentCsr { request, .. }) => request.host = host,
        }
        self
    }

    /// Signs the request. The arguments are those of [`crate::issue_service_leaf`].
    ///
    /// # Errors
    /// Fails as that function does, or if the request has a DNS name that identifies servers.
    pub fn issue(
        &self,
        root: &CaRoot,
        root_key: &Secret<String>,
        datacenter: &str,
        now: u64,
        ttl: Duration,
    ) -> Result<ServiceLeaf, IssueError> {
        Ok(sign(root, root_key, &self.approve(root, datacenter, now)?.0, now, ttl)?)
    }

    /// Selects the names that the request may obtain, without signing it.
    ///
    /// # Errors
    /// Fails for the requests that [`Self::issue`] rejects.
    pub fn approve(
        &self,
        root: &CaRoot,
        datacenter: &str,
        now: u64,
    ) -> Result<ApprovedCsr, IssueError> {
        let approved = match self {
            Self::Service(csr) => csr.approve(root, datacenter, now),
            Self::MeshGateway(csr) => csr.approve(root, datacenter, now),
            Self::Ingress(csr) => csr.approve(root, datacenter, now),
            Self::Agent(csr) => csr.approve(root, datacenter, now),
        };
        approved.map(ApprovedCsr)
    }
}

#[cfg(test)]
mod tests {
    use model::connect::CaSettings;

    use super::*;
    use crate::{generate_ingress_csr, new_root};

    const NOW: u64 = 1_800_000_000;
    const GATEWAY: &str = "spiffe://c1.consul/ap/a/gateway/mesh/dc/dc1";
    const INGRESS: &str = "spiffe://c1.consul/ns/default/dc/dc1/svc/edge";

    /// Returns the alternative names of the certificate that the CSR obtains.
    fn issue(uri: &str, dns_names: &[&str]) -> Result<Vec<String>, IssueError> {
        let ca = new_root("c1", &CaSettings::default(), NOW).unwrap();
        let dns_names: Vec<String> = dns_names.iter().map(ToString::to_string).collect();
        let request = LeafCsr::from_pem(&generate_ingress_csr(uri, &dns_names).unwrap().csr_pem);
        let ttl = Duration::from_secs(3_600);
        let leaf = request.unwrap().issue(&ca.root, &ca.private_key, "dc1", NOW, ttl)?;
        let block = crate::pem::parse_blocks(&leaf.chain_pem).next().unwrap();
        let certificate = block.parse_x509().unwrap();
        let names = &certificate.subject_alternative_name().unwrap().unwrap().value.general_names;
        Ok(names.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn mesh_gateway_gets_only_its_uri_and_only_in_this_cluster() {
        assert_eq!(issue(GATEWAY, &["example.com"]).unwrap(), [format!("URI({GATEWAY})")]);
        let foreign = issue(&GATEWAY.replace("c1.", "c2."), &[]);
        assert!(matches!(foreign, Err(IssueError::TrustDomain { .. })));
        let elsewhere = issue(&GATEWAY.replace("dc1", "dc2"), &[]);
        assert!(matches!(elsewhere, Err(IssueError::Datacenter { .. })));
    }

    #[test]
    fn no_name_may_spell_another_identity() {
        let agent = "spiffe://c1.consul/agent/client/dc/dc1/id/n";
        let smuggled = format!("*.ingress.x;URI={GATEWAY}");
        for (uri, dns_name) in [
            (INGRESS, GATEWAY),
            (INGRESS, &smuggled),
            (agent, GATEWAY),
            (&format!("{INGRESS}?;URI={GATEWAY}"), "a.example"),
            (&format!("{GATEWAY}#x"), "a.example"),
        ] {
            let csr = generate_ingress_csr(uri, &[dns_name.to_owned()]).unwrap();
            let request = LeafCsr::from_pem(&csr.csr_pem);
            assert!(matches!(request, Err(CsrError::AmbiguousName(_))), "{uri} {dns_name}");
        }
    }

    #[test]
    fn ingress_gateway_gets_its_names_but_no_server_name() {
        let names = issue(INGRESS, &["*.ingress.consul", "shop.example"]).unwrap();
        assert_eq!(names[1..], ["DNSName(*.ingress.consul)", "DNSName(shop.example)"]);
        for name in ["server.dc1.consul", "server.dc1.peering.c1.consul", "*.dc1.consul"] {
            assert!(matches!(issue(INGRESS, &[name]), Err(IssueError::IngressNames { .. })));
        }
        let too_many = issue(INGRESS, &["shop.example"; 1_001]);
        assert!(matches!(too_many, Err(IssueError::IngressNames { .. })));
    }
}
