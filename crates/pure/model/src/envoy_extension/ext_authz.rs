//! The arguments of `builtin/ext-authz`.

use serde_json::{Value, json};
use syntax::decoder::Fields;

use super::{
    action::{Action, Change, EnvoyConfig, Filter, Position, Server},
    arguments::{
        Parsed, http_uri, invalid, read_choice, read_grpc_service, read_headers, read_required,
        read_target, read_text_or, read_traffic,
    },
};

const LOCATIONS: [&str; 6] =
    ["First", "Last", "BeforeFirstMatch", "AfterFirstMatch", "BeforeLastMatch", "AfterLastMatch"];
/// The lists of `AuthorizationResponse`, with their names in Envoy.
const RESPONSE_LISTS: [(&str, &str); 5] = [
    ("AllowedUpstreamHeaders", "allowed_upstream_headers"),
    ("AllowedUpstreamHeadersToAppend", "allowed_upstream_headers_to_append"),
    ("AllowedClientHeaders", "allowed_client_headers"),
    ("AllowedClientHeadersOnSuccess", "allowed_client_headers_on_success"),
    ("DynamicMetadataFromHeaders", "dynamic_metadata_from_headers"),
];
const MATCHER_KINDS: [(&str, &str); 5] = [
    ("Exact", "exact"),
    ("Prefix", "prefix"),
    ("Suffix", "suffix"),
    ("Contains", "contains"),
    ("SafeRegex", "safe_regex"),
];

/// Parses the arguments. Unless the extension `is_required`, calls are admitted while the
/// authorization server fails.
pub(super) fn read(fields: &mut Fields<'_, '_>, is_required: bool) -> Parsed<Action> {
    let traffic = read_traffic(fields, "ListenerType", Some("inbound"))?;
    let position = fields.nested("InsertOptions", read_position).unwrap_or(Ok(Position::Last))?;
    let (server, filter) =
        read_required(fields, "Config", |config| read_config(config, is_required, position))?;
    Ok(Action::new(traffic, Change::Filter(Box::new(filter)), Some(server)))
}

fn read_position(fields: &mut Fields<'_, '_>) -> Parsed<Position> {
    let name = fields.text("FilterName");
    Ok(match read_choice(fields, "Location", &LOCATIONS, Some("Last"))? {
        "First" => Position::First,
        "Last" => Position::Last,
        _ if name.is_empty() => return Err(invalid(fields, "FilterName", "is required")),
        "BeforeFirstMatch" => Position::BeforeFirst(name),
        "AfterFirstMatch" => Position::AfterFirst(name),
        "BeforeLastMatch" => Position::BeforeLast(name),
        _ => Position::AfterLast(name),
    })
}

fn read_config(
    fields: &mut Fields<'_, '_>,
    is_required: bool,
    position: Position,
) -> Parsed<(Server, Filter)> {
    let grpc = fields.nested("GrpcService", read_grpc_service).transpose()?;
    let grpc = grpc.map(|(server, service)| (server, json!({"grpc_service": service})));
    let http = fields.nested("HttpService", read_http_service).transpose()?;
    let Some((server, mut config)) = grpc.xor(http) else {
        return Err(invalid(fields, "GrpcService", "or HttpService must be set, but not both"));
    };
    config["stat_prefix"] = json!(read_text_or(fields, "StatPrefix", "response"));
    config["transport_api_version"] = json!("V3");
    config["failure_mode_allow"] = json!(!is_required);
    config["include_peer_certificate"] = json!(fields.flag("IncludePeerCertificate"));
    config["bootstrap_metadata_labels_key"] = json!(fields.text("BootstrapMetadataLabelsKey"));
    // Build the network filter now, because it supports only the settings above. It is omitted for
    // an HTTP authorization server, which it cannot call.
    let filter = |layer, config| EnvoyConfig::filter(layer, "ext_authz", "ExtAuthz", config);
    let network = server.is_grpc.then(|| filter("network", config.clone()));

    let mut namespaces = fields.strings("MetadataContextNamespaces");
    namespaces.push("consul".into());
    config["metadata_context_namespaces"] = json!(namespaces);
    config["clear_route_cache"] = json!(fields.flag("ClearRouteCache"));
    config["with_request_body"] = json!(fields.nested("WithRequestBody", read_buffer).transpose()?);
    if let Some(code) = fields.optional_number::<u16>("StatusOnError") {
        if !is_known_status(code) {
            return Err(invalid(fields, "StatusOnError", "must be a standard HTTP status code"));
        }
        config["status_on_error"] = json!({"code": code});
    }
    Ok((server, Filter { http: Some(filter("http", config)), network, position }))
}

