//! The TLS of an API gateway's listeners.

use model::{
    ConfigEntry,
    config_entry::{
        ApiGatewayListener, ApiGatewayTls, Entries, MeshDirectionalTls, ResourceReference,
        permissions::required_to_read,
    },
    error_phrase::NEEDS_MESH_PERMISSION,
    mesh::discovery_chain::ServiceId,
};

use crate::{
    plan::{Certificate, CertificateSource, DownstreamTls},
    planner::builder::Builder,
};

/// Returns the TLS of the listeners that share a port, or the reason to close the port.
pub(super) fn of_port(
    builder: &Builder<'_>,
    listeners: &[&ApiGatewayListener],
) -> Result<Option<DownstreamTls>, String> {
    let Some(first) = listeners.first() else { return Ok(None) };
    let settings = parameters(&first.tls);
    if let Some(other) = listeners.iter().find(|other| parameters(&other.tls) != settings) {
        return Err(format!(
            "{:?} and {:?} share its port but not their TLS settings; make those equal",
            first.name, other.name
        ));
    }
    let mut certificates = Vec::new();
    for reference in listeners.iter().flat_map(|listener| listener.tls.certificates.iter()) {
        let certificate = read_certificate(builder, reference)?;
        if !certificates.contains(&certificate) {
            certificates.push(certificate);
        }
    }
    Ok(settings.map(|parameters| {
        if certificates.is_empty() {
            DownstreamTls::Server { identity: builder.identity(), parameters }
        } else {
            DownstreamTls::Certificates { certificates, parameters }
        }
    }))
}

/// Returns the TLS parameters of a listener, or `None` if the listener has no TLS.
fn parameters(tls: &ApiGatewayTls) -> Option<MeshDirectionalTls> {
    let parameters = MeshDirectionalTls {
        tls_min_version: tls.min_version.clone(),
        tls_max_version: tls.max_version.clone(),
        cipher_suites: tls.cipher_suites.to_vec(),
    };
    let is_enabled = !tls.certificates.is_empty() || parameters != MeshDirectionalTls::default();
    is_enabled.then_some(parameters)
}

fn read_certificate(
    builder: &Builder<'_>,
    reference: &ResourceReference,
) -> Result<Certificate, String> {
    let plan = &builder.plan;
    let own = ServiceId { tenancy: plan.tenancy.clone(), name: plan.service.clone() };
    let id = reference.target(&own);
    let kind = &reference.kind;
    let subject = format!("{kind} {:?}", id.to_string());

    // Require permission to read the certificate's config entry, because the plan may reveal its
    // private key.
    let required = required_to_read(&id.tenancy, kind, &reference.name);
    if builder.reader.missing_permission(&required).is_some() {
        return Err(format!(
            "the gateway's {NEEDS_MESH_PERMISSION}read in the partition of {subject}"
        ));
    }
    let source = match builder.reader.entry(&id.tenancy, kind, &reference.name) {
        Some(ConfigEntry::InlineCertificate(entry)) => CertificateSource::Inline {
            chain: entry.certificate.clone(),
            key: entry.private_key.clone(),
        },
        Some(ConfigEntry::FileSystemCertificate(entry)) => CertificateSource::Files {
            chain: entry.certificate.clone(),
            key: entry.private_key.clone(),
        },
        _ => return Err(format!("{subject} does not exist; write that config entry")),
    };
    Ok(Certificate { name: format!("{kind}/{}/{}", id.tenancy, id.name).into(), source })
}
