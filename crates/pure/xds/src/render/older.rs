//! Rewrites rendered resources into the forms that an older Envoy reads.
//!
//! Envoy ignores a field that it does not know, so a missed form would fail silently. Nothing here
//! changes what a resource means. A feature that an Envoy lacks altogether is left out, with a
//! warning, by the module that renders it.

use model::envoy_extension::EnvoyConfig;
use serde_json::{Map, Value};

use super::{closed::closed, output::Output, revocations::Revocations};
use crate::{
    proto::{
        Any, Empty, Filter, HeaderMatcher, HeaderValueOption, HttpConnectionManager, Listener,
        Message, Permission, Principal, Rbac, RegexMatcher, RouteConfiguration, RouteMatch,
        StringMatcher, TypedExtensionConfig, header_value_option::HeaderAppendAction,
        permission::Rule, principal::Identifier, string_matcher::MatchPattern,
    },
    release::{Feature, Release},
    resource::{Fallback, Resource, ResourceType, Resources},
};

const CONNECTION_MANAGER: &str = "envoy.filters.network.http_connection_manager";

/// Adapts the listeners and routes. It must precede Envoy extensions, whose patches would not
/// survive decoding.
pub(super) fn adapt(output: &mut Output) {
    let envoy = output.envoy;
    if envoy.has(Feature::DiscoveredFilters) {
        return;
    }
    let rendered = std::mem::take(&mut output.resources);
    for kind in ResourceType::ALL.into_iter().filter(|kind| *kind != ResourceType::Extension) {
        for resource in rendered.of(kind).values() {
            let adapted = match kind {
                ResourceType::Listener => inline_filters(resource, &rendered),
                ResourceType::Route => adapt_routes(resource, envoy),
                _ => Some(resource.clone()),
            };
            let adapted = adapted.unwrap_or_else(|| closed(kind, resource));
            output.resources.insert(kind, adapted);
        }
    }
}

/// Replaces each discovered filter of a listener by its configuration. A change of intentions then
/// changes the filter chain, and drains it.
fn inline_filters(resource: &Resource, rendered: &Resources) -> Option<Resource> {
    let mut has_inlined = false;
    let mut inline = |filter: &mut Filter| -> Option<()> {
        if filter.config_discovery.take().is_some() {
            let found = rendered.get(ResourceType::Extension, &filter.name)?;
            let extension = TypedExtensionConfig::decode(found.encoded.clone()).ok()?;
            filter.typed_config = extension.typed_config;
            has_inlined = true;
        }
        Some(())
    };
    let mut listener = Listener::decode(resource.encoded.clone()).ok()?;
    for chain in listener.filter_chains.iter_mut().chain(&mut listener.default_filter_chain) {
        // The next stream could not recover the ID of a revocation, and would drain the chain.
        if let Some(metadata) = &mut chain.metadata {
            metadata.filter_metadata.remove(Revocations::NAMESPACE);
        }
        chain.metadata.take_if(|metadata| metadata.filter_metadata.is_empty());
        for filter in &mut chain.filters {
            inline(filter)?;
            if filter.name == CONNECTION_MANAGER {
                let config: &mut Any = filter.typed_config.as_mut()?;
                let mut manager = HttpConnectionManager::decode(config.value.clone()).ok()?;
                manager.http_filters.iter_mut().try_for_each(&mut inline)?;
                config.value = manager.encode_to_vec().into();
            }
        }
    }
    let inlined = Resource::new(resource.name.clone(), &listener, resource.children.clone());
    if !has_inlined {
        return Some(inlined);
    }
    // If Envoy rejects the listener, its previous version would enforce outdated intentions.
    let fallback = closed(ResourceType::Listener, &inlined);
    Some(inlined.with_fallback(Fallback::Closed, fallback))
}

fn adapt_routes(resource: &Resource, envoy: Release) -> Option<Resource> {
    let mut routes = RouteConfiguration::decode(resource.encoded.clone()).ok()?;
    for host in &mut routes.virtual_hosts {
        set_append([&mut host.request_headers_to_add, &mut host.response_headers_to_add], envoy);
        for route in &mut host.routes {
            let added = [&mut route.request_headers_to_add, &mut route.response_headers_to_add];
            set_append(added, envoy);
            if let Some(matching) = &mut route.r#match {
                adapt_match(matching, envoy);
            }
            let weighted = route.route.as_mut().and_then(|it| it.weighted_clusters.as_mut());
            let Some(weighted) = weighted else { continue };
            for to in &mut weighted.clusters {
                set_append(
                    [&mut to.request_headers_to_add, &mut to.response_headers_to_add],
                    envoy,
                );
            }
            if !envoy.has(Feature::ImpliedTotalWeight) {
                let weights = weighted.clusters.iter().filter_map(|to| to.weight);
                weighted.total_weight = Some(weights.fold(0, u32::saturating_add));
            }
        }
    }
    let adapted = Resource::new(resource.name.clone(), &routes, Vec::new());
    Some(match resource.fallback.as_deref() {
        Some((kind, fallback)) => adapted.with_fallback(*kind, adapt_routes(fallback, envoy)?),
        None => adapted,
    })
}

