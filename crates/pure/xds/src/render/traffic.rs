//! The access logs through which Envoy reports its calls, and their sampling.

use mesh::{
    plan::{
        Direction, DownstreamTls, FilterChain, Forwarding, Listener, Plan, Protocol, ProxyKind,
    },
    traffic::PROBE_USER_AGENT,
};
use model::{Str, mesh::traffic::FlowKey};
use serde_json::{Map, Value};

use super::{jwt, matcher, output::Output};
use crate::{
    proto::{
        self, AccessLog, AccessLogFilter, Any, Filter, Message, comparison_filter::Op,
        fractional_percent::Denominator, log_type_filter::LogType, string_matcher::MatchPattern,
    },
    release::{Feature, Release},
    resource::ResourceType,
    traffic::{
        Log, Reporting, Sampling, dependency,
        entry::{
            CLOSED_CHAIN, Format, Kind, LIMITED_CHAIN, OPEN_CALL_MILLIS, OPEN_CALL_PERIOD,
            SAMPLING_METADATA,
        },
    },
};

pub(super) const SAMPLING_FILTER: &str = "consul_report_sampling";
/// A runtime key that is never set. Envoy requires one for each number that its runtime could
/// override.
const RUNTIME_KEY: &str = "unset";

/// Returns the listener's access log, which reports the connections that no filter logs.
///
/// The log must not depend on the filter chains, because a change to it would drain all of the
/// listener's connections.
pub(super) fn listener_log(
    plan: &Plan,
    listener: &Listener,
    reporting: &Reporting,
) -> Option<AccessLog> {
    plan.flow(listener, None)?;
    if plan.kind == ProxyKind::Sidecar && listener.direction != Direction::Inbound {
        return None;
    }
    // These conditions exclude TCP health checks, which send no server name and cause no error in
    // the TLS library.
    let unmatched = all(vec![flags(&["NR"]), cel("connection.requested_server_name!=''")]);
    let handshake = if Release(1, reporting.envoy_minor).has(Feature::HandshakeFailureAttribute) {
        "connection.transport_failure_reason.contains('SSL routines')||"
    } else {
        ""
    };
    let refused = cel(&format!(
        "{handshake}xds.filter_chain_name.startsWith('{CLOSED_CHAIN}')\
         ||xds.filter_chain_name.startsWith('{LIMITED_CHAIN}')&&!connection.mtls"
    ));
    let format = Format { envoy_minor: reporting.envoy_minor, ..Format::default() };
    Some(log(Kind::Listener, format, any(vec![unmatched, refused])))
}

/// Names a rendered chain, and adds the logs to its last filter.
pub(super) fn extend_chain(
    rendered: &mut proto::FilterChain,
    chain: &FilterChain,
    flow: &FlowKey,
    reporting: &Reporting,
    output: &mut Output,
) {
    let Some(config) = rendered.filters.last_mut().and_then(|it| it.typed_config.as_mut()) else {
        rendered.name = format!("{CLOSED_CHAIN}{}", chain.stat_prefix);
        return;
    };
    let prefix = if chain.max_connections.is_some_and(|max| max > 0) { LIMITED_CHAIN } else { "" };
    rendered.name = format!("{prefix}{}", chain.stat_prefix);
    let mut format = Format {
        envoy_minor: reporting.envoy_minor,
        has_caller: matches!(chain.tls, Some(DownstreamTls::Mutual { .. })),
        has_grpc: false,
        has_jwt: dependency::providers(chain).is_some(),
        is_routed: flow.destination.is_none(),
    };
    let access_log_flush_interval = Some(proto::duration(OPEN_CALL_PERIOD));
    let options = Some(proto::AccessLogOptions { access_log_flush_interval });
    if let Forwarding::Http(http) = &chain.forwarding {
        let Ok(mut manager) = proto::HttpConnectionManager::decode(config.value.clone()) else {
            return;
        };
        format.has_grpc = http.protocol != Protocol::Http;
        extend_routes(&http.route_name, format.is_routed, key_sets(chain), reporting, output);
        manager
            .http_filters
            .insert(0, Filter::inline(SAMPLING_FILTER, sampling(Sampling::default())));
        manager.access_log_options = options;
        manager.access_log.iter_mut().for_each(|log| log.filter = Some(not_periodic()));
        manager.access_log.extend(request_logs(format));
        manager.access_log.push(open_request_log(format));
        config.value = manager.encode_to_vec().into();
    } else {
        let Ok(mut proxy) = proto::TcpProxy::decode(config.value.clone()) else { return };
        proxy.access_log_options = options;
        proxy.access_log.iter_mut().for_each(|log| log.filter = Some(not_periodic()));
        proxy.access_log.extend(connection_logs(format));
        config.value = proxy.encode_to_vec().into();
    }
}

