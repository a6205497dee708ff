//! TLS settings of an ingress gateway. Listeners and services inherit unset values from the
//! gateway.

use super::{IngressListener, IngressService};
use crate::{
    Str,
    config_entry::{mesh::tls_problem, settings::settings},
    shape::is_zero,
};

settings! {
    /// TLS settings of a gateway or listener.
    pub struct GatewayTls {
        enabled: bool as "Enabled",
        /// Fetches the certificate through SDS instead of from the mesh CA.
        sds: Option<GatewayTlsSds> as "SDS" unless "is_zero",
        /// Minimum TLS version: empty, `TLS_AUTO`, or `TLSv1_0` to `TLSv1_3`.
        min_version: Str as "TLSMinVersion" unless "is_zero",
        /// Maximum TLS version, with the same values as `min_version`.
        max_version: Str as "TLSMaxVersion" unless "is_zero",
        /// IANA cipher suite names. Applies only to TLS 1.2 and older.
        cipher_suites: Vec<Str> as "CipherSuites" unless "is_zero",
    }

    /// TLS settings of one service on a listener.
    pub struct IngressServiceTls {
        /// Certificate for the service's hosts.
        sds: Option<GatewayTlsSds> as "SDS" unless "is_zero",
    }

    /// A reference to a certificate served by a secret discovery service (SDS).
    pub struct GatewayTlsSds {
        /// Name of the SDS cluster in Envoy's bootstrap configuration.
        cluster_name: Str as "ClusterName" unless "is_zero",
        /// SDS resource name of the certificate.
        cert_resource: Str as "CertResource" unless "is_zero",
    }
}

impl GatewayTls {
    pub(super) fn problem(&self) -> Option<String> {
        tls_problem(&self.min_version, &self.max_version, &self.cipher_suites)
    }
}

/// Returns `(has_cluster_name, has_cert_resource)` for the SDS settings.
fn sds_fields_set(sds: Option<&GatewayTlsSds>) -> (bool, bool) {
    sds.map_or((false, false), |sds| (!sds.cluster_name.is_empty(), !sds.cert_resource.is_empty()))
}

/// Returns an error message if a service's effective SDS settings are incomplete.
pub(super) fn certificate_problem(
    gateway: &GatewayTls,
    listener: &IngressListener,
    service: &IngressService,
) -> Option<String> {
    let (gateway_cluster, gateway_certificate) = sds_fields_set(gateway.sds.as_ref());
    let (cluster, certificate) =
        sds_fields_set(listener.tls.as_ref().and_then(|tls| tls.sds.as_ref()));
    let (service_cluster, service_certificate) =
        sds_fields_set(service.tls.as_ref().and_then(|tls| tls.sds.as_ref()));
    let on_port = format!("listener on port {}", listener.port);
    let on_service = format!("service {:?} on {on_port}", &*service.name);
    let text = if !gateway_cluster && gateway_certificate {
        "TLS.SDS.ClusterName is required if CertResource is set".to_owned()
    } else if gateway_cluster && !gateway_certificate && !certificate {
        format!("TLS.SDS.CertResource is required if ClusterName is set for gateway ({on_port})")
    } else if cluster && !certificate {
        format!("TLS.SDS.CertResource is required if ClusterName is set for listener ({on_port})")
    } else if certificate && !cluster && !gateway_cluster {
        format!("TLS.SDS.ClusterName is required if CertResource is set ({on_port})")
    } else if service_certificate && service.hosts.is_empty() {
        format!(
            "A service specifying TLS.SDS.CertResource must have at least one item in Hosts ({on_service})"
        )
    } else if service_certificate && !service_cluster && !cluster && !gateway_cluster {
        format!("TLS.SDS.ClusterName is required if CertResource is set ({on_service})")
    } else {
        return None;
    };
    Some(text)
}
