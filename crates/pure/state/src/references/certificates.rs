//! The dates of the certificates that config entries, peerings and auth methods hold.

use model::{
    ConfigEntry, Scope, Tenancy,
    acl::{Access::Read, Permission, Resource},
    certificate::Validity,
    config_entry::{ApiGateway, Entries, EntryKind, InlineCertificate, JwtIssuer},
    sanitize_name,
};
use serde::{Deserialize, Serialize};
use syntax::decoder::is_spelling_of;

use super::list::{Reference, referenced_tenancy, tenancy_of};
use crate::{Key, Reader, keys::name_prefix};

/// Maximum number of certificates in a result. Those that expire first are kept.
const MAX_CERTIFICATES: usize = 1_000;
/// The settings of auth methods that hold CA certificates.
const CA_SETTINGS: [&str; 3] = ["CACert", "JWKSCACert", "OIDCDiscoveryCACert"];

/// The use of a certificate, which determines the effect of its expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateRole {
    /// A listener of an API gateway presents it.
    Served,
    /// Nothing uses it, or clients may not need it: a CA certificate in a served chain.
    Spare,
    /// The newest CA root of a peer.
    PeerRoot,
    /// The newest CA certificate with which a JWT provider or an auth method verifies a server.
    TrustedCa,
    /// The intermediate certificate with which an external CA signs.
    Signer,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StoredCertificate {
    /// A description such as `the inline-certificate "site" of the API gateway "edge"`.
    pub subject: String,
    pub role: CertificateRole,
    pub validity: Validity,
}

impl StoredCertificate {
    /// Describes the chain of `entry`, and the API gateway that serves it, if any.
    pub fn of_inline(entry: &InlineCertificate, gateway: Option<&str>) -> Vec<Self> {
        let mut subject = format!("the inline-certificate \"{}\"", sanitize_name(&entry.name));
        let mut role = CertificateRole::Spare;
        if let Some(gateway) = gateway {
            subject += &format!(" of the API gateway \"{}\"", sanitize_name(gateway));
            role = CertificateRole::Served;
        }
        let mut chain = Validity::of_pem(&entry.certificate);
        let Some(leaf) = chain.next() else { return Vec::new() };
        let issuer = chain.filter(|it| it.not_after < leaf.not_after).min_by_key(|it| it.not_after);
        let issuer = issuer.map(|validity| Self {
            subject: format!("a CA certificate in {subject}"),
            role: CertificateRole::Spare,
            validity,
        });
        [Self { subject, role, validity: leaf }].into_iter().chain(issuer).collect()
    }

    /// Describes a list of trusted certificates by the time in which any of them is valid, because
    /// such a list holds those of earlier and later rotations.
    fn of_bundle(subject: String, role: CertificateRole, pem: &str) -> Option<Self> {
        let validity = Validity::of_pem(pem).reduce(|a, b| Validity {
            not_before: a.not_before.min(b.not_before),
            not_after: a.not_after.max(b.not_after),
        })?;
        Some(Self { subject, role, validity })
    }
}

/// Returns the inline certificates that an API gateway serves. The caller has checked
/// `service:read` on the gateway, which shows their names; any of its clients sees their dates.
pub fn gateway_certificates(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    name: &str,
) -> Vec<StoredCertificate> {
    let gateway = reader.entry_as::<ApiGateway>(tenancy, name);
    let served = gateway.into_iter().flat_map(|it| served_by(reader, tenancy, it));
    served.flat_map(|entry| StoredCertificate::of_inline(entry, Some(name))).collect()
}

fn served_by<'r>(
    reader: &'r Reader<'_>,
    home: &Tenancy,
    gateway: &ApiGateway,
) -> Vec<&'r InlineCertificate> {
    let references = gateway.listeners.iter().flat_map(|it| it.tls.certificates.iter());
    let mut served: Vec<&InlineCertificate> = Vec::new();
    for to in references.filter(|it| &*it.kind == InlineCertificate::KIND) {
        let entry = reader.entry_as::<InlineCertificate>(&referenced_tenancy(home, to), &to.name);
        let new = entry.filter(|entry| !served.iter().any(|it| std::ptr::eq(*it, *entry)));
        served.extend(new);
    }
    served
}

