//! TLS transport sockets.

use std::time::Duration;

use mesh::plan::{Cluster, Discovery, Plan, Protocol, UpstreamTls};
use model::{
    config_entry::MeshDirectionalTls,
    mesh::port::{ALPN_PREFIX, protocol_name},
};

use super::{matcher, secrets::Secrets};
use crate::proto::{
    self, Any, ApiConfigSource, ApiVersion, CertificateValidationContext,
    CombinedValidationContext, CommonTlsContext, ConfigSource, DataSource, DownstreamTlsContext,
    EnvoyGrpc, GrpcService, SdsSecretConfig, SubjectAltNameMatcher, TlsCertificate, TlsParameters,
    TransportSocket, UpstreamTlsContext, api_config_source::ApiType, string_matcher::MatchPattern,
    subject_alt_name_matcher::SanType, tls_parameters::TlsProtocol,
};

/// Maximum length of a server name, in bytes.
const MAX_SNI_BYTES: usize = 255;
const OPERATOR_SDS_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a caller can resume a TLS 1.2 session. It must be shorter than the hour by which
/// the denial of a removed host outlasts the host's certificates.
const SESSION_TIMEOUT: Duration = Duration::from_secs(300);

/// Cipher suites by their IANA names, which config entries use, and by Envoy's.
const CIPHER_SUITES: [(&str, &str); 14] = [
    ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "ECDHE-ECDSA-AES128-SHA"),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "ECDHE-ECDSA-AES256-SHA"),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
    ("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "ECDHE-RSA-AES128-SHA"),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
    ("TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", "ECDHE-RSA-AES256-SHA"),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"),
    ("TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"),
    ("TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
    ("TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"),
    ("TLS_RSA_WITH_AES_256_GCM_SHA384", "AES256-GCM-SHA384"),
];

/// Returns the socket of a cluster with TLS, or the reason that it cannot be secured.
pub(super) fn upstream(
    cluster: &Cluster,
    plan: &Plan,
    secrets: &Secrets,
) -> Result<Option<TransportSocket>, &'static str> {
    // An unavailable cluster has no TLS, and a reason of its own.
    let is_unavailable =
        matches!(&cluster.discovery, Discovery::Static(it) if it.endpoints.is_empty());
    let is_mutual = matches!(cluster.tls, Some(UpstreamTls::Mutual { .. }));
    if cluster.port.is_some() && !is_mutual && !is_unavailable {
        return Err("only mutual TLS can select its named port");
    }
    let Some(tls) = &cluster.tls else { return Ok(None) };
    let (context, sni) = match tls {
        UpstreamTls::Mutual { identity, peer, sni, spiffe_ids } => {
            let leaf = secrets.leaf(identity).ok_or("the proxy has no leaf certificate")?;
            let roots = secrets.roots(peer).ok_or("there is no valid CA root to verify it")?;
            if spiffe_ids.is_empty() {
                return Err("its identity is unknown");
            }
            let names = spiffe_ids.iter().map(|id| san(SanType::Uri, id, peer.is_local()));
            let validation = CombinedValidationContext {
                default_validation_context: Some(CertificateValidationContext {
                    match_typed_subject_alt_names: names.collect(),
                    ..Default::default()
                }),
                validation_context_sds_secret_config: Some(secret(roots)),
            };
            // Envoy offers the cluster's HTTP version only if this list is empty.
            let offered =
                cluster.port.as_ref().map(|it| vec![protocol_name(it), ALPN_PREFIX.into()]);
            let context = CommonTlsContext {
                alpn_protocols: offered.unwrap_or_default(),
                tls_params: Some(client_parameters(plan.tls.outgoing.as_ref())),
                tls_certificate_sds_secret_configs: vec![secret(leaf)],
                combined_validation_context: Some(validation),
                ..Default::default()
            };
            (context, sni)
        }
        UpstreamTls::Files { ca_file, cert_file, key_file, sni } => {
            (files(ca_file, cert_file, key_file, sni)?, sni)
        }
    };
    if sni.len() > MAX_SNI_BYTES || sni.contains('\0') {
        return Err("its TLS server name has a NUL or more than 255 bytes");
    }
    let context = UpstreamTlsContext { common_tls_context: Some(context), sni: sni.to_string() };
    let type_name = "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext";
    Ok(Some(socket(Any::pack(type_name, &context))))
}

fn files(ca: &str, cert: &str, key: &str, sni: &str) -> Result<CommonTlsContext, &'static str> {
    if ca.is_empty() || cert.is_empty() != key.is_empty() {
        return Err("its TLS settings need CAFile, and both or neither of CertFile and KeyFile");
    }
    let certificate = (!cert.is_empty()).then(|| TlsCertificate {
        certificate_chain: Some(DataSource::file(cert)),
        private_key: Some(DataSource::file(key)),
        password: None,
    });
    let kinds = [SanType::Uri, SanType::Dns, SanType::Email, SanType::IpAddress];
    let names = kinds.into_iter().filter(|_| !sni.is_empty()).map(|kind| san(kind, sni, false));
    Ok(CommonTlsContext {
        tls_params: Some(client_parameters(None)),
        tls_certificates: certificate.into_iter().collect(),
        validation_context: Some(CertificateValidationContext {
            trusted_ca: Some(DataSource::file(ca)),
            match_typed_subject_alt_names: names.collect(),
            custom_validator_config: None,
        }),
        ..Default::default()
    })
}