/// Makes an Envoy that ignores `append_action` replace a header. It would otherwise keep the value
/// that the caller sent.
fn set_append(lists: [&mut Vec<HeaderValueOption>; 2], envoy: Release) {
    if envoy.has(Feature::HeaderAppendAction) {
        return;
    }
    for header in lists.into_iter().flatten() {
        header.append = Some(header.append_action() == HeaderAppendAction::AppendIfExistsOrAdd);
        header.append_action = 0;
    }
}

fn adapt_match(matching: &mut RouteMatch, envoy: Release) {
    if let Some(regex) = &mut matching.safe_regex {
        adapt_regex(regex, envoy);
    }
    matching.headers.iter_mut().for_each(|header| adapt_header(header, envoy));
    for parameter in &mut matching.query_parameters {
        adapt_string(parameter.string_match.as_mut(), envoy);
    }
}

pub(super) fn adapt_rules(rules: &mut Rbac, envoy: Release) {
    if envoy.has(Feature::ImpliedRegexEngine) {
        return;
    }
    for policy in rules.policies.values_mut() {
        policy.permissions.iter_mut().for_each(|it| adapt_permission(it, envoy));
        policy.principals.iter_mut().for_each(|it| adapt_principal(it, envoy));
    }
}

fn adapt_permission(permission: &mut Permission, envoy: Release) {
    match &mut permission.rule {
        Some(Rule::AndRules(set) | Rule::OrRules(set)) => {
            set.rules.iter_mut().for_each(|it| adapt_permission(it, envoy));
        }
        Some(Rule::NotRule(inner)) => adapt_permission(inner, envoy),
        Some(Rule::Header(header)) => adapt_header(header, envoy),
        Some(Rule::UrlPath(matcher)) => adapt_string(matcher.path.as_mut(), envoy),
        Some(Rule::RequestedServerName(name)) => adapt_string(Some(name), envoy),
        Some(Rule::Any(_)) | None => {}
    }
}

fn adapt_principal(principal: &mut Principal, envoy: Release) {
    match &mut principal.identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => {
            set.ids.iter_mut().for_each(|it| adapt_principal(it, envoy));
        }
        Some(Identifier::NotId(inner)) => adapt_principal(inner, envoy),
        Some(Identifier::Header(header)) => adapt_header(header, envoy),
        Some(Identifier::Authenticated(id)) => adapt_string(id.principal_name.as_mut(), envoy),
        Some(Identifier::Any(_)) | None => {}
    }
}

fn adapt_header(header: &mut HeaderMatcher, envoy: Release) {
    adapt_string(header.string_match.as_mut(), envoy);
}

fn adapt_string(matcher: Option<&mut StringMatcher>, envoy: Release) {
    if let Some(MatchPattern::SafeRegex(regex)) = matcher.and_then(|it| it.match_pattern.as_mut()) {
        adapt_regex(regex, envoy);
    }
}

pub(super) fn adapt_regex(regex: &mut RegexMatcher, envoy: Release) {
    regex.google_re2 = (!envoy.has(Feature::ImpliedRegexEngine)).then_some(Empty {});
}

/// Returns the fields of an Envoy extension's configuration under the names that `envoy` knows.
pub(super) fn extension_fields(config: &EnvoyConfig, envoy: Release) -> Map<String, Value> {
    let mut fields = config.fields.clone();
    if !envoy.has(Feature::LuaDefaultSource)
        && let Some(source) = fields.remove("default_source_code")
    {
        fields.insert("inline_code".into(), source["inline_string"].clone());
    }
    if !envoy.has(Feature::FilterAllowedHeaders)
        && let Some(headers) = fields.remove("allowed_headers")
        && let Some(Value::Object(service)) = fields.get_mut("http_service")
        && let Value::Object(request) =
            service.entry("authorization_request").or_insert_with(|| Map::new().into())
    {
        request.insert("allowed_headers".into(), headers);
    }
    if !envoy.has(Feature::ImpliedRegexEngine) {
        fields.values_mut().for_each(name_regex_engine);
    }
    fields
}

fn name_regex_engine(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(name_regex_engine),
        Value::Object(fields) => {
            fields.values_mut().for_each(name_regex_engine);
            if let Some(Value::Object(regex)) = fields.get_mut("safe_regex") {
                regex.insert("google_re2".into(), Map::new().into());
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn extensions_get_the_field_names_of_their_envoy() {
        let fields = |minor, json: &Value| {
            let fields = json.as_object().unwrap().clone();
            let config = EnvoyConfig { name: String::new(), message_type: String::new(), fields };
            Value::Object(extension_fields(&config, Release(1, minor)))
        };
        let lua = json!({"default_source_code": {"inline_string": "script"}});
        assert_eq!(fields(22, &lua), json!({"inline_code": "script"}));
        assert_eq!(fields(23, &lua), lua);

        let patterns = |regex| json!({"patterns": [{"safe_regex": regex}]});
        let authz = json!({"http_service": {}, "allowed_headers": patterns(json!({"regex": "a"}))});
        let allowed = patterns(json!({"regex": "a", "google_re2": {}}));
        let moved =
            json!({"http_service": {"authorization_request": {"allowed_headers": allowed}}});
        assert_eq!(fields(24, &authz), moved);
        assert_eq!(fields(25, &authz), authz);
    }
}
