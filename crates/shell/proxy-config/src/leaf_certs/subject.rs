//! The URI and the DNS names that an identity's certificate is requested for.

use std::collections::BTreeSet;

use config::AgentConfig;
use mesh::{
    identity::service_uri,
    plan::{INGRESS_WILDCARD, Identity},
};
use model::{
    Str,
    connect::{MeshGatewayId, ServiceId},
    intention::Service,
};
use pki::{ServiceKeyAndCsr, SignError};

/// The agent's settings that appear in certificates.
#[derive(Debug)]
pub(super) struct Subjects {
    datacenter: Str,
    /// `domain` and `alt_domain`, without the final dot.
    dns_domains: Vec<String>,
}

impl Subjects {
    pub(super) fn new(config: &AgentConfig) -> Self {
        let domains = std::iter::once(&config.dns.domain).chain(&config.dns.alt_domain);
        Self {
            datacenter: config.node.datacenter.as_str().into(),
            dns_domains: domains.map(|domain| domain.trim_end_matches('.').to_owned()).collect(),
        }
    }

    pub(super) fn generate_csr(
        &self,
        identity: &Identity,
        trust_domain: &str,
    ) -> Result<ServiceKeyAndCsr, SignError> {
        let uri_of = |Service { name, tenancy }: &Service| {
            service_uri(&ServiceId {
                host: trust_domain.into(),
                partition: tenancy.partition.clone(),
                namespace: tenancy.namespace.clone(),
                datacenter: self.datacenter.clone(),
                name: name.clone().into(),
            })
        };
        match identity {
            Identity::Service(service) => pki::generate_service_csr(&uri_of(service)),
            Identity::MeshGateway { partition } => {
                let partition = partition.clone();
                let datacenter = self.datacenter.clone();
                let id = MeshGatewayId { host: trust_domain.into(), partition, datacenter };
                pki::generate_service_csr(&id.uri())
            }
            Identity::Ingress { service, dns_names } => {
                pki::generate_ingress_csr(&uri_of(service), &self.in_own_domains(dns_names))
            }
        }
    }

    /// Moves an ingress gateway's default names from `consul` to this agent's DNS domains.
    fn in_own_domains(&self, dns_names: &[Str]) -> Vec<String> {
        let mut names = BTreeSet::new();
        for name in dns_names {
            match name.strip_suffix(".consul").filter(|_| name.starts_with(INGRESS_WILDCARD)) {
                Some(prefix) => {
                    names
                        .extend(self.dns_domains.iter().map(|domain| format!("{prefix}.{domain}")));
                }
                None => names.extend([name.to_string()]),
            }
        }
        names.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_ingress_names_follow_the_dns_domains() {
        let dns_domains = vec!["corp".to_owned(), "mesh.example".to_owned()];
        let subjects = Subjects { datacenter: "dc1".into(), dns_domains };
        let names = subjects.in_own_domains(&["*.ingress.dc1.consul".into(), "a.consul".into()]);
        assert_eq!(names, ["*.ingress.dc1.corp", "*.ingress.dc1.mesh.example", "a.consul"]);
    }
}