/// Returns the ALPN protocols that a filter chain selects from. The built-in proxy sends nothing to
/// a named port unless the handshake has selected it.
pub(super) fn accepted_protocols(protocol: Protocol, port: Option<&str>) -> Vec<String> {
    match (port, protocol) {
        (Some(port), _) => vec![protocol_name(port)],
        (None, Protocol::Tcp) => Vec::new(),
        (None, Protocol::Http) => vec!["http/1.1".into()],
        (None, Protocol::Http2 | Protocol::Grpc) => vec!["h2".into(), "http/1.1".into()],
    }
}

/// Returns the socket of a filter chain. With the secret `callers`, it requires a client
/// certificate.
pub(super) fn downstream(
    certificates: Vec<SdsSecretConfig>,
    callers: Option<&str>,
    settings: Option<&MeshDirectionalTls>,
    alpn_protocols: Vec<String>,
) -> TransportSocket {
    let context = DownstreamTlsContext {
        common_tls_context: Some(CommonTlsContext {
            tls_params: settings.map(parameters),
            tls_certificate_sds_secret_configs: certificates,
            validation_context_sds_secret_config: callers.map(secret),
            alpn_protocols,
            ..Default::default()
        }),
        require_client_certificate: Some(callers.is_some()),
        // Envoy does not verify the certificate of a resumed session, so a ticket would admit its
        // holder for days after the certificate has expired.
        disable_stateless_session_resumption: callers.is_some(),
        session_timeout: callers.map(|_| proto::duration(SESSION_TIMEOUT)),
    };
    socket(Any::pack("envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext", &context))
}

/// Refers to a secret on the proxy's own xDS stream.
pub(super) fn secret(name: &str) -> SdsSecretConfig {
    SdsSecretConfig { name: name.into(), sds_config: Some(ConfigSource::aggregated()) }
}

/// Refers to a secret on the operator's SDS server, which is a cluster of the bootstrap.
pub(super) fn operator_secret(cluster: &str, resource: &str) -> SdsSecretConfig {
    let service = GrpcService {
        envoy_grpc: Some(EnvoyGrpc { cluster_name: cluster.into() }),
        timeout: Some(proto::duration(OPERATOR_SDS_TIMEOUT)),
        initial_metadata: Vec::new(),
    };
    let source = ConfigSource {
        api_config_source: Some(ApiConfigSource {
            api_type: ApiType::Grpc.into(),
            grpc_services: vec![service],
            transport_api_version: ApiVersion::V3.into(),
        }),
        ads: None,
        resource_api_version: ApiVersion::V3.into(),
    };
    SdsSecretConfig { name: resource.into(), sds_config: Some(source) }
}

fn socket(context: Any) -> TransportSocket {
    TransportSocket { name: "tls".into(), typed_config: Some(context) }
}

fn san(kind: SanType, name: &str, ignore_case: bool) -> SubjectAltNameMatcher {
    let exact = matcher::string(MatchPattern::Exact(name.into()), ignore_case);
    SubjectAltNameMatcher { san_type: kind.into(), matcher: Some(exact) }
}

/// Returns the TLS parameters for outbound connections, with TLS 1.3 as the default maximum.
/// Envoy's own default for a client is 1.2, which cannot call a server that requires 1.3.
fn client_parameters(settings: Option<&MeshDirectionalTls>) -> TlsParameters {
    let mut parameters = settings.map(parameters).unwrap_or_default();
    if parameters.tls_maximum_protocol_version() == TlsProtocol::TlsAuto {
        parameters.set_tls_maximum_protocol_version(TlsProtocol::TlSv13);
    }
    parameters
}

fn parameters(settings: &MeshDirectionalTls) -> TlsParameters {
    let version = |name: &str| TlsProtocol::from_str_name(name).unwrap_or_default();
    let min = version(&settings.tls_min_version);
    let max = version(&settings.tls_max_version);
    // Envoy's default for the other bound is TLS 1.2, which would leave no version in the range.
    let (min, max) = match (min, max) {
        (TlsProtocol::TlSv13, TlsProtocol::TlsAuto) => (min, min),
        (TlsProtocol::TlsAuto, TlsProtocol::TlSv10 | TlsProtocol::TlSv11) => (max, max),
        range => range,
    };
    let suites = settings.cipher_suites.iter().filter_map(|suite| {
        let (_, name) = CIPHER_SUITES.iter().find(|(iana, _)| **iana == **suite)?;
        Some((*name).to_owned())
    });
    TlsParameters {
        tls_minimum_protocol_version: min.into(),
        tls_maximum_protocol_version: max.into(),
        cipher_suites: suites.collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn upstreams_offer_tls_1_3_unless_a_maximum_is_set() {
        for (settings, expected) in [
            (json!(null), TlsProtocol::TlSv13),
            (json!({"TLSMinVersion": "TLSv1_2"}), TlsProtocol::TlSv13),
            (json!({"TLSMaxVersion": "TLSv1_2"}), TlsProtocol::TlSv12),
        ] {
            let settings: Option<MeshDirectionalTls> = serde_json::from_value(settings).unwrap();
            assert_eq!(
                client_parameters(settings.as_ref()).tls_maximum_protocol_version(),
                expected
            );
        }
    }
}
