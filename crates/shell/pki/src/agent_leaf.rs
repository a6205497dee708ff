//! Certificates of client agents (`auto_encrypt`): CSR creation, and signing by the Connect CA.

use std::{net::IpAddr, time::Duration};

use model::{
    Secret, Str,
    connect::{CaRoot, trust_domain},
    tenancy::DEFAULT,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rcgen::SanType;

use crate::{
    leaf::SignError,
    service_leaf::{
        self, CsrError, IssueError, ServiceCsr, ServiceKeyAndCsr, ServiceLeaf, VerifiedCsr,
    },
};

/// Host of the URI in a CSR. An agent learns the trust domain only from its certificate.
const PLACEHOLDER_TRUST_DOMAIN: &str = "11111111-2222-3333-4444-555555555555.consul";
/// Limit for the DNS names and IP addresses of one certificate together.
const MAX_NAMES: usize = 100;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// An agent identity: `spiffe://HOST[/ap/PARTITION]/agent/client/dc/DATACENTER/id/NODE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentId {
    pub partition: Str,
    pub datacenter: Str,
    pub node: Str,
}

impl AgentId {
    pub(crate) fn parse(uri: &str) -> Option<Self> {
        let segments: Vec<&str> = uri.strip_prefix("spiffe://")?.split('/').skip(1).collect();
        let (partition, datacenter, node) = match segments[..] {
            ["ap", partition, "agent", "client", "dc", dc, "id", node] => (partition, dc, node),
            ["agent", "client", "dc", dc, "id", node] => (DEFAULT, dc, node),
            _ => return None,
        };
        let decode = |segment: &str| {
            let text = percent_decode_str(segment).decode_utf8().ok()?;
            (!text.is_empty()).then(|| Str::from(&*text))
        };
        Some(Self {
            partition: decode(partition)?,
            datacenter: decode(datacenter)?,
            node: decode(node)?,
        })
    }

    fn to_uri(&self, host: &str) -> String {
        let [partition, datacenter, node] = [&self.partition, &self.datacenter, &self.node]
            .map(|segment| utf8_percent_encode(segment, ESCAPED));
        let prefix =
            if &*self.partition == DEFAULT { String::new() } else { format!("/ap/{partition}") };
        format!("spiffe://{host}{prefix}/agent/client/dc/{datacenter}/id/{node}")
    }

    /// Generates a key and a CSR for this identity and the given additional names.
    ///
    /// # Errors
    /// Fails if a name is not ASCII or key generation fails.
    pub fn generate_csr(
        &self,
        dns_names: &[String],
        addresses: &[IpAddr],
    ) -> Result<ServiceKeyAndCsr, SignError> {
        let uri = self.to_uri(PLACEHOLDER_TRUST_DOMAIN);
        service_leaf::generate_csr(&uri, alternative_names(dns_names, addresses)?)
    }
}

fn alternative_names(names: &[String], addresses: &[IpAddr]) -> Result<Vec<SanType>, SignError> {
    let names = names.iter().map(|name| Ok(SanType::DnsName(name.as_str().try_into()?)));
    names.chain(addresses.iter().map(|address| Ok(SanType::IpAddress(*address)))).collect()
}

/// A client agent's CSR whose signature has been verified.
#[derive(Clone, Debug)]
pub struct AgentCsr {
    /// The requested identity. The caller must authorize the sender for this node.
    pub id: AgentId,
    request: VerifiedCsr,
}

/// A CSR for either kind of leaf certificate that agents request.
#[derive(Clone, Debug)]
pub enum LeafCsr {
    Service(ServiceCsr),
    Agent(AgentCsr),
}

impl LeafCsr {
    /// # Errors
    /// Fails unless the CSR is validly signed and identifies one service or one client agent.
    pub fn from_pem(csr_pem: &str) -> Result<Self, CsrError> {
        let request = VerifiedCsr::from_pem(csr_pem)?;
        match AgentId::parse(&request.uri) {
            Some(id) => Ok(Self::Agent(AgentCsr { id, request })),
            None => ServiceCsr::from_verified(request).map(Self::Service),
        }
    }