/// Returns `true` for the values of Envoy's `StatusCode`.
const fn is_known_status(code: u16) -> bool {
    matches!(code, 100 | 200..=208 | 226 | 300..=305 | 307 | 308 | 400..=417 | 421..=424)
        || matches!(code, 426 | 428 | 429 | 431 | 500..=508 | 510 | 511)
}

fn read_buffer(fields: &mut Fields<'_, '_>) -> Parsed<Value> {
    let is_partial = fields.flag("AllowPartialMessage");
    let is_binary = fields.flag("PackAsBytes");
    match fields.optional_number::<u32>("MaxRequestBytes") {
        None if is_partial.or(is_binary).is_none() => Ok(Value::Null),
        None | Some(0) => Err(invalid(fields, "MaxRequestBytes", "must be greater than 0")),
        Some(max) => Ok(json!({
            "max_request_bytes": max, "allow_partial_message": is_partial, "pack_as_bytes": is_binary,
        })),
    }
}

/// Returns the server, and the members of the filter's configuration that describe it.
fn read_http_service(fields: &mut Fields<'_, '_>) -> Parsed<(Server, Value)> {
    let (address, timeout) = read_required(fields, "Target", read_target)?;
    let request = fields.nested("AuthorizationRequest", |request| -> Parsed<_> {
        Ok((read_matchers(request, "AllowedHeaders")?, read_headers(request, "HeadersToAdd")?))
    });
    let (allowed, added) = request.transpose()?.unwrap_or_default();
    let response = fields.nested("AuthorizationResponse", |response| -> Parsed<Value> {
        let lists = RESPONSE_LISTS.into_iter();
        lists.map(|(key, name)| read_matchers(response, key).map(|list| (name, list))).collect()
    });
    let service = json!({
        // The URI is a placeholder: Envoy requires one, but connects through the cluster.
        "server_uri": http_uri("ext-authz", timeout),
        "path_prefix": fields.text("PathPrefix"),
        "authorization_request": {"headers_to_add": added},
        "authorization_response": response.transpose()?,
    });
    let config = json!({"http_service": service, "allowed_headers": allowed});
    Ok((Server { address, is_grpc: false }, config))
}

fn read_matchers(fields: &mut Fields<'_, '_>, key: &'static str) -> Parsed<Value> {
    let patterns = fields.objects(key, read_matcher).into_iter().collect::<Parsed<Vec<_>>>()?;
    Ok(if patterns.is_empty() { Value::Null } else { json!({"patterns": patterns}) })
}

fn read_matcher(fields: &mut Fields<'_, '_>) -> Parsed<Value> {
    let ignores_case = fields.flag("IgnoreCase").unwrap_or_default();
    let kinds = MATCHER_KINDS.map(|(key, name)| (name, fields.text(key)));
    let mut set = kinds.into_iter().filter(|(_, text)| !text.is_empty());
    match (set.next(), set.next()) {
        (Some(("safe_regex", regex)), None) => Ok(json!({"safe_regex": {"regex": regex}})),
        (Some((name, text)), None) => Ok(json!({name: text, "ignore_case": ignores_case})),
        _ => {
            let problem =
                "or one of Prefix, Suffix, Contains and SafeRegex must be set, and only one";
            Err(invalid(fields, "Exact", problem))
        }
    }
}
