//! The filter that verifies JWTs, and the RBAC conditions on their claims.
//!
//! The filter rejects nothing. It stores the claims of a valid token as dynamic metadata, so a
//! condition fails whenever the filter is absent, outdated or without keys.

mod key_server;

use std::collections::BTreeSet;

use mesh::jwt::{Keys, Location, Provider};
use model::{
    Str,
    config_entry::{JwtProvider, JwtRequirement},
};
use serde_json::{Value, json};

use super::{cel, output::Output};
use crate::{
    proto::{
        self, Any, ConfigSource, DataSource, Empty, Expression, ExtensionConfigSource, Filter,
        JwtAuthentication, JwtRequirementList, TypedExtensionConfig, jwt_requirement::RequiresType,
    },
    resource::{ResourceType, Version},
};

const FILTER_TYPE: &str = "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication";
const METADATA_NAMESPACE: &str = "envoy.filters.http.jwt_authn";

/// Adds the providers as an extension, with the clusters of their key servers. Returns the filter
/// that applies its current version.
pub(super) fn filter(name: &str, providers: &[Provider], output: &mut Output) -> Filter {
    let marker = version_marker(providers).unwrap_or_default();
    let named = providers.iter().map(|it| (it.name.to_string(), render(it, &marker, output)));
    let config = pack(named.collect());
    let name = output.add_shared(ResourceType::Extension, &format!("jwt/{name}"), |name| {
        TypedExtensionConfig { name: name.into(), typed_config: Some(config.clone()) }
    });
    let source = ExtensionConfigSource {
        config_source: Some(ConfigSource::aggregated()),
        default_config: Some(fallback(providers)),
        type_urls: vec![config.type_url],
    };
    Filter { name: name.to_string(), typed_config: None, config_discovery: Some(source) }
}

/// Returns the configuration that applies until Envoy has accepted the extension. It verifies no
/// token, but removes the payload headers, which a caller could otherwise forge.
fn fallback(providers: &[Provider]) -> Any {
    let headers: BTreeSet<&str> =
        providers.iter().filter_map(|it| it.payload_header.as_deref()).collect();
    let remover = |header: &str| proto::JwtProvider {
        local_jwks: Some(inline_keys("{}")),
        forward_payload_header: header.into(),
        ..Default::default()
    };
    pack(headers.into_iter().map(|header| (header.to_owned(), remover(header))).collect())
}