/// Returns the filter that keeps the entries about open calls out of a log.
pub(super) fn not_periodic() -> AccessLogFilter {
    periodic(false)
}

fn periodic(is_wanted: bool) -> AccessLogFilter {
    let types = vec![LogType::TcpPeriodic.into(), LogType::DownstreamPeriodic.into()];
    let log_type_filter = Some(proto::LogTypeFilter { types, exclude: !is_wanted });
    AccessLogFilter { log_type_filter, ..Default::default() }
}

/// Returns the route metadata that tells the log format where Envoy notes the failure of each
/// remote key set. If the format named the providers itself, a new one would drain the listener.
fn key_sets(chain: &FilterChain) -> Option<proto::Metadata> {
    let slots: Map<String, Value> = dependency::key_sets(chain)
        .enumerate()
        .map(|(slot, (provider, _))| (slot.to_string(), jwt::failure::key(provider).into()))
        .collect();
    let (namespace, _) = SAMPLING_METADATA;
    (!slots.is_empty()).then(|| proto::Metadata {
        filter_metadata: [(namespace.to_owned(), proto::json_struct(&slots))].into(),
    })
}

fn extend_routes(
    name: &Str,
    is_routed: bool,
    metadata: Option<proto::Metadata>,
    reporting: &Reporting,
    output: &mut Output,
) {
    if !is_routed && metadata.is_none() && !reporting.sampling.contains_key(&(name.clone(), None)) {
        return;
    }
    let Some(resource) = output.resources.get(ResourceType::Route, name) else { return };
    let Ok(mut routes) = proto::RouteConfiguration::decode(resource.encoded.clone()) else {
        return;
    };
    for host in &mut routes.virtual_hosts {
        if is_routed {
            // Name each route after its virtual host, because a log format can include only the
            // route's name.
            host.routes.iter_mut().for_each(|route| route.name.clone_from(&host.name));
        }
        host.routes.iter_mut().for_each(|route| route.metadata.clone_from(&metadata));
        let id = (name.clone(), is_routed.then(|| host.name.as_str().into()));
        if let Some(chosen) = reporting.sampling.get(&id) {
            host.typed_per_filter_config.insert(SAMPLING_FILTER.into(), sampling(*chosen));
        }
    }
    output.add(ResourceType::Route, name, &routes);
}

/// Returns a configuration of the filter that stores a request's sampling in its metadata. The
/// filter is `header_to_metadata`, because in older versions of Envoy a route cannot override
/// `set_metadata`.
fn sampling(sampling: Sampling) -> Any {
    if sampling == Sampling::IMPLIED {
        let disabled = proto::RouteFilterConfig { disabled: true };
        return Any::pack("envoy.config.route.v3.FilterConfig", &disabled);
    }
    let (namespace, key) = SAMPLING_METADATA;
    let on_header_present = Some(proto::MetadataEntry {
        metadata_namespace: namespace.into(),
        key: key.into(),
        value: sampling.metadata(),
        regex_value_rewrite: None,
    });
    let rule = proto::HeaderRule { header: ":method".into(), on_header_present, remove: false };
    let config = proto::HeaderToMetadata { request_rules: vec![rule] };
    Any::pack("envoy.extensions.filters.http.header_to_metadata.v3.Config", &config)
}

