//! Leaf certificates and CA roots, as secrets whose names survive a rotation.

use std::collections::{BTreeMap, BTreeSet};

use mesh::{
    Trust,
    plan::{Identity, Plan, UpstreamTls},
};
use model::{PeerName, Str, intention::Service, peering::TrustBundle};

use super::{
    certificate::{Certificate, PEM_END},
    inputs::Inputs,
    output::Output,
};
use crate::{
    proto::{
        Any, CertificateValidationContext, DataSource, Secret, SpiffeValidator, TlsCertificate,
        TrustDomain, TypedExtensionConfig,
    },
    resource::ResourceType,
};

const SPIFFE_VALIDATOR: &str =
    "envoy.extensions.transport_sockets.tls.v3.SPIFFECertValidatorConfig";
/// Maximum total size of the subjects of a peer's roots, in bytes. Envoy lists the subjects of all
/// trust domains in its handshake, which fails for every caller if they exceed 64 KiB.
const MAX_SUBJECT_BYTES: usize = 8 << 10;

/// The names of the secrets that are available. No resource may refer to a missing secret, because
/// Envoy would wait for it. A leaf that Envoy keeps from an earlier stream counts as available.
#[derive(Debug, Default)]
pub(super) struct Secrets {
    leaves: BTreeMap<Identity, Str>,
    /// Secret names of the trust bundles, keyed by peer name. The local bundle has the empty key.
    roots: BTreeMap<PeerName, Str>,
}

impl Secrets {
    /// Renders the leaves, and the roots that verify upstreams.
    pub(super) fn render(plan: &Plan, inputs: &Inputs, output: &mut Output) -> Self {
        let mut secrets = Self::default();
        for identity in inputs.leaves.keys() {
            let mut name = format!("leaf/{}", identity_path(identity));
            // Identities that differ only in their DNS names have the same path.
            while output.resources.get(ResourceType::Secret, &name).is_some() {
                name.push('~');
            }
            secrets.leaves.insert(identity.clone(), name.into());
            secrets.render_leaf(identity, inputs, output);
        }
        let peers = plan.clusters.values().filter_map(|cluster| match &cluster.tls {
            Some(UpstreamTls::Mutual { peer, .. }) => Some(peer),
            _ => None,
        });
        for peer in peers.collect::<BTreeSet<_>>() {
            let Some(bundle) = plan.trust.upstream_bundle(peer) else { continue };
            let Some(roots) = concatenate(&valid_roots(bundle, output)) else { continue };
            let name = if peer.is_local() {
                Str::from("roots/local")
            } else {
                format!("roots/peer/{peer}").into()
            };
            let context =
                CertificateValidationContext { trusted_ca: Some(roots), ..Default::default() };
            output.add(ResourceType::Secret, &name, &validation_secret(&name, context));
            secrets.roots.insert(peer.clone(), name);
        }
        secrets
    }

    pub(super) fn render_leaf(&self, identity: &Identity, inputs: &Inputs, output: &mut Output) {
        let (Some(name), Some(Some(leaf))) =
            (self.leaves.get(identity), inputs.leaves.get(identity))
        else {
            return;
        };
        let certificate = TlsCertificate {
            certificate_chain: Some(DataSource::inline(&leaf.chain_pem)),
            private_key: Some(DataSource::inline(leaf.key_pem.expose())),
            password: None,
        };
        let tls_certificate = Some(certificate);
        let secret = Secret { name: name.to_string(), tls_certificate, validation_context: None };
        output.add(ResourceType::Secret, name, &secret);
    }

    pub(super) fn leaf(&self, identity: &Identity) -> Option<&Str> {
        self.leaves.get(identity)
    }

    pub(super) fn roots(&self, peer: &str) -> Option<&Str> {
        self.roots.get(peer)
    }
}

/// Returns a validator that accepts each trust domain only from its own roots, or `None` if there
/// is no valid root.
pub(super) fn caller_validator(trust: &Trust, output: &mut Output) -> Option<Any> {
    let mut bundles = trust.inbound_domains();
    bundles.remove("");
    let domains = bundles.into_iter().filter_map(|(name, bundle)| {
        let roots = valid_roots(&bundle, output);
        let subjects: BTreeSet<&[u8]> = roots.iter().map(|root| root.subject.as_slice()).collect();
        // The handshake gives each subject's length in two bytes.
        let size: usize = subjects.iter().map(|subject| subject.len() + 2).sum();
        if size > MAX_SUBJECT_BYTES && !name.eq_ignore_ascii_case(&trust.local.trust_domain) {
            output.warn(format!(
                "callers from trust domain {name} are rejected: the subjects of its CA roots \
                 exceed 8 KiB; the peer must remove some roots"
            ));
            return None;
        }
        Some(TrustDomain { name, trust_bundle: Some(concatenate(&roots)?) })
    });
    let validator = SpiffeValidator { trust_domains: domains.collect() };
    (!validator.trust_domains.is_empty()).then(|| Any::pack(SPIFFE_VALIDATOR, &validator))
}

/// Adds the secret that verifies the callers of `owner`, and returns its name.
pub(super) fn add_callers(owner: &str, validator: &Any, output: &mut Output) -> Str {
    output.add_shared(ResourceType::Secret, &format!("callers/{owner}"), |name| {
        let custom_validator_config = Some(TypedExtensionConfig {
            name: "envoy.tls.cert_validator.spiffe".into(),
            typed_config: Some(validator.clone()),
        });
        let context =
            CertificateValidationContext { custom_validator_config, ..Default::default() };
        validation_secret(name, context)
    })
}

pub(super) fn service_path(Service { name, tenancy }: &Service) -> String {
    format!("{}/{}/{name}", tenancy.partition, tenancy.namespace)
}

fn identity_path(identity: &Identity) -> String {
    match identity {
        Identity::Service(service) => format!("service/{}", service_path(service)),
        Identity::MeshGateway { partition } => format!("mesh-gateway/{partition}"),
        Identity::Ingress { service, .. } => format!("ingress/{}", service_path(service)),
    }
}

fn validation_secret(name: &str, context: CertificateValidationContext) -> Secret {
    Secret { name: name.into(), tls_certificate: None, validation_context: Some(context) }
}

/// Returns the certificates that parse. One that does not would make Envoy reject the whole secret,
/// and so keep trusting the previous roots.
fn valid_roots(bundle: &TrustBundle, output: &mut Output) -> Vec<Certificate> {
    let mut roots = Vec::new();
    let blocks = bundle.root_pems.iter().flat_map(|text| text.split_inclusive(PEM_END));
    for block in blocks.filter(|block| !block.trim().is_empty()) {
        match Certificate::parse(block) {
            Some(certificate) => roots.push(certificate),
            None => output.warn(format!(
                "a CA root of trust domain {} is not a valid certificate, and is ignored",
                bundle.trust_domain
            )),
        }
    }
    roots
}

fn concatenate(roots: &[Certificate]) -> Option<DataSource> {
    let text: String = roots.iter().map(|root| root.pem.as_str()).collect();
    (!text.is_empty()).then(|| DataSource::inline(text))
}