/// Returns a configuration that tries the named providers in order, on every request.
fn pack(providers: Vec<(String, proto::JwtProvider)>) -> Any {
    let mut requirements: Vec<_> =
        providers.iter().map(|(name, _)| optional_requirement(name)).collect();
    // Envoy rejects a list with fewer than two requirements.
    let requires = if requirements.len() > 1 {
        Some(wrap(RequiresType::RequiresAll(JwtRequirementList { requirements })))
    } else {
        requirements.pop()
    };
    let any_path = proto::RouteMatch { prefix: Some(String::new()), ..Default::default() };
    let rule = requires.map(|it| proto::JwtRule { r#match: Some(any_path), requires: Some(it) });
    let providers = providers.into_iter().collect();
    Any::pack(FILTER_TYPE, &JwtAuthentication { providers, rules: rule.into_iter().collect() })
}

/// Returns the condition that a request meets all `requirements`, or `None` if they name no
/// provider. `providers` are those of the chain's [`filter`].
pub(super) fn condition(
    requirements: &[&JwtRequirement],
    providers: &[Provider],
) -> Option<Expression> {
    let any_provider = |requirement: &&JwtRequirement| {
        let each = requirement.providers.iter().filter_map(|it| claims_match(it, providers));
        cel::join(cel::OR, each.collect())
    };
    let met = cel::join(cel::AND, requirements.iter().filter_map(any_provider).collect())?;
    let is_current = version_marker(providers)
        .map(|key| cel::compare_metadata(&[METADATA_NAMESPACE, &key, "alg"], cel::DIFFERS, ""));
    cel::join(cel::AND, is_current.into_iter().chain([met]).collect())
}

fn claims_match(required: &JwtProvider, providers: &[Provider]) -> Option<Expression> {
    let key = payload_key(&required.name);
    let equals = |claim: &[Str], value: &str| {
        let mut path = vec![METADATA_NAMESPACE, key.as_str()];
        path.extend(claim.iter().map(|segment| &**segment));
        cel::compare_metadata(&path, cel::EQUALS, value)
    };
    // No verified token has an empty issuer, so an unknown provider matches nothing.
    let issuer = providers.iter().find(|it| it.name == required.name).map_or("", |it| &*it.issuer);
    let mut all = vec![equals(&["iss".into()], issuer)];
    all.extend(required.verify_claims.iter().map(|claim| equals(&claim.path, &claim.value)));
    cel::join(cel::AND, all)
}

/// Returns Consul's metadata key for the claims of a provider's token.
fn payload_key(provider: &str) -> String {
    format!("jwt_payload_{provider}")
}

/// Returns a metadata key that only this version of the filter sets, if Envoy may reject it for a
/// missing file. Envoy then keeps the previous version, whose tokens must no longer be admitted.
fn version_marker(providers: &[Provider]) -> Option<String> {
    providers.iter().any(|provider| matches!(provider.keys, Keys::File(_))).then(|| {
        format!("jwt_header_{}", Version::of(&serde_json::to_vec(providers).unwrap_or_default()))
    })
}

fn render(provider: &Provider, marker: &str, output: &mut Output) -> proto::JwtProvider {
    let mut message = proto::JwtProvider {
        issuer: provider.issuer.to_string(),
        audiences: provider.audiences.iter().map(Str::to_string).collect(),
        forward: provider.forwards_token,
        forward_payload_header: provider.payload_header.as_deref().unwrap_or_default().into(),
        pad_forward_payload_header: provider.pads_payload,
        payload_in_metadata: payload_key(&provider.name),
        header_in_metadata: marker.into(),
        failed_status_in_metadata: format!("jwt_failure_{}", provider.name),
        clock_skew_seconds: provider.clock_skew_seconds,
        ..Default::default()
    };
    match &provider.keys {
        Keys::Inline(jwks) => message.local_jwks = Some(inline_keys(jwks)),
        Keys::File(path) => message.local_jwks = Some(DataSource::file(path)),
        Keys::Remote(remote) => {
            message.remote_jwks = Some(key_server::render(&provider.name, remote, output));
        }
    }
    for location in &provider.locations {
        match location {
            Location::Header { name, prefix } => message.from_headers.push(proto::JwtHeader {
                name: name.to_string(),
                value_prefix: prefix.to_string(),
            }),
            Location::Parameter(name) => message.from_params.push(name.to_string()),
            Location::Cookie(name) => message.from_cookies.push(name.to_string()),
        }
    }
    message
}

/// Adds a key for an algorithm that no token can have. Without one valid key, as when a point is
/// not on its curve, Envoy would reject the extension and keep trusting the previous keys.
fn inline_keys(jwks: &str) -> DataSource {
    let set: Value = serde_json::from_str(jwks).unwrap_or_default();
    let given = set["keys"].as_array().into_iter().flatten();
    let mut keys: Vec<Value> = given.flat_map(with_algorithms).collect();
    let modulus = format!("{}w", "_".repeat(341));
    keys.push(json!({"kty": "RSA", "alg": "RS-none", "n": modulus, "e": "AQAB"}));
    DataSource::inline(json!({"keys": keys}).to_string())
}

/// Returns a copy of the key for each of its algorithms. Unless a key names one or is for RSA,
/// Envoy accepts its signatures whichever algorithm the token names.
fn with_algorithms(key: &Value) -> Vec<Value> {
    let algorithms: &[&str] = match (key["kty"].as_str(), key["crv"].as_str()) {
        _ if key["alg"].as_str().is_some_and(|name| !name.is_empty()) => return vec![key.clone()],
        (Some("oct"), _) => &["HS256", "HS384", "HS512"],
        (Some("OKP"), _) => &["EdDSA"],
        (Some("EC"), Some("P-256")) => &["ES256"],
        (Some("EC"), Some("P-384")) => &["ES384"],
        (Some("EC"), _) => &["ES512"],
        _ => return vec![key.clone()],
    };
    let copy = |algorithm: &&str| {
        let mut copy = key.clone();
        copy["alg"] = json!(algorithm);
        copy
    };
    algorithms.iter().map(copy).collect()
}

fn optional_requirement(name: &str) -> proto::JwtRequirement {
    let requirements = vec![
        wrap(RequiresType::ProviderName(name.into())),
        wrap(RequiresType::AllowMissingOrFailed(Empty {})),
    ];
    wrap(RequiresType::RequiresAny(JwtRequirementList { requirements }))
}

const fn wrap(requirement: RequiresType) -> proto::JwtRequirement {
    proto::JwtRequirement { requires_type: Some(requirement) }
}