fn request_logs(format: Format) -> [AccessLog; 2] {
    let status =
        |op, code| AccessLogFilter { status_code_filter: compare(op, code), ..Default::default() };
    // Do not log 404 as a failure, because applications often respond with it. A 404 from Envoy
    // itself has a response flag, and so is still logged.
    let not_404 = any(vec![status(Op::Le, 403), status(Op::Ge, 405)]);
    let mut failures = vec![flags(&[]), all(vec![status(Op::Ge, 400), not_404])];
    if format.has_grpc {
        let prefix = MatchPattern::Prefix("application/grpc".into());
        let grpc_status_filter = Some(proto::GrpcStatusFilter { statuses: vec![0], exclude: true });
        let has_error = AccessLogFilter { grpc_status_filter, ..Default::default() };
        failures.push(all(vec![header("content-type", Some(prefix), false), has_error]));
    }
    let logs = [(Log::Calls, Vec::new()), (Log::Failures, vec![any(failures)])];
    logs.map(|(name, mut filters)| {
        filters.extend(name.stages().map(stage));
        filters.extend([not_periodic(), not_probe()]);
        log(Kind::Request(name), format, all(filters))
    })
}

/// Returns the log of the requests that are still open. It omits those that announce a stream,
/// which may be silent for any time.
fn open_request_log(format: Format) -> AccessLog {
    let filters = vec![
        periodic(true),
        not_probe(),
        header("upgrade", None, true),
        unless_header("content-type", MatchPattern::Prefix("application/grpc".into())),
        unless_header("accept", MatchPattern::Prefix("text/event-stream".into())),
    ];
    log(Kind::OpenRequest, format, all(filters))
}

fn not_probe() -> AccessLogFilter {
    unless_header("user-agent", MatchPattern::Exact(PROBE_USER_AGENT.into()))
}

/// Matches a request that lacks the header, or has another value in it.
fn unless_header(name: &str, pattern: MatchPattern) -> AccessLogFilter {
    any([None, Some(pattern)].map(|it| header(name, it, true)).into())
}

/// Matches a request header's value or, without a pattern, its presence.
fn header(name: &str, pattern: Option<MatchPattern>, invert_match: bool) -> AccessLogFilter {
    let header = Some(proto::HeaderMatcher {
        name: name.into(),
        present_match: pattern.is_none().then_some(true),
        string_match: pattern.map(|pattern| matcher::string(pattern, false)),
        invert_match,
    });
    AccessLogFilter { header_filter: Some(proto::HeaderFilter { header }), ..Default::default() }
}

fn connection_logs(format: Format) -> [AccessLog; 3] {
    // Envoy logs an open connection periodically. Only the first of these entries counts as a call,
    // and has a duration of at most one and a half periods.
    let duration_filter = compare(Op::Le, OPEN_CALL_MILLIS * 3 / 2);
    let is_due =
        any(vec![not_periodic(), AccessLogFilter { duration_filter, ..Default::default() }]);
    let (has_bytes, has_failed) = if format.has_caller {
        let is_denied = cel("connection.termination_details!=''");
        ("connection.mtls&&request.size+response.size>0", any(vec![flags(&[]), is_denied]))
    } else {
        ("request.size+response.size>0", flags(&[]))
    };
    [
        log(Kind::Connection(Log::Calls), format, all(vec![is_due, cel(has_bytes)])),
        log(Kind::Connection(Log::Failures), format, all(vec![not_periodic(), has_failed])),
        log(Kind::OpenConnection, format, all(vec![periodic(true), cel(has_bytes)])),
    ]
}

