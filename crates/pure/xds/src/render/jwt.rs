//! The filter that verifies JWTs, and the RBAC conditions on their claims.
//!
//! The filter rejects nothing. It stores the claims of a valid token as dynamic metadata, so a
//! condition fails whenever the filter is absent, outdated or without keys.

pub(super) mod failure;
mod key_server;

use std::{collections::BTreeSet, iter::once};

use mesh::jwt::{Keys, Location, Provider};
use model::{
    Str,
    config_entry::{JwtProvider, JwtRequirement},
};
use serde_json::{Value, json};

use self::failure::METADATA_NAMESPACE;
use super::{cel, output::Output};
use crate::{
    proto::{
        self, Any, ConfigSource, DataSource, Empty, Expression, ExtensionConfigSource, Filter,
        JwtAuthentication, JwtRequirementList, TypedExtensionConfig, jwt_requirement::RequiresType,
    },
    release::Feature,
    resource::{ResourceType, Version},
};

const FILTER_TYPE: &str = "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication";

/// Adds the providers as an extension, with the clusters of their key servers. Returns the filter
/// that applies its current version.
pub(super) fn filter(name: &str, providers: &[Provider], output: &mut Output) -> Filter {
    let marker = version_marker(providers);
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
    let headers = payload_headers(providers);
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
    cel::join(cel::AND, requirements.iter().filter_map(any_provider).collect())
}

/// Returns the condition that each payload header of a request comes from a verified token. This
/// protects connections that were opened before the chain had its [`filter`]: they get the new
/// intentions, but no filter removes a payload header that the caller has forged.
pub(super) fn payloads_are_verified(providers: &[Provider]) -> Option<Expression> {
    let is_genuine = |header: &str| {
        let writers = providers.iter().filter(|it| it.payload_header.as_deref() == Some(header));
        let verified = writers.map(|it| is_verified(&it.name, providers));
        cel::join(cel::OR, once(cel::request_lacks_header(header)).chain(verified).collect())
    };
    cel::join(cel::AND, payload_headers(providers).into_iter().filter_map(is_genuine).collect())
}

fn payload_headers(providers: &[Provider]) -> BTreeSet<&str> {
    providers.iter().filter_map(|it| it.payload_header.as_deref()).collect()
}

/// Returns the condition that `provider` has verified a token without a `crit` header. Envoy
/// ignores `crit`, although RFC 7515 makes a token with an unknown extension invalid.
fn is_verified(provider: &str, providers: &[Provider]) -> Expression {
    let key = header_key(provider, &version_marker(providers));
    cel::metadata_lacks(&[METADATA_NAMESPACE, &key], "crit")
}

fn claims_match(required: &JwtProvider, providers: &[Provider]) -> Option<Expression> {
    let key = payload_key(&required.name);
    let equals = |claim: &[Str], value: &str| {
        let mut path = vec![METADATA_NAMESPACE, key.as_str()];
        path.extend(claim.iter().map(|segment| &**segment));
        cel::metadata_equals(&path, value)
    };
    // No verified token has an empty issuer, so an unknown provider matches nothing.
    let issuer = providers.iter().find(|it| it.name == required.name).map_or("", |it| &*it.issuer);
    let mut all = vec![equals(&["iss".into()], issuer), is_verified(&required.name, providers)];
    all.extend(required.verify_claims.iter().map(|claim| equals(&claim.path, &claim.value)));
    cel::join(cel::AND, all)
}

/// Returns Consul's metadata key for the claims of a provider's token.
fn payload_key(provider: &str) -> String {
    format!("jwt_payload_{provider}")
}

fn header_key(provider: &str, version_marker: &str) -> String {
    format!("jwt_header_{provider}{version_marker}")
}

/// Returns a suffix for metadata keys that is unique to this version of the filter, or nothing if
/// no provider reads its keys from a file.
///
/// If such a file is missing, Envoy rejects the filter and keeps its previous version. With the
/// suffix, the tokens that the previous version verifies no longer satisfy the intentions.
fn version_marker(providers: &[Provider]) -> String {
    if providers.iter().any(|provider| matches!(provider.keys, Keys::File(_))) {
        format!("~{}", Version::of(&serde_json::to_vec(providers).unwrap_or_default()))
    } else {
        String::new()
    }
}

fn render(provider: &Provider, marker: &str, output: &mut Output) -> proto::JwtProvider {
    let mut message = proto::JwtProvider {
        issuer: provider.issuer.to_string(),
        audiences: provider.audiences.iter().map(Str::to_string).collect(),
        forward: provider.forwards_token,
        forward_payload_header: provider.payload_header.as_deref().unwrap_or_default().into(),
        pad_forward_payload_header: provider.pads_payload,
        payload_in_metadata: payload_key(&provider.name),
        header_in_metadata: header_key(&provider.name, marker),
        clock_skew_seconds: provider.clock_skew_seconds,
        ..Default::default()
    };
    if output.envoy.has(Feature::JwtFailureStatus) {
        message.failed_status_in_metadata = failure::key(&provider.name);
    }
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

/// Returns the key set with an extra, valid key for an algorithm that no token can have. If every
/// configured key were invalid, for example a point that is not on its curve, Envoy would otherwise
/// reject the extension and keep trusting the previous keys.
fn inline_keys(jwks: &str) -> DataSource {
    let set: Value = serde_json::from_str(jwks).unwrap_or_default();
    let given = set["keys"].as_array().into_iter().flatten();
    let mut keys: Vec<Value> = given.flat_map(with_algorithms).collect();
    let modulus = format!("{}w", "_".repeat(341));
    keys.push(json!({"kty": "RSA", "alg": "RS-none", "n": modulus, "e": "AQAB"}));
    DataSource::inline(json!({"keys": keys}).to_string())
}

/// Returns a copy of the key for each algorithm that it supports, with `alg` set.
///
/// Envoy would otherwise accept a signature whichever algorithm the token names. An RSA key, or one
/// that already has `alg`, is returned unchanged.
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
