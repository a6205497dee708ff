//! The HTTP connection manager and its filters.

use mesh::plan::{ClientCertHeader, Http, Protocol};
use model::config_entry::RequestNormalization;

use super::{access_log::AccessLogs, caller_header, matcher, older, output::Output, tracing};
use crate::{
    proto::{
        self, Any, ClientCertDetails, ConfigSource, Empty, Filter, HeaderRule,
        HttpConnectionManager, MetadataEntry,
        http_connection_manager::{
            CodecType, ForwardClientCertDetails, PathWithEscapedSlashesAction,
        },
        http_protocol_options::HeadersWithUnderscoresAction,
        string_matcher::MatchPattern,
    },
    release::{Feature, Release},
};

/// Envoy rejects a listener whose limit on request headers is 0 or exceeds this.
const MAX_HEADERS_KB: u32 = 8192;
const CLIENT_CERT_HEADER: &str = "x-forwarded-client-cert";
pub(super) const CALLER_HEADER_FILTER: &str = "consul_caller_header";
/// The keys of Consul's dynamic metadata, in the order of the groups of [`LAST_SERVICE_ID`].
const CALLER_METADATA: [&str; 5] =
    ["trust-domain", "partition", "namespace", "datacenter", "service"];
const LAST_SERVICE_ID: &str =
    r".*URI=spiffe://([^/]+)(?:/ap/([^/]+))?/ns/([^/]+)/dc/([^/]+)/svc/([^/;,]+).*";

/// Returns the connection manager. `rbac` has the HTTP filters that enforce intentions, if any.
pub(super) fn filter(
    http: &Http,
    has_named_port: bool,
    stat_prefix: String,
    rbac: Vec<Filter>,
    local_reply_config: Option<proto::LocalReplyConfig>,
    logs: &AccessLogs,
    output: &mut Output,
) -> Filter {
    let mut manager = HttpConnectionManager {
        stat_prefix,
        rds: Some(proto::Rds {
            config_source: Some(ConfigSource::aggregated()),
            route_config_name: http.route_name.to_string(),
        }),
        tracing: Some(tracing::render(http.tracing_json.as_deref(), output)),
        http_protocol_options: output.envoy.has(Feature::IgnoredUpgrades).then(ignore_tls_upgrade),
        http2_protocol_options: (http.protocol != Protocol::Http).then_some(Empty {}),
        max_request_headers_kb: http
            .max_request_headers_kb
            .filter(|size| *size > 0)
            .map(|size| size.min(MAX_HEADERS_KB)),
        local_reply_config,
        access_log: logs.of_filter(),
        ..Default::default()
    };
    if caller_header::allows_upgrades(http, output) {
        manager.upgrade_configs = vec![proto::UpgradeConfig { upgrade_type: "websocket".into() }];
    }
    // Envoy looks for the HTTP/2 preface only if ALPN has selected nothing. It would take the name
    // of a port for HTTP/1.
    if has_named_port && http.protocol != Protocol::Http {
        manager.set_codec_type(CodecType::Http2);
    }
    if let Some(hops) = http.trusted_hops {
        manager.use_remote_address = Some(true);
        manager.xff_num_trusted_hops = hops;
        // Otherwise Envoy would also replace the ID that the client correlates its logs by.
        manager.preserve_external_request_id = true;
    }
    if let Some(normalization) = &http.normalization {
        set_normalization(&mut manager, normalization);
    }
    let mut request_rules = Vec::new();
    if !rbac.is_empty() && logs.reads_caller_metadata() {
        request_rules = caller_metadata(output.envoy);
    }
    let everything =
        ClientCertDetails { subject: Some(true), cert: true, chain: true, dns: true, uri: true };
    let (forwarding, details) = match http.client_cert_header {
        ClientCertHeader::Sanitize if rbac.is_empty() => (ForwardClientCertDetails::Sanitize, None),
        ClientCertHeader::Sanitize => {
            // In `Sanitize` mode, Envoy would remove the header before the RBAC filter reads it.
            // Forward it instead, and remove it in a later filter.
            request_rules.push(remove_header(CLIENT_CERT_HEADER));
            let only_uri = ClientCertDetails { uri: true, ..Default::default() };
            (ForwardClientCertDetails::AppendForward, Some(only_uri))
        }
        ClientCertHeader::SanitizeSet => (ForwardClientCertDetails::SanitizeSet, Some(everything)),
        ClientCertHeader::AppendForward => {
            (ForwardClientCertDetails::AppendForward, Some(everything))
        }
    };
    manager.set_forward_client_cert_details(forwarding);
    manager.set_current_client_cert_details = details;

    // Filters run in order: RBAC must precede the removal of the header, and the router is last.
    let filters = &mut manager.http_filters;
    if !http.caller_header.is_ignored() {
        filters.push(caller_header_filter());
    }
    if http.protocol == Protocol::Grpc {
        let statistics = proto::GrpcStats { stats_for_all_methods: Some(true) };
        filters.push(http_filter("grpc_stats", "FilterConfig", &statistics));
        filters.push(http_filter("grpc_http1_bridge", "Config", &Empty {}));
    }
    filters.extend(rbac);
    if !request_rules.is_empty() {
        let config = proto::HeaderToMetadata { request_rules };
        filters.push(http_filter("header_to_metadata", "Config", &config));
    }
    filters.extend(caller_header::trailer_filter(http, output.envoy));
    filters.push(http_filter("router", "Router", &Empty {}));
    let type_name =
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    Filter::inline("envoy.filters.network.http_connection_manager", Any::pack(type_name, &manager))
}