/// Returns an access log that sends its entries to the agent. Envoy shares one buffer among the
/// logs of the same kind and format.
fn log(kind: Kind, format: Format, filter: AccessLogFilter) -> AccessLog {
    let envoy_grpc = Some(proto::EnvoyGrpc { cluster_name: kind.cluster().into() });
    // Set a timeout on each report. Otherwise unanswered reports would use up the request limit of
    // the agent's cluster, which the xDS stream also needs.
    let timeout =
        proto::GrpcHeader { key: "x-envoy-upstream-rq-timeout-ms".into(), value: "2000".into() };
    let grpc_service =
        Some(proto::GrpcService { envoy_grpc, timeout: None, initial_metadata: vec![timeout] });
    let mut config = proto::OpenTelemetryLog {
        body: Some(proto::LogBody { string_value: format.render(kind) }),
        disable_builtin_labels: true,
        ..Default::default()
    };
    if format.envoy_minor >= 37 {
        config.grpc_service = grpc_service;
    } else {
        config.common_config = Some(proto::CommonGrpcLog {
            log_name: "consul".into(),
            grpc_service,
            transport_api_version: proto::ApiVersion::V3.into(),
        });
    }
    let type_name =
        "envoy.extensions.access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig";
    let typed_config = Some(Any::pack(type_name, &config));
    AccessLog { name: "consul_report".into(), filter: Some(filter), typed_config }
}

/// Returns the filter for one stage of sampling. A request skips the stage if its metadata contains
/// `name`.
fn stage(name: char) -> AccessLogFilter {
    let (namespace, key) = SAMPLING_METADATA;
    let string_match = Some(matcher::string(MatchPattern::Contains(name.into()), false));
    let metadata_filter = Some(proto::MetadataFilter {
        matcher: Some(proto::MetadataMatcher {
            filter: namespace.into(),
            path: vec![proto::MetadataSegment { key: key.into() }],
            value: Some(proto::MetadataValueMatcher { string_match }),
        }),
        match_if_key_not_found: Some(Sampling::IMPLIED.metadata().contains(name)),
    });
    let runtime_filter = Some(proto::RuntimeFilter {
        runtime_key: RUNTIME_KEY.into(),
        percent_sampled: Some(proto::FractionalPercent {
            numerator: 10_000 / Sampling::STAGE_WEIGHT,
            denominator: Denominator::TenThousand.into(),
        }),
        use_independent_randomness: true,
    });
    any(vec![
        AccessLogFilter { metadata_filter, ..Default::default() },
        AccessLogFilter { runtime_filter, ..Default::default() },
    ])
}

fn compare(op: Op, default_value: u32) -> Option<proto::StatusCodeFilter> {
    let value = Some(proto::RuntimeUInt32 { default_value, runtime_key: RUNTIME_KEY.into() });
    let comparison = Some(proto::ComparisonFilter { op: op.into(), value });
    Some(proto::StatusCodeFilter { comparison })
}

/// Matches the given response flags or, if there are none, every flag.
fn flags(names: &[&str]) -> AccessLogFilter {
    let filter = proto::ResponseFlagFilter { flags: names.iter().map(|it| (*it).into()).collect() };
    AccessLogFilter { response_flag_filter: Some(filter), ..Default::default() }
}

fn cel(expression: &str) -> AccessLogFilter {
    // Pack the bare string as the filter's configuration. It encodes as field 1, which is the
    // `expression` field of `ExpressionFilter`.
    let type_name = "envoy.extensions.access_loggers.filters.cel.v3.ExpressionFilter";
    let typed_config = Some(Any::pack(type_name, &expression.to_owned()));
    let extension_filter = Some(proto::ExtensionFilter { name: "cel".into(), typed_config });
    AccessLogFilter { extension_filter, ..Default::default() }
}

fn all(filters: Vec<AccessLogFilter>) -> AccessLogFilter {
    AccessLogFilter { and_filter: Some(proto::AndFilter { filters }), ..Default::default() }
}

fn any(filters: Vec<AccessLogFilter>) -> AccessLogFilter {
    AccessLogFilter { or_filter: Some(proto::OrFilter { filters }), ..Default::default() }
}