/// Returns the certificates of the readable `entries`, and those of the peerings and auth methods
/// under `prefix` that the reader may see.
pub(super) fn stored_certificates(
    reader: &Reader<'_>,
    prefix: &Key,
    entries: &[&ConfigEntry],
    is_referenced: impl Fn(&Reference) -> bool,
) -> Vec<StoredCertificate> {
    let mut all: Vec<StoredCertificate> = Vec::new();
    let mut served: Vec<&InlineCertificate> = Vec::new();
    for entry in entries {
        let ConfigEntry::ApiGateway(gateway) = entry else { continue };
        let tenancy = tenancy_of(entry);
        let instances =
            name_prefix(&Scope::local(&tenancy.partition), &tenancy.namespace, &gateway.name);
        if reader.has_rows(&reader.store.services_by_name, &instances) {
            served.extend(served_by(reader, &tenancy, gateway));
            all.extend(gateway_certificates(reader, &tenancy, &gateway.name));
        }
    }
    for entry in entries {
        match entry {
            ConfigEntry::InlineCertificate(inline)
                if !served.iter().any(|it| std::ptr::eq(*it, inline)) =>
            {
                all.extend(StoredCertificate::of_inline(inline, None));
            }
            ConfigEntry::JwtIssuer(provider) => {
                let tenancy = Tenancy::of_partition(&tenancy_of(entry).partition);
                let name = entry.name().clone();
                let own = Reference::Entry { tenancy, kind: JwtIssuer::KIND.into(), name };
                all.extend(provider_ca(provider, is_referenced(&own)));
            }
            _ => {}
        }
    }
    let may_read = |resource, tenancy: &Tenancy| {
        reader.missing_permission(&Permission::unnamed(resource, Read, tenancy)).is_none()
    };
    for (_, bundle) in reader.range(&reader.store.trust_bundles, prefix) {
        if !may_read(Resource::Peering, &Tenancy::of_partition(&bundle.partition)) {
            reader.mark_filtered(true);
            continue;
        }
        let peering = reader.peering(&bundle.partition, &bundle.peer_name);
        if !peering.is_some_and(|row| row.peering.state.is_live()) {
            continue;
        }
        let subject = format!("the CA root of the peer \"{}\"", sanitize_name(&bundle.peer_name));
        let pem = bundle.root_pems.concat();
        all.extend(StoredCertificate::of_bundle(subject, CertificateRole::PeerRoot, &pem));
    }
    for (key, method) in reader.range(&reader.store.acl_auth_methods, prefix) {
        let Some([partition, namespace, _]) = key.parts_exact::<3>() else { continue };
        let tenancy = Tenancy { partition: partition.into(), namespace: namespace.into() };
        for (setting, value) in &method.config.0 {
            let known = CA_SETTINGS.into_iter().find(|name| is_spelling_of(setting, name));
            let Some((setting, pem)) = known.zip(value.as_str()) else { continue };
            if !may_read(Resource::Acl, &tenancy) {
                reader.mark_filtered(true);
                continue;
            }
            let name = sanitize_name(&method.name);
            let subject = format!("the {setting} of the auth method \"{name}\"");
            all.extend(StoredCertificate::of_bundle(subject, CertificateRole::TrustedCa, pem));
        }
    }
    all.sort_by_key(|it| it.validity.not_after);
    all.truncate(MAX_CERTIFICATES);
    all
}

fn provider_ca(provider: &JwtIssuer, is_used: bool) -> Option<StoredCertificate> {
    let cluster = provider.key_set.as_ref()?.remote.as_ref()?.cluster.as_ref()?;
    let trusted = cluster.tls_certificates.as_ref()?.trusted_ca.as_ref()?;
    let name = sanitize_name(&provider.name);
    let subject = format!("the TrustedCA of the jwt-provider \"{name}\"");
    let role = if is_used { CertificateRole::TrustedCa } else { CertificateRole::Spare };
    StoredCertificate::of_bundle(subject, role, &trusted.inline_string)
}