/// Returns a filter that stores the caller's identity in the dynamic metadata `consul`.
pub(super) fn caller_metadata_filter(envoy: Release) -> Filter {
    let request_rules = caller_metadata(envoy);
    http_filter("header_to_metadata", "Config", &proto::HeaderToMetadata { request_rules })
}

/// Makes Envoy serve a request that offers an upgrade to TLS (RFC 2817), instead of responding with
/// 403. Apache HttpClient 5.4 makes that offer by default.
fn ignore_tls_upgrade() -> proto::Http1ProtocolOptions {
    let tls = matcher::string(MatchPattern::Prefix("TLS/".into()), true);
    proto::Http1ProtocolOptions { ignore_http_11_upgrade: vec![tls] }
}

fn http_filter(name: &str, message: &str, config: &impl proto::Message) -> Filter {
    let config = Any::pack(&format!("envoy.extensions.filters.http.{name}.v3.{message}"), config);
    Filter::inline(&format!("envoy.filters.http.{name}"), config)
}

fn set_normalization(manager: &mut HttpConnectionManager, settings: &RequestNormalization) {
    manager.normalize_path = Some(!settings.insecure_disable_path_normalization);
    manager.merge_slashes = settings.merge_slashes;
    let slashes =
        PathWithEscapedSlashesAction::from_str_name(&settings.path_with_escaped_slashes_action);
    manager.set_path_with_escaped_slashes_action(slashes.unwrap_or_default());
    let underscores =
        HeadersWithUnderscoresAction::from_str_name(&settings.headers_with_underscores_action);
    manager.common_http_protocol_options = underscores.map(|action| proto::HttpProtocolOptions {
        headers_with_underscores_action: action.into(),
    });
}

fn caller_metadata(envoy: Release) -> Vec<HeaderRule> {
    let mut pattern = matcher::expression(LAST_SERVICE_ID.into());
    older::adapt_regex(&mut pattern, envoy);
    let keys = CALLER_METADATA.into_iter().zip(1..);
    keys.map(|(key, group)| caller_rule(key, group, &pattern)).collect()
}

fn caller_rule(key: &str, group: u8, pattern: &proto::RegexMatcher) -> HeaderRule {
    let rewrite = proto::RegexMatchAndSubstitute {
        pattern: Some(pattern.clone()),
        substitution: format!("\\{group}"),
    };
    let entry = MetadataEntry { regex_value_rewrite: Some(rewrite), ..metadata_entry(key) };
    HeaderRule { header: CLIENT_CERT_HEADER.into(), on_header_present: Some(entry), remove: false }
}

/// A rule has to write some metadata in order to remove its header.
fn remove_header(name: &str) -> HeaderRule {
    let entry = MetadataEntry { value: "true".into(), ..metadata_entry("sanitized") };
    HeaderRule { header: name.into(), on_header_present: Some(entry), remove: true }
}

/// Returns the filter that hides a forged caller header from intentions and extensions. The routes
/// remove it only after those have run.
fn caller_header_filter() -> Filter {
    let request_rules = vec![remove_header(model::mesh::caller_header::NAME)];
    let config = proto::HeaderToMetadata { request_rules };
    let type_name = "envoy.extensions.filters.http.header_to_metadata.v3.Config";
    Filter::inline(CALLER_HEADER_FILTER, Any::pack(type_name, &config))
}

fn metadata_entry(key: &str) -> MetadataEntry {
    MetadataEntry { metadata_namespace: "consul".into(), key: key.into(), ..Default::default() }
}
