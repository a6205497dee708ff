//! Certificates of client agents (`auto_encrypt`): CSR creation, and signing by the Connect CA.

use std::net::IpAddr;

use model::{
    Str,
    connect::{CaRoot, is_reserved_for_servers, trust_domain},
    tenancy::DEFAULT,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{
    leaf::SignError,
    service_leaf::{self, IssueError, ServiceKeyAndCsr, VerifiedCsr, alternative_names},
};

/// Host of the URI in a CSR. An agent learns the trust domain only from its certificate.
const PLACEHOLDER_TRUST_DOMAIN: &str = "11111111-2222-3333-4444-555555555555.consul";
/// Host of the URI in the first CSR of a Consul agent.
const CONSUL_PLACEHOLDER_TRUST_DOMAIN: &str = "unknown";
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

    /// Returns the URI in this agent's CSR.
    pub(crate) fn requested_uri(&self) -> String {
        self.to_uri(PLACEHOLDER_TRUST_DOMAIN)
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
        let uri = self.requested_uri();
        service_leaf::generate_csr(&uri, alternative_names(dns_names, addresses)?)
    }
}

/// Returns `true` if `requested` is a form in which the agent with the URI `approved` asks for its
/// identity. A new agent does not know the trust domain, and Consul escapes fewer characters.
pub(crate) fn is_request_for(requested: &str, approved: &str) -> bool {
    let Some(id) = AgentId::parse(approved) else { return false };
    let [found, own] = [requested, approved].map(|uri| uri.split('/').nth(2).unwrap_or_default());
    let hosts = [own, PLACEHOLDER_TRUST_DOMAIN, CONSUL_PLACEHOLDER_TRUST_DOMAIN];
    hosts.contains(&found) && AgentId::parse(requested) == Some(id)
}

/// A client agent's CSR whose signature has been verified.
#[derive(Clone, Debug)]
pub struct AgentCsr {
    /// The requested identity. The caller must authorize the sender for this node.
    pub id: AgentId,
    pub(crate) request: VerifiedCsr,
}

impl AgentCsr {
    /// Returns `None` unless the request identifies a client agent.
    pub(crate) fn from_verified(request: &VerifiedCsr) -> Option<Self> {
        Some(Self { id: AgentId::parse(&request.uri)?, request: request.clone() })
    }

    /// Returns `true` if the request has no name besides `localhost` and loopback addresses.
    pub fn names_only_loopback(&self) -> bool {
        self.request.dns_names.iter().all(|name| name == "localhost")
            && self.request.addresses.iter().all(IpAddr::is_loopback)
    }

    pub(crate) fn approve(
        &self,
        root: &CaRoot,
        datacenter: &str,
        now: u64,
    ) -> Result<VerifiedCsr, IssueError> {
        let Self { id, request } = self;
        service_leaf::check_issuer(root, &id.datacenter, datacenter, now)?;
        if request.dns_names.len() + request.addresses.len() > MAX_NAMES {
            return Err(IssueError::TooManyNames { limit: MAX_NAMES });
        }
        let host = trust_domain(&root.external_trust_domain);
        let is_reserved = |name: &&String| is_reserved_for_servers(name, datacenter, &host);
        if let Some(name) = request.dns_names.iter().find(is_reserved) {
            return Err(IssueError::ReservedName(name.chars().take(255).collect()));
        }
        Ok(VerifiedCsr { uri: id.to_uri(&host), ..request.clone() })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::connect::CaSettings;
    use proptest::prelude::*;

    use super::*;
    use crate::{LeafCsr, ServiceLeaf, new_root};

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