    /// Signs the request. The arguments are those of [`crate::issue_service_leaf`].
    ///
    /// # Errors
    /// Fails as that function does, or if an agent requests a name that identifies servers.
    pub fn issue(
        &self,
        root: &CaRoot,
        root_key: &Secret<String>,
        datacenter: &str,
        now: u64,
        ttl: Duration,
    ) -> Result<ServiceLeaf, IssueError> {
        let AgentCsr { id, request } = match self {
            Self::Agent(agent) => agent,
            Self::Service(service) => {
                return service_leaf::issue_service_leaf(
                    root, root_key, service, datacenter, now, ttl,
                );
            }
        };
        service_leaf::check_issuer(root, &id.datacenter, datacenter, now)?;
        if request.dns_names.len() + request.addresses.len() > MAX_NAMES {
            return Err(IssueError::TooManyNames { limit: MAX_NAMES });
        }
        let host = trust_domain(&root.external_trust_domain);
        if let Some(name) = request.dns_names.iter().find(|n| is_reserved(n, datacenter, &host)) {
            return Err(IssueError::ReservedName(name.chars().take(255).collect()));
        }
        let names = alternative_names(&request.dns_names, &request.addresses)?;
        let key = &request.public_key_der;
        Ok(service_leaf::sign(root, root_key, key, &id.to_uri(&host), names, now, ttl)?)
    }
}

/// Returns `true` for a name with which an agent could pose as a server. Peers verify servers by a
/// name in the trust domain, and by this CA.
fn is_reserved(name: &str, datacenter: &str, trust_domain: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let labels: Vec<&str> = name.split('.').collect();
    name.ends_with(&trust_domain.to_ascii_lowercase())
        || matches!(labels[..], ["server" | "*", second, ..] if second.eq_ignore_ascii_case(datacenter))
}

#[cfg(test)]
mod tests {
    use model::connect::CaSettings;
    use proptest::prelude::*;

    use super::*;
    use crate::new_root;

    const CLUSTER: &str = "aaaaaaaa-1111-1111-1111-111111111111";
    const NOW: u64 = 1_800_000_000;

    fn issue(datacenter: &str, dns_name: &str) -> Result<ServiceLeaf, IssueError> {
        let ca = new_root(CLUSTER, &CaSettings::default(), NOW).unwrap();
        let id = AgentId { partition: "a".into(), datacenter: datacenter.into(), node: "n".into() };
        let csr = id.generate_csr(&[dns_name.to_owned()], &[[10, 0, 0, 1].into()]).unwrap();
        let request = LeafCsr::from_pem(&csr.csr_pem).unwrap();
        request.issue(&ca.root, &ca.private_key, "dc1", NOW, Duration::from_secs(3600))
    }

    #[test]
    fn certificate_has_trust_domain_and_requested_names() {
        let leaf = issue("dc1", "server.example").unwrap();
        assert_eq!(leaf.uri, format!("spiffe://{CLUSTER}.consul/ap/a/agent/client/dc/dc1/id/n"));
        let block = crate::pem::parse_blocks(&leaf.chain_pem).next().unwrap();
        let certificate = block.parse_x509().unwrap();
        let names = &certificate.subject_alternative_name().unwrap().unwrap().value.general_names;
        let names: Vec<String> = names.iter().skip(1).map(ToString::to_string).collect();
        assert_eq!(names, ["DNSName(server.example)", "IPAddress(0a:00:00:01)"]);
    }

    #[test]
    fn server_names_and_other_datacenters_are_rejected() {
        let peering = format!("*.dc2.peering.{}.consul.", CLUSTER.to_uppercase());
        for name in ["server.dc1.consul", "Server.DC1.example", "*.dc1.consul", &peering] {
            assert!(matches!(issue("dc1", name), Err(IssueError::ReservedName(_))), "{name}");
        }
        assert!(matches!(issue("dc2", "a"), Err(IssueError::Datacenter { .. })));
    }

    proptest! {
        #[test]
        fn identity_round_trips(partition in "default|.+", datacenter in ".+", node in ".+") {
            let [partition, datacenter, node] = [partition, datacenter, node].map(Str::from);
            let id = AgentId { partition, datacenter, node };
            prop_assert_eq!(AgentId::parse(&id.to_uri("host")), Some(id));
        }
    }
}
