//! Leaf certificates and CA roots, as secrets whose names survive a rotation.

use std::collections::{BTreeMap, BTreeSet};

use mesh::{
    Trust,
    plan::{Identity, Plan, UpstreamTls},
};
use model::{Str, intention::Service, peering::TrustBundle};

use super::{inputs::Inputs, output::Output};
use crate::{
    proto::{
        Any, CertificateValidationContext, DataSource, Secret, SpiffeValidator, TlsCertificate,
        TrustDomain, TypedExtensionConfig,
    },
    resource::ResourceType,
};

const SPIFFE_VALIDATOR: &str =
    "envoy.extensions.transport_sockets.tls.v3.SPIFFECertValidatorConfig";
const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// The names of the secrets that are available. Envoy waits for a secret that it is told to use, so
/// nothing may refer to another.
#[derive(Debug, Default)]
pub(super) struct Secrets {
    leaves: BTreeMap<Identity, Str>,
    /// By peer, which is empty for the local roots.
    roots: BTreeMap<Str, Str>,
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
            let Some(roots) = valid_roots(bundle, output) else { continue };
            let name = match peer.is_empty() {
                true => Str::from("roots/local"),
                false => format!("roots/peer/{peer}").into(),
            };
            let context =
                CertificateValidationContext { trusted_ca: Some(roots), ..Default::default() };
            output.add(ResourceType::Secret, &name, &validation_secret(&name, context));
            secrets.roots.insert(peer.clone(), name);
        }
        secrets
    }

    pub(super) fn render_leaf(&self, identity: &Identity, inputs: &Inputs, output: &mut Output) {
        let (Some(name), Some(leaf)) = (self.leaves.get(identity), inputs.leaves.get(identity))
        else {
            return;
        };
        let certificate = TlsCertificate {
            certificate_chain: Some(DataSource::inline(&leaf.chain_pem)),
            private_key: Some(DataSource::inline(leaf.key_pem.expose())),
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
    // Envoy takes one bundle for each trust domain, but each partition of a peer's cluster sends
    // its own. Only their common roots may speak for all of them.
    let mut bundles = BTreeMap::<String, TrustBundle>::new();
    for bundle in trust.inbound_bundles() {
        let common = bundles.entry(bundle.trust_domain.to_ascii_lowercase());
        let common = common.or_insert_with(|| bundle.clone());
        common.root_pems.retain(|root| bundle.root_pems.contains(root));
    }
    bundles.remove("");
    let domains = bundles.into_iter().filter_map(|(name, bundle)| {
        Some(TrustDomain { name, trust_bundle: Some(valid_roots(&bundle, output)?) })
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

/// Concatenates the certificates that parse. One that does not would make Envoy reject the whole
/// secret, and so keep trusting the previous roots.
fn valid_roots(bundle: &TrustBundle, output: &mut Output) -> Option<DataSource> {
    let mut roots = String::new();
    let blocks = bundle.root_pems.iter().flat_map(|text| text.split_inclusive(PEM_END));
    for block in blocks.filter(|block| !block.trim().is_empty()) {
        match normalize_certificate(block) {
            Some(certificate) => roots.push_str(&certificate),
            None => output.warn(format!(
                "a CA root of trust domain {} is not a valid certificate, and is ignored",
                bundle.trust_domain
            )),
        }
    }
    (!roots.is_empty()).then(|| DataSource::inline(roots))
}

/// Encodes the certificate anew, because Envoy's PEM parser is stricter about lines than ours.
fn normalize_certificate(block: &str) -> Option<String> {
    let block = pem::parse(block.get(block.rfind(PEM_BEGIN)?..)?).ok()?;
    let (rest, _) = x509_parser::parse_x509_certificate(block.contents()).ok()?;
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    let bare = pem::Pem::new(block.tag(), block.contents());
    rest.is_empty().then(|| pem::encode_config(&bare, config))
}
