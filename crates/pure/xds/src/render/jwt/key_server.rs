//! A remote key set, and the cluster of its server.

use std::net::IpAddr;

use mesh::jwt::{RemoteKeys, Roots};

use crate::{
    proto::{
        self, Address, Any, CertificateValidationContext, CommonTlsContext, DataSource, Message,
        SubjectAltNameMatcher, TlsParameters, TransportSocket, UpstreamTlsContext,
        cluster::{DiscoveryType, DnsLookupFamily},
        string_matcher::MatchPattern,
        subject_alt_name_matcher::SanType,
        tls_parameters::TlsProtocol,
    },
    render::{matcher, output::Output},
    resource::{ResourceType, Version},
};

/// Path of the system's CA certificates on Debian, Ubuntu, Alpine and distroless images. It must be
/// given, because Envoy has no default roots.
const SYSTEM_ROOTS: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Adds the cluster of the key server, and returns the settings with which Envoy fetches the keys.
///
/// The settings omit `async_fetch`, with which Envoy would trust expired keys for as long as the
/// server is unreachable.
pub(super) fn render(
    provider: &str,
    remote: &RemoteKeys,
    output: &mut Output,
) -> proto::RemoteJwks {
    // Put a hash of the settings in the cluster's name. Under an unchanged name, Envoy would fetch
    // from the previous server until it has accepted the new cluster, which it never does if a CA
    // file is missing.
    let version = Version::of(&cluster("", remote).encode_to_vec()).to_string();
    let name = format!("jwks_cluster_{provider}~{version:.8}");
    let name = output.add_shared(ResourceType::Cluster, &name, |name| cluster(name, remote));
    let backoff = proto::JwksBackoff {
        base_interval: Some(proto::duration(remote.base_backoff)),
        max_interval: Some(proto::duration(remote.max_backoff)),
    };
    let retries =
        proto::JwksRetryPolicy { retry_back_off: Some(backoff), num_retries: Some(remote.retries) };
    proto::RemoteJwks {
        http_uri: Some(proto::JwksUri {
            uri: remote.uri.to_string(),
            cluster: name.to_string(),
            timeout: Some(proto::duration(remote.timeout)),
        }),
        cache_duration: Some(proto::duration(remote.cache_duration)),
        retry_policy: (remote.retries > 0).then_some(retries),
    }
}

fn cluster(name: &str, remote: &RemoteKeys) -> proto::Cluster {
    let ip = remote.host.parse::<IpAddr>().ok();
    let endpoint = Some(proto::Endpoint { address: Some(Address::tcp(&remote.host, remote.port)) });
    let lb_endpoints = vec![proto::LbEndpoint { endpoint, ..Default::default() }];
    let mut cluster = proto::Cluster {
        name: name.into(),
        connect_timeout: Some(proto::duration(remote.connect_timeout)),
        load_assignment: Some(proto::ClusterLoadAssignment {
            cluster_name: name.into(),
            endpoints: vec![proto::LocalityLbEndpoints { lb_endpoints, ..Default::default() }],
            ..Default::default()
        }),
        transport_socket: remote.roots.as_ref().map(|roots| tls(roots, &remote.host, ip)),
        ..Default::default()
    };
    cluster.set_type(if ip.is_some() { DiscoveryType::Static } else { DiscoveryType::StrictDns });
    cluster.set_dns_lookup_family(DnsLookupFamily::V4Preferred);
    cluster
}

/// Verifies the server's chain and name, because a forged key set admits any token.
fn tls(roots: &Roots, host: &str, ip: Option<IpAddr>) -> TransportSocket {
    let trusted_ca = match roots {
        Roots::System => DataSource::file(SYSTEM_ROOTS),
        Roots::Inline(pem) => DataSource::inline(&**pem),
        Roots::File(path) => DataSource::file(path),
        Roots::Variable(name) => {
            DataSource { environment_variable: Some(name.to_string()), ..Default::default() }
        }
    };
    let (kind, name) = match ip {
        Some(ip) => (SanType::IpAddress, ip.to_string()),
        None => (SanType::Dns, host.trim_end_matches('.').to_ascii_lowercase()),
    };
    let sni = if ip.is_none() { name.clone() } else { String::new() };
    let exact = matcher::string(MatchPattern::Exact(name), false);
    let san = SubjectAltNameMatcher { san_type: kind.into(), matcher: Some(exact) };
    let common = CommonTlsContext {
        tls_params: Some(TlsParameters {
            tls_maximum_protocol_version: TlsProtocol::TlSv13.into(),
            ..Default::default()
        }),
        validation_context: Some(CertificateValidationContext {
            trusted_ca: Some(trusted_ca),
            match_typed_subject_alt_names: vec![san],
            ..Default::default()
        }),
        ..Default::default()
    };
    let context = UpstreamTlsContext { common_tls_context: Some(common), sni };
    let config =
        Any::pack("envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext", &context);
    TransportSocket { name: "tls".into(), typed_config: Some(config) }
}
